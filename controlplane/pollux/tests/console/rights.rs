//! The console of a secured node: HTTPS, logins, and what each user may do.

use super::visitor::Visitor;
use super::{SMALL_NODE, add_group_and_transaction, announced, assert_refused, connect, run, visit};
use crate::common::{Running, is_alive, ports, until};
use admin_client::{Acl, AclAction, Pattern, Permission, ResourceType};
use base64::prelude::{BASE64_STANDARD, Engine};
use client::{Cluster, Target};
use harness::secured_run::tls_file;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use wire::messages::CreateDelegationTokenRequest;

const SCRAM: &str = "SCRAM-SHA-256";
const ADMIN: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required username=admin password=canary;";
const LISTS: [&str; 3] = ["topics?internal=true", "groups", "transactions"];

/// The node's own login and its certificate are super users. The listener at `tls_port` has no SASL.
fn start_secured(folder: &Path, tls_port: u16) -> Running {
    for name in ["ca.pem", "node.pem", "node.crt", "node.key"] {
        fs::copy(tls_file(name), folder.join(name)).unwrap();
    }
    let node = format!(
        "listener.security.protocol.map=USERS:SASL_SSL,SSL:SSL,CONTROLLER:SSL\ninter.broker.listener.name=USERS\n\
         ssl.keystore.location=node.pem\nssl.truststore.location=ca.pem\nssl.client.auth=requested\n\
         sasl.enabled.mechanisms=PLAIN,{SCRAM}\nsasl.mechanism.inter.broker.protocol={SCRAM}\n\
         listener.name.users.scram-sha-256.sasl.jaas.config={ADMIN}\n\
         listener.name.users.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
         required user_guest=\"canary; of a guest\";\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:admin;User:CN=node,O=Pollux\ndelegation.token.secret.key=canary\n\
         connection.failed.authentication.delay.ms=0\n"
    );
    fs::write(folder.join("node.properties"), node).unwrap();
    let admin = format!(
        "security.protocol=SASL_SSL\nssl.truststore.location={}\nsasl.mechanism={SCRAM}\nsasl.jaas.config={ADMIN}\n",
        tls_file("ca.pem")
    );
    fs::write(folder.join("admin.properties"), admin).unwrap();
    let line = format!(
        "{SMALL_NODE} --config node.properties --set listeners=USERS://127.0.0.1:0,SSL://127.0.0.1:{tls_port} \
         --add-scram {SCRAM}=[name=admin,password=canary] --console-https-cert node.crt --console-https-key node.key \
         --console-allowed-host Console.Example"
    );
    run(folder, &line)
}

#[test]
fn each_visitor_has_only_the_rights_of_their_login() {
    let folder = tempfile::tempdir().unwrap();
    let tls_port = ports().0;
    let mut node = start_secured(folder.path(), tls_port);
    let [stranger, mut admin, mut guest] = [(); 3].map(|()| visit(&node));
    assert_eq!(stranger.get("session")["mechanisms"], json!([SCRAM, "PLAIN"]));
    assert_eq!(stranger.send("GET /", "console.example", "\r\n").unwrap().status, 200);
    let head = admin.log_in(SCRAM, "admin", "canary").head;
    assert!(head.contains("__Host-") && head.contains("; HttpOnly; SameSite=Strict; Secure"), "{head}");
    assert_eq!(guest.log_in("PLAIN", "guest", "canary; of a guest").body["user"], "guest");

    admin.post("topics", json!({ "name": "orders" }));
    admin.post("records", json!({ "topic": "orders" }));
    let mut cluster = connect(&node, Some(&folder.path().join("admin.properties")));
    add_group_and_transaction(&mut cluster);
    compare([&admin, &guest, &stranger]);
    change_rights(&mut cluster, &guest);
    manage_access(&admin, &guest, visit(&node));
    read_only(folder.path(), &announced(&node, "bootstrap"));
    log_in_with_token(&mut cluster, &stranger);
    own_credentials(folder.path(), &announced(&node, "bootstrap"), tls_port);

    guest.post("logout", json!({}));
    assert_eq!(guest.status("topics"), 401, "the old cookie is worthless");
    assert_eq!(guest.log_in(SCRAM, "admin", "wrong canary").status, 401);
    until("the limit of failed logins", || (guest.log_in("PLAIN", "admin", "canary").status == 429).then_some(()));
    assert_eq!(guest.log_in(SCRAM, "admin", "canary").status, 429);
    assert_eq!([guest.status("topics"), admin.status("topics")], [401, 200]);

    let without_tls = Visitor::new(&announced(&node, "console").replace("https", "http"));
    assert!(without_tls.send("GET /", "localhost", "\r\n").is_err());
    fs::write(folder.path().join("node.key"), "half of a renewal").unwrap();
    assert_eq!(admin.status("topics"), 200);
    for (new, old) in [("alice.crt", "node.crt"), ("alice.key", "node.key")] {
        fs::copy(tls_file(new), folder.path().join(old)).unwrap();
    }
    assert!(admin.send("GET /", "localhost", "\r\n").is_err_and(|error| error.to_string().contains("certificate")));

    let console = node.part("console").unwrap();
    let given = ["cmdline", "environ"].map(|file| fs::read_to_string(format!("/proc/{console}/{file}")).unwrap());
    node.stop();
    assert!(!is_alive(console));
    assert!(!given.concat().contains("canary") && !given.concat().contains("node.pem"), "{given:?}");
    assert!(!node.log().contains("canary"));

    let line = format!("console -b 127.0.0.1:{tls_port} --sasl-mechanism PLAIN --json --listen 127.0.0.1:0");
    let console = run(folder.path(), &line);
    for _ in 0..11 {
        assert_eq!(visit(&console).log_in("PLAIN", "guest", "right").status, 502, "an outage locks nobody out");
    }
}

