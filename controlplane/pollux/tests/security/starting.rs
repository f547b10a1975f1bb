//! What the start of a secured node refuses, warns about and sets up.

use super::{ADD_ADMIN, PASSWORD, configure, log_in, pollux, printed};
use crate::common::{Running, until};
use harness::secured_run::tls_file;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

#[test]
fn start_and_doctor_name_the_setting_that_cannot_work() {
    let folder = tempfile::tempdir().unwrap();
    configure(folder.path());
    for (set, reason) in [
        ("ssl.keystore.password=canary", "ssl.keystore.password"),
        ("ssl.keystore.location=missing.jks", "missing.jks"),
        ("ssl.crl.location=missing.crl", "missing.crl"),
        ("sasl.enabled.mechanisms=GSSAPI", "GSSAPI"),
        ("listener.name.clients.scram-sha-256.sasl.server.callback.handler.class=a.Handler", "a.Handler"),
    ] {
        for (command, code) in [("start", 78), ("doctor", 1)] {
            let told = printed(folder.path(), &format!("{command} --config node.properties --set {set}"), code);
            assert!(told.contains(reason) && told.contains("CLIENTS") && !told.contains("canary"), "{told}");
        }
    }
    printed(folder.path(), "format --config node.properties --add-scram SCRAM-SHA-256=[name=a]", 78);
    assert!(!folder.path().join("data/namespace").exists());
}

#[test]
fn a_service_manager_may_try_again_only_if_a_file_is_missing() {
    let folder = tempfile::tempdir().unwrap();
    configure(folder.path());
    let provider = |class| {
        format!(
            "config.providers.env.class=org.apache.kafka.common.config.provider.{class} --set ssl.key.password=${{env:late:key}}"
        )
    };
    let store = "remote.log.storage.system.enable=true --set tier.store=s3://b --set tier.endpoint=http://127.0.0.1:1";
    for (set, code) in [
        ("ssl.keystore.location=late", 75),
        ("ssl.truststore.location=late", 75),
        (&provider("FileConfigProvider"), 75),
        (&provider("DirectoryConfigProvider"), 75),
        (&format!("{store} --set tier.credentials_file=late"), 75),
        ("ssl.keystore.password=wrong", 78),
    ] {
        printed(folder.path(), &format!("start --config node.properties --expect-late-files --set {set}"), code);
    }
    fs::remove_file(folder.path().join("jaas.conf")).unwrap();
    printed(folder.path(), "start --config node.properties --expect-late-files", 75);
}

#[test]
fn start_and_doctor_name_an_expired_certificate() {
    let folder = tempfile::tempdir().unwrap();
    configure(folder.path());
    let options = format!("--config node.properties --set ssl.keystore.location={}", tls_file("expired.pem"));
    // The mechanism ends the start after its warnings.
    for (command, code) in [("start --set sasl.enabled.mechanisms=GSSAPI", 78), ("doctor", 0)] {
        let told = printed(folder.path(), &format!("{command} {options}"), code);
        assert!(told.contains("\"CN=expired\" in the key store has expired at 2021-01-01"), "{told}");
    }
}

#[test]
fn files_that_others_can_read_keep_their_mode_and_get_a_warning() {
    // Everybody may enter the folders above this one.
    let scratch = tempfile::tempdir_in("/tmp").unwrap();
    let folder = scratch.path();
    let open = |name: &str| fs::set_permissions(folder.join(name), Permissions::from_mode(0o755)).unwrap();
    configure(folder);
    printed(folder, "format --config node.properties", 0);
    ["", "node.properties", "jaas.conf", "data/namespace"].into_iter().for_each(open);
    let named = |text: String| {
        let warning = text.lines().find(|line| line.contains("chmod go=")).expect(&text);
        ["node.properties", "jaas.conf", "data/namespace", "data/controlplane"].map(|name| warning.contains(name))
    };
    assert_eq!(named(printed(folder, "doctor --config node.properties", 0)), [true, true, false, false]);
    open("data");
    let mut node = Running::spawn(pollux(folder, "start --config node.properties"), 0, 0);
    assert_eq!(
        named(until("the start", || Some(node.log()).filter(|log| log.contains(" ready")))),
        [true, true, true, false]
    );
    node.stop();
    assert_eq!(folder.join("data/namespace").metadata().unwrap().permissions().mode() & 0o777, 0o755);
}

#[test]
fn temporary_nodes_stay_secured_and_are_audited_without_a_log() {
    for (nodes, audit) in [(1, "audit"), (3, "audit/node-1")] {
        let folder = tempfile::tempdir().unwrap();
        configure(folder.path());
        let line =
            format!("start --ephemeral --nodes {nodes} --config node.properties --set audit_log=audit {ADD_ADMIN}");
        let mut command = pollux(folder.path(), &line);
        command.env("POLLUX_LOG", "off");
        let mut cluster = Running::spawn(command, 0, 0);
        let first = until("the address", || cluster.log().split(['"', ',']).nth(3)?.parse().ok());
        assert!(log_in(first, PASSWORD).is_some());
        assert!(log_in(first, "wrong").is_none());
        cluster.stop();
        assert_eq!(cluster.log().lines().count(), 1);
        let lines = fs::read_to_string(folder.path().join(audit).join("dataplane.jsonl")).unwrap();
        // The probes of other nodes may log in at any time.
        let mut entries = lines.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        let failed = entries.find(|entry| entry["event"] == "failed_login");
        assert!(failed.is_some_and(|entry| entry["node"] == 1 && entry["time"].is_string()), "{lines}");
    }
}
