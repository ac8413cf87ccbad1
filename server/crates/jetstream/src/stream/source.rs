//! Mirrors and sources: messages of other streams become this stream's
//! (contract/jetstream.md §2.4).
//!
//! A mirror keeps sequence and time; what is missing between two messages
//! becomes deleted. A sourced message gets a new sequence and time and the header
//! `Nats-Stream-Source`, which is also what every replica learns its progress from.

use super::counter::Decimal;
use super::headers::{self, PublishHeaders, name};
use super::lead::{Answer, InFlight, Leading};
use super::log::Change;
use super::origin::{Held, Origin};
use super::publish::{Checked, Refusal, propose};
use super::{Cx, Inbound, Stream};
use crate::api::info::SourceInfo;
use crate::config::StreamSource;
use crate::config::taker::Taker;
use crate::effect::Nanos;
use crate::error;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use gust_storage::record::MessageView;
use gust_storage::store::MAX_SEQ;
use std::collections::BTreeMap;

/// Progress of every source by index name: sequence of the last message taken, and
/// the life of the origin it is from (`Nats-Stream-Identity`; empty = unknown).
pub(super) type Progress = BTreeMap<String, (u64, String)>;

impl Stream {
    /// A message to a subscription made with
    /// [`Effect::Subscribe`](crate::effect::Effect::Subscribe).
    pub fn inbound(&mut self, id: u64, msg: Inbound, cx: &mut Cx<'_>) {
        let Some(mut lead) = self.lead.take() else { return };
        let mut origins = std::mem::take(&mut lead.origins);
        if let Some(o) = origins.iter_mut().find(|o| o.owns(id)) {
            o.inbound(id, msg, cx);
            self.take_over(&mut lead, o, cx);
        }
        lead.origins = origins;
        self.lead = Some(lead);
    }

    /// Tries again what origins sent and the stream could not store then.
    pub(super) fn take_held(&mut self, cx: &mut Cx<'_>) {
        let Some(mut lead) = self.lead.take() else { return };
        if lead.origins.iter().any(Origin::holds) {
            let mut origins = std::mem::take(&mut lead.origins);
            for o in origins.iter_mut().filter(|o| o.holds()) {
                self.take_over(&mut lead, o, cx);
            }
            lead.origins = origins;
        }
        self.lead = Some(lead);
    }

    /// Stores what an origin sent, in order, up to the first message that has to
    /// wait. The origin is answered when all of it is applied.
    fn take_over(&mut self, lead: &mut Leading, o: &mut Origin, cx: &mut Cx<'_>) {
        while let Some(held) = o.next().cloned() {
            match self.take(lead, o, held, cx) {
                Ok(()) => o.taken(cx),
                Err(Refusal::Error(e)) => return o.refuse(Some(e), cx),
                Err(_) => return o.refuse(None, cx),
            }
        }
        if let Some(answer) = o.answer() {
            lead.answer(Answer::Effects(vec![answer]));
            self.release(lead, cx);
        }
    }

    fn take(
        &self,
        lead: &mut Leading,
        o: &Origin,
        held: Held,
        cx: &mut Cx<'_>,
    ) -> Result<(), Refusal> {
        if lead.rules.config.sealed {
            return Err(error::stream_sealed().into());
        }
        match (o.taker.mirror, lead.rules.config.mirror.is_some()) {
            (true, true) => self.mirrored(lead, o, held, cx),
            (false, false) => self.sourced(lead, o, held, cx),
            // A change that ends this origin is on its way.
            _ => Err(Refusal::Wait),
        }
    }

