//! Which subjects cross one connection: by the permissions of the dialer's user, by the deny
//! lists of its remote, and by the rule that each side keeps its JetStream to itself
//! (contract/cluster.md §3.5).

use crate::LOOP_PROBE;
use crate::op::ACK;
use gust_account::Permissions;
use gust_config::options::permissions::SubjectPermission;
use gust_subject::{has_wildcards, matches, overlaps, subset};
use std::sync::Arc;

/// What both sides would answer or store, if it crossed.
const JETSTREAM: [&[u8]; 3] = [b"$JS.API.", b"$KV.", b"$OBJ."];
/// Where the servers of a nats-server cluster speak of their streams, in the system account.
const REPLICATION: [&str; 2] = ["$JSC.>", "$NRG.>"];
/// Where the answers go to requests that crossed accounts.
pub const ANSWER: &[u8] = b"_R_.";
/// Longer subjects do not cross: the other side would end the connection, and again each time.
const MAX_SUBJECT: usize = 16 << 10;
/// What the streams of MQTT take and deliver.
const MQTT: &[u8] = b"$MQTT.";
/// What a supercluster of nats-servers puts before reply subjects.
const GATEWAY_ANSWERS: [&[u8]; 2] = [b"_GR_.", b"$GR."];

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Border {
    /// This server connected: it is the user.
    pub dialed: bool,
    /// What the user may do; `None`: everything.
    pub permissions: Option<Arc<Permissions>>,
    /// Subjects that are not sent,
    pub deny_out: Vec<String>,
    /// and not taken.
    pub deny_in: Vec<String>,
    /// The account uses the other side's JetStream as if it were here.
    pub shares_jetstream: bool,
    /// How this server's loop probes begin. A restricted leaf is told no others: with that of
    /// another leaf it could keep that one out.
    pub own_probes: String,
}

/// What becomes of something that the other side sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It counts.
    Take,
    /// It is passed over.
    Drop,
    /// The other side was told that it may not: the connection ends.
    Violation,
}

impl Border {
    /// Keeps requests to a domain from leaving it, and so from being answered by a second one of
    /// that name behind the other side. Either name may be empty; `is_system`: it is the system
    /// account that is joined.
    pub fn separate(&mut self, our_domain: &str, their_domain: &str, is_system: bool) {
        for (domain, deny) in [(our_domain, &mut self.deny_out), (their_domain, &mut self.deny_in)]
        {
            if is_system {
                deny.extend(REPLICATION.map(String::from));
            }
            if our_domain != their_domain && !domain.is_empty() {
                deny.push(format!("$JS.{domain}.API.>"));
            }
        }
    }

    /// Whether a message may be sent, for a member of `queue` if that is not empty.
    #[inline]
    pub fn sends(&self, subject: &[u8], queue: &[u8]) -> bool {
        is_word(subject)
            && !self.denies(&self.deny_out, subject)
            && self.permits(self.dialed, subject, queue)
    }

    /// What becomes of a message that came, for these queue groups.
    #[inline]
    pub fn takes<'q>(&self, subject: &[u8], mut queues: impl Iterator<Item = &'q [u8]>) -> Verdict {
        let permits = |queue: &[u8]| self.permits(!self.dialed, subject, queue);
        if self.denies(&self.deny_in, subject) {
            Verdict::Drop
        } else if permits(b"")
            || queues.any(permits)
            || (self.dialed && subject.starts_with(ANSWER))
        {
            Verdict::Take
        } else if self.dialed || [ACK, ANSWER, MQTT].iter().any(|own| subject.starts_with(own)) {
            // nats-server sends these whatever the permissions say.
            Verdict::Drop
        } else {
            Verdict::Violation
        }
    }

    /// Whether the other side is told of interest: only if it could send something for it.
    pub fn announces(&self, subject: &[u8], queue: &[u8]) -> bool {
        if !is_word(subject) || !is_word(queue) {
            return false;
        }
        if subject.starts_with(LOOP_PROBE.as_bytes()) && !self.dialed && self.permissions.is_some()
        {
            return subject.starts_with(self.own_probes.as_bytes());
        }
        if is_infrastructure(subject) {
            return true;
        }
        let covers = |deny: &String| subset(subject, deny.as_bytes());
        if self.is_jetstream(subject) || self.deny_in.iter().any(covers) {
            return false;
        }
        if !has_wildcards(subject) {
            return self.permits(!self.dialed, subject, queue);
        }
        let (side, topic) = (self.side(!self.dialed), mqtt_topic(subject).unwrap_or(subject));
        let meets =
            |allow: &String| allow.split(' ').take(1).any(|a| overlaps(topic, a.as_bytes()));
        side.is_none_or(|side| {
            side.allow.as_ref().is_none_or(|allow| allow.is_empty() || allow.iter().any(meets))
                && !side.deny.iter().any(covers)
        })
    }

    /// What becomes of interest that the other side announced. With wildcards it is taken, and
    /// [`Border::sends`] decides about each message.
    pub fn hears(&self, subject: &[u8], queue: &[u8]) -> Verdict {
        if !gust_subject::valid_subscribe(subject) || self.is_jetstream(subject) {
            Verdict::Drop
        } else if is_infrastructure(subject) || has_wildcards(subject) || self.sends(subject, queue)
        {
            Verdict::Take
        } else if self.dialed || subject.starts_with(MQTT) || self.permits(false, subject, b"") {
            Verdict::Drop
        } else {
            Verdict::Violation
        }
    }

    #[inline]
    fn permits(&self, from_user: bool, subject: &[u8], queue: &[u8]) -> bool {
        self.permissions.as_ref().is_none_or(|p| {
            let may = |subject: &[u8]| {
                if from_user { p.can_publish(subject) } else { p.can_subscribe(subject, queue) }
            };
            let Some(topic) = mqtt_topic(subject) else { return may(subject) };
            may(topic) && !self.side(from_user).is_some_and(|side| self.denies(&side.deny, subject))
        })
    }

    fn side(&self, from_user: bool) -> Option<&SubjectPermission> {
        let written = self.permissions.as_ref()?.source();
        if from_user { written.publish.as_ref() } else { written.subscribe.as_ref() }
    }

    #[inline]
    fn denies(&self, list: &[String], subject: &[u8]) -> bool {
        let is_listed = |subject: &[u8]| list.iter().any(|deny| matches(subject, deny.as_bytes()));
        self.is_jetstream(subject)
            || is_listed(subject)
            || mqtt_topic(subject).is_some_and(is_listed)
    }

    #[inline]
    fn is_jetstream(&self, subject: &[u8]) -> bool {
        subject.starts_with(b"$")
            && !self.shares_jetstream
            && JETSTREAM.iter().any(|space| subject.starts_with(space))
    }
}

