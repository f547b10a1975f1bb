//! Shows the offsets of a partition to all cores, and sends news to those whose fetches wait for it
//! (dataplane/FETCH.md#idle-partitions). A partition that no consumer has asked for publishes nothing.

use crate::effects::{Context, Effects};
use crate::fetch::found_records::{FoundRecords, Wanted};
use crate::fetch::nearest::follower_serves;
use crate::fetch::stored_ranges::{LogPlace, range_of_log};
use crate::partition_table::Partition;
use arena::BufferRef;
use base::{CoreId, CoreSet, Offset, PartitionId};
use handoff::{
    FetchedRecords, Isolation, LeaderOffsets, Outcome, PartitionChange, PublishedOffsets, ReaderKind, ServedOffsets,
};
use nvme_log::{Located, Part, Store};
use std::sync::Arc;

/// News carries at most so many bytes of a partition's records.
const NEWS_BYTES_MAX: usize = 64 << 10;
/// Partitions in one message.
const CHANGES_AN_OUTCOME: usize = 32;
/// So many of the newest outcomes are searched for one to the same core.
const SEARCHED_OUTCOMES: usize = 32;

/// Where the partition shows its offsets. The first call makes that place.
pub(crate) fn published_offsets(store: &Store, partition: &Partition) -> Arc<PublishedOffsets> {
    let first = || {
        let published = PublishedOffsets::default();
        published.write(served(store, partition));
        Arc::new(published)
    };
    Arc::clone(partition.published.get_or_init(first))
}

/// The answer for a consumer at the end of the partition may have changed. The caller calls this in the turn of the
/// change, so no client learns of the change before all cores can see it.
#[inline]
pub(crate) fn publish(store: &Store, effects: &mut Effects, partition: &Partition) {
    if let Some((_, waiting)) = partition.published.get().and_then(|published| update(published, store, partition)) {
        tell(effects, waiting, partition.replica.id(), || None);
    }
}

/// The same after the high watermark of a leader has moved. The news has the records, which are located once for all
/// consumers. `core` is this core.
#[inline(never)]
pub(crate) fn publish_records(context: &mut Context<'_>, core: CoreId, partition: &Partition) {
    let changed = partition.published.get().and_then(|published| update(published, context.store, partition));
    let Some((before, waiting)) = changed.filter(|(_, waiting)| !waiting.is_empty()) else { return };
    let found = before.and_then(|before| new_records(context, core, partition, before.offsets));
    let records = || found.as_ref().map(|(from, answer, ready)| (*from, answer.shared(ready)));
    tell(context.effects, waiting, partition.replica.id(), records);
}

/// The partition leaves this core.
pub(crate) fn abandon(effects: &mut Effects, partition: &mut Partition) {
    if let Some(published) = partition.published.take() {
        tell(effects, published.abandon(), partition.replica.id(), || None);
    }
}

/// A leader that shows offsets shows the present ones. Its log start follows with the next event of the log.
pub(crate) fn check_published(store: &Store, partition: &Partition) {
    let Some(shown) = partition.published.get().and_then(|published| published.read()) else { return };
    let present = served(store, partition);
    let is_comparable = present.is_none_or(|present| present.offsets.log_start == shown.offsets.log_start);
    if is_comparable && (shown.is_leader || present.is_some_and(|present| present.is_leader)) {
        assert_eq!(Some(shown), present, "{} publishes each change", partition.replica.id());
    }
}

/// If the offsets have changed, returns the former ones and the cores that wait.
fn update(
    published: &PublishedOffsets,
    store: &Store,
    partition: &Partition,
) -> Option<(Option<ServedOffsets>, CoreSet)> {
    let (before, present) = (published.read(), served(store, partition));
    (before != present).then(|| (before, published.write(present)))
}

fn served(store: &Store, partition: &Partition) -> Option<ServedOffsets> {
    let replica = &partition.replica;
    let leadership = replica.leadership();
    let is_leader = leadership.is_leader();
    let serves = store.is_open(replica.log())
        && !replica.has_failed()
        && !leadership.is_cut_off()
        && (is_leader || follower_serves(store, partition, ReaderKind::Consumer(Isolation::ReadUncommitted)));
    serves.then(|| ServedOffsets { offsets: replica.offsets(store), epoch: leadership.epoch(), is_leader })
}

/// The first offset, the answer and the bytes of all records since `before`, if both isolation levels see the same.
fn new_records(
    context: &mut Context<'_>,
    core: CoreId,
    partition: &Partition,
    before: LeaderOffsets,
) -> Option<(Offset, FetchedRecords, Vec<BufferRef>)> {
    let LeaderOffsets { high_watermark, last_stable_offset, log_start } = served(context.store, partition)?.offsets;
    if before.last_stable_offset != before.high_watermark || last_stable_offset != high_watermark {
        return None;
    }
    let (log, from) = (partition.replica.log(), before.high_watermark);
    let wanted = Wanted { log, from, visible_end: high_watermark, lists_aborted: true };
    let Located::Found(parts, span) = wanted.locate(context, NEWS_BYTES_MAX) else { return None };
    let is_in_memory = parts.iter().all(|part| matches!(part, Part::Memory(_)));
    let found = FoundRecords::new(context.store, wanted, parts, span);
    let (bytes, span) = (found.bytes(), found.span());
    if !is_in_memory || span.next != high_watermark || bytes > NEWS_BYTES_MAX {
        found.release(context.store);
        return None;
    }
    let (parts, aborted) = found.into_parts();
    let place = LogPlace { position: span.position, cuts: context.store.partition(log).cuts() };
    let answer = FetchedRecords {
        high_watermark,
        last_stable_offset,
        log_start,
        aborted,
        again: Some(range_of_log(core, partition.replica.id(), place, bytes as u32)),
        bytes: bytes as u32,
        first_batch: span.first_batch_max as u32,
        ..FetchedRecords::default()
    };
    let in_memory = |part| if let Part::Memory(bytes) = part { Some(bytes) } else { None };
    Some((from, answer, parts.into_iter().filter_map(in_memory).collect()))
}

/// Adds a change to the last message for each core, or begins a new one.
fn tell(
    effects: &mut Effects,
    cores: CoreSet,
    partition: PartitionId,
    records: impl Fn() -> Option<(Offset, FetchedRecords)>,
) {
    for core in cores {
        let change = PartitionChange { partition, records: records() };
        let mut newest = effects.outputs().outcomes.iter_mut().rev().take(SEARCHED_OUTCOMES);
        let last = newest.find_map(|(to, outcome)| match outcome {
            Outcome::PartitionNews(changes) if *to == core => Some(changes),
            _ => None,
        });
        match last.filter(|changes| changes.len() < CHANGES_AN_OUTCOME) {
            Some(changes) => changes.push(change),
            None => effects.answer(core, Outcome::PartitionNews(vec![change])),
        }
    }
}
