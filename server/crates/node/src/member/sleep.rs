//! A stream that was never written to: it has neither files nor a log. The first entry
//! wakes it. Then its files are made, before the entry is logged: where the log knows a
//! stream there are files. As long as nobody wants anything of it, it is [`Unused`]. If they
//! cannot be made, who waits is told why, and the next entry tries again.

use super::Member;
use crate::assets::AssetRecord;
use crate::io::{Account, Io, Output};
use crate::store::Stores;
use crate::unused::{Unused, rests};
use gust_jetstream::config::{StorageType, StreamConfig};
use gust_jetstream::effect::Nanos;
use gust_jetstream::stream::Stream;
use gust_raft::{Group, RestoreError, Restored};
use std::sync::Arc;

/// After so long one that reads from others tries again to make files that could not be
/// made, if nobody asks it for something before.
const AGAIN: Nanos = 1_000_000_000;
/// Least time between two lines of the log about that.
const PAUSE: Nanos = 10_000_000_000;
/// What its group's first term will be.
const FIRST_TERM: u64 = 1;

/// See the module documentation.
pub(super) struct Sleep {
    config: Arc<StreamConfig>,
    stores: Arc<Stores>,
    /// When to try again to make its files; 0: they were not tried.
    again: Nanos,
    /// That failed just now: the turn that follows is not for another try.
    failed: bool,
    /// Nobody waits for another one: it is to be as if nobody had asked.
    given_up: bool,
    /// See [`Unused::told`].
    told: Nanos,
}

impl<A: Account> Member<A> {
    /// It as one that can be asked, once it [leads](Member::lead_asleep).
    pub(crate) fn asleep(unused: Unused<A>) -> Result<Self, RestoreError> {
        let Unused { group, created, account, config, stores, told, .. } = unused;
        let stream = stores.begin(account.name(), created, &config);
        let memory = config.storage == StorageType::Memory;
        let group = Group::single(group, Restored::default())?;
        let mut member = Member::new(stream, group, account, memory);
        let (again, failed, given_up) = (0, false, false);
        member.sleep = Some(Sleep { config, stores, again, failed, given_up, told });
        Ok(member)
    }

    /// It leads from the start: nobody else can have written to it.
    pub(crate) fn lead_asleep(&mut self, io: &mut Io<'_, A>) {
        self.begin_to_lead(io, FIRST_TERM);
    }

    /// What leads to it was said while it was [`Unused`].
    pub(crate) fn is_bound(&mut self) {
        self.unbound = false;
    }

    /// Whether the log was given what the stream took in, as far as that waited for files.
    pub(crate) fn has_handed_on(&self) -> bool {
        self.refused.is_empty()
            && self.stream.unlogged() == 0
            && (self.sleep.is_none() || self.stream.is_settled())
    }

    /// Whether it can be [`Unused`] again: nothing was written, and nobody waits.
    pub(crate) fn can_rest(&self) -> bool {
        let Some(sleep) = &self.sleep else { return false };
        let (stream, waits) = (&self.stream, self.is_busy() || !self.callers.is_empty());
        let done = sleep.again == 0
            && self.leading
            && !self.unbound
            && self.refused.is_empty()
            && self.traced.is_empty()
            && self.reads_due().is_none()
            && stream.is_settled()
            && stream.next_deadline().is_none();
        !waits && (done || sleep.given_up)
    }

    /// It as one that nobody wants anything of; see [`Member::can_rest`].
    pub(crate) fn rest(self) -> Option<Unused<A>> {
        let Sleep { config, stores, told, .. } = self.sleep?;
        let (group, created) = (self.group.id(), self.stream.identity().created);
        Some(Unused {
            group,
            created,
            account: self.account,
            config,
            stores,
            told,
            placement: self.placement,
        })
    }

    /// When to try again to wake it.
    pub(super) fn wakes_at(&self) -> Option<Nanos> {
        self.sleep.as_ref().map(|s| s.again).filter(|at| *at > 0)
    }

    /// Leaves to make its files, unless that failed just now.
    pub(super) fn wake(&mut self) {
        let Some(sleep) = &mut self.sleep else { return };
        // One that was stopped takes no more in.
        let idle = !self.stream.is_leader() || self.errand.is_some();
        if std::mem::take(&mut sleep.failed) || idle {
            return;
        }
        sleep.again = 0;
        if self.memory {
            self.sleep = None;
            return self.group.campaign();
        }
        let stores = sleep.stores.clone();
        let (identity, config) = (self.stream.identity(), self.stream.config().clone());
        let record =
            AssetRecord::new(identity.account.clone(), self.group.id(), identity.created, &config);
        self.leave_for(Box::new(move |_, _| {
            let made = stores.create(&record, &config);
            Box::new(move |member, io| member.woken(io, made))
        }));
    }

    fn woken(&mut self, io: &mut Io<'_, A>, made: Result<Stream, String>) {
        match made {
            Ok(stream) => {
                self.stream.move_to(stream.into_store());
                self.sleep = None;
                self.group.campaign();
                io.out.push(Output::Founded(self.group.id()));
            }
            Err(why) => self.not_woken(io, &why),
        }
    }

    fn not_woken(&mut self, io: &mut Io<'_, A>, why: &str) {
        let (now, label) = (io.around.now(), self.label());
        let Some(sleep) = &mut self.sleep else { return };
        if now >= sleep.told + PAUSE {
            sleep.told = now;
            tracing::error!("{label}: making its files: {why}; it is tried again");
        }
        if !rests(&sleep.config) {
            (sleep.again, sleep.failed) = (now + AGAIN, true);
            return;
        }
        sleep.given_up = true;
        let why = format!("its files cannot be made: {why}");
        self.with_cx(io, |stream, cx| stream.fail(why, cx));
        self.leading = false;
        self.refused.clear();
        self.traced.clear();
    }
}
