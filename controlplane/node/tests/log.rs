//! What the control plane writes to the log at the default level.

use crate::common::World;
use link::ToControlPlane;
use pollux_node::ControlPlaneEvent;
use settings::{Catalog, Scope};
use std::cell::RefCell;
use std::sync::Once;
use std::time::Duration;
use wire::messages::create_partitions_request::CreatePartitionsTopic;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::*;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SET: i8 = 0;

thread_local! {
    static LOG: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

struct ThreadLog;

impl std::io::Write for ThreadLog {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        LOG.with_borrow_mut(|log| log.write(bytes))
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// The lines that this thread logs during `work`, without those of the audit log.
pub fn logged<T>(work: impl FnOnce() -> T) -> Vec<String> {
    logged_and_audited(work).into_iter().filter(|line| !line.contains(" INFO audit: ")).collect()
}

pub fn logged_and_audited<T>(work: impl FnOnce() -> T) -> Vec<String> {
    static START: Once = Once::new();
    START.call_once(|| tracing_subscriber::fmt().with_writer(|| ThreadLog).with_ansi(false).init());
    LOG.take();
    work();
    String::from_utf8(LOG.take()).unwrap().lines().map(str::to_owned).collect()
}

fn assert_warns(lines: &[String], parts: &[&str]) {
    assert_eq!(lines.len(), 1, "{lines:?}");
    for part in parts.iter().chain(&["WARN"]) {
        assert!(lines[0].contains(part), "{part} is not in {lines:?}");
    }
}

fn creation(names: &[&str], setting: &str, value: &str) -> CreateTopicsRequest {
    let config = CreatableTopicConfig { name: setting.into(), value: Some(value.into()), ..Default::default() };
    let topic = |name: &&str| CreatableTopic {
        name: (*name).into(),
        num_partitions: 2,
        replication_factor: 1,
        configs: vec![config.clone()],
        ..Default::default()
    };
    CreateTopicsRequest { topics: names.iter().map(topic).collect(), timeout_ms: 1000, ..Default::default() }
}

pub fn change(resource_type: i8, name: &str, config: AlterableConfig) -> IncrementalAlterConfigsRequest {
    let resource =
        AlterConfigsResource { resource_type, resource_name: name.into(), configs: vec![config], ..Default::default() };
    IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() }
}

pub fn setting(name: &str, config_operation: i8, value: &str) -> AlterableConfig {
    AlterableConfig { name: name.into(), config_operation, value: Some(value.into()), ..Default::default() }
}

fn use_topic(world: &mut World, name: &str) {
    world.event(ControlPlaneEvent::Message(ToControlPlane::AutoCreateTopics {
        topics: vec![name.to_owned()],
        principal: "User:ANONYMOUS".into(),
        token_authenticated: false,
        client_id: None,
        client_host: "/127.0.0.1".into(),
    }));
    world.settle();
}

#[test]
fn a_first_start_logs_nothing_and_a_recovery_is_told() {
    assert_eq!(logged(World::served), [""; 0]);
    let mut world = World::served();
    let lines = logged(|| {
        let plane = world.disconnect();
        world.connect(plane.reconnected());
        world.settle();
    });
    assert!(lines.iter().any(|line| line.contains("the data plane has connected again")), "{lines:?}");
}

#[test]
fn each_kind_of_refusal_is_a_warning_with_its_reason() {
    let mut world = World::served();
    let lines = logged(|| world.ask(7, &creation(&["t"], "no.such", "1")));
    assert_warns(&lines, &["refused to create a topic", r#"name="t""#, "INVALID_CONFIG", "no.such", "127.0.0.1"]);
    let lines =
        logged(|| world.ask(7, &CreateTopicsRequest { timeout_ms: 0, ..creation(&["t"], "retention.ms", "1") }));
    assert_warns(&lines, &["REQUEST_TIMED_OUT"]);
    assert_eq!(world.ask(7, &creation(&["t"], "retention.ms", "1")).topics[0].error_code, 0);

    let topics = vec![CreatePartitionsTopic { name: "t".into(), count: 1, assignments: None, ..Default::default() }];
    let lines = logged(|| world.ask(3, &CreatePartitionsRequest { topics, timeout_ms: 1000, ..Default::default() }));
    assert_warns(&lines, &["refused to add partitions", "INVALID_PARTITIONS", "reason="]);

    let lines = logged(|| world.ask(1, &change(TOPIC, "t", setting("retention.ms", SET, "soon"))));
    assert_warns(&lines, &["refused to change settings", r#"resource="topic""#, "retention.ms", "soon"]);
    // The broker refuses these before the controller sees them: alone, and beside a change that succeeds.
    let lines = logged(|| world.ask(1, &change(BROKER, "1", setting("node.id", SET, "2"))));
    assert_warns(&lines, &[r#"resource="broker""#, "node.id"]);
    let mut mixed = change(BROKER, "9", setting("log.retention.ms", SET, "5"));
    mixed.resources.extend(change(TOPIC, "t", setting("retention.ms", SET, "5")).resources);
    assert_warns(&logged(|| world.ask(1, &mixed)), &["Unexpected broker id"]);

    let resource_name = "missing".into();
    let resource =
        alter_configs_request::AlterConfigsResource { resource_type: TOPIC, resource_name, ..Default::default() };
    let lines = logged(|| world.ask(2, &AlterConfigsRequest { resources: vec![resource], ..Default::default() }));
    assert_warns(&lines, &["refused to change settings", "UNKNOWN_TOPIC_OR_PARTITION"]);

    assert_warns(&logged(|| use_topic(&mut world, "..")), &["could not be created on use", "INVALID_TOPIC"]);
}

#[test]
fn routine_refusals_are_no_warnings() {
    let mut world = World::served();
    let lines = logged(|| {
        world.ask(7, &creation(&["t"], "retention.ms", "1"));
        let again = world.ask(7, &creation(&["t"], "retention.ms", "1"));
        let topic = world.ask(7, &CreateTopicsRequest { validate_only: true, ..creation(&["u"], "no.such", "1") });
        let request = change(BROKER, "1", setting("node.id", SET, "2"));
        let broker = world.ask(1, &IncrementalAlterConfigsRequest { validate_only: true, ..request });
        assert!(![again.topics[0].error_code, topic.topics[0].error_code, broker.responses[0].error_code].contains(&0));
    });
    assert_eq!(lines, [""; 0]);
}

#[test]
fn a_client_cannot_flood_the_log_or_forge_a_line() {
    let options = crate::common::options(&["offsets.topic.replication.factor=3"]);
    let mut world = World::start(options, crate::common::formatted(), base::Now::default()).unwrap();
    world.connect(crate::common::plane::Plane::new(1));
    world.settle();
    let forged = format!("\nERROR forged\r\u{1b}[2J{}", "é".repeat(10_000));
    for request in [creation(&[&forged], "retention.ms", "1"), creation(&["t"], &forged, "1")] {
        let lines = logged(|| [world.ask(7, &request), world.ask(7, &request)]);
        assert_warns(&lines, &[r"\nERROR forged"]);
        assert!(lines[0].len() < 2000 && !lines[0].contains(char::is_control), "{lines:?}");
    }

    let names: Vec<String> = (0..1000).map(|number| format!("t{number}")).collect();
    let many = creation(&names.iter().map(String::as_str).collect::<Vec<_>>(), "no.such", "1");
    let lines = logged(|| [world.ask(7, &many), world.ask(7, &many)]);
    assert_eq!(lines.len(), 98 + 1);
    assert!(lines[98].contains("more than 100"), "{}", lines[98]);
    let lines = logged(|| (0..3).for_each(|_| use_topic(&mut world, "__consumer_offsets")));
    assert_warns(&lines, &["__consumer_offsets", "INVALID_REPLICATION_FACTOR"]);

    world.pass(Duration::from_secs(60));
    assert_warns(&logged(|| world.ask(7, &creation(&["t999"], "no.such", "1"))), &["t999"]);
}

#[test]
fn no_refusal_quotes_a_password() {
    const SECRET: &str = "hunter2";
    let passwords = Catalog::get().settings(Scope::Broker).iter().filter(|setting| setting.kind.is_sensitive());
    let names = passwords.map(|setting| setting.name).chain(["plugin.password"]);
    let mut world = World::served();
    world.ask(7, &creation(&["t"], "retention.ms", "1"));
    for name in names.flat_map(|name| [name.to_owned(), format!("listener.name.plaintext.{name}")]) {
        let lines = logged(|| {
            world.ask(7, &creation(&["u"], &name, SECRET));
            for (resource_type, resource) in [(BROKER, "1"), (BROKER, ""), (TOPIC, "t"), (16, "metrics"), (32, "group")]
            {
                for operation in 0..4 {
                    world.ask(1, &change(resource_type, resource, setting(&name, operation, SECRET)));
                }
            }
        });
        assert!(!lines.is_empty() && !lines.concat().contains(SECRET), "{lines:?}");
        world.pass(Duration::from_secs(60));
    }
}

#[test]
fn a_lost_link_is_a_warning_only_before_a_stop() {
    let mut world = World::served();
    assert_warns(&logged(|| world.disconnect()), &["lost the connection to the data plane"]);
    let mut world = World::served();
    world.event(ControlPlaneEvent::Stop);
    let lines = logged(|| world.disconnect());
    assert!(lines.iter().all(|line| !line.contains("WARN")), "{lines:?}");
}