    /// Stores a message under a new sequence and time.
    fn sourced(
        &self,
        lead: &mut Leading,
        o: &Origin,
        Held { msg, seq, .. }: Held,
        cx: &mut Cx<'_>,
    ) -> Result<(), Refusal> {
        let rules = lead.rules.clone();
        let source = source_header(&o.index, seq, &msg.subject, &o.identity);
        let block = strip(&headers::stored(&msg.headers), true);
        let mut m = Checked {
            subject: o.map(&msg.subject, cx.random),
            headers: headers::add(&block, name::SOURCE, &source),
            payload: msg.payload,
            ..Checked::default()
        };
        if let Some(t) = &rules.transform
            && let Some(mapped) = t.apply(&m.subject, cx.random)
        {
            m.subject = mapped.into();
        }
        let block = m.headers.clone();
        let h = PublishHeaders::read(&block);
        if let Some(id) = h.id {
            let hash = self.dedupe.hash(id);
            if lead.id_in_flight(hash).or_else(|| self.dedupe.find(hash, cx.now)).is_some() {
                let source = with_identity(&o.index, &o.identity);
                lead.propose(&Change::Progress { seq, source: source.as_bytes() });
                return Ok(());
            }
            m.id = Some((hash, block.slice_ref(id)));
        }
        m.barrier = h.rollup.is_some();
        if let Some(incr) = h.incr.filter(|_| rules.config.allow_msg_counter) {
            let incr = Decimal::parse(incr).unwrap_or_default();
            self.count(lead, &mut m, incr, Some(&source))?;
        }
        self.check_limits(lead, &rules, &mut m, cx)?;
        propose(lead, &rules, m, cx.now);
        Ok(())
    }

    /// Stores a message of a mirror's origin under its own sequence and time.
    fn mirrored(
        &self,
        lead: &mut Leading,
        o: &Origin,
        Held { msg, seq, ts }: Held,
        cx: &mut Cx<'_>,
    ) -> Result<(), Refusal> {
        if seq <= lead.last_seq {
            return Ok(());
        }
        let rules = lead.rules.clone();
        let mut m = Checked {
            subject: o.map(&msg.subject, cx.random),
            headers: strip(&headers::stored(&msg.headers), false),
            payload: msg.payload,
            ..Checked::default()
        };
        self.check_limits(lead, &rules, &mut m, cx)?;
        if seq > lead.last_seq + 1 {
            lead.propose(&Change::Advance { seq: seq - 1, ts });
        }
        let Checked { subject, headers, payload, .. } = m;
        let bytes = rules.visible(subject.len(), headers.len(), payload.len());
        let view = MessageView { seq, ts, subject: &subject, headers: &headers, payload: &payload };
        lead.propose_message(
            &Change::Message(view),
            InFlight { seq, subject: &subject, bytes },
            ts,
        );
        Ok(())
    }

    /// Begins to read from the origins; called when this replica leads and when
    /// the configuration changed. Origins that stay keep running.
    pub(super) fn start_origins(&mut self, cx: &mut Cx<'_>) {
        let Some(lead) = &mut self.lead else { return };
        let config = &self.rules.config;
        let mut old = std::mem::take(&mut lead.origins);
        let mirror = config.mirror.is_some();
        for conf in config.origins() {
            if let Some(at) = old.iter().position(|o| o.conf == *conf && o.taker.mirror == mirror) {
                lead.origins.push(old.swap_remove(at));
                continue;
            }
            let index = conf.index_name();
            // What an origin of before took may still be on its way into the log.
            let before = old.iter().find(|o| !mirror && !o.taker.mirror && o.index == index);
            let from = match before {
                _ if mirror => (lead.last_seq, String::new()),
                Some(o) => (o.seq, o.identity.clone()),
                None => self.progress.get(&index).cloned().unwrap_or_default(),
            };
            let (account, stream) = (self.identity.account.clone(), config.name.clone());
            let taker = Taker { account, stream, domain: self.identity.domain.clone(), mirror };
            lead.origins.push(Origin::new(conf.clone(), taker, from, cx.now));
        }
        for mut gone in old {
            gone.stop(cx);
        }
    }

    /// Notes how far a source was read.
    pub(super) fn note_source(&mut self, header: &[u8]) {
        let Some((index, at)) = read_source_header(header) else { return };
        if let Some(known) = self.progress.get_mut(&index) {
            *known = at;
        } else if self.rules.config.sources.iter().any(|s| s.index_name() == index) {
            self.progress.insert(index, at);
        }
    }

    /// As [`Stream::note_source`] for a message that was not stored.
    pub(super) fn note_progress(&mut self, seq: u64, source: &str) {
        let (index, identity) = without_identity(source);
        self.progress.insert(index, (seq, identity));
    }

    /// The `mirror` or `sources` members of StreamInfo.
    pub fn origins_info(&self, now: Nanos) -> Vec<SourceInfo> {
        let config = &self.rules.config;
        config.origins().map(|conf| self.origin_info(conf, now)).collect()
    }

