//! Scripts for versions, settings, the quorum and features.

use super::fixtures::{NOWHERE, text, topic};
use crate::Result;
use crate::differential::script::Script;
use serde_json::Value;
use wire::messages::alter_configs_request as alter;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_quorum_request::{PartitionData, TopicData};
use wire::messages::incremental_alter_configs_request as incremental;
use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::{
    AddRaftVoterRequest, AlterConfigsRequest, ApiVersionsRequest, DescribeClusterRequest, DescribeConfigsRequest,
    DescribeQuorumRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest, RemoveRaftVoterRequest,
    UnregisterBrokerRequest, UnregisterControllerRequest, UpdateFeaturesRequest,
};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// Keeps the APIs that both brokers have. Their versions must be equal.
pub fn only_served(s: &Script<'_>, value: &mut Value) {
    if let Some(keys) = value.pointer_mut("/answer/ApiKeys").and_then(Value::as_array_mut) {
        keys.retain(|entry| s.serves(entry["ApiKey"].as_i64().unwrap_or(-1)));
    }
}

pub fn api_versions(s: &mut Script<'_>) -> Result<()> {
    let named = |name: &str, version: &str| ApiVersionsRequest {
        client_software_name: text(name),
        client_software_version: text(version),
        ..Default::default()
    };
    s.send("success", named("a-client", "1.0"))?;
    for (label, name, version) in
        [("no name", "", "1"), ("bad name", "a client", "1"), ("bad end", "client-", "1"), ("no version", "a", "")]
    {
        s.send(label, named(name, version))?;
    }
    Ok(())
}

pub fn describe_cluster(s: &mut Script<'_>) -> Result<()> {
    let plain = DescribeClusterRequest { endpoint_type: 1, ..Default::default() };
    s.send("success", plain.clone())?;
    s.send("operations", DescribeClusterRequest { include_cluster_authorized_operations: true, ..plain.clone() })?;
    if s.version >= 1 {
        s.send("controllers", DescribeClusterRequest { endpoint_type: 2, ..plain.clone() })?;
        s.send("unknown kind", DescribeClusterRequest { endpoint_type: 9, ..plain.clone() })?;
    }
    if s.version >= 2 {
        s.send("fenced too", DescribeClusterRequest { include_fenced_brokers: true, ..plain })?;
    }
    Ok(())
}

pub fn describe_configs(s: &mut Script<'_>) -> Result<()> {
    let name = s.name("configs");
    topic(s, &name, 1, &[("retention.ms", "1234567"), ("cleanup.policy", "compact,delete")])?;
    let of = |kind: i8, name: &str, keys: Option<&[&str]>| DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: kind,
            resource_name: text(name),
            configuration_keys: keys.map(|keys| keys.iter().map(|key| text(key)).collect()),
            ..Default::default()
        }],
        include_synonyms: true,
        ..Default::default()
    };
    s.send("topic", of(TOPIC, &name, None))?;
    s.send("some", of(TOPIC, &name, Some(&["retention.ms", "no.such"])))?;
    s.send("none", of(TOPIC, &name, Some(&[])))?;
    s.send("missing topic", of(TOPIC, NOWHERE, None))?;
    s.send("bad topic", of(TOPIC, "bad name", None))?;
    s.send("cluster", of(BROKER, "", None))?;
    s.send("broker", of(BROKER, "1", Some(&["num.partitions", "log.retention.ms", "log.retention.hours", "node.id"])))?;
    s.send("another broker", of(BROKER, "9", None))?;
    s.send("no broker", of(BROKER, "one", None))?;
    s.send("unknown kind", of(99, "x", None))?;
    s.reconnect();
    s.send("no resources", DescribeConfigsRequest::default())?;
    s.send("without synonyms", DescribeConfigsRequest { include_synonyms: false, ..of(TOPIC, &name, None) })?;
    if s.version >= 3 {
        s.send("documented", DescribeConfigsRequest { include_documentation: true, ..of(TOPIC, &name, None) })?;
    }
    Ok(())
}

