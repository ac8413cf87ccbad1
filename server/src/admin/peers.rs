//! Carries questions and answers between the admin planes of a cluster, in frames of their own.

use crate::route::peer::Peer;
use crate::server::Server;
use bytes::Bytes;
use gust_admin::plane::Plane;
use gust_cluster::frame::{self, Kind};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};

/// Frames that wait, and questions that are worked on. Beyond it there is no answer.
const AT_ONCE: usize = 256;
/// Bytes of a question or an answer.
const LARGEST: usize = 32 << 20;

/// Who waits for an answer, by the number of the question.
#[derive(Default)]
struct Waiting(Mutex<HashMap<u64, oneshot::Sender<Bytes>>>);

/// Asks the server of that name; `None`: no answer within `wait`.
pub async fn ask(server: &Server, node: &str, question: Bytes, wait: Duration) -> Option<Bytes> {
    let peer =
        server.routes.peers().into_iter().find(|p| p.is_up() && p.about().server_name == node)?;
    let (number, (tx, rx)) = (u64::from_le_bytes(crate::clock::secret()), oneshot::channel());
    {
        let mut waiting = server.extensions.get::<Waiting>().0.lock();
        waiting.retain(|_, tx| !tx.is_closed());
        waiting.insert(number, tx);
    }
    send(server, &peer, false, number, &question)?;
    tokio::time::timeout(wait, rx).await.ok()?.ok()
}

/// `None`: there is no room. A route must never close because somebody looks at the console.
fn send(server: &Server, peer: &Peer, is_answer: bool, number: u64, text: &[u8]) -> Option<()> {
    let most = LARGEST.min(server.options.load().limits.max_pending as usize);
    // Not where heartbeats would wait behind it.
    let link = peer.traffic().last().filter(|link| !link.is_full() && text.len() <= most)?;
    link.say(|out| {
        frame::put(out, Kind::Admin, [b"", b""], |out| {
            out.push(u8::from(is_answer));
            out.extend_from_slice(&number.to_le_bytes());
            out.extend_from_slice(text);
        });
    });
    Some(())
}

/// Takes what other servers send from now on; the result works on it until it is dropped.
pub fn listen(server: Arc<Server>, plane: Arc<Plane>) -> impl Future<Output = ()> {
    let (tx, mut rx) = mpsc::channel(AT_ONCE);
    let _ = server.routes.admin.set(tx);
    let turns = Arc::new(Semaphore::new(AT_ONCE));
    async move {
        while let Some((peer, body)) = rx.recv().await {
            let Some(&[is_answer, ref number @ ..]) = body.first_chunk::<9>() else { continue };
            let (number, text) = (u64::from_le_bytes(*number), body.slice(9..));
            if is_answer != 0 {
                let waiting = server.extensions.get::<Waiting>().0.lock().remove(&number);
                waiting.map(|tx| tx.send(text));
            } else if let Ok(turn) = turns.clone().try_acquire_owned() {
                let (server, plane) = (server.clone(), plane.clone());
                tokio::spawn(async move {
                    send(&server, &peer, true, number, &plane.answer_peer(text).await);
                    drop(turn);
                });
            }
        }
    }
}
