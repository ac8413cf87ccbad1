//! A client of the admin API, as small as the tests need it.

#![allow(clippy::unwrap_used, missing_docs)] // Helpers of tests fail like tests.

use crate::process::Server;
use serde_json::Value;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(60);

/// Somebody who uses the API of a server.
pub struct Visitor {
    pub address: String,
    pub headers: String,
}

pub struct Answer {
    pub status: u16,
    pub head: String,
    pub body: Value,
}

impl Visitor {
    pub fn new(server: &Server) -> Self {
        let log = server.log();
        let at = log.rsplit("onsole at http://").next().unwrap();
        Self { address: at.split('/').next().unwrap().to_owned(), headers: String::new() }
    }

    /// With a cookie, a token or other headers, each ending with a line break.
    pub fn with(&self, headers: &str) -> Self {
        Self { address: self.address.clone(), headers: headers.to_owned() }
    }

    pub fn open(
        &self,
        method: &str,
        path: &str,
        headers: &str,
        body: &str,
    ) -> BufReader<TcpStream> {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let (host, own, length) = (&self.address, &self.headers, body.len());
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{own}{headers}\
             Content-Length: {length}\r\n\r\n{body}"
        )
        .unwrap();
        BufReader::new(stream)
    }

    pub fn send(&self, method: &str, path: &str, headers: &str, body: &Value) -> Answer {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let mut text = String::new();
        let path = format!("/api/v1{path}");
        self.open(method, &path, headers, &body).read_to_string(&mut text).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        Answer {
            status: head.split(' ').nth(1).unwrap().parse().unwrap(),
            head: head.to_owned(),
            body: serde_json::from_str(body).unwrap_or_default(),
        }
    }

    pub fn get(&self, path: &str) -> Value {
        let answer = self.send("GET", path, "", &Value::Null);
        assert_eq!(answer.status, 200, "{path}: {}", answer.body);
        answer.body
    }

    pub fn post(&self, path: &str, body: Value) -> Answer {
        self.send("POST", path, "", &body)
    }
}

impl Answer {
    /// The visitor goes on with the session it was given.
    pub fn session(&self, visitor: &Visitor) -> Visitor {
        let cookie = self.head.lines().find_map(|l| l.strip_prefix("set-cookie: ")).unwrap();
        assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"), "{cookie}");
        visitor.with(&format!("Cookie: {}\r\n", cookie.split(';').next().unwrap()))
    }

    /// The last part of a problem's type.
    pub fn problem(&self) -> &str {
        self.body["type"].as_str().unwrap().rsplit(':').next().unwrap()
    }
}
