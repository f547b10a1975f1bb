//! Configurations as people have them: files in both formats, and variables.

use settings::{ConfigFile, ConfigSources, Cores, Durability, NodeConfig, Value};

fn file(name: &str, text: &str) -> NodeConfig {
    NodeConfig::read(name, text, &[]).unwrap_or_else(|error| panic!("{text}\n{error}"))
}

fn refusal(name: &str, text: &str) -> String {
    NodeConfig::read(name, text, &[]).unwrap_err().reason
}

/// The sources for `--env` and variables in the form `NAME=VALUE`.
pub(crate) fn environment(variables: &[&str]) -> ConfigSources<'static> {
    let pairs = variables.iter().map(|variable| variable.split_once('=').unwrap());
    let variables = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    ConfigSources { variables, uses_variables: true, ..ConfigSources::default() }
}

fn integer(config: &NodeConfig, name: &str) -> i64 {
    config.broker.value(name).and_then(Value::as_integer).unwrap()
}

fn addresses(listeners: &[settings::Listener]) -> Vec<String> {
    listeners.iter().map(|listener| format!("{}:{}", listener.host, listener.port)).collect()
}

#[test]
fn a_properties_file_has_settings_of_kafka_and_of_pollux() {
    let text = "! comment\nnode.id : 4\nnum.partitions=9\nlisteners PLAINTEXT\\://\\:1,\\\n  CONTROLLER://:2\n\
                num.partitions = 3 \ndurability=cache\ndata.size=1GiB\ncores=[0]\nlog.cleanup.policy=\n";
    for name in ["server.properties", "kafka.conf"] {
        let config = file(name, text);
        assert_eq!(config.node.id, 4);
        assert_eq!(integer(&config, "num.partitions"), 3);
        assert_eq!(addresses(&config.listeners), [":1", ":2"]);
        assert_eq!(config.data.durability, Durability::Cache);
        assert_eq!(config.data.size, Some(1 << 30));
        assert_eq!(config.node.cores, Cores::Cpus(vec![0]));
        assert!(config.warnings.is_empty(), "{:?}", config.warnings);
    }
}

#[test]
fn unknown_properties_give_warnings() {
    let config = file("s.properties", "zookeeper.set.acl=false\nport=1\nnum.partition=2\nsecret.word=hidden\n");
    let expected = [
        "s.properties:1: unknown setting zookeeper.set.acl is ignored; Pollux needs no ZooKeeper",
        "s.properties:2: unknown setting port is ignored; did you mean listeners?",
        "s.properties:3: unknown setting num.partition is ignored; did you mean num.partitions?",
        "s.properties:4: unknown setting secret.word is ignored",
    ];
    assert_eq!(config.warnings, expected);
}

#[test]
fn unknown_protocols_and_authorizers_are_refused_from_every_source() {
    let reason = refusal("s.properties", "listeners=TLS://:1\nauthorizer.class.name=a.B\n");
    assert!(reason.contains("s.properties:1: listener.security.protocol.map has no protocol"), "{reason}");
    assert!(reason.contains("s.properties:2: authorizer.class.name is refused"), "{reason}");
    for variable in ["KAFKA_ADVERTISED_LISTENERS=TLS://a:1", "KAFKA_AUTHORIZER_CLASS_NAME=a.B"] {
        let reason = NodeConfig::from_sources(&environment(&[variable])).unwrap_err().reason;
        assert!(reason.starts_with(variable.split('=').next().unwrap()), "{reason}");
    }
}

#[test]
fn toml_may_have_any_name() {
    for text in
        ["[kafka]\n\"num.partitions\" = 3\n", "kafka.\"num.partitions\" = 3", "kafka = { 'num.partitions' = 3 }"]
    {
        assert_eq!(integer(&file("server.properties", text), "num.partitions"), 3, "{text}");
    }
    assert!(refusal("node.conf", "[node]\nidd = 1\n").contains("did you mean id?"));
    assert!(refusal("compose.yml", "services:\n  broker:\n").contains("has no known setting"));
}

