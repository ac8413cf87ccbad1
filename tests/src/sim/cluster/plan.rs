//! What is done to a cluster, as a list that can be printed, shortened and kept as a test.

use super::NODES;
use crate::sim::rng::Rng;
use std::fmt;

/// Streams that there are at a time. Actions name a stream by its slot.
pub(super) const SLOTS: usize = 3;
/// Actions begin within so many ms.
const LENGTH: u64 = 20_000;

/// A set of nodes, one bit each.
pub type Nodes = u8;

/// Something that is done to a cluster. A first `usize` is a node unless it says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The stream of a slot is created on these nodes.
    Create(usize, Kind, Nodes),
    /// Clients publish to the stream of a slot, and consume it.
    Load(usize),
    /// The stream of a slot is deleted.
    Delete(usize),
    /// The stream of a slot is scaled or moved to these nodes.
    Place(usize, Nodes),
    /// The leader of the stream of a slot steps down; beyond the slots, that of the registry.
    StepDown(usize),
    /// The stream of a slot keeps no log in memory: who lags has to copy its files.
    Compact(usize),
    /// The node writes checkpoints.
    Checkpoint(usize),
    /// The process is killed; the page cache survives.
    Kill(usize),
    /// The process is stopped in good order.
    Stop(usize),
    /// The node hands over what it leads, and in the end is restarted.
    LameDuck(usize),
    /// These nodes lose power at once.
    PowerCut(Nodes),
    /// The node loses power in the middle of one of its next so many disk operations.
    PowerCutIn(usize, u64),
    /// The process does not run, and its connections stay.
    Freeze(usize),
    /// Nothing passes between these nodes and the others.
    Partition(Nodes),
    /// Nothing gets from one node to another.
    OneWay(usize, usize),
    /// The connections of two nodes break with all that is under way.
    Reset(usize, usize),
    /// What goes to the node on one channel takes so many ms longer.
    SlowLink(usize, usize, i64),
    /// The clock jumps ahead by so many ms.
    ClockJump(usize, i64),
    /// Syncs and jobs take up to so many ms.
    SlowDisk(usize, i64),
    /// The disk is full.
    FullDisk(usize),
    /// One of the next syncs fails; in the end the operator reboots the machine.
    FailSync(usize),
    /// The node is killed and a file is damaged, which the number chooses.
    Damage(usize, Harm, u64),
    /// The same at the end of the last file whose path has this text in it. Seeds draw none.
    DamageEnd(usize, Harm, &'static str),
    /// The node comes back under its name with an empty disk.
    Wipe(usize),
    /// Two servers come back with the disks of each other.
    Swap(usize, usize),
}

/// What a stream keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Everything.
    All,
    /// The last messages.
    Last,
    /// The last messages of each subject.
    LastPerSubject,
    /// What was not consumed.
    WorkQueue,
}

/// What happens to a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Harm {
    /// One bit flips.
    Flip,
    /// A page reads as zeros.
    Zero,
    /// Its end is cut off.
    Cut,
    /// It is removed.
    Remove,
    /// Its directory is removed.
    RemoveDir,
}

/// See the module documentation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// Of all delays, and of what disks make of a power cut.
    pub seed: u64,
    /// When each begins and how long it lasts, ms.
    pub actions: Vec<(i64, i64, Action)>,
}

/// The nodes of a set.
pub(super) fn each(nodes: Nodes) -> impl Iterator<Item = usize> {
    (0..NODES).filter(move |at| nodes & 1 << at > 0)
}

