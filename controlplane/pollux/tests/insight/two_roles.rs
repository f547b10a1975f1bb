//! A broker, and a node that is only a controller: their software, their loggers, and warnings about their settings.

use super::{json, warnings};
use crate::common::{PATIENCE, Running, ports, until};
use harness::process::run;
use harness::secured_run::tls_file;
use perf::client::Connection;
use std::path::Path;
use std::process::Command;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

const LOGGERS: i8 = 8;

fn start(folder: &Path, port: u16, settings: &str) -> Running {
    let metrics = ports().0;
    std::fs::create_dir(folder).unwrap();
    let common = format!("log.dirs=data\nsize=128MiB\nlane_ring=8MiB\nmetrics=127.0.0.1:{metrics}\n");
    std::fs::write(folder.join("node.properties"), common + settings).unwrap();
    let command = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
        command.args(line.split(' ')).args(["--config", "node.properties"]).current_dir(folder);
        command
    };
    let formatted = run(command("format --cluster-id cG9sbHV4LXRlc3QtMDAwMA"), "format", b"", PATIENCE).unwrap();
    assert!(formatted.success, "{formatted:?}");
    Running::spawn(command("start"), port, metrics).ready()
}

/// Returns the error code. A change is a logger, an operation and a level.
fn alter(node: &mut Connection, name: &str, changes: &[(&str, i8, &str)], validate_only: bool) -> i16 {
    let configs = changes.iter().map(|(logger, operation, level)| AlterableConfig {
        name: (*logger).into(),
        config_operation: *operation,
        value: Some((*level).into()),
        ..Default::default()
    });
    let configs = configs.collect();
    let resource =
        AlterConfigsResource { resource_type: LOGGERS, resource_name: name.into(), configs, ..Default::default() };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only, ..Default::default() };
    node.call(1, &request).unwrap().responses[0].error_code
}

/// The level of the root, or the error code.
fn describe(node: &mut Connection, name: &str) -> Result<String, i16> {
    let resource = DescribeConfigsResource {
        resource_type: LOGGERS,
        resource_name: name.into(),
        configuration_keys: Some(vec!["root".into()]),
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let result = node.call(1, &request).unwrap().results.remove(0);
    match &result.configs[..] {
        [root] if root.config_source == 6 => Ok(root.value.as_deref().unwrap().to_owned()),
        _ => Err(result.error_code),
    }
}

fn follows_kafkas_rules(node: &mut Connection, id: &str) {
    for other in ["", "x", "7"] {
        assert_eq!((describe(node, other), alter(node, other, &[], false)), (Err(42), 42), "{other}");
    }
    let valid = ("pollux_node", 0, "WARN");
    for (change, code) in [
        (("no.such.logger", 0, "INFO"), 40),
        (("no.such.logger", 1, ""), 40),
        (("root", 0, "debug"), 40),
        (("root", 0, "OFF"), 40),
        (("root", 1, ""), 42),
        (("root", 2, "INFO"), 42),
        (("root", 3, "INFO"), 42),
        (("root", 9, "INFO"), 42),
    ] {
        assert_eq!(alter(node, id, &[valid, change], false), code, "{change:?}");
    }
    assert_eq!(alter(node, id, &[("root", 0, "ERROR")], true), 0);
    assert_eq!(describe(node, id).as_deref(), Ok("INFO"));
}

#[test]
fn both_roles_tell_their_software_and_change_their_loggers() {
    let folder = tempfile::tempdir().unwrap();
    let (port, controller_port) = ports();
    let quorum = format!(
        "controller.quorum.voters=1@127.0.0.1:{controller_port}\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,OLD:SSL\n"
    );
    let own =
        format!("{quorum}node.id=1\nprocess.roles=controller\nlisteners=CONTROLLER://127.0.0.1:{controller_port}");
    let mut controller = start(&folder.path().join("1"), controller_port, &own);
    // The first controller stores its own min.insync.replicas for the whole cluster.
    let own = format!(
        "{quorum}node.id=2\nprocess.roles=broker\nlisteners=PLAINTEXT://127.0.0.1:{port},OLD://127.0.0.1:{}\n\
         min.insync.replicas=2\nssl.keystore.type=PEM\nssl.keystore.location={}",
        ports().0,
        tls_file("expired.pem")
    );
    let mut broker = start(&folder.path().join("2"), port, &own);

    let nodes = json(&broker, "cluster nodes");
    for node in [&nodes[0], &nodes[1]] {
        assert_eq!([&node["product"], &node["version"]], ["pollux", env!("CARGO_PKG_VERSION")], "{node}");
    }
    let found = warnings(&broker);
    assert!(found.contains("of node 2 on OLD expired at"), "{found}");
    assert!(found.contains("min.insync.replicas=2 in the configuration of node 2 has no effect"), "{found}");
    let is_logged = |line: &str| line.contains("WARN") && line.contains("stored=\"min.insync.replicas=1\"");
    until("the warning in the log", || broker.log().lines().any(is_logged).then_some(()));
    json(&broker, "cluster settings set min.insync.replicas=2");
    assert!(!warnings(&broker).contains("min.insync.replicas"));

    follows_kafkas_rules(&mut controller.client(), "1");
    follows_kafkas_rules(&mut broker.client(), "2");
    let level = json(&broker, "cluster log-level --logger pollux_node")[0]["level"].take();
    assert_eq!(level, "INFO", "a refused request changes nothing");
    json(&broker, "cluster log-level error --node 1");
    assert_eq!(describe(&mut controller.client(), "1").as_deref(), Ok("ERROR"));
    assert_eq!(describe(&mut broker.client(), "2").as_deref(), Ok("INFO"));
    broker.stop();
    controller.stop();
}
