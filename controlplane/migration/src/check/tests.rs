//! The check of a described cluster. The campaign `cluster takeover` has real ones.

use super::source::{OldBroker, OldController, Source};
use super::*;
use admin_client::{ClusterFeature, Health, Node, NodeState, SettingEntry};
use client::Address;

const JAAS: &str = "listener.name.inside.gssapi.sasl.jaas.config";

/// A value of `None` is hidden.
fn entry(name: &str, source: &'static str, value: Option<&str>) -> SettingEntry {
    let value = value.map(str::to_owned);
    SettingEntry { name: name.to_owned(), sensitive: value.is_none(), value, source, fallback: None, read_only: false }
}

fn old_broker(id: i32) -> OldBroker {
    let file = [
        ("node.id", id.to_string()),
        ("broker.rack", format!("rack-{id}")),
        ("listeners", format!("INSIDE://:9092,CONTROLLER://kafka-{id}:9193")),
        ("advertised.listeners", format!("INSIDE://kafka-{id}:19092")),
        ("listener.security.protocol.map", "INSIDE:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned()),
        ("inter.broker.listener.name", "INSIDE".to_owned()),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("log.dirs", "/data/kafka".to_owned()),
    ];
    let mut settings: Vec<SettingEntry> = file.iter().map(|(name, value)| entry(name, "static", Some(value))).collect();
    settings.push(entry(JAAS, "static", None));
    settings.push(entry("ssl.key.password", "default", None));
    settings.push(entry("num.io.threads", "default", Some("8")));
    settings.push(entry("min.insync.replicas", "cluster", Some("2")));
    OldBroker { settings, newest_level: MetadataVersion::LATEST.0 }
}

/// Three healthy nodes of Kafka 4.4, each a broker and a voter.
fn kafka() -> Source {
    let node = |id| Node { id, state: NodeState::Up, broker: true, size_bytes: Some(900), ..Node::default() };
    let voter = |id| (id, Some(Address { host: format!("kafka-{id}"), port: 9193 }));
    let level = MetadataVersion::LATEST.0;
    Source {
        health: Health { nodes: [1, 2, 3].map(node).into(), ..Health::default() },
        voters: [1, 2, 3].map(voter).into(),
        is_quorum_dynamic: true,
        features: vec![ClusterFeature { name: MetadataVersion::FEATURE.into(), level, min_level: 7, max_level: level }],
        brokers: [1, 2, 3].map(|id| (id, old_broker(id))).into(),
        controller: Some(Ok(OldController { id: 1, is_separate: false, settings: old_broker(1).settings })),
        cluster_defaults: Default::default(),
        topics: Default::default(),
        unreadable_topics: 0,
        replicas_max: 3,
    }
}

fn brokers(ids: &[i32]) -> Wishes {
    Wishes { brokers: ids.iter().map(|id| format!("{id}=new-{id}").parse().unwrap()).collect(), ..Wishes::default() }
}

fn set(source: &mut Source, name: &str, origin: &'static str, value: &str) {
    source.brokers.get_mut(&2).unwrap().settings.push(entry(name, origin, Some(value)));
}

#[test]
fn each_new_node_follows_an_old_one() {
    let mut wishes = brokers(&[4, 5, 6, 7]);
    wishes.template.insert(JAAS.to_owned(), r#"Module required principal="kafka/kafka-1@REALM";"#.to_owned());
    wishes.settings.push("5:log.dirs=/a,/b".parse().unwrap());
    let assessment = Assessment::of(&kafka(), wishes);
    assert_eq!(assessment.findings.obstacles, [""; 0]);
    assert_eq!((assessment.size_bytes, assessment.needed_bytes), (2700, 800));
    assert_eq!(
        Vec::from_iter(assessment.nodes.iter().map(|it| (it.model, it.controller))),
        [(1, true), (2, true), (3, true), (1, false)]
    );
    let text = assessment.nodes[1].text();
    let lines: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
    let expected = [
        "advertised.listeners=INSIDE://new-5:19092",
        "broker.rack=rack-2",
        "controller.listener.names=CONTROLLER",
        "controller.quorum.bootstrap.servers=kafka-1:9193,kafka-2:9193,kafka-3:9193,new-4:9193,new-5:9193,new-6:9193",
        "inter.broker.listener.name=INSIDE",
        r#"listener.name.inside.gssapi.sasl.jaas.config=Module required principal="kafka/new-5@REALM";"#,
        "listener.security.protocol.map=INSIDE:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "listeners=INSIDE://:9092,CONTROLLER://new-5:9193",
        "log.dirs=/a,/b",
        "node.id=5",
        "process.roles=broker,controller",
    ];
    assert_eq!(lines, expected);
}

#[test]
fn separate_controllers_take_the_votes() {
    let wishes = Wishes { controllers: vec!["9=ctl".parse().unwrap()], ..brokers(&[4, 5, 6]) };
    let assessment = Assessment::of(&kafka(), wishes);
    assert_eq!(assessment.findings.obstacles, [""; 0]);
    let addresses = Vec::from_iter(assessment.nodes.iter().map(NodeFile::controller_address));
    assert_eq!(addresses, [None, None, None, Some("ctl:9193".to_owned())]);
    assert!(assessment.nodes[3].text().contains("\nlisteners=CONTROLLER://ctl:9193\n"));
}

#[test]
fn a_hidden_value_is_named_and_never_guessed() {
    let assessment = Assessment::of(&kafka(), brokers(&[4, 5, 6]));
    assert_eq!(assessment.nodes[0].missing, [JAAS]);
    assert!(assessment.nodes[0].text().contains(&format!("{JAAS}=FILL_IN\n")));
    assert!(assessment.findings.unseen[0].contains(JAAS));
    assert!(Assessment::of(&kafka(), Wishes::default()).nodes.is_empty());
}

#[test]
fn beside_an_older_kafka_the_nodes_are_brokers_with_its_defaults() {
    let mut source = kafka();
    source.brokers.values_mut().for_each(|broker| broker.newest_level = 21);
    set(&mut source, "log.message.timestamp.after.max.ms", "default", "9223372036854775807");
    let assessment = Assessment::of(&source, brokers(&[4, 5, 6]));
    assert!(assessment.findings.obstacles.is_empty() && assessment.findings.warnings[0].contains("only as a broker"));
    let text = assessment.nodes[1].text();
    assert!(text.contains("process.roles=broker\n") && text.contains("after.max.ms=9223372036854775807\n"), "{text}");
}

#[test]
fn each_obstacle_gives_one_finding() {
    fn topic(source: &mut Source, name: &str, value: &str) {
        for topic in ["a", "b"] {
            source.topics.insert(topic.to_owned(), [(name.to_owned(), value.to_owned())].into());
        }
    }
    type Damage = fn(&mut Source);
    let cases: [(&str, Damage); 12] = [
        ("not healthy: node 3 is down", |it| it.health.problems.push("node 3 is down".to_owned())),
        ("Pollux needs 3.9-IV0", |it| it.features[0].level = 20),
        ("supports up to 33", |it| it.features[0].level = 34),
        ("has a node 4 already", |it| it.health.nodes[0].id = 4),
        ("have 4 replicas", |it| it.replicas_max = 4),
        ("cannot load com.example.Acls", |it| set(it, "authorizer.class.name", "static", "com.example.Acls")),
        ("topic.policy.*", |it| set(it, "create.topic.policy.class.name", "static", "com.example.Policy")),
        ("names AWS_MSK_IAM", |it| set(it, "sasl.enabled.mechanisms", "static", "GSSAPI,AWS_MSK_IAM")),
        ("loads no Java class", |it| {
            set(it, "listener.name.inside.plain.sasl.login.class", "node", "com.example.Ldap")
        }),
        ("topic a, b: max.message.bytes is 200000000", |it| topic(it, "max.message.bytes", "200000000")),
        ("topic a, b: remote.storage.enable is true", |it| topic(it, "remote.storage.enable", "true")),
        ("dynamic broker settings: log.segment.bytes", |it| {
            drop(it.cluster_defaults.insert("log.segment.bytes".into(), "14".into()))
        }),
    ];
    for (expected, damage) in cases {
        let mut source = kafka();
        damage(&mut source);
        let obstacles = Assessment::of(&source, brokers(&[4, 5, 6])).findings.obstacles;
        assert!(matches!(&obstacles[..], [only] if only.contains(expected)), "{expected}: {obstacles:?}");
    }
}

#[test]
fn the_settings_of_single_brokers_are_named() {
    let mut source = kafka();
    set(&mut source, "log.cleaner.threads", "node", "2");
    set(&mut source, "leader.replication.throttled.rate", "node", "1000");
    let assessment = Assessment::of(&source, brokers(&[4, 5, 6]));
    assert!(
        matches!(&assessment.findings.warnings[..], [only] if only.contains("broker 2 has its own dynamic log.cleaner"))
    );
    let text = assessment.nodes[1].text();
    assert!(text.contains("log.cleaner.threads=2\n") && !text.contains("throttled"), "{text}");
}

#[test]
fn nodes_on_one_host_need_their_own_ports() {
    let wishes = Wishes { brokers: ["4=a", "5=b", "6=a"].map(|it| it.parse().unwrap()).into(), ..Wishes::default() };
    let obstacles = Assessment::of(&kafka(), wishes).findings.obstacles;
    assert!(obstacles[0].contains("the nodes 4 and 6 would both listen on a:9092"), "{obstacles:?}");
}

#[test]
fn a_template_has_no_dynamic_secret() {
    let mut source = kafka();
    source.brokers.get_mut(&2).unwrap().settings.push(entry("listener.name.inside.ssl.key.password", "node", None));
    set(&mut source, "log.dir.failure.timeout.ms", "static", "5");
    let mut wishes = brokers(&[4, 5, 6]);
    wishes.template.extend([JAAS, "listener.name.inside.ssl.key.password"].map(|name| (name.into(), "old".into())));
    let file = &Assessment::of(&source, wishes).nodes[1];
    assert_eq!(file.missing, ["listener.name.inside.ssl.key.password"]);
    assert!(file.text().contains("log.dir.failure.timeout.ms=5\n"));
}

#[test]
fn a_principal_of_another_host_and_a_smaller_cluster_are_warnings() {
    let warnings = |principal: &str, ids: &[i32]| {
        let mut wishes = brokers(ids);
        wishes.template.insert(JAAS.to_owned(), format!(r#"Module required principal="{principal}";"#));
        Assessment::of(&kafka(), wishes).findings.warnings.join("\n")
    };
    assert_eq!(warnings("kafka/kafka-1", &[4, 5, 6]), "");
    assert!(warnings("kafka/alias@REALM", &[4, 5, 6]).contains("does not name its host new-4"));
    let smaller = warnings("kafka", &[4, 5]);
    assert!(smaller.contains("2 new brokers would replace 3") && smaller.contains("1 new voters"), "{smaller}");
}

fn with_separate_controller(file: &[(&str, &str)]) -> Source {
    let settings = file.iter().map(|(name, value)| entry(name, "static", Some(value))).collect();
    Source { controller: Some(Ok(OldController { id: 0, is_separate: true, settings })), ..kafka() }
}

fn value<'a>(assessment: &'a Assessment, node: usize, name: &str) -> Option<&'a str> {
    assessment.nodes[node].settings.get(name).map(String::as_str)
}

#[test]
fn the_new_controllers_decide_as_the_old_ones_did() {
    let names = ["delete.topic.enable", "num.partitions", "log.retention.ms", "unclean.leader.election.enable"];
    let mut source =
        with_separate_controller(&[(names[0], "false"), (names[1], "12"), (names[2], "1"), ("node.id", "0")]);
    for broker in source.brokers.values_mut() {
        broker.settings.push(entry(names[3], "static", Some("true")));
        broker.settings.push(entry("default.replication.factor", "static", Some("3")));
    }
    let apart = Assessment::of(&source, Wishes { controllers: vec!["9=ctl".parse().unwrap()], ..brokers(&[4, 5, 6]) });
    assert_eq!(names.map(|name| value(&apart, 3, name)), [Some("false"), Some("12"), Some("1"), None]);
    assert_eq!([0, 3].map(|node| value(&apart, node, "default.replication.factor")), [Some("3"), None]);
    assert_eq!([value(&apart, 3, "node.id"), value(&apart, 0, names[2])], [Some("9"), None]);

    let combined = Assessment::of(&source, brokers(&[4, 5, 6]));
    assert_eq!(names.map(|name| value(&combined, 0, name)), [Some("false"), Some("12"), None, None]);
    let warning = combined.findings.warnings.join("\n");
    assert!(warning.contains("differs from the brokers in default.replication.factor, log.retention.ms,"), "{warning}");

    let source = with_separate_controller(&[("create.topic.policy.class.name", "com.example.Policy")]);
    assert!(Assessment::of(&source, brokers(&[4, 5, 6])).findings.obstacles[0].contains("topic.policy.*"));
}

#[test]
fn controllers_that_cannot_be_asked_need_their_file() {
    let mut source = Source { controller: Some(Err("controller 0: no route".to_owned())), ..kafka() };
    let obstacles = Assessment::of(&source, brokers(&[4, 5, 6])).findings.obstacles;
    assert!(matches!(&obstacles[..], [only] if only.contains("no route); give the file of one")), "{obstacles:?}");
    source.add_controller_file(&[("delete.topic.enable".to_owned(), "false".to_owned())].into());
    let assessment = Assessment::of(&source, brokers(&[4, 5, 6]));
    assert!(assessment.findings.obstacles.is_empty());
    assert_eq!(value(&assessment, 0, "delete.topic.enable"), Some("false"));
}

#[test]
fn several_log_directories_stay_several() {
    let mut source = kafka();
    source.brokers.get_mut(&2).unwrap().settings.retain(|setting| setting.name != "log.dirs");
    set(&mut source, "log.dirs", "static", "/mnt/a,/mnt/b");
    set(&mut source, "metadata.log.dir", "static", "/mnt/meta");
    let assessment = Assessment::of(&source, brokers(&[4, 5, 6]));
    assert_eq!(assessment.findings.obstacles, [""; 0]);
    assert_eq!(
        [0, 1].map(|node| value(&assessment, node, "log.dirs")),
        [Some("/var/lib/pollux"), Some("/mnt/a,/mnt/b")]
    );
    assert_eq!(value(&assessment, 1, "metadata.log.dir"), Some("/mnt/meta"));
    assert!(matches!(&assessment.findings.warnings[..], [only] if only.contains("the nodes 5 have the paths")));
}

#[test]
fn a_timeout_that_switches_fast_failover_off_is_named_with_a_cure_that_works() {
    let mut source = with_separate_controller(&[("broker.session.timeout.ms", "18000")]);
    set(&mut source, "replica.lag.time.max.ms", "static", "10000");
    let warnings = Assessment::of(&source, brokers(&[4, 5, 6])).findings.warnings;
    assert!(matches!(&warnings[..], [only] if only.contains("(broker.session.timeout.ms=18000)")), "{warnings:?}");
    let wishes = Wishes { settings: vec!["fast_failover=true".parse().unwrap()], ..brokers(&[4, 5, 6]) };
    let cured = Assessment::of(&source, wishes);
    assert_eq!([cured.findings.obstacles, cured.findings.warnings].concat(), [""; 0]);
    let text = cured.nodes[0].text().replace(settings::MISSING_VALUE, "Module required;");
    assert!(settings::NodeConfig::read("server.properties", &text, &[]).unwrap().broker.has_fast_failover());
}
