use super::*;
use base::NodeId;
use image::{MetadataDelta, MetadataImage, Resource};
use link::BoundListener;
use wire::MetadataRecordKind;
use wire::messages::register_broker_record::BrokerEndpoint;
use wire::messages::{
    ConfigRecord, DelegationTokenRecord, FeatureLevelRecord, RegisterBrokerRecord, RegisterControllerRecord,
};

/// The obstacles for a broker with the default settings.
fn obstacles(records: &[MetadataRecordKind]) -> Vec<String> {
    let mut image = MetadataImage::default();
    for record in records {
        image::replay(&mut image, &mut MetadataDelta::default(), record, 0).unwrap();
    }
    let listeners = &[BoundListener {
        id: base::ListenerId(0),
        name: "PLAINTEXT".to_owned(),
        advertised_host: "new".to_owned(),
        advertised_port: 9092,
        security_protocol: 0,
    }];
    let settings = &settings::NodeConfig::laptop(&[]).unwrap().broker;
    JoiningBroker { node: NodeId(1), listeners, settings, image: &image, active_controller: Some(NodeId(9)) }
        .obstacles()
}

fn setting(resource: Resource, line: &str) -> MetadataRecordKind {
    let (name, value) = line.split_once('=').unwrap();
    let Resource { resource_type, name: resource_name } = resource;
    ConfigRecord { resource_type, resource_name, name: name.into(), value: Some(value.into()), ..Default::default() }
        .into()
}

fn level(feature_level: i16) -> MetadataRecordKind {
    FeatureLevelRecord { name: "metadata.version".into(), feature_level, ..Default::default() }.into()
}

fn broker(broker_id: i32, listeners: &[&str], security_protocol: i16) -> RegisterBrokerRecord {
    let endpoint = |name: &&str| BrokerEndpoint { name: (*name).into(), security_protocol, ..Default::default() };
    RegisterBrokerRecord {
        broker_id,
        end_points: listeners.iter().map(endpoint).collect(),
        fenced: false,
        ..Default::default()
    }
}

fn migrating_controller(controller_id: i32) -> MetadataRecordKind {
    RegisterControllerRecord { controller_id, zk_migration_ready: true, ..Default::default() }.into()
}

#[test]
fn each_obstacle_is_named() {
    let topic = |line| setting(Resource::topic("t"), line);
    let all_brokers = |line| setting(Resource::broker_default(), line);
    let migrating = RegisterBrokerRecord { is_migrating_zk_broker: true, ..broker(2, &["PLAINTEXT"], 0) };
    for (record, expected) in [
        (level(20), "metadata.version is 3.8-IV0"),
        (migrating_controller(9), "node 9 has zookeeper"),
        (migrating.into(), "node 2 has zookeeper"),
        (DelegationTokenRecord::default().into(), "delegation.token.secret.key"),
        (broker(2, &[], 0).into(), "broker 2 has no listener PLAINTEXT"),
        (broker(2, &["PLAINTEXT", "OUTSIDE"], 0).into(), "the listener OUTSIDE"),
        (broker(2, &["PLAINTEXT"], 1).into(), "the listener PLAINTEXT"),
        (topic("segment.bytes=1000"), "topic t: segment.bytes"),
        (topic("max.message.bytes=104857601"), "topic t: max.message.bytes"),
        (topic("message.format.version=0.10.2-IV0"), "topic t: message.format.version"),
        (topic("message.timestamp.difference.max.ms=5"), "no message.timestamp.difference.max.ms"),
        (topic("remote.storage.enable=true"), "topic t: remote.storage.enable"),
        (all_brokers("log.segment.bytes=1000"), "settings: log.segment.bytes"),
        (all_brokers("message.max.bytes=104857601"), "settings: message.max.bytes"),
        (all_brokers("log.message.timestamp.difference.max.ms=5"), "no log.message.timestamp.difference.max.ms"),
        (setting(Resource::broker(NodeId(1)), "listener.name.plaintext.principal.builder.class=a.Own"), "a.Own"),
    ] {
        let found = obstacles(&[record]);
        assert!(found.len() == 1 && found[0].contains(expected), "{expected}: {found:?}");
    }
}

#[test]
fn leftovers_and_the_settings_of_single_brokers_are_no_obstacles() {
    let records = [
        level(21),
        migrating_controller(8),
        broker(2, &["PLAINTEXT", "DEBUG"], 0).into(),
        broker(3, &["PLAINTEXT"], 0).into(),
        RegisterBrokerRecord { fenced: true, is_migrating_zk_broker: true, ..broker(4, &["OLD"], 0) }.into(),
        setting(Resource::broker(NodeId(2)), "log.segment.bytes=1000"),
        setting(Resource::broker_default(), "num.io.threads=16"),
        setting(Resource::topic("t"), "max.message.bytes=104857600"),
        setting(Resource::topic("t"), "message.format.version=3.0-IV1"),
        setting(Resource::topic("t"), "message.downconversion.enable=false"),
        setting(Resource::topic("t"), "message.timestamp.difference.max.ms=9223372036854775807"),
    ];
    assert_eq!(obstacles(&records), [""; 0]);
}

#[test]
fn a_long_list_counts_its_rest() {
    let text = listed(vec!["reason".to_owned(); LISTED_MAX + 3]).unwrap();
    assert_eq!(text.lines().count(), LISTED_MAX + 2);
    assert!(text.ends_with("and 3 more"), "{text}");
}
