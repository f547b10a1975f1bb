//! Fetch: locates and reads the records of all entries side by side, and answers when all are done.

pub(crate) mod byte_count;
pub(crate) mod fetch_answer;
mod follower_limits;
pub(crate) mod found_records;
mod limits;
pub(crate) mod nearest;
pub(crate) mod publishing;
pub(crate) mod read_window;
pub(crate) mod recent_records;
pub(crate) mod stored_ranges;
pub(crate) mod waiting_fetches;

use crate::effects::{Context, Effects, Timer};
use crate::fetch::fetch_answer::{NamedPart, split_answer};
use crate::fetch::follower_limits::{CatchUpLimit, catch_up_limit};
use crate::fetch::found_records::{FoundRecords, Wanted};
use crate::fetch::limits::Limits;
use crate::fetch::nearest::{preferred_replica, serving_replica};
use crate::fetch::publishing::published_offsets;
use crate::fetch::stored_ranges::{LogPlace, range_of_log, range_of_remote, range_of_stretch};
use crate::fetch::waiting_fetches::{EntryToWait, FetchToWait};
use crate::leader::catch_ups::HeldRequest;
use crate::leader::throttling::count_throttled;
use crate::pace::give_way::GIVE_WAY_BYTES;
use crate::partition_table::PartitionTable;
use crate::read::log_read::{LogRead, Progress};
use crate::read::pieces::{header_at, total};
use crate::refusals::of_read;
use crate::remote::calls::{CallError, CallLimit};
use crate::remote::read_ahead::PIECE_BYTES;
use crate::remote::records::{RemoteBatches, RemoteRead, RemoteStep, RemoteWanted, is_remote};
use crate::remote::waits::CACHED_ANSWER_TIME;
use crate::replica::Replica;
use crate::replica::epochs::{Continuity, continuity};
use crate::replica::follower_progress::FollowerProgress;
use arena::BufferRef;
use base::{CoreId, LeaderEpoch, Monotonic, Offset};
use handoff::*;
use nvme_log::{Located, LogPosition, Part, ReadError, ResponseBytes, Store};

#[derive(Debug)]
pub(crate) struct FetchRequest {
    /// This core.
    core: CoreId,
    request_id: PendingRequestId,
    reader: ReaderKind,
    read_from: ReadFrom,
    /// Set for a follower whose session takes news.
    round: Option<FollowerRound>,
    /// Bytes that are left for the entries that give way to clients.
    give_way_left: u32,
    /// The fetch may wait if it gets less than `bytes_min`.
    may_wait: bool,
    bytes_min: u32,
    limits: Limits,
    entries: Vec<Entry>,
    /// The answers of the entries that are done.
    answers: Vec<FetchedPartition>,
    /// What these count towards `bytes_min`.
    bytes: u32,
    to_wait: Vec<EntryToWait>,
    remote_wait: RemoteWait,
}

#[derive(Debug)]
struct Entry {
    asked: FetchEntry,
    /// The fetch offset, or the end of a remote gap that has it.
    from: Offset,
    /// Set while the entry reads remote records.
    remote: Option<Box<RemoteRead>>,
    /// Set while the entry searches for further records.
    found: Option<FoundRecords>,
    /// The base offset of the first batch of the answer. It lies behind the fetch offset if that is in a gap.
    first_offset: Offset,
    /// Set if the fetch may wait for more records of the partition.
    to_wait: Option<EntryToWait>,
    /// The answer without its records. Its offsets are taken before the records are located.
    answer: FetchedRecords,
    /// The position in the log of the records that are being read.
    place: LogPlace,
    /// The replica follows another broker, and has accepted the fetch offset.
    is_on_follower: bool,
    is_throttled: bool,
    gives_way: bool,
    /// The answer only names these records, which follow.
    rest: Vec<NamedPart>,
}

