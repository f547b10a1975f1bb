//! Damaged, suspect and stale replicas (dataplane/REPAIR.md). The test plays the control plane and the leader.

use super::script::*;
use crate::common::*;
use base::*;
use batch::{BatchBuilder, BatchProducer};
use counters::Counter;
use link::RepairProgress::{Blocked, CaughtUp, Paused};
use link::*;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};
use tempfile::TempDir;
use wire::ErrorCode;
use wire::messages::FetchRequest;
use wire::messages::fetch_response::PartitionData;

const COMPACT: &[(&str, &str)] = &[("cleanup.policy", "compact"), ("delete.retention.ms", "3600000")];
/// The epoch under which broker 2 leads after broker 1 has.
const LATER: i32 = EPOCH + 2;
/// The value of the record that `damage` changes consists of this byte.
const VICTIM: u8 = 0xa7;
const VICTIM_OFFSET: i64 = 3;

/// Eight batches with a record of this size. So the index of a batch is its offset.
fn log_of(size: usize) -> Vec<Vec<u8>> {
    let batch = |offset| {
        let value = vec![if offset == VICTIM_OFFSET { VICTIM } else { 1 }; size];
        stored(BatchBuilder::new().append(hours_ago(0), Some(b"key"), Some(&value), &[]).build(), offset, EPOCH)
    };
    (0..8).map(batch).collect()
}

fn hours_ago(hours: i64) -> WallMillis {
    WallMillis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64 - hours * 3_600_000)
}

fn aged(offset: i64, hours: i64) -> Vec<u8> {
    stored(BatchBuilder::new().append(hours_ago(hours), Some(b"key"), Some(b"value"), &[]).build(), offset, EPOCH)
}

fn committed(high_watermark: i64, batches: &[Vec<u8>]) -> PartitionData {
    PartitionData { high_watermark, ..with_batches(0, batches) }
}

/// Changes the victim's value wherever the namespace has it.
fn damage(directory: &Path) {
    let path = directory.join("namespace");
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    for (index, _) in std::fs::read(path).unwrap().chunks(512).enumerate().filter(|(_, it)| *it == [VICTIM; 512]) {
        file.write_all_at(&[0], index as u64 * 512).unwrap();
    }
}

fn drop_under(epoch: i32) -> RepairStep {
    RepairStep::Drop { leader_epoch: LeaderEpoch(epoch) }
}

impl Script {
    /// `run` counts the starts in this directory.
    fn run_in(directory: TempDir, run: i64, config: &[(&str, &str)]) -> Script {
        let mut script = Script::open(directory, false, run * 100, &["size=64MiB", "replica.fetch.backoff.ms=5"]);
        script.config = config.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        script
    }

    /// A follower that has copied each batch in a commit of its own.
    fn filled(log: &[Vec<u8>], config: &[(&str, &str)]) -> Script {
        let mut script = Script::run_in(TempDir::new().unwrap(), 1, config);
        script.assign(0..1, 2, EPOCH);
        script.position(0);
        log.chunks(1).for_each(|batch| _ = script.round(committed(log.len() as i64, batch)));
        script
    }

    fn into_directory(self) -> TempDir {
        self.plane.stop(self.dataplane);
        self.directory
    }

    /// A leader under which a consumer has met the damage.
    fn damaged(log: &[Vec<u8>], config: &[(&str, &str)]) -> Script {
        let directory = Script::filled(log, config).into_directory();
        damage(directory.path());
        let mut script = Script::run_in(directory, 2, config);
        assert_eq!(script.lead(EPOCH + 1).fetch(0, VICTIM_OFFSET, 0).error_code, ErrorCode::KafkaStorageError.code());
        assert_eq!(script.defect().kind, DefectKind::Damaged);
        script
    }

    /// A follower of a compacted topic after a restart. Its Fetch waits.
    fn returned(log: &[Vec<u8>]) -> Script {
        let mut script = Script::run_in(Script::filled(log, COMPACT).into_directory(), 2, COMPACT);
        script.assign(0..1, 2, LATER);
        script.position(0);
        script
    }

    fn report_when(&mut self, holds: impl Fn(&ReplicaReport) -> bool) -> ReplicaReport {
        loop {
            match self.plane.report.filter(&holds) {
                Some(report) => return report,
                None => _ = self.plane.next(),
            }
        }
    }

    fn defect(&mut self) -> Defect {
        self.report_when(|report| report.defect.is_some()).defect.unwrap()
    }

