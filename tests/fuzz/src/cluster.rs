//! What other servers send, or whoever comes to the route port.

use gust_cluster::forward::{Answer, Forward};
use gust_cluster::found::{Found, Join};
use gust_cluster::frame::{self, Beat, Interest, Kind, Next, Phase};
use gust_cluster::gateway::{Gateway, explain};
use gust_cluster::group::{Messages, Seats};
use gust_cluster::hello::{About, ClusterName, Connect, Gust, Info, Refusal, channels};
use gust_cluster::mesh::{Mesh, Peers, Rules};
use gust_cluster::msg::Msg;
use gust_cluster::status::Status;
use gust_cluster::told::Heard;
use gust_cluster::view::{MOST_PAGES, Piece, View, ViewEnd, ViewId};
use gust_interest::{Announced, Sublist};
use std::collections::BTreeSet;

/// Most bytes of a body.
const MOST: usize = 1 << 20;

/// A line of the handshake, read by both sides of a route and of a gateway.
pub fn route_handshake(data: &[u8]) {
    for is_this in [false, true] {
        let gateway = Some(Gateway { is_this, domain: "d1".into(), ..Gateway::default() });
        let ours = About {
            server_id: "A".into(),
            server_name: "n1".into(),
            cluster: ClusterName { name: "C1".into(), dynamic: false },
            gust: Some(Gust { gateway, ..Gust::default() }),
            ..About::default()
        };
        for word in [&b""[..], b"INFO ", b"CONNECT "] {
            let line = [word, data].concat();
            let info = Info::read(&line, &ours).map(|info| info.about);
            for peer in [info, Connect::read(&line, &ours).map(|connect| connect.about)] {
                if let Err(refusal) = peer.and_then(|peer| meet(&ours, peer)) {
                    assert!(refusal.err().is_none_or(|words| !words.contains(['\r', '\n'])));
                    assert!(!explain(&refusal).is_empty());
                }
            }
        }
    }
}

fn meet(ours: &About, peer: About) -> Result<(), Refusal> {
    assert_eq!(ours.fits(&peer)?, ours.cluster);
    assert_ne!(peer.server_id, ours.server_id);
    assert_eq!(peer.as_gateway().is_some(), ours.as_gateway().is_some());
    if let Some((theirs, own)) = peer.as_gateway().zip(ours.as_gateway()) {
        assert!(theirs.domain != own.domain && peer.cluster.name != ours.cluster.name);
    }
    assert_eq!(channels(ours, &peer), channels(&peer, ours));
    Mesh::new("A", Rules::default()).joined(peer, "::1", false);
    Ok(())
}

/// Frames behind it. If the first byte is the number of a kind, the rest is taken as the body
/// of such a frame, whose checksum is right; else as it is.
pub fn route_frames(data: &[u8]) {
    let Some((how, data)) = data.split_first() else { return };
    let mut bytes = Vec::new();
    match Kind::ALL.iter().find(|kind| **kind as u8 == *how) {
        Some(kind) => frame::put(&mut bytes, *kind, [b"", b""], |out| out.extend_from_slice(data)),
        None => bytes.extend_from_slice(data),
    }
    let (mut rest, mut room) = (&bytes[..], Vec::new());
    while let Ok(Next::Frame(frame, used)) = frame::next(rest, MOST) {
        rest = &rest[used..];
        let Some(frame) = frame else { continue };
        let Ok(body) = frame.body(&mut room) else { return };
        read(frame.kind, body);
    }
}

fn read(kind: Kind, body: &[u8]) {
    match kind {
        Kind::Ping | Kind::Pong => assert_eq!(Beat::read(body).is_some(), body.len() >= 12),
        Kind::Account => drop(frame::read_account(body)),
        Kind::Interest => {
            if let Some(interest) = Interest::read(body) {
                let bytes: usize =
                    interest.entries().map(|one| 8 + one.subject.len() + one.queue.len()).sum();
                assert_eq!(bytes + 9, body.len());
            }
        }
        Kind::Msg => {
            if let Some((msg, queues)) = Msg::read(body) {
                let names: usize = queues.map(<[u8]>::len).sum();
                assert!(names + msg.subject.len() + msg.payload.len() <= body.len());
            }
        }
        Kind::Peers => {
            let Some(peers) = frame::read_json::<Peers>(body) else { return };
            let mut mesh = Mesh::new("A", Rules::default());
            mesh.joined(peers.about.clone(), "::1", false);
            mesh.heard(peers, "::1", 0);
            while let Some(dial) = mesh.due(i64::MAX / 4) {
                mesh.failed(&dial.goal, i64::MAX / 2, 0);
            }
        }
        _ => read_of_replicas(kind, body),
    }
}

