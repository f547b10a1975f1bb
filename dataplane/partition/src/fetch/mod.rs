//! Fetch: locates and reads the records of all entries side by side, and answers when all are done.

pub(crate) mod byte_count;
pub(crate) mod fetch_answer;
pub(crate) mod read_window;
pub(crate) mod stored_ranges;
pub(crate) mod waiting_fetches;

use crate::effects::{Context, Effects};
use crate::fetch::fetch_answer::{NamedPart, split_answer};
use crate::fetch::stored_ranges::{range_of_log, range_of_stretch};
use crate::fetch::waiting_fetches::{EntryToWait, FetchToWait};
use crate::partition_table::PartitionTable;
use crate::read::log_read::{LogRead, Progress};
use crate::read::pieces::{header_at, total};
use crate::refusals::of_read;
use crate::replica::Replica;
use crate::replica::epochs::{Continuity, continuity};
use arena::BufferRef;
use base::limits::RESPONSE_WINDOW;
use base::{CoreId, LeaderEpoch, Offset};
use handoff::*;
use nvme_log::{Located, LogPosition, Part, ReadError, Store};

/// Ranges that an answer names behind its ready bytes. No batch has more, and a client that asks for much and takes
/// little holds little.
const RANGES_MAX: usize = 512;
/// Each entry may have so many ready bytes, however many entries the fetch has.
const READY_MIN: usize = 64 * 1024;

#[derive(Debug)]
pub(crate) struct FetchRequest {
    /// This core.
    core: CoreId,
    request_id: PendingRequestId,
    reader: ReaderKind,
    /// The fetch may wait if it gets less than `bytes_min`.
    may_wait: bool,
    bytes_min: u32,
    limits: Limits,
    entries: Vec<Entry>,
    /// The answers of the entries that are done, and their bytes.
    answers: Vec<FetchedPartition>,
    bytes: u32,
    to_wait: Vec<EntryToWait>,
}

/// What entries may still add to the answer.
#[derive(Debug)]
struct Limits {
    bytes_left: u32,
    /// Ready bytes are in memory, and go out with the answer.
    ready_left: usize,
    ready_per_entry: usize,
    /// An earlier part of the same fetch has records.
    earlier_part_has_bytes: bool,
    /// The first entry that has records.
    first_with_bytes: Option<usize>,
}

#[derive(Debug)]
struct Entry {
    asked: FetchEntry,
    /// The length of the first batch. Known after an attempt that could not read it whole.
    first_batch: Option<usize>,
    /// The base offset of the first batch of the answer. It lies behind the fetch offset if that is in a gap.
    first_offset: Offset,
    /// Set if the fetch may wait for more records of the partition.
    to_wait: Option<EntryToWait>,
    /// The answer without its records. Its offsets are taken before the records are located.
    answer: FetchedRecords,
    /// The position in the log of the records that are being read.
    position: LogPosition,
    /// The answer only names these records, which follow.
    rest: Vec<NamedPart>,
}

impl FetchRequest {
    pub(crate) fn new(core: CoreId, command: Fetch) -> FetchRequest {
        let Fetch { request_id, reader, bytes_max, ready_max, has_bytes, wait, bytes_min, entries, .. } = command;
        let count = entries.len();
        let limits = Limits {
            bytes_left: bytes_max,
            ready_left: RESPONSE_WINDOW.min(ready_max as usize),
            ready_per_entry: (RESPONSE_WINDOW / count.max(1)).max(READY_MIN),
            earlier_part_has_bytes: has_bytes,
            first_with_bytes: None,
        };
        FetchRequest {
            core,
            request_id,
            reader,
            may_wait: wait,
            bytes_min,
            limits,
            entries: entries.into_iter().map(Entry::new).collect(),
            answers: Vec::with_capacity(count),
            bytes: 0,
            to_wait: Vec::new(),
        }
    }

    pub(crate) fn request_id(&self) -> PendingRequestId {
        self.request_id
    }