/// The admin asks first, so a shared cache would show.
fn compare(visitors @ [admin, guest, stranger]: [&Visitor; 3]) {
    admin.post("topics", json!({ "name": "doomed" }));
    let id = &admin.get("topic?name=doomed")["topic"]["id"];
    let first = json!([{ "partition": 0, "offset": "0" }]);
    let account = json!({ "name": "eve", "password": "canary" });
    let grant = json!({ "principal": "eve", "resources": [{ "kind": "cluster" }], "operations": ["describe"] });
    for (path, body) in [
        ("records/export?topic=orders", Value::Null),
        ("records/resend", json!({ "topic": "orders", "records": first, "to": "doomed" })),
        ("topic/plan-trim", json!({ "topic": "doomed", "before": "end" })),
        ("topic/trim", json!({ "topic": "doomed", "id": id, "cuts": first })),
        ("topic/delete", json!({ "topic": "doomed", "id": id })),
        ("users", Value::Null),
        ("users", account.clone()),
        ("user/password", account),
        ("user/delete", json!({ "name": "eve" })),
        ("acls", Value::Null),
        ("acls", grant),
        ("overview", Value::Null),
        ("charts", Value::Null),
        ("settings?kind=topic&name=orders", Value::Null),
        ("settings?kind=node&name=1", Value::Null),
        ("topic?name=orders", Value::Null),
        ("group?name=billing", Value::Null),
        ("record?topic=orders&partition=0&offset=0", Value::Null),
        ("records/read", json!({ "topic": "orders" })),
        ("records", json!({ "topic": "orders" })),
        ("topics", json!({ "name": "more" })),
        ("settings", json!({ "kind": "topic", "name": "orders", "key": "retention.ms", "value": "-1" })),
        ("group/seek", json!({ "group": "billing", "to": "end" })),
    ] {
        assert_eq!(visitors.map(|visitor| visitor.call(path, &body).status), [200, 403, 401], "{path}");
    }
    for path in LISTS {
        assert_ne!(admin.get(path)["total"], 0, "{path}");
        assert_eq!(guest.get(path), json!({ "total": 0, "items": [] }));
        assert_eq!(stranger.status(path), 401);
    }
}

fn change_rights(cluster: &mut Cluster, guest: &Visitor) {
    let resources = [(ResourceType::Topic, "orders"), (ResourceType::Cluster, "kafka-cluster")];
    let acls = resources.map(|(resource_type, name)| Acl {
        principal: "User:guest".into(),
        resource_type,
        resource_name: name.into(),
        pattern: Pattern::Literal,
        operation: AclAction::Describe,
        permission: Permission::Allow,
        host: "*".into(),
    });
    admin_client::add_acls(cluster, &acls).unwrap();
    until("the new rights", || (guest.status("charts") == 200 && guest.get("topics")["total"] == 1).then_some(()));
    let plan = guest.post("topic/plan-trim", json!({ "topic": "orders", "before": "end" }));
    let first = json!([{ "partition": 0, "offset": "0" }]);
    for (path, body) in [
        ("records/read", json!({ "topic": "orders" })),
        ("records", json!({ "topic": "orders" })),
        ("records/export?topic=orders", Value::Null),
        ("records/resend", json!({ "topic": "orders", "records": first, "to": "orders" })),
        ("topic/trim", json!({ "topic": "orders", "id": plan["id"], "cuts": plan["cuts"] })),
        ("topic/delete", json!({ "topic": "orders", "id": plan["id"] })),
        ("users", json!({ "name": "eve", "password": "canary" })),
        ("user/password", json!({ "name": "admin", "password": "another canary" })),
        ("user/delete", json!({ "name": "admin" })),
        ("acls/delete", json!({ "acls": guest.get("acls")["items"] })),
    ] {
        assert_eq!(guest.call(path, &body).status, 403, "{path}");
    }
    admin_client::remove_acls(cluster, &acls).unwrap();
    until("the loss of the rights", || (guest.status("charts") == 403).then_some(()));
}

