//! `read_committed` across the border between remote and local records.

use super::*;
use crate::remote::{Tier, tiered_node};
use settings::ShareOffsetReset;
use tier_link::IndexedAbort;

fn aborted(producer: i64, first: i64, marker: i64) -> IndexedAbort {
    IndexedAbort {
        producer: ProducerId(producer),
        first: Offset(first),
        marker: Offset(marker),
        last_stable: Offset(1),
    }
}

fn end(node: &mut Node, producer: i64, commits: bool) {
    node.send(Command::Internal(Internal::WriteMarkers(node.marker((producer, 0), commits))));
    assert_eq!(node.markers_written(), [Ok(())]);
}

#[test]
fn remote_records_are_aborted_by_remote_and_by_local_markers() {
    let mut node = tiered_node();
    node.partitions.set_broker_settings(broker(&[("remote.fetch.max.wait.ms", "100000000")]));
    for producer in 1..=3 {
        node.write(VERIFIES, (producer, 0), 0).unwrap();
    }
    end(&mut node, 1, false);
    let mut tier = Tier { aborted: vec![aborted(1, 0, 3), aborted(2, 1, 4)], ..Tier::default() };
    tier.take_over(&mut node);
    end(&mut node, 2, false);
    end(&mut node, 3, true);
    let consumer = node.share_consumer(ShareOffsetReset::Earliest);
    assert_eq!(node.acquire_from(&tier, &consumer, 50).0, [(2..3, 1)]);
    for marker_becomes_remote in [false, true] {
        let request = node.begin_fetch(ReaderKind::Consumer(Isolation::ReadCommitted), &[0]);
        if marker_becomes_remote {
            tier.take_over(&mut node);
        }
        tier.serve(&mut node);
        let records = node.fetched(request).remove(0).result.unwrap();
        assert_eq!(records.aborted, [(ProducerId(1), Offset(0)), (ProducerId(2), Offset(1))]);
    }
}
