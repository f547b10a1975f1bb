//! The model of the log. It remembers what was sent, acknowledged and read, and checks that the node never
//! contradicts it. It knows the node only through its clients.

use crate::cluster::Cluster;
use crate::single_node::compacted::MissingRecords;
use crate::single_node::stats::Stats;
use crate::single_node::wall_clock::WallClock;
use base::{Monotonic, PartitionId, SortedMap, SortedSet};
use batch::{BatchView, Records, TimestampType};
use std::collections::VecDeque;
use std::time::Duration;
use workloads::pattern;

/// With `durability = "cache"`, a power loss may only take records that are younger than this.
const CACHE_LOSS_MAX: Duration = Duration::from_millis(500);
/// Batches of the simulation inflate to less than this.
const INFLATE_MAX: usize = 64 << 20;

/// A batch that a producer has sent.
#[derive(Clone, Debug)]
pub struct SentBatch {
    pub partition: PartitionId,
    pub records: u32,
    /// Producer id and first sequence.
    pub producer: Option<(i64, i32)>,
    /// The timestamps of its records.
    pub times: Vec<i64>,
    /// When the producer made the batch.
    pub since: Monotonic,
    /// The offset, if the batch is known to be in the log.
    pub offset: Option<i64>,
}

/// A batch in the log.
#[derive(Clone, Copy, Debug)]
pub struct LoggedBatch {
    pub batch: u64,
    pub next: i64,
    bytes: usize,
    /// The header when it was read first. It must not change.
    seen: Option<BatchFingerprint>,
    /// The append time, in topics with LogAppendTime.
    pub stamped: Option<i64>,
}

/// Header fields that show whether a batch is the same. The CRC covers everything except the leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchFingerprint {
    crc: u32,
    epoch: i32,
}

/// Topic settings that matter to the model.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopicRules {
    pub retention_bytes: Option<u64>,
    /// The topic has LogAppendTime.
    pub append_time: bool,
    pub compacted: bool,
}

/// What is known of the log of a partition.
#[derive(Clone, Debug, Default)]
pub struct Log {
    pub placed: SortedMap<i64, LoggedBatch>,
    /// The highest high watermark that a client has seen. It never falls.
    pub watermark: i64,
    /// The highest log start that a client has seen. After a crash, it may fall to the value that DeleteRecords has
    /// acknowledged. As in Kafka, clients may see a new log start before it is durable.
    pub log_start: i64,
    promised_start: i64,
    /// The last changes of the high watermark and of the acknowledged log start: one old change, and all young ones.
    risen: VecDeque<PastOffsets>,
    /// The highest offset in a DeleteRecords request, with or without a response.
    pub deletes_asked: i64,
    pub rules: TopicRules,
    pub deleted: bool,
    /// Bytes that were sent to the partition and may still use space.
    bytes: usize,
    largest: usize,
    missing: MissingRecords,
}

/// High watermark and log start at a moment.
#[derive(Clone, Copy, Debug)]
struct PastOffsets {
    at: Monotonic,
    watermark: i64,
    promised_start: i64,
}

impl Log {
    fn rise(&mut self, now: Monotonic) {
        let risen = PastOffsets { at: now, watermark: self.watermark, promised_start: self.promised_start };
        self.risen.push_back(risen);
        while self.risen.get(1).is_some_and(|next| now.since(next.at) >= CACHE_LOSS_MAX) {
            self.risen.pop_front();
        }
    }
}

/// What was known of a log when a client sent its request. The response must not fall behind it.
#[derive(Clone, Copy, Debug, Default)]
pub struct KnownOffsets {
    pub watermark: i64,
    pub log_start: i64,
    /// The number of the node's run when the request was sent.
    run: u64,
}

impl KnownOffsets {
    pub fn is_of_run(&self, other: &KnownOffsets) -> bool {
        self.run == other.run
    }
}

