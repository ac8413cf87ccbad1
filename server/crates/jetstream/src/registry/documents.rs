//! Texts by name that all servers agree on and the registry does not read: what was made in the
//! console. They have one revision, and a write counts only on the revision it was decided on, so
//! rules that span several documents hold, and a write that is sent twice is applied once.

use super::Registry;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Revisions whose writers are remembered.
const REMEMBERED: usize = 256;

/// See the module documentation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Documents {
    /// Writes that were applied; 0: there never was a document.
    pub revision: u64,
    /// The documents.
    pub texts: BTreeMap<String, String>,
    /// [`Write::id`] of the last revisions, the newest first.
    writers: VecDeque<u64>,
}

/// A change of some documents, all or none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// The revision it was decided on.
    pub after: u64,
    /// Random: tells it from others that were decided on that revision.
    pub id: u64,
    /// New texts; `None` removes one.
    pub texts: BTreeMap<String, Option<String>>,
}

impl Registry {
    /// The documents as they are now.
    pub fn documents(&self) -> Arc<Documents> {
        self.documents.clone()
    }
}

impl Documents {
    /// The id of the write that followed the revision `after`; `None`: there was none yet, or it
    /// is too long ago.
    pub fn writer_after(&self, after: u64) -> Option<u64> {
        let age = self.revision.checked_sub(after)?.checked_sub(1)?;
        self.writers.get(usize::try_from(age).ok()?).copied()
    }

    pub(super) fn apply(&mut self, write: Write) {
        if write.after != self.revision {
            return;
        }
        self.revision += 1;
        self.writers.push_front(write.id);
        self.writers.truncate(REMEMBERED);
        for (name, text) in write.texts {
            match text {
                Some(text) => self.texts.insert(name, text),
                None => self.texts.remove(&name),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::{AssetChange, Logged};

    #[test]
    fn of_two_writes_on_one_revision_the_first_counts_once() {
        let mut registry = Registry::default();
        let writes = [(0, 7, Some("a")), (0, 8, Some("b")), (1, 9, None), (0, 7, Some("a"))];
        for ((after, id, text), index) in writes.into_iter().zip(1..) {
            let texts =
                [("k".to_owned(), text.map(str::to_owned)), (id.to_string(), Some("".into()))];
            let change = AssetChange::Written(Write { after, id, texts: texts.into() });
            let logged = Logged { change, by: (1, index) }.encode();
            registry.apply(index, Logged::decode(&logged).unwrap().change);
        }
        let snapshot = serde_json::to_vec(&registry.snapshot()).unwrap();
        let documents = Registry::restore(serde_json::from_slice(&snapshot).unwrap()).documents();
        assert_eq!(documents.texts.keys().collect::<Vec<_>>(), ["7", "9"]);
        assert_eq!([0, 1, 2].map(|after| documents.writer_after(after)), [Some(7), Some(9), None]);
    }
}
