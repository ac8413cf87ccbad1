//! Files of a stream that were copied from another server: they become this server's own, and
//! take the place of what it had.
//!
//! They arrive in a directory beside the stream's. Only when they are whole, durable and have
//! a checkpoint made here is that renamed, so that a start that finds the new name finishes
//! what was begun.

use crate::assets::{AssetRecord, Replica};
use crate::loss;
use crate::room;
use crate::store::{self, Stores, remove_tree};
use bytes::BytesMut;
use gust_cluster::view::{File, FileKind, Piece, ViewId, put_view};
use gust_jetstream::config::StreamConfig;
use gust_jetstream::effect::Nanos;
use gust_jetstream::stream::Stream;
use gust_storage::disk::Disk;
use gust_storage::record::put_message;
use gust_storage::store::file::{FileStore, Part, PartKind};
use gust_storage::store::{Filter, StoreError, StreamStore};
use gust_storage::wal::Lsn;
use std::io::{self, ErrorKind};
use std::sync::Arc;

/// A copy of up to so many bytes is read once before it is used. Its replica takes no part
/// meanwhile, and with a large one the leader's log would not follow on it any more.
const MAX_CHECKED: u64 = 256 << 20;

/// Why files that were copied are not in their place.
#[derive(Debug)]
pub struct NotInstalled {
    /// For people.
    pub why: String,
    /// The files that were there may be gone. Otherwise nothing has changed.
    pub is_gone: bool,
}

/// Where files of a stream are put while they arrive.
pub fn incoming(record: &AssetRecord, config: &StreamConfig) -> String {
    arriving(&store::dir(&record.account, &config.name, record.group))
}

/// The same for a stream in `dir`.
pub(crate) fn arriving(dir: &str) -> String {
    format!("{dir}.in")
}

/// Removes what has arrived in `dir` and is not needed.
pub fn discard(disk: &dyn Disk, dir: &str) {
    if let Err(e) = remove_tree(disk, dir) {
        tracing::warn!("JetStream: removing files that are not needed in {dir}: {e}");
    }
}

/// A checkpoint of a stream whose files stay as they are while others copy them.
#[derive(Debug, Clone)]
pub struct Shown {
    /// The last entry of the stream's log that is in it,
    pub index: u64,
    /// and the term of that.
    pub term: u64,
    /// Begins the hashes of blocks: those of this store, as it is open now.
    pub run: u64,
    /// Its files. Others name them by their place here.
    pub parts: Arc<[Part]>,
}

impl Shown {
    /// Appends the list of the files, which are in `dir`.
    pub fn put_list(
        &self,
        (disk, dir): (&dyn Disk, &str),
        id: ViewId,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let mut files = Vec::with_capacity(self.parts.len());
        for part in &*self.parts {
            let len = part.bare_len(disk, dir)?;
            let (kind, first, last, hash) = match part.kind {
                PartKind::Index if disk.encryption().is_on() => (FileKind::BareIndex, 0, 0, 0),
                PartKind::Index => (FileKind::Index, 0, 0, 0),
                PartKind::Subjects => (FileKind::Subjects, 0, 0, 0),
                PartKind::Sealed { first, last, erased } => {
                    (FileKind::Sealed, first, last, self.run.wrapping_add(erased))
                }
                PartKind::Open => (FileKind::Open, 0, 0, 0),
            };
            files.push(File { kind, name: &part.name, len, first, last, hash });
        }
        put_view(out, id, self.index, self.term, &files);
        Ok(())
    }

    /// Appends the answer to a question for a part of a file.
    pub fn put_piece(
        &self,
        (disk, dir): (&dyn Disk, &str),
        piece: Piece,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let part = self.parts.get(piece.place as usize).ok_or(ErrorKind::NotFound)?;
        if part.len.is_some_and(|len| piece.from + u64::from(piece.len) > len) {
            return Err(ErrorKind::InvalidInput.into());
        }
        let mut bytes = vec![0; piece.len as usize];
        part.read_bare(disk, dir, &mut bytes, piece.from)?;
        piece.put_head(out, &bytes);
        out.extend_from_slice(&bytes);
        Ok(())
    }
}