/// One thing that the model learned. A recording keeps them in order, so that the state at any moment can be computed
/// again.
#[derive(Clone, Debug)]
pub enum ModelEvent {
    Partition(PartitionId, TopicRules),
    Deleted(PartitionId),
    Sent(SentBatch),
    Placed {
        batch: u64,
        base: i64,
        at: Monotonic,
        bytes: usize,
    },
    Stamped(PartitionId, i64, i64),
    Seen(PartitionId, i64, BatchFingerprint),
    /// High watermark and log start.
    Raised(PartitionId, i64, i64),
    Promised(PartitionId, i64),
    DeletesAsked(PartitionId, i64),
    /// The metadata from here on.
    Metadata(Box<Cluster>),
}

#[derive(Clone, Debug, Default)]
pub struct Model {
    pub sent: Vec<SentBatch>,
    pub logs: SortedMap<PartitionId, Log>,
    /// How often a power loss was allowed to take acknowledged records (`durability = "cache"`).
    pub losses: u64,
    /// The wall clock of the node, which stamps append times.
    pub clock: WallClock,
    granted: SortedSet<i64>,
    /// How often the process has died.
    run: u64,
    /// Everything that the model learns, if it is recorded.
    pub journal: Option<Vec<ModelEvent>>,
    /// Describes a response that has not come in time.
    pub late: Option<String>,
    pub stats: Stats,
}

impl Model {
    pub fn note(&mut self, told: impl FnOnce() -> ModelEvent) {
        if let Some(journal) = &mut self.journal {
            journal.push(told());
        }
    }

    pub fn apply(&mut self, told: &ModelEvent) {
        match told.clone() {
            ModelEvent::Partition(partition, rules) => self.add_partition(partition, rules),
            ModelEvent::Deleted(partition) => self.delete_partition(partition),
            ModelEvent::Sent(sent) => self.sent.push(sent),
            ModelEvent::Placed { batch, base, at, bytes } => self.place(at, batch, base, bytes),
            ModelEvent::Stamped(partition, base, time) => self.stamp(partition, base, time),
            ModelEvent::Seen(partition, base, seen) => self.see_as(partition, base, seen),
            // A recording has no power loss with `durability = "cache"`, so nothing in it is young.
            ModelEvent::Raised(partition, watermark, log_start) => {
                let floor = self.no_floor();
                self.told(Monotonic::ZERO, partition, floor, Some(watermark), Some(log_start));
            }
            ModelEvent::Promised(partition, log_start) => {
                let floor = self.no_floor();
                self.promised(Monotonic::ZERO, partition, floor, log_start);
            }
            ModelEvent::DeletesAsked(partition, offset) => self.ask_to_delete(partition, offset),
            ModelEvent::Metadata(_) => {}
        }
    }

    /// A client is about to send DeleteRecords.
    pub fn ask_to_delete(&mut self, partition: PartitionId, offset: i64) {
        self.note(|| ModelEvent::DeletesAsked(partition, offset));
        let log = self.log(partition);
        log.deletes_asked = log.deletes_asked.max(offset);
    }

    pub fn add_partition(&mut self, partition: PartitionId, rules: TopicRules) {
        self.note(|| ModelEvent::Partition(partition, rules));
        self.logs.insert(partition, Log { rules, ..Log::default() });
    }

    pub fn delete_partition(&mut self, partition: PartitionId) {
        self.note(|| ModelEvent::Deleted(partition));
        self.log(partition).deleted = true;
    }

    pub fn is_deleted(&self, partition: PartitionId) -> bool {
        self.logs[&partition].deleted
    }

    fn log(&mut self, partition: PartitionId) -> &mut Log {
        self.logs.get_mut(&partition).unwrap_or_else(|| panic!("{partition} is not one of ours"))
    }

    /// What a client knows that has seen nothing.
    fn no_floor(&self) -> KnownOffsets {
        KnownOffsets { run: self.run, ..KnownOffsets::default() }
    }

    pub fn floor(&self, partition: PartitionId) -> KnownOffsets {
        let log = &self.logs[&partition];
        KnownOffsets { watermark: log.watermark, log_start: log.log_start, run: self.run }
    }

    /// The node gave out a producer id. It must be new.
    pub fn grant(&mut self, id: i64) {
        assert!(self.granted.insert(id), "producer id {id} is given twice");
    }

