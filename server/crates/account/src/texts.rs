//! The `-ERR` texts of refused and ended logins (contract/core.md §1.5), without
//! quotes, and the subjects that are reserved whatever the permissions say.

/// Every failed login; details only go to the log.
pub const AUTHORIZATION_VIOLATION: &str = "Authorization Violation";

/// The user's token has expired, or the time of day it may connect is over.
pub const USER_EXPIRED: &str = "User Authentication Expired";

/// The account's token has expired, or the account was deleted.
pub const ACCOUNT_EXPIRED: &str = "Account Authentication Expired";

/// The account revoked the user.
pub const USER_REVOKED: &str = "User Authentication Revoked";

/// Where gateways send answers, now and before 2.1.
const GATEWAY_REPLIES: [&[u8]; 2] = [b"_GR_.", b"$GR."];
/// Through which the server recognises its own replies.
const OWN_REPLIES: [&[u8]; 2] = [b"_R_.", b"$JS.ACK."];

// Inlined, for this crate is optimised for size: as calls these took a sixth of a publish.
#[inline]
fn starts_with_one_of(subject: &[u8], [a, b]: &[&[u8]; 2]) -> bool {
    subject.starts_with(a) || subject.starts_with(b)
}

/// Whether clients (outside the system account) may never publish to `subject`.
#[inline]
pub fn reserved_publish(subject: &[u8], system_account: bool) -> bool {
    starts_with_one_of(subject, &GATEWAY_REPLIES)
        || (!system_account && subject.starts_with(b"$NRG."))
}

/// Whether clients may not name `reply` as where to answer.
#[inline]
pub fn reserved_reply(reply: &[u8]) -> bool {
    starts_with_one_of(reply, &OWN_REPLIES) || starts_with_one_of(reply, &GATEWAY_REPLIES)
}

/// Whether clients may not join the queue group `queue`.
pub fn reserved_queue(queue: &[u8]) -> bool {
    queue == b"_sys_"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved() {
        assert!(reserved_publish(b"$NRG.AE.x", false) && !reserved_publish(b"$NRG.AE.x", true));
        assert!(reserved_publish(b"_GR_.x", true) && !reserved_publish(b"_GR_x", false));
        assert!(reserved_publish(b"$GR.x", true) && !reserved_publish(b"$GR", false));
        assert!(reserved_reply(b"$GR.x") && !reserved_reply(b""));
        assert!(reserved_reply(b"_R_.a") && reserved_reply(b"$JS.ACK.s.c"));
        assert!(!reserved_reply(b"_INBOX.a") && !reserved_reply(b"$JS.API.INFO"));
        assert!(reserved_queue(b"_sys_") && !reserved_queue(b"sys"));
    }
}
