//! The house rules that a compiler does not check: length of files and
//! functions, heads of files, who may depend on whom, no paths of one machine.

#![allow(clippy::unwrap_used)] // Helpers of tests fail like tests.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Lines a source file may have. A longer one says why in its first lines with
/// the words `Longer than 600 lines:`.
const MAX_FILE: usize = 600;
/// Lines a function may have.
const MAX_FUNCTION: usize = 80;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

fn sources() -> Vec<(PathBuf, String)> {
    let mut out = Vec::new();
    let mut dirs: Vec<PathBuf> =
        ["config", "storage", "raft", "server", "admin", "tests", "benches"]
            .iter()
            .map(|d| root().join(d))
            .collect();
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).unwrap().flatten() {
            let path = entry.path();
            let name = entry.file_name();
            if path.is_dir() {
                if !["target", "node_modules", "fixtures", ".cache"].iter().any(|n| name == *n) {
                    dirs.push(path);
                }
            } else if path.extension().is_some_and(|e| e == "rs") {
                let text = std::fs::read_to_string(&path).unwrap();
                out.push((path.strip_prefix(root()).unwrap().to_owned(), text));
            }
        }
    }
    assert!(out.len() > 50, "sources were not found");
    out
}

#[test]
fn files_are_short_and_say_what_they_are() {
    let mut bad = Vec::new();
    for (path, text) in sources() {
        if !text.starts_with("//!") {
            bad.push(format!("{}: does not start with //!", path.display()));
        }
        let lines = text.lines().count();
        let argued = text.lines().take(30).any(|l| l.contains("Longer than 600 lines:"));
        if lines > MAX_FILE && !argued {
            bad.push(format!("{}: {lines} lines", path.display()));
        }
    }
    assert!(bad.is_empty(), "{}", bad.join("\n"));
}

#[test]
fn functions_are_short() {
    let mut bad = Vec::new();
    for (path, text) in sources() {
        let lines: Vec<&str> = text.lines().collect();
        for (i, line) in lines.iter().enumerate() {
            let indent = line.len() - line.trim_start().len();
            let head = line.trim_start();
            let is_fn = [
                "fn ",
                "pub fn ",
                "pub(crate) fn ",
                "pub(super) fn ",
                "async fn ",
                "pub async fn ",
                "pub(super) async fn ",
                "pub(crate) async fn ",
            ]
            .iter()
            .any(|p| head.starts_with(p));
            if !is_fn || head.ends_with(';') || head.ends_with('}') {
                continue;
            }
            // rustfmt puts the closing brace at the indent of the head.
            let close = format!("{}}}", " ".repeat(indent));
            if let Some(n) = lines[i..].iter().position(|l| *l == close)
                && n + 1 > MAX_FUNCTION
            {
                bad.push(format!("{}:{}: {} lines: {head}", path.display(), i + 1, n + 1));
            }
        }
    }
    assert!(bad.is_empty(), "{}", bad.join("\n"));
}

/// The arrows of ARCHITECTURE.md: what each crate may use of ours.
fn arrows() -> BTreeMap<&'static str, &'static [&'static str]> {
    BTreeMap::from([
        ("gust-subject", &[][..]),
        ("gust-config", &[][..]),
        ("raft-proto", &[][..]),
        ("gust-wire", &["gust-subject"][..]),
        ("gust-interest", &["gust-subject"][..]),
        ("gust-cluster", &["gust-subject", "gust-wire", "gust-interest"][..]),
        ("gust-mqtt", &["gust-subject"][..]),
        (
            "gust-leafnode",
            &[
                "gust-subject",
                "gust-config",
                "gust-wire",
                "gust-account",
                "gust-interest",
                "gust-cluster",
            ][..],
        ),
        ("gust-storage", &["gust-subject"][..]),
        ("gust-account", &["gust-subject", "gust-config"][..]),
        ("gust-edge", &["gust-subject", "gust-config", "gust-wire", "gust-account"][..]),
        (
            "gust-trust",
            &["gust-subject", "gust-config", "gust-wire", "gust-account", "gust-edge"][..],
        ),
        ("gust-import", &["gust-wire", "gust-storage", "gust-jetstream"][..]),
        ("gust-raft", &["gust-storage", "raft-proto"][..]),
        ("gust-jetstream", &["gust-subject", "gust-wire", "gust-storage"][..]),
        (
            "gust-node",
            &[
                "gust-subject",
                "gust-wire",
                "gust-storage",
                "gust-raft",
                "gust-jetstream",
                "gust-cluster",
            ][..],
        ),
        ("gust-admin", &["gust-config", "gust-jetstream"][..]),
    ])
}

