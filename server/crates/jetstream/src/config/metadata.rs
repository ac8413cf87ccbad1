//! Free key-value pairs of a stream or consumer.
//!
//! Nearly all have one pair, the level the server wrote, and a server has many of them: so
//! the pairs lie in one piece of just their size, by key. A change costs as much as there
//! are pairs, a document with many is read at once.

use crate::json::{JsonEmpty, JsonError, JsonRead, Reader};
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

/// See the module documentation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Metadata(Arc<[Pair]>);

type Pair = (Box<str>, Box<str>);

/// What most have, and share.
static USUAL: LazyLock<Arc<[Pair]>> =
    LazyLock::new(|| [(super::level::REQUIRED_LEVEL.into(), "0".into())].into());

impl Metadata {
    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<&str> {
        let at = self.find(key).ok()?;
        self.0.get(at).map(|(_, value)| &**value)
    }

    /// All pairs, by key.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (&**key, &**value))
    }

    /// Sets the value of a key.
    pub fn insert(&mut self, key: &str, value: &str) {
        match self.find(key) {
            Ok(at) => self.change(|all| all[at].1 = value.into()),
            Err(at) => self.change(|all| all.insert(at, (key.into(), value.into()))),
        }
    }

    /// Removes a key.
    pub fn remove(&mut self, key: &str) {
        if let Ok(at) = self.find(key) {
            self.change(|all| {
                all.remove(at);
            });
        }
    }

    fn find(&self, key: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|(known, _)| (**known).cmp(key))
    }

    fn change(&mut self, f: impl FnOnce(&mut Vec<Pair>)) {
        let mut all = self.0.to_vec();
        f(&mut all);
        self.set(all);
    }

    fn set(&mut self, all: Vec<Pair>) {
        self.0 = if all == **USUAL { USUAL.clone() } else { all.into() };
    }
}

impl Serialize for Metadata {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_map(self.iter())
    }
}

impl JsonRead for Metadata {
    fn read(&mut self, r: &mut Reader<'_>) -> Result<(), JsonError> {
        // What is said twice in a document adds up, as in Go.
        let known = self.iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut all: BTreeMap<String, String> = known.collect();
        all.read(r)?;
        self.set(all.into_iter().map(|(key, value)| (key.into(), value.into())).collect());
        Ok(())
    }

    fn go_type() -> String {
        BTreeMap::<String, String>::go_type()
    }
}

impl JsonEmpty for Metadata {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json;

    #[test]
    fn it_is_read_changed_and_shown_as_a_map() {
        let text = br#"{"b":"1","a":"2","b":"3"} {"d":"4"} {"c":"<"}"#;
        let mut m: Metadata = json::parse_lenient(text).unwrap();
        assert_eq!(json::to_string(&m), r#"{"a":"2","b":"3","c":"\u003c","d":"4"}"#);
        m.insert("b", "5");
        m.insert("aa", "6");
        m.remove("d");
        m.remove("x");
        assert_eq!((m.get("b"), m.get("d")), (Some("5"), None));
        let all: Vec<_> = m.iter().collect();
        assert_eq!(all, [("a", "2"), ("aa", "6"), ("b", "5"), ("c", "<")]);
        let none: Metadata = json::parse_lenient(br#"{"a":"1"} null"#).unwrap();
        assert!(none.is_empty());
    }
}