/// Whether a subject or queue can stand in a line. Clients may have a carriage return in them,
/// where the other side would see two words.
#[inline]
pub fn is_word(name: &[u8]) -> bool {
    name.len() <= MAX_SUBJECT && !name.contains(&b'\r')
}

/// The subject of an MQTT message, if this is its copy for a stream: that crosses where the
/// message may.
#[inline]
fn mqtt_topic(subject: &[u8]) -> Option<&[u8]> {
    let kept = subject.strip_prefix(MQTT)?;
    kept.strip_prefix(b"msgs.").or_else(|| kept.strip_prefix(b"rmsgs."))
}

/// Interest that the servers need whatever a user may do.
fn is_infrastructure(subject: &[u8]) -> bool {
    subject.starts_with(LOOP_PROBE.as_bytes())
        || GATEWAY_ANSWERS.iter().any(|prefix| subject.starts_with(prefix))
}

/// Whether servers act on what is sent to `subject`. On the wire a request cannot be told from
/// an answer or a delivery that somebody had sent there, so those stay where they are.
#[inline]
pub fn is_service(subject: &[u8]) -> bool {
    if !subject.starts_with(b"$") {
        return false;
    }
    let services = ["$JS.API.>", "$JS.*.API.>", "$JS.ACK.>", "$SYS.REQ.>"];
    services.iter().any(|service| matches(subject, service.as_bytes()))
        && !matches(subject, b"$JS.*.API.$KV.>")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hello::Info;
    use std::iter::empty;

    /// Of the hub and of the leaf.
    fn pair() -> [Border; 2] {
        let info = br#"{"export":{"allow":["up.>"],"deny":["up.no"]},
                        "import":{"allow":["down.*","work q"]}}"#;
        let permissions = Info::read(info).unwrap().granted().unwrap().map(Arc::new);
        [false, true].map(|dialed| Border {
            dialed,
            permissions: permissions.clone(),
            ..Border::default()
        })
    }

    #[test]
    fn a_leaf_that_keeps_to_its_border_is_never_closed() {
        let [hub, leaf] = pair();
        for subject in ["up.a", "up.no", "down.a", "down.a.b", "work", ">", "*.a", "$LDS.x"] {
            for (s, queue) in ["", "q", "other"].map(|q| (subject.as_bytes(), q.as_bytes())) {
                assert!(!leaf.sends(s, queue) || hub.takes(s, empty()) == Verdict::Take);
                assert!(
                    !hub.sends(s, queue) || leaf.takes(s, [queue].into_iter()) == Verdict::Take
                );
                assert_eq!(leaf.announces(s, queue), hub.hears(s, queue) == Verdict::Take);
            }
        }
    }

    #[test]
    fn the_hub_does_not_rely_on_that() {
        let [hub, _] = pair();
        for subject in ["up.no", "down.a", "_GR_.cccccc.ssssss.up.a", "$LDS.x"] {
            assert_eq!(hub.takes(subject.as_bytes(), empty()), Verdict::Violation, "{subject}");
        }
        assert_eq!(hub.takes(b"$JS.ACK.s.c.1.1.1.1.1", empty()), Verdict::Drop);
        assert_eq!(hub.hears(b"up.a", b""), Verdict::Violation);
        assert!(!hub.sends(b"work", b"") && !hub.announces(b"secret.*", b""));
    }

    #[test]
    fn no_client_breaks_the_connection_with_a_long_subject() {
        let (border, long) = (Border::default(), [b'a'; MAX_SUBJECT + 1]);
        assert!(!border.announces(&long, b"") && !border.announces(b"a", &long));
        assert!(!border.sends(&long, b"") && border.sends(&long[1..], b""));
    }

    #[test]
    fn jetstream_crosses_only_by_the_name_of_its_domain() {
        let mut border = Border::default();
        border.separate("edge", "hub", false);
        let sent = ["$JS.API.INFO", "$KV.b.k", "$JS.edge.API.INFO", "$JS.hub.API.INFO"];
        assert_eq!(sent.map(|s| border.sends(s.as_bytes(), b"")), [false, false, false, true]);
        assert_eq!(sent.map(|s| border.announces(s.as_bytes(), b"")), [false, false, true, false]);
    }
}
