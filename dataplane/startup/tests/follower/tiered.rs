//! A follower of a tiered topic. The tests also play its tier process.

use super::script::*;
use crate::common::{DEADLINE, fetch_request};
use base::*;
use batch::{BatchBuilder, BatchProducer};
use counters::Counter;
use link::TierStep;
use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use tier_link::frame::{PREFIX_BYTES, decode_message, decode_prefix, encode_head};
use tier_link::*;
use wire::ErrorCode;
use wire::messages::FetchRequest;

const SEGMENT: SegmentId = SegmentId(Uuid(31));
const MOVED: ErrorCode = ErrorCode::OffsetMovedToTieredStorage;

struct Tier {
    socket: UnixStream,
    /// Of the last request.
    id: u64,
}

impl Tier {
    fn next(&mut self) -> CoreToTier {
        let mut prefix = [0; PREFIX_BYTES];
        self.socket.read_exact(&mut prefix).unwrap();
        let mut message = vec![0; decode_prefix(prefix).unwrap().message];
        self.socket.read_exact(&mut message).unwrap();
        decode_message(&message).unwrap()
    }

    fn expect(&mut self, wanted: &RemoteRequest) -> &mut Tier {
        let CoreToTier::Request { id, request, .. } = self.next() else { panic!("no request") };
        assert_eq!(request, *wanted);
        self.id = id;
        self
    }

    fn answer(&mut self, result: Result<RemoteAnswer, RemoteError>) {
        self.say(&TierToCore::Answer { id: self.id, result });
    }

    fn say(&mut self, message: &TierToCore) {
        let mut bytes = Vec::new();
        encode_head(message, 0, &mut bytes);
        self.socket.write_all(&bytes).unwrap();
    }

    fn expect_state_before(&mut self, offset: i64, epoch: i32) -> &mut Tier {
        self.expect(&RemoteRequest::StateBefore { offset: Offset(offset), epoch: LeaderEpoch(epoch) })
    }

    fn give_state(&mut self, end: i64, starts: &[(i32, i64)]) {
        self.answer(Ok(RemoteAnswer::State { segment: SEGMENT, end: Offset(end), epochs: epochs(starts) }));
    }

    fn give_producers(&mut self, from: i64, producers: Vec<SnapshotProducer>, next: Option<i64>) {
        self.expect(&RemoteRequest::Producers { segment: SEGMENT, from: ProducerId(from) });
        self.answer(Ok(RemoteAnswer::Producers(ProducersPage { producers, next: next.map(ProducerId) })));
    }
}

fn epochs(starts: &[(i32, i64)]) -> Vec<EpochOffset> {
    starts.iter().map(|&(epoch, offset)| EpochOffset { epoch: LeaderEpoch(epoch), offset: Offset(offset) }).collect()
}

/// A Fetch with all partitions waits for its answer.
fn start(partitions: i32, set: &[&str]) -> (Script, Tier) {
    // No tier process runs, so nobody opens the store.
    let tiering = ["remote.log.storage.system.enable=true", "tier.store=\"/unused\"", "replica.fetch.backoff.ms=1"];
    let mut script = Script::start(0, &[&tiering, set].concat());
    let listener = UnixListener::bind(script.directory.path().join(CORES_SOCKET)).unwrap();
    rustix::net::sockopt::set_socket_timeout(&listener, rustix::net::sockopt::Timeout::Recv, Some(DEADLINE)).unwrap();
    let mut tier = Tier { socket: listener.accept().unwrap().0, id: 0 };
    tier.socket.set_read_timeout(Some(DEADLINE)).unwrap();
    assert!(matches!(tier.next(), CoreToTier::Hello { .. }));
    script.config = vec![("remote.storage.enable".into(), "true".into())];
    script.assign(0..partitions, 2, EPOCH);
    script.position(partitions - 1);
    (script, tier)
}

/// The leader's log starts at 0, and its local records at 30, under this epoch.
fn refuse_as_moved(script: &mut Script, epoch: i32) {
    script.answer(vec![with_error(0, MOVED)]);
    script.list_offset_with_epoch(-4, 30, epoch);
    assert_eq!(script.version, 8);
    script.list_offset(-2, 0);
}

