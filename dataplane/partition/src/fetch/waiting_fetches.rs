//! Fetches that wait for records. A fetch is in the list of each partition that it waits for, and costs nothing while
//! nothing happens there. When a partition changes, its fetches get news: how many bytes they could read now.
//!
//! A partition may have very many waiting fetches, and a fetch very many partitions. Long lists are therefore worked
//! through in several turns.

use crate::effects::Effects;
use crate::partition_table::{FetchWaiter, Partition, PartitionTable};
use crate::tokens::PartitionToken;
use base::{IdMap, Offset, SlotToken, Slots};
use handoff::{EntryIndex, FetchProgress, Outcome, PendingRequestId, ReaderKind, counted_bytes};
use nvme_log::Store;
use std::collections::VecDeque;

/// Entries that one turn removes from the lists of their partitions.
const REMOVALS_PER_TURN: usize = 256;
/// Entries that one turn notifies of a change of their partition.
const WAKES_PER_TURN: usize = 256;

/// A fetch that was answered with too few bytes, and waits for more.
#[derive(Debug)]
pub(crate) struct FetchToWait {
    pub request_id: PendingRequestId,
    pub reader: ReaderKind,
    /// The fetch waits until its partitions on this core have so many bytes.
    pub bytes_min: u32,
    pub entries: Vec<EntryToWait>,
}

/// An entry of a fetch, and what its answer contained.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EntryToWait {
    pub partition: PartitionToken,
    pub index: EntryIndex,
    pub offset: Offset,
    /// The most bytes that the client takes.
    pub limit: u32,
    /// The end of the records that the answer considered.
    pub visible_end: Offset,
    /// Bytes from `offset` to `visible_end`, as far as they were counted.
    pub available: u32,
    /// What the answer or the last news counted towards `bytes_min`.
    pub reported: u32,
}

/// What happened to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// More records can be read.
    MoreRecords,
    /// The log starts at this offset now.
    LogStart(Offset),
    /// The answer of every fetch would be another one, for example an error.
    Role,
}

impl Change {
    /// A change that stands for both.
    fn and(self, other: Change) -> Change {
        match (self, other) {
            (Change::Role, _) | (_, Change::Role) => Change::Role,
            (Change::LogStart(one), Change::LogStart(other)) => Change::LogStart(one.max(other)),
            (Change::MoreRecords, other) => other,
            (log_start, Change::MoreRecords) => log_start,
        }
    }
}

/// News that go out with the next outputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct News {
    readable: u32,
    urgent: bool,
}

#[derive(Debug)]
struct WaitingEntry {
    facts: EntryToWait,
    /// The index of this entry in the list of its partition.
    place: usize,
    /// The partition's byte count at `visible_end`.
    count_at_end: u64,
    news: Option<News>,
}

#[derive(Debug)]
struct WaitingFetch {
    request_id: PendingRequestId,
    reader: ReaderKind,
    bytes_min: u32,
    entries: Vec<WaitingEntry>,
    /// Indexes of the entries that have news.
    with_news: Vec<usize>,
    /// Bytes that the client can read, as far as it was told. The sum over all entries.
    reported: u64,
    /// The client was told of enough bytes, or of an urgent change. It gets no more news until it fetches again.
    satisfied: bool,
    /// The fetch waits no more. Its entries still have to leave the lists of their partitions.
    ended: bool,
}

/// A partition with very many waiting fetches. Those before `left` in its list have not been notified yet.
#[derive(Clone, Copy, Debug)]
struct Notification {
    partition: PartitionToken,
    change: Change,
    left: usize,
}

#[derive(Debug, Default)]
pub(crate) struct WaitingFetches {
    fetches: Slots<WaitingFetch>,
    by_request: IdMap<PendingRequestId, SlotToken>,
    /// Fetches with news that go out with the next outputs.
    with_news: Vec<SlotToken>,
    ended: VecDeque<SlotToken>,
    notifications: VecDeque<Notification>,
    /// Waiters of partitions that were removed. They have not been notified yet.
    orphans: Vec<FetchWaiter>,
}

impl WaitingFetches {
    pub(crate) fn len(&self) -> usize {
        self.by_request.len()
    }

    pub(crate) fn has_news(&self) -> bool {
        !self.with_news.is_empty()
    }

