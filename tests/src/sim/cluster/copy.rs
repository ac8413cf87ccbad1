//! Carrying the files of streams from node to node, frame by frame, while everything goes on.

use super::node::Thread;
use super::{Action, Cluster, MS, Step};
use crate::sim::invariant::{Verdict, Violation};
use crate::sim::shell::Line;
use gust_cluster::frame::{Kind, Next, next};
use gust_cluster::view::{MOST_PAGES, Piece, ViewEnd, ViewId};
use gust_jetstream::config::StreamConfig;
use gust_node::assets::Asset;
use gust_node::copied::incoming;
use gust_node::fetch::{Fetch, Whole};
use gust_node::store;
use std::collections::BTreeMap;

/// The copies that arrive at a node, by group.
#[derive(Default)]
pub(super) struct Copies {
    running: BTreeMap<u64, Running>,
    /// What attempts have brought that did not come to an end.
    kept: BTreeMap<u64, Whole>,
}

struct Running {
    id: ViewId,
    asset: Asset,
    fetch: Fetch,
    /// When the other node answered last.
    heard: i64,
}

impl Cluster {
    /// Node `at` wants the files that `from` shows.
    pub(super) fn begin_copy(&mut self, at: usize, from: usize, id: ViewId) {
        self.note(format_args!("node {at} copies {} from node {from}", id.group));
        let node = &mut self.nodes[at];
        let asset = node.shell.as_ref().and_then(|shell| shell.assets.get(id.group));
        let Some(asset) = asset.filter(|_| !node.copies.running.contains_key(&id.group)) else {
            return self.with(at, |shell| shell.arrived(id.group, None));
        };
        let whole = node.copies.kept.remove(&id.group).unwrap_or_default();
        let fetch = Fetch::new(incoming(&asset.record(), &asset.config), id, whole);
        self.ask_on(at, from, Running { id, asset, fetch, heard: self.now });
    }

    fn ask_on(&mut self, at: usize, from: usize, mut copy: Running) {
        let mut frame = Vec::new();
        while copy.fetch.ask(&mut frame) {
            self.send(at, from, Line::Files(std::mem::take(&mut frame)));
        }
        self.nodes[at].copies.running.insert(copy.id.group, copy);
    }

    /// Ends the copies of a node that had no answer `since`.
    pub(super) fn give_up_copies(&mut self, at: usize, since: i64) {
        let silent = self.nodes[at].copies.running.extract_if(.., |_, copy| copy.heard < since);
        for (_, copy) in silent.collect::<Vec<_>>() {
            self.give_up_copy(at, copy, "no answer");
        }
    }

    fn give_up_copy(&mut self, at: usize, copy: Running, why: &str) {
        let group = copy.id.group;
        self.note(format_args!("node {at} gives up its copy of {group}: {why}"));
        self.nodes[at].copies.kept.insert(group, copy.fetch.into_whole());
        self.with(at, |shell| shell.arrived(group, None));
    }

    /// Node `at` gets a frame about files.
    pub(super) fn take_files(&mut self, from: usize, at: usize, frame: &[u8]) -> Verdict {
        let malformed = || Violation::new("runs", format!("node {from} sent a malformed frame"));
        self.read_frame(from, at, frame).ok_or_else(malformed)?;
        self.observe(at, Thread::Ticker)
    }

    fn read_frame(&mut self, from: usize, at: usize, frame: &[u8]) -> Option<()> {
        let Ok(Next::Frame(Some(frame), _)) = next(frame, 2 * MOST_PAGES as usize) else {
            return None;
        };
        let mut room = Vec::new();
        let body = frame.body(&mut room).ok()?;
        let id = ViewId::read(body.get(..16)?)?;
        match frame.kind {
            Kind::ViewRequest => self.show(at, from, id, None),
            Kind::PagesRequest => self.show(at, from, id, Some(Piece::read(body)?)),
            kind => {
                let running = &mut self.nodes[at].copies.running;
                let copy = running.extract_if(.., |_, copy| copy.id == id).next();
                match (copy, kind) {
                    (Some((_, copy)), Kind::ViewEnd) => self.give_up_copy(at, copy, "it is gone"),
                    (Some((_, copy)), _) => self.fetched(at, from, copy, body),
                    (None, _) => {}
                }
            }
        }
        Some(())
    }

    /// `at` answers `to`.
    fn show(&mut self, at: usize, to: usize, id: ViewId, piece: Option<Piece>) {
        let node = &mut self.nodes[at];
        let Some(shell) = &mut node.shell else { return };
        let Some(asset) = shell.assets.get(id.group) else { return };
        let dir = store::dir(&asset.account, &asset.config.name, asset.group);
        let shown = shell.view(id.group, id.view, piece.is_none(), self.now + node.skew);
        let mut answer = Vec::new();
        let done = shown.is_some_and(|shown| match piece {
            Some(piece) => shown.put_piece((&node.disk, &dir), piece, &mut answer).is_ok(),
            None => shown.put_list((&node.disk, &dir), id, &mut answer).is_ok(),
        });
        if !done {
            answer.clear();
            ViewEnd { id, is_gone: true }.put(&mut answer);
        }
        self.send(at, to, Line::Files(answer));
    }

    /// `at` takes an answer of `from` in, and asks on.
    fn fetched(&mut self, at: usize, from: usize, mut copy: Running, body: &[u8]) {
        if let Err(why) = copy.fetch.take(&self.nodes[at].disk, body) {
            return self.give_up_copy(at, copy, &why);
        }
        if !copy.fetch.is_done() {
            return self.ask_on(at, from, Running { heard: self.now, ..copy });
        }
        self.count("copies");
        if !self.is_calm && self.rng.one_in(8) {
            // While the files are put in their place: a plan would rarely hit that.
            let cut = Action::PowerCutIn(at, 1 + self.rng.below(40));
            self.schedule(0, Step::Begin(cut, 400 * MS));
        }
        let files = (copy.asset.record(), StreamConfig::clone(&copy.asset.config));
        self.with(at, |shell| shell.arrived(copy.id.group, Some(files)));
    }
}
