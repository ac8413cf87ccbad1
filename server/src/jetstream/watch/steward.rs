//! What a cluster does without a person. Each round compares what is with what should be and
//! remembers only how long things have lasted, so any server can take over.
//! `gust_node::balance` decides where replicas and leaders go.

use super::survey::Survey;
use crate::jetstream::cluster::Cluster;
use crate::jetstream::{JetStream, fleet, shell};
use crate::server::Server;
use gust_cluster::doctor::Fault;
use gust_jetstream::registry::{Asset, AssetChange, ClusterChange, Registry, server_of};
use gust_node::assets::{self, META_GROUP};
use gust_node::balance::hand_overs;
use gust_node::condition::{Condition, Progress};
use gust_node::engine::Input;
use std::collections::BTreeMap;

const SECOND: i64 = 1_000_000_000;
/// Defaults of `replace_after` and `balance_after`.
const REPLACE: i64 = 600 * SECOND;
const BALANCE: i64 = 60 * SECOND;
/// How long all servers must have understood a level before the cluster takes it.
const UPGRADE: i64 = 3600 * SECOND;
/// How long a stream may lack replicas before it gets some: a request may be about to see to it.
const SHORT: i64 = 3 * SECOND;
/// Time for hand-overs to show in the statuses of the others.
const SETTLE: i64 = 3 * SECOND;
/// Most streams that are moved at a time.
const MOVES: usize = 64;

/// Since when things have been so without a break.
#[derive(Default)]
struct Lasting(BTreeMap<u64, i64>);

impl Lasting {
    /// Takes `all` that are so `now`; returns those that have been for `span`. 0 is never.
    fn note(&mut self, all: impl IntoIterator<Item = u64>, now: i64, span: i64) -> Vec<u64> {
        self.0 =
            all.into_iter().map(|key| (key, self.0.get(&key).copied().unwrap_or(now))).collect();
        let old = self.0.iter().filter(|(_, since)| span > 0 && now - **since >= span);
        old.map(|(key, _)| *key).collect()
    }
}

/// See the module documentation.
#[derive(Default)]
pub(super) struct Steward {
    away: Lasting,
    fit: Lasting,
    short: Lasting,
    level: Lasting,
    /// The index of the registry at which streams were counted.
    counted: u64,
    handed_over: i64,
}

impl Steward {
    pub fn round(&mut self, server: &Server, js: &JetStream, survey: &Survey) {
        let Some(cluster) = &js.cluster else { return };
        self.count(js, cluster);
        leave_hung_disk(server, survey);
        self.balance(server, js, cluster, survey);
        let (now, level) = (survey.at, js.assets.level());
        let common = fleet::levels(js).into_iter().map(|(_, level)| level).min().flatten();
        let due = self.level.note(common.filter(|l| *l > level).map(u64::from), now, UPGRADE);
        let mut working = fleet::present(js);
        working.retain(|replica| failed_at(cluster, *replica).is_none());
        // Who is cut off itself cannot tell how long others have been away.
        let all = js.assets.servers().into_iter().map(|s| s.replica);
        let away = all.filter(|s| !working.contains(s) && js.assets.leader() > 0);
        let patience = server.options.load().jetstream.replace_after_ns.unwrap_or(REPLACE);
        let gone = self.away.note(away, now, patience);
        if !js.assets.leads() {
            self.short = Lasting::default();
            return;
        }
        let heard = working.iter().filter_map(|replica| cluster.peer(*replica)?.status());
        let lost: Vec<String> =
            heard.flat_map(|h| h.status.lost.clone()).chain(cluster.admission.lost()).collect();
        let mut changes = js.assets.read(|registry| {
            let lost = registry.servers().filter(|s| lost.contains(&s.node));
            let lost = lost.chain(registry.removed()).map(|s| s.replica).collect();
            let round = Round { server, js, registry, working, lost };
            let is_short = |a: &&Asset| (a.target().len().max(1) as i64) < a.config.num_replicas;
            let short =
                self.short.note(registry.all().filter(is_short).map(|a| a.group), now, SHORT);
            let mut changes = round.moves(gone, &short);
            if level >= 2 {
                changes.extend(round.departures(survey).chain(round.abandoned(cluster)));
            }
            changes
        });
        changes.extend(due.iter().map(|l| AssetChange::Cluster(ClusterChange::Level(*l as u32))));
        changes.into_iter().for_each(|change| shell::change(server, change, || {}));
    }

