//! Runs a story against the real binary and judges what it answers and what is
//! there after each restart.

use crate::client::{ANSWERS, Client, DEADLINE, Fault, Incoming, JOBS};
use crate::look::{self, call, message, subject};
use crate::model::{Message, Op, Outcome, Purge};
use crate::slot::Slot;
use crate::story::{ACCOUNTS, At, End, Fate, Pace, STREAMS, Step, config};
use gust_tests::process::Server;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// Names of the accounts, and of their users.
const NAMES: [&str; ACCOUNTS] = ["a", "b"];
const CONFIG: &str = r#"
accounts {
  a: { jetstream: enabled, users: [{ user: a, password: p }] }
  b: { jetstream: enabled, users: [{ user: b, password: p }] }
}
max_pending: 1GB
"#;
/// The consumer every stream may have.
const WORKER: &str = "w";

/// What happened, to see that something did.
#[derive(Debug, Default, Clone, Copy)]
pub struct Summary {
    /// Starts of the server.
    pub starts: u64,
    /// Messages published.
    pub published: u64,
    /// API calls.
    pub calls: u64,
    /// Messages delivered.
    pub delivered: u64,
}

struct Account {
    name: &'static str,
    client: Client,
    slots: [Slot; STREAMS],
}

struct World {
    server: Server,
    accounts: Vec<Account>,
    summary: Summary,
}

/// Runs these steps. The error says what is wrong and what was done last.
pub fn run(steps: &[Step]) -> Result<Summary, Fault> {
    let server = Server::with(&["-js"], Some(CONFIG)).map_err(|e| e.to_string())?;
    let accounts = NAMES.iter().map(|name| {
        let client = Client::login(&server, name)?;
        Ok(Account { name, client, slots: Default::default() })
    });
    let accounts = accounts.collect::<Result<Vec<_>, Fault>>()?;
    let mut world = World { server, accounts, summary: Summary::default() };
    let result = world.play(steps);
    result.map(|()| world.summary).map_err(|e| {
        let log = world.server.log();
        let told: Vec<_> =
            log.lines().filter(|l| l.contains("[ERR]") || l.contains("[WRN]")).collect();
        format!(
            "{e}\nlast warnings of the server:\n{}",
            told[told.len().saturating_sub(10)..].join("\n")
        )
    })
}

fn name(stream: usize) -> String {
    format!("S{stream}")
}

impl Account {
    /// Takes an answer in.
    fn heard(&mut self, got: &Incoming) -> Result<(), Fault> {
        let mut path = got.subject.split('.').skip(1).map(|t| t.parse().unwrap_or(0));
        let (stream, token) = (path.next().unwrap_or(0), path.next().unwrap_or(0));
        let Some(slot) = self.slots.get_mut(stream as usize) else { return Ok(()) };
        let Some(op) = slot.asked(token) else { return Ok(()) };
        let outcome = outcome(op, got)?;
        slot.answered(token, outcome)
            .map_err(|e| format!("{} {}: {e}", self.name, name(stream as usize)))
    }

    /// Takes in what comes until `enough`.
    fn listen(&mut self, enough: impl Fn(&Account) -> bool) -> Result<(), Fault> {
        while !enough(self) {
            let got = self.client.next()?.ok_or("the server closed the connection")?;
            if got.sid == ANSWERS {
                self.heard(&got)?;
            }
        }
        Ok(())
    }

    /// Waits until everything sent to the stream has happened.
    fn settle(&mut self, stream: usize) -> Result<(), Fault> {
        self.listen(|a| a.slots[stream].is_answered())?;
        let end = Instant::now() + DEADLINE;
        while !self.slots[stream].is_settled() {
            self.listen(|a| a.slots.iter().all(Slot::is_answered))?;
            let wanted = self.slots[stream].now.as_ref().map_or(0, |s| s.last);
            let info =
                call(&mut self.client, &format!("STREAM.INFO.{}", name(stream)), &json!({}))?;
            if info["state"]["last_seq"] == wanted {
                self.slots[stream].confirm_all();
            } else if Instant::now() > end {
                return Err(format!(
                    "{wanted} messages were sent, for {DEADLINE:?} there are {info}"
                ));
            }
        }
        Ok(())
    }

