//! What the answers of a leader do to the follower's log.

use super::script::*;
use crate::common::{fetch_request, records};
use base::{ProducerEpoch, ProducerId, Sequence, WallMillis};
use batch::{BatchBuilder, BatchProducer, EndTransaction};
use counters::Counter;
use wire::ErrorCode;
use wire::messages::FetchRequest;
use wire::messages::fetch_response::PartitionData;

/// Partition 0 has these batches, and its Fetch waits for an answer.
fn follower_with(batches: &[Vec<u8>]) -> Script {
    let mut script = Script::start(1, &[]);
    script.position(0);
    script.round(with_batches(0, batches));
    script
}

fn assert_log(mut script: Script, from: i64, batches: &[Vec<u8>]) {
    let answer = script.lead(99).fetch(0, from, 0);
    assert!(answer.records == Some(batches.concat().into()), "{answer:?}");
    script.stop();
}

#[test]
fn batches_are_stored_unchanged_with_their_gaps_and_an_incomplete_one_is_dropped() {
    let batches = [batch_at(0..3, 1), large_batch(7, 40_000), batch_at(8..9, EPOCH)[..30].to_vec()];
    let script = follower_with(&batches);
    assert_eq!(script.session[&0].fetch_offset, 8);
    assert_eq!(script.session[&0].last_fetched_epoch, EPOCH);
    assert_log(script, 0, &batches[..2]);
}

#[test]
fn a_diverged_log_is_cut_epoch_by_epoch() {
    let mut script = follower_with(&[batch_at(0..2, 1), batch_at(2..4, 1), batch_at(4..6, 3)]);
    script.round(PartitionData { high_watermark: 6, ..with_batches(0, &[]) });
    let position = script.round(diverging(2, 9));
    assert_eq!((position.fetch_offset, position.last_fetched_epoch), (4, 1));
    assert_eq!(script.round(diverging(1, 2)).fetch_offset, 2);
    script.round(with_batches(0, &[batch_at(2..3, 2)]));
    assert_eq!(script.counter(Counter::FollowerTruncations), 2);
    assert_eq!(script.lead(9).fetch(0, 0, 0).high_watermark, 3);
    assert_log(script, 0, &[batch_at(0..2, 1), batch_at(2..3, 2)]);
}

#[test]
fn an_epoch_that_was_led_without_a_record_is_removed() {
    let mut script = follower_with(&[batch_at(0..2, EPOCH)]);
    script.lead(6);
    script.assign(0..1, 2, 7);
    assert_eq!(script.position(0).last_fetched_epoch, 6);
    assert_eq!(script.round(diverging(EPOCH, 4)).last_fetched_epoch, EPOCH);
    let position = script.round(with_batches(0, &[batch_at(2..4, EPOCH)]));
    assert_eq!((position.fetch_offset, position.last_fetched_epoch), (4, EPOCH));
    assert_eq!(script.counter(Counter::FollowerEmptyEpochs), 1);
    script.stop();
}

#[test]
fn a_batch_of_a_newer_epoch_than_the_fetch_is_not_stored() {
    let script = follower_with(&[batch_at(0..2, EPOCH), batch_at(2..4, EPOCH + 1)]);
    assert_eq!(script.session[&0].fetch_offset, 2);
    script.stop();
}

#[test]
fn an_answer_from_before_a_change_of_role_is_dropped() {
    // A Fetch that waits so briefly is never given up, so the late answer arrives.
    let mut script = Script::start(3, &["replica.fetch.wait.max.ms=1"]);
    script.position(2);
    let mut client = script.lead(6);
    script.assign(1..2, 2, 6);
    script.answer((0..3).map(|index| with_batches(index, &[batch_at(0..2, EPOCH)])).collect());
    let position = script.position(1);
    assert_eq!((position.fetch_offset, position.current_leader_epoch), (0, 6));
    assert_eq!(script.session[&2].fetch_offset, 2);
    assert_eq!(client.produce(0, records(&["own"])).base_offset, 0);
    script.stop();
}

#[test]
fn a_follower_below_the_log_start_begins_there_also_inside_a_batch() {
    let mut script = follower_with(&[batch_at(0..2, 1)]);
    script.answer(vec![with_error(0, ErrorCode::OffsetOutOfRange)]);
    script.list_offset(-2, 12);
    let position = script.position(0);
    assert_eq!((position.fetch_offset, position.last_fetched_epoch), (12, -1));
    let batches = [batch_at(10..15, 2)];
    let position =
        script.round(PartitionData { high_watermark: 15, log_start_offset: 12, ..with_batches(0, &batches) });
    assert_eq!((position.log_start_offset, position.fetch_offset), (12, 15));
    assert_log(script, 12, &batches);
}

