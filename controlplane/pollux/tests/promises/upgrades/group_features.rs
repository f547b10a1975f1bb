//! A directory from before consumer, streams and share groups keeps their features at level 0 until they are raised.

use super::requests::{GROUP_KEY, find_coordinator, insist};
use super::workload::IDEMPOTENT;
use crate::common::{Running, until};
use crate::promises::executable::Executable;
use crate::promises::stored::{Ending, StoredDirectory};
use perf::client::{Connection, api_versions_request};
use wire::ErrorCode;
use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::{ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest, UpdateFeaturesRequest};

const FEATURES: [&str; 3] = ["group.version", "share.version", "streams.version"];
const GROUP: &str = "after-the-upgrade";

fn levels(client: &mut Connection) -> [i16; 3] {
    let finalized = client.call(4, &api_versions_request()).expect("a response").finalized_features;
    FEATURES.map(|name| finalized.iter().find(|it| it.name == name).map_or(0, |it| it.max_version_level))
}

fn raise_features(client: &mut Connection) {
    let update = |name: &str| FeatureUpdateKey { feature: name.into(), max_version_level: 1, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: FEATURES.map(update).into(), ..Default::default() };
    insist(client, 2, &request, |response| response.error_code);
}

fn assert_metrics_count_the_group(node: &Running) {
    let page = until("metrics", || node.http("/metrics").filter(|page| page.contains("pollux_controlplane_up 1")));
    let value = |series: &str| -> f64 {
        let sample = page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok());
        sample.unwrap_or_else(|| panic!("the metrics lack {series}"))
    };
    assert_eq!(value(r#"pollux_groups{kind="consumer",state="Stable"}"#), 1.0);
    assert_eq!(value(r#"pollux_group_rebalances_total{kind="consumer"}"#), 1.0);
    assert_eq!(value(r#"pollux_group_rebalances_total{kind="streams"}"#), 0.0);
    assert!(value("pollux_group_partition_load_seconds_sum") > 0.0);
    assert!(value("pollux_group_members_bytes") > 0.0);
    assert!(value(r#"pollux_controlplane_event_cpu_seconds_bucket{le="0.01"}"#) > 0.0);
}

/// Also after a kill, the broker has to register the features of its new release.
#[test]
fn an_older_directory_serves_modern_groups_once_its_features_are_raised() {
    for ending in [Ending::Stopped, Ending::Killed] {
        let data = StoredDirectory { format: 3, ending }.unpack();
        let mut node = Executable::current().start(data.path(), 1);
        let mut client = node.client();
        let mut heartbeat = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: "member".into(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec![IDEMPOTENT.into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let mut share = ShareGroupHeartbeatRequest {
            group_id: "queue".into(),
            member_id: "member".into(),
            subscribed_topic_names: Some(vec![IDEMPOTENT.into()]),
            ..Default::default()
        };
        find_coordinator(&mut client, GROUP, GROUP_KEY);
        assert_eq!(levels(&mut client), [0, 0, 0]);
        assert_eq!(client.call(1, &heartbeat).expect("a response").error_code, ErrorCode::UnsupportedVersion.code());
        assert_eq!(client.call(1, &share).expect("a response").error_code, ErrorCode::UnsupportedVersion.code());

        raise_features(&mut client);
        assert_eq!(levels(&mut client), [1, 1, 1]);
        until("an assignment", || {
            let response = insist(&mut client, 1, &heartbeat, |response| response.error_code);
            heartbeat.member_epoch = response.member_epoch;
            response.assignment.filter(|assignment| !assignment.topic_partitions.is_empty())
        });
        assert_metrics_count_the_group(&node);
        until("an assignment of the share group", || {
            let response = insist(&mut client, 1, &share, |response| response.error_code);
            share.member_epoch = response.member_epoch;
            response.assignment.filter(|assignment| !assignment.topic_partitions.is_empty())
        });
        node.stop();
    }
}
