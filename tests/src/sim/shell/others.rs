//! What a simulated node hears of other ones, and what they copy from each other.

use super::{Everybody, Line, Shell, shard_of};
use gust_jetstream::config::StreamConfig;
use gust_node::assets::{AssetRecord, META_GROUP};
use gust_node::copied::Shown;
use gust_node::engine::Input;
use gust_node::io::Io;
use gust_node::member::Arrived;
use gust_node::{Member, Servers};
use gust_raft::eraftpb::MessageType;
use std::sync::Arc;
use std::sync::mpsc::channel;

impl Shell {
    /// A node says something: the one with that replica of the registry.
    pub fn hear(&mut self, from: u64, line: Line) {
        match line {
            Line::Raft(group, message) => self.send(group, Input::Raft(group, *message)),
            Line::Propose(data) => self.send(META_GROUP, Input::Propose(data)),
            Line::Copied { group } => self.visit(group, move |m, _| m.was_copied(from)),
            Line::Ask(server) => self.send(META_GROUP, Input::Ask(server)),
            Line::Welcome(me) if self.assets.replica() == 0 || self.assets.is_forgetful() => {
                self.send(META_GROUP, Input::Join(me.replica, Vec::new()));
            }
            Line::Welcome(_) | Line::Copy { .. } | Line::Files(_) => {}
        }
    }

    /// There is no connection for something that it says.
    pub fn not_sent(&mut self, line: &Line) {
        match line {
            Line::Raft(group, m) if m.msg_type() == MessageType::MsgSnapshot => {
                self.send(*group, Input::NotReached(*group, m.to));
            }
            Line::Copy { group, .. } => self.arrived(*group, None),
            _ => {}
        }
    }

    /// A tenth of a second has passed, and this is how the other nodes are.
    pub fn tick(&mut self, servers: Servers) {
        let servers = Arc::new(servers);
        for inbox in &mut self.inbox {
            inbox.extend([Input::Servers(servers.clone()), Input::Tick, Input::Scrub(8 << 10)]);
        }
    }

    /// What others may copy of the stream of `group` now; they ask for a list of it, or a part.
    pub fn view(&mut self, group: u64, view: u64, is_list: bool, now: i64) -> Option<Shown> {
        let (tx, rx) = channel();
        let ask = move |m: &mut Member<Everybody>, _: &mut Io<'_, Everybody>| {
            let _ = tx.send(if is_list { m.list(view) } else { m.view(view) });
        };
        let visit = Input::Visit(group, Box::new(ask));
        self.step(shard_of(group), now, |e, io| e.input(io, visit));
        rx.try_recv().ok()?
    }

    /// The leader of a stream keeps nothing of its log for those who lack some.
    pub fn forget_log(&mut self, group: u64) {
        self.visit(group, |m, _| m.forget_log());
    }

    /// Files of a stream that were asked for are here, or will not come.
    pub fn arrived(&mut self, group: u64, files: Option<(AssetRecord, StreamConfig)>) {
        let stores = self.stores.clone();
        let files = files.map(|(record, config)| Arrived { stores, record, config });
        self.visit(group, move |m, _| m.arrived(files));
    }

    pub(super) fn visit(
        &mut self,
        group: u64,
        f: impl FnOnce(&mut Member<Everybody>, &mut Io<'_, Everybody>) + Send + 'static,
    ) {
        self.send(group, Input::Visit(group, Box::new(f)));
    }
}