impl FetchRequest {
    pub(crate) fn new(core: CoreId, command: Fetch) -> FetchRequest {
        let limits = Limits::new(&command);
        let Fetch { request_id, reader, read_from, follower, wait, bytes_min, delayed_since, entries, .. } = command;
        let count = entries.len();
        FetchRequest {
            core,
            request_id,
            reader,
            read_from,
            round: follower.and_then(|follower| follower.fetch.round),
            give_way_left: GIVE_WAY_BYTES,
            may_wait: wait,
            bytes_min,
            limits,
            entries: entries.into_iter().map(Entry::new).collect(),
            answers: Vec::with_capacity(count),
            bytes: 0,
            to_wait: Vec::new(),
            remote_wait: delayed_since.map_or(RemoteWait::None, RemoteWait::Long),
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
            if self.entries[number].remote.is_some()
                && let Some(result) = self.advance_remote(context, table, read).transpose()
            {
                break result;
            }
            if read.is_to_locate()
                && let Err(error) = self.locate(context, table, read)
            {
                break Err(error);
            }
            let Some((bytes, failure)) = read.take() else { return false };
            let entry = &mut self.entries[number];
            if let Some(found) = &mut entry.found {
                found.stop_extending();
            } else if let Some(result) = entry.finish(context.store, self.core, bytes, failure).transpose() {
                break result;
            }
        };
        let entry = &mut self.entries[number];
        if let Some(found) = entry.found.take() {
            found.release(context.store);
        }
        if entry.is_on_follower && entry.needs_leader(context.store, table, &result) {
            result = Err(FetchError::Partition(PartitionError::NotLeader));
        }
        match &mut result {
            Ok(records) => {
                if entry.is_throttled
                    && records.bytes > 0
                    && let ReaderKind::Follower(node) = self.reader
                {
                    count_throttled(context, (entry.asked.partition, node), entry.asked.offset, records.bytes);
                }
                // As in Kafka, only the newest segment is worth a wait. So a fetch from the cleaned part of a log never
                // waits, although its answer ends where that part ends.
                let has_records = entry.to_wait.is_some_and(|to_wait| to_wait.available > 0);
                let reported = counted_bytes(records.bytes, entry.asked.bytes_max);
                records.ends_wait |=
                    has_records && reported < self.bytes_min && entry.begins_in_older_segment(context.store, table);
                self.bytes = self.bytes.saturating_add(reported);
                self.may_wait &= records.diverging.is_none() && !records.ends_wait;
                self.to_wait.extend(entry.to_wait.map(|entry| EntryToWait { reported, ..entry }));
            }
            Err(_) => self.may_wait = false,
        }
        self.answers.push(FetchedPartition { index: entry.asked.index, result });
        if matches!(self.remote_wait, RemoteWait::Long(_)) && self.answers.len() < self.entries.len() {
            self.release_answers();
        }
        true
    }

    /// All entries are done. Returns what the fetch has to wait for, if anything.
    pub(crate) fn answer(self, effects: &mut Effects) -> Option<FetchToWait> {
        let FetchRequest { request_id, reader, bytes_min, answers, to_wait, .. } = self;
        effects.answer(request_id.core, Outcome::Fetched { request_id, entries: answers, spent: None });
        if !self.may_wait || self.bytes >= bytes_min {
            return None;
        }
        effects.counts().fetch_waits += 1;
        Some(FetchToWait { request_id, reader, bytes_min, entries: to_wait })
    }