impl Stores {
    /// Writes a copy in [`incoming`] anew if it is damaged and this replica's `own` stream has whole
    /// all that it cannot read: those may be the last of these messages. `suspect`: a sequence
    /// that the other server knows to be damaged; 0: none. Returns whether damage is left.
    pub(crate) fn mend(
        &self,
        record: &AssetRecord,
        config: &StreamConfig,
        own: &Stream,
        suspect: u64,
    ) -> Result<bool, NotInstalled> {
        let from = incoming(record, config);
        let has = |seq: &u64| own.store().load(*seq).is_ok_and(|m| m.is_some());
        // A start removes what is left under this name.
        let new = format!("{}.gone", store::dir(&record.account, &config.name, record.group));
        let mend = || -> Result<bool, Box<dyn std::error::Error>> {
            let mut copy = self.open_copy(record, config, &from)?;
            if copy.state().bytes <= MAX_CHECKED || suspect > 0 && has(&suspect) {
                scrub(&mut copy);
            }
            let lost = copy.store().unreadable();
            if lost.is_empty() || !lost.iter().all(has) {
                return Ok(!lost.is_empty());
            }
            if let Some(why) = room::lacks_for(copy.state().bytes, &self.disk.space()?) {
                return Err(format!("it is damaged and has to be written anew: {why}").into());
            }
            remove_tree(&*self.disk, &new)?;
            let files =
                FileStore::create(self.disk.clone(), &new, self.options(record.group, config))?;
            match fill(files, &copy, Some(own)) {
                // `lost` is only the beginning where it is much.
                Err(e) if e.is_damage() => return Ok(true),
                filled => filled?,
            }
            store::move_dir(&*self.disk, &new, &from)?;
            tracing::warn!("JetStream: the copy in {from} was mended with messages of this server");
            Ok(false)
        };
        let mended = mend();
        discard(&*self.disk, &new);
        mended.map_err(|e| {
            discard(&*self.disk, &from);
            NotInstalled { why: format!("checking the copy in {from}: {e}"), is_gone: false }
        })
    }

    fn open_copy(
        &self,
        record: &AssetRecord,
        config: &StreamConfig,
        dir: &str,
    ) -> Result<Stream, String> {
        let opened = self.open_in(record, config, dir)?;
        if opened.rebuilt || !opened.notes.is_empty() {
            return Err(format!("{dir} is damaged: {}", opened.notes.join("; ")));
        }
        Ok(opened.stream)
    }

    /// Puts files that arrived in [`incoming`] in the place of the stream's own. `covers`: the
    /// log here says nothing of the stream below it; `replica`: what the replica promised.
    pub(crate) fn install(
        &self,
        record: &AssetRecord,
        config: &StreamConfig,
        (covers, now): (Lsn, Nanos),
        replica: &Replica,
    ) -> Result<Stream, NotInstalled> {
        let from = incoming(record, config);
        let dir = store::dir(&record.account, &config.name, record.group);
        let kept = |why: String| {
            // Nobody knows what is wrong with them.
            let _ = remove_tree(&*self.disk, &from);
            NotInstalled { why, is_gone: false }
        };
        // Two, so that the one of the other server is gone.
        for _ in 0..2 {
            self.stamp(record, config, &from, (covers, now), replica).map_err(kept)?;
        }
        let ready = format!("{dir}.new");
        let parent = dir.rsplit_once('/').map_or("", |(parent, _)| parent);
        let renamed = remove_tree(&*self.disk, &ready)
            .and_then(|()| self.disk.rename(&from, &ready))
            .and_then(|()| self.disk.sync_dir(parent));
        renamed.map_err(|e| kept(format!("renaming {from}: {e}")))?;
        let gone = |why: String| NotInstalled { why, is_gone: true };
        finish(&*self.disk, &dir).map_err(|e| gone(format!("moving {ready} to {dir}: {e}")))?;
        let opened = self.open(record, config).map_err(gone)?;
        match opened.notes.first() {
            None => Ok(opened.stream),
            Some(note) => Err(gone(note.clone())),
        }
    }