#[test]
fn advertised_listeners_alone_open_all_addresses() {
    assert_eq!(addresses(&file("s.properties", "advertised.listeners=PLAINTEXT://a:1").listeners), [":9092"]);
    let mut sources = environment(&["KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:1", "KAFKA_LISTENERS="]);
    assert_eq!(addresses(&NodeConfig::from_sources(&sources).unwrap().listeners), ["0.0.0.0:1"]);
    sources.file = Some(ConfigFile { name: "f.toml", text: "[network]\nlisten = 2\n" });
    assert_eq!(addresses(&NodeConfig::from_sources(&sources).unwrap().listeners), ["127.0.0.1:2"]);
    let in_toml = file("f.toml", "[kafka]\n\"advertised.listeners\" = \"PLAINTEXT://a:1\"");
    assert_eq!(addresses(&in_toml.listeners), ["127.0.0.1:9092"]);
}

#[test]
fn the_defaults_of_a_container_yield_to_every_source() {
    for (text, variable, expected) in [
        (None, "A=", ":9092 localhost:9092 /var/lib/pollux"),
        (Some("num.partitions=2"), "A=", ":9092 localhost:9092 /var/lib/pollux"),
        (Some("listeners=PLAINTEXT://a:1\nlog.dir=/b"), "A=", "a:1 a:1 /b"),
        (None, "KAFKA_LISTENERS=PLAINTEXT://a:1", "a:1 a:1 /var/lib/pollux"),
        (None, "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:1", "0.0.0.0:1 a:1 /var/lib/pollux"),
        (None, "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:1,2@b:1", ":9092 :9092 /var/lib/pollux"),
        (None, "KAFKA_LOG_DIRS=/b", ":9092 localhost:9092 /b"),
    ] {
        let file = text.map(|text| ConfigFile { name: "s.properties", text });
        let sources = ConfigSources { file, is_container: true, ..environment(&[variable]) };
        let NodeConfig { listeners, advertised, data, .. } = NodeConfig::from_sources(&sources).unwrap();
        let found = format!("{} {} {}", addresses(&listeners)[0], addresses(&advertised)[0], data.directory.display());
        assert_eq!(found, expected, "{text:?} {variable}");
    }
}

#[test]
fn variables_override_the_file_and_the_command_line_overrides_both() {
    let overrides = ["num.io.threads=3".to_owned()];
    let sources = ConfigSources {
        file: Some(ConfigFile { name: "s.properties", text: "broker.id=1\nnum.io.threads=1\nnum.partitions=1" }),
        overrides: &overrides,
        ..environment(&["KAFKA_NODE_ID=2", "KAFKA_NUM_IO_THREADS=2"])
    };
    let config = NodeConfig::from_sources(&sources).unwrap();
    assert_eq!(["num.partitions", "node.id", "num.io.threads"].map(|name| integer(&config, name)), [1, 2, 3]);
}

#[test]
fn variables_are_named_as_in_the_image() {
    let sources = environment(&["KAFKA_LISTENER_NAME_A__B___C_MAX_CONNECTIONS=5", "KAFKA_BROKER_RACK=\"r 1\""]);
    let config = NodeConfig::from_sources(&sources).unwrap();
    assert_eq!(config.broker.listener_integer("A_B-C", "max.connections"), Some(5));
    assert_eq!(config.broker.text("broker.rack"), Some("r 1"));
}

#[test]
fn only_variables_that_are_meant_as_settings_give_warnings() {
    let mut sources = environment(&[
        "KAFKA_HEAP_OPTS=-Xmx1G",
        "KAFKA_JMX_PORT=9101",
        "KAFKA_LOG4J_ROOT_LOGLEVEL=WARN",
        "KAFKA_PORT=tcp://10.0.0.1:9092",
        "KAFKA_PORT_9092_TCP_PROTO=tcp",
        "KAFKA_HEADLESS_SERVICE_HOST=10.0.0.1",
        "KAFKA_SERVICE_PORT_CLIENTS=9092",
        "NUM_PARTITIONS=2",
        "KAFKA_NUM_PARTITION=2",
        "KAFKA_NODE_ID=2",
        "KAFKA_SSL_KEY_PASSWORD=hidden",
    ]);
    let warning = "KAFKA_NUM_PARTITION: unknown setting num.partition is ignored; did you mean num.partitions?";
    assert_eq!(NodeConfig::from_sources(&sources).unwrap().warnings, [warning]);
    sources.uses_variables = false;
    let config = NodeConfig::from_sources(&sources).unwrap();
    assert_eq!(config.node.id, 1);
    assert_eq!(config.warnings.len(), 1);
    assert!(config.warnings[0].ends_with("--env uses them: KAFKA_NODE_ID, KAFKA_SSL_KEY_PASSWORD"));
}

