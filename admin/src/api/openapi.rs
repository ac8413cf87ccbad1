//! The description of the API for machines, made from the table of endpoints.

use super::{Call, ENDPOINTS, Endpoint, Outcome, json};
use serde_json::{Map, Value, json};

/// `GET /openapi.json`
pub async fn describe(_call: Call) -> Outcome {
    Ok(json(200, &document()))
}

fn document() -> Value {
    let mut paths = Map::new();
    for endpoint in ENDPOINTS {
        let path = paths.entry(endpoint.path).or_insert_with(|| json!({}));
        path[endpoint.method.to_lowercase()] = operation(endpoint);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Gust admin API",
            "version": env!("CARGO_PKG_VERSION"),
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": super::BASE }],
        "security": [{ "token": [] }, { "session": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": {
                "token": { "type": "http", "scheme": "bearer" },
                "session": { "type": "apiKey", "in": "cookie", "name": "gust-8322" },
            },
            "schemas": { "Problem": {
                "type": "object",
                "required": ["type", "title", "status", "detail", "instance"],
                "properties": {
                    "type": { "type": "string" },
                    "title": { "type": "string" },
                    "status": { "type": "integer" },
                    "detail": { "type": "string" },
                    "instance": { "type": "string" },
                    "js_code": { "type": "integer" },
                    "retry_after_s": { "type": "integer" },
                },
            } },
        },
    })
}

fn operation(endpoint: &Endpoint) -> Value {
    let in_path = endpoint.path.split('/').filter_map(|part| part.strip_prefix('{'));
    let mut parameters: Vec<Value> = in_path
        .map(|name| {
            let name = name.trim_end_matches('}');
            json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } })
        })
        .collect();
    let mut in_query = |name: &str, kind: &str| {
        parameters.push(json!({ "name": name, "in": "query", "schema": { "type": kind } }));
    };
    if endpoint.rehearses {
        in_query("dry_run", "boolean");
    }
    query(endpoint.name).iter().for_each(|(name, kind)| in_query(name, kind));
    if endpoint.name.ends_with("put") || endpoint.name == "runtime::update" {
        parameters
            .push(json!({ "name": "If-Match", "in": "header", "schema": { "type": "string" } }));
        parameters
            .push(json!({ "name": "If-None-Match", "in": "header", "schema": { "enum": ["*"] } }));
    }
    let problem = json!({ "$ref": "#/components/schemas/Problem" });
    let mut operation = json!({
        "operationId": endpoint.name,
        "summary": endpoint.summary,
        "parameters": parameters,
        "responses": {
            "2XX": { "description": "Done" },
            "default": {
                "description": "A problem",
                "content": { "application/problem+json": { "schema": problem } },
            },
        },
    });
    match endpoint.role {
        Some(role) => operation["x-role"] = role.name().into(),
        None => operation["security"] = json!([]),
    }
    if endpoint.name == "backup::upload" {
        let schema = json!({ "type": "string", "format": "binary" });
        operation["requestBody"] =
            json!({ "content": { "application/octet-stream": { "schema": schema } } });
    } else if matches!(endpoint.method, "PUT" | "POST") {
        let schema = schema(endpoint.name);
        operation["requestBody"] =
            json!({ "content": { "application/json": { "schema": schema } } });
    }
    operation
}

/// What the body of a request has.
fn schema(endpoint: &str) -> Value {
    let Some(fields) = body(endpoint) else {
        return configuration(endpoint);
    };
    let needed: Vec<&str> = fields.iter().filter(|(.., n)| *n).map(|(name, ..)| *name).collect();
    let mut properties = Map::new();
    for (name, kind, _) in fields {
        properties.insert(
            (*name).to_owned(),
            match *name {
                "role" => json!({ "enum": ["viewer", "operator", "admin"] }),
                "replicas" => json!({ "enum": [1, 3, 5] }),
                _ => json!({ "type": kind }),
            },
        );
    }
    json!({
        "type": "object", "required": needed, "properties": properties,
        "additionalProperties": false,
    })
}

/// A configuration as JetStream knows it, with the fields of the console's forms.
fn configuration(endpoint: &str) -> Value {
    let texts = json!({ "type": "array", "items": { "type": "string" } });
    let (mut properties, numbers, flags) = match endpoint {
        "streams::put" => (
            json!({
                "subjects": texts, "retention": { "enum": ["limits", "interest", "workqueue"] },
                "storage": { "enum": ["file", "memory"] }, "discard": { "enum": ["old", "new"] },
                "compression": { "enum": ["none", "s2"] }, "metadata": { "type": "object" },
            }),
            "num_replicas max_age max_bytes max_msgs max_msg_size duplicate_window",
            "allow_direct deny_delete deny_purge",
        ),
        "consumers::put" => (
            json!({
                "durable_name": { "type": "string" }, "deliver_subject": { "type": "string" },
                "filter_subjects": texts, "ack_policy": { "type": "string" },
                "deliver_policy": { "type": "string" }, "metadata": { "type": "object" },
            }),
            "ack_wait max_deliver max_ack_pending max_waiting max_batch max_expires",
            "headers_only",
        ),
        _ => (
            json!({ "config": configuration("streams::put"), "state": { "type": "object" } }),
            "",
            "",
        ),
    };
    for (names, kind) in [(numbers, "integer"), (flags, "boolean")] {
        names.split_whitespace().for_each(|name| properties[name] = json!({ "type": kind }));
    }
    json!({ "type": "object", "properties": properties })
}

/// Name, type, and whether it is needed.
type Field = (&'static str, &'static str, bool);

