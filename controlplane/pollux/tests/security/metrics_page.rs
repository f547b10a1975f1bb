//! What the port for metrics, which has no login, shows of a secured node.

use super::{ADD_ADMIN, PASSWORD, configure, log_in, pollux, printed};
use crate::common::records::create_topic;
use crate::common::{Running, ports, until};
use harness::secured_run::tls_file;

#[test]
fn topics_and_groups_are_named_only_with_consent() {
    let scratch = tempfile::tempdir().unwrap();
    let folder = scratch.path();
    configure(folder);
    std::fs::write(folder.join("password"), PASSWORD).unwrap();
    let start = |set: &str| {
        let (port, metrics) = ports();
        let line = format!("start --config node.properties {ADD_ADMIN} --listen {port} --set metrics={metrics} {set}");
        Running::spawn(pollux(folder, &line), port, metrics).ready()
    };
    let mut node = start("--set metrics_names=true --set offsets.topic.num.partitions=1");
    let login = format!(
        "-b {} --tls-ca {} -u admin --password-file password --sasl-mechanism SCRAM-SHA-256",
        node.address(),
        tls_file("ca.pem")
    );
    create_topic(&mut log_in(node.address(), PASSWORD).unwrap(), "merger", 1);
    printed(folder, &format!("group seek layoffs --to start --topic merger --create {login}"), 0);
    until("the lag", || node.metrics().contains(r#"{group="layoffs",topic="merger"}"#).then_some(()));
    node.stop();

    let node = start("--set offsets.topic.num.partitions=1");
    let page =
        until("the reading of the topics", || Some(node.metrics()).filter(|it| it.contains("\npollux_producer_ids ")));
    assert_eq!(page.lines().find(|line| line.contains("topic=") || line.contains("group=")), None);
    assert!(page.contains("\npollux_topics_omitted 2\n"), "{page}");
}
