//! Copying a stream to a replica that lacks more than the leader's log has.
//!
//! The leader makes a checkpoint and leaves its files as they are while others read them: no
//! further checkpoint, no compaction. Who copies them makes them its own, with a checkpoint
//! that says how far *its* log goes, and puts them in the place of what it had. The raft group
//! hears of it when that is durable.

use super::Member;
use crate::assets::AssetRecord;
use crate::copied::{NotInstalled, Shown, discard, incoming, scrub};
use crate::io::{Account, Io, Output};
use crate::meta::replica_of;
use crate::mistake::{Mistake, makes};
use crate::store::Stores;
use gust_jetstream::config::StreamConfig;
use gust_raft::eraftpb::ConfState;
use gust_raft::{Offer, ResumeError};
use gust_storage::store::file::Part;
use std::sync::Arc;

/// After so many tenths of a second without a question nobody copies any more.
const SILENCE: u32 = 100;
/// After so many nobody does who was offered something.
const SOON: u32 = 5;
/// After so many nobody begins to: who was offered it copies enough others just now.
const BEGIN: u32 = 30;
/// So many later such a one gets another offer.
const PAUSE: u32 = 50;
/// Least and most of them without another copy after one that arrived and could not be used.
const BACKOFF: (u32, u32) = (100, 6000);

/// See the module documentation.
#[derive(Default)]
pub(super) struct Copies {
    given: Option<Given>,
    taken: Option<Taken>,
    /// See [`Shown::run`]; 0: there is none yet.
    run: u64,
    /// Tenths of a second before another offer.
    pause: u32,
    backoff: Backoff,
}

/// Keeps a replica that cannot use its copies, mostly for lack of room, from fetching the whole
/// stream again and again. In tenths of a second.
#[derive(Default)]
struct Backoff {
    last: u32,
    left: u32,
}

impl Copies {
    /// Whether nothing is copied, from here or to here.
    pub fn are_none(&self) -> bool {
        self.given.is_none() && self.taken.is_none()
    }
}

/// What others may copy.
struct Given {
    number: u64,
    index: u64,
    term: u64,
    members: ConfState,
    /// Its files, once the checkpoint is durable.
    parts: Option<Arc<[Part]>>,
    /// Somebody has asked for it.
    is_used: bool,
    /// Tenths of a second since then.
    silent: u32,
}

/// What this replica copies.
struct Taken {
    offer: Offer,
    /// The files are here: where, and what the stream is.
    arrived: Option<Arrived>,
}

/// Files of a stream that came from another server.
pub struct Arrived {
    /// Where they are to be.
    pub stores: Arc<Stores>,
    /// The stream's record,
    pub record: AssetRecord,
    /// and its configuration.
    pub config: StreamConfig,
}

impl<A: Account> Member<A> {
    /// Whether the files of the last checkpoint are to stay as they are.
    pub(super) fn is_copied(&self) -> bool {
        self.peers.as_ref().is_some_and(|p| p.copies.given.is_some())
    }

    /// Whether files are here that are to take the place of its own.
    pub(super) fn is_to_be_replaced(&self) -> bool {
        let taken = self.peers.as_ref().and_then(|p| p.copies.taken.as_ref());
        taken.is_some_and(|t| t.arrived.is_some())
    }

    /// Whether a job is at work on its files.
    pub(crate) fn is_writing(&mut self) -> bool {
        let has_job = self.coverage.is_running() || self.is_scrubbing();
        let store = self.stream.store_mut().as_file();
        has_job || store.is_some_and(|f| f.is_compacting())
    }

    /// Lets go of all that is applied of the log, as if much had been written behind it.
    #[cfg(feature = "mistakes")]
    pub fn forget_log(&mut self) {
        self.group.compact(u64::MAX);
    }