    fn progress(&mut self) -> RepairProgress {
        self.plane.say(ToDataplane::Ping(1));
        self.plane.wait(|message| matches!(message, ToControlPlane::Pong(_)));
        self.plane.report.unwrap().progress
    }

    fn await_progress(&mut self, progress: RepairProgress) {
        self.report_when(|report| report.progress == progress);
    }

    fn order(&mut self, step: RepairStep) {
        let ReplicaReport { partition, round, .. } = self.plane.report.unwrap();
        self.plane.say(ToDataplane::RepairOrders(vec![RepairOrder { partition, round: round + 1, step }]));
        if step != RepairStep::Serve {
            self.report_when(|report| report.round > round);
        }
    }

    fn withdraw(&mut self) {
        self.order(RepairStep::Repair);
        self.assign(0..1, 2, LATER);
    }

    /// Expects a Fetch at this offset that cannot bring the replica into the ISR.
    #[track_caller]
    fn supply(&mut self, offset: i64, answer: PartitionData) {
        let fetch = self.fetch_when(|script, _| script.session.contains_key(&0));
        assert_eq!(fetch.replica_state.replica_epoch, i64::MAX);
        assert_eq!(self.session[&0].fetch_offset, offset);
        self.answer(vec![answer]);
    }

    /// After a gap, the replica asks again until it has read its own log there.
    fn supply_until(&mut self, progress: RepairProgress, offset: i64, batches: &[Vec<u8>]) {
        wait_until("the replica decides about the gap", || {
            if rustix::io::ioctl_fionread(self.socket.as_ref().unwrap()).unwrap() > 0 {
                self.supply(offset, committed(8, batches));
            }
            self.progress() == progress
        });
    }

    fn allow_drop(&mut self) {
        self.await_progress(Paused);
        assert!(self.defect().needs_drop);
        self.order(drop_under(LATER));
    }

    /// The replica becomes whole, asks to join the ISR, and as a leader has exactly these committed batches.
    fn assert_repaired(mut self, from: i64, log: &[Vec<u8>], drops: u64) {
        self.await_progress(CaughtUp);
        self.order(RepairStep::Serve);
        self.fetch_when(|_, fetch| fetch.replica_state.replica_epoch == 1);
        let mut client = self.lead(99);
        let mut next = from;
        for batch in log {
            let request = FetchRequest { isolation_level: 1, ..fetch_request(0, next, 0, 1) };
            let answer = client.ask(11, &request).responses.remove(0).partitions.remove(0);
            assert!(answer.records.unwrap() == *batch, "offset {next}, error {}", answer.error_code);
            next = batch::BatchView::parse_whole(batch).unwrap().next_offset().0;
        }
        assert_eq!(self.counter(Counter::RepairTruncations) + self.counter(Counter::StaleRefills), drops);
        wait_until("no damage is left", || self.counter(Counter::ScrubDamagedOffsets) == 0);
        self.stop();
    }
}

#[test]
fn a_patch_waits_for_a_leader_that_can_read_the_batch_and_drops_nothing() {
    let log = log_of(100_000);
    let mut script = Script::damaged(&log, &[]);
    script.withdraw();
    // Neither a leader that is not ready nor its throttle blocks the repair.
    script.supply(3, with_error(0, ErrorCode::UnknownLeaderEpoch));
    script.supply(3, committed(8, &[]));
    script.position(0);
    assert_eq!(script.progress(), RepairProgress::Working);
    script.answer(vec![with_error(0, ErrorCode::KafkaStorageError)]);
    script.await_progress(Blocked);
    script.supply(3, committed(8, &log[3..]));
    script.supply(8, committed(8, &[]));
    assert!((1..=log[3].len() as u64).contains(&script.counter(Counter::RepairPatchedBytes)));
    script.assert_repaired(0, &log, 0);
}

#[test]
fn an_eligible_replica_fills_to_the_end_of_the_leader() {
    let log = log_of(100);
    let mut script = Script::filled(&log[..2], &[]);
    script.lead(EPOCH + 1);
    let partition = PartitionId { topic: TOPIC, index: PartitionIndex(0) };
    script.plane.say(ToDataplane::RepairOrders(vec![RepairOrder { partition, round: 1, step: RepairStep::FillToEnd }]));
    script.report_when(|report| report.round == 1);
    script.assign(0..1, 2, LATER);
    let mut diverged = committed(0, &[]);
    (diverged.diverging_epoch.epoch, diverged.diverging_epoch.end_offset) = (LATER, 8);
    script.supply(i64::MAX, diverged);
    // The leader has restarted, and has too few followers to raise its high watermark.
    script.supply(2, committed(0, &log[2..5]));
    script.position(0);
    assert_eq!(script.progress(), RepairProgress::Working);
    script.answer(vec![committed(0, &log[5..])]);
    script.await_progress(CaughtUp);
    script.stop();
}