#[test]
fn a_cluster_id_is_any_text_and_counts_as_it_is_written() {
    let read = |variable: &str| NodeConfig::from_sources(&environment(&[variable])).map(|it| it.node.cluster_id);
    for (written, refused) in [
        ("abcdefghijklmnopqrstuv", "abcdefghijklmnopqrstug"),
        ("q1Sh-9_ISia_zwGINzRvyQ==", "q1Sh-9_ISia_zwGINzRvyQ"),
        ("shop-events", "AAECAwQFBgcICQoLDA0ODw"),
    ] {
        let id = read(&format!("CLUSTER_ID={written}")).unwrap().unwrap();
        assert_eq!(id.text(), written);
        assert!(id.allows(written) && !id.allows(refused), "{written}");
    }
    let quoted = read("KAFKA_KRAFT_CLUSTER_ID='a b'").unwrap().unwrap();
    assert!(quoted.text() == "a b" && quoted.allows("'a b'"), "a cluster of Kafka's image has the quotes in its id");
    assert_eq!(read("CLUSTER_ID="), Ok(None));
    for wrong in ["a\nb", &"a".repeat(1001)] {
        assert!(read(&format!("CLUSTER_ID={wrong}")).unwrap_err().reason.contains("1 to 1000 bytes"));
    }
}

#[test]
fn a_broker_of_a_cluster_with_zookeeper_learns_that_it_runs_alone() {
    let config = NodeConfig::from_sources(&environment(&["KAFKA_BROKER_ID=2", "KAFKA_ZOOKEEPER_CONNECT=z:1"])).unwrap();
    assert!(config.warnings[0].contains("runs alone") && config.warnings[0].contains("To join others"));
}

#[test]
fn more_replicas_than_nodes_give_a_warning_and_are_no_default() {
    for name in [
        "offsets.topic.replication.factor",
        "transaction.state.log.replication.factor",
        "transaction.state.log.min.isr",
        "share.coordinator.state.topic.replication.factor",
        "share.coordinator.state.topic.min.isr",
        "default.replication.factor",
        "min.insync.replicas",
    ] {
        assert_eq!(integer(&file("f.toml", ""), name), 1, "{name}");
        let config = file("s.properties", &format!("{name}=2"));
        assert_eq!(integer(&config, name), 2);
        assert!(config.warnings[0].starts_with(&format!("s.properties:1: {name} is 2, but the cluster has 1 node")));
    }
}

#[test]
fn spellings_with_one_meaning_are_accepted() {
    for (typed, usual) in [
        ("[data]\nsize = \"1.5GiB\"", "[data]\nsize = 1610612736"),
        ("[data]\nsize = 10 GB # bare", "[data]\nsize = 10_000_000_000"),
        ("[data]\nsize = \"Auto\"\ndevice = \"AUTO\"\ndurability = \"FLUSH\"", ""),
        ("[data]\ndurability = cache\ndirectory = /a/b", "[data]\ndurability = \"cache\"\ndirectory = \"/a/b\""),
        ("[network]\nlisten = 7", "[network]\nlisten = \"127.0.0.1:7\""),
        ("[network]\nlisten = 127.0.0.1:7", "[network]\nlisten = \"7\""),
        ("[node]\nid = \"2\"\ncores = \"3\"\nmetrics = 8", "[node]\nid = 2\ncores = 3\nmetrics = \"127.0.0.1:8\""),
        ("[kafka]\nnum.partitions = 3", "[kafka]\n\"num.partitions\" = 3"),
        ("[kafka]\nlisteners=PLAINTEXT://a:1", "[kafka]\n\"listeners\" = \"PLAINTEXT://a:1\""),
        ("[kafka]\nlog.segment.bytes = \"1gib\"", "[kafka]\n\"log.segment.bytes\" = 1073741824"),
        ("[kafka]\nlog.cleanup.policy = \"Compact\"", "[kafka]\n\"log.cleanup.policy\" = \"compact\""),
        (
            "[kafka]\nmax.connections = 9\nmax.connections.per.ip = 2",
            "[kafka]\n\"max.connections\" = 9\n\"max.connections.per.ip\" = 2",
        ),
    ] {
        assert_eq!(format!("{:?}", file("f.toml", typed)), format!("{:?}", file("f.toml", usual)), "{typed}");
    }
}

