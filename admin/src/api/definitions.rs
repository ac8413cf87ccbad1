//! How everything is set up, in one document without secrets and messages: to keep and compare.

use super::jetstream::ask;
use super::{Call, Outcome, json};
use crate::problem::{Kind, Problem};
use serde_json::{Value, json};

/// `GET /definitions`. A stream that does not answer fails it: a part would pass for the whole.
pub async fn export(call: Call) -> Outcome {
    let mut all = call.plane.control.registered();
    all.sort_by(|a, b| (&a.account, &a.name).cmp(&(&b.account, &b.name)));
    let mut streams = Vec::new();
    for s in all {
        match stream(&call, &s.account, &s.name).await {
            Ok(stream) => streams.push(stream),
            // 10059: it was deleted meanwhile.
            Err(e) if e.js_code() == Some(10059) => {}
            Err(e) => {
                let (name, account, why) = (s.name, s.account, e.detail());
                let detail = format!("Stream {name} in {account}: {why}. Look at Alerts");
                return Err(Problem::new(Kind::Prerequisite, detail));
            }
        }
    }
    let state = call.plane.store.state();
    let credentials = state.credentials.iter().map(|(username, c)| {
        (username.as_str(), json!({ "account": c.account, "template": c.template }))
    });
    let document = json!({
        "settings": state.runtime.settings,
        "accounts": state.accounts,
        "credentials": credentials.collect::<Value>(),
        "streams": streams,
    });
    Ok(json(200, &document))
}

/// The configuration of a stream and of its durable consumers.
async fn stream(call: &Call, account: &str, name: &str) -> Result<Value, Problem> {
    let info = ask(call, account, &format!("STREAM.INFO.{name}"), &Value::Null).await?;
    let (what, mut consumers) = (format!("CONSUMER.LIST.{name}"), Vec::<Value>::new());
    loop {
        let page = ask(call, account, &what, &json!({ "offset": consumers.len() })).await?;
        let found = page["consumers"].as_array().map_or(&[][..], |all| all);
        consumers.extend(found.iter().map(|c| c["config"].clone()));
        if found.is_empty() || Some(consumers.len() as u64) >= page["total"].as_u64() {
            break;
        }
    }
    consumers.retain(|config| config["durable_name"].is_string());
    Ok(json!({ "account": account, "config": info["config"], "consumers": consumers }))
}