#[test]
fn the_last_copy_drops_nothing_serves_the_rest_and_tells_each_control_plane() {
    let log = log_of(100_000);
    let mut script = Script::damaged(&log, COMPACT);
    script.order(drop_under(EPOCH + 1));
    let mut client = Client::connect(&script.dataplane);
    for offset in [0, 2, 4, 7] {
        assert!(client.fetch_of(0, offset, 0, 1).records.unwrap() == log[offset as usize]);
    }
    assert_eq!(client.produce(0, aged(0, 0).into()).base_offset, 8);
    script.plane = ControlPlane::connect(script.directory.path());
    script.plane.wait(|message| matches!(message, ToControlPlane::StoredPartitions { last: true, .. }));
    let report = script.plane.report.unwrap();
    assert_eq!(report.round, 0);
    assert_eq!(report.defect.map(|defect| defect.from.0..defect.to.0), Some(3..4));
    script.plane.greet();
    script.stop();
}

#[test]
fn a_removal_ends_a_repair_whose_answer_is_on_its_way() {
    let log = log_of(100_000);
    let mut script = Script::damaged(&log, &[]);
    script.withdraw();
    script.position(0);
    let removals = vec![PartitionRemoval { partition: script.plane.report.unwrap().partition, removed_at: 900 }];
    let part =
        AssignmentsPart { provenance: provenance(900), is_whole: false, last: true, assignments: vec![], removals };
    script.plane.say(ToDataplane::Assignments(Box::new(part)));
    script.report_when(|report| report.defect.is_none());
    script.answer(vec![committed(8, &log[3..])]);
    wait_until("no damage is left", || script.counter(Counter::ScrubDamagedOffsets) == 0);
    script.stop();
}

#[test]
fn damage_that_the_leader_has_deleted_goes_with_the_log_start() {
    let log = log_of(100_000);
    let mut script = Script::damaged(&log, &[]);
    script.withdraw();
    script.supply(3, with_error(0, ErrorCode::OffsetOutOfRange));
    script.supply(8, PartitionData { log_start_offset: 5, ..committed(8, &[]) });
    script.assert_repaired(5, &log[5..], 0);
}

#[test]
fn damage_that_the_leader_has_only_in_tiered_storage_is_cut_off() {
    let mut script = Script::damaged(&log_of(100_000), &[("remote.storage.enable", "true")]);
    let moved = || with_error(0, ErrorCode::OffsetMovedToTieredStorage);
    script.withdraw();
    script.supply(3, moved());
    script.supply(8, committed(8, &[]));
    script.supply(3, moved());
    script.supply(0, moved());
    script.allow_drop();
    script.supply(3, moved());
    script.list_offset(-4, 8);
    assert_eq!(script.progress(), RepairProgress::Working);
    script.stop();
}

#[test]
fn intact_records_are_dropped_only_when_the_leader_has_supplied_them() {
    let mut log = log_of(100_000);
    // All replicas lack this offset.
    log.remove(6);
    let mut script = Script::damaged(&log, &[]);
    // The leader has given up the damaged batch.
    log.remove(3);
    script.withdraw();
    script.supply(3, committed(8, &log[3..]));
    // The cut may take the records before the damage too.
    script.supply(0, committed(8, &log[..3]));
    script.supply_until(Blocked, 3, &log[4..]);
    script.supply(3, committed(8, &log[3..4]));
    script.supply(5, with_error(0, ErrorCode::KafkaStorageError));
    script.supply(5, committed(8, &log[4..]));
    script.supply_until(Paused, 6, &log[5..]);
    script.allow_drop();
    script.supply(3, committed(8, &log[3..]));
    script.assert_repaired(0, &log, 1);
}

#[test]
fn a_damaged_log_that_the_leader_has_cleaned_is_filled_anew() {
    let log = log_of(100_000);
    let mut script = Script::damaged(&log, COMPACT);
    script.withdraw();
    script.supply(3, committed(8, &log[7..]));
    script.supply(0, committed(8, &log[7..]));
    script.allow_drop();
    script.supply(0, committed(8, &log[7..]));
    script.assert_repaired(0, &log[7..], 1);
}