#[test]
fn a_cut_below_the_own_log_start_empties_the_log() {
    let mut script = follower_with(&[batch_at(0..4, 1), batch_at(4..9, 1)]);
    let position = script.round(PartitionData { high_watermark: 9, log_start_offset: 6, ..with_batches(0, &[]) });
    assert_eq!(position.log_start_offset, 6);
    let position = script.round(diverging(1, 4));
    assert_eq!((position.log_start_offset, position.fetch_offset), (4, 4));
    script.answer(vec![with_error(0, ErrorCode::OffsetOutOfRange)]);
    script.list_offset(-2, 0);
    script.list_offset(-1, 3);
    assert_eq!(script.position(0).fetch_offset, 3);
    script.round(with_batches(0, &[batch_at(3..5, 2)]));
    assert_log(script, 3, &[batch_at(3..5, 2)]);
}

/// Partition 0 has four segments with a record each. The first two records are committed.
fn follower_of_segments(setting: (&str, &str)) -> Script {
    let mut script = Script::start(0, &["log.retention.check.interval.ms=10", "log.cleaner.backoff.ms=10"]);
    script.config = [("segment.bytes", "1048576"), setting].map(|(name, value)| (name.into(), value.into())).into();
    script.assign(0..1, 2, EPOCH);
    script.position(0);
    let batches = [0, 1, 2, 3].map(|offset| large_batch(offset, 600_000));
    script.round(PartitionData { high_watermark: 2, ..with_batches(0, &batches) });
    script
}

#[test]
fn retention_deletes_up_to_the_high_watermark_of_the_leader() {
    let mut script = follower_of_segments(("retention.ms", "1"));
    let began = std::time::Instant::now();
    while script.round(with_batches(0, &[])).log_start_offset == 0 {
        assert!(began.elapsed() < crate::common::DEADLINE, "nothing is deleted");
    }
    assert_eq!(script.session[&0].log_start_offset, 2);
    script.stop();
}

#[test]
fn the_cleaner_compacts_a_followed_log() {
    let mut script = follower_of_segments(("cleanup.policy", "compact"));
    script.answer(vec![]);
    script.fetch_when(|script, _| script.counter(Counter::CleanerPasses) > 0);
    let answer = script.lead(6).fetch(0, 0, 0);
    assert!(batch::BatchView::parse(&answer.records.unwrap()).unwrap().0.base_offset().0 > 0);
    script.stop();
}

#[test]
fn a_follower_that_becomes_leader_knows_producers_and_transactions() {
    let now = WallMillis(1_700_000_000_000);
    let batch_of = |id, is_transactional| {
        let mut builder = BatchBuilder::new();
        builder.producer(BatchProducer {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            base_sequence: Some(Sequence(0)),
        });
        builder.transactional(is_transactional);
        builder.append(now, None, Some(b"value"), &[]).build()
    };
    let abort =
        EndTransaction { committed: false, coordinator_epoch: 0 }.build(ProducerId(7), ProducerEpoch(0), now).build();
    let batches = [batch_of(7, true), batch_of(8, false), abort, batch_of(9, true)];
    let batches: Vec<_> = batches.into_iter().zip(0..).map(|(batch, offset)| stored(batch, offset, EPOCH)).collect();
    let mut script = follower_with(&batches);
    let mut client = script.lead(6);
    assert_eq!(client.produce(0, batch_of(8, false).into()).base_offset, 1, "a duplicate");
    let request = FetchRequest { isolation_level: 1, ..fetch_request(0, 0, 0, 1 << 20) };
    let answer = client.ask(11, &request).responses.remove(0).partitions.remove(0);
    assert_eq!((answer.last_stable_offset, answer.high_watermark), (3, 4));
    assert_eq!(answer.aborted_transactions.unwrap()[0].producer_id, 7);
    script.stop();
}

#[test]
fn a_partition_that_cannot_be_stored_fails_alone() {
    let set = ["size=64MiB", "replica.fetch.backoff.ms=600000"];
    let mut script = Script::start(6, &set);
    script.position(5);
    script.round(with_batches(0, &[batch_at(0..2, 1)]));
    let mut damaged = batch_at(0..2, 1);
    *damaged.last_mut().unwrap() ^= 1;
    script.answer(vec![
        diverging(1, -7),
        PartitionData { high_watermark: 40, ..with_batches(1, &[large_batch(0, 64 << 20)]) },
        with_batches(2, &[damaged]),
        with_batches(3, &[batch_at(0..2, 1), batch_at(1..3, 1)]),
        with_batches(5, &[large_batch(0, 3 << 20)]),
    ]);
    script.next_fetch();
    let megabyte = large_batch(0, 1 << 20);
    let too_many: Vec<_> = (0..64).map(|offset| stored(megabyte.clone(), offset, EPOCH)).collect();
    script.answer(vec![with_batches(4, &too_many)]);
    script.fetch_when(|script, _| script.counter(Counter::FollowerFailedPartitions) == 5);
    assert_eq!(Vec::from_iter(script.session.keys().copied()), [5]);
    assert_eq!(script.session[&5].fetch_offset, 1);
    assert_eq!(script.counter(Counter::FollowerLagMax), 40);
    script.stop();
}