#[test]
fn crates_use_only_what_they_may() {
    let mut bad = Vec::new();
    let manifests = [
        "config",
        "storage",
        "raft",
        "raft/proto",
        "admin",
        "server/crates/subject",
        "server/crates/wire",
        "server/crates/account",
        "server/crates/interest",
        "server/crates/cluster",
        "server/crates/leafnode",
        "server/crates/edge",
        "server/crates/trust",
        "server/crates/import",
        "server/crates/jetstream",
        "server/crates/node",
        "server/crates/mqtt",
    ];
    let arrows = arrows();
    for dir in manifests {
        let text = std::fs::read_to_string(root().join(dir).join("Cargo.toml")).unwrap();
        let name = text
            .lines()
            .find_map(|l| l.strip_prefix("name = \"")?.strip_suffix('"'))
            .expect("a package has a name");
        let allowed = arrows[name];
        for line in text.lines() {
            let dep = line.split(['.', ' ', '=']).next().unwrap_or_default();
            let ours = dep.starts_with("gust-") || dep == "raft-proto";
            if ours && dep != name && !allowed.contains(&dep) {
                bad.push(format!("{dir}: {name} must not use {dep}"));
            }
        }
    }
    assert!(bad.is_empty(), "{}", bad.join("\n"));
}

#[test]
fn pure_crates_are_linted_as_pure() {
    for dir in [
        "config",
        "server/crates/subject",
        "server/crates/wire",
        "server/crates/account",
        "server/crates/interest",
        "server/crates/leafnode",
        "server/crates/cluster",
        "server/crates/jetstream",
        "server/crates/node",
        "server/crates/mqtt",
    ] {
        let text = std::fs::read_to_string(root().join(dir).join("clippy.toml")).unwrap();
        assert!(text.contains("std::time::SystemTime::now"), "{dir}/clippy.toml lost its bans");
        let manifest = std::fs::read_to_string(root().join(dir).join("Cargo.toml")).unwrap();
        assert!(!manifest.contains("tokio"), "{dir} must not use tokio");
    }
}

/// Functions that may be without a caller, by file or by name, and why.
const UNCALLED: &[(&str, &str)] = &[
    ("raft/proto/", "the raft crate calls them"),
    ("raft/src/group/", "its tests run groups as streams with several replicas will"),
    ("server/crates/cluster/src/view.rs", "replicas will copy checkpoints with them"),
    ("put_seats", "streams with several replicas will"),
    ("storage/src/disk/hostile.rs", "tests break the disk with them"),
    ("load_text", "tests configure with it"),
    ("unlimited", "tests make tokens with it"),
    ("into_store", "tests recover a stream from a checkpoint with it"),
    ("state_hash", "tests compare replicas with it"),
    ("prepare_spare", "tests do not wait for the thread that makes spares"),
    ("forget_log", "simulated leaders lack what others need"),
    ("dedupe_len", "the simulator looks at it"),
    ("open_batches", "tests look at it"),
    ("step_down", "clusters will"),
];
/// Duties that nobody does yet. The list only gets shorter.
const OWED: &[&str] =
    &["changed_subjects", "destroy", "low_priority", "release_caches", "system_error"];

/// The code of the product without comments, literals and tests, by path.
fn product() -> BTreeMap<String, String> {
    let mut tests = Vec::new();
    let mut all = BTreeMap::new();
    for (path, text) in sources() {
        let path = path.to_str().unwrap().to_owned();
        let is_product = path.split('/').any(|p| p == "src")
            && !path.starts_with("tests/")
            && !path.starts_with("benches/");
        if !is_product {
            continue;
        }
        let (code, modules) = without_tests(&bare(&text));
        let dir = match path.rsplit_once('/').unwrap() {
            (dir, "mod.rs" | "lib.rs" | "main.rs") => dir,
            _ => path.strip_suffix(".rs").unwrap(),
        };
        tests.extend(modules.iter().flat_map(|m| [format!("{dir}/{m}.rs"), format!("{dir}/{m}/")]));
        all.insert(path, code);
    }
    all.retain(|path, _| !path.ends_with("_test.rs") && !tests.iter().any(|t| path.starts_with(t)));
    all
}

