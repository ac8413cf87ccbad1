//! A server of the cluster: the connections to it, which live and die together.

use super::link::{Link, UP, Way};
use arc_swap::{ArcSwap, ArcSwapOption};
use gust_account::Permissions;
use gust_cluster::frame::{Beat, Kind};
use gust_cluster::hello::{About, Channel, channels};
use gust_cluster::status::Status;
use gust_edge::reason::CloseReason;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::hash::BuildHasher;
use std::sync::atomic::{
    AtomicBool, AtomicI64, AtomicU32, Ordering::AcqRel, Ordering::Acquire, Ordering::Relaxed,
};
use std::sync::{Arc, OnceLock};

/// A peer that left so many [pulses](Peer::pulse) unanswered is silent. They are counted and not
/// timed: a server that was stopped itself must not blame the others.
const SILENT: u32 = 9;

/// See the module documentation.
#[derive(Debug)]
pub struct Peer {
    /// Holds its connections together; the acceptor made it up.
    pub session: u64,
    /// Its number in the interest of accounts.
    pub number: u64,
    /// This side began.
    pub dialed: bool,
    /// … because the configuration names it.
    pub configured: bool,
    /// Pings, and news of the cluster.
    pub control: Arc<Link>,
    /// Round trip, ns; 0: not measured.
    pub rtt: AtomicI64,
    about: ArcSwap<About>,
    status: ArcSwapOption<Heard>,
    /// Connections for traffic that there have to be, and those that are there.
    places: Mutex<Vec<(Channel, Option<Arc<Link>>)>>,
    traffic: OnceLock<Vec<Arc<Link>>>,
    ways: Mutex<HashMap<String, Arc<Way>>>,
    closed: AtomicBool,
    unanswered: AtomicU32,
}

/// The last status of a peer.
#[derive(Debug)]
pub struct Heard {
    /// What it said.
    pub status: Status,
    /// Its clock is ahead of this machine's by at least so much, ns.
    pub ahead: i64,
    /// When it came, by that of this machine.
    at: i64,
}

impl Heard {
    /// Whether it came in the last five seconds. If not the peer may be frozen.
    pub fn is_recent(&self) -> bool {
        crate::clock::wall().abs_diff(self.at) < 5_000_000_000
    }
}

impl Peer {
    /// A server with a control connection, and none yet of the others.
    pub fn new(
        about: About,
        control: Arc<Link>,
        (session, number): (u64, u64),
        (dialed, configured): (bool, bool),
        ours: &About,
    ) -> Self {
        let places = channels(ours, &about).into_iter().map(|channel| (channel, None)).collect();
        Self {
            session,
            number,
            dialed,
            configured,
            control,
            rtt: AtomicI64::new(0),
            about: ArcSwap::from_pointee(about),
            status: ArcSwapOption::empty(),
            places: Mutex::new(places),
            traffic: OnceLock::new(),
            ways: Mutex::default(),
            closed: AtomicBool::new(false),
            unanswered: AtomicU32::new(0),
        }
    }

    /// What it says of itself.
    pub fn about(&self) -> Arc<About> {
        self.about.load_full()
    }

    /// It says something else now.
    pub fn set_about(&self, about: About) {
        self.about.store(Arc::new(about));
    }

    /// Whether it understands one of [`gust_cluster::hello::Gust::features`].
    pub fn has_feature(&self, name: &str) -> bool {
        self.about.load().gust.as_ref().is_some_and(|gust| gust.features.iter().any(|f| f == name))
    }

    /// Asks for a sign of life, for all raft groups at once.
    pub fn pulse(&self, now: i64) {
        self.unanswered.fetch_add(1, Relaxed);
        // No ping of the connection itself has this number.
        self.control.say(|out| Beat { number: u32::MAX, clock: now }.put(Kind::Ping, out));
    }

    /// It answered a ping.
    pub fn answered(&self) {
        self.unanswered.store(0, Relaxed);
    }

    /// Whether it is frozen or cut off, although its connections are open.
    pub fn is_silent(&self) -> bool {
        self.unanswered.load(Relaxed) > SILENT
    }