    /// Locates the records of an entry, and begins to read those that go out with the answer.
    fn locate(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        read: &mut LogRead,
    ) -> Result<(), FetchError> {
        let number = read.owner().entry;
        if self.entries[number].found.is_none() {
            self.locate_first(context, table, read)?;
        }
        let FetchRequest { limits, entries, .. } = self;
        let entry = &mut entries[number];
        let Some(mut found) = entry.found.take() else { return Ok(()) };
        let own_limit = entry.asked.bytes_max.unwrap_or(0) as usize;
        let limit = own_limit.min(limits.room(number));
        let may_be_first = limits.may_be_first(number);
        let is_left_out = !may_be_first && found.span().first_batch_max > limit;
        // An entry at the end of the response fills it, so that no further partitions have to be searched.
        let goal = if limit < own_limit && !may_be_first { limit } else { limit.min(self.bytes_min as usize) };
        if !is_left_out && let Some(plan) = found.extend(context, goal) {
            entry.found = Some(found);
            read.read_index(context, plan);
            return Ok(());
        }
        if let Some(to_wait) = &mut entry.to_wait {
            to_wait.available = u32::try_from(found.bytes()).unwrap_or(u32::MAX);
        }
        if is_left_out {
            found.release(context.store);
            read.read_parts(context, Vec::new());
            return Ok(());
        }
        let span = found.span();
        limits.take_room(number, found.bytes(), span.first_batch_max, own_limit);
        let (log, len) = (found.log(), found.bytes());
        if entry.gives_way {
            self.give_way_left = self.give_way_left.saturating_sub(len as u32);
        }
        let (parts, aborted) = found.into_parts();
        let is_behind = matches!(parts.first(), Some(Part::Device(_))) || matches!(parts.get(1), Some(Part::Device(_)));
        let answer = split_answer(context.store, parts, limits.window(), limits.ranges_left());
        let ready = answer.ready.iter().map(Part::len).sum();
        limits.take_memory(ready, answer.rest.len());
        if is_behind {
            context.store.read_ahead(context.now, log, ResponseBytes { from: span.position, len, ready });
        }
        entry.answer.aborted = aborted;
        entry.answer.first_batch = u32::try_from(span.first_batch_max).unwrap_or(u32::MAX);
        entry.place.position = span.position;
        entry.rest = answer.rest;
        read.read_parts(context, answer.ready);
        Ok(())
    }

    /// Checks an entry in Kafka's order (epoch and leadership, divergence, range), and locates its first records. Sets
    /// `Entry::found`, or tells `read` what to wait for. Old versions of Fetch get zstd too, as from Kafka 4.4.
    fn locate_first(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        read: &mut LogRead,
    ) -> Result<(), FetchError> {
        let number = read.owner().entry;
        let FetchRequest { read_from, round, limits, entries, .. } = self;
        let reader = self.reader;
        let entry = &mut entries[number];
        read.count_locate().map_err(FetchError::Partition)?;
        let FetchEntry { index, partition, current_epoch, offset, bytes_max, .. } = entry.asked;
        let store = &*context.store;
        let of_followers = (!matches!(read_from, ReadFrom::Leader)).then_some(reader);
        let (token, replica) =
            serving_replica(store, table, partition, current_epoch, of_followers).map_err(FetchError::Partition)?;
        let follower = check_reader(replica, reader, current_epoch).map_err(FetchError::Partition)?;
        let watcher = follower.and_then(FollowerProgress::watcher);
        let (log, is_consumer) = (replica.log(), matches!(reader, ReaderKind::Consumer(_)));
        let visible_end = replica.visible_end(store, reader);
        entry.answer = FetchedRecords {
            high_watermark: replica.high_watermark(),
            last_stable_offset: replica.last_stable_offset(store),
            log_start: store.partition(log).log_start(),
            is_watched: watcher.is_some() && watcher == round.map(|round| round.session),
            diverging: check_offset(store, replica, &entry.asked)?,
            published: table.get(token).filter(|_| is_consumer).map(|partition| published_offsets(store, partition)),
            ..FetchedRecords::default()
        };
        table.get(token).into_iter().for_each(|partition| partition.load.add(0));
        entry.place.cuts = store.partition(log).cuts();
        entry.is_on_follower = !replica.leadership().is_leader();
        if let ReadFrom::Nearest(brokers) = read_from
            && let Some(preferred) = preferred_replica(replica, brokers, offset)
        {
            if offset < visible_end && !context.effects.redirects().admit(context.now.monotonic, partition, offset) {
                // The entry may have to be located a second time.
                *read_from = ReadFrom::AnyReplica;
            } else {
                entry.answer.preferred_replica = Some(preferred);
                context.effects.replica_counts().redirects += 1;
            }
            entry.answer.ends_wait = true;
        }
        let is_full = limits.room(number) == 0 && !limits.may_be_first(number) && bytes_max.is_some();
        let is_answered =
            entry.answer.diverging.is_some() || entry.answer.is_watched || entry.answer.preferred_replica.is_some();
        if is_answered || is_full || follower.is_some_and(|it| !self.limit_follower(context, replica, it, number)) {
            read.read_parts(context, Vec::new());
            return Ok(());
        }
        let entry = &mut self.entries[number];
        let limit = entry.asked.bytes_max.unwrap_or(0);
        entry.to_wait =
            Some(EntryToWait { partition: token, index, offset, limit, visible_end, available: 0, reported: 0 });
        let lists_aborted = reader == ReaderKind::Consumer(Isolation::ReadCommitted);
        let wanted = Wanted { log, from: entry.from, visible_end, lists_aborted };
        if is_remote(context.store, log, entry.from) {
            self.begin_remote(context, replica, read);
            return Ok(());
        }
        match wanted.locate(context, self.limits.room(number).min(limit as usize)) {
            Located::OutOfRange => return Err(FetchError::OutOfRange),
            Located::Nothing => read.read_parts(context, Vec::new()),
            _ if bytes_max.is_none() => return Err(FetchError::NegativeSize),
            Located::NeedsRead(plan) => read.read_index(context, plan),
            Located::Found(parts, span) => entry.found = Some(FoundRecords::new(context.store, wanted, parts, span)),
        }
        Ok(())
    }
}

