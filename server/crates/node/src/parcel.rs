//! Small messages for the streams of one engine, packed together: a stream takes its run of them in
//! one step, and none has an allocation of its own.

use crate::call::{MAIL, StreamCall, StreamMail};
use gust_jetstream::stream::Inbound;
use gust_wire::run::{Packed, Parts};

/// A parcel is full with so many messages, about a tenth of a millisecond of work,
const MESSAGES: usize = 256;
/// or with so many bytes.
const BYTES: usize = 60 << 10;
/// Messages that it makes room for at least, once it has more than one.
const FEW: usize = 32;

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Parcel {
    messages: Packed,
    labels: Vec<Label>,
}

#[derive(Debug)]
struct Label {
    group: u64,
    call: StreamCall,
    /// Place in [`Parcel::messages`].
    index: usize,
}

impl Parcel {
    /// Adds messages for the stream of `group` until it is full. Returns the rest.
    pub fn fill<'r, 'm>(
        &mut self,
        group: u64,
        call: &StreamCall,
        mut run: &'r [Parts<'m>],
    ) -> &'r [Parts<'m>] {
        // Behind a second single one more are likely, and growing step by step copies them.
        let more = if self.count() == 1 { run.len().max(FEW) } else { run.len() };
        if let [m, ..] = run
            && more > 1
        {
            let bytes = more * (m.subject.len() + m.reply.len() + m.size());
            self.messages.reserve(more, bytes.min(BYTES.saturating_sub(self.messages.size())));
            self.labels.reserve(more);
        }
        while !self.is_full()
            && let Some(m) = run.split_off_first()
        {
            self.labels.push(Label { group, call: call.clone(), index: self.count() });
            self.messages.push(m);
        }
        run
    }

    /// Whether it takes no more.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.count() >= MESSAGES || self.messages.size() >= BYTES
    }

    /// Messages in it.
    #[inline]
    pub fn count(&self) -> usize {
        self.labels.len()
    }

    /// Bytes it takes while it waits.
    pub fn size(&self) -> usize {
        self.messages.size() + self.count() * MAIL
    }

    /// Each message by itself.
    pub fn unpack(&self) -> impl Iterator<Item = StreamMail> {
        Run { messages: &self.messages, labels: &self.labels }
    }

    /// The messages of each group, in their order.
    pub(crate) fn runs(&mut self) -> impl Iterator<Item = (u64, Run<'_>)> {
        self.labels.sort_by_key(|label| label.group);
        let messages = &self.messages;
        let runs = self.labels.chunk_by(|a, b| a.group == b.group);
        runs.map(move |labels| (labels[0].group, Run { messages, labels }))
    }
}

/// Messages of a parcel that are still to be taken.
pub(crate) struct Run<'a> {
    messages: &'a Packed,
    labels: &'a [Label],
}

impl Run<'_> {
    /// Offers one after the other to `take`, up to the first that it leaves.
    #[inline]
    pub fn offer(&mut self, mut take: impl FnMut(&StreamCall, &Parts<'_>) -> bool) {
        while let [first, rest @ ..] = self.labels
            && take(&first.call, &self.messages.get(first.index))
        {
            self.labels = rest;
        }
    }
}

impl Iterator for Run<'_> {
    type Item = StreamMail;

    fn next(&mut self) -> Option<StreamMail> {
        let Label { group, call, index } = self.labels.split_off_first()?;
        let Inbound { subject, reply, headers, payload, .. } = (&self.messages.get(*index)).into();
        let (group, call) = (*group, call.clone());
        Some(StreamMail { group, call, subject, reply, headers, payload, telling: None })
    }
}