pub fn alter_configs(s: &mut Script<'_>) -> Result<()> {
    let name = s.name("replaced");
    topic(s, &name, 1, &[("retention.ms", "1234567")])?;
    let of = |kind: i8, name: &str, configs: &[(&str, Option<&str>)]| {
        let configs = configs.iter().map(|(name, value)| alter::AlterableConfig {
            name: text(name),
            value: value.map(text),
            ..Default::default()
        });
        let resource = alter::AlterConfigsResource {
            resource_type: kind,
            resource_name: text(name),
            configs: configs.collect(),
            ..Default::default()
        };
        AlterConfigsRequest { resources: vec![resource], ..Default::default() }
    };
    s.send("success", of(TOPIC, &name, &[("max.message.bytes", Some("5000"))]))?;
    s.send("unknown", of(TOPIC, &name, &[("no.such", Some("1"))]))?;
    s.send("bad value", of(TOPIC, &name, &[("retention.ms", Some("x"))]))?;
    s.send("null", of(TOPIC, &name, &[("retention.ms", None)]))?;
    s.send("missing topic", of(TOPIC, NOWHERE, &[("retention.ms", Some("5"))]))?;
    s.send("unknown kind", of(99, "x", &[("a", Some("b"))]))?;
    s.reconnect();
    let checked = AlterConfigsRequest { validate_only: true, ..of(TOPIC, &name, &[("retention.ms", Some("6"))]) };
    s.send("only checked", checked)?;
    // Naming the same resource twice is not tested, because Kafka then never answers.
    Ok(())
}

pub fn incremental_alter_configs(s: &mut Script<'_>) -> Result<()> {
    const SET: i8 = 0;
    const DELETE: i8 = 1;
    const APPEND: i8 = 2;
    const SUBTRACT: i8 = 3;
    let name = s.name("altered");
    topic(s, &name, 1, &[])?;
    let of = |kind: i8, name: &str, configs: &[(&str, i8, Option<&str>)]| {
        let configs = configs.iter().map(|(name, operation, value)| incremental::AlterableConfig {
            name: text(name),
            config_operation: *operation,
            value: value.map(text),
            ..Default::default()
        });
        let resource = incremental::AlterConfigsResource {
            resource_type: kind,
            resource_name: text(name),
            configs: configs.collect(),
            ..Default::default()
        };
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() }
    };
    s.send("success", of(TOPIC, &name, &[("retention.ms", SET, Some("5000"))]))?;
    s.send("append", of(TOPIC, &name, &[("cleanup.policy", APPEND, Some("compact"))]))?;
    s.send("subtract", of(TOPIC, &name, &[("cleanup.policy", SUBTRACT, Some("compact"))]))?;
    s.send("delete", of(TOPIC, &name, &[("retention.ms", DELETE, None)]))?;
    s.send("append to no list", of(TOPIC, &name, &[("retention.ms", APPEND, Some("1"))]))?;
    s.send("set to null", of(TOPIC, &name, &[("retention.ms", SET, None)]))?;
    s.send("unknown operation", of(TOPIC, &name, &[("retention.ms", 9, Some("1"))]))?;
    s.reconnect();
    let mut beside = of(TOPIC, &name, &[("retention.ms", SET, Some("7000"))]);
    beside.resources.extend(of(TOPIC, NOWHERE, &[("retention.ms", 9, Some("1"))]).resources);
    s.send("unknown operation beside a good one", beside)?;
    s.reconnect();
    s.send("unknown", of(TOPIC, &name, &[("no.such", SET, Some("1"))]))?;
    s.send("bad value", of(TOPIC, &name, &[("retention.ms", SET, Some("x"))]))?;
    s.send("twice", of(TOPIC, &name, &[("retention.ms", SET, Some("1")), ("retention.ms", SET, Some("2"))]))?;
    s.send("missing topic", of(TOPIC, NOWHERE, &[("retention.ms", SET, Some("5"))]))?;
    s.send("missing broker", of(BROKER, "9", &[("log.retention.ms", SET, Some("5"))]))?;
    s.send("read only", of(BROKER, "1", &[("num.partitions", SET, Some("5"))]))?;
    let group = of(32, "a-group", &[("consumer.session.timeout.ms", SET, Some("50000"))]);
    s.send("a group", group)?;
    let checked = of(TOPIC, &name, &[("retention.ms", SET, Some("6"))]);
    s.send("only checked", IncrementalAlterConfigsRequest { validate_only: true, ..checked })?;
    Ok(())
}

pub fn list_config_resources(s: &mut Script<'_>) -> Result<()> {
    // Client metrics are the only type in version 0.
    let kinds = |kinds: &[i8]| ListConfigResourcesRequest { resource_types: kinds.to_vec(), ..Default::default() };
    s.send("success", kinds(if s.version >= 1 { &[16] } else { &[] }))?;
    if s.version >= 1 {
        s.send("brokers", kinds(&[BROKER]))?;
        s.send("unknown kind", kinds(&[99]))?;
    }
    Ok(())
}