    fn count(&mut self, js: &JetStream, cluster: &Cluster) {
        js.assets.read(|registry| {
            if std::mem::replace(&mut self.counted, registry.index()) == registry.index() {
                return;
            }
            let mut load = BTreeMap::<u64, u64>::new();
            for servers in registry.all().chain(registry.held()).map(Asset::servers) {
                for server in &servers {
                    *load.entry(*server).or_default() += 1;
                }
            }
            *cluster.load.lock() = load;
        });
    }

    /// Each server gives away leaderships of its own.
    fn balance(&mut self, server: &Server, js: &JetStream, cluster: &Cluster, survey: &Survey) {
        let (now, span) =
            (survey.at, server.options.load().jetstream.balance_after_ns.unwrap_or(BALANCE));
        let leads = |replica: u64| {
            let peer = cluster
                .peer(replica)
                .filter(|p| !p.is_silent() && !p.about().ldm && !p.about().cut_off)?;
            let heard = peer.status()?;
            let is_well = !heard
                .status
                .faults
                .keys()
                .any(|kind| kind.starts_with("disk_") || kind == "stalled");
            (is_well && !js.assets.read(|r| r.is_out(replica)))
                .then_some((replica, heard.status.leads))
        };
        let mut others: BTreeMap<u64, u64> =
            cluster.there().into_iter().filter_map(leads).collect();
        let fit = self.fit.note(others.keys().copied(), now, span);
        others.retain(|replica, _| fit.contains(replica));
        let led = || {
            survey
                .streams
                .iter()
                .filter(|(_, s)| s.sample.is_shared() && s.sample.condition.leads())
        };
        // Every ack waits for the leader's disk: a slow one counts as leading far too many.
        let is_slow = super::status(server).faults.contains_key(&Fault::DiskSlow.name());
        let own = if is_slow { u64::from(u32::MAX) } else { led().count() as u64 };
        if now - self.handed_over < SETTLE || others.values().all(|leads| *leads >= own) {
            return;
        }
        let old = led()
            .filter(|(group, _)| cluster.led_since(**group).is_some_and(|at| now - at >= span));
        let groups = old.map(|(group, s)| {
            let keeps_up = |id| s.progress.behind(s.at).all(|(late, _)| late != id);
            let able = s.sample.condition.others.iter().filter(|o| o.votes && keeps_up(o.id));
            (*group, able.map(|o| server_of(o.id)).collect())
        });
        for (group, to) in hand_overs(own, others, groups) {
            self.handed_over = now;
            shell::visit(server, group, move |member, _| member.hand_over(to));
        }
    }
}

/// A leader applies only what its own disk has. If that hangs while the others have committed,
/// one of them goes on.
fn leave_hung_disk(server: &Server, survey: &Survey) {
    let hangs = |c: &Condition, progress: &Progress, at| {
        c.leads() && c.voters > 1 && c.commit > c.applied && progress.stalled(at).is_some()
    };
    for (group, s) in &survey.streams {
        if s.at == survey.at && hangs(&s.sample.condition, &s.progress, s.at) {
            shell::visit(server, *group, |member, _| member.hand_over(0));
        }
    }
    if hangs(&survey.registry, &survey.registry_progress, survey.at) {
        shell::send(server, shell::shard_of(server, META_GROUP), Input::HandOver(0));
    }
}

fn failed_at(cluster: &Cluster, replica: u64) -> Option<u64> {
    cluster
        .peer(replica)
        .filter(|peer| peer.is_up() && !peer.is_silent())?
        .status()?
        .status
        .failed_at
}