#[test]
fn a_misplaced_or_unknown_key_gets_advice() {
    for (text, reason) in [
        ("[node]\ndurability = \"cache\"", "f.toml:2: durability belongs in [data]"),
        ("[kafka]\nsize = 1", "f.toml:2: size belongs in [data]"),
        ("[data]\nlog.dirs = \"a\"", "f.toml:2: log.dirs belongs in [kafka]"),
        ("[network]\nmtu = 1500", "f.toml:2: mtu belongs in a [[port]]"),
        ("listen = 1", "f.toml:1: listen belongs in [network]"),
        ("num.partitions = 1", "f.toml:1: num.partitions belongs in [kafka]"),
        ("[nod]\nid = 1", "f.toml:2: there is no table [nod]; id belongs in [node]"),
        ("[node]\nidd = 2", "f.toml:2: unknown setting idd; did you mean id?"),
        ("[kafka]\nnum.partition = 2", "f.toml:2: unknown setting num.partition; did you mean num.partitions?"),
    ] {
        assert_eq!(refusal("f.toml", text), reason);
    }
}

#[test]
fn all_errors_are_reported_at_once_with_their_lines() {
    let lines = |name: &str, text: &str| -> Vec<usize> {
        let reason = refusal(name, text);
        reason.lines().skip(1).map(|line| line.split(':').nth(1).unwrap().parse().expect(&reason)).collect()
    };
    let toml = "[node]\ncores = 0\nidd = 1\n[data]\nsize = \"10G\"\nio = \"open\nsync = \"x\"\n[kafka]\nnum.partitions = 0\n\
                log.roll.hours = 0\nlog.cleaner.threads = 0\nlisteners = \"TLS://:1\"\n";
    assert_eq!(lines("f.toml", toml), [2, 3, 5, 6, 7, 9, 10, 11, 12]);
    let properties = "node.id=x\nbroker.rack=\\u\nnum.partitions=1\nlog.retention.ms=0\nqueued.max.request.bytes=1\n";
    assert_eq!(lines("s.properties", properties), [1, 2, 4, 5]);
    assert_eq!(lines("s.properties", "broker.id=5\ncores=0\nio=x\n"), [2, 3]);
    assert_eq!(lines("s.properties", "broker.id=-1\nnum.partitions=0\n"), [1, 2]);
    assert_eq!(lines("f.toml", "[[port]]\nname = \"a\"\ndevice = 1\naddresses = 2\nmtu = 3\n"), [3, 4, 5]);
}

#[test]
fn a_cleaner_without_threads_is_explained() {
    let reason = refusal("s.properties", "log.cleaner.threads=0");
    assert!(reason.starts_with("s.properties:1: log.cleaner.threads must be at least 1"), "{reason}");
}

#[test]
fn a_stray_header_and_a_single_role_give_warnings() {
    let config = file("server.properties", "num.partitions: 3\n[foo]\nprocess.roles=controller\n");
    assert_eq!(integer(&config, "num.partitions"), 3);
    let warnings = format!("{:?}", config.warnings);
    assert!(warnings.contains("[foo]") && warnings.contains("both broker and controller"), "{warnings}");
}