    /// A tenth of a second has passed.
    pub(super) fn look_after_copies(&mut self, io: &mut Io<'_, A>) {
        let leads = self.group.is_leader();
        if let Some(peers) = &mut self.peers {
            peers.copies.pause = peers.copies.pause.saturating_sub(1);
            peers.copies.backoff.left = peers.copies.backoff.left.saturating_sub(1);
        }
        if self.group.wants_offer()
            && self.peers.as_ref().is_some_and(|p| p.copies.pause == 0)
            && !self.is_copied()
            && !self.coverage.is_running()
            && !self.wants_away()
        {
            self.give(io);
        }
        // Whoever leads is known with its next word.
        let from = self.group.leader();
        let offered = from.and_then(|from| Some((from, self.group.take_offer()?)));
        let Some(peers) = &mut self.peers else { return };
        if let Some(given) = &mut peers.copies.given {
            // Its checkpoint may wait for those of other streams.
            let is_coming = given.parts.is_none() && self.coverage.is_running();
            given.silent += u32::from(!is_coming);
            let is_wanted = given.parts.is_none() || given.silent <= SOON || self.group.is_copied();
            let is_ignored = given.parts.is_some() && !given.is_used && given.silent > BEGIN;
            if given.silent > SILENCE || !leads || !is_wanted || is_ignored {
                peers.copies.given = None;
                peers.copies.pause = if is_ignored { PAUSE } else { 0 };
                self.group.end_offer();
            }
        }
        if let Some((from, offer)) = offered
            && peers.copies.taken.is_none()
            && peers.copies.backoff.left == 0
            && let Some(view) = offer.data.first_chunk()
        {
            let view = u64::from_le_bytes(*view);
            if makes(Mistake::SnapshotEarly) {
                let _ = self.group.resume(&offer);
            }
            peers.copies.taken = Some(Taken { offer, arrived: None });
            io.out.push(Output::Copy { group: self.group.id(), from, view });
        }
        self.put_in_place();
    }

    /// Makes a checkpoint for others to copy.
    fn give(&mut self, io: &mut Io<'_, A>) {
        let (index, term) = self.stream.applied();
        let (number, members) = (io.around.random() | 1, self.group.members().clone());
        let given = Given { number, index, term, members, parts: None, is_used: false, silent: 0 };
        if let Some(peers) = &mut self.peers {
            if peers.copies.run == 0 {
                peers.copies.run = io.around.random() | 1;
            }
            peers.copies.given = Some(given);
        }
        self.start_checkpoint(io);
    }

    /// A checkpoint with these files is durable.
    pub(super) fn checkpoint_is_there(&mut self, parts: Vec<Part>) {
        let Some(peers) = &mut self.peers else { return };
        let Some(given) = peers.copies.given.as_mut().filter(|g| g.parts.is_none()) else { return };
        (given.parts, given.silent) = (Some(parts.into()), 0);
        // Who copies looks whether it has whole what is damaged here.
        let suspect = self.stream.store().unreadable().first().copied().unwrap_or(0);
        self.group.offer(Offer {
            index: given.index,
            term: given.term,
            members: given.members.clone(),
            data: [given.number, suspect].map(u64::to_le_bytes).concat().into(),
        });
    }

    /// Somebody begins to copy the view `number`, or has all of it; `None` if it is gone, or so
    /// much was written since that the log will not follow on it. Then there is a new one soon,
    /// of which only little is new.
    pub fn list(&mut self, number: u64) -> Option<Shown> {
        let shown = self.view(number)?;
        if self.group.follows_offer() {
            return Some(shown);
        }
        self.peers.as_mut()?.copies.given.as_mut()?.silent = SILENCE;
        None
    }

    /// Somebody copies the view `number`; `None` if it is gone.
    pub fn view(&mut self, number: u64) -> Option<Shown> {
        let copies = &mut self.peers.as_mut()?.copies;
        let given = copies.given.as_mut()?;
        let parts = given.parts.clone().filter(|_| given.number == number)?;
        (given.is_used, given.silent) = (true, 0);
        Some(Shown { index: given.index, term: given.term, run: copies.run, parts })
    }

    /// The server with this replica of the registry has copied what it was offered.
    pub fn was_copied(&mut self, by: u64) {
        self.group.report_offer(self.member_on(by), true);
    }