impl Plan {
    /// The plan of a seed. Each leaves out some kinds of faults, so that others come thick.
    pub fn draw(seed: u64) -> Plan {
        let mut rng = Rng::new(seed);
        let victim = rng.one_in(3).then(|| rng.below(NODES as u64) as usize);
        let weights = WEIGHTS.map(|weight| weight * rng.below(3));
        let mut draw = Draw { rng, victim };
        let mut actions: Vec<_> = (0..SLOTS).map(|slot| (0, 0, draw.create(slot))).collect();
        for _ in 0..8 {
            // Faults matter most while something is under way, and close to each other.
            let (at, slot) = (draw.time(LENGTH), draw.below(SLOTS));
            actions.push((at, 300 + draw.time(900), Action::Load(slot)));
            for _ in 0..draw.below(8) {
                let spread = *draw.rng.pick(&[30, 600, 600, 2500]);
                let (at, kind) = (at + draw.time(spread), draw.rng.weighted(&weights));
                let most = *draw.rng.pick(&[100, 1500, 1500, 9000]);
                let (lasts, action) = (draw.time(most), draw.action(kind, slot));
                actions.push((at, lasts, action));
                if let Action::Delete(slot) = action {
                    actions.push((at + lasts, 0, draw.create(slot)));
                }
            }
        }
        actions.sort_by_key(|(at, ..)| *at);
        Plan { seed, actions }
    }
}

/// How likely the arms of [`Draw::action`] are.
const WEIGHTS: [u64; 23] = [12, 1, 5, 6, 6, 5, 2, 4, 1, 6, 3, 5, 3, 3, 4, 1, 3, 2, 1, 8, 1, 3, 1];

struct Draw {
    rng: Rng,
    /// The one node whose files are not safe. With one, streams have at least three replicas.
    victim: Option<usize>,
}

impl Draw {
    fn below(&mut self, n: usize) -> usize {
        self.rng.below(n as u64) as usize
    }

    fn time(&mut self, most_ms: u64) -> i64 {
        self.rng.below(most_ms) as i64
    }

    fn nodes(&mut self, sizes: &[u32]) -> Nodes {
        let (size, mut nodes) = (*self.rng.pick(sizes), 0_u8);
        while nodes.count_ones() < size {
            nodes |= 1 << self.below(NODES);
        }
        nodes
    }

    fn replicas(&mut self) -> Nodes {
        self.nodes(if self.victim.is_some() { &[3, 3, 3, 4, 5] } else { &[1, 1, 2, 3, 3, 3, 5] })
    }

    fn create(&mut self, slot: usize) -> Action {
        let kinds = [Kind::All, Kind::All, Kind::Last, Kind::LastPerSubject, Kind::WorkQueue];
        Action::Create(slot, *self.rng.pick(&kinds), self.replicas())
    }

    fn action(&mut self, kind: usize, slot: usize) -> Action {
        let at = self.below(NODES);
        let other = (at + 1 + self.below(NODES - 1)) % NODES;
        let harms = [Harm::Flip, Harm::Flip, Harm::Zero, Harm::Cut, Harm::Remove, Harm::RemoveDir];
        match (kind, self.victim) {
            (0, _) => Action::Place(slot, self.replicas()),
            (1, _) => Action::Delete(slot),
            (2, _) => Action::StepDown(*self.rng.pick(&[slot, slot, SLOTS])),
            (3, _) => Action::Compact(slot),
            (4, _) => Action::Checkpoint(at),
            (5, _) => Action::Kill(at),
            (6, _) => Action::Stop(at),
            (7, _) => Action::PowerCut(self.nodes(&[1, 1, 2, 3])),
            (8, _) => Action::PowerCut(self.nodes(&[5])),
            (10, _) => Action::Freeze(at),
            (11, _) => Action::Partition(self.nodes(&[1, 2])),
            (12, _) => Action::OneWay(at, other),
            (13, _) => Action::Reset(at, other),
            (14, _) => Action::SlowLink(at, self.below(super::network::CHANNELS), self.time(3000)),
            (15, _) => Action::ClockJump(at, self.time(5000)),
            (16, _) => Action::SlowDisk(at, self.time(800)),
            (17, _) => Action::FullDisk(at),
            (18, _) => Action::FailSync(at),
            (19, Some(at)) => Action::Damage(at, *self.rng.pick(&harms), self.rng.below(1000)),
            (20, Some(at)) => Action::Wipe(at),
            (21, _) => Action::LameDuck(at),
            (22, None) => Action::Swap(at, other),
            _ => Action::PowerCutIn(at, 1 + self.rng.below(60)),
        }
    }
}

/// As Rust, for a test.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "holds({}, &{:?});", self.seed, self.actions)
    }
}
