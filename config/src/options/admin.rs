//! `admin { … }`: the console and its API. nats-server does not know this block.

use super::listen::{self, Listen};
use super::report::Report;
use super::tls::{self, TlsOptions, TlsUse};
use crate::value::{Node, Value};

/// Port of the console.
pub const DEFAULT_PORT: u16 = 8322;

/// The block.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AdminOptions {
    /// Whether it is wanted; `None`: nothing was said.
    pub enabled: Option<bool>,
    /// Listener; an empty host: this machine only, port 0: [`DEFAULT_PORT`].
    pub listen: Listen,
    /// TLS; it or `allow_plaintext` is required where others can connect.
    pub tls: Option<TlsOptions>,
    /// Passwords may cross the network in plain text.
    pub allow_plaintext: bool,
    /// Users, besides those made in the console.
    pub users: Vec<AdminUser>,
    /// Seals passwords of credentials so that they can be revealed; the same on all servers of a
    /// cluster. Empty: a single server makes one, a cluster shows passwords once.
    pub sealing_key: String,
}

/// A user of the console.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AdminUser {
    /// Name.
    pub user: String,
    /// Password, or its bcrypt hash.
    pub password: String,
    /// `viewer`, `operator` or `admin`.
    pub role: String,
}

/// What a role may be.
const ROLES: [&str; 3] = ["viewer", "operator", "admin"];

pub(crate) fn parse(node: &Node, report: &mut Report) -> Option<AdminOptions> {
    let map = match &node.value {
        Value::Bool(on) => {
            return Some(AdminOptions { enabled: Some(*on), ..AdminOptions::default() });
        }
        Value::Map(map) => map,
        _ => {
            let listen = listen::parse(node, report)?;
            return Some(AdminOptions { enabled: Some(true), listen, ..AdminOptions::default() });
        }
    };
    let mut admin = AdminOptions { enabled: Some(true), ..AdminOptions::default() };
    for (key, node) in map.iter() {
        match key.to_ascii_lowercase().as_str() {
            "enabled" => admin.enabled = report.boolean(node),
            "listen" => admin.listen = listen::parse(node, report).unwrap_or_default(),
            "port" => admin.listen.port = report.port(node),
            "host" | "net" => admin.listen.host = report.string(node).unwrap_or_default(),
            "tls" => admin.tls = tls::parse(node, TlsUse::Clients, report),
            "allow_plaintext" => admin.allow_plaintext = report.boolean(node).unwrap_or(false),
            "sealing_key" => {
                admin.sealing_key = report.string(node).unwrap_or_default();
                if admin.sealing_key.len() < 32 {
                    report.error(node, "sealing_key needs 32 random characters or more");
                }
            }
            "users" => admin.users = users(node, report),
            _ => report.unknown(key, node),
        }
    }
    Some(admin)
}

fn users(node: &Node, report: &mut Report) -> Vec<AdminUser> {
    let Value::Array(list) = &node.value else {
        report.expected(node, "a list of users, each with user, password and role");
        return Vec::new();
    };
    let mut users: Vec<AdminUser> = Vec::new();
    for node in list {
        let Some(map) = report.map(node) else { continue };
        let mut user = AdminUser { role: "viewer".to_owned(), ..AdminUser::default() };
        for (key, node) in map.iter() {
            match key.to_ascii_lowercase().as_str() {
                "user" | "username" => user.user = report.any_text(node).unwrap_or_default(),
                "pass" | "password" => user.password = report.any_text(node).unwrap_or_default(),
                "role" => {
                    user.role = report.string(node).unwrap_or_default();
                    if !ROLES.contains(&user.role.as_str()) {
                        report.error(node, "role has to be viewer, operator or admin");
                    }
                }
                _ => report.unknown(key, node),
            }
        }
        if user.user.is_empty() || user.password.is_empty() {
            report.error(node, "a user of the console needs user and password");
        } else if users.iter().any(|u| u.user == user.user) {
            report.error(node, format!("duplicate user {:?} of the console", user.user));
        }
        users.push(user);
    }
    users
}