#[test]
fn a_suspect_replica_serves_nobody_until_it_has_fetched_what_it_lost() {
    let log = log_of(1500);
    let running = Script::filled(&log, &[]);
    let crashed = TempDir::new().unwrap();
    std::fs::copy(running.directory.path().join("namespace"), crashed.path().join("namespace")).unwrap();
    running.stop();
    damage(crashed.path());
    let mut script = Script::run_in(crashed, 2, &[]);
    assert!(matches!(script.defect(), Defect { kind: DefectKind::Suspect, from: Offset(3), is_unfit: true, .. }));
    // The control plane forgets a report about a log that is not assigned to the node.
    script.plane.report = None;
    script.assign(0..1, 1, EPOCH + 1);
    assert_eq!(script.defect().kind, DefectKind::Suspect);
    script.change_view(vec![view_topic(TOPIC, 1, EPOCH + 1)]);
    assert_eq!(Client::connect(&script.dataplane).fetch(0, 7, 0).error_code, ErrorCode::KafkaStorageError.code());
    script.assign(0..1, 2, LATER);
    script.withdraw();
    script.allow_drop();
    script.supply(3, committed(8, &log[3..5]));
    script.position(0);
    // The node restarts half way. Only the metadata knows that.
    let report = script.plane.report;
    let mut script = Script::run_in(script.into_directory(), 3, &[]);
    assert_eq!(std::mem::replace(&mut script.plane.report, report), None);
    script.withdraw();
    script.supply(5, committed(8, &log[5..7]));
    script.supply(7, with_error(0, ErrorCode::KafkaStorageError));
    script.await_progress(Blocked);
    script.supply(7, committed(8, &log[7..]));
    script.assert_repaired(0, &log, 0);
}

#[test]
fn a_stale_replica_loses_its_deleted_keys_and_its_open_transaction() {
    let mut builder = BatchBuilder::new();
    builder
        .producer(BatchProducer { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence: Some(Sequence(0)) })
        .transactional(true);
    let open = stored(builder.append(hours_ago(2), Some(b"aborted"), Some(b"value"), &[]).build(), 1, EPOCH);
    let mut script = Script::returned(&[aged(0, 2), open]);
    let cleaned = [aged(2, 2), aged(5, 2), aged(9, 2)];
    script.answer(vec![committed(10, &cleaned)]);
    assert!(matches!(script.defect(), Defect { kind: DefectKind::Stale, to: Offset(3), is_unfit: false, .. }));
    script.withdraw();
    script.supply(0, committed(10, &cleaned));
    script.allow_drop();
    // The gaps between old records do not make the refill stale again.
    script.supply(0, committed(10, &cleaned[..2]));
    script.supply(6, committed(10, &cleaned[2..]));
    script.assert_repaired(0, &cleaned, 1);
}

#[test]
fn nothing_is_dropped_in_the_isr_or_under_another_epoch_than_the_order_names() {
    let log = [aged(0, 2)];
    let mut script = Script::returned(&log);
    let cleaned = || committed(6, &[aged(5, 0)]);
    script.answer(vec![cleaned()]);
    script.defect();
    script.assign_with_isr(0..1, 2, LATER, &[1, 2]);
    script.order(drop_under(LATER));
    script.supply(0, cleaned());
    script.await_progress(Paused);
    script.assign(0..1, 2, LATER + 1);
    script.await_progress(RepairProgress::Working);
    script.supply(0, cleaned());
    script.await_progress(Paused);
    // The other replica dies, and an unclean election follows.
    script.order(RepairStep::Serve);
    assert_eq!(script.lead(99).fetch(0, 0, 0).records.unwrap(), log[0]);
    script.report_when(|report| report.defect.is_none());
    script.stop();
}

#[test]
fn neither_a_long_stop_without_a_gap_nor_a_gap_after_a_short_stop_is_stale() {
    for (hours, next) in [(2, 1), (0, 4)] {
        let mut script = Script::returned(&[aged(0, hours)]);
        assert_eq!(script.round(committed(next + 1, &[aged(next, 2)])).fetch_offset, next + 1);
        // The replica was caught up just now, however old its records are. A new leader epoch keeps that.
        script.assign(0..1, 2, LATER + 1);
        script.position(0);
        assert_eq!(script.round(committed(10, &[aged(9, 2)])).fetch_offset, 10);
        script.stop();
    }
}