    /// Writes all that a stream has in memory into files, which appear at once, and has it go on
    /// in these. After an error it is as it was.
    pub(crate) fn write_out(&self, group: u64, stream: &mut Stream) -> Result<(), String> {
        let dir = store::dir(&stream.identity().account, stream.name(), group);
        let (from, options) = (arriving(&dir), self.options(group, stream.config()));
        let write = || -> Result<FileStore, Box<dyn std::error::Error>> {
            remove_tree(&*self.disk, &from)?;
            fill(FileStore::create(self.disk.clone(), &from, options)?, stream, None)?;
            store::move_dir(&*self.disk, &from, &dir)?;
            Ok(FileStore::open(self.disk.clone(), &dir, options)?.0)
        };
        let files = write().map_err(|e| {
            [&from, &dir].into_iter().for_each(|dir| discard(&*self.disk, dir));
            e.to_string()
        })?;
        stream.go_on_in(Box::new(files));
        Ok(())
    }

    /// Writes a checkpoint of this server into files of another one.
    fn stamp(
        &self,
        record: &AssetRecord,
        config: &StreamConfig,
        dir: &str,
        (covers, now): (Lsn, Nanos),
        replica: &Replica,
    ) -> Result<(), String> {
        let mut stream = self.open_copy(record, config, dir)?;
        let (index, term) = stream.applied();
        let mut app = BytesMut::new();
        stream.checkpoint_app(&mut app);
        loss::put_replica(&mut app, replica);
        loss::put_covered(&mut app, covers, now);
        let file = stream.store_mut().as_file().ok_or("it is in memory")?;
        let done = file.begin_checkpoint(index, term, &app).and_then(|job| job.run());
        file.finish_checkpoint(done.map_err(|e| e.to_string())?);
        Ok(())
    }
}

/// Reads all blocks of a stream, which then knows what is unreadable.
pub(crate) fn scrub(stream: &mut Stream) {
    let Some(files) = stream.store_mut().as_file() else { return };
    let mut from = 0;
    while let Some(job) = files.begin_scrub(from) {
        from = job.extent().0 + 1;
        files.finish_scrub(job.run());
    }
}

/// Makes all of `stream` durable in a new store. What it cannot read is taken from `other`.
fn fill(mut files: FileStore, stream: &Stream, other: Option<&Stream>) -> Result<(), StoreError> {
    let (state, mut buf) = (stream.state(), BytesMut::new());
    if state.first_seq > 1 {
        files.set_first(state.first_seq);
    }
    let (all, mut last) = (Filter::default(), state.first_seq.saturating_sub(1));
    let elsewhere = |e: StoreError| {
        let found = other.zip(e.lost_message()).and_then(|(o, seq)| o.store().load(seq).ok()?);
        found.map(Some).ok_or(e)
    };
    while let Some(m) = stream.store().next(&all, last + 1).or_else(elsewhere)? {
        put_message(&mut buf, &m.view());
        files.append(&m.view(), &buf)?;
        buf.clear();
        last = m.seq;
    }
    if last < state.last_seq {
        files.skip_to(state.last_seq, state.last_ts)?;
    }
    stream.checkpoint_app(&mut buf);
    let (index, term) = stream.applied();
    // Two: one damaged byte must not cost the stream.
    for _ in 0..2 {
        let done = files.begin_checkpoint(index, term, &buf)?.run()?;
        files.finish_checkpoint(done);
    }
    Ok(())
}

/// Finishes at a start what a copy of the stream in `dir` came to. What did not arrive whole is
/// of no use: nobody knows any more how much of it is here.
pub(crate) fn recover(disk: &dyn Disk, dir: &str) -> io::Result<()> {
    remove_tree(disk, &arriving(dir))?;
    finish(disk, dir)?;
    // The files that a copy has replaced.
    remove_tree(disk, &format!("{dir}.gone"))
}

/// Puts a copy of the stream in `dir` in its place, if there is a whole one.
pub(crate) fn finish(disk: &dyn Disk, dir: &str) -> io::Result<()> {
    let (ready, gone) = (format!("{dir}.new"), format!("{dir}.gone"));
    match disk.list(&ready) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(()),
        found => drop(found?),
    }
    let parent = dir.rsplit_once('/').map_or("", |(parent, _)| parent);
    remove_tree(disk, &gone)?;
    match disk.rename(dir, &gone) {
        Err(e) if e.kind() != ErrorKind::NotFound => return Err(e),
        _ => disk.rename(&ready, dir)?,
    }
    disk.sync_dir(parent)?;
    remove_tree(disk, &gone)
}
