//! The usual read of a follower that is in sync: it gets the records after its end, and they are in memory. Such a read
//! never waits and allocates nothing (dataplane/REPLICATION.md#the-fast-path). `mod.rs` has all other reads.

use crate::effects::{Context, Effects};
use crate::fetch::check_offset;
use crate::fetch::fetch_answer::ready_parts;
use crate::fetch::stored_ranges::{LogPlace, range_of_log};
use crate::partition_table::PartitionTable;
use crate::read::pieces::header_at;
use crate::replica::Replica;
use crate::replica::follower_progress::FollowerProgress;
use base::limits::RESPONSE_WINDOW;
use base::{CoreId, LeaderEpoch, NodeId, Offset};
use handoff::{
    Fetch, FetchEntry, FetchedPartition, FetchedRecords, FollowerSessionId, LeaderOffsets, NewRecords, Outcome,
    StoredRange,
};
use nvme_log::{Located, Part, Store};

/// The partitions whose records the news of one turn may carry. This keeps the turn short.
const PARTITIONS_WITH_RECORDS: usize = 32;

/// Records that were located once, for any number of followers.
pub(crate) struct RecentRecords {
    from: Offset,
    epoch: LeaderEpoch,
    offsets: LeaderOffsets,
    /// All are in memory.
    parts: Vec<Part>,
    /// The offset after the last record.
    next: Offset,
    stored: StoredRange,
    first_batch: u32,
}

impl RecentRecords {
    /// Locates at most `bytes_max` bytes that followers may read, from an offset on. `None` if there are none, if they
    /// are not in memory, or if a throttle has to count them. `core` is this core.
    fn locate(
        context: &mut Context<'_>,
        core: CoreId,
        replica: &Replica,
        from: Offset,
        bytes_max: u32,
    ) -> Option<RecentRecords> {
        let Context { now, store, effects } = context;
        let is_throttled = replica.throttled().as_leader && effects.catch_ups().throttle().has_rate();
        if is_throttled || replica.check_leader(None).is_err() {
            return None;
        }
        let log = store.partition(replica.log());
        let end = log.readable_end();
        let cuts = log.cuts();
        let offsets = replica.offsets(store);
        if from < offsets.log_start {
            return None;
        }
        // A follower of Apache Kafka gives up a partition whose answer does not fit into one segment.
        let bytes_max = bytes_max.min(replica.rules().segment_bytes) as usize;
        let Located::Found(parts, span) = store.locate(*now, replica.log(), from, end, bytes_max) else { return None };
        let bytes: usize = parts.iter().map(Part::len).sum();
        let is_usual = bytes <= bytes_max && parts.iter().all(|it| matches!(it, Part::Memory(_)));
        let header = match parts.first() {
            Some(Part::Memory(first)) if is_usual => header_at(std::slice::from_ref(first), 0),
            _ => None,
        };
        let Some(header) = header else {
            store.release_parts(parts);
            return None;
        };
        let stored = range_of_log(core, replica.id(), LogPlace { position: span.position, cuts }, bytes as u32);
        let epoch = replica.leadership().epoch();
        Some(RecentRecords { from, epoch, offsets, parts, next: span.next, stored, first_batch: header.size })
    }

    pub(crate) fn begins_at(&self, offset: Option<Offset>) -> bool {
        offset == Some(self.from)
    }

    fn bytes(&self) -> u32 {
        self.stored.length
    }

    /// The records for one follower.
    pub(crate) fn share(&self, effects: &mut Effects) -> NewRecords {
        self.share_first(effects, self.parts.len())
    }

    /// The same with only the first `count` parts. The session reads the others while the follower takes the response.
    fn share_first(&self, effects: &mut Effects, count: usize) -> NewRecords {
        let RecentRecords { from, epoch, offsets, stored, first_batch, .. } = *self;
        let mut pieces = effects.news_lists().pieces.take();
        pieces.extend(self.parts[..count].iter().map(|part| match part {
            Part::Memory(bytes) => bytes.clone().into_parcel(),
            Part::Device(_) => unreachable!("recent records are in memory"),
        }));
        NewRecords { from, epoch, offsets, pieces, stored, first_batch }
    }

    pub(crate) fn release(self, store: &mut Store) {
        store.release_parts(self.parts);
    }
}

