//! The console's files, which are part of the binary.
//!
//! They are sent compressed; a browser keeps them and asks each time whether they are
//! still the same. A path that names no file is one of the console's pages.

use crate::http::{Reply, Request, header};
use flate2::bufread::GzDecoder;
use hyper::header::HeaderValue;
use std::io::Read;

/// Their paths, their ETags, and their contents in gzip.
static FILES: &[(&str, &str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/console.rs"));

/// The page that shows all others.
const INDEX: &str = "index.html";

/// Names a directory that is served instead, so that who works on the console need not
/// build; in debug builds only.
const DIRECTORY: &str = "GUST_CONSOLE_DIR";

/// Answers a request for a file or a page.
pub fn serve(request: &Request) -> Reply {
    if !matches!(request.method.as_str(), "GET" | "HEAD") {
        return Reply::text(405, "Only GET\n");
    }
    let path = request.path.trim_start_matches('/');
    let is_file = path.rsplit('/').next().is_some_and(|name| name.contains('.'));
    let path = if is_file { path } else { INDEX };
    if cfg!(debug_assertions)
        && let Ok(directory) = std::env::var(DIRECTORY)
    {
        return from_disk(&directory, path);
    }
    let Some(&(_, tag, compressed)) = FILES.iter().find(|(name, ..)| *name == path) else {
        return Reply::not_found();
    };
    let reply = if request.header(&header::IF_NONE_MATCH).contains(tag) {
        Reply::new(304, kind(path), "")
    } else if request.header(&header::ACCEPT_ENCODING).contains("gzip") {
        let gzip = HeaderValue::from_static("gzip");
        Reply::new(200, kind(path), compressed).with(header::CONTENT_ENCODING, gzip)
    } else {
        let mut plain = Vec::new();
        // The build has made it, so it decodes.
        let _ = GzDecoder::new(compressed).read_to_end(&mut plain);
        Reply::new(200, kind(path), plain)
    };
    reply
        .with(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"))
        .with(header::VARY, HeaderValue::from_static("accept-encoding"))
        .with(header::ETAG, HeaderValue::from_static(tag))
}

fn from_disk(directory: &str, path: &str) -> Reply {
    if path.split('/').any(|part| part == "..") {
        return Reply::not_found();
    }
    match std::fs::read(std::path::Path::new(directory).join(path)) {
        Ok(body) => Reply::new(200, kind(path), body)
            .with(header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
        Err(_) => Reply::not_found(),
    }
}

fn kind(path: &str) -> &'static str {
    match path.rsplit('.').next().unwrap_or_default() {
        "html" => "text/html; charset=utf-8",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "woff2" => "font/woff2",
        "json" | "map" | "webmanifest" => "application/json",
        _ => "text/plain; charset=utf-8",
    }
}
