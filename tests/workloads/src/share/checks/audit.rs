//! Audits the logs at the end of a run. Each group must have finished each record, for example by an accept.
//! If a group has dead letters, a record that was rejected or reached its delivery limit must have one.
//! No other record may have one.

use super::ledger::Ledger;
use super::records::for_each_record;
use crate::share::scenario::Removal;
use crate::share::terms::{GROUPS, QueueId, TOPIC, Verdict};
use crate::tools::ReadLog;
use crate::{Checked, Excuse, Violation};
use base::SortedSet;
use batch::RecordView;

pub const NO_DEAD_LETTER: &str = "has no dead letter";

/// `logs` has the batches of each replica of each partition. `letters` has the batches of the dead-letter topic.
pub fn audit_replicas(ledger: &mut Ledger, removal: Removal, logs: &[Vec<&[u8]>], letters: &[u8]) -> Checked<()> {
    let mut kept = Vec::new();
    for (partition, replicas) in (0..).zip(logs) {
        let replicas = replicas.iter().map(|log| ledger.records.read(partition, log)).collect::<Checked<Vec<_>>>()?;
        kept.push(replicas.into_iter().reduce(|one, other| &one & &other).unwrap_or_default());
    }
    audit_records(ledger, removal, &kept, letters)?;
    for id in QueueId::all() {
        let start = ledger.queue(id).loaded_start().max(ledger.records.deleted_below(id.partition));
        let unfinished = ledger.records.known_offsets(id.partition).find(|offset| *offset >= start);
        if let Some(offset) = unfinished {
            return Err(ledger.queue(id).violation(offset, "is not finished in the stored state"));
        }
    }
    Ok(())
}

/// `logs` has what a consumer has read of the topic and of the dead-letter topic.
pub fn audit_leaders(ledger: &mut Ledger, removal: Removal, logs: &[ReadLog]) -> Checked<()> {
    let mut kept = Vec::new();
    let mut letters = Vec::new();
    for log in logs {
        if log.topic != TOPIC {
            letters.extend_from_slice(&log.batches);
            continue;
        }
        let present = ledger.records.read(log.index, &log.batches)?;
        // The cleaner of an earlier leader may have removed more than that of this one.
        kept.push(if removal == Removal::Compaction {
            &present & &ledger.records.last_of_each_key(log.index)
        } else {
            present
        });
    }
    audit_records(ledger, removal, &kept, &letters)
}

/// For each partition, `kept` has the offsets of the records that no replica has removed.
fn audit_records(ledger: &mut Ledger, removal: Removal, kept: &[SortedSet<i64>], letters: &[u8]) -> Checked<()> {
    let mut letters = read_letters(ledger, letters)?;
    for (partition, kept) in (0..).zip(kept) {
        for offset in ledger.records.known_offsets(partition).collect::<Vec<_>>() {
            let removed_by = if offset < ledger.records.deleted_below(partition) {
                Removal::DeleteRecords
            } else if kept.contains(&offset) {
                Removal::Nothing
            } else if removal == Removal::Compaction {
                Removal::Compaction
            } else {
                return Err(Violation(format!("the record at offset {offset} of {TOPIC}-{partition} is lost")));
            };
            for id in GROUPS.map(|group| QueueId { group, partition }) {
                let cause = cause_of(ledger, id, offset, removed_by, letters.remove(&(id, offset)))?;
                ledger.situations.count(cause);
            }
        }
    }
    // The remaining letters name offsets at which no record was seen. Only a removed record can explain that.
    match letters.first().filter(|_| removal == Removal::Nothing) {
        Some((id, offset)) => Err(ledger.queue(*id).violation(*offset, "has a dead letter, but no record")),
        None => Ok(()),
    }
}

/// Returns why the start offset may have passed this record.
fn cause_of(
    ledger: &mut Ledger,
    id: QueueId,
    offset: i64,
    removed_by: Removal,
    has_letter: bool,
) -> Checked<&'static str> {
    let batch = ledger.records.batch_at(id.partition, offset);
    let queue = ledger.queue(id);
    let is_hidden = queue.rules().reads_committed && !batch.is_committed;
    let is_accepted = queue.has_verdict(offset, Verdict::Accept);
    let is_rejected = queue.has_verdict(offset, Verdict::Reject);
    let may_be_exhausted = queue.may_have_reached_limit(offset, batch.sent);
    let cause = match removed_by {
        _ if is_hidden => "aborted records that were not delivered",
        _ if is_accepted => "records accepted",
        _ if is_rejected => "records rejected",
        _ if queue.has_reached_limit(offset) => "records that reached their limit",
        Removal::Compaction => "records compacted before their acknowledgement",
        Removal::DeleteRecords => "records deleted before their acknowledgement",
        Removal::Nothing if may_be_exhausted => Excuse::LOST_DELIVERIES.name,
        Removal::Nothing => return Err(queue.violation(offset, "is skipped without cause")),
    };
    let takes_letter = queue.rules().has_dead_letters && !is_hidden;
    // As in Kafka, an acknowledgement below the start offset succeeds and changes nothing. So a confirmed reject may
    // have come after an accept or after the removal of the record. The stored state tells these cases apart.
    let has_failed = queue.was_archiving(offset) || (!is_accepted && removed_by == Removal::Nothing);
    let may_have_failed = is_rejected || may_be_exhausted;
    match has_letter {
        false if takes_letter && has_failed => Err(queue.violation(offset, NO_DEAD_LETTER)),
        true if !(takes_letter && may_have_failed) => Err(queue.violation(offset, "has a dead letter without cause")),
        _ => Ok(cause),
    }
}

/// Checks the content of the dead letters. Returns the share partition and the offset that each of them names.
fn read_letters(ledger: &mut Ledger, batches: &[u8]) -> Checked<SortedSet<(QueueId, i64)>> {
    let mut letters = SortedSet::new();
    for_each_record(batches, |_, letter| {
        let (id, offset) =
            origin_of(letter).ok_or_else(|| Violation(format!("a dead letter has wrong headers: {letter:?}")))?;
        let queue = ledger.queue(id);
        let count = header(letter, "delivery.count").and_then(|count| count.parse().ok());
        let has_valid_count = count.is_some_and(|count| (1..=queue.rules().delivery_limit).contains(&count));
        let has_reason = match header(letter, "message") {
            Some("Offset rejected by client.") => queue.has_verdict(offset, Verdict::Reject),
            Some("Offset delivery count exceeded the threshold.") => count == Some(queue.rules().delivery_limit),
            _ => false,
        };
        if !has_valid_count
            || (queue.rules().is_exact && !has_reason)
            || (letter.value.is_some() && !queue.rules().copies_records)
        {
            return Err(queue.violation(offset, &format!("has a wrong dead letter: {letter:?}")));
        }
        if letter.value.is_some() {
            ledger.records.check(id.partition, offset, letter)?;
            ledger.situations.count("dead letters with a copy of the record");
        }
        ledger.situations.count_if(!letters.insert((id, offset)), "dead letters that were written again");
        Ok(())
    })?;
    Ok(letters)
}

fn origin_of(letter: &RecordView<'_>) -> Option<(QueueId, i64)> {
    let id = QueueId::find(header(letter, "group")?, header(letter, "partition")?.parse().ok()?)?;
    (header(letter, "topic")? == TOPIC).then_some((id, header(letter, "offset")?.parse().ok()?))
}

fn header<'a>(letter: &RecordView<'a>, name: &str) -> Option<&'a str> {
    let header = letter.headers().find(|header| header.key.strip_prefix(b"__dlq.errors.") == Some(name.as_bytes()))?;
    str::from_utf8(header.value?).ok()
}