    /// Notes a new batch before it is sent, and returns its number.
    pub fn send(
        &mut self,
        now: Monotonic,
        partition: PartitionId,
        times: Vec<i64>,
        producer: Option<(i64, i32)>,
    ) -> u64 {
        let sent = SentBatch { partition, records: times.len() as u32, producer, times, since: now, offset: None };
        self.note(|| ModelEvent::Sent(sent.clone()));
        self.sent.push(sent);
        self.sent.len() as u64 - 1
    }

    /// Returns whether DeleteRecords or retention may have moved the log start beyond this offset.
    pub fn may_have_moved(&self, partition: PartitionId, beyond: i64) -> bool {
        let moves = |log: &Log| log.deletes_asked > beyond || log.rules.retention_bytes.is_some();
        self.logs.get(&partition).is_some_and(moves)
    }

    /// Returns whether the batch is known to be in the log.
    pub fn is_placed(&self, batch: u64) -> bool {
        self.sent[batch as usize].offset.is_some()
    }

    /// Notes the size of a batch.
    pub fn weigh(&mut self, partition: PartitionId, bytes: usize) {
        let log = self.log(partition);
        log.bytes += bytes;
        log.largest = log.largest.max(bytes);
    }

    /// The space that the partitions need at most. Extents have unused blocks, and the extents that the cleaner has
    /// replaced wait for their readers.
    pub fn space_needed(&self) -> usize {
        let of = |log: &Log| (2 * log.bytes + (8 * log.largest).max(64 << 10)) << u8::from(log.rules.compacted);
        // The journal, the reserves and the stocks of the cores take the rest.
        (64 << 20) + self.logs.values().filter(|log| !log.deleted).map(of).sum::<usize>()
    }

    /// The size of all batches that were sent to existing partitions.
    pub fn bytes_kept(&self) -> usize {
        self.logs.values().filter(|log| !log.deleted).map(|log| log.bytes).sum()
    }

    /// A batch was acknowledged. `append_time` is the time in the response, or -1 for topics with CreateTime.
    pub fn acknowledged(&mut self, now: Monotonic, batch: u64, base: i64, append_time: i64, bytes: usize) {
        self.stats.acknowledged += 1;
        let SentBatch { partition, since, .. } = self.sent[batch as usize];
        let log = self.log(partition);
        if log.deleted {
            return;
        }
        if log.rules.append_time {
            let shown = self.clock.has_shown(append_time, since, now);
            assert!(shown, "{partition}: batch {batch} was given {append_time}, which the clock never said meanwhile");
            self.stats.append_times_checked += 1;
        }
        self.place(now, batch, base, bytes);
        self.stamp(partition, base, append_time);
    }

    /// Notes the append time of a batch. It must not change later.
    fn stamp(&mut self, partition: PartitionId, base: i64, time: i64) {
        let log = self.log(partition);
        let append_time = log.rules.append_time;
        let Some(placed) = log.placed.get_mut(&base).filter(|_| append_time) else { return };
        let known = placed.stamped.replace(time);
        assert!(known.is_none_or(|known| known == time), "{partition}: {known:?} at {base} was appended at {time}");
        if known.is_none() {
            self.note(|| ModelEvent::Stamped(partition, base, time));
        }
    }

    fn place(&mut self, now: Monotonic, batch: u64, base: i64, bytes: usize) {
        let sent = &mut self.sent[batch as usize];
        let (partition, next) = (sent.partition, base + i64::from(sent.records));
        if let Some(known) = sent.offset.filter(|known| *known != base) {
            panic!("batch {batch} of {partition} stands at {known} and at {base}: {sent:?}");
        }
        sent.offset = Some(base);
        let log = self.logs.get_mut(&partition).expect("it was sent there");
        if let Some(known) = log.placed.get(&base) {
            assert!(
                (known.batch, known.next) == (batch, next),
                "batch {batch} is at {base}..{next} of {partition}, where {known:?} was before"
            );
            return;
        }
        let before = log.placed.range(..base).next_back().filter(|(_, placed)| placed.next > base);
        let after = log.placed.range(base..).next().filter(|(after, _)| **after < next);
        if let Some((other, placed)) = before.or(after) {
            panic!("batch {batch} is at {base}..{next} of {partition}, where {placed:?} at {other} was before");
        }
        log.placed.insert(base, LoggedBatch { batch, next, bytes, seen: None, stamped: None });
        if next > log.watermark {
            log.watermark = next;
            log.rise(now);
        }
        self.note(|| ModelEvent::Placed { batch, base, at: now, bytes });
    }

