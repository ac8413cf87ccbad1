//! Files of a stopped store are damaged, one at a time and in every way: the server
//! starts, and what was acknowledged is served right or named as lost. Never is an
//! old value the current one, nor a sequence given out twice.

use crate::common::{DEADLINE, api, call, connect, get, publish, start, stored, stream, until};
use async_nats::Client;
use gust_tests::process::{Server, binary};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Messages per stream before and after the last orderly stop.
const BEFORE: u64 = 30;
const AFTER: u64 = 20;

fn body(stream: &str, seq: u64) -> String {
    format!("{stream}-{seq}-{}", "x".repeat(300))
}

/// A store that was stopped, used again and killed; `older` in its directory is what it was
/// when it was stopped.
async fn used() -> Server {
    let mut server = start();
    let c = connect(&server).await;
    stream(&c, "KV", json!({ "subjects": ["kv.*"], "max_msgs_per_subject": 3 })).await;
    stream(&c, "LOG", json!({ "subjects": ["log"] })).await;
    stream(&c, "IDLE", json!({ "subjects": ["idle"] })).await;
    fill(&c, 1..=BEFORE, true).await;
    server.stop().unwrap();
    copy(&server.store, &server.dir().join("older"));
    server.launch().unwrap();
    fill(&connect(&server).await, BEFORE + 1..=BEFORE + AFTER, false).await;
    server.kill().unwrap();
    server
}

async fn fill(c: &Client, seqs: std::ops::RangeInclusive<u64>, idle: bool) {
    for seq in seqs {
        for (stream, subject) in [("KV", "kv.a"), ("LOG", "log"), ("IDLE", "idle")] {
            if stream != "IDLE" || idle {
                let ack = publish(c, subject, &[], &body(stream, seq)).await;
                assert_eq!(ack["seq"], seq, "{stream}: {ack}");
            }
        }
    }
}

/// Adds all files below `dir`.
pub fn files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap().flatten() {
        let path = entry.path();
        match path.is_dir() {
            true => files(&path, found),
            false => found.push(path),
        }
    }
}

/// Copies a store without the spare files of its log.
pub fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().flatten() {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to);
        } else if !from.to_string_lossy().contains("spare-") {
            // Log files are mostly empty.
            let bytes = std::fs::read(&from).unwrap();
            std::fs::write(&to, &bytes[..used_bytes(&bytes)]).unwrap();
            let file = std::fs::File::options().write(true).open(&to).unwrap();
            file.set_len(bytes.len() as u64).unwrap();
        }
    }
}

fn used_bytes(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|b| *b != 0).map_or(0, |i| i + 1)
}

/// What happens to a file.
#[derive(Debug, Clone, Copy)]
enum Harm {
    FlippedBit,
    ZeroedStart,
    ZeroedEnd,
    Cut,
    Removed,
}

impl Harm {
    /// Does it; false if it changes nothing.
    fn to(self, path: &Path) -> bool {
        let old = std::fs::read(path).unwrap();
        let used = used_bytes(&old);
        let mut new = old.clone();
        match self {
            Harm::FlippedBit if used > 0 => new[used / 2] ^= 4,
            Harm::FlippedBit => {}
            Harm::ZeroedStart => new[..used.min(4096)].fill(0),
            Harm::ZeroedEnd => new[used / 2..].fill(0),
            Harm::Cut => new.truncate(used / 3),
            Harm::Removed => {
                std::fs::remove_file(path).unwrap();
                return true;
            }
        }
        if new != old {
            std::fs::write(path, &new).unwrap();
        }
        new != old
    }
}

/// What one stream gives after the damage: whether something is missing.
async fn check(c: &Client, what: &str, name: &str, subject: &str, last: u64) -> bool {
    let info = call(c, &format!("STREAM.INFO.{name}"), Value::Null).await;
    let mut missing = info["state"]["last_seq"].as_u64().is_none_or(|seq| seq < last);
    let first = if name == "KV" { last - 2 } else { 1 };
    for seq in first..=last {
        match stored(c, name, seq).await {
            Ok(text) => assert_eq!(text, body(name, seq), "{what}: {name} {seq}"),
            Err(_) => missing = true,
        }
    }
    let by_subject = json!({ "last_by_subj": subject });
    let got = call(c, &format!("STREAM.MSG.GET.{name}"), by_subject).await;
    if let Some(seq) = got["message"]["seq"].as_u64() {
        assert_eq!(seq, last, "{what}: an old value of {name} is the current one");
    } else {
        missing = true;
    }
    missing
}

fn is_red(server: &Server) -> bool {
    get(server, "/healthz").0 != 200
}

const STREAMS: [(&str, &str, u64); 3] =
    [("KV", "kv.a", BEFORE + AFTER), ("LOG", "log", BEFORE + AFTER), ("IDLE", "idle", BEFORE)];

#[tokio::test]
async fn damage_is_named_or_costs_nothing() {
    let mut server = used().await;
    let kept = server.dir().join("kept");
    copy(&server.store, &kept);
    let mut all = Vec::new();
    files(&kept, &mut all);
    all.retain(|p| !p.ends_with("LOCK"));
    all.sort();
    let mut lost = 0;
    for path in all {
        let name = path.strip_prefix(&kept).unwrap();
        let harms =
            [Harm::FlippedBit, Harm::ZeroedStart, Harm::ZeroedEnd, Harm::Cut, Harm::Removed];
        for harm in harms {
            std::fs::remove_dir_all(&server.store).unwrap();
            copy(&kept, &server.store);
            if !harm.to(&server.store.join(name)) {
                continue;
            }
            let what = format!("{} {harm:?}", name.display());
            lost += u64::from(judge(&mut server, &what).await);
        }
    }
    assert!(lost > 0, "the damage did not hit anything");
}

