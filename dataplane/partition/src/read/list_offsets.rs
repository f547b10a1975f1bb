//! ListOffsets: the ends of a log are known at once. A record is found by its time in three steps: the store's index
//! leads to a stretch of batches, their headers lead to a batch, and the batch is searched for the record.

use crate::effects::{Context, Effects, JobOwner, Timer};
use crate::fetch::nearest::serving_replica;
use crate::partition_table::PartitionTable;
use crate::read::log_read::{LogRead, Progress};
use crate::read::pieces::total;
use crate::refusals;
use crate::remote::time_search::RemoteSearch;
use crate::replica::Replica;
use arena::{BufferRef, Parcel};
use base::{Call, LeaderEpoch, Offset, PartitionId, WallMillis, Work};
use batch::{BatchView, Codec, FoundTime, InflateLimits, NO_TIMESTAMP, TimeQuery, find_time};
use bytes::Bytes;
use handoff::*;
use nvme_log::{Located, LogSlot, ReadError, Store};
use std::ops::Deref;

/// Bytes that are searched at a time, or one batch if it is larger. No stretch of the store's index is longer.
const STRETCH_BYTES: usize = 64 * 1024;
/// Stretches that an entry searches in a turn. After them, other requests get their turn.
const STRETCHES_PER_TURN: usize = 3;
/// A batch with more records is searched by a helper thread.
const INLINE_RECORDS_MAX: i32 = 4096;
/// More bytes are copied together and searched by a helper thread.
const INLINE_BYTES_MAX: usize = 256 * 1024;

const NOT_FOUND: ListedOffset = ListedOffset { offset: None, timestamp: None, epoch: None };

#[derive(Debug)]
pub(crate) struct OffsetLookup {
    request_id: PendingRequestId,
    entries: Vec<(EntryIndex, State)>,
}

#[derive(Debug)]
enum State {
    Searching(Box<Search>),
    Done(Result<ListedOffset, ListOffsetsError>),
}

/// A search for a record by its time.
#[derive(Clone, Debug)]
struct Search {
    partition: PartitionId,
    epoch: Option<LeaderEpoch>,
    /// Set if a follower may answer too.
    of_followers: Option<ReaderKind>,
    log: LogSlot,
    target: Target,
    /// The end of what the client may see.
    visible_end: Offset,
    /// The largest timestamp is searched below this offset. As in Kafka, its record may be in an open transaction, and
    /// a `read_committed` client is then told that there is none.
    largest_end: Offset,
    /// The leader does not know yet which records are committed. If nothing is found, the client has to try again
    /// (KIP-207).
    is_end_uncertain: bool,
    limits: InflateLimits,
    /// All batches before this offset were searched. None before the index was read.
    cursor: Option<Offset>,
    /// The largest timestamp and the offset of its batch, as the index has told them last.
    largest: Option<(WallMillis, Offset)>,
    /// The batches of the present stretch that are not searched yet.
    unsearched: Option<Bytes>,
    remote: RemoteSearch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    /// The first record with this timestamp or a later one.
    AtOrAfter(WallMillis),
    /// The record with the largest timestamp. It is `NO_TIMESTAMP` until the index was read.
    Largest(WallMillis),
}

impl OffsetLookup {
    pub(crate) fn new(store: &Store, table: &PartitionTable, command: ListOffsets) -> OffsetLookup {
        let ListOffsets { request_id, reader, version, time, entries } = command;
        let entry = |entry: ListOffsetsEntry| {
            let state = begin_entry(store, table, reader, version, time, &entry);
            (entry.index, state.unwrap_or_else(|error| State::Done(Err(error))))
        };
        OffsetLookup { request_id, entries: entries.into_iter().map(entry).collect() }
    }

    pub(crate) fn entry_count(&self) -> usize {
        self.entries.len()
    }

    /// Returns true when the entry of the read is done.
    pub(crate) fn advance(&mut self, context: &mut Context<'_>, table: &PartitionTable, read: &mut LogRead) -> bool {
        let state = &mut self.entries[read.owner().entry].1;
        if let State::Searching(search) = state
            && let Some(result) = search.advance(context, table, read).transpose()
        {
            *state = State::Done(result);
        }
        matches!(state, State::Done(_))
    }

    /// A helper thread has searched a batch.
    pub(crate) fn on_job(&mut self, entry: usize, job: Box<dyn Work>) {
        let state = &mut self.entries[entry].1;
        let State::Searching(search) = state else { unreachable!("the entry has waited for this job") };
        let Searched { found, cursor } = Call::result(job);
        search.cursor = cursor;
        if let Some(found) = found.transpose() {
            *state = State::Done(found.and_then(|found| search.result(Some(found))));
        }
    }

