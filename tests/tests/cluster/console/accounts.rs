//! Accounts and credentials beside a configuration, and where they are kept.

use super::*;

const APP: &str = "/accounts/shop/credentials/app";
const CONSOLE: &str = "server_name: n1, admin { port: -1 }, authorization { timeout: 30 }\n";

fn with_account(flags: &[&str]) -> Node {
    let node = Node::set_up(Server::with(&[&["-js"], flags].concat(), Some(CONSOLE)).unwrap());
    node.create("/accounts/shop", json!({ "max_streams": 1 }));
    node
}

#[test]
fn a_rotation_overlaps_a_revocation_cuts_and_no_secret_leaks() {
    let mut node = with_account(&["-DV"]);
    let typed = json!("canary-of-a-client");
    assert!(node.create(APP, json!({ "password": typed }))["password"].is_null());
    let act = |node: &Node, action: &str, body| {
        ok(node.api().post(&format!("{APP}/actions/{action}"), body))
    };
    let mut first = node.client("app", &typed).unwrap();
    let second = act(&node, "rotate", json!({}))["password"].take();
    assert!(node.client("app", &typed).is_some() && node.client("app", &json!("")).is_none());
    let secrets = node.api().get(APP)["secrets"].take();
    assert_eq!(
        (&secrets[0]["last_used_by"], &secrets[1]["last_used_by"]),
        (&Value::Null, &json!("127.0.0.1"))
    );
    let mut next = node.client("app", &second).unwrap();
    assert_eq!(first.say(""), "PONG");
    act(&node, "revoke", json!({ "previous_only": true }));
    first.is_cut();
    assert!(node.client("app", &typed).is_none() && next.say("") == "PONG");
    let third = act(&node, "rotate", json!({ "overlap_s": 1 }))["password"].take();
    next.is_cut();

    node.server.kill_and_restart().unwrap();
    let mut last = node.client("app", &third).unwrap();
    assert_eq!(act(&node, "reveal", json!({}))["password"], third);
    assert_eq!(node.api().get("/audit")["items"][0]["action"], "reveal");
    let mut seen = node.server.log() + &node.api().get("/logs?boot=-1").to_string();
    for path in node.api().get("/openapi.json")["paths"].as_object().unwrap().keys() {
        let path = path.replace("{a}", "shop").replace("{u}", "app").replace(['{', '}'], "");
        seen += &node.api().send("GET", &path, "", &Value::Null).body.to_string();
    }
    act(&node, "revoke?confirm=app", json!({}));
    last.is_cut();
    assert!(node.client("app", &third).is_none() && node.client("app", &json!("")).is_none());
    node.server.stop().unwrap();
    for file in std::fs::read_dir(node.server.store.join("jetstream/meta")).unwrap() {
        seen += &String::from_utf8_lossy(&std::fs::read(file.unwrap().path()).unwrap_or_default());
    }
    for secret in [typed, second, third, json!(PASSWORD)] {
        assert!(!seen.contains(secret.as_str().unwrap()), "{secret}");
    }
}

#[test]
fn templates_and_limits_hold_and_the_configuration_comes_first() {
    let mut node = with_account(&[]);
    let mut anonymous = node.client("", &json!("")).expect("an open server stays open");
    node.create("/accounts/$G/streams/G", json!({}));
    node.create("/accounts/shop/streams/S", json!({}));
    assert_eq!(
        node.api().send("PUT", "/accounts/shop/streams/T", NEW, &json!({})).body["js_code"],
        10027
    );
    ok(node.edit("/accounts/shop", json!({})));
    node.create("/accounts/shop/streams/T", json!({}));
    assert_eq!(
        node.api().send("DELETE", "/accounts/shop?confirm=shop", "", &Value::Null).problem(),
        "prerequisite"
    );
    let password = node.create(APP, json!({}))["password"].take();
    for (template, may, may_not) in [
        (json!({ "kind": "producer", "subjects": ["a.*"] }), "PUB a.b 0\r\n", "SUB a.b 1"),
        (
            json!({ "kind": "monitor" }),
            "PUB $JS.API.STREAM.INFO.S 0\r\n",
            "PUB $JS.API.STREAM.PURGE.S 0\r\n",
        ),
        (
            json!({ "kind": "consumer", "stream": "S", "consumer": "c" }),
            "PUB $JS.ACK.S.c.1.1.1.1.0 0\r\n",
            "PUB $JS.ACK.S.d.1.1.1.1.0 0\r\n",
        ),
    ] {
        ok(node.edit(APP, json!({ "template": template })));
        let mut client = node.client("app", &password).unwrap();
        assert_eq!(client.say(&format!("{may}\r\n")), "PONG");
        assert!(
            client.say(&format!("{may_not}\r\n")).contains("Permissions Violation"),
            "{may_not}"
        );
    }
    assert_eq!(anonymous.say(""), "PONG");

    node.server
        .write_config(&format!(
            "{CONSOLE}accounts {{ shop {{ users [{{ user: f, password: p }}] }} }}"
        ))
        .unwrap();
    node.create("/accounts/other", json!({}));
    assert!(node.client("f", &json!("p")).is_none(), "nobody asked for the file to be read");
    ok(node.api().post("/config/actions/reload", Value::Null));
    assert!(node.client("f", &json!("p")).is_some() && node.client("app", &password).is_none());
    assert_eq!(node.api().get("/accounts/shop")["shadowed"], true);
    assert_eq!(node.api().get("/accounts/other")["source"], "managed");
    assert_eq!(node.edit("/accounts/shop", json!({})).problem(), "managed-elsewhere");
}

