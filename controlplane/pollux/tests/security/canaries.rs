//! Gives a node secrets in every way, and looks for them in all that it shows or stores.

use super::{ADD_ADMIN, PASSWORD, SCRAM, configure, log_in, pollux, printed};
use crate::common::records::create_topic;
use crate::common::{Running, ports};
use perf::client::Connection;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

const BROKER_RESOURCE: i8 = 4;
/// A part of each secret, also as Rust prints a list of bytes.
const CANARIES: [&str; 3] = ["canary", "store-secret", "99, 97, 110, 97, 114, 121"];

#[track_caller]
pub(super) fn assert_clean(text: &str) {
    assert!(!text.is_empty());
    assert_eq!(text.lines().find(|line| CANARIES.iter().any(|canary| line.contains(canary))), None);
}

pub(super) fn tree(path: &Path) -> Vec<PathBuf> {
    let below = fs::read_dir(path).into_iter().flatten().flat_map(|entry| tree(&entry.unwrap().path()));
    below.chain([path.to_owned()]).collect()
}

fn assert_private(root: &Path) {
    for path in tree(root) {
        // A running node may have renamed a file meanwhile.
        assert_eq!(path.metadata().map_or(0, |found| found.mode() & 0o077), 0, "{path:?}");
    }
}

/// Returns whether the node has accepted the setting.
fn set_dynamic(admin: &mut Connection, name: &str, value: &str) -> bool {
    let configs = vec![AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() }];
    let resource = AlterConfigsResource {
        resource_type: BROKER_RESOURCE,
        resource_name: "1".into(),
        configs,
        ..Default::default()
    };
    let response = admin.call(1, &IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() });
    assert_clean(&format!("{response:?}"));
    response.unwrap().responses[0].error_code == 0
}

pub(super) fn change_and_describe(admin: &mut Connection) {
    let jaas = "listener.name.clients.scram-sha-256.sasl.jaas.config";
    let password = "listener.name.clients.ssl.truststore.password";
    assert!(set_dynamic(admin, password, "canary-dynamic"));
    assert!(set_dynamic(admin, "some.plugin.password", "canary-unknown"));
    assert!(!set_dynamic(admin, jaas, &format!("{SCRAM} password \"canary-malformed\";")));
    assert!(!set_dynamic(admin, "listener.name.clients.ssl.keystore.password", "canary-wrong"));
    assert!(!set_dynamic(admin, "ssl.protocol", "${env:ADMIN_PASSWORD}"));
    let resources = vec![DescribeConfigsResource {
        resource_type: BROKER_RESOURCE,
        resource_name: "1".into(),
        configuration_keys: None,
        ..Default::default()
    }];
    let request = DescribeConfigsRequest { resources, include_synonyms: true, ..Default::default() };
    let described = format!("{:#?}", admin.call(4, &request).unwrap());
    assert!(described.contains(password));
    assert_clean(&described);
}

#[test]
fn no_secret_is_shown_and_all_files_are_private() {
    let scratch = tempfile::tempdir().unwrap();
    let folder = scratch.path();
    let data = folder.join("data");
    configure(folder);
    let options = "--config node.properties --set delegation.token.secret.key=canary-on-the-command-line";
    assert_clean(&printed(folder, &format!("format {options} {ADD_ADMIN}"), 0));
    assert_clean(&printed(folder, &format!("doctor {options}"), 0));
    assert_clean(&printed(folder, "start ssl.key.password=canary-without-set", 2));
    let (port, metrics) = ports();
    let mut command = pollux(folder, &format!("start {options} {ADD_ADMIN} --listen {port} --set metrics={metrics}"));
    command.env("POLLUX_LOG", "trace");
    let mut node = Running::spawn(command, port, metrics).ready();

    assert!(log_in(node.address(), "canary-mistyped").is_none());
    let mut admin = log_in(node.address(), PASSWORD).unwrap();
    change_and_describe(&mut admin);
    create_topic(&mut admin, "t", 1);
    for pid in [node.process.id(), node.part("dataplane").unwrap(), node.part("controlplane").unwrap()] {
        assert_clean(&fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap());
    }
    let page = node.metrics();
    assert!(page.contains(r#"_expiry_timestamp_seconds{listener="CLIENTS",store="key",subject="CN=node,O=Pollux","#));
    assert_clean(&page);
    assert_private(&data);
    node.stop();

    assert!(node.log().contains("--add-scram is ignored"));
    assert_clean(&node.log());
    for line in ["dump data roots", "dump data lane=0", "dump data partitions", "export data t-0 data/exported"] {
        assert_clean(&printed(folder, line, 0));
    }
    assert_private(&data);
    // As in Kafka, dynamic settings are in the metadata log.
    let found = Command::new("grep").args(["-rlFz", "-e", CANARIES[0], "-e", CANARIES[1]]).arg(&data).output().unwrap();
    let found = String::from_utf8(found.stdout).unwrap();
    assert!(!found.is_empty() && found.lines().all(|file| file.contains("__cluster_metadata-0")), "{found}");
}
