//! What users may not do themselves, JetStream does not do for them.

use super::Request;
use crate::client::Client;
use gust_account::Permissions;
use gust_cluster::frame::MAX_NAME;
use gust_config::options::permissions as config;
use gust_jetstream::config::rights::Rights;
use gust_jetstream::error::{self, ApiError};
use gust_jetstream::stream::headers;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The permissions of a connection, asked by JetStream.
pub struct UserRights(Arc<Permissions>);

impl Rights for UserRights {
    fn may_publish(&self, filter: &str) -> bool {
        self.0.can_publish_all(filter.as_bytes())
    }

    fn may_subscribe(&self, subject: &str, queue: &str) -> bool {
        self.0.can_subscribe(subject.as_bytes(), queue.as_bytes())
    }
}

/// Allowed subjects, `None`: all; and denied ones.
type Side = (Option<Vec<String>>, Vec<String>);

/// Who asks, as a server tells another one to which it sends a request.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Asker {
    /// Id of the connection there; 0: the server itself.
    pub id: u64,
    /// What it may publish, if that is restricted,
    publish: Option<Side>,
    /// and what it may subscribe to.
    subscribe: Option<Side>,
}

impl Asker {
    /// Its permissions; `None`: it may do anything. An error: they cannot be read.
    pub fn permissions(self) -> Result<Option<Arc<Permissions>>, gust_account::PermissionsError> {
        if self.publish.is_none() && self.subscribe.is_none() {
            return Ok(None);
        }
        let side = |(allow, deny)| config::SubjectPermission { allow, deny };
        let (publish, subscribe) = (self.publish.map(side), self.subscribe.map(side));
        let written = config::Permissions { publish, subscribe, responses: None };
        Permissions::new(&written).map(|p| Some(Arc::new(p)))
    }
}

impl Request {
    /// Lets `check` refuse what the requester may not do. Nothing is asked for
    /// users without restrictions, nor for those of other accounts: what these may
    /// do here is said by the export.
    pub fn permit(
        &self,
        check: impl FnOnce(&dyn Rights) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        self.permissions().map_or(Ok(()), |p| check(&UserRights(p)))
    }

    fn permissions(&self) -> Option<Arc<Permissions>> {
        let Some(client) = &self.client else { return self.journey.permissions.clone() };
        within(client, &self.account.name)
    }

    /// Who asks, for the server that gets the request next.
    pub(super) fn asker(&self) -> Result<Vec<u8>, ApiError> {
        let id = self.client.as_ref().map_or(self.journey.from.1, |c| c.cid);
        Asker::encode(id, self.permissions().as_deref())
    }
}

/// What restricts a client in `account`, if that is its own.
pub(super) fn within(client: &Client, account: &str) -> Option<Arc<Permissions>> {
    let facts = client.facts.lock();
    facts.permissions.clone().filter(|_| facts.account == account)
}

impl Asker {
    /// The document for the connection `id`. An error: it is too long.
    pub(super) fn encode(id: u64, permissions: Option<&Permissions>) -> Result<Vec<u8>, ApiError> {
        let source = permissions.map(Permissions::source);
        let side = |s: &config::SubjectPermission| (s.allow.clone(), s.deny.clone());
        let asker = Asker {
            id,
            publish: source.and_then(|p| p.publish.as_ref()).map(side),
            subscribe: source.and_then(|p| p.subscribe.as_ref()).map(side),
        };
        // A plain document of strings and numbers always serialises.
        let document = serde_json::to_vec(&asker).unwrap_or_default();
        if document.len() <= MAX_NAME {
            return Ok(document);
        }
        let description = format!(
            "another server has to do this, and the user's permissions are too long to be sent there: \
             {} of at most {MAX_NAME} bytes; use fewer subjects, with wildcards",
            document.len()
        );
        let e = error::cluster_un_support_feature();
        Err(ApiError { description: description.into(), ..e })
    }
}

/// Whether the answer to a request may go to `reply`: the requester listens
/// there, or could write there himself.
pub fn may_answer(permissions: &Permissions, reply: &[u8]) -> bool {
    permissions.can_subscribe(reply, b"") || permissions.can_publish(reply)
}

/// Whether a message's schedule publishes where its sender may not.
pub fn schedules_elsewhere(client: &Client, block: &[u8]) -> bool {
    if block.is_empty() || !client.is_restricted() {
        return false;
    }
    let Some(target) = headers::get(block, headers::name::SCHEDULE_TARGET) else { return false };
    let permissions = client.facts.lock().permissions.clone();
    permissions.is_some_and(|p| !p.can_publish(target))
}
