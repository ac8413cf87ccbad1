//! A server within the command, without listeners: it opens the store and takes the streams by the
//! rules of its configuration, and nobody needs a login for each account.

use super::WAIT;
use crate::admin::messages;
use crate::jetstream::recovery;
use crate::server::Server;
use crate::tokens::in_force;
use crate::{clock, exchange, handles, jetstream, run, system};
use bytes::Bytes;
use gust_account::AccountSet;
use gust_admin::control::{Message, Unanswered};
use gust_config::Options;
use gust_import::Target;
use std::sync::Arc;
use std::thread::JoinHandle;
use tokio::runtime::{Builder, Runtime};

/// Stops when it is dropped.
pub(super) struct Local {
    server: Arc<Server>,
    runtime: Runtime,
    shards: Vec<JoinHandle<()>>,
}

impl Local {
    pub(super) fn start(options: Options) -> Result<Local, String> {
        if options.cluster.listen.is_set() {
            return Err("this configuration is one of a cluster: start its servers and import \
                        with --server"
                .to_owned());
        }
        if options.jetstream.store_dir.is_empty() {
            return Err("the configuration has no store_dir: add one, or give -sd".to_owned());
        }
        handles::raise_limit();
        let now = clock::wall() / 1_000_000_000;
        let built = AccountSet::build(&options, None, now, jiff::tz::TimeZone::system())
            .map_err(|e| e.to_string())?;
        let server = Server::new(options, built.rules, String::new(), 1, &[&exchange::Borders]);
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|e| format!("starting the runtime: {e}"))?;
        in_force::start(&server, &runtime)?;
        let opened = recovery::open(&server, &server.options.load()).map_err(|e| match e {
            recovery::OpenError::Locked(e) => format!("{e}; a running server takes --server"),
            e => e.to_string(),
        })?;
        let recovered = recovery::put(&server, opened, &server.rules.load());
        let shards = run::start_shards(&server)?;
        system::services::start(&server);
        jetstream::hand_over(&server, recovered);
        Ok(Local { server, runtime, shards })
    }
}

impl Target for Local {
    fn begin(&mut self, account: &str) -> Result<(), String> {
        let server = &self.server;
        if server.resolver.get().is_some() && !in_force::is_loaded(server, account) {
            let loaded = self.runtime.block_on(in_force::load(server, account));
            loaded.map_err(|e| format!("the resolver does not give account {account}: {e}"))?;
        }
        Ok(())
    }

    fn request(
        &mut self,
        account: &str,
        subject: &str,
        headers: &[u8],
        body: &[u8],
    ) -> Result<Vec<u8>, String> {
        let (subject, payload) = (subject.to_owned().into(), Bytes::copy_from_slice(body));
        let request = Message {
            subject,
            headers: Bytes::copy_from_slice(headers),
            payload,
            ..Message::default()
        };
        let wait_ms = WAIT.as_millis() as u64;
        match self.runtime.block_on(messages::ask(&self.server, account, request, wait_ms)) {
            Ok(answer) => Ok(answer.payload.into()),
            Err(Unanswered::NoAccount) => Err(format!(
                "there is no account {account}: give -c a configuration that has it, with JetStream"
            )),
            Err(_) => Err(format!(
                "JetStream does not answer in account {account}: see that it is enabled there, and \
                 repeat the import"
            )),
        }
    }

    fn max_payload(&self) -> usize {
        usize::MAX
    }

    fn is_clustered(&self) -> bool {
        false
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        self.server.stop();
        for shard in self.shards.drain(..) {
            let _ = shard.join();
        }
        jetstream::stop(&self.server);
    }
}