    /// A client has seen a high watermark and a log start. `floor` is what was known when it sent the request.
    pub fn told(
        &mut self,
        now: Monotonic,
        partition: PartitionId,
        floor: KnownOffsets,
        watermark: Option<i64>,
        log_start: Option<i64>,
    ) {
        let of_this_run = floor.run == self.run;
        let log = self.log(partition);
        if log.deleted {
            return;
        }
        let before = (log.watermark, log.log_start);
        if let Some(watermark) = watermark {
            assert!(
                watermark >= floor.watermark,
                "the high watermark of {partition} fell from {} to {watermark}",
                floor.watermark
            );
            log.watermark = log.watermark.max(watermark);
        }
        if let Some(log_start) = log_start {
            assert!(
                log_start >= floor.log_start,
                "the log start of {partition} fell from {} to {log_start}",
                floor.log_start
            );
            // A log start that a previous run of the node has reported may be gone.
            if log_start > log.log_start && of_this_run {
                let gone = log.placed.range(..log_start).filter(|(_, one)| one.next > log.log_start);
                let gone = gone.filter(|(_, one)| one.next <= log_start).map(|(_, one)| one.bytes).sum();
                // Only topics with retention have small segments. In others, a new log start frees no space.
                if log.rules.retention_bytes.is_some() {
                    log.bytes = log.bytes.saturating_sub(gone);
                }
                log.log_start = log_start;
            }
            // The log start is never beyond the high watermark.
            log.watermark = log.watermark.max(log_start);
        }
        if log.watermark > before.0 {
            log.rise(now);
        }
        let after = (log.watermark, log.log_start);
        if after != before {
            self.note(|| ModelEvent::Raised(partition, after.0, after.1));
        }
    }

    /// DeleteRecords was acknowledged.
    pub fn promised(&mut self, now: Monotonic, partition: PartitionId, floor: KnownOffsets, log_start: i64) {
        self.told(now, partition, floor, None, Some(log_start));
        let log = self.log(partition);
        log.promised_start = log.promised_start.max(log_start);
        log.log_start = log.log_start.max(log_start);
        log.rise(now);
        self.note(|| ModelEvent::Promised(partition, log_start));
    }

    /// The process has died. Log starts that were not acknowledged may be gone.
    pub fn forget_starts(&mut self) {
        self.run += 1;
        for log in self.logs.values_mut() {
            log.log_start = log.promised_start;
        }
    }

    /// Checks bytes that a consumer got from offset `from` on. Returns the next offset. The last batch may be
    /// incomplete.
    pub fn served(&mut self, now: Monotonic, partition: PartitionId, from: i64, bytes: &[u8]) -> i64 {
        let (mut rest, mut position, mut first) = (bytes, from, true);
        while let Ok((view, after)) = BatchView::parse(rest) {
            let header = view.header();
            let (base, next) = (header.base_offset.0, header.next_offset().0);
            let continues = if first { base <= from && next > from } else { base == position };
            let continues = continues || (base > position && self.logs[&partition].rules.compacted);
            assert!(continues, "{partition}: a batch at {base}..{next} follows {position} in an answer from {from}");
            let (batch, offsets) = self.check_batch(partition, &view);
            self.log(partition).missing.note(position..next, &offsets);
            self.stats.empty_batches_served += u64::from(batch.is_none());
            if let Some(batch) = batch.filter(|_| !self.logs[&partition].deleted) {
                self.place(now, batch, base, view.size());
                self.see(partition, &view);
            }
            self.stats.served += 1;
            self.stats.served_bytes += view.size() as u64;
            (rest, position, first) = (after, next, false);
        }
        assert!(!first || bytes.is_empty(), "{partition}: {} bytes at {from} hold no whole batch", bytes.len());
        position
    }

