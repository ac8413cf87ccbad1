//! `gust node rejoin` and `gust cluster rescue`: what is done to the store of a stopped server.

use crate::account::AccountState;
use crate::jetstream::recovery::store_root;
use crate::jetstream::{admission, encryption, loss};
use crate::{clock, load};
use gust_config::Options;
use gust_config::cli::CliOptions;
use gust_jetstream::registry::Asset;
use gust_node::identity::Identity;
use gust_node::ledger::{Ledger, too_old};
use gust_node::recovery::{self, Host, LOG, Recovered, Settings};
use gust_node::store::Stores;
use gust_storage::disk::Disk;
use gust_storage::disk::real::RealDisk;
use gust_storage::wal::WalOptions;
use std::sync::Arc;

/// Locks the store of a server of a cluster.
fn lock(server: &CliOptions) -> Result<(Options, RealDisk), String> {
    let options = load::load(server)?.ok_or("nothing was loaded")?.options;
    let root = store_root(&options.jetstream);
    if !root.join(LOG).is_dir() {
        return Err(format!("{} is no store directory of gust", root.display()));
    }
    let disk =
        RealDisk::open_locked(&root).map_err(|e| format!("{e}; the server must be stopped"))?;
    let identity = Identity::open(&disk, clock::secret(), clock::now())?;
    if identity.promise.cluster().is_none() && Ledger::read(&disk).history.now().is_none() {
        return Err(format!("{} has never been in a cluster", root.display()));
    }
    Ok((options, disk))
}

pub(super) fn rejoin(server: &CliOptions) -> Result<String, String> {
    let (options, _lock) = lock(server)?;
    let to = admission::put_aside(&store_root(&options.jetstream))?;
    Ok(format!(
        "The store is kept in {}.\nStart the server: it joins as a new one.\n",
        to.display()
    ))
}

struct Accounts;

impl Host<AccountState> for Accounts {
    fn account(&mut self, name: &str) -> Arc<AccountState> {
        Arc::new(AccountState::new(name, false))
    }
}

fn open(options: &Options, disk: Arc<dyn Disk>) -> Result<Recovered<AccountState>, String> {
    let (js, space) = (&options.jetstream, disk.space().map_err(|e| e.to_string())?);
    let settings = Settings {
        stores: Arc::new(Stores::new(disk, js.domain.clone(), None)),
        wal: WalOptions { boot: loss::boot_id(), ..WalOptions::for_disk(space.total) },
        lax: js.sync_interval_ns.is_some() && !js.sync_always,
        seed: u64::from_le_bytes(clock::secret()),
        node: clock::secret(),
        name: options.server_name.clone(),
        clustered: true,
        now: clock::now(),
    };
    recovery::open(settings, &mut Accounts)
}

pub(super) fn rescue(server: &CliOptions, names: &[String], force: bool) -> Result<String, String> {
    let (options, disk) = lock(server)?;
    let disk: Arc<dyn Disk> =
        Arc::new(encryption::prepare(disk, &options.jetstream).map_err(|e| e.to_string())?);
    let mut ledger = Ledger::read(&*disk);
    too_old(admission::level(), ledger.level).map_or(Ok(()), Err)?;
    let mut store = open(&options, disk.clone())?;
    if store.assets.is_forgetful() {
        return Err("the registry is damaged here; run `gust store accept-loss` first".to_owned());
    }
    let mut others = store.assets.servers();
    store.assets.read(|r| others.extend_from_slice(r.removed()));
    others.retain(|s| s.replica != store.assets.replica());
    let is_called = |s: &gust_node::assets::Server, name: &String| {
        s.name == *name || s.node.get(..8) == Some(name)
    };
    if let Some(name) = names.iter().find(|name| !others.iter().any(|s| is_called(s, name))) {
        let known: Vec<_> = others.iter().map(|s| format!("{} ({:.8})", s.name, s.node)).collect();
        return Err(format!("{name:?} is none of the other servers: {}", known.join(", ")));
    }
    others.retain(|s| names.iter().any(|name| is_called(s, name)));
    let lost: Vec<u64> = others.iter().map(|s| s.replica).collect();
    let records = gust_node::rescue::records(&store, &lost);
    let label = |a: &Asset| format!("'{} > {}'", a.account, a.config.name);
    let mut text: String =
        others.iter().map(|s| format!("given up: {} ({:.8})\n", s.name, s.node)).collect();
    for record in &records {
        let what =
            store.assets.get(record.group()).map_or("the registry".to_owned(), |a| label(&a));
        text += &format!("goes on without them, and may lack its latest changes: {what}\n");
    }
    store.assets.read(|r| {
        for asset in
            r.all().filter(|a| a.holders().iter().chain(&a.servers()).all(|s| lost.contains(s)))
        {
            text +=
                &format!("only they have it; delete it or restore a backup: {}\n", label(asset));
        }
    });
    if !force {
        return Ok(
            text + "Nothing was done. Make sure that they never start again, then add --force.\n"
        );
    }
    // First: once they have no vote here they must not be heard again.
    ledger.lost.retain(|node| others.iter().all(|s| s.node != *node));
    ledger.lost.extend(others.into_iter().map(|s| s.node));
    ledger.barred = None;
    ledger.write(&*disk).map_err(|e| format!("writing the ledger: {e}"))?;
    if !records.is_empty() {
        store.wal.append(&records).map_err(|e| e.to_string())?;
        store.wal.sync().map_err(|e| e.to_string())?;
    }
    store.identity.end(&*disk);
    Ok(text + "Done. Do the same on the other survivors, then start them all.\n")
}