    pub(crate) fn entry_count(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn cancel_wait(&mut self) {
        self.may_wait = false;
    }

    /// Returns true when the entry of the read is done.
    pub(crate) fn advance(&mut self, context: &mut Context<'_>, table: &PartitionTable, read: &mut LogRead) -> bool {
        let number = read.owner().entry;
        let mut result = loop {
            if read.is_to_locate()
                && let Err(error) = self.locate(context, table, read)
            {
                break Err(error);
            }
            let Some((bytes, failure)) = read.take() else { return false };
            let finished = self.entries[number].finish(context.store, self.core, bytes, failure);
            if let Some(result) = finished.transpose() {
                break result;
            }
        };
        let entry = &self.entries[number];
        match &mut result {
            Ok(records) => {
                // As in Kafka, only the newest segment is worth a wait. So a fetch from the cleaned part of a log never
                // waits, although its answer ends where that part ends.
                records.ends_wait =
                    (1..self.bytes_min).contains(&records.bytes) && entry.begins_in_older_segment(context.store, table);
                self.bytes = self.bytes.saturating_add(records.bytes);
                self.may_wait &= records.diverging.is_none() && !records.ends_wait;
                self.to_wait.extend(entry.to_wait.map(|entry| EntryToWait { reported: records.bytes, ..entry }));
            }
            Err(_) => self.may_wait = false,
        }
        self.answers.push(FetchedPartition { index: entry.asked.index, result });
        true
    }

    /// All entries are done. Returns what the fetch has to wait for, if anything.
    pub(crate) fn answer(self, effects: &mut Effects) -> Option<FetchToWait> {
        let FetchRequest { request_id, reader, bytes_min, answers, to_wait, .. } = self;
        effects.answer(request_id.core, Outcome::Fetched { request_id, entries: answers });
        if !self.may_wait || self.bytes >= bytes_min {
            return None;
        }
        effects.counts().fetch_waits += 1;
        Some(FetchToWait { request_id, reader, bytes_min, entries: to_wait })
    }

    /// Checks an entry in Kafka's order (epoch and leadership, divergence, range), locates its records, and begins to
    /// read them. Old versions of Fetch get zstd too, as from Kafka 4.4.
    fn locate(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        read: &mut LogRead,
    ) -> Result<(), FetchError> {
        let number = read.owner().entry;
        let FetchRequest { reader, limits, entries, .. } = self;
        let entry = &mut entries[number];
        read.count_locate().map_err(FetchError::Partition)?;
        let FetchEntry { index, partition, current_epoch, offset, bytes_max, .. } = entry.asked;
        let Context { now, store, .. } = context;
        let (token, replica) = table.leader(partition, current_epoch).map_err(FetchError::Partition)?;
        let (log, visible_end) = (replica.log(), replica.visible_end(store, *reader));
        entry.answer = FetchedRecords {
            high_watermark: replica.high_watermark(),
            last_stable_offset: replica.last_stable_offset(store),
            log_start: store.partition(log).log_start(),
            diverging: check_offset(store, replica, &entry.asked)?,
            ..FetchedRecords::default()
        };
        if entry.answer.diverging.is_some() {
            read.read_parts(context, Vec::new());
            return Ok(());
        }
        let limit = bytes_max.unwrap_or(0);
        let to_wait = EntryToWait { partition: token, index, offset, limit, visible_end, available: 0, reported: 0 };
        let to_wait = entry.to_wait.insert(to_wait);
        let limit = limit.min(limits.bytes_left) as usize;
        match store.locate(*now, log, offset, visible_end, limit) {
            Located::OutOfRange => return Err(FetchError::OutOfRange),
            Located::Nothing => read.read_parts(context, Vec::new()),
            _ if bytes_max.is_none() => return Err(FetchError::NegativeSize),
            Located::NeedsRead(plan) => read.read_index(context, plan),
            Located::Found(parts, position, next) => {
                let available = parts.iter().map(Part::len).sum();
                to_wait.available = u32::try_from(available).unwrap_or(u32::MAX);
                let window = limits.window(number, available, limit);
                let mut answer = split_answer(store, parts, window, entry.first_batch);
                answer.rest.drain(RANGES_MAX.min(answer.rest.len())..).rev().for_each(|part| part.release(store));
                limits.take(number, &answer.ready, &answer.rest);
                if *reader == ReaderKind::Consumer(Isolation::ReadCommitted) && !answer.ready.is_empty() {
                    let aborted = store.partition(log).transactions().aborted(offset, next);
                    entry.answer.aborted = aborted.map(|range| (range.producer, range.first)).collect();
                }
                (entry.position, entry.rest) = (position, answer.rest);
                read.read_parts(context, answer.ready);
            }
        }
        Ok(())
    }
}

impl Entry {
    fn new(asked: FetchEntry) -> Entry {
        Entry {
            first_offset: asked.offset,
            asked,
            first_batch: None,
            to_wait: None,
            answer: FetchedRecords::default(),
            position: LogPosition(0),
            rest: Vec::new(),
        }
    }

    /// Whether a segment begins between the first batch of the answer and the end of what the reader may see.
    fn begins_in_older_segment(&self, store: &Store, table: &PartitionTable) -> bool {
        let (Some(replica), Some(to_wait)) = (table.replica(self.asked.partition), self.to_wait) else { return false };
        store.partition(replica.log()).is_in_older_segment(self.first_offset, to_wait.visible_end)
    }

