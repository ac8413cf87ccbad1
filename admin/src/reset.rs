//! The token of `gust admin reset-password`.
//!
//! Users are replicated, so a command cannot change one in a store. It leaves the digest of a
//! token there instead, and the running cluster makes the change for whoever brings that token.

use crate::session::{digest, secret};
use crate::time::{SECOND, now};
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const FILE: &str = "reset-token";
/// How long a token counts, ns.
const LIFETIME: i64 = 3600 * SECOND;

/// Makes a token for the admin plane that keeps its files in `directory`; an earlier one ends.
pub fn issue(directory: &Path) -> io::Result<String> {
    let (token, path) = (secret(), directory.join(FILE));
    let digest = digest(&token).ok_or_else(|| io::Error::other("no randomness"))?;
    // Made anew, so that root follows no link that the server's user has put there.
    let _ = fs::remove_file(&path);
    let mut file = File::create_new(&path)?;
    // The server has to read what root wrote, and a digest tells nothing.
    file.set_permissions(Permissions::from_mode(0o644))?;
    file.write_all(&serde_json::to_vec(&(digest, now() + LIFETIME))?)?;
    Ok(token)
}

/// Whether there is a token with this digest, and its time is not over.
pub(crate) fn is_valid(directory: &Path, digest: [u8; 32]) -> bool {
    let text = fs::read(directory.join(FILE)).unwrap_or_default();
    let issued = serde_json::from_slice::<([u8; 32], i64)>(&text);
    issued.is_ok_and(|(known, until)| known == digest && now() < until)
}

/// Uses the token up, durably. Fails if somebody else has.
pub(crate) fn spend(directory: &Path) -> io::Result<()> {
    fs::remove_file(directory.join(FILE))?;
    File::open(directory)?.sync_all()
}
