//! What operators ask of the cluster in the system account (contract/cluster.md §4.4).

use super::{Answer, Request};
use crate::jetstream::{fleet, shell};
use gust_jetstream::api::Endpoint;
use gust_jetstream::api::request::{LevelRequest, ServerRequest};
use gust_jetstream::api::response::Success;
use gust_jetstream::error::{self, ApiError};
use gust_jetstream::registry::{Asset, AssetChange, ClusterChange};
use serde_json::{Value, json};

const RESCUE: &str =
    "a running server never lowers its quorum; stop the survivors and run `gust cluster rescue`";

fn refusal(why: String) -> ApiError {
    ApiError { description: why.into(), ..error::bad_request() }
}

impl Request {
    /// `None`: other accounts and single servers give no answer.
    pub(super) async fn operate(&self, e: &Endpoint<'_>) -> Option<Answer> {
        let system = self.server().is_system(&self.account);
        Some(match e {
            Endpoint::AccountPurge { account } if system => self.purge_account(e, account).await,
            _ if self.js.cluster.is_none() => return None,
            Endpoint::AccountStreamMove { account, .. }
            | Endpoint::AccountStreamCancelMove { account, .. }
                if system || *account == self.account.name =>
            {
                self.in_account(e, account).await
            }
            _ if !system => return None,
            Endpoint::MetaStepDown {} => self.step_down_registry(e).await,
            Endpoint::MetaLevel {} => self.raise_level(e).await,
            Endpoint::MetaRescue {} => self.refuse_rescue(e),
            Endpoint::ServerRemove {} => self.remove_server(e).await,
            Endpoint::ServerEvacuate {} => self.evacuate_server(e).await,
            _ => return None,
        })
    }

    async fn in_account(&self, e: &Endpoint<'_>, account: &str) -> Answer {
        let account = self.server().accounts.get(account).ok_or_else(error::no_account)?;
        let request = Request { account, ..self.clone() };
        match e {
            Endpoint::AccountStreamMove { .. } => request.move_stream(e).await,
            _ => request.cancel_move(e).await,
        }
    }

    /// The server with this name or peer id.
    pub(super) fn server_called(&self, name: &str) -> Result<u64, ApiError> {
        let all: Vec<u64> =
            self.js.assets.read(|r| r.active().chain(r.servers()).map(|s| s.replica).collect());
        all.into_iter()
            .find(|s| self.is_called(*s, name))
            .ok_or_else(error::cluster_server_not_member)
    }

    fn server_meant(&self, e: &Endpoint<'_>) -> Result<u64, ApiError> {
        let ServerRequest { peer, peer_id } = self.body(e)?;
        let name = [peer_id, peer].into_iter().find(|name| !name.is_empty());
        self.server_called(&name.ok_or_else(error::bad_request)?)
    }

    /// SERVER.REMOVE. The registry's leader sees to the rest, see `watch/steward.rs`.
    async fn remove_server(&self, e: &Endpoint<'_>) -> Answer {
        let server = self.server_meant(e)?;
        if self.js.assets.level() < 2 {
            return Err(refusal("removing a server needs level 2: upgrade all servers, then run `gust cluster level 2`".to_owned()));
        }
        self.log(AssetChange::Cluster(ClusterChange::Leaving(server))).await?;
        self.server().routes.stir();
        match self.js.assets.read(|r| r.is_out(server)) {
            true => Ok(e.answer(Success::YES)),
            false => Err(refusal("the last server of a cluster cannot be removed".to_owned())),
        }
    }

    /// SERVER.EVACUATE: each of its streams moves that has a quorum and a server to go to.
    async fn evacuate_server(&self, e: &Endpoint<'_>) -> Answer {
        let server = self.server_meant(e)?;
        let mut changes: Vec<AssetChange> = self.js.assets.read(|registry| {
            let mut fleet = fleet::fleet(self.server(), &self.js, registry);
            fleet.avoided.push(server);
            let placed = |a: &Asset| {
                let servers = fleet.replace(a)?;
                Some(AssetChange::Placed { group: a.group, servers, instead: a.target().to_vec() })
            };
            let present = fleet::present(&self.js);
            let has_quorum =
                |on: Vec<u64>| 2 * on.iter().filter(|s| present.contains(s)).count() > on.len();
            registry
                .all()
                .filter(|a| a.is_on(server) && has_quorum(a.holders()))
                .filter_map(placed)
                .collect()
        });
        // They are logged in order.
        if let Some(last) = changes.pop() {
            changes.into_iter().for_each(|change| shell::change(self.server(), change, || {}));
            self.log(last).await?;
        }
        Ok(e.answer(Success::YES))
    }

    /// META.LEVEL. A server that is away does not hold it back: it has to return upgraded.
    async fn raise_level(&self, e: &Endpoint<'_>) -> Answer {
        let LevelRequest { level } = self.body(e)?;
        let (now, all) = (self.js.assets.level(), fleet::levels(&self.js));
        if (1..now).contains(&level) {
            return Err(refusal(format!("the cluster is at level {now}, and a level never falls")));
        }
        if let Some((name, _)) = all.iter().find(|(_, own)| own.is_some_and(|own| own < level)) {
            return Err(refusal(format!("{name} does not understand level {level}; upgrade it")));
        }
        if level > now {
            self.log(AssetChange::Cluster(ClusterChange::Level(level))).await?;
        }
        let (level, servers) = (self.js.assets.level(), Value::from_iter(all));
        Ok(json!({ "type": e.response_type(), "level": level, "servers": servers })
            .to_string()
            .into())
    }

    fn refuse_rescue(&self, e: &Endpoint<'_>) -> Answer {
        let refused = e.answer_error(error::cluster_rescue(RESCUE));
        let mut answer: Value = serde_json::from_slice(&refused).unwrap_or_default();
        answer["server"] = self.server().name.as_str().into();
        answer["server_id"] = self.server().id.as_str().into();
        Ok(answer.to_string().into())
    }
}
