//! The clusters that a node refuses. The campaigns in `tests/CLUSTERS.md` show those of Apache Kafka.

use crate::common::World;
use crate::common::cluster::{Cluster, disk_with, member_disk, member_options, plane_of};
use base::{Now, Uuid};
use image::{MetadataRecord, MetadataVersion};
use pollux_node::ExitReason;
use wire::messages::AccessControlEntryRecord;

/// Node 4 joins a controller whose first records have this level, and end with `last`.
fn joining(level: MetadataVersion, last: Option<MetadataRecord>) -> Cluster {
    let mut records = controller::bootstrap_records(level, &Default::default());
    records.extend(last);
    let disk = disk_with(&records);
    let voter = "controller.quorum.voters=1@node-1:9093";
    let mut cluster = Cluster::default();
    cluster.start(1, member_options(1, &[voter]), disk);
    cluster.start(4, member_options(4, &[voter]), member_disk(4, &[])).connect(plane_of(4));
    cluster
}

#[test]
fn a_node_without_an_authorizer_refuses_a_cluster_with_acls() {
    let record = MetadataRecord::v0(AccessControlEntryRecord { id: Uuid(9), ..Default::default() });
    let mut cluster = joining(MetadataVersion::LATEST, Some(record));
    cluster.until(|cluster| cluster.node(4).end.is_some());
    let end = &cluster.node(4).end;
    assert!(matches!(end, Some(ExitReason::Refused(why)) if why.contains("has no authorizer")), "{end:?}");
    assert_eq!(cluster.node(4).plane().heard, []);
    assert_eq!(cluster.node(1).status().fenced_brokers, 0, "the broker has not registered");
}

#[test]
fn the_checks_for_kafka_do_not_apply_under_our_controller() {
    let mut cluster = joining(MetadataVersion(20), None);
    cluster.until(|cluster| cluster.node(4).status().ready);
    assert_eq!(cluster.node(4).end, None);
}

#[test]
fn a_log_of_a_newer_metadata_version_is_refused_and_not_tried_again() {
    let mut cluster = joining(MetadataVersion::LATEST, None);
    cluster.until(|cluster| cluster.node(4).status().ready);
    // The first level can be loaded, and the second cannot.
    for newer in [MetadataVersion::LATEST_TESTING.0, 99] {
        let mut disk = cluster.node(1).disk.clone();
        let stored = |level: i16| [&b"metadata.version"[..], &level.to_be_bytes()].concat();
        disk.replace_in_log(&stored(MetadataVersion::LATEST.0), &stored(newer));
        let options = member_options(1, &["controller.quorum.voters=1@node-1:9093"]);
        let end = World::start(options, disk, Now::default()).unwrap().end;
        assert!(
            matches!(&end, Some(ExitReason::Refused(why)) if why.contains(&format!("metadata.version={newer}"))),
            "{end:?}"
        );
    }
}