    pub(crate) fn answer(self, effects: &mut Effects) {
        let request_id = self.request_id;
        effects.answer(request_id.core, Outcome::OffsetsListed { request_id, entries: self.into_results().collect() });
    }

    pub(crate) fn into_results(self) -> impl Iterator<Item = (EntryIndex, Result<ListedOffset, ListOffsetsError>)> {
        self.entries.into_iter().map(|(index, state)| match state {
            State::Done(result) => (index, result),
            State::Searching(_) => unreachable!("all entries are done"),
        })
    }
}

/// Each special time exists since some version of the request. Kafka knows no other negative times.
fn is_supported(query: OffsetQuery, version: i16) -> bool {
    match query {
        OffsetQuery::Latest | OffsetQuery::Earliest => version >= 1,
        OffsetQuery::MaxTimestamp => version >= 7,
        OffsetQuery::EarliestLocal => version >= 8,
        OffsetQuery::LatestTiered => version >= 9,
        OffsetQuery::EarliestPendingUpload => version >= 11,
        OffsetQuery::At(time) => time >= 0,
    }
}

/// Answers an entry at once, or begins its search.
fn begin_entry(
    store: &Store,
    table: &PartitionTable,
    reader: ReaderKind,
    version: i16,
    time: SearchTime,
    entry: &ListOffsetsEntry,
) -> Result<State, ListOffsetsError> {
    if !is_supported(entry.query, version) {
        return Err(ListOffsetsError::UnsupportedVersion);
    }
    let of_followers = (reader == ReaderKind::Debugging).then_some(reader);
    let serving = serving_replica(store, table, entry.partition, entry.current_epoch, of_followers);
    let (_, replica) = serving.map_err(ListOffsetsError::Partition)?;
    let (log, visible_end) = (replica.log(), replica.visible_end(store, reader));
    let is_end_uncertain = matches!(reader, ReaderKind::Consumer(_)) && replica.leadership().is_watermark_uncertain();
    let done = |offset, epoch| State::Done(Ok(ListedOffset { offset: Some(offset), timestamp: None, epoch }));
    let partition = store.partition(log);
    let stored = |offset| done(offset, partition.epochs().epoch_at(offset));
    // As in Kafka, these answers need a record that the client may see.
    let if_visible = |offset: Option<Offset>| match offset {
        Some(offset) if offset < visible_end => Ok(stored(offset)),
        Some(_) if is_end_uncertain => Err(ListOffsetsError::OffsetNotAvailable),
        _ => Ok(State::Done(Ok(NOT_FOUND))),
    };
    let at = match entry.query {
        OffsetQuery::Latest if is_end_uncertain => return Err(ListOffsetsError::OffsetNotAvailable),
        OffsetQuery::Latest => return Ok(done(visible_end, Some(replica.leadership().epoch()))),
        OffsetQuery::Earliest => return Ok(stored(partition.log_start())),
        OffsetQuery::EarliestLocal => return Ok(stored(partition.local_start())),
        OffsetQuery::LatestTiered => return if_visible(partition.tiered_end().map(|end| Offset(end.0 - 1))),
        OffsetQuery::EarliestPendingUpload => return if_visible(first_pending(store, replica)),
        OffsetQuery::MaxTimestamp => None,
        OffsetQuery::At(time) => Some(WallMillis(time)),
    };
    let search = Search {
        partition: entry.partition,
        epoch: entry.current_epoch,
        of_followers,
        log,
        target: at.map_or(Target::Largest(NO_TIMESTAMP), Target::AtOrAfter),
        visible_end,
        largest_end: visible_end.max(replica.high_watermark()),
        is_end_uncertain,
        limits: replica.rules().inflate,
        cursor: None,
        largest: None,
        unsearched: None,
        remote: RemoteSearch::new(at, time),
    };
    Ok(State::Searching(Box::new(search)))
}

/// The first offset that waits for its copy (KIP-1023). None while the leader does not know its copies.
fn first_pending(store: &Store, replica: &Replica) -> Option<Offset> {
    let log = store.partition(replica.log());
    let has_no_copy = replica.config().is_tiered() && log.local_start() == log.log_start();
    log.tiered_end().map(|end| end.max(log.log_start())).or(has_no_copy.then(|| log.log_start()))
}