/// How many more records the news of this turn may carry. Sessions ask for the others.
pub(crate) struct NewsAllowance {
    core: CoreId,
    partitions: usize,
    bytes: u32,
}

impl NewsAllowance {
    pub(crate) fn new(core: CoreId) -> NewsAllowance {
        NewsAllowance { core, partitions: PARTITIONS_WITH_RECORDS, bytes: RESPONSE_WINDOW as u32 }
    }

    /// The new records of a partition, if a follower watches it for which the high watermark waits.
    pub(crate) fn locate(&mut self, context: &mut Context<'_>, replica: &Replica) -> Option<RecentRecords> {
        let watchers = replica.leadership().followers()?.all().iter().filter(|follower| follower.watcher().is_some());
        let from = watchers.filter_map(FollowerProgress::watermark_limit).min()?;
        let end = context.store.partition(replica.log()).readable_end();
        if from >= end {
            return None;
        }
        self.partitions = self.partitions.checked_sub(1)?;
        let recent = RecentRecords::locate(context, self.core, replica, from, self.bytes)?;
        if recent.next != end {
            recent.release(context.store);
            return None;
        }
        self.bytes -= recent.bytes();
        Some(recent)
    }
}

/// Answers the command of a follower's session, if each of its partitions has recent records or none. Otherwise returns
/// false, and the command is unchanged but for its spare lists. Its fetch offsets have to be counted before.
pub(crate) fn answer_at_once(
    context: &mut Context<'_>,
    core: CoreId,
    table: &PartitionTable,
    node: NodeId,
    command: &mut Fetch,
) -> bool {
    let Some(follower) = &mut command.follower else { return false };
    context.effects.news_lists().append(&mut follower.returned);
    let Some(round) = follower.fetch.round.filter(|_| !command.wait) else { return false };
    let window = RESPONSE_WINDOW.min(command.ready_max as usize);
    let mut reader =
        Reader { core, node, session: round.session, room: command.bytes_max, window, has_bytes: command.has_bytes };
    let mut entries = std::mem::take(&mut follower.answers);
    for entry in &command.entries {
        let Some(records) = reader.read(context, table, entry) else { return false };
        entries.push(FetchedPartition { index: entry.index, result: Ok(records) });
    }
    follower.entries = std::mem::take(&mut command.entries);
    let request_id = command.request_id;
    context.effects.answer(request_id.core, Outcome::Fetched { request_id, entries, spent: command.follower.take() });
    true
}

struct Reader {
    /// This core.
    core: CoreId,
    node: NodeId,
    session: FollowerSessionId,
    /// The bytes that further entries may have.
    room: u32,
    /// How many of them may go out with the answer.
    window: usize,
    /// Earlier entries have records.
    has_bytes: bool,
}

impl Reader {
    fn read(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        entry: &FetchEntry,
    ) -> Option<FetchedRecords> {
        let partition = table.get(table.token(entry.partition)?)?;
        let replica = &partition.replica;
        replica.check_leader(entry.current_epoch).ok()?;
        let follower = replica.leadership().followers()?.get(self.node)?;
        if check_offset(context.store, replica, entry) != Ok(None) {
            return None;
        }
        let answer = if follower.watcher() == Some(self.session) {
            FetchedRecords { is_watched: true, ..FetchedRecords::of_offsets(replica.offsets(context.store)) }
        } else {
            // Any other follower may have to give way to clients.
            follower.watermark_limit()?;
            let limit = entry.bytes_max?;
            let located = RecentRecords::locate(context, self.core, replica, entry.offset, limit.min(self.room));
            let Some(recent) = located else {
                // The response is nearly full. The next one begins with the partitions that this one leaves out.
                let is_left_out = self.has_bytes && self.room < limit;
                return is_left_out.then(|| FetchedRecords::of_offsets(replica.offsets(context.store)));
            };
            self.has_bytes = true;
            self.room -= recent.bytes();
            let (count, ready) = ready_parts(&recent.parts, self.window);
            self.window = self.window.saturating_sub(ready);
            let records = recent.share_first(context.effects, count);
            recent.release(context.store);
            records.into()
        };
        partition.load.add(0);
        Some(answer)
    }
}