    /// True if `continue_work` has something to do.
    pub(crate) fn has_work(&self) -> bool {
        !self.ended.is_empty() || !self.notifications.is_empty() || !self.orphans.is_empty()
    }

    /// Adds the entries of a fetch. A partition may have changed since the answer was made, so each one is checked
    /// again (dataplane/README.md rule 15).
    pub(crate) fn add(&mut self, store: &Store, table: &mut PartitionTable, fetch: FetchToWait) {
        let FetchToWait { request_id, reader, bytes_min, entries } = fetch;
        // A fetch with very many entries comes in several parts.
        let fetches = &mut self.fetches;
        let token = *self.by_request.entry(request_id).or_insert_with(|| {
            fetches.insert(WaitingFetch {
                request_id,
                reader,
                bytes_min,
                entries: Vec::new(),
                with_news: Vec::new(),
                reported: 0,
                satisfied: false,
                ended: false,
            })
        });
        let fetch = self.fetches.get_mut(token).expect("it waits");
        fetch.entries.reserve(entries.len());
        fetch.reported += entries.iter().map(|entry| u64::from(entry.reported)).sum::<u64>();
        for facts in entries {
            let Some(partition) = table.get_mut(facts.partition) else { continue };
            let fetch = self.fetches.get_mut(token).expect("it waits");
            let waiter = FetchWaiter { fetch: token, entry: fetch.entries.len() };
            let (place, count_at_end) = (partition.fetch_waiters.len(), partition.byte_count.at(facts.visible_end));
            fetch.entries.push(WaitingEntry { facts, place, count_at_end, news: None });
            partition.fetch_waiters.push(waiter);
            self.check_for_records(store, partition, waiter);
        }
    }

    /// A fetch waits no more, and gets no more news. Its entries leave the lists of their partitions in this turn, or
    /// in several if there are very many.
    pub(crate) fn end(&mut self, table: &mut PartitionTable, request_id: PendingRequestId) {
        let Some(token) = self.by_request.remove(&request_id) else { return };
        self.fetches.get_mut(token).expect("it waits").ended = true;
        self.ended.push_back(token);
        self.remove_entries(table);
    }

    /// Tells the fetches that wait for a partition of a change: now, or in several turns if there are very many.
    pub(crate) fn notify(&mut self, store: &Store, token: PartitionToken, partition: &Partition, change: Change) {
        let left = partition.fetch_waiters.len();
        if left > WAKES_PER_TURN {
            match self.notifications.iter_mut().find(|other| other.partition == token) {
                Some(other) => (other.change, other.left) = (other.change.and(change), left),
                None => self.notifications.push_back(Notification { partition: token, change, left }),
            }
            return;
        }
        for waiter in &partition.fetch_waiters {
            self.notify_one(store, partition, *waiter, change);
        }
    }

    /// A partition is removed. If it has very many waiting fetches, `notify` has not reached them yet.
    pub(crate) fn on_partition_removed(&mut self, waiters: &mut Vec<FetchWaiter>) {
        if waiters.len() > WAKES_PER_TURN {
            self.orphans.append(waiters);
        }
    }

    /// Does this turn's share of the long lists.
    pub(crate) fn continue_work(&mut self, store: &Store, table: &mut PartitionTable) {
        self.remove_entries(table);
        let mut budget = WAKES_PER_TURN;
        // From the end of a list to its start: the place of an entry that leaves the list is taken by the last entry,
        // which has been notified.
        while budget > 0
            && let Some(notification) = self.notifications.pop_front()
        {
            let Some(partition) = table.get(notification.partition) else { continue };
            let to = notification.left.min(partition.fetch_waiters.len());
            let from = to.saturating_sub(budget);
            for waiter in &partition.fetch_waiters[from..to] {
                self.notify_one(store, partition, *waiter, notification.change);
            }
            budget -= to - from;
            if from > 0 {
                self.notifications.push_front(Notification { left: from, ..notification });
            }
        }
        while budget > 0
            && let Some(waiter) = self.orphans.pop()
        {
            self.add_news(waiter, 0, true);
            budget -= 1;
        }
    }