impl Search {
    /// Searches until there is an answer. Returns none if that needs the device or a helper thread, or if other
    /// requests get their turn first.
    fn advance(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        read: &mut LogRead,
    ) -> Progress<ListedOffset, ListOffsetsError> {
        let serving = serving_replica(context.store, table, self.partition, self.epoch, self.of_followers);
        let (_, replica) = serving.map_err(ListOffsetsError::Partition)?;
        // The log may have been deleted and created again while the search waited.
        if replica.log() != self.log {
            return Err(ListOffsetsError::Partition(PartitionError::NotLeader));
        }
        if self.remote.take_reply(read, context.store.partition(self.log).log_start())? {
            return self.result(None).map(Some);
        }
        for _ in 0..STRETCHES_PER_TURN {
            let batches = match self.unsearched.take() {
                Some(batches) => batches,
                None => {
                    if read.is_to_locate() && self.remote.ask(context, replica, read) {
                        self.cursor = None;
                        self.largest = None;
                        return Ok(None);
                    }
                    if read.is_to_locate() && !self.locate(context, read) {
                        return self.result(None).map(Some);
                    }
                    let Some((pieces, failure)) = read.take() else { return Ok(None) };
                    match failure {
                        None if total(&pieces) > INLINE_BYTES_MAX => {
                            self.send_to_helper(context, read, pieces);
                            return Ok(None);
                        }
                        None => join(&pieces),
                        Some(ReadError::Gone) => continue,
                        Some(error) => return Err(of_read(error)),
                    }
                }
            };
            match self.search(&batches)? {
                Found::Record(found) => return self.result(Some(found)).map(Some),
                // The index has told in which stretch the largest timestamp is, so no other is searched. But a pass
                // of the cleaner may have removed the record since, so the index is asked again.
                Found::Nothing if matches!(self.target, Target::Largest(_)) => self.cursor = None,
                Found::Nothing => {}
                Found::LongBatch(batch) => {
                    let query = self.time_query(context.store.partition(self.log).log_start());
                    let limits = self.limits;
                    let cursor = self.cursor;
                    let job = Call::boxed(move || Searched { found: search_batch(&batch, query, limits), cursor });
                    context.effects.send_job(JobOwner::FindTime(read.owner()), job);
                    return Ok(None);
                }
            }
        }
        context.effects.set_timer_for_next_turn(context.now, Timer::ContinueSearch(read.owner()));
        Ok(None)
    }

    /// Lets a helper thread search all batches in the pieces.
    fn send_to_helper(&self, context: &mut Context<'_>, read: &LogRead, pieces: Vec<BufferRef>) {
        let pieces: Vec<Parcel> = pieces.into_iter().map(BufferRef::into_parcel).collect();
        let query = self.time_query(context.store.partition(self.log).log_start());
        let mut search = self.clone();
        let job = Call::boxed(move || {
            let found = search.search_all(join(&pieces), query);
            Searched { found, cursor: search.cursor }
        });
        context.effects.send_job(JobOwner::FindTime(read.owner()), job);
    }

    /// Searches long batches too, so only a helper thread may call this.
    fn search_all(&mut self, mut batches: Bytes, query: TimeQuery) -> Result<Option<FoundTime>, ListOffsetsError> {
        loop {
            let found = match self.search(&batches)? {
                Found::Record(found) => Some(found),
                Found::LongBatch(batch) => search_batch(&batch, query, self.limits)?,
                Found::Nothing => {
                    // As in `advance`, the index is asked again for the largest timestamp.
                    self.cursor = self.cursor.filter(|_| matches!(self.target, Target::AtOrAfter(_)));
                    return Ok(None);
                }
            };
            if found.is_some() {
                return Ok(found);
            }
            batches = self.unsearched.take().expect("`search` keeps what follows a long batch");
        }
    }

    /// Which record of a batch is searched for. Records before `from` do not count if a time is searched for.
    fn time_query(&self, from: Offset) -> TimeQuery {
        match self.target {
            Target::AtOrAfter(time) => TimeQuery::AtOrAfter { time, from },
            Target::Largest(_) => TimeQuery::Max,
        }
    }

    /// The answer for a record. One that the client may not see does not exist for it.
    fn result(&self, found: Option<FoundTime>) -> Result<ListedOffset, ListOffsetsError> {
        match self.remote.best(found).filter(|found| found.offset < self.visible_end) {
            Some(FoundTime { offset, timestamp, epoch }) => {
                let epoch = Some(epoch).filter(|epoch| epoch.0 >= 0);
                Ok(ListedOffset { offset: Some(offset), timestamp: Some(timestamp.0), epoch })
            }
            None if self.is_end_uncertain => Err(ListOffsetsError::OffsetNotAvailable),
            None => Ok(NOT_FOUND),
        }
    }

