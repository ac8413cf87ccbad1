//! A restore whose server was stopped or cut off before it heard that the stream is recorded.

use super::Meta;
use crate::assets::Asset;
use crate::engine::Input;
use crate::io::{Account, Io, Output};
use crate::store;
use gust_jetstream::config::StorageType;

impl Meta {
    /// Serves a stream whose restore here turns out to be recorded. Waits for the disk.
    pub(super) fn serve_restored<A: Account>(&self, io: &mut Io<'_, A>, asset: &Asset) {
        let (group, record, disk) = (asset.group, asset.record(), &*self.stores.disk);
        if asset.config.storage == StorageType::Memory {
            let empty = Input::Begin(self.as_unused(io, asset), Box::new(|| {}));
            return io.out.push(Output::Give(group, empty));
        }
        let account = io.around.account(&asset.account);
        let opened = match store::is_there(disk, &record, &asset.config) {
            true => self.stores.open(&record, &asset.config),
            false => Err("its files are missing; delete it and restore it again".to_owned()),
        };
        let member = opened.and_then(|opened| match opened.notes.into_iter().next() {
            None => self.assets.found(asset.clone(), opened.stream, account),
            Some(damage) => Err(damage),
        });
        match member {
            Ok(member) => {
                store::restored(disk, group);
                io.out.push(Output::Give(group, Input::Add(Box::new(member))));
            }
            Err(why) => {
                tracing::error!(
                    "JetStream stream '{} > {}': {why}",
                    asset.account,
                    asset.config.name
                );
                self.assets.decide(|r| r.set_aside(group, why));
            }
        }
    }
}
