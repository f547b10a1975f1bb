//! Plants secrets and records in a node, and searches its bundle for them. Also checks the rights to inquiries.

use super::canaries::{assert_clean, change_and_describe, tree};
use super::{ADD_ADMIN, PASSWORD, configure, log_in, pollux, printed};
use crate::common::{PATIENCE, Running, ports};
use harness::process::{FinishedProcess, run};
use harness::secured_run::tls_file;
use serde_json::Value;
use std::fs;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

/// As in Kafka, DescribeConfigs shows the URL that has it.
const URL_SECRET: &str = "plover";
/// What a bundle may show of the URL.
const HIDDEN_URL: &str = "https://[hidden]@127.0.0.1:1/token?[hidden]";

struct Site<'a> {
    folder: &'a Path,
    port: u16,
}

impl Site<'_> {
    fn run(&self, user: &str, line: &str) -> FinishedProcess {
        let options =
            format!("-b 127.0.0.1:{} --tls-ca {} -X sasl.mechanism=SCRAM-SHA-256", self.port, tls_file("ca.pem"));
        let mut command = pollux(self.folder, &format!("{line} {options}"));
        command.env_remove("KAFKA_OPTS").env("POLLUX_USER", user);
        command.env("POLLUX_PASSWORD", PASSWORD).env("POLLUX_NEW_PASSWORD", PASSWORD);
        run(command, line, b"canary-key:canary-value\n", PATIENCE).unwrap()
    }

    #[track_caller]
    fn text(&self, user: &str, line: &str) -> String {
        let finished = self.run(user, line);
        assert!(finished.success, "{line}: {finished:?}");
        finished.out
    }

    /// Writes a bundle, unpacks it, and searches all files. Returns the list of its parts, and all their text.
    fn bundle(&self, user: &str) -> (Value, String) {
        let listed = self.text(user, &format!("cluster bundle {user}.tar.gz --json"));
        assert_clean(&listed);
        let archive = self.folder.join(format!("{user}.tar.gz"));
        assert_eq!(archive.metadata().unwrap().mode() & 0o077, 0);
        let unpacked = tempfile::tempdir().unwrap();
        assert!(Command::new("tar").arg("-xzf").arg(archive).current_dir(&unpacked).status().unwrap().success());
        let files: Vec<_> = tree(unpacked.path()).into_iter().filter(|path| path.is_file()).collect();
        let parts = serde_json::from_str::<Value>(&listed).unwrap()["parts"].take();
        assert_eq!(files.len(), parts.as_array().unwrap().iter().filter(|part| part["size_bytes"].is_u64()).count());
        let all: String = files.iter().map(|file| fs::read_to_string(file).unwrap()).collect();
        assert_clean(&all);
        assert!(!all.contains(URL_SECRET));
        (parts, all)
    }
}

fn with_notes(parts: &Value) -> Vec<&str> {
    let noted = parts.as_array().unwrap().iter().filter(|part| part["note"].is_string());
    noted.map(|part| part["name"].as_str().unwrap()).collect()
}

/// The user may only describe the cluster.
fn checks_rights(site: &Site<'_>) {
    site.text("admin", "user create guest --mechanism SCRAM-SHA-256");
    let version =
        || serde_json::from_str::<Value>(&site.text("guest", "cluster nodes --json")).unwrap()[0]["version"].take();
    assert_eq!(version(), Value::Null);
    site.text("admin", "acl create guest --cluster --operation describe");
    assert_eq!(version(), env!("CARGO_PKG_VERSION"));
    for line in ["cluster clients", "cluster log-level"] {
        let denied = site.run("guest", line);
        assert!(denied.code == Some(1) && denied.err.contains("you lack the right"), "{denied:?}");
    }
    let (parts, all) = site.bundle("guest");
    for part in ["clients.json", "nodes/1/settings.json", "nodes/1/metrics.txt", "nodes/1/log"] {
        assert!(with_notes(&parts).contains(&part), "{part}: {parts}");
    }
    assert!(all.contains("you lack the right alter-configs") && !all.contains("orders"));
    site.text("admin", "acl create guest --cluster --operation describe-configs");
    assert!(site.text("guest", "cluster clients").contains("guest"));
    assert!(site.run("guest", "cluster log-level debug").err.contains("you lack the right"));
}

#[test]
fn a_bundle_has_no_secret_and_no_record() {
    let scratch = tempfile::tempdir().unwrap();
    let folder = scratch.path();
    configure(folder);
    // Nothing listens on port 1, so the errors of the store reach the log and the warnings.
    let planted = "sasl.oauthbearer.token.endpoint.url=https://me:plover@127.0.0.1:1/token?key=plover\n\
                   delegation.token.secret.key=canary-of-tokens\nremote.log.storage.system.enable=true\n\
                   rlmm.config.remote.log.metadata.topic.num.partitions=1\noffsets.topic.num.partitions=1\n\
                   tier.store=s3://bucket\ntier.endpoint=http://127.0.0.1:1\ntier.access_key_id=canary-id\n\
                   tier.secret_access_key=canary-of-s3\ntier.session_token=canary-session\n";
    fs::File::options()
        .append(true)
        .open(folder.join("node.properties"))
        .unwrap()
        .write_all(planted.as_bytes())
        .unwrap();
    printed(folder, &format!("format --config node.properties {ADD_ADMIN}"), 0);
    let (port, metrics) = ports();
    let command = pollux(folder, &format!("start --config node.properties --listen {port} --set metrics={metrics}"));
    let mut node = Running::spawn(command, port, metrics).ready();
    let site = Site { folder, port };

    site.text("admin", "cluster log-level trace");
    assert!(log_in(node.address(), "canary-mistyped").is_none());
    change_and_describe(&mut log_in(node.address(), PASSWORD).unwrap());
    site.text("admin", "topic create orders --set retention.ms=12345678");
    site.text("admin", "produce orders --key-separator : --header canary-name=canary-header");
    site.text("admin", "group seek billing --to start --topic orders --create");

    let (parts, all) = site.bundle("admin");
    assert_eq!(with_notes(&parts), [""; 0], "{parts}");
    for expected in [
        HIDDEN_URL,
        "some.plugin.password",
        "12345678",
        "\"name\": \"billing\"",
        "\"lag\": 1",
        "metadata.version",
        "User:admin",
        "pollux_ready 1",
        "the object store of tiered storage fails",
        "a log level has changed",
        "starting pollux",
    ] {
        assert!(all.contains(expected), "{expected}");
    }
    assert!(parts.to_string().contains("nodes/1/log/tier-process.txt"));
    assert_eq!(site.run("admin", "cluster bundle admin.tar.gz").code, Some(1), "it overwrites no file");
    checks_rights(&site);
    node.stop();
}
