//! Who reads a stream as its mirror or source, and the consumer he gets for it
//! (contract/jetstream.md §2.4).

use super::limits::{DEFAULT_MAX_ACK_PENDING, SOURCE_HEARTBEAT};
use super::names::short_hash;
use super::{AckPolicy, ConsumerConfig, Metadata, RetentionPolicy, StreamSource};

/// Metadata keys of a mirror's and of a source's consumer: account, stream, domain.
const MIRROR: [&str; 3] = ["_nats.mirror.acc", "_nats.mirror.stream", "_nats.mirror.domain"];
const SOURCE: [&str; 3] = ["_nats.src.acc", "_nats.src.stream", "_nats.src.domain"];

/// A stream that reads another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Taker {
    /// Its account.
    pub account: String,
    /// Its name.
    pub stream: String,
    /// Its JetStream domain, or empty.
    pub domain: String,
    /// Whether it is a mirror.
    pub mirror: bool,
}

impl Taker {
    /// The taker a consumer was made for, as its metadata tells.
    pub fn of(config: &ConsumerConfig) -> Option<Taker> {
        if !config.sourcing {
            return None;
        }
        [(MIRROR, true), (SOURCE, false)].into_iter().find_map(
            |([account, stream, domain], mirror)| {
                let get = |key| config.metadata.get(key).map(str::to_owned);
                let domain = get(domain).unwrap_or_default();
                Some(Taker { account: get(account)?, stream: get(stream)?, domain, mirror })
            },
        )
    }

    /// Name of the consumer to ask `origin` for: the same at every start, so that it
    /// takes the place of the one before, and another one for other messages.
    pub fn consumer(&self, origin: &StreamSource) -> String {
        let head = if self.mirror { "JS_MIRROR_" } else { "JS_SRC_" };
        let (seq, time) = (origin.opt_start_seq, origin.opt_start_time.unwrap_or_default());
        let what = format!("{} {seq} {time}", origin.index_name());
        // Many leafs have streams of the same name.
        let domain = if origin.is_in_other_domain() { &self.domain } else { "" };
        let hash = short_hash(&format!("{} {} {what}{domain}", self.account, self.stream));
        format!("{head}{hash}")
    }

    /// What is to stand in the consumer's metadata.
    pub fn metadata(&self) -> Metadata {
        let [account, stream, domain] = if self.mirror { MIRROR } else { SOURCE };
        let mut all = Metadata::default();
        all.insert(account, &self.account);
        all.insert(stream, &self.stream);
        if !self.domain.is_empty() {
            all.insert(domain, &self.domain);
        }
        all
    }
}

impl StreamSource {
    /// Whether it is asked as `$JS.<domain>.API`, which leads over leafnodes.
    pub fn is_in_other_domain(&self) -> bool {
        let api = self.external.as_ref().map_or("", |e| e.api.trim_end_matches('.'));
        gust_subject::matches(api.as_bytes(), b"$JS.*.API")
    }
}

/// Makes of the consumer a mirror or source asks for the one it needs.
///
/// A work queue or interest stream gives a message up when it is acknowledged: there
/// it is a durable that is acknowledged by answers to flow control, which come when
/// the taker has stored what was before them. Elsewhere nothing depends on it, so that
/// every request gets a new one, whose name ends in `random`.
pub fn fit(config: &mut ConsumerConfig, retention: RetentionPolicy, random: &str) {
    let asked = config.sourcing && !config.is_durable() && config.is_push();
    if !asked || config.name.is_empty() || config.ack_policy != AckPolicy::None {
        return;
    }
    if retention == RetentionPolicy::Limits {
        config.name = format!("{}-{random}", config.name);
        return;
    }
    make_durable(config);
}

/// As [`fit`] for a consumer that was made while nothing depended on it.
pub fn refit(config: &mut ConsumerConfig) {
    if let Some((name, _)) = config.name.split_once('-') {
        config.name = name.to_owned();
    }
    config.max_ack_pending = DEFAULT_MAX_ACK_PENDING;
    make_durable(config);
}

fn make_durable(config: &mut ConsumerConfig) {
    config.durable_name = config.name.clone();
    (config.direct, config.mem_storage) = (false, false);
    (config.flow_control, config.idle_heartbeat) = (true, SOURCE_HEARTBEAT);
    config.ack_policy = AckPolicy::FlowControl;
    (config.ack_wait, config.max_deliver, config.inactive_threshold) = (0, 0, 0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_where_acks_remove_messages_is_it_a_durable() {
        for mirror in [true, false] {
            let taker =
                Taker { account: "A".into(), stream: "T".into(), domain: "D".into(), mirror };
            let name = taker.consumer(&StreamSource { name: "O".into(), ..Default::default() });
            let asked = ConsumerConfig {
                name: name.clone(),
                deliver_subject: "d".into(),
                ack_policy: AckPolicy::None,
                max_deliver: 1,
                inactive_threshold: 1,
                direct: true,
                sourcing: true,
                metadata: taker.metadata(),
                ..ConsumerConfig::default()
            };
            assert_eq!(Taker::of(&asked).as_ref(), Some(&taker));
            let fitted = |retention| {
                let mut c = asked.clone();
                fit(&mut c, retention, "r");
                (c.name.clone(), c.is_durable(), c.direct, c.ack_policy, c.inactive_threshold)
            };
            let plain = (format!("{name}-r"), false, true, AckPolicy::None, 1);
            assert_eq!(fitted(RetentionPolicy::Limits), plain);
            let durable = (name, true, false, AckPolicy::FlowControl, 0);
            assert_eq!(fitted(RetentionPolicy::WorkQueue), durable);
            assert_eq!(fitted(RetentionPolicy::Interest), durable);
        }
    }
}