/// Fields of a body; `None`: it is a configuration.
fn body(endpoint: &str) -> Option<&'static [Field]> {
    Some(match endpoint {
        "session::log_in" => &[("username", "string", true), ("password", "string", true)],
        "session::set_up" => {
            &[("token", "string", true), ("username", "string", true), ("password", "string", true)]
        }
        "people::password" => &[("current", "string", true), ("password", "string", true)],
        "people::put_user" => &[
            ("role", "string", true),
            ("may_read_payload", "boolean", false),
            ("password", "string", false),
        ],
        "people::add_token" => &[
            ("name", "string", true),
            ("role", "string", true),
            ("expires_in_s", "integer", false),
        ],
        "messages::publish" | "messages::ask" => &[
            ("subject", "string", true),
            ("text", "string", false),
            ("base64", "string", false),
            ("headers", "array", false),
            ("wait_for_ack", "boolean", false),
            ("timeout_ms", "integer", false),
        ],
        "streams::purge" => &[
            ("subject", "string", false),
            ("keep", "integer", false),
            ("up_to_seq", "integer", false),
        ],
        "consumers::pause" => &[("until_at", "string", false), ("for_s", "integer", false)],
        "consumers::reset" => &[("seq", "integer", false)],
        "consumers::unpin" => &[("group", "string", true)],
        "messages::republish" => &[("subject", "string", false)],
        "consumers::skip" => &[("seq", "integer", true)],
        "streams::put" | "consumers::put" | "backup::restore" => return None,
        _ => managed_body(endpoint),
    })
}

/// The same for accounts, credentials, settings and replicas.
fn managed_body(endpoint: &str) -> &'static [Field] {
    match endpoint {
        "accounts::put" => &[
            ("display_name", "string", false),
            ("description", "string", false),
            ("max_streams", "integer", false),
            ("max_consumers", "integer", false),
            ("max_storage", "integer", false),
            ("max_memory", "integer", false),
            ("max_connections", "integer", false),
            ("max_subscriptions", "integer", false),
            ("max_payload", "integer", false),
            ("max_leafnodes", "integer", false),
        ],
        "credentials::put" => &[("template", "object", false), ("password", "string", false)],
        "credentials::rotate" => &[("password", "string", false), ("overlap_s", "integer", false)],
        "credentials::revoke" => &[("previous_only", "boolean", false)],
        "runtime::enable" => &[
            ("settings", "object", false),
            ("username", "string", false),
            ("password", "string", false),
        ],
        "runtime::update" => &[
            ("replicas", "integer", false),
            ("storage_gi", "integer", false),
            ("storage_class", "string", false),
            ("websocket", "boolean", false),
            ("websocket_port", "integer", false),
        ],
        "nodes::remove_peer" => &[("peer", "string", true)],
        _ => &[],
    }
}

/// Parameters of a query: name and type.
fn query(endpoint: &str) -> Vec<(&'static str, &'static str)> {
    let own: &[(&str, &str)] = match endpoint {
        "streams::list" => &[("account", "string"), ("filter", "string"), ("kind", "string")],
        "consumers::list" => &[("account", "string"), ("stream", "string"), ("filter", "string")],
        "nodes::groups" => &[("filter", "string")],
        "accounts::connection" => return vec![("user", "string")],
        "connections::list" => {
            &[("node", "string"), ("user", "string"), ("account", "string"), ("state", "string")]
        }
        "streams::subjects" | "messages::recent_subjects" => &[("filter", "string")],
        "nodes::list" | "credentials::list" | "accounts::list" | "people::users"
        | "people::tokens" | "metrics::audit" => &[],
        "accounts::delete"
        | "credentials::delete"
        | "credentials::revoke"
        | "nodes::remove"
        | "runtime::disable"
        | "streams::delete"
        | "consumers::delete"
        | "streams::purge"
        | "streams::seal" => {
            return vec![("confirm", "string")];
        }
        "messages::browse" => {
            let text = ["cursor", "from_at", "order", "subject", "text", "path", "header"];
            let numbers = ["seq", "limit"].map(|name| (name, "integer"));
            return text.map(|name| (name, "string")).into_iter().chain(numbers).collect();
        }
        "metrics::query" => {
            return ["range", "ids", "stream", "consumer"].map(|n| (n, "string")).to_vec();
        }
        "metrics::logs" => {
            let text = ["node", "level", "component", "q"].map(|name| (name, "string"));
            return text
                .into_iter()
                .chain([("limit", "integer"), ("before", "integer"), ("boot", "integer")])
                .collect();
        }
        "events::events" => {
            let text = ["topics", "node", "account", "subject", "level", "component", "q"];
            return text.map(|name| (name, "string")).to_vec();
        }
        _ => return Vec::new(),
    };
    let all = [
        ("q", "string"),
        ("sort", "string"),
        ("fields", "string"),
        ("cursor", "string"),
        ("limit", "integer"),
    ];
    own.iter().copied().chain(all).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_endpoint_is_described_once() {
        let document = document();
        let paths = document["paths"].as_object().unwrap();
        let described: usize = paths.values().map(|p| p.as_object().unwrap().len()).sum();
        assert_eq!(described, ENDPOINTS.len());
        let delete = &paths["/accounts/{a}/streams/{s}"]["delete"];
        assert_eq!(
            (&delete["x-role"], delete["parameters"].as_array().unwrap().len()),
            (&json!("operator"), 4)
        );
        // Names of endpoints are written again above: none may be misspelt.
        let source = include_str!("openapi.rs").split("#[cfg(test)]").next().unwrap();
        let names = source.split('"').filter(|text| text.contains("::"));
        for name in names.filter(|n| !n.contains(char::is_whitespace)) {
            assert!(ENDPOINTS.iter().any(|e| e.name == name), "{name}");
        }
    }
}