/// Source text with comments and literals blanked out; lines stay.
fn bare(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let raw = rest.strip_prefix('r').map(|r| r.trim_start_matches('#'));
        let skipped = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if raw.is_some_and(|r| r.starts_with('"')) {
            let hashes = rest.len() - 1 - raw.unwrap().len();
            let end = format!("\"{}", "#".repeat(hashes));
            let body = hashes + 2;
            body + rest[body..].find(&end).unwrap() + end.len()
        } else if c == '"' {
            quoted(rest, '"')
        } else if c == '\'' && (rest.starts_with("'\\") || rest.chars().nth(2) == Some('\'')) {
            quoted(rest, '\'')
        } else {
            0
        };
        if skipped == 0 {
            out.push(c);
            rest = &rest[c.len_utf8()..];
        } else {
            out.extend(rest[..skipped].chars().filter(|c| *c == '\n'));
            out.push(' ');
            rest = &rest[skipped..];
        }
    }
    out
}

/// Bytes of the literal that `text` begins with.
fn quoted(text: &str, quote: char) -> usize {
    let mut escaped = false;
    let end = text.char_indices().skip(1).find(|(_, c)| {
        let is_end = *c == quote && !escaped;
        escaped = *c == '\\' && !escaped;
        is_end
    });
    end.unwrap().0 + 1
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Code without items under `#[cfg(test)]`, and the modules declared so.
fn without_tests(code: &str) -> (String, Vec<String>) {
    let (mut out, mut modules) = (String::new(), Vec::new());
    let mut lines = code.lines();
    while let Some(line) = lines.next() {
        if line.trim() != "#[cfg(test)]" {
            out.push_str(line);
            out.push('\n');
            continue;
        }
        // rustfmt puts the closing brace at the indent of the head.
        let close = line.replace("#[cfg(test)]", "}");
        let head = lines.find(|l| !l.trim_start().starts_with('#')).unwrap();
        if let Some(name) = head.split("mod ").nth(1).and_then(|m| m.strip_suffix(';')) {
            modules.push(name.to_owned());
        } else if !head.ends_with([';', '}', ',']) {
            lines.find(|l| *l == close || l.strip_prefix(&close) == Some(","));
        }
    }
    (out, modules)
}

/// A function that nobody calls is either dead or, worse, a duty that nobody does.
/// Names are compared, not types: a method may hide behind another of its name.
#[test]
fn public_functions_have_callers() {
    let product = product();
    let (mut functions, mut methods) = (BTreeSet::new(), BTreeSet::new());
    let mut found = Vec::new();
    for (path, code) in &product {
        for word in code.split(|c| !is_word(c)).filter(|w| !w.is_empty()) {
            let at = word.as_ptr() as usize - code.as_ptr() as usize;
            let before = code[..at].trim_end();
            if before.strip_suffix("fn").is_some_and(|b| !b.ends_with(is_word)) {
                continue;
            }
            if before.ends_with(['.', ':']) {
                methods.insert(word);
            }
            if !before.ends_with('.') {
                functions.insert(word);
            }
        }
        for (i, line) in code.lines().enumerate() {
            if let Some((before, after)) = line.split_once("fn ")
                && before.trim_start().starts_with("pub")
            {
                // Macros name theirs elsewhere.
                let Some(name) = after.split(|c| !is_word(c)).next().filter(|n| !n.is_empty())
                else {
                    continue;
                };
                let is_method = line.starts_with(' ');
                found.push((name, is_method, format!("{path}:{}: {name}", i + 1)));
            }
        }
    }
    let allowed = |name: &str, at: &str| {
        OWED.contains(&name) || UNCALLED.iter().any(|(a, _)| name == *a || at.starts_with(a))
    };
    let called = |name: &str, is_method: bool| match is_method {
        true => methods.contains(name),
        false => functions.contains(name),
    };
    let bad = found.iter().filter(|(name, m, at)| !called(name, *m) && !allowed(name, at));
    let bad: Vec<_> = bad.map(|(_, _, at)| at.as_str()).collect();
    assert!(bad.is_empty(), "nobody calls these outside tests:\n{}", bad.join("\n"));
}

/// Modules of the server that import each other in a circle. The number only
/// falls: whoever lowers it lowers this.
const MAX_RING: usize = 28;

#[test]
fn the_ring_of_modules_shrinks() {
    let product = product();
    let modules: BTreeMap<Vec<&str>, &str> = product
        .iter()
        .filter_map(|(path, code)| {
            let path = path.strip_prefix("server/src/")?.strip_suffix(".rs")?;
            let path = path.strip_suffix("/mod").unwrap_or(path);
            // The roots import everything and nothing imports them.
            (path != "lib" && path != "main").then(|| (path.split('/').collect(), code.as_str()))
        })
        .collect();
    let imports: Graph =
        modules.iter().map(|(m, c)| (m.clone(), imported(&modules, m, c))).collect();
    let reach: Graph = modules.keys().map(|m| (m.clone(), reachable(&imports, m))).collect();
    let ring = reach.iter().map(|(m, all)| {
        let with = all.iter().filter(|n| reach[*n].contains(m)).map(|n| n.join("::"));
        with.collect::<Vec<_>>()
    });
    let ring = ring.max_by_key(Vec::len).unwrap();
    println!("{} modules import each other", ring.len());
    let names = ring.join(", ");
    assert!(ring.len() <= MAX_RING, "{} instead of {MAX_RING} modules: {names}", ring.len());
}

/// Modules, each with others that it leads to.
type Graph<'a> = BTreeMap<Vec<&'a str>, BTreeSet<Vec<&'a str>>>;

/// All modules that `from` imports, directly or not.
fn reachable<'a>(imports: &Graph<'a>, from: &[&'a str]) -> BTreeSet<Vec<&'a str>> {
    let (mut found, mut open) = (BTreeSet::new(), vec![from]);
    while let Some(module) = open.pop() {
        for next in &imports[module] {
            if found.insert(next.clone()) {
                open.push(next);
            }
        }
    }
    found
}

/// Other modules that the code of `module` names.
fn imported<'a>(
    modules: &BTreeMap<Vec<&'a str>, &'a str>,
    module: &[&'a str],
    code: &'a str,
) -> BTreeSet<Vec<&'a str>> {
    let resolve = |path: Vec<&'a str>| {
        let mut at = if path[0] == "crate" { Vec::new() } else { module.to_vec() };
        let ups = path.iter().filter(|p| **p == "super").count();
        at.truncate(at.len().saturating_sub(ups));
        for part in path.into_iter().filter(|p| !["crate", "super", "self"].contains(p)) {
            at.push(part);
            if !modules.contains_key(&at) {
                at.pop();
                break;
            }
        }
        at
    };
    let found = paths(code).into_iter().map(resolve);
    found.filter(|m| m != module && modules.contains_key(m)).collect()
}

/// Paths that begin with `crate`, `super` or `self`, those in groups written out.
fn paths(code: &str) -> Vec<Vec<&str>> {
    let (mut found, mut path, mut groups) = (Vec::new(), Vec::new(), Vec::new());
    let mut rest = code;
    while let Some(c) = rest.chars().next() {
        let word = rest.len() - rest.trim_start_matches(is_word).len();
        if word > 0 {
            path.push(&rest[..word]);
            rest = &rest[word..];
            continue;
        }
        if let Some(more) = rest.strip_prefix("::") {
            rest = more;
            if let Some(more) = rest.strip_prefix('{') {
                groups.push(path.clone());
                rest = more;
            }
            continue;
        }
        if path.first().is_some_and(|p| ["crate", "super", "self"].contains(p)) {
            found.push(path.clone());
        }
        if c == '}' {
            groups.pop();
        }
        path = groups.last().cloned().unwrap_or_default();
        rest = &rest[c.len_utf8()..];
    }
    found
}