/// Whether a fetch waits for the tier process, and since when.
#[derive(Clone, Copy, Debug)]
enum RemoteWait {
    None,
    Short(Monotonic),
    /// The session knows of the delay, and finished entries keep no records in memory.
    Long(Monotonic),
}

/// The entries of a follower.
impl FetchRequest {
    /// Lowers the limit of the entry. Returns false if it gets no records now.
    #[inline]
    fn limit_follower(
        &mut self,
        context: &mut Context<'_>,
        replica: &Replica,
        follower: &FollowerProgress,
        number: usize,
    ) -> bool {
        let entry = &mut self.entries[number];
        // A follower of Apache Kafka gives up a partition whose answer does not fit into one segment.
        entry.asked.bytes_max = entry.asked.bytes_max.map(|bytes| bytes.min(replica.rules().segment_bytes));
        entry.is_throttled = replica.throttled().as_leader && context.effects.catch_ups().throttle().has_rate();
        // Producers wait for a follower that the high watermark waits for, also before it has joined the ISR.
        let Some(bytes_max) = entry.asked.bytes_max.filter(|_| follower.watermark_limit().is_none()) else {
            return true;
        };
        let request = HeldRequest {
            round: self.round,
            request_id: self.request_id,
            index: entry.asked.index,
            offset: entry.asked.offset,
            bytes_max,
        };
        match catch_up_limit(context, replica, follower.node(), request, entry.is_throttled) {
            CatchUpLimit::None => true,
            CatchUpLimit::Held { is_watched } => {
                entry.answer.is_watched = is_watched;
                false
            }
            CatchUpLimit::Portion { bytes_max, gives_way } => {
                entry.gives_way = gives_way;
                entry.asked.bytes_max = Some(if gives_way { self.give_way_left.min(bytes_max) } else { bytes_max });
                // The lower limit may never reach `replica.fetch.min.bytes`.
                entry.answer.ends_wait = entry.is_throttled || gives_way;
                !gives_way || self.give_way_left > 0
            }
        }
    }
}