    /// Completes the answer with the records that were read. Returns none if the records have to be located
    /// again: the store has moved them, or the first batch is longer than the bytes that were read.
    fn finish(
        &mut self,
        store: &mut Store,
        core: CoreId,
        ready: Vec<BufferRef>,
        failure: Option<ReadError>,
    ) -> Progress<FetchedRecords> {
        let (ready_bytes, rest_bytes) = (total(&ready), self.rest.iter().map(NamedPart::len).sum::<usize>());
        // After a failure, the answer ends before the piece that could not be read.
        let length = if failure.is_none() { ready_bytes + rest_bytes } else { ready_bytes };
        let header = header_at(&ready, 0);
        let first_batch = header.map_or(0, |header| header.size as usize);
        self.first_offset = header.map_or(self.asked.offset, |header| header.base_offset);
        let is_whole = first_batch <= length;
        if failure.is_some() || !is_whole {
            self.rest.drain(..).for_each(|part| part.release(store));
        }
        match failure {
            Some(ReadError::Gone) => return Ok(None),
            Some(error) if ready.is_empty() || !is_whole => return Err(of_read(error)),
            None if !is_whole => {
                self.first_batch = Some(first_batch);
                return Ok(None);
            }
            _ => {}
        }
        let (partition, position) = (self.asked.partition, self.position);
        let named = |part| match part {
            NamedPart::Device(stretch) => range_of_stretch(core, partition, stretch),
            NamedPart::Log { at, length } => {
                range_of_log(core, partition, LogPosition(position.0 + at as u64), length as u32)
            }
        };
        Ok(Some(FetchedRecords {
            again: (ready_bytes > 0).then(|| range_of_log(core, partition, self.position, ready_bytes as u32)),
            ready: ready.into_iter().map(BufferRef::into_parcel).collect(),
            rest: self.rest.drain(..).map(named).collect(),
            bytes: u32::try_from(length).unwrap_or(u32::MAX),
            first_batch: u32::try_from(first_batch).unwrap_or(u32::MAX),
            ..std::mem::take(&mut self.answer)
        }))
    }
}

/// Checks that the fetch offset lies in the log. Returns an epoch and its end offset if the reader's log diverges from
/// this one (KIP-595).
fn check_offset(
    store: &Store,
    replica: &Replica,
    asked: &FetchEntry,
) -> Result<Option<(LeaderEpoch, Offset)>, FetchError> {
    let log = store.partition(replica.log());
    if let Some(epoch) = asked.last_fetched_epoch {
        match continuity(log.epochs().starts(), log.end(), epoch, asked.offset) {
            Continuity::Unknown => return Err(FetchError::OutOfRange),
            _ if asked.offset < log.log_start() => return Err(FetchError::OutOfRange),
            Continuity::Diverges(epoch, end) => return Ok(Some((epoch, end))),
            Continuity::Continues => {}
        }
    }
    if asked.offset < log.log_start() || asked.offset > log.end() { Err(FetchError::OutOfRange) } else { Ok(None) }
}

impl Limits {
    /// How many ready bytes an entry may have. None if earlier entries have records, and the first batch of this entry
    /// does not fit behind them.
    fn window(&self, entry: usize, available: usize, limit: usize) -> Option<usize> {
        let is_first = !self.earlier_part_has_bytes && self.first_with_bytes.is_none_or(|first| first >= entry);
        let window = self.ready_per_entry.min(self.ready_left);
        (is_first || (available <= limit && window > 0)).then_some(window)
    }

    /// Subtracts what an entry adds to the answer.
    fn take(&mut self, entry: usize, ready: &[Part], rest: &[NamedPart]) {
        let ready: usize = ready.iter().map(Part::len).sum();
        let all = ready + rest.iter().map(NamedPart::len).sum::<usize>();
        self.ready_left = self.ready_left.saturating_sub(ready);
        self.bytes_left = self.bytes_left.saturating_sub(u32::try_from(all).unwrap_or(u32::MAX));
        if all > 0 {
            self.first_with_bytes = Some(self.first_with_bytes.map_or(entry, |first| first.min(entry)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nvme_log::Stretch;

    fn limits() -> Limits {
        Limits {
            bytes_left: 1000,
            ready_left: 500,
            ready_per_entry: 400,
            earlier_part_has_bytes: false,
            first_with_bytes: None,
        }
    }

    fn part(length: u64) -> Part {
        Part::Device(Stretch::from_words([1, 1, 1, length, 0]).expect("a stretch"))
    }

    #[test]
    fn only_the_first_entry_with_records_may_exceed_the_limits() {
        let mut limits = limits();
        assert_eq!(limits.window(1, 2000, 1000), Some(400));
        limits.take(1, &[part(450)], &[]);
        assert_eq!((limits.bytes_left, limits.ready_left), (550, 50));
        assert_eq!(limits.window(2, 500, 550), Some(50));
        assert_eq!(limits.window(2, 600, 550), None, "its first batch may not fit");
        assert_eq!(limits.window(0, 600, 550), Some(50), "it comes before the one with records");
        limits.take(2, &[part(50)], &[]);
        assert_eq!(limits.window(3, 10, 500), None, "nothing more may be in memory");
        limits.earlier_part_has_bytes = true;
        assert_eq!(limits.window(0, 600, 500), None);
    }
}