    /// Locates the next stretch of batches, and begins to read it. Returns false if there are no more batches.
    fn locate(&mut self, context: &mut Context<'_>, read: &mut LogRead) -> bool {
        let Context { now, store, .. } = context;
        let cursor = match (self.cursor, self.target) {
            (Some(cursor), _) => Ok(Some(cursor)),
            (None, Target::AtOrAfter(time)) => store.locate_time(self.log, time),
            (None, Target::Largest(_)) => store.largest_timestamp(self.log, self.largest_end).map(|found| {
                // If the index names the same batch again, then the cleaner has left that batch without records.
                let (largest, offset) = found.filter(|_| found != self.largest)?;
                self.largest = found;
                self.target = Target::Largest(largest);
                Some(offset)
            }),
        };
        let mut cursor = match cursor {
            Ok(Some(cursor)) => cursor,
            Ok(None) => return false,
            Err(plan) => {
                read.read_index(context, plan);
                return true;
            }
        };
        let located = match self.target {
            // As in Kafka, a record before the log start may have the largest timestamp, until its segment is deleted.
            Target::Largest(_) => store.locate_all(*now, self.log, cursor, self.largest_end, STRETCH_BYTES),
            Target::AtOrAfter(_) => {
                cursor = cursor.max(store.partition(self.log).local_start());
                store.locate(*now, self.log, cursor, self.visible_end, STRETCH_BYTES)
            }
        };
        self.cursor = Some(cursor);
        match located {
            // The batch was deleted in the meantime. Another record has the largest timestamp now.
            Located::Nothing | Located::OutOfRange if matches!(self.target, Target::Largest(_)) => self.cursor = None,
            Located::Nothing | Located::OutOfRange => return false,
            Located::NeedsRead(plan) => read.read_index(context, plan),
            Located::Found(parts, ..) => read.read_batches(context, parts),
        }
        true
    }

    /// Searches batches in offset order for the first one whose largest timestamp reaches the target
    /// (dataplane/README.md rule 17), and that batch for the record.
    fn search(&mut self, batches: &Bytes) -> Result<Found, ListOffsetsError> {
        let (mut at, mut next) = (0, None);
        while let Ok((view, _)) = BatchView::parse(&batches[at..]) {
            next = Some(view.next_offset());
            let from = self.cursor.unwrap_or(Offset::ZERO);
            let (start, end) = (at, at + view.size());
            at = end;
            let (Target::AtOrAfter(time) | Target::Largest(time)) = self.target;
            if view.last_offset() < from || view.max_timestamp() < time {
                continue;
            }
            self.cursor = Some(view.next_offset());
            if view.codec() != Ok(Codec::None) || view.records_count() > INLINE_RECORDS_MAX {
                self.unsearched = Some(batches.slice(end..));
                return Ok(Found::LongBatch(batches.slice(start..end)));
            }
            let found = find_time(&view, self.time_query(from), self.limits);
            if let Some(found) = found.map_err(|_| ListOffsetsError::Corrupt)? {
                return Ok(Found::Record(found));
            }
        }
        self.cursor = self.cursor.max(next);
        Ok(Found::Nothing)
    }
}

/// What a search through some batches has found.
enum Found {
    Record(FoundTime),
    Nothing,
    /// A helper thread has to search this batch.
    LongBatch(Bytes),
}

/// The result of a helper thread.
struct Searched {
    found: Result<Option<FoundTime>, ListOffsetsError>,
    /// Where the search goes on if nothing was found.
    cursor: Option<Offset>,
}

fn search_batch(batch: &[u8], query: TimeQuery, limits: InflateLimits) -> Result<Option<FoundTime>, ListOffsetsError> {
    let (view, _) = BatchView::parse(batch).expect("stored bytes were verified when read");
    find_time(&view, query, limits).map_err(|_| ListOffsetsError::Corrupt)
}

fn of_read(error: ReadError) -> ListOffsetsError {
    match refusals::of_read(error) {
        FetchError::Partition(error) => ListOffsetsError::Partition(error),
        _ => ListOffsetsError::Corrupt,
    }
}

/// Copies the pieces into one, of which a helper thread may take a part.
fn join(pieces: &[impl Deref<Target = [u8]>]) -> Bytes {
    let mut bytes = Vec::with_capacity(pieces.iter().map(|piece| piece.len()).sum());
    for piece in pieces {
        bytes.extend_from_slice(piece);
    }
    bytes.into()
}
