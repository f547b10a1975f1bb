//! The effective settings of consumer, streams and share groups.

use settings::{
    ConfigSources, ConsumerGroupSettings, DeliverySettings, GroupProtocols, NodeConfig, SettingTexts, ShareDelivery,
    ShareOffsetReset, StreamsGroupSettings, validate_group_overrides,
};
use std::time::Duration;

/// Reads settings that are separated by spaces.
fn read(set: &str) -> NodeConfig {
    let overrides: Vec<String> = set.split_whitespace().map(str::to_owned).collect();
    let sources = ConfigSources { overrides: &overrides, ..ConfigSources::default() };
    NodeConfig::from_sources(&sources).unwrap_or_else(|error| panic!("{set}: {error}"))
}

fn protocols(set: &str) -> GroupProtocols {
    GroupProtocols::from_broker(&read(set).broker)
}

fn texts(set: &str) -> SettingTexts {
    let pairs = set.split_whitespace().map(|pair| pair.split_once('=').expect("a name and a value"));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn stored(set: &str) -> impl Fn(&str) -> Option<String> {
    let texts = texts(set);
    move |name| texts.get(name).cloned()
}

#[test]
fn a_consumer_group_has_its_own_values_or_those_of_the_broker() {
    let own = "consumer.session.timeout.ms=50000 consumer.heartbeat.interval.ms=6000 consumer.assignment.interval.ms=7";
    let broker_only = "group.consumer.regex.refresh.interval.ms=20000 group.consumer.max.size=9";
    let expected = ConsumerGroupSettings {
        session_timeout: Duration::from_secs(50),
        heartbeat_interval: Duration::from_secs(6),
        assignment_interval: Duration::from_millis(7),
        regex_refresh_interval: Duration::from_secs(20),
        members_max: 9,
    };
    assert_eq!(protocols(broker_only).consumer(&stored(own)), expected);
    let defaults = own.replace("consumer.", "group.consumer.");
    assert_eq!(protocols(&format!("{broker_only} {defaults}")).consumer(&stored("")), expected);
}

#[test]
fn a_streams_group_has_its_own_values_or_those_of_the_broker() {
    let own = "streams.session.timeout.ms=50000 streams.heartbeat.interval.ms=6000 streams.assignment.interval.ms=7 \
               streams.initial.rebalance.delay.ms=8 streams.task.offset.interval.ms=20000 \
               streams.num.standby.replicas=1 streams.acceptable.recovery.lag=5000000000 \
               streams.rack.aware.assignment.tags=zone,row";
    let expected = StreamsGroupSettings {
        session_timeout: Duration::from_secs(50),
        heartbeat_interval: Duration::from_secs(6),
        assignment_interval: Duration::from_millis(7),
        initial_rebalance_delay: Duration::from_millis(8),
        task_offset_interval: Duration::from_secs(20),
        members_max: 9,
        standby_replicas: 1,
        acceptable_recovery_lag: 5_000_000_000,
        rack_aware_tags: vec!["zone".to_owned(), "row".to_owned()],
    };
    assert_eq!(protocols("group.streams.max.size=9").streams(&stored(own)), expected);
    let inherited = protocols(&format!("group.streams.max.size=9 {}", own.replace("streams.", "group.streams.")));
    assert_eq!(inherited.streams(&stored("")), expected);
    assert_eq!(inherited.streams(&stored("streams.rack.aware.assignment.tags=")).rack_aware_tags, [""; 0]);
}

#[test]
fn a_share_group_has_its_own_values_or_those_of_the_broker() {
    let own = "share.record.lock.duration.ms=20000 share.delivery.count.limit=7 share.partition.max.record.locks=300";
    let group_only = "share.isolation.level=read_committed share.renew.acknowledge.enable=false \
                      share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.a";
    let expected = DeliverySettings {
        lock_duration: Duration::from_secs(20),
        delivery_limit: 7,
        record_locks_max: 300,
        reads_committed: true,
        allows_renew: false,
        offset_reset: ShareOffsetReset::Earliest,
        has_dead_letters: true,
    };
    let delivery = |set: &str| ShareDelivery::from_broker(&read(set).broker);
    assert_eq!(delivery("").of_group(&stored(&format!("{own} {group_only}"))), expected);
    assert_eq!(delivery(&own.replace("share.", "group.share.")).of_group(&stored(group_only)), expected);
}

#[test]
fn a_value_beyond_a_bound_is_refused_and_a_stored_one_counts_as_the_bound() {
    let of_all = [
        ("session.timeout.ms", "min.session.timeout.ms", 40_000, 39_999),
        ("session.timeout.ms", "max.session.timeout.ms", 50_000, 50_001),
        ("heartbeat.interval.ms", "min.heartbeat.interval.ms", 100, 99),
        ("heartbeat.interval.ms", "max.heartbeat.interval.ms", 6_000, 6_001),
        ("assignment.interval.ms", "min.assignment.interval.ms", 10, 9),
        ("assignment.interval.ms", "max.assignment.interval.ms", 2_000, 2_001),
    ];
    let of_streams = [
        ("task.offset.interval.ms", "min.task.offset.interval.ms", 20_000, 19_999),
        ("num.standby.replicas", "max.standby.replicas", 1, 2),
    ];
    let of_share = [
        ("record.lock.duration.ms", "min.record.lock.duration.ms", 2_000, 1_999),
        ("record.lock.duration.ms", "max.record.lock.duration.ms", 40_000, 40_001),
        ("delivery.count.limit", "min.delivery.count.limit", 3, 2),
        ("delivery.count.limit", "max.delivery.count.limit", 20, 21),
        ("partition.max.record.locks", "min.partition.max.record.locks", 200, 199),
        ("partition.max.record.locks", "max.partition.max.record.locks", 3_000, 3_001),
    ];
    for (protocol, rows) in [("consumer", &[][..]), ("streams", &of_streams), ("share", &of_share)] {
        for (name, bound_name, bound, beyond) in of_all.iter().chain(rows) {
            let broker = read(&format!("group.{protocol}.{bound_name}={bound}")).broker;
            let protocols = GroupProtocols::from_broker(&broker);
            let effective = |own: &str| {
                let own = &stored(own);
                let delivery = ShareDelivery::from_broker(&broker).of_group(own);
                (protocols.consumer(own), protocols.streams(own), protocols.share(own), delivery)
            };
            let at_bound = format!("{protocol}.{name}={bound}");
            let beyond = format!("{protocol}.{name}={beyond}");
            assert!(validate_group_overrides(&texts(&at_bound), &broker).is_ok(), "{at_bound}");
            assert!(validate_group_overrides(&texts(&beyond), &broker).is_err(), "{beyond}");
            assert_eq!(effective(&beyond), effective(&at_bound), "{beyond}");
            assert_ne!(effective(&beyond), effective(""), "{beyond}");
        }
    }
    // No assignor reads the number of warm-up tasks, so only its refusal shows the bound.
    let broker = read("group.streams.max.warmup.replicas=5").broker;
    assert!(validate_group_overrides(&texts("streams.num.warmup.replicas=5"), &broker).is_ok());
    assert!(validate_group_overrides(&texts("streams.num.warmup.replicas=6"), &broker).is_err());
}

#[test]
fn an_invalid_stored_value_is_ignored() {
    let protocols = protocols("");
    for text in ["", "x", "-1", "5000000000"] {
        let own = format!("streams.num.standby.replicas={text} streams.initial.rebalance.delay.ms={text}");
        assert_eq!(protocols.streams(&stored(&own)), protocols.streams(&stored("")), "{text}");
    }
}

#[test]
fn assignment_intervals_change_while_the_broker_runs() {
    let cluster = texts("group.consumer.assignment.interval.ms=5 group.streams.assignment.interval.ms=99999");
    let (broker, _) = read("").broker.with_dynamic(&cluster, &SettingTexts::new());
    let protocols = GroupProtocols::from_broker(&broker);
    assert_eq!(protocols.consumer(&stored("")).assignment_interval, Duration::from_millis(5));
    assert_eq!(protocols.streams(&stored("")).assignment_interval, Duration::from_secs(15));
}

#[test]
fn assignors_keep_their_order_and_foreign_ones_get_a_warning() {
    let class = "org.apache.kafka.coordinator.group.assignor.RangeAssignor";
    for (list, expected) in [
        ("range,uniform", &["range", "uniform"][..]),
        (&format!("{class},uniform,range"), &["range", "uniform"]),
        ("com.example.Mine,range", &["range"]),
        ("com.example.Mine", &["uniform", "range"]),
    ] {
        let config = read(&format!("group.consumer.assignors={list}"));
        assert_eq!(GroupProtocols::from_broker(&config.broker).consumer_assignors(), expected);
        assert_eq!(config.warnings.len(), usize::from(list.contains("Mine")), "{:?}", config.warnings);
        assert!(config.warnings.iter().all(|warning| warning.contains("names com.example.Mine, which")));
    }
}

#[test]
fn a_streams_group_can_choose_only_the_sticky_assignor() {
    let class = "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor";
    for list in ["sticky", class, "com.example.Mine"] {
        let config = read(&format!("group.streams.assignors={list}"));
        assert_eq!(config.warnings.len(), usize::from(list.contains("Mine")), "{:?}", config.warnings);
        let choose = |name| validate_group_overrides(&texts(&format!("streams.assignor.name={name}")), &config.broker);
        assert!(choose("sticky").is_ok(), "{list}");
        assert!(choose("com.example.Mine").unwrap_err().message.ends_with("Registered assignors are: [sticky]."));
    }
}

#[test]
fn a_node_with_a_topology_plugin_starts_with_a_warning() {
    let warnings = read("group.streams.topology.description.plugin.class=com.example.Mine").warnings;
    assert!(matches!(&warnings[..], [only] if only.contains("plugin.class has no effect")), "{warnings:?}");
}

#[test]
fn a_node_with_foreign_classes_for_share_groups_starts_with_a_warning() {
    for (name, built_in) in [
        ("group.share.assignors", "coordinator.group.assignor.SimpleAssignor"),
        ("group.share.persister.class.name", "server.share.persister.DefaultStatePersister"),
        ("group.share.dlq.manager.class.name", "server.share.dlq.DefaultShareGroupDLQManager"),
    ] {
        let warnings = read(&format!("{name}=com.example.Mine")).warnings;
        assert!(matches!(&warnings[..], [only] if only.contains(name)), "{warnings:?}");
        assert_eq!(read(&format!("{name}=org.apache.kafka.{built_in}")).warnings, [""; 0]);
    }
}

#[test]
fn only_the_listed_protocols_are_served() {
    for list in ["classic", "classic,consumer", "classic,streams", "consumer,streams"] {
        let config = read(&format!("group.coordinator.rebalance.protocols={list}"));
        let protocols = GroupProtocols::from_broker(&config.broker);
        assert_eq!(protocols.serves_consumer(), list.contains("consumer"));
        assert_eq!(protocols.serves_streams(), list.contains("streams"));
        assert_eq!(config.warnings.is_empty(), list.contains("classic"));
    }
}

#[test]
fn the_migration_policy_names_the_allowed_directions() {
    for (policy, upgrade, downgrade) in [
        ("bidirectional", true, true),
        ("Upgrade", true, false),
        ("DOWNGRADE", false, true),
        ("disabled", false, false),
    ] {
        let protocols = protocols(&format!("group.consumer.migration.policy={policy}"));
        assert_eq!(protocols.allows_upgrade(), upgrade, "{policy}");
        assert_eq!(protocols.allows_downgrade(), downgrade, "{policy}");
    }
}