/// The entries that lie before the local start.
impl FetchRequest {
    /// Sets `Entry::remote`, or lets the entry end without records.
    #[inline(never)]
    fn begin_remote(&mut self, context: &mut Context<'_>, replica: &Replica, read: &mut LogRead) {
        let number = read.owner().entry;
        let entry = &mut self.entries[number];
        let now = context.now.monotonic;
        entry.to_wait = None;
        if matches!(self.reader, ReaderKind::Follower(_)) {
            entry.answer.is_moved_to_tier = true;
            entry.answer.ends_wait = true;
            return read.read_parts(context, Vec::new());
        }
        let since = match self.remote_wait {
            RemoteWait::Short(since) | RemoteWait::Long(since) => since,
            RemoteWait::None => {
                context.effects.set_timer(now + CACHED_ANSWER_TIME, Timer::FetchDelayed(read.owner().request));
                self.remote_wait = RemoteWait::Short(now);
                now
            }
        };
        let bytes_max = entry.asked.bytes_max.unwrap_or(0).min(self.limits.room(number) as u32);
        let ready_max = bytes_max.min(self.limits.window() as u32).min(PIECE_BYTES);
        self.limits.take_memory(ready_max as usize, 1);
        let wanted = RemoteWanted {
            offsets: entry.from..replica.visible_end(context.store, self.reader),
            bytes_max,
            at_least_one: self.limits.may_be_first(number),
            ready_max,
            lists_aborted: self.reader == ReaderKind::Consumer(Isolation::ReadCommitted),
            limit: CallLimit::once(context.effects.remote_waits().fetch_deadline(now, since)),
        };
        entry.remote = Some(RemoteRead::begin(context, replica, read, wanted));
    }

    /// Returns none while the entry waits, or if it has to be located again.
    #[inline(never)]
    fn advance_remote(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        read: &mut LogRead,
    ) -> Progress<FetchedRecords> {
        let number = read.owner().entry;
        let entry = &mut self.entries[number];
        let mut remote = entry.remote.take().expect("the entry is remote");
        match remote.advance(context, table, read) {
            RemoteStep::Waiting => {
                entry.remote = Some(remote);
                return Ok(None);
            }
            RemoteStep::Restart(from) => {
                entry.from = from;
                return Ok(None);
            }
            RemoteStep::Failed(error) => return Err(error),
            RemoteStep::Found(_) if entry.asked.bytes_max.is_none() => return Err(FetchError::NegativeSize),
            RemoteStep::Found(batches) if batches.range.length > 0 => self.take_batches(context, number, batches),
            RemoteStep::Postponed(CallError::TimedOut) => {
                context.effects.remote_waits().count_fetch_timeout();
                entry.answer.ends_wait = true;
            }
            // The partition counts as empty for a while. So the consumer does not spin, and local records do not wait.
            RemoteStep::Found(_) | RemoteStep::Postponed(_) if self.may_wait => {
                let now = context.now.monotonic;
                let at = context.effects.remote_waits().fetch_deadline(now, now);
                context.effects.set_timer(at, Timer::RepeatFetch(self.request_id, entry.asked.index));
            }
            RemoteStep::Found(_) | RemoteStep::Postponed(_) => {}
        }
        Ok(Some(std::mem::take(&mut self.entries[number].answer)))
    }

    fn take_batches(&mut self, context: &mut Context<'_>, number: usize, batches: RemoteBatches) {
        let RemoteBatches { range, first_batch, ready, aborted } = batches;
        let entry = &mut self.entries[number];
        let own_limit = entry.asked.bytes_max.unwrap_or(0) as usize;
        self.limits.take_room(number, range.length as usize, first_batch as usize, own_limit);
        let ready_bytes = total(&ready) as u32;
        // Only the first entries of a response have ready bytes. The turn of the others is far off.
        if ready_bytes > 0 {
            context.effects.read_remote_ahead(context.now, range.after(ready_bytes));
        }
        let stored = range_of_remote(self.core, range);
        let answer = &mut entry.answer;
        answer.aborted = aborted.iter().map(|aborted| (aborted.producer, aborted.first)).collect();
        answer.ready = ready.into_iter().map(BufferRef::into_parcel).collect();
        answer.again = (ready_bytes > 0).then(|| stored.first(ready_bytes));
        answer.rest.extend((ready_bytes < range.length).then(|| stored.after(ready_bytes)));
        answer.bytes = range.length;
        answer.first_batch = first_batch;
        answer.ends_wait = true;
    }

    /// The tier process has not answered from its cache.
    pub(crate) fn on_delayed(&mut self, effects: &mut Effects) {
        let RemoteWait::Short(since) = self.remote_wait else { unreachable!("a fetch has one such timer") };
        self.remote_wait = RemoteWait::Long(since);
        self.release_answers();
        effects.answer(self.request_id.core, Outcome::FetchDelayed { request_id: self.request_id, since });
    }