    /// Sends an API call.
    fn call(&mut self, stream: usize, what: &str, body: &Value, op: Op) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let subject = format!("$JS.API.{what}");
        let token = self.client.ask(stream, &subject, "", body.as_bytes());
        self.slots[stream].sent(token, op);
    }

    fn publish(&mut self, stream: usize, message: Message, silent: bool) {
        let (subject, id) =
            (subject(&name(stream), message.key), format!("Nats-Msg-Id: {}\r\n", message.n));
        let body = message.body(&format!("{} {}", self.name, name(stream)));
        let mut token = 0;
        if silent {
            self.client.publish(&subject, "", &id, &body);
        } else {
            token = self.client.ask(stream, &subject, &id, &body);
        }
        self.slots[stream].sent(token, Op::Publish(Message { size: body.len(), ..message }));
    }
}

/// What an answer says.
fn outcome(op: &Op, got: &Incoming) -> Result<Outcome, Fault> {
    if let Some(status) = got.status() {
        return Ok(Outcome::Refused(status));
    }
    let doc = got.json()?;
    if let Some(code) = doc["error"]["err_code"].as_u64() {
        return Ok(Outcome::Refused(code));
    }
    let number = |key: &str| doc[key].as_u64().unwrap_or_default();
    Ok(match op {
        Op::Publish(_) | Op::Again(_) if doc["duplicate"] == true => {
            Outcome::Duplicate(number("seq"))
        }
        Op::Publish(_) | Op::Again(_) => Outcome::Stored(number("seq")),
        Op::Purge(_) => Outcome::Purged(number("purged")),
        _ => Outcome::Done,
    })
}

impl World {
    fn play(&mut self, steps: &[Step]) -> Result<(), Fault> {
        for (i, step) in steps.iter().enumerate() {
            // How many steps before the next restart are not waited for.
            let hurry = steps[i..].iter().enumerate().find_map(|(n, s)| match s {
                Step::Restart { open, .. } => Some(n <= *open),
                _ => None,
            });
            self.step(step, hurry == Some(true)).map_err(|e| format!("step {i}, {step:?}: {e}"))?;
        }
        self.finish().map_err(|e| format!("at the end: {e}"))
    }

    fn step(&mut self, step: &Step, hurry: bool) -> Result<(), Fault> {
        let at = match step {
            Step::Restart { end, after, .. } => return self.restart(*end, *after),
            Step::Publish { at, .. }
            | Step::Again { at, .. }
            | Step::Erase { at, .. }
            | Step::Purge { at, .. }
            | Step::Update { at, .. }
            | Step::Delete { at }
            | Step::Consumer { at }
            | Step::Work { at, .. } => *at,
        };
        let account = &mut self.accounts[at.account];
        if hurry && account.slots[at.stream].is_changing() {
            return Ok(());
        }
        if !hurry && !matches!(step, Step::Publish { .. }) {
            account.settle(at.stream)?;
        }
        if account.slots[at.stream].now.is_none() {
            let config = config(at.stream, self.summary.published);
            let name = name(at.stream);
            let body = config.to_json(&name, &name.to_lowercase());
            account.call(at.stream, &format!("STREAM.CREATE.{name}"), &body, Op::Create(config));
            self.summary.calls += 1;
            if hurry {
                return Ok(());
            }
            account.settle(at.stream)?;
        }
        match *step {
            Step::Publish { count, size, pace, .. } => {
                for _ in 0..count {
                    self.summary.published += 1;
                    let n = self.summary.published;
                    let message = Message { n, key: n * n % 7, size };
                    account.publish(at.stream, message, pace == Pace::Silent);
                    if pace == Pace::Each && !hurry {
                        account.listen(|a| a.slots[at.stream].is_answered())?;
                    }
                }
            }
            Step::Work { count, fate, .. } => {
                if !hurry {
                    self.work(at, count, fate)?;
                }
            }
            _ => {
                self.change(at, step);
                self.summary.calls += 1;
            }
        }
        if hurry {
            Ok(())
        } else {
            self.accounts[at.account].listen(|a| a.slots[at.stream].is_answered())
        }
    }

