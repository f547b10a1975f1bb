//! A coordinator loads a partition whose first records are gone. Retention and a repair leave such a log.

use crate::common::records::read;
use crate::common::{Running, until};
use harness::topics::change_setting;
use perf::loads::committing_groups::CommittingGroups;
use wire::ErrorCode;

const OFFSETS_TOPIC: &str = "__consumer_offsets";
const SETTINGS: &[&str] =
    &["offsets.topic.num.partitions=1", "log.retention.check.interval.ms=50", "log.initial.task.delay.ms=0"];

#[test]
fn a_coordinator_loads_a_log_that_does_not_begin_at_offset_0() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path().join("data");
    let mut node = Running::start(&data, SETTINGS).ready();
    CommittingGroups::new(node.address(), 1, 1).expect("a coordinator").commit(1).expect("committed");
    change_setting(node.address(), OFFSETS_TOPIC, "cleanup.policy", "delete").expect("changed");
    change_setting(node.address(), OFFSETS_TOPIC, "retention.ms", "1").expect("changed");
    let is_deleted = || read(&mut node.client(), OFFSETS_TOPIC, 0, 0) == Err(ErrorCode::OffsetOutOfRange.code());
    until("retention", || is_deleted().then_some(()));
    node.stop();

    let mut node = Running::start(&data, SETTINGS).ready();
    let mut groups = CommittingGroups::new(node.address(), 1, 1).expect("the coordinator serves, and has no offset");
    groups.commit(1).expect("committed");
    node.stop();
}