/// A new user logs in, and gets and loses rights.
fn manage_access(admin: &Visitor, guest: &Visitor, mut visitor: Visitor) {
    let name = "<b>Zoë";
    admin.post("users", json!({ "name": name, "password": "first canary" }));
    admin.post("user/password", json!({ "name": name, "password": "second canary", "iterations": 5000 }));
    let credentials = ["SCRAM-SHA-256", "SCRAM-SHA-512"].map(|it| json!({ "mechanism": it, "iterations": 5000 }));
    assert_eq!(admin.get("users?search=zo")["items"], json!([{ "name": name, "credentials": credentials }]));
    until("the new password", || (visitor.log_in(SCRAM, name, "second canary").status == 200).then_some(()));

    let resources = json!([{ "kind": "topic", "name": "ord" }, { "kind": "group", "name": "<i>" }]);
    let grant = json!({ "principal": name, "consumer": true, "prefixed": true, "resources": resources });
    let acls = admin.post("acls", grant);
    let listed = admin.get("acls?search=zo");
    assert_eq!((&listed["total"], &listed["items"]), (&json!(3), &acls["acls"]));
    assert_eq!(listed["operations"]["user"], json!(["all", "create-tokens", "describe-tokens"]));
    let export = "records/export?topic=orders";
    until("the right to read", || (visitor.status(export) == 200).then_some(()));
    let resend = json!({ "topic": "orders", "records": [{ "partition": 0, "offset": "0" }], "to": "orders" });
    assert_eq!(visitor.call("records/resend", &resend).status, 403);
    assert_eq!(guest.call("acls/delete", &acls).status, 403);
    admin.post("acls/delete", acls);
    until("the loss of that right", || (visitor.status(export) == 403).then_some(()));

    let reading = |principal, topic, host| {
        let resources = json!([{ "kind": "topic", "name": topic }]);
        json!({ "principal": principal, "resources": resources, "operations": ["read"], "host": host })
    };
    for (path, body, reason) in [
        ("users", json!({ "name": name, "password": "canary" }), "exists already"),
        ("users", json!({ "name": "User:bob", "password": "canary" }), "write bob"),
        ("users", json!({ "name": "", "password": "canary" }), "is empty"),
        ("users", json!({ "name": "bob", "password": "" }), "password is empty"),
        ("users", json!({ "name": "bob", "password": "canary", "iterations": i32::MAX }), "4096 to 16384"),
        ("users", json!({ "name": "bob", "password": "canary", "mechanism": "PLAIN" }), "Choose SCRAM"),
        ("acls", reading("team-*", "a", "*"), "no pattern"),
        ("acls", reading("bob", "a*", "*"), "as a prefix"),
        ("acls", reading("bob", "a", "host.example"), "an IP address"),
        ("acls", json!({ "principal": "bob" }), "at least one operation"),
    ] {
        let reply = admin.call(path, &body);
        assert!(reply.status == 400 && reply.body.to_string().contains(reason), "{body}: {}", reply.body);
    }
    admin.post("user/delete", json!({ "name": name }));
    assert_eq!(admin.call("user/password", &json!({ "name": name, "password": "canary" })).status, 404);
    assert_eq!(admin.get("users")["total"], 1);
}

/// The mode also binds a super user.
fn read_only(folder: &Path, bootstrap: &str) {
    let console =
        run(folder, &format!("console -b {bootstrap} --tls-ca ca.pem --read-only --json --listen 127.0.0.1:0"));
    let mut admin = visit(&console);
    assert_eq!(admin.log_in(SCRAM, "admin", "canary").body["read_only"], true);
    assert_eq!(admin.get("acls")["total"], 1);
    assert_eq!(admin.call("topics", &json!({ "name": "new" })).body["error"], "disabled");
}

fn log_in_with_token(cluster: &mut Cluster, visitor: &Visitor) {
    let request = CreateDelegationTokenRequest { max_lifetime_ms: -1, ..Default::default() };
    let token = cluster.call(Target::Controller, 2, &request).unwrap();
    // A later change is visible only after the token is.
    admin_client::remove_topic(cluster, "more").unwrap();
    let hmac = BASE64_STANDARD.encode(&token.hmac);
    let login = json!({ "mechanism": SCRAM, "username": &*token.token_id, "password": hmac, "token": true });
    assert_eq!(visitor.post("login", login)["logged_in"], true);
}

/// A console of its own lends its password or certificate only on request, and never beyond loopback.
fn own_credentials(folder: &Path, bootstrap: &str, tls_port: u16) {
    let password = format!("console -b {bootstrap} --command-config admin.properties");
    let certificate = format!("console -b 127.0.0.1:{tls_port} --tls-ca ca.pem --tls-cert node.pem");
    for (line, status) in [
        (format!("console -b {bootstrap} --tls-ca ca.pem --https-cert node.pem"), 401),
        (password.clone(), 401),
        (certificate.clone(), 403),
        (format!("{password} --share-credentials"), 200),
        (format!("{certificate} --share-credentials"), 200),
    ] {
        let console = run(folder, &format!("{line} --json --listen 127.0.0.1:0"));
        assert_eq!(visit(&console).status("topic?name=orders"), status, "{line}");
    }
    for (line, reason) in [
        (password.clone(), "needs TLS;"),
        (format!("{password} --https-cert ca.pem"), "no private key"),
        (format!("{password} --https-cert node.pem --share-credentials"), "needs a login"),
        (format!("{certificate} --https-cert node.pem"), "needs a login"),
    ] {
        assert_refused(folder, &format!("{line} --listen 0.0.0.0:0"), reason);
    }
}
