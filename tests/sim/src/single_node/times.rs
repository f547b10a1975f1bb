//! Checks offsets by time (dataplane/README.md rule 17): the first batch in offset order whose largest timestamp
//! reaches the target, and in it the first record that does.

use crate::single_node::model::{KnownOffsets, Log, LoggedBatch, Model, SentBatch};
use base::PartitionId;

/// The result of ListOffsets. Offset and timestamp are -1 if there is no such record.
#[derive(Clone, Copy, Debug)]
pub struct ToldTime {
    pub offset: i64,
    pub timestamp: i64,
}

/// The timestamps of the records in a batch, or none if they are unknown.
fn times<'a>(log: &Log, sent: &'a [SentBatch], placed: &'a LoggedBatch) -> &'a [i64] {
    match (log.rules.append_time, &placed.stamped) {
        (true, Some(stamped)) => std::slice::from_ref(stamped),
        (true, None) => &[],
        (false, _) => &sent[placed.batch as usize].times,
    }
}

/// The timestamp of a record by its place in the batch.
fn time_at(times: &[i64], index: i64) -> Option<i64> {
    if times.len() == 1 { times.first().copied() } else { times.get(index as usize).copied() }
}

/// Checks the answer for the time `at`. `floor` is what was known when the request was sent. Topics with retention
/// or compaction are left out, because the model does not know which records they have lost.
pub fn told_time(model: &mut Model, partition: PartitionId, floor: KnownOffsets, at: i64, told: ToldTime) {
    let log = &model.logs[&partition];
    if log.deleted || log.rules.retention_bytes.is_some() || log.rules.compacted {
        return;
    }
    // Only records count that were in the log when the request was sent and still are.
    let first = log.deletes_asked.max(log.log_start);
    let known = |base: i64, placed: &LoggedBatch| base >= first && placed.next <= floor.watermark;
    let largest = |placed: &LoggedBatch| times(log, &model.sent, placed).iter().copied().max();
    for (base, placed) in log.placed.range(first..).filter(|(base, placed)| known(**base, placed)) {
        let passed = told.offset == -1 || placed.next <= told.offset;
        let reaches = largest(placed).is_some_and(|largest| largest >= at);
        assert!(!(passed && reaches), "{partition}: {told:?} for {at} passes {placed:?} at {base}");
    }
    let holds = log.placed.range(..=told.offset).next_back().filter(|(_, placed)| placed.next > told.offset);
    if let Some((base, placed)) = holds {
        let times = times(log, &model.sent, placed);
        let index = told.offset - base;
        let time = time_at(times, index).unwrap_or(told.timestamp);
        assert!(time == told.timestamp && time >= at, "{partition}: {told:?} for {at}, and that record has {time}");
        for before in (0..index).filter(|before| base + before >= first) {
            let time = time_at(times, before).unwrap_or(i64::MIN);
            assert!(time < at, "{partition}: {told:?} for {at} passes a record with {time} in its batch");
        }
    }
    model.stats.times_checked += 1;
}

/// Checks the answer for the largest timestamp. After DeleteRecords, a deleted record may have it, so nothing is
/// compared.
pub fn told_largest_time(model: &mut Model, partition: PartitionId, floor: KnownOffsets, told: ToldTime) {
    let log = &model.logs[&partition];
    if log.deleted || log.rules.retention_bytes.is_some() || log.rules.compacted || log.deletes_asked > 0 {
        return;
    }
    for (base, placed) in log.placed.iter().filter(|(_, placed)| placed.next <= floor.watermark) {
        let largest = times(log, &model.sent, placed).iter().copied().max().unwrap_or(i64::MIN);
        assert!(largest <= told.timestamp, "{partition}: {told:?} is the largest, and {placed:?} at {base} is larger");
    }
    let holds = log.placed.range(..=told.offset).next_back().filter(|(_, placed)| placed.next > told.offset);
    if let Some((base, placed)) = holds {
        let time = time_at(times(log, &model.sent, placed), told.offset - base).unwrap_or(told.timestamp);
        assert!(time == told.timestamp, "{partition}: {told:?} is the largest, and that record has {time}");
    }
    model.stats.largest_times_checked += 1;
}