    fn origin_info(&self, conf: &StreamSource, now: Nanos) -> SourceInfo {
        let live = self.lead.as_ref().and_then(|l| l.origins.iter().find(|o| o.conf == *conf));
        SourceInfo {
            name: conf.name.clone(),
            external: conf.external.clone(),
            lag: live.map_or(conf.is_in_other_domain().into(), |o| o.lag(now)),
            seq: match self.rules.config.mirror {
                Some(_) => 0,
                None => self.progress.get(&conf.index_name()).map_or(0, |at| at.0),
            },
            active: live.map_or(-1, |o| o.active(now)),
            error: live.and_then(|o| o.error.clone()),
            filter_subject: conf.filter_subject.clone(),
            subject_transforms: conf.subject_transforms.clone(),
        }
    }
}

/// Without what only made sense for the first publish.
fn strip(block: &Bytes, sourced: bool) -> Bytes {
    let dropped = |k: &[u8]| {
        k.starts_with(b"Nats-Expected-")
            || k.starts_with(b"Nats-Batch-")
            || (sourced && k == name::SOURCE)
    };
    if headers::lines(block).any(|l| dropped(l.key)) {
        headers::retain(block, |k| !dropped(k))
    } else {
        block.clone()
    }
}

/// `<name> <seq> <filters> <destinations> <original subject>[ <identity>]`, without
/// control characters, whatever the subject holds.
fn source_header(index: &str, seq: u64, subject: &[u8], identity: &str) -> Bytes {
    let (name, rest) = index.split_once(' ').unwrap_or((index, "> >"));
    let mut out = BytesMut::with_capacity(index.len() + subject.len() + identity.len() + 24);
    out.put_slice(name.as_bytes());
    out.put_u8(b' ');
    crate::decimal::put(&mut out, seq);
    out.put_u8(b' ');
    out.put_slice(rest.as_bytes());
    out.put_u8(b' ');
    for &b in subject {
        match b {
            0..=b' ' | 0x7f => out.put_slice(format!("%{b:02X}").as_bytes()),
            b => out.put_u8(b),
        }
    }
    if !identity.is_empty() {
        out.put_u8(b' ');
        out.put_slice(identity.as_bytes());
    }
    out.freeze()
}

/// Index name and progress in a `Nats-Stream-Source` header.
fn read_source_header(value: &[u8]) -> Option<(String, (u64, String))> {
    let mut fields = value.split(|b| *b == b' ');
    let mut text = || std::str::from_utf8(fields.next()?).ok();
    let (name, seq, filter, dest) = (text()?, text()?, text()?, text()?);
    let seq = headers::number(seq.as_bytes()).filter(|seq| *seq <= MAX_SEQ)?;
    // The subject between them may be anything.
    let identity = fields.nth(1).and_then(|f| std::str::from_utf8(f).ok()).unwrap_or_default();
    let (index, _) = without_identity(&format!("{name} {filter} {dest}"));
    Some((index, (seq, identity.to_owned())))
}

/// An index name as it stands in the log and in checkpoints: the identity of the
/// origin is its fourth field, if it is known.
fn with_identity(index: &str, identity: &str) -> String {
    match identity {
        "" => index.to_owned(),
        id => format!("{index} {id}"),
    }
}

fn without_identity(text: &str) -> (String, String) {
    let end = text.match_indices(' ').nth(2).map(|(at, _)| at);
    let (index, identity) = end.map_or((text, ""), |at| (&text[..at], &text[at + 1..]));
    // Several filters were separated by form feeds once.
    (index.replace('\x0c', ","), identity.to_owned())
}

/// Appends `count u32 · n × (length u16 · index name · seq u64)`.
pub(super) fn encode_progress(progress: &Progress, out: &mut BytesMut) {
    out.put_u32_le(progress.len() as u32);
    for (index, (seq, identity)) in progress {
        let index = with_identity(index, identity);
        out.put_u16_le(index.len() as u16);
        out.put_slice(index.as_bytes());
        out.put_u64_le(*seq);
    }
}

/// Reads what [`encode_progress`] wrote.
pub(super) fn decode_progress(b: &mut &[u8]) -> Option<Progress> {
    let mut out = Progress::new();
    for _ in 0..b.try_get_u32_le().ok()? {
        let n = usize::from(b.try_get_u16_le().ok()?);
        let (index, rest) = b.split_at_checked(n)?;
        *b = rest;
        let seq = b.try_get_u64_le().ok()?;
        let (index, identity) = without_identity(std::str::from_utf8(index).ok()?);
        out.insert(index, (seq, identity));
    }
    Some(out)
}