    /// Sends one outcome to each fetch that has news.
    #[inline]
    pub(crate) fn send_news(&mut self, effects: &mut Effects) {
        for token in std::mem::take(&mut self.with_news) {
            let Some(fetch) = self.fetches.get_mut(token).filter(|fetch| !fetch.ended) else { continue };
            let (request_id, entries) = (fetch.request_id, fetch.take_news());
            effects.answer(request_id.core, Outcome::FetchProgress { request_id, entries });
        }
    }

    /// Removes entries of ended fetches from the lists of their partitions.
    fn remove_entries(&mut self, table: &mut PartitionTable) {
        let (fetches, mut budget) = (&mut self.fetches, REMOVALS_PER_TURN);
        while let Some(token) = self.ended.front().copied() {
            while let Some(entry) = fetches.get_mut(token).expect("it is removed below").entries.pop() {
                if let Some(partition) = table.get_mut(entry.facts.partition) {
                    partition.fetch_waiters.swap_remove(entry.place);
                    // The last entry of the list has taken this place.
                    if let Some(moved) = partition.fetch_waiters.get(entry.place) {
                        let fetch = fetches.get_mut(moved.fetch).expect("the fetch of a waiter exists");
                        fetch.entries[moved.entry].place = entry.place;
                    }
                }
                budget -= 1;
                if budget == 0 {
                    return;
                }
            }
            fetches.remove(token);
            self.ended.pop_front();
        }
    }

    fn notify_one(&mut self, store: &Store, partition: &Partition, waiter: FetchWaiter, change: Change) {
        let offset = || self.fetches.get(waiter.fetch).map(|fetch| fetch.entries[waiter.entry].facts.offset);
        match change {
            Change::Role => return self.add_news(waiter, 0, true),
            Change::LogStart(log_start) if offset().is_some_and(|offset| offset < log_start) => {
                self.add_news(waiter, 0, true);
            }
            Change::LogStart(_) | Change::MoreRecords => {}
        }
        self.check_for_records(store, partition, waiter);
    }

    /// Adds news if the partition has more bytes for the fetch than were reported.
    fn check_for_records(&mut self, store: &Store, partition: &Partition, waiter: FetchWaiter) {
        let Some(fetch) = self.fetches.get(waiter.fetch) else { return };
        let entry = &fetch.entries[waiter.entry];
        if fetch.satisfied || fetch.ended || entry.news.is_some() || !store.is_open(partition.replica.log()) {
            return;
        }
        let facts = &entry.facts;
        let visible_end = partition.replica.visible_end(store, fetch.reader);
        let more = partition.byte_count.at(visible_end).saturating_sub(entry.count_at_end);
        // The byte count starts at 0 with each run of the node. New records have at least one byte, whatever it says.
        let least = u64::from(visible_end > facts.visible_end.max(facts.offset));
        let readable = (u64::from(facts.available) + more).max(least);
        let readable = counted_bytes(u32::try_from(readable).unwrap_or(u32::MAX), Some(facts.limit));
        if readable > facts.reported {
            self.add_news(waiter, readable, false);
        }
    }

    fn add_news(&mut self, waiter: FetchWaiter, readable: u32, urgent: bool) {
        let Some(fetch) = self.fetches.get_mut(waiter.fetch) else { return };
        if fetch.satisfied || fetch.ended {
            return;
        }
        match &mut fetch.entries[waiter.entry].news {
            Some(news) => {
                news.readable = news.readable.max(readable);
                news.urgent |= urgent;
            }
            news => {
                *news = Some(News { readable, urgent });
                if fetch.with_news.is_empty() {
                    self.with_news.push(waiter.fetch);
                }
                fetch.with_news.push(waiter.entry);
            }
        }
    }
}

impl WaitingFetch {
    fn take_news(&mut self) -> Vec<FetchProgress> {
        let (mut all, mut any_urgent) = (Vec::with_capacity(self.with_news.len()), false);
        for number in self.with_news.drain(..) {
            let entry = &mut self.entries[number];
            let News { readable, urgent } = entry.news.take().expect("the entry has news");
            self.reported = self.reported - u64::from(entry.facts.reported) + u64::from(readable);
            entry.facts.reported = readable;
            any_urgent |= urgent;
            all.push(FetchProgress { index: entry.facts.index, readable, urgent });
        }
        self.satisfied |= any_urgent || self.reported >= u64::from(self.bytes_min);
        all
    }
}
