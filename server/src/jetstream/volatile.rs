//! Store directories that do not last, however well their files are synced.

use std::path::Path;

/// `f_type` of the file systems of containers, and of those in memory.
const OVERLAY: i128 = 0x794c_7630;
const TMPFS: i128 = 0x0102_1994;

/// Says in the log when the streams in `root` will be lost, if that can be foreseen.
pub(super) fn warn(root: &Path) {
    let when = match rustix::fs::statfs(root).map(|fs| i128::from(fs.f_type)) {
        Ok(OVERLAY) => "is on no volume: all streams and consumers are lost with the container",
        Ok(TMPFS) => "is in memory: all streams and consumers are lost when it is unmounted",
        _ => return,
    };
    tracing::warn!(
        "JetStream: {} {when}. Give store_dir a lasting disk; for a container, \
         \"-v nats:/data\" and \"-sd /data\"",
        root.display()
    );
}
