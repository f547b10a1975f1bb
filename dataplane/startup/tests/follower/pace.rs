//! How fast a follower outside the ISR fetches.

use super::script::*;
use crate::common::*;
use base::NodeId;
use counters::Counter;
use link::{ConfigResource, ViewChange};
use wire::messages::fetch_response::PartitionData;

const FULL: i32 = 1 << 20;
const SMALL: i32 = 256 << 10;

/// One batch of 100 kB, far from the leader's end.
fn next_batch(script: &Script, index: i32) -> PartitionData {
    let batch = large_batch(script.session[&index].fetch_offset, 100_000);
    PartitionData { high_watermark: 1_000_000, ..with_batches(index, &[batch]) }
}

fn set_rate(script: &mut Script, rate: &str) {
    let entries = vec![("follower.replication.throttled.rate".into(), rate.into())];
    script.change_view(vec![ViewChange::Config { resource: ConfigResource::Broker(NodeId(1)), entries }]);
}

/// Partition 0 gets one batch, and then has to wait. Partition 1 goes on.
fn assert_held(script: &mut Script) {
    script.answer(vec![next_batch(script, 0)]);
    let offset = script.position(1).fetch_offset;
    assert_eq!(script.round(next_batch(script, 1)).fetch_offset, offset + 1);
    assert!(!script.session.contains_key(&0));
    script.answer(vec![]);
    script.fetch_when(|_, fetch| fetch.max_wait_ms >= 100);
    script.answer(vec![]);
}

#[test]
fn a_throttled_partition_leaves_the_session_until_it_may_go_on() {
    let mut script = Script::start(0, &[]);
    set_rate(&mut script, "100");
    script.config = vec![("follower.replication.throttled.replicas".into(), "0:1,1:2".into())];
    script.assign(0..2, 2, EPOCH);
    script.fetch_when(|script, _| script.session.len() == 2);
    assert_eq!([0, 1].map(|index| script.session[&index].partition_max_bytes), [10, FULL]);
    assert_held(&mut script);

    set_rate(&mut script, "2000000");
    assert_eq!(script.position(0).partition_max_bytes, 200_000);
    set_rate(&mut script, "100");
    script.assign(0..2, 2, EPOCH);
    assert_held(&mut script);

    script.assign_with_isr(0..2, 2, EPOCH, &[1, 2]);
    script.position(0);
    assert_eq!(script.round(next_batch(&script, 0)).partition_max_bytes, FULL);
    assert_eq!(script.counter(Counter::FollowerThrottledBytes), 3 * large_batch(0, 100_000).len() as u64);
    script.stop();
}

#[test]
fn beside_clients_the_partitions_that_catch_up_take_turns_with_small_portions() {
    let mut script = Script::start(4, &[]);
    let mut client = script.lead(EPOCH + 1);
    script.fetch_when(|script, _| script.session.keys().eq(&[1, 2, 3]));
    // Returns the limits of the next Fetch.
    let mut round = |has_client: bool, high_watermark: i64| -> Vec<(i32, i32)> {
        let answer = |index: &i32| {
            let offset = script.session[index].fetch_offset;
            PartitionData { high_watermark, ..with_batches(*index, &[batch_at(offset..offset + 1, EPOCH)]) }
        };
        let answers = script.session.keys().map(answer).collect();
        if has_client {
            client.fetch(0, 0, 0);
        }
        script.answer(answers);
        script.next_fetch();
        script.session.iter().map(|(index, asked)| (*index, asked.partition_max_bytes)).collect()
    };
    let all = [1, 2, 3].map(|index| (index, FULL));
    wait_until("all fetch at full speed", || round(false, 1_000_000) == all);
    for index in 1..=3 {
        wait_until("it has a round for itself", || round(true, 1_000_000) == [(index, SMALL)]);
    }
    wait_until("none gives way to producers that are faster", || round(true, 2_000_000) == all);
    script.stop();
}