    /// Connections for traffic that are missing.
    pub fn missing(&self) -> Vec<Channel> {
        let places = self.places.lock();
        places
            .iter()
            .filter(|(_, link)| link.is_none())
            .map(|(channel, _)| channel.clone())
            .collect()
    }

    /// The shard that is to read a connection for traffic: the one that sends its raft logs there
    /// ([`Peer::link_of_shard`]). Between servers with as many cores they then arrive at their streams.
    pub fn home(&self, channel: &Channel) -> usize {
        let place = self.places.lock().iter().position(|(of, _)| of == channel).unwrap_or(0);
        // A gateway has one connection and no logs: those of all peers would meet on one shard.
        if self.control.gateway.is_some() { place + self.session as u16 as usize } else { place }
    }

    /// The connection that carries the raft logs of a shard, once all are there.
    pub fn link_of_shard(&self, shard: usize) -> Option<&Arc<Link>> {
        let links = self.traffic.get()?;
        links.get(shard % links.len().max(1))
    }

    /// How it was when it last said so.
    pub fn status(&self) -> Option<Arc<Heard>> {
        self.status.load_full()
    }

    /// It says how it is, and the clock of this machine says `wall`.
    pub fn set_status(&self, status: Status, wall: i64) {
        let ahead = status.clock.saturating_sub(wall);
        self.status.store(Some(Arc::new(Heard { status, ahead, at: wall })));
    }

    /// Takes a connection for traffic. False: there is no place for it. With the last one
    /// the peer is [up](Peer::is_up).
    pub fn attach(&self, link: &Arc<Link>) -> bool {
        let mut places = self.places.lock();
        let place = places.iter_mut().find(|(of, at)| *of == link.channel && at.is_none());
        let Some((_, at)) = place.filter(|_| !self.is_closed()) else { return false };
        *at = Some(link.clone());
        let all: Option<Vec<_>> = places.iter().map(|(_, link)| link.clone()).collect();
        if let Some(all) = all {
            // First: whoever is woken looks whether the peer is up.
            for link in self.traffic.get_or_init(|| all).iter().chain([&self.control]) {
                link.wake.signal(UP);
            }
        }
        true
    }

    /// Whether all its connections are there.
    pub fn is_up(&self) -> bool {
        self.traffic.get().is_some() && !self.is_closed()
    }

    /// Its connections for traffic, once all are there.
    pub fn traffic(&self) -> &[Arc<Link>] {
        self.traffic.get().map_or(&[], |links| links)
    }

    /// The way of an account to this server, and whether it is new: then the account's
    /// interest is to be told, and the way to be opened. `None`: the peer is not up.
    pub fn way(
        &self,
        account: &str,
        permissions: Option<Arc<Permissions>>,
    ) -> Option<(Arc<Way>, bool)> {
        let mut ways = self.ways.lock();
        if !self.is_up() {
            return None;
        }
        if let Some(way) = ways.get(account) {
            return Some((way.clone(), false));
        }
        let knows_leafs = self.has_feature(gust_cluster::msg::LEAFS);
        let way = Arc::new(Way::new(
            self.link_of(account)?,
            self.about().name(),
            knows_leafs,
            account,
            permissions,
        ));
        ways.insert(account.to_owned(), way.clone());
        Some((way, true))
    }

    /// One connection carries all of an account, so that nothing overtakes.
    fn link_of(&self, account: &str) -> Option<&Arc<Link>> {
        let links = self.traffic.get()?;
        let own = links.iter().find(|l| matches!(&l.channel, Channel::Account(a) if a == account));
        let pool = || links.iter().filter(|l| matches!(l.channel, Channel::Pool(_)));
        let hash = foldhash::fast::FixedState::with_seed(0).hash_one(account);
        own.or_else(|| pool().nth(hash as usize % pool().count().max(1)))
    }

    /// Whether its connections are ending.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Acquire)
    }

    /// Ends all its connections. False: that was done before.
    pub fn close(&self, reason: CloseReason) -> bool {
        if self.closed.swap(true, AcqRel) {
            return false;
        }
        let places = self.places.lock();
        for link in places.iter().filter_map(|(_, link)| link.as_ref()).chain([&self.control]) {
            link.wake.close(reason);
        }
        drop(places);
        self.ways.lock().clear();
        true
    }
}
