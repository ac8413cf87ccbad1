//! Who may use the console: users and API tokens made in it, and users of the configuration.

use crate::session::{Role, digest};
use serde::{Deserialize, Serialize};

/// What a password costs to check: a tenth of a second.
const COST: u32 = 11;
/// A hash that no password has, so that an unknown name takes as long as a wrong password.
const NOBODY: &str = "$2b$11$eOJ0pJXkLr9Dk2DCyCNgUeFRmHjuSRdMhN4yOjnL6Ivx4Y6CjU3nq";
/// Users and tokens there may be.
pub const MAX: usize = 1000;

/// A user made in the console.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct User {
    /// Their name.
    pub name: String,
    /// bcrypt hash of the password.
    pub password: String,
    /// What they may do.
    pub role: Role,
    /// Whether they may see what is in messages.
    pub may_read_payload: bool,
    /// When they were made, ns.
    pub created: i64,
}

/// An API token.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Token {
    /// What it is called in paths.
    pub id: String,
    /// What it is for.
    pub name: String,
    /// What it may do.
    pub role: Role,
    /// SHA-256 of it, in hex.
    pub digest: String,
    /// Who made it.
    pub created_by: String,
    /// When it was made, ns.
    pub created: i64,
    /// When it ends, ns; 0: never.
    pub expires: i64,
}

/// A user of the configuration.
#[derive(Debug, Clone)]
pub struct ConfiguredUser {
    /// Their name.
    pub name: String,
    /// bcrypt hash of the password, or the password.
    pub password: String,
    /// `viewer`, `operator` or `admin`.
    pub role: Role,
}

/// A hash of `password`. Takes a tenth of a second.
pub fn hash(password: &str) -> Result<String, String> {
    bcrypt::hash(password, COST).map_err(|e| e.to_string())
}

/// Whether it is the password behind `hash`, which may be the password itself as long as
/// the configuration says so. `None`: nobody's, which takes as long.
pub fn verify(password: &str, hash: Option<&str>) -> bool {
    match hash {
        Some(plain) if !plain.starts_with("$2") => {
            // Digests are compared, so that the time tells nothing.
            digest(plain).is_some_and(|d| Some(d) == digest(password))
        }
        hash => bcrypt::verify(password, hash.unwrap_or(NOBODY)).unwrap_or(false) && hash.is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_name_takes_as_long_as_a_wrong_password() {
        // If the hash of nobody were no hash, the answer would come at once.
        assert_eq!(bcrypt::verify("x", NOBODY).ok(), Some(false));
        assert!(NOBODY.contains(&format!("${COST}$")));
        assert!(!verify("x", None));
        assert!(verify("plain", Some("plain")) && !verify("plan", Some("plain")));
    }
}