/// Its last batch has one record at this offset.
fn producer(id: i64, offset: i64) -> SnapshotProducer {
    SnapshotProducer {
        id: ProducerId(id),
        epoch: ProducerEpoch(0),
        last_batch: Some(SnapshotBatch { last_sequence: Sequence(4), last_offset: Offset(offset), offset_delta: 0 }),
        last_timestamp: i64::MAX,
        coordinator_epoch: -1,
        transaction: None,
    }
}

#[test]
fn a_follower_continues_after_the_remote_records_and_can_lead_with_their_state() {
    let (mut script, mut tier) = start(1, &[]);
    script.round(with_batches(0, &[batch_at(0..3, 0)]));
    script.answer(vec![with_error(0, MOVED)]);
    script.list_offset_with_epoch(-4, 30, EPOCH);
    script.list_offset(-2, 3);
    // The epochs 5 and 4 begin at 30, and epoch 2 has the record before.
    script.end_epoch(4, 4, 30);
    script.end_epoch(3, 2, 30);
    script.end_epoch(1, 0, 12);
    tier.expect_state_before(30, 2).give_state(30, &[(0, 0), (1, 12), (2, 12), (4, 30)]);
    tier.give_producers(0, vec![producer(7, 20)], Some(9));
    let idle = (10..1000).map(|id| producer(id, 5));
    let open = SnapshotProducer { transaction: Some(Offset(25)), ..producer(9, 26) };
    tier.give_producers(9, [open].into_iter().chain(idle).collect(), None);
    let position = script.position(0);
    assert_eq!((position.log_start_offset, position.fetch_offset, position.last_fetched_epoch), (3, 30, 2));
    script.round(with_batches(0, &[batch_at(30..32, EPOCH)]));
    assert_eq!(script.counter(Counter::FollowerRemoteStates), 1);
    assert_eq!(script.call(0, TierStep::Survey).unwrap().epochs, epochs(&[(0, 3), (2, 12), (EPOCH, 30)]));
    assert_eq!(script.call(77, TierStep::Survey), None);

    let mut client = script.lead(6);
    let again = BatchProducer { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence: Some(Sequence(4)) };
    let again = BatchBuilder::new().producer(again).append(WallMillis(1), None, None, &[]).build();
    assert_eq!(client.produce(0, again.into()).base_offset, 20, "a duplicate");
    let request = FetchRequest { isolation_level: 1, ..fetch_request(0, 30, 0, 1 << 20) };
    let answer = client.ask(11, &request).responses.remove(0).partitions.remove(0);
    assert_eq!((answer.log_start_offset, answer.last_stable_offset, answer.high_watermark), (3, 25, 32));
    script.stop();
}

#[test]
fn a_segment_that_reaches_past_the_local_start_has_to_agree_with_the_leader() {
    let (mut script, mut tier) = start(1, &[]);
    refuse_as_moved(&mut script, 0);
    tier.expect_state_before(30, 0).give_state(40, &[(0, 0), (1, 35)]);
    script.end_epoch(1, 1, 40);
    tier.give_producers(0, vec![], None);
    assert_eq!(script.position(0).fetch_offset, 40);

    let position = script.round(diverging(0, 33));
    assert_eq!((position.log_start_offset, position.fetch_offset), (0, 0), "a cut among remote records");
    refuse_as_moved(&mut script, 0);
    tier.expect_state_before(30, 0).give_state(40, &[(0, 0), (1, 35)]);
    script.end_epoch(1, 0, 33);
    script.list_offset_with_epoch(-5, 49, 3);
    script.list_offset(-2, 0);
    script.end_epoch(2, 0, 33);
    tier.expect_state_before(50, 3).give_state(50, &[(0, 0), (3, 33)]);
    tier.give_producers(0, vec![], None);
    assert_eq!(script.position(0).fetch_offset, 50);
    script.stop();
}