    /// Sends what a step asks of the stream, if there is something to do it to.
    fn change(&mut self, at: At, step: &Step) {
        let account = &mut self.accounts[at.account];
        let slot = &account.slots[at.stream];
        let Some(stream) = &slot.now else { return };
        let stored: Vec<u64> =
            stream.messages.keys().copied().filter(|s| !slot.told.contains(s)).collect();
        let chosen = |pick: u64| stored.get(pick as usize % stored.len().max(1)).copied();
        let name = name(at.stream);
        let worker = stream.worker;
        match *step {
            Step::Again { pick, .. } => {
                let Some(seq) = chosen(pick) else { return };
                let message = stream.messages[&seq];
                let id = format!("Nats-Msg-Id: {}\r\n", message.n);
                let token =
                    account.client.ask(at.stream, &subject(&name, message.key), &id, b"again");
                account.slots[at.stream].sent(token, Op::Again(seq));
            }
            Step::Erase { pick, .. } => {
                let Some(seq) = chosen(pick) else { return };
                let body = json!({ "seq": seq, "no_erase": pick % 2 == 0 });
                account.call(
                    at.stream,
                    &format!("STREAM.MSG.DELETE.{name}"),
                    &body,
                    Op::Erase(seq),
                );
            }
            Step::Purge { how, pick, .. } => {
                let some = pick % (stored.len() as u64 + 1);
                // How many are kept is unclear while acks may take some.
                let unclear = stream.config.queue && !slot.told.is_empty();
                let (body, what) = match how {
                    _ if unclear => (Value::Null, Purge::All),
                    0 => (Value::Null, Purge::All),
                    1 => (json!({ "filter": subject(&name, pick % 7) }), Purge::Key(pick % 7)),
                    2 => (json!({ "keep": some + 1 }), Purge::Keep(some + 1)),
                    _ => {
                        let seq = chosen(pick).unwrap_or(1);
                        (json!({ "seq": seq }), Purge::Below(seq))
                    }
                };
                account.call(at.stream, &format!("STREAM.PURGE.{name}"), &body, Op::Purge(what));
            }
            Step::Update { pick, .. } => {
                let config = config(at.stream, pick % 10_000);
                let body = config.to_json(&name, &name.to_lowercase());
                account.call(
                    at.stream,
                    &format!("STREAM.UPDATE.{name}"),
                    &body,
                    Op::Update(config),
                );
            }
            Step::Delete { .. } => {
                account.call(at.stream, &format!("STREAM.DELETE.{name}"), &Value::Null, Op::Delete);
            }
            Step::Consumer { .. } if worker => {
                let what = format!("CONSUMER.DELETE.{name}.{WORKER}");
                account.call(at.stream, &what, &Value::Null, Op::Fire);
            }
            Step::Consumer { .. } => {
                let config = json!({ "durable_name": WORKER, "ack_policy": "explicit",
                    "ack_wait": 500_000_000, "max_ack_pending": -1 });
                let body = json!({ "stream_name": name, "config": config });
                let what = format!("CONSUMER.DURABLE.CREATE.{name}.{WORKER}");
                account.call(at.stream, &what, &body, Op::Hire);
            }
            Step::Publish { .. } | Step::Work { .. } | Step::Restart { .. } => {}
        }
    }

    /// Takes up to `count` messages from the consumer, if there is one; how many
    /// came. None of them was acknowledged before.
    fn work(&mut self, at: At, count: u64, fate: Fate) -> Result<u64, Fault> {
        let account = &mut self.accounts[at.account];
        if !account.slots[at.stream].now.as_ref().is_some_and(|s| s.worker) {
            return Ok(0);
        }
        let name = name(at.stream);
        let owner = format!("{} {name}", account.name);
        let next = format!("$JS.API.CONSUMER.MSG.NEXT.{name}.{WORKER}");
        let ask = json!({ "batch": count, "no_wait": true }).to_string();
        account.client.publish(&next, "_J", "", ask.as_bytes());
        let mut came = Vec::new();
        while (came.len() as u64) < count {
            let got = account.client.next()?.ok_or("the server closed the connection")?;
            if got.sid != JOBS {
                account.heard(&got)?;
            } else if got.status().is_some() {
                break;
            } else {
                came.push(got);
            }
        }
        let slot = &mut account.slots[at.stream];
        for job in &came {
            let seq = job.reply.split('.').nth(5).and_then(|s| s.parse().ok()).unwrap_or(0);
            let found = message(&owner, &job.subject, &job.body)?;
            if slot.acked.contains(&seq) {
                return Err(format!(
                    "sequence {seq} was acknowledged and comes again: {}",
                    job.reply
                ));
            }
            let stored = slot.now.as_ref().and_then(|s| s.messages.get(&seq));
            if stored != Some(&found) {
                return Err(format!("{found:?} comes as {seq}, stored is {stored:?}"));
            }
            match fate {
                Fate::Acked => {
                    let asked = account.client.ask(at.stream, &job.reply, "", b"+ACK");
                    let answer = account.client.answer(asked)?;
                    if answer.status().is_some() {
                        return Err(format!("the ack of {seq} is answered {answer:?}"));
                    }
                    slot.acked(seq);
                }
                Fate::Told => {
                    account.client.publish(&job.reply, "", "", b"+ACK");
                    slot.told.insert(seq);
                }
                Fate::Back => account.client.publish(&job.reply, "", "", b"-NAK"),
                Fate::Left => {}
            }
        }
        self.summary.delivered += came.len() as u64;
        Ok(came.len() as u64)
    }