/// One round of the registry's leader. Servers are named by their replicas of the registry.
struct Round<'a> {
    server: &'a Server,
    js: &'a JetStream,
    registry: &'a Registry,
    /// Heard, and with a log that works.
    working: Vec<u64>,
    /// Removed, or given up by a rescue.
    lost: Vec<u64>,
}

impl Round<'_> {
    /// New servers for streams on those that are out or long `gone`, and for the groups that are
    /// `short` of replicas, which are in order.
    fn moves(&self, mut gone: Vec<u64>, short: &[u64]) -> Vec<AssetChange> {
        let mut fleet = fleet::fleet(self.server, self.js, self.registry);
        fleet.out.extend(&self.lost);
        gone.extend(self.registry.servers().filter(|s| self.is_replaced(s)).map(|s| s.replica));
        let shunned = [fleet.out.as_slice(), &gone].concat();
        fleet.avoided = gone;
        if shunned.is_empty() && short.is_empty() {
            return Vec::new();
        }
        let is_due = |a: &&Asset| {
            short.binary_search(&a.group).is_ok() || shunned.iter().any(|s| a.is_on(*s))
        };
        // Without a quorum nobody could carry it out.
        let can = |a: &&Asset| {
            let voters: Vec<u64> =
                a.holders().into_iter().filter(|s| !self.lost.contains(s)).collect();
            2 * voters.iter().filter(|s| self.working.contains(s)).count() > voters.len()
        };
        let is_moving = |a: &&Asset| {
            !a.wanted.is_empty() && can(a) && a.servers().iter().all(|s| self.working.contains(s))
        };
        let room = MOVES.saturating_sub(self.registry.all().filter(is_moving).count());
        let placed = |a: &Asset| {
            let servers = fleet.replace(a)?;
            let (account, stream) = (&a.account, &a.config.name);
            tracing::info!("JetStream stream '{account} > {stream}' gets other replicas");
            Some(AssetChange::Placed { group: a.group, servers, instead: a.target().to_vec() })
        };
        self.registry.all().filter(is_due).filter(can).filter_map(placed).take(room).collect()
    }

    /// Whether another store works under its name, and it does not.
    fn is_replaced(&self, s: &assets::Server) -> bool {
        let works = |s: &assets::Server| self.working.contains(&s.replica);
        !works(s) && self.registry.successor(s).is_some_and(works)
    }

    /// Servers go for good once nothing depends on them. A volume that was not mounted once
    /// gets its name back.
    fn departures(&self, survey: &Survey) -> impl Iterator<Item = AssetChange> {
        let r = self.registry;
        r.servers().filter_map(move |s| {
            let id = s.replica;
            if self.working.contains(&id)
                && r.successor(s).is_some_and(|new| !self.working.contains(&new.replica))
            {
                return Some(AssetChange::Cluster(ClusterChange::Returned(id)));
            }
            let is_replaced = self.is_replaced(s);
            let votes =
                id == self.js.assets.replica() || survey.registry.on(id).is_some_and(|o| o.votes);
            let is_needed =
                || votes || r.all().any(|a| a.is_on(id)) || r.lost().any(|u| u.record.is_on(id));
            let goes =
                self.lost.contains(&id) || ((r.is_leaving(id) || is_replaced) && !is_needed());
            goes.then_some(AssetChange::Cluster(ClusterChange::Removed(id)))
        })
    }

    /// See [`AssetChange::Abandoned`].
    fn abandoned(&self, cluster: &Cluster) -> impl Iterator<Item = AssetChange> {
        let r = self.registry;
        let failed = cluster.there().into_iter().filter_map(|s| Some((s, failed_at(cluster, s)?)));
        failed.flat_map(move |(server, newest)| {
            let unheard = r.all().filter(move |a| {
                a.group > newest && a.members == [server] && r.is_founding(a.group)
            });
            unheard.map(|a| AssetChange::Abandoned { group: a.group })
        })
    }
}