    /// The files that were to be copied are here, or will not be.
    pub fn arrived(&mut self, files: Option<Arrived>) {
        let Some(peers) = &mut self.peers else { return };
        match (files, &mut peers.copies.taken) {
            (Some(files), Some(taken)) => taken.arrived = Some(files),
            // The leader offers it again.
            _ => peers.copies.taken = None,
        }
    }

    /// Goes on from files that have arrived, as soon as the log has all that is under way. A
    /// checkpoint or a compaction goes by names, and would write into the new files what it
    /// knows of the old ones: it ends before, and no other begins.
    fn put_in_place(&mut self) {
        if !self.is_to_be_replaced() || self.errand.is_some() || self.is_writing() {
            return;
        }
        let Some(peers) = &mut self.peers else { return };
        let Some(taken) = peers.copies.taken.take_if(|t| t.arrived.is_some()) else { return };
        let can = match self.group.can_resume(&taken.offer) {
            Err(ResumeError::Busy) => return peers.copies.taken = Some(taken),
            can => can,
        };
        let Taken { offer, arrived: Some(Arrived { stores, record, config }) } = taken else {
            return;
        };
        if let Err(e) = can {
            tracing::debug!("{}: what was copied: {e}", self.label());
            return self.leave_for(Box::new(move |_, _| {
                discard(&*stores.disk, &incoming(&record, &config));
                Box::new(|_, _| {})
            }));
        }
        tracing::info!("{}: going on from a copy of entry {}", self.label(), offer.index);
        let covers = self.coverage.covers();
        let replica = replica_of(self.group.node(), &self.group, Some(&offer));
        let from = self.group.leader().unwrap_or(0);
        let group = self.group.id();
        let suspect = offer.data.get(8..).and_then(|rest| rest.first_chunk());
        let suspect = suspect.copied().map_or(0, u64::from_le_bytes);
        self.leave_for(Box::new(move |member, now| {
            let installed =
                stores.mend(&record, &config, &member.stream, suspect).and_then(|is_damaged| {
                    let mut stream = stores.install(&record, &config, (covers, now), &replica)?;
                    if is_damaged {
                        scrub(&mut stream);
                    }
                    Ok(stream)
                });
            Box::new(move |member, io| match installed {
                Ok(stream) => {
                    member.go_on_with(stream);
                    member.coverage.mended();
                    // Its blocks are others now.
                    if let Some(peers) = &mut member.peers {
                        (peers.copies.run, peers.copies.backoff) = <_>::default();
                        (peers.audit.scrub, peers.audit.mark) = <_>::default();
                    }
                    if from > 0 && !member.stream.store().unreadable().is_empty() {
                        // Before the leader gives up a whole replica for this one.
                        member.report(io, from);
                    }
                    match member.group.resume(&offer) {
                        Ok(()) => io.out.push(Output::Copied { group, from }),
                        // The files are ahead of the log, as after a crash at this point.
                        Err(e) => member.stand_still(io, format!("its copy: {e}")),
                    }
                }
                Err(NotInstalled { why, is_gone: true }) => member.stand_still(io, why),
                Err(NotInstalled { why, .. }) => member.back_off(&why),
            })
        }));
    }

    /// Lets the leader's offers pass, for twice as long as the last time.
    fn back_off(&mut self, why: &str) {
        let Some(peers) = &mut self.peers else { return };
        let wait = (2 * peers.copies.backoff.last).clamp(BACKOFF.0, BACKOFF.1);
        peers.copies.backoff = Backoff { last: wait, left: wait };
        tracing::error!("{}: {why}; it is copied again in {} s", self.label(), wait / 10);
    }

    fn stand_still(&mut self, io: &mut Io<'_, A>, why: String) {
        let why = format!("{why}; restart the server, which tries again");
        tracing::error!("{}: {why}", self.label());
        self.with_cx(io, |stream, cx| stream.fail(why, cx));
    }
}