#[test]
fn only_a_new_replica_skips_all_that_is_uploaded() {
    let (mut script, mut tier) = start(1, &["follower.fetch.last.tiered.offset.enable=true"]);
    script.answer(vec![with_error(0, MOVED)]);
    script.list_offset(-6, -1);
    assert_eq!(script.version, 11);
    script.list_offset(-4, -1);
    script.position(0);
    script.answer(vec![with_error(0, ErrorCode::OffsetOutOfRange)]);
    script.list_offset(-2, 10);
    script.list_offset_with_epoch(-6, 60, 0);
    script.list_offset(-2, 10);
    tier.expect_state_before(60, 0).give_state(60, &[(0, 0)]);
    tier.give_producers(0, vec![], None);
    let position = script.position(0);
    assert_eq!((position.log_start_offset, position.fetch_offset), (10, 60));

    script.answer(vec![with_error(0, MOVED)]);
    script.list_offset_with_epoch(-4, 80, 0);
    script.list_offset(-2, 90);
    assert_eq!(script.position(0).log_start_offset, 90, "retention has removed all remote records meanwhile");
    script.stop();
}

#[test]
fn a_state_that_contradicts_itself_leaves_the_log_as_it_is() {
    let (mut script, mut tier) = start(1, &[]);
    script.round(with_batches(0, &[batch_at(0..3, 0)]));
    // Such a leader does not know its last tiered offset, so there is no second try.
    script.change_view(vec![metadata_version(20)]);
    for (end, starts) in [(29, &[(0, 0)][..]), (30, &[]), (30, &[(1, 0)]), (30, &[(1, 0), (0, 5)])] {
        refuse_as_moved(&mut script, 0);
        tier.expect_state_before(30, 0).give_state(end, starts);
        assert_eq!(script.position(0).fetch_offset, 3);
    }
    for (producers, next) in [(vec![producer(7, 30)], None), (vec![producer(7, 1); 2], None), (vec![], Some(0))] {
        refuse_as_moved(&mut script, 0);
        tier.expect_state_before(30, 0).give_state(30, &[(0, 0)]);
        tier.give_producers(0, producers, next);
        assert_eq!(script.position(0).fetch_offset, 3);
    }
    assert_eq!(script.counter(Counter::FollowerRemoteStateErrors), 7);
    script.stop();
}

#[test]
fn a_slow_store_holds_up_no_other_partition_and_an_answer_for_an_old_epoch_is_dropped() {
    let (mut script, mut tier) = start(2, &[]);
    refuse_as_moved(&mut script, 0);
    tier.expect_state_before(30, 0);
    script.position(1);
    assert_eq!(script.round(with_batches(1, &[batch_at(0..4, 0)])).fetch_offset, 4);
    script.assign(0..1, 2, EPOCH + 1);
    tier.give_state(30, &[(0, 0)]);
    script.answer(vec![]);
    script.position(0);

    refuse_as_moved(&mut script, 0);
    tier.expect_state_before(30, 0);
    script.position(1);
    drop(tier);
    script.answer(vec![]);
    assert_eq!(script.position(0).fetch_offset, 0, "it tries again");
    assert_eq!(script.counter(Counter::FollowerRemoteStateErrors), 1);
    script.stop();
}

#[test]
fn the_follower_pool_limits_the_open_requests() {
    let (mut script, mut tier) = start(5, &["remote.log.manager.follower.thread.pool.size=1"]);
    script.answer((0..5).map(|index| with_error(index, MOVED)).collect());
    script.list_offset_with_epoch(-4, 30, 0);
    script.list_offset(-2, 0);
    (0..4).for_each(|_| _ = tier.expect_state_before(30, 0));
    let segment =
        CopySource { partition: PartitionId::default(), leader_epoch: LeaderEpoch(0), base: Offset(0), end: Offset(1) };
    tier.say(&TierToCore::Request { id: 1, segment, request: LocalRequest::Probe });
    assert_eq!(tier.next(), CoreToTier::Answer { id: 1, result: Err(LocalError::NotLeader) }, "the fifth waits");
    tier.answer(Err(RemoteError::Unavailable));
    tier.expect_state_before(30, 0);
    script.stop();
}