    /// Checks that an offset always has the same batch, with the same append time.
    fn see(&mut self, partition: PartitionId, view: &BatchView<'_>) {
        let header = view.header();
        let (base, largest) = (header.base_offset.0, header.max_timestamp.0);
        let log = self.log(partition);
        let node_time = view.timestamp_type() == TimestampType::LogAppendTime;
        assert_eq!(node_time, log.rules.append_time, "{partition}: {header:?} has another's time");
        let crc = if log.rules.compacted { 0 } else { header.crc };
        self.see_as(partition, base, BatchFingerprint { crc, epoch: header.partition_leader_epoch.0 });
        self.stamp(partition, base, largest);
    }

    fn see_as(&mut self, partition: PartitionId, base: i64, now: BatchFingerprint) {
        let Some(placed) = self.log(partition).placed.get_mut(&base) else { return };
        let seen = placed.seen.replace(now);
        assert!(seen.is_none_or(|seen| seen == now), "{partition} at {base} was {seen:?} and is {now:?}");
        if seen.is_none() {
            self.note(|| ModelEvent::Seen(partition, base, now));
        }
    }

    /// Checks every byte of the batch. Returns its number, unless it is empty, and the offsets of its records.
    fn check_batch(&self, partition: PartitionId, view: &BatchView<'_>) -> (Option<u64>, Vec<i64>) {
        let (header, compacted) = (view.header(), self.logs[&partition].rules.compacted);
        let bad = |why: String| -> ! { panic!("{partition} serves a bad batch: {why}: {header:?}") };
        if let Err(error) = view.check_crc().and_then(|()| view.check_counts()) {
            bad(error.to_string());
        }
        let codec = view.codec().unwrap_or_else(|error| bad(format!("{error:?}")));
        let body = batch::inflate(codec, view.body(), INFLATE_MAX).unwrap_or_else(|error| bad(error.to_string()));
        let (mut found, mut offsets) = (None, Vec::new());
        for record in Records::new(&body, view.records_count()) {
            let record = record.unwrap_or_else(|error| bad(error.to_string()));
            let (number, offset) = (record.offset_delta as u32, header.base_offset.0 + i64::from(record.offset_delta));
            let tag = pattern::tag_of(record.value.unwrap_or_default()).unwrap_or_else(|error| bad(error));
            if tag.partition != partition || tag.record != number || found.is_some_and(|batch| batch != tag.batch) {
                bad(format!("record {number} is {tag:?}"));
            }
            let key = pattern::key(tag.batch, number);
            if record.key != compacted.then_some(&key[..]) || offsets.last() >= Some(&offset) {
                bad(format!("record {number} has the key {:?}, and follows {offsets:?}", record.key));
            }
            found = Some(tag.batch);
            offsets.push(offset);
        }
        if !compacted && header.records_count != header.last_offset_delta + 1 {
            bad("records are missing".to_owned());
        }
        let Some(batch) = found else { return (None, offsets) };
        let Some(sent) = self.sent.get(batch as usize) else { bad(format!("batch {batch} was never sent")) };
        let producer = header.producer().map(|stamp| (stamp.id.0, stamp.base_sequence.0));
        if sent.partition != partition
            || sent.records != header.last_offset_delta as u32 + 1
            || sent.producer != producer
        {
            bad(format!("batch {batch} was sent as {sent:?}"));
        }
        (found, offsets)
    }

    /// Handles a power loss with `durability = "cache"`. Records that were young when the node last ran may be gone.
    /// Records below a high watermark that was seen earlier must be there.
    pub fn lose_young(&mut self, ran_at: Monotonic) {
        self.losses += 1;
        for log in self.logs.values_mut().filter(|log| !log.deleted) {
            let old = |risen: &&PastOffsets| ran_at.since(risen.at) >= CACHE_LOSS_MAX;
            let old = log.risen.iter().rev().find(old).copied();
            let old = old.unwrap_or(PastOffsets { at: ran_at, watermark: 0, promised_start: 0 });
            for placed in log.placed.split_off(&old.watermark).into_values() {
                self.sent[placed.batch as usize].offset = None;
            }
            (log.watermark, log.promised_start) = (old.watermark, old.promised_start);
            log.log_start = old.promised_start;
            log.risen = VecDeque::from([old]);
            // The record that has superseded a missing one may be lost, and the missing one back.
            log.missing = MissingRecords::default();
        }
    }