    #[inline(never)]
    fn release_answers(&mut self) {
        self.answers.iter_mut().flat_map(|answer| &mut answer.result).for_each(FetchedRecords::release_memory);
    }
}

impl Entry {
    fn new(asked: FetchEntry) -> Entry {
        Entry {
            first_offset: asked.offset,
            from: asked.offset,
            remote: None,
            asked,
            found: None,
            to_wait: None,
            answer: FetchedRecords::default(),
            place: LogPlace { position: LogPosition(0), cuts: 0 },
            is_on_follower: false,
            is_throttled: false,
            gives_way: false,
            rest: Vec::new(),
        }
    }

    /// Whether a follower has failed to read the records, or has cut its log meanwhile. The leader may have them.
    #[inline(never)]
    fn needs_leader(&self, store: &Store, table: &PartitionTable, result: &Result<FetchedRecords, FetchError>) -> bool {
        let cuts = table.replica(self.asked.partition).map(|replica| store.partition(replica.log()).cuts());
        cuts != Some(self.place.cuts)
            || !matches!(result, Ok(_) | Err(FetchError::NegativeSize | FetchError::RemoteDamaged))
    }

    /// Whether a segment begins between the first batch of the answer and the end of what the reader may see.
    fn begins_in_older_segment(&self, store: &Store, table: &PartitionTable) -> bool {
        let (Some(replica), Some(to_wait)) = (table.replica(self.asked.partition), self.to_wait) else { return false };
        store.partition(replica.log()).is_in_older_segment(self.first_offset, to_wait.visible_end)
    }

    /// Completes the answer with the records that were read. Returns none if the records have to be located
    /// again, because the store has moved them.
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
        let first_batch = header.map_or(self.answer.first_batch, |header| header.size) as usize;
        self.first_offset = header.map_or(self.asked.offset, |header| header.base_offset);
        let is_whole = first_batch <= length;
        debug_assert!(is_whole || failure.is_some(), "the store locates whole batches");
        if failure.is_some() {
            self.rest.drain(..).for_each(|part| part.release(store));
        }
        match failure {
            Some(ReadError::Gone) => return Ok(None),
            Some(error) if ready.is_empty() || !is_whole => return Err(of_read(error)),
            _ => {}
        }
        let partition = self.asked.partition;
        let named = |part| match part {
            NamedPart::Device(stretch) => range_of_stretch(core, partition, stretch),
            NamedPart::Log { at, length } => range_of_log(core, partition, self.place.after(at), length as u32),
        };
        Ok(Some(FetchedRecords {
            again: (ready_bytes > 0).then(|| range_of_log(core, partition, self.place, ready_bytes as u32)),
            ready: ready.into_iter().map(BufferRef::into_parcel).collect(),
            rest: self.rest.drain(..).map(named).collect(),
            bytes: u32::try_from(length).unwrap_or(u32::MAX),
            first_batch: u32::try_from(first_batch).unwrap_or(u32::MAX),
            ..std::mem::take(&mut self.answer)
        }))
    }
}

/// Checks that the replica serves this reader. Returns the progress of a reader that is a follower.
fn check_reader(
    replica: &Replica,
    reader: ReaderKind,
    epoch: Option<LeaderEpoch>,
) -> Result<Option<&FollowerProgress>, PartitionError> {
    let leadership = replica.leadership();
    let ReaderKind::Follower(node) = reader else {
        return if leadership.is_cut_off() { Err(PartitionError::NotLeader) } else { Ok(None) };
    };
    // A new replica may learn of its assignment before the leader does. With this error it tries again, as in Kafka.
    let unknown = if epoch.is_some() { PartitionError::UnknownEpoch } else { PartitionError::NotLeader };
    leadership.followers().and_then(|followers| followers.get(node)).ok_or(unknown).map(Some)
}

/// Checks that the fetch offset lies in the log. Returns an epoch and its end offset if the reader's log diverges from
/// this one (KIP-595).
pub(crate) fn check_offset(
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