#[test]
fn broken_files_of_the_console_stop_nothing() {
    let mut node = with_account(&[]);
    let password = node.create(APP, json!({}))["password"].take();
    for as_folder in [false, true] {
        node.server.kill().unwrap();
        let files = std::fs::read_dir(node.server.store.join("jetstream/meta")).unwrap().flatten();
        let is_its = |name: &str| {
            ["history", "audit", "log-", "console"].iter().any(|its| name.starts_with(its))
        };
        let files: Vec<_> =
            files.filter(|f| is_its(f.file_name().to_str().unwrap())).map(|f| f.path()).collect();
        assert!(files.len() >= 6, "{files:?}");
        for file in files {
            std::fs::write(&file, b"7\n\xff\xfe{\"id\":".repeat(999)).unwrap();
            if as_folder {
                std::fs::remove_file(&file).and_then(|()| std::fs::create_dir(&file)).unwrap();
            }
        }
        node.server.launch().unwrap();
        assert!(node.client("app", &password).is_some());
        node.create(&format!("/accounts/{as_folder}"), json!({}));
        assert_eq!(node.api().get("/audit")["total"], 1);
        assert_eq!(node.api().get("/logs?boot=-1")["items"], json!([]));
        node.api().get("/metrics/query");
    }
}

#[test]
fn what_a_single_server_had_comes_along_into_a_new_cluster() {
    let mut node = with_account(&[]);
    let password = node.create(APP, json!({}))["password"].take();
    let ports = free_ports(2);
    let flags = |n| [vec!["-js".to_owned()], world::flags(&ports, n)].concat();
    node.server.set_args(&flags(0));
    node.server.restart().unwrap();
    let other = Node { server: world::server(&flags(1), CONSOLE), bearer: node.bearer.clone() };
    assert_eq!(other.until(APP, |_| true)["revealable"], false, "it has no key");
    world::until(
        || "the credential is in force".into(),
        || other.client("app", &password).is_some(),
    );
}

#[test]
fn a_session_that_somebody_planted_is_worth_nothing() {
    let node = with_account(&[]);
    let nobody = node.api().with("");
    let log_in = |who: &Visitor| {
        who.post("/session", json!({ "username": "ann", "password": PASSWORD })).session(&nobody)
    };
    let planted = log_in(&nobody);
    let (own, elsewhere) = (log_in(&planted), log_in(&nobody));
    assert_eq!([&planted, &own].map(|who| who.get("/session")["state"].take()), ["login", "open"]);
    let changed = own.send(
        "PUT",
        "/me/password",
        "",
        &json!({ "current": PASSWORD, "password": "another sentence" }),
    );
    assert_eq!(
        [elsewhere, changed.session(&nobody)].map(|who| who.get("/session")["state"].take()),
        ["login", "open"]
    );
}

#[test]
fn a_console_for_the_network_needs_tls_or_the_word() {
    let start =
        |more| Server::with(&[], Some(&format!("admin {{ host: 0.0.0.0, port: -1{more} }}")));
    assert!(start("").is_err());
    assert_eq!(
        Visitor::new(&start(", allow_plaintext: true").unwrap()).get("/session")["plaintext"],
        true
    );
}

#[test]
fn the_system_account_is_for_admins_and_a_token_is_no_user() {
    let node = with_account(&[]);
    let api = node.api();
    let token =
        ok(api.post("/tokens", json!({ "name": "ann", "role": "operator" })))["secret"].take();
    let operator = api.with(&format!("Authorization: Bearer {}\r\n", token.as_str().unwrap()));
    let ping = json!({ "subject": "$SYS.REQ.SERVER.PING" });
    for (method, path, body) in [
        ("POST", "/accounts/$SYS/publish", &ping),
        ("POST", "/accounts/$SYS/request", &ping),
        ("GET", "/events?topics=tail&account=$SYS&subject=%3E", &Value::Null),
        ("PUT", "/accounts/$SYS/credentials/sys", &Value::Null),
        ("PUT", "/me/password", &json!({ "current": PASSWORD, "password": "another sentence" })),
    ] {
        assert_eq!(operator.send(method, path, NEW, body).problem(), "forbidden", "{path}");
    }
    ok(api.post("/accounts/$SYS/publish", ping));
    assert_eq!(api.get("/audit")["items"][0]["object"], "subject $SYS.REQ.SERVER.PING");
}
