//! `group.version` and `streams.version` turn the protocols on and off.

use super::{consumer_join, coordinator, streams_join};
use crate::common::{CLUSTER, World};
use crate::controller_listener;
use base::Uuid;
use image::{
    FEATURE_ELR, FEATURE_GROUP, FEATURE_KRAFT, FEATURE_SHARE, FEATURE_STREAMS, FEATURE_TRANSACTION, MetadataVersion,
};
use wire::ErrorCode;
use wire::messages::broker_registration_request::Feature;
use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::{BrokerRegistrationRequest, UpdateFeaturesRequest};

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSUPPORTED: i16 = ErrorCode::UnsupportedVersion.code();

fn set_level(world: &mut World, feature: &str, max_version_level: i16) -> Result<(), String> {
    let upgrade_type = if max_version_level == 0 { SAFE_DOWNGRADE } else { UPGRADE };
    let update = FeatureUpdateKey { feature: feature.into(), max_version_level, upgrade_type, ..Default::default() };
    let response = world.ask(2, &UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() });
    if response.error_code == 0 { Ok(()) } else { Err(response.error_message.unwrap().to_string()) }
}

/// The error codes of a consumer and of a streams application.
fn join_both(world: &mut World) -> [i16; 2] {
    [world.ask(1, &consumer_join("c")).error_code, world.ask(1, &streams_join("s", Vec::new())).error_code]
}

/// Registers broker 2 with the features of a release without the two protocols, and with level 1 of `more`.
fn register(world: &mut World, more: &[&str]) -> i16 {
    let older = [
        (MetadataVersion::FEATURE, MetadataVersion::LATEST.0),
        (FEATURE_ELR, 1),
        (FEATURE_KRAFT, 1),
        (FEATURE_TRANSACTION, 2),
    ];
    let levels = older.into_iter().chain(more.iter().map(|name| (*name, 1)));
    let features =
        levels.map(|(name, max)| Feature { name: name.into(), max_supported_version: max, ..Default::default() });
    let request = BrokerRegistrationRequest {
        broker_id: 2,
        cluster_id: CLUSTER.into(),
        incarnation_id: Uuid(0x9000),
        log_dirs: vec![Uuid(0x9001)],
        features: features.collect(),
        ..Default::default()
    };
    controller_listener::ask(world, 4, &request).error_code
}

#[test]
fn a_new_cluster_serves_each_protocol_until_its_feature_is_lowered() {
    let mut world = coordinator(&[]);
    assert_eq!(join_both(&mut world), [0, 0]);
    set_level(&mut world, FEATURE_GROUP, 0).unwrap();
    assert_eq!(join_both(&mut world), [UNSUPPORTED, 0]);
    set_level(&mut world, FEATURE_STREAMS, 0).unwrap();
    let mut world = world.restart_node();
    assert_eq!(join_both(&mut world), [UNSUPPORTED, UNSUPPORTED]);
    set_level(&mut world, FEATURE_GROUP, 1).unwrap();
    assert_eq!(join_both(&mut world), [0, UNSUPPORTED]);
    assert!(set_level(&mut world, FEATURE_GROUP, 2).unwrap_err().ends_with("only supports versions 0-1"));
}

#[test]
fn a_broker_serves_only_the_protocols_that_its_setting_lists() {
    let mut world = coordinator(&["group.coordinator.rebalance.protocols=classic,streams"]);
    assert_eq!(join_both(&mut world), [UNSUPPORTED, 0]);
}

#[test]
fn a_broker_of_an_older_release_and_the_features_exclude_each_other() {
    let world = &mut coordinator(&[]);
    let features = [FEATURE_GROUP, FEATURE_SHARE, FEATURE_STREAMS];
    for feature in features {
        assert_eq!(register(world, &[]), UNSUPPORTED);
        set_level(world, feature, 0).unwrap();
    }
    assert_eq!(register(world, &[]), 0);
    for feature in features {
        assert!(set_level(world, feature, 1).unwrap_err().ends_with("Broker 2 does not support this feature."));
    }
    assert_eq!(register(world, &features), 0);
    for feature in features {
        set_level(world, feature, 1).unwrap();
    }
}