/// Starts with a damaged store and goes on with it; whether something is missing.
async fn judge(server: &mut Server, what: &str) -> bool {
    server.launch().unwrap_or_else(|e| panic!("{what}: {e}"));
    let c = connect(server).await;
    let mut missing = false;
    for (stream, subject, last) in STREAMS {
        missing |= check(&c, what, stream, subject, last).await;
    }
    assert!(!missing || is_red(server), "{what}: something is lost and health is green");
    let (status, why) = get(server, "/healthz?js-started-only=true");
    assert_eq!(status, 200, "{what}: it serves what is whole, so it has started: {why}");
    accept(server);
    for (stream, subject, last) in STREAMS {
        // Nobody answers for a stream whose files are beyond use.
        let asked = c.request(subject.to_owned(), "new".into());
        let Ok(Ok(m)) = tokio::time::timeout(DEADLINE, asked).await else {
            assert!(missing, "{what}: {stream} does not answer");
            continue;
        };
        let ack: Value = serde_json::from_slice(&m.payload).unwrap();
        assert!(ack["seq"].as_u64().unwrap() > last, "{what}: {stream} {ack}");
    }
    server.kill().unwrap();
    missing
}

/// The directory of a stream's files below that of the store.
fn dir_of(store: &Path, stream: &str) -> PathBuf {
    let dir = store.join("jetstream/$G/streams").join(stream);
    let group = std::fs::read_dir(&dir).unwrap().flatten().next().unwrap();
    dir.join(group.file_name())
}

#[tokio::test]
async fn whole_files_that_do_not_belong_there_are_noticed() {
    let mut server = used().await;
    let (kept, older) = (server.dir().join("kept"), server.dir().join("older"));
    copy(&server.store, &kept);
    let store = server.store.clone();
    let log = Path::new("jetstream/wal");
    let mix_ups: [(&str, &dyn Fn()); 4] = [
        ("blocks of two streams are swapped", &|| {
            let (a, b) = (dir_of(&store, "LOG"), dir_of(&store, "IDLE"));
            std::fs::rename(a.join("1-1.blk"), store.join("t")).unwrap();
            std::fs::rename(b.join("1-1.blk"), a.join("1-1.blk")).unwrap();
            std::fs::rename(store.join("t"), b.join("1-1.blk")).unwrap();
        }),
        ("the log is older", &|| {
            std::fs::remove_dir_all(store.join(log)).unwrap();
            copy(&older.join(log), &store.join(log));
        }),
        ("the registry is older", &|| {
            std::fs::remove_dir_all(store.join("jetstream/meta")).unwrap();
            copy(&older.join("jetstream/meta"), &store.join("jetstream/meta"));
        }),
        ("a stream has no checkpoints", &|| {
            let mut all = Vec::new();
            files(&dir_of(&store, "LOG"), &mut all);
            all.retain(|p| p.file_name().is_some_and(|n| n.to_string_lossy().contains("index-")));
            all.iter().for_each(|path| std::fs::remove_file(path).unwrap());
        }),
    ];
    for (what, mix_up) in mix_ups {
        std::fs::remove_dir_all(&server.store).unwrap();
        copy(&kept, &server.store);
        mix_up();
        let missing = judge(&mut server, what).await;
        assert_eq!(missing, !what.contains("registry"), "{what}");
    }
}

fn accept(server: &Server) {
    let mut command = std::process::Command::new(binary());
    command.args(["store", "accept-loss", "--store_dir"]).arg(&server.store);
    let out = command.output().unwrap();
    assert!(out.status.success(), "{out:?}");
}

#[tokio::test]
async fn streams_stand_still_until_their_loss_is_accepted() {
    for live in [true, false] {
        let mut server = used().await;
        std::fs::remove_dir_all(server.store.join("jetstream/wal")).unwrap();
        server.launch().unwrap();
        let c = connect(&server).await;
        let ack = publish(&c, "log", &[], "x").await;
        let why = ack["error"]["description"].as_str().unwrap();
        assert!(why.contains("LOG") && why.contains("gust store accept-loss"), "{ack}");
        assert_eq!(stored(&c, "LOG", 1).await, Ok(body("LOG", 1)));
        assert!(is_red(&server) && server.log().contains("accept-loss"));
        // It is remembered although the log is whole again.
        server.restart().unwrap();
        let c = connect(&server).await;
        assert!(publish(&c, "log", &[], "x").await["error"].is_object());
        if !live {
            server.stop().unwrap();
        }
        accept(&server);
        if !live {
            server.launch().unwrap();
        }
        let c = connect(&server).await;
        let seq = until("the stream goes on", || async {
            publish(&c, "log", &[], "x").await["seq"].as_u64().filter(|seq| *seq > 0)
        })
        .await;
        assert!(seq > BEFORE + AFTER, "{seq}");
        assert!(!is_red(&server));
        server.restart().unwrap();
        assert!(!is_red(&server));
        let c = connect(&server).await;
        assert_eq!(publish(&c, "log", &[], "x").await["seq"], seq + 1);
        api(&c, "STREAM.DELETE.LOG", Value::Null).await;
    }
}