    /// A consumer has read the whole partition. Checks that it has seen every batch in the log.
    pub fn audit(&mut self, partition: PartitionId, start: i64, end: i64) {
        let log = &self.logs[&partition];
        // Retention may have moved the log start in the meantime.
        assert!(start <= log.log_start, "{partition} starts at {start}, and only {} was told", log.log_start);
        assert!(end >= log.watermark, "{partition} ends at {end}, and {} was told", log.watermark);
        let mut position = start;
        for (base, placed) in log.placed.iter().filter(|(_, placed)| placed.next > start) {
            assert!(*base <= position || log.rules.compacted, "{partition} has nothing at {position}..{base}");
            position = placed.next;
        }
        assert!(position == end, "{partition} ends at {end}, its records at {position}");
        let audited = log.placed.range(start..).count() as u64;
        let sequences = self.audit_sequences(partition, log);
        let epochs = audit_epochs(partition, log, start);
        let retention = self.audit_retention(partition, log, start);
        let batches = log.placed.iter().map(|(base, placed)| (*base..placed.next, placed.batch));
        self.stats.removals_checked += log.missing.audit(partition, start, batches);
        self.stats.audited_batches += audited;
        self.stats.sequences_checked += sequences;
        self.stats.epochs_checked += epochs;
        self.stats.retention_checked += u64::from(retention);
    }

    /// Checks that the sequences of each idempotent producer are continuous.
    fn audit_sequences(&self, partition: PartitionId, log: &Log) -> u64 {
        let (mut next, mut compared): (SortedMap<i64, i32>, u64) = (SortedMap::new(), 0);
        for placed in log.placed.values() {
            let sent = &self.sent[placed.batch as usize];
            let Some((id, sequence)) = sent.producer else { continue };
            let wanted = next.get(&id).copied();
            compared += u64::from(wanted.is_some());
            let wanted = wanted.unwrap_or(sequence);
            assert!(
                wanted == sequence || self.losses > 0,
                "{partition}: batch {} of producer {id} has sequence {sequence} where {wanted} follows",
                placed.batch
            );
            next.insert(id, sequence_after(sequence, sent.records));
        }
        compared
    }

    /// Checks that retention has left at least `retention.bytes`. A power loss may take young records later.
    fn audit_retention(&self, partition: PartitionId, log: &Log, start: i64) -> bool {
        if start <= log.deletes_asked {
            return false;
        }
        let Some(kept) = log.rules.retention_bytes else {
            panic!("{partition} starts at {start}: nobody deleted beyond {}", log.deletes_asked)
        };
        if self.losses > 0 || log.rules.compacted {
            return false;
        }
        let bytes: usize = log.placed.values().filter(|placed| placed.next > start).map(|placed| placed.bytes).sum();
        assert!(bytes as u64 >= kept, "{partition}: {bytes} bytes are left of {kept} that are to be kept");
        true
    }

    /// Existing partitions in order.
    pub fn live(&self) -> Vec<PartitionId> {
        self.logs.iter().filter(|(_, log)| !log.deleted).map(|(partition, _)| *partition).collect()
    }
}

/// Checks that leader epochs never fall along the log. Returns how many batches were compared.
fn audit_epochs(partition: PartitionId, log: &Log, start: i64) -> u64 {
    let mut compared = 0;
    let batches: Vec<(&i64, &LoggedBatch)> = log.placed.range(start..).collect();
    for pair in batches.windows(2) {
        let ((_, before), (at, after)) = (pair[0], pair[1]);
        if let (Some(before), Some(after)) = (before.seen, after.seen) {
            assert!(before.epoch <= after.epoch, "{partition} at {at}: epoch {} after {}", after.epoch, before.epoch);
            compared += 1;
        }
    }
    compared
}

/// The sequence that follows `records` records from `sequence` on. 0 follows the largest.
pub fn sequence_after(sequence: i32, records: u32) -> i32 {
    ((i64::from(sequence) + i64::from(records)) % (1 << 31)) as i32
}