/// Hides offsets, times and host names of the metadata log, which differ between brokers.
pub fn hide_progress(_: &Script<'_>, value: &mut Value) {
    crate::differential::mask::hide_fields(value, &["HighWatermark", "LogEndOffset", "LeaderEpoch", "Host"]);
}

pub fn describe_quorum(s: &mut Script<'_>) -> Result<()> {
    let of = |name: &str, partition: i32| DescribeQuorumRequest {
        topics: vec![TopicData {
            topic_name: text(name),
            partitions: vec![PartitionData { partition_index: partition, ..Default::default() }],
            ..Default::default()
        }],
        ..Default::default()
    };
    s.send("success", of("__cluster_metadata", 0))?;
    s.send("another partition", of("__cluster_metadata", 3))?;
    s.send("another topic", of(NOWHERE, 0))?;
    s.send("no topics", DescribeQuorumRequest::default())?;
    Ok(())
}

pub fn update_features(s: &mut Script<'_>) -> Result<()> {
    let of = |feature: &str, level: i16| UpdateFeaturesRequest {
        feature_updates: vec![FeatureUpdateKey {
            feature: text(feature),
            max_version_level: level,
            upgrade_type: 1,
            ..Default::default()
        }],
        timeout_ms: 10_000,
        ..Default::default()
    };
    s.send("to where it is", of("metadata.version", 33))?;
    s.send("too high", of("metadata.version", 99))?;
    s.send("a downgrade called upgrade", of("metadata.version", 20))?;
    s.send("unknown", of("no.such.version", 1))?;
    s.send("negative", of("metadata.version", -1))?;
    s.send("transactions, to where they are", of("transaction.version", 2))?;
    s.send("transactions, too high", of("transaction.version", 3))?;
    s.send("transactions, a downgrade called upgrade", of("transaction.version", 1))?;
    s.send("none", UpdateFeaturesRequest { feature_updates: vec![], ..of("", 0) })?;
    if s.version >= 1 {
        s.send("only checked", UpdateFeaturesRequest { validate_only: true, ..of("metadata.version", 33) })?;
        for (level, upgrade_type) in [(1, 2), (0, 2), (0, 3), (3, 2)] {
            let mut checked = UpdateFeaturesRequest { validate_only: true, ..of("transaction.version", level) };
            checked.feature_updates[0].upgrade_type = upgrade_type;
            s.send(&format!("transactions, a checked change of type {upgrade_type} to {level}"), checked)?;
        }
        let mut odd = of("metadata.version", 33);
        odd.feature_updates[0].upgrade_type = 9;
        s.send("unknown kind of upgrade", odd)?;
    }
    Ok(())
}

pub fn add_raft_voter(s: &mut Script<'_>) -> Result<()> {
    let voter = AddRaftVoterRequest { cluster_id: None, timeout_ms: 9000, voter_id: 9, ..Default::default() };
    s.send("other cluster", AddRaftVoterRequest { cluster_id: Some("other".into()), ..voter.clone() })?;
    s.send("no directory", voter.clone())?;
    s.send("no listener", AddRaftVoterRequest { voter_directory_id: base::Uuid(900), ..voter })?;
    Ok(())
}

pub fn remove_raft_voter(s: &mut Script<'_>) -> Result<()> {
    let voter = RemoveRaftVoterRequest { cluster_id: None, voter_id: 9, ..Default::default() };
    s.send("other cluster", RemoveRaftVoterRequest { cluster_id: Some("other".into()), ..voter.clone() })?;
    s.send("no directory", voter.clone())?;
    s.send("missing voter", RemoveRaftVoterRequest { voter_directory_id: base::Uuid(900), ..voter })?;
    Ok(())
}

pub fn unregister_controller(s: &mut Script<'_>) -> Result<()> {
    s.send("missing controller", UnregisterControllerRequest { controller_id: 9, ..Default::default() })?;
    Ok(())
}

pub fn unregister_broker(s: &mut Script<'_>) -> Result<()> {
    // The only broker cannot be unregistered here.
    s.send("missing broker", UnregisterBrokerRequest { broker_id: 9, ..Default::default() })?;
    s.send("negative broker", UnregisterBrokerRequest { broker_id: -1, ..Default::default() })?;
    Ok(())
}