fn read_of_replicas(kind: Kind, body: &[u8]) {
    match kind {
        Kind::Raft => {
            if let Some(messages) = Messages::read(body) {
                let bytes: usize = messages.map(|(_, message)| 12 + message.len()).sum();
                assert_eq!(bytes + 4, body.len());
            }
        }
        Kind::Seats => {
            if let Some(seats) = Seats::read(body) {
                assert_eq!(seats.entries().count() * 17 + 5, body.len());
            }
        }
        Kind::Forward => {
            if let Some(call) = Forward::read(body) {
                let mut again = Vec::new();
                call.put_head(&mut again);
                assert!(again.len() - frame::HEAD + call.payload.len() <= body.len());
            }
        }
        Kind::Answer => drop(Answer::read(body)),
        Kind::ViewRequest => assert_eq!(ViewId::read(body).is_some(), body.len() == 16),
        Kind::View => {
            if let Some(view) = View::read(body) {
                assert!(view.files().all(|file| !file.name.contains(['/', '\\', '\0'])));
            }
        }
        Kind::PagesRequest => {
            assert!(Piece::read(body).is_none_or(|piece| piece.len <= MOST_PAGES));
        }
        Kind::Pages => {
            if let Some((piece, bytes)) = Piece::read_pages(body) {
                assert_eq!(piece.len as usize, bytes.len());
            }
        }
        Kind::ViewEnd => drop(ViewEnd::read(body)),
        Kind::Status => drop(frame::read_json::<Status>(body)),
        Kind::Found => drop(frame::read_json::<Found>(body)),
        Kind::Join => drop(frame::read_json::<Join>(body)),
        _ => {}
    }
}

/// What two servers tell of their interest, in any order: the list holds what each said last,
/// and nothing once both are gone.
pub fn route_interest(data: &[u8]) {
    const SUBJECTS: [&[u8]; 6] = [b"a", b"a.b", b"a.*", b"a.>", b"*.b", b">"];
    const QUEUES: [&[u8]; 3] = [b"", b"q", b"q r"];
    let mut list = Sublist::new(7);
    let mut servers = [(1u64, Heard::new(1)), (2, Heard::new(2))];
    for step in data.chunks_exact(2) {
        let &[what, weight] = step else { return };
        let (server, heard) = &mut servers[usize::from(what & 1)];
        let at = usize::from(what >> 1);
        let one = Announced {
            subject: SUBJECTS[at % SUBJECTS.len()],
            queue: QUEUES[at / SUBJECTS.len() % QUEUES.len()],
            weight: u32::from(weight >> 2),
        };
        let phase =
            [Phase::Change, Phase::Begin, Phase::End, Phase::Change][usize::from(weight & 3)];
        // In this order a server processes a frame.
        heard.note(&one);
        list.announce(*server, &one, server);
        for gone in heard.phase(phase).pieces(2).flatten() {
            list.announce(*server, &gone, server);
        }
        let mut known = BTreeSet::new();
        list.for_each_remote(|one, of| {
            assert!(known.insert((*of, one.subject.to_vec(), one.queue.to_vec(), one.weight)));
        });
        let said = servers.iter().flat_map(|(server, heard)| {
            heard.entries().map(|e| (*server, e.subject.to_vec(), e.queue.to_vec(), e.weight))
        });
        assert_eq!(known, said.collect());
    }
    for (server, heard) in &mut servers {
        for gone in heard.forget().pieces(3).flatten() {
            list.announce(*server, &gone, server);
        }
    }
    assert!(list.is_empty() && list.stats().nodes == 1);
}
