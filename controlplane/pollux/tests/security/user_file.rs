//! `pollux user apply` deletes what a file no longer has, and nothing that others have made.

use super::{ADD_ADMIN, PASSWORD, configure, pollux, printed};
use crate::common::{PATIENCE, Running, ports};
use harness::process::{FinishedProcess, run};
use harness::secured_run::tls_file;
use serde_json::{Value, json};
use std::path::Path;

struct Site<'a> {
    folder: &'a Path,
    port: u16,
}

impl Site<'_> {
    fn run(&self, user: &str, line: &str) -> FinishedProcess {
        let options =
            format!("-b 127.0.0.1:{} --tls-ca {} -X sasl.mechanism=SCRAM-SHA-256", self.port, tls_file("ca.pem"));
        let mut command = pollux(self.folder, &format!("{line} {options}"));
        command.env_remove("KAFKA_OPTS").env("POLLUX_USER", user).env("POLLUX_PASSWORD", PASSWORD);
        run(command, line, b"", PATIENCE).unwrap()
    }

    #[track_caller]
    fn ask(&self, line: &str) -> Value {
        let finished = self.run("admin", &format!("{line} --json"));
        assert!(finished.success, "{line}: {finished:?}");
        serde_json::from_str(&finished.out).unwrap()
    }

    /// Each user may describe these topics.
    fn write_file(&self, users: &[(&str, &[&str])]) {
        let entry = |(name, topics): &(&str, &[&str])| json!({"name": name, "password_file": "password", "acls": [{"operations": ["Describe"], "topics": topics}]});
        std::fs::write(self.folder.join("users.json"), Value::from_iter(users.iter().map(entry)).to_string()).unwrap();
    }

    fn rights(&self) -> Vec<String> {
        let text =
            |acl: &Value| format!("{} {}", acl["principal"].as_str().unwrap(), acl["resource_name"].as_str().unwrap());
        self.ask("acl list").as_array().unwrap().iter().map(text).collect()
    }
}

#[test]
fn what_was_taken_out_of_the_file_is_deleted() {
    let scratch = tempfile::tempdir().unwrap();
    let folder = scratch.path();
    configure(folder);
    std::fs::write(folder.join("password"), PASSWORD).unwrap();
    printed(folder, &format!("format --config node.properties {ADD_ADMIN}"), 0);
    let (port, metrics) = ports();
    let command = pollux(folder, &format!("start --config node.properties --listen {port} --set metrics={metrics}"));
    let mut node = Running::spawn(command, port, metrics).ready();
    let site = Site { folder, port };

    site.write_file(&[("shop", &["orders", "prices"]), ("temp", &["orders"])]);
    site.ask("user apply users.json");
    site.ask("acl create shop --operation describe --topic by-hand");
    assert_eq!(site.rights(), ["User:shop by-hand", "User:shop orders", "User:shop prices", "User:temp orders"]);
    assert!(site.run("temp", "topic list").success);

    site.write_file(&[("shop", &["orders"]), ("new", &["orders*"])]);
    assert!(site.run("admin", "user apply users.json --yes").err.contains("an ACL of new is wrong"));
    site.write_file(&[("shop", &["orders", "stock"])]);
    let unconfirmed = site.run("admin", "user apply users.json");
    assert!(!unconfirmed.success && unconfirmed.err.contains("the user temp"), "{unconfirmed:?}");
    assert_eq!(site.ask("user apply users.json --yes")["deleted_users"], json!(["temp"]));
    assert_eq!(site.rights(), ["User:shop by-hand", "User:shop orders", "User:shop stock"]);
    assert!(site.run("shop", "topic list").success && !site.run("temp", "topic list").success);
    assert_eq!(site.ask("user apply users.json")["deleted_acls"], json!([]));

    site.write_file(&[]);
    site.ask("user apply users.json --yes");
    assert_eq!(site.rights(), ["User:shop by-hand"]);
    assert_eq!(site.ask("user list").as_array().unwrap().len(), 1, "only the admin is left");
    assert!(!site.ask("cluster settings").to_string().contains("applied.user"));
    node.stop();
}
