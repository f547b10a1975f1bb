//! Which configurations describe a lone node and which a member of a cluster, and the rules for members.

use settings::{ConfigError, ConfigSources, HostPaths, NodeConfig, PathContents};

const VOTERS: &str = "controller.quorum.voters=1@a:9093,2@b:9093,3@[fd00::3]:9093";

/// Reads settings that are separated by spaces.
fn read_on(host: HostPaths<'_>, set: &str) -> Result<NodeConfig, ConfigError> {
    let overrides: Vec<String> = set.split_whitespace().map(str::to_owned).collect();
    NodeConfig::from_sources(&ConfigSources { overrides: &overrides, host, ..ConfigSources::default() })
}

fn read(set: &str) -> NodeConfig {
    read_on(HostPaths::default(), set).unwrap_or_else(|error| panic!("{set}: {error}"))
}

#[test]
fn a_node_whose_quorum_names_only_itself_is_alone() {
    for set in [
        "",
        "process.roles=broker",
        "process.roles=controller",
        "controller.quorum.voters=1@any-name:29093",
        "controller.quorum.bootstrap.servers=localhost:9093",
        "controller.quorum.bootstrap.servers=kafka:9093 advertised.listeners=PLAINTEXT://kafka:9092",
    ] {
        let broker = read(set).broker;
        let cluster = broker.cluster();
        assert!(!cluster.has_peers && cluster.is_broker && cluster.is_controller, "{set}");
        assert_eq!(cluster.controller_listeners, [], "{set}");
        assert_eq!(broker.typed().offsets_topic_replication_factor, 1, "{set}");
    }
}

#[test]
fn the_internal_topics_of_a_cluster_have_three_replicas() {
    for set in [
        VOTERS,
        "process.roles=broker controller.quorum.bootstrap.servers=localhost:9093",
        "listeners=PLAINTEXT://a:1,CONTROLLER://:2 controller.quorum.bootstrap.servers=b:2",
    ] {
        let broker = read(set).broker;
        assert!(broker.cluster().has_peers, "{set}");
        assert_eq!(broker.typed().offsets_topic_replication_factor, 3);
        assert_eq!(broker.typed().transaction_state_log_replication_factor, 3);
        assert_eq!(broker.typed().transaction_state_log_min_isr, 2);
    }
}

#[test]
fn a_voter_listens_on_its_address_unless_listeners_is_set() {
    let config = read(&format!("{VOTERS} id=3 listen=c:9092 min.insync.replicas=2"));
    assert_eq!(config.broker.list("listeners"), ["PLAINTEXT://c:9092", "CONTROLLER://[fd00::3]:9093"]);
    assert_eq!(config.warnings, [""; 0]);
    assert_eq!(read(&format!("{VOTERS} process.roles=controller")).broker.list("listeners"), ["CONTROLLER://a:9093"]);
    let cluster = read(&format!("{VOTERS} listeners=PLAINTEXT://:1,CONTROLLER://:2")).broker.cluster();
    assert_eq!(cluster.controller_listeners[0].bind.to_string(), ":2");
    assert_eq!(cluster.controller_listeners[0].advertised.to_string(), "a:9093");
    assert!(read(VOTERS).warnings[0].contains("cannot reach this one at 127.0.0.1"));
}

#[test]
fn a_single_voter_may_be_only_a_controller() {
    let config = read("process.roles=controller listeners=CONTROLLER://:2 controller.quorum.voters=1@a:2");
    assert!(!config.broker.cluster().is_broker);
    assert_eq!(config.warnings, [""; 0]);
}

#[test]
fn the_directory_of_a_lone_node_outweighs_the_quorum_settings() {
    let host = HostPaths { contents: |_| PathContents::LoneNodeData, ..HostPaths::default() };
    let config = read_on(host, &format!("{VOTERS} id=9")).unwrap();
    assert!(!config.broker.cluster().has_peers);
    assert_eq!(config.broker.typed().offsets_topic_replication_factor, 1);
    assert!(config.warnings[0].contains("controller.quorum.voters is ignored"), "{:?}", config.warnings);
}

#[test]
fn a_lone_node_that_others_have_joined_is_a_member() {
    let host = || HostPaths { contents: |_| PathContents::JoinedNodeData, ..HostPaths::default() };
    let own = "listeners=PLAINTEXT://a:1,CONTROLLER://a:2 default.replication.factor=3";
    assert_eq!(read_on(host(), own).unwrap().warnings, [""; 0]);
    let config = read_on(host(), &format!("{own} controller.quorum.bootstrap.servers=a:2,b:2")).unwrap();
    assert!(config.broker.cluster().has_peers);
}

#[test]
fn the_unset_replicas_of_a_lone_node_follow_the_number_of_brokers() {
    let lone = read("offsets.topic.replication.factor=1").broker;
    for (brokers, replicas, min_isr) in [(1, 1, 1), (2, 2, 1), (3, 3, 2), (9, 3, 2)] {
        let grown = lone.for_brokers(brokers);
        assert_eq!(grown.typed().offsets_topic_replication_factor, 1);
        assert_eq!(grown.typed().transaction_state_log_replication_factor, replicas);
        assert_eq!(grown.typed().share_state_topic_min_isr, min_isr);
        assert_eq!(i32::from(settings::TierSettings::of(&grown).metadata_topic.replication_factor), replicas);
    }
    assert_eq!(read(VOTERS).broker.for_brokers(2).typed().offsets_topic_replication_factor, 3);
}

#[test]
fn a_member_may_replicate_over_a_port() {
    let port = "port.p.device=tap:p port.p.addresses=['10.0.0.1/24'] listener_ports=PLAINTEXT:p listen=:1";
    assert!(read(&format!("{VOTERS} {port}")).broker.cluster().has_peers);
}

#[test]
fn mistakes_of_a_member_are_refused() {
    let assert_refused = |set: &str, expected: &str| {
        let reason = read_on(HostPaths::default(), set).unwrap_err().reason;
        assert!(reason.contains(expected), "{set}: {reason}");
    };
    for (set, expected) in [
        ("id=4", "lacks node 4"),
        ("process.roles=broker", "has node 1, which is only a broker"),
        ("listeners=PLAINTEXT://a:1", "needs the listener CONTROLLER"),
        ("listeners=PLAINTEXT://a:1,CONTROLLER://a:0", "with a fixed port"),
        ("listeners=PLAINTEXT://a:1,CONTROLLER://a:2 process.roles=controller", "only a broker opens"),
        ("listeners=PLAINTEXT://a:1,CONTROLLER://a:2 process.roles=broker id=4", "only a controller opens"),
        ("process.roles=broker id=4 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:TLS", "TLS is no"),
        ("inter.broker.listener.name=CONTROLLER", "one of: PLAINTEXT"),
        ("inter.broker.listener.name=PLAINTEXT security.inter.broker.protocol=PLAINTEXT", "only one of"),
    ] {
        assert_refused(&format!("{VOTERS} {set}"), expected);
    }
    for (others, expected) in [
        ("1@b:1", "id 1 twice"),
        ("2@b:1,2@c:1", "id 2 twice"),
        ("2@a:1", "a:1 twice"),
        ("-2@b:1", "at least 0"),
        ("2@0.0.0.0:1", "connect"),
    ] {
        assert_refused(&format!("controller.quorum.voters=1@a:1,{others}"), expected);
    }
}