    /// Ends the server `after` µs and looks at what it finds when it starts.
    fn restart(&mut self, end: End, after: u64) -> Result<(), Fault> {
        let failed = |e: anyhow::Error| e.to_string();
        // Not a wait for something: the moment of the fault.
        std::thread::sleep(Duration::from_micros(after));
        match end {
            End::Term => self.server.stop().map_err(failed)?,
            End::Kill | End::Twice(_) => self.server.kill().map_err(failed)?,
        }
        for account in &mut self.accounts {
            while let Some(got) = account.client.next()? {
                // A change that meets the stop stays open, as one without an answer does.
                let met_stop = matches!(end, End::Term)
                    && got.json().is_ok_and(|doc| doc["error"]["err_code"] == 10076);
                if got.sid == ANSWERS && !met_stop {
                    account.heard(&got)?;
                }
            }
        }
        if let End::Twice(after) = end {
            self.server.launch_and_kill(Duration::from_micros(after)).map_err(failed)?;
        }
        self.server.launch().map_err(failed)?;
        self.summary.starts += 1;
        if let Some(line) = self.server.log().lines().find(|l| l.contains("[ERR]")) {
            return Err(format!("a kill is nothing to complain about: {line}"));
        }
        let (status, health) = self.server.get("/healthz").map_err(failed)?;
        if status != 200 {
            return Err(format!("/healthz: {status} {health}"));
        }
        for account in &mut self.accounts {
            account.client = Client::login(&self.server, account.name)?;
            let mut seen = look::streams(&mut account.client, account.name)?;
            for (i, slot) in account.slots.iter_mut().enumerate() {
                let found = seen.remove(&name(i));
                slot.restarted(found.as_ref())
                    .map_err(|e| format!("{} {}: {e}", account.name, name(i)))?;
            }
            if let Some(name) = seen.keys().next() {
                return Err(format!("{}: nobody created {name}", account.name));
            }
        }
        Ok(())
    }

    /// All that was not acknowledged comes to the consumers, and nothing else is
    /// left to come.
    fn finish(&mut self) -> Result<(), Fault> {
        self.restart(End::Kill, 0)?;
        for i in 0..ACCOUNTS * STREAMS {
            let at = At { account: i / STREAMS, stream: i % STREAMS };
            let Some(stream) = self.accounts[at.account].slots[at.stream].now.clone() else {
                continue;
            };
            if !stream.worker {
                continue;
            }
            let info = format!("CONSUMER.INFO.{}.{WORKER}", name(at.stream));
            let end = Instant::now() + DEADLINE;
            loop {
                if self.work(at, 1000, Fate::Acked)? > 0 {
                    continue;
                }
                let info = call(&mut self.accounts[at.account].client, &info, &Value::Null)?;
                if info["num_pending"] == 0 && info["num_ack_pending"] == 0 {
                    break;
                }
                if Instant::now() > end {
                    return Err(format!("{at:?}: nothing comes any more, but {info}"));
                }
                // What was delivered before waits for its ack_wait.
                std::thread::sleep(Duration::from_millis(5));
            }
            let slot = &self.accounts[at.account].slots[at.stream];
            let known = |s: &&u64| !slot.acked.contains(s) && !slot.told.contains(s);
            let missing: Vec<_> = stream.messages.keys().filter(known).take(3).collect();
            if !missing.is_empty() {
                return Err(format!("{at:?}: never delivered: {missing:?}"));
            }
        }
        Ok(())
    }
}
