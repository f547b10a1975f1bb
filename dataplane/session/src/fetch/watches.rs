//! The partitions that consumers of this core read (dataplane/FETCH.md#idle-partitions). A *watch* has the
//! published offsets of a partition, and the fetches that wait for it. All consumers of a core share it.

use crate::limits::{ITEMS_ON_THE_LOOP_MAX, QUIET_CORE_TRUSTED_FOR, WOKEN_FETCHES_A_TURN};
use arena::{Arena, BufferRef};
use base::{CoreId, IdMap, Monotonic, Offset, PartitionId, SlotToken, Slots};
use handoff::{EntryIndex, FetchedRecords, PartitionChange, PendingRequestId, PublishedOffsets, ServedOffsets};
use std::collections::VecDeque;
use std::sync::Arc;

/// For each new watch, so many others are checked for a partition that has left its core.
const SWEPT_A_WATCH: usize = 2;

#[derive(Debug)]
pub struct Watches {
    core: CoreId,
    watches: Slots<Watch>,
    by_partition: IdMap<PartitionId, SlotToken>,
    /// The slot at which the search for abandoned watches goes on.
    next_swept: usize,
    /// By core: until when its published offsets stand for its answer.
    trusted_until: Vec<Monotonic>,
    /// The fetches that wait. A waiter whose wait has ended stays in its list until that list is full.
    waits: Slots<PendingRequestId>,
    /// Waiters that have not got their news yet.
    woken: VecDeque<(Vec<Waiter>, Option<NewRecords>)>,
}

#[derive(Debug)]
struct Watch {
    partition: PartitionId,
    published: Arc<PublishedOffsets>,
    waiters: Vec<Waiter>,
}

#[derive(Clone, Copy, Debug)]
pub struct Waiter {
    /// From `Watches::begin_wait`.
    pub wait: SlotToken,
    pub index: EntryIndex,
}

/// The records of a `PartitionChange`, opened on this core.
#[derive(Debug)]
pub struct NewRecords {
    from: Offset,
    answer: FetchedRecords,
    ready: Vec<BufferRef>,
}

impl NewRecords {
    /// The answer for a fetch from this offset, if all records fit into its limit.
    pub fn answer(&self, from: Offset, bytes_max: Option<u32>) -> Option<FetchedRecords> {
        (from == self.from && Some(self.answer.bytes) <= bytes_max).then(|| self.answer.shared(&self.ready))
    }
}

impl Watches {
    pub fn new(core: CoreId) -> Watches {
        Watches {
            core,
            watches: Slots::default(),
            by_partition: IdMap::default(),
            next_swept: 0,
            trusted_until: vec![Monotonic::ZERO; base::CORES_MAX],
            waits: Slots::default(),
            woken: VecDeque::new(),
        }
    }

    /// The core `owner` has answered a consumer, and has said where it publishes the partition's offsets.
    pub fn on_answer(
        &mut self,
        now: Monotonic,
        owner: CoreId,
        partition: PartitionId,
        published: Arc<PublishedOffsets>,
    ) {
        self.trusted_until[usize::from(owner.0)] = now + QUIET_CORE_TRUSTED_FOR;
        if let Some(watch) = self.by_partition.get(&partition).and_then(|token| self.watches.get_mut(*token)) {
            // The waiters of abandoned offsets get news of that, so they need not be told here.
            if watch.published.is_abandoned() {
                watch.published = published;
            }
            return;
        }
        (0..SWEPT_A_WATCH).for_each(|_| self.sweep_one());
        let token = self.watches.insert(Watch { partition, published, waiters: Vec::new() });
        self.by_partition.insert(partition, token);
    }

    fn sweep_one(&mut self) {
        let next = self.watches.iter_from(self.next_swept).next();
        self.next_swept = next.map_or(0, |(token, _)| token.index() + 1);
        if let Some((token, watch)) = next.filter(|(_, watch)| watch.published.is_abandoned()) {
            self.by_partition.remove(&watch.partition);
            let waiters = self.watches.remove(token).map(|watch| watch.waiters).filter(|waiters| !waiters.is_empty());
            self.woken.extend(waiters.map(|waiters| (waiters, None)));
        }
    }

    /// A core hangs. Until each core answers again, its partitions have to be asked.
    pub fn distrust_all(&mut self) {
        self.trusted_until.fill(Monotonic::ZERO);
    }

    /// The watch of a partition of the core `owner`, and its offsets. `None` if that core has to be asked.
    #[inline]
    pub fn look(&self, now: Monotonic, owner: CoreId, partition: PartitionId) -> Option<(SlotToken, ServedOffsets)> {
        if now >= self.trusted_until[usize::from(owner.0)] {
            return None;
        }
        let token = *self.by_partition.get(&partition)?;
        Some((token, self.watches.get(token)?.published.read()?))
    }

    pub fn begin_wait(&mut self, request: PendingRequestId) -> SlotToken {
        self.waits.insert(request)
    }

    pub fn end_wait(&mut self, wait: SlotToken) {
        self.waits.remove(wait);
    }

    /// Returns the present offsets. The waiter gets news of their next change.
    #[inline]
    pub fn add_waiter(&mut self, watch: SlotToken, waiter: Waiter) -> Option<ServedOffsets> {
        let Watch { published, waiters, .. } = self.watches.get_mut(watch)?;
        let has_ended = |waiter: &Waiter| self.waits.get(waiter.wait).is_none();
        waiters.pop_if(|last| has_ended(last));
        if waiters.len() == waiters.capacity() {
            waiters.retain(|waiter| !has_ended(waiter));
            waiters.reserve(waiters.len());
        }
        waiters.push(waiter);
        published.read_and_wait(self.core)
    }

    /// `wake_some` has to follow.
    pub fn on_news(&mut self, arena: &Arena, changes: Vec<PartitionChange>) {
        for PartitionChange { partition, records } in changes {
            let watch = self.by_partition.get(&partition).and_then(|token| self.watches.get_mut(*token));
            let Some(Watch { waiters, .. }) = watch else { continue };
            if !waiters.iter().rev().any(|waiter| self.waits.get(waiter.wait).is_some()) {
                waiters.clear();
                continue;
            }
            let open = |(from, mut answer): (Offset, FetchedRecords)| {
                let ready = std::mem::take(&mut answer.ready).into_iter().map(|parcel| arena.open(parcel)).collect();
                NewRecords { from, answer, ready }
            };
            self.woken.push_back((std::mem::take(waiters), records.map(open)));
        }
    }

    pub fn has_woken(&self) -> bool {
        !self.woken.is_empty()
    }

    /// Calls `tell` for a turn's share of the waiters that have news. Returns their requests, each once.
    pub fn wake_some(
        &mut self,
        mut tell: impl FnMut(PendingRequestId, EntryIndex, Option<&NewRecords>),
    ) -> Vec<PendingRequestId> {
        let mut requests = Vec::new();
        for _ in 0..ITEMS_ON_THE_LOOP_MAX {
            let Some((waiters, records)) = self.woken.front_mut() else { break };
            if let Some(Waiter { wait, index }) = waiters.pop()
                && let Some(&request) = self.waits.get(wait)
            {
                tell(request, index, records.as_ref());
                if !requests.contains(&request) {
                    requests.push(request);
                }
            }
            self.woken.pop_front_if(|(waiters, _)| waiters.is_empty());
            if requests.len() == WOKEN_FETCHES_A_TURN {
                break;
            }
        }
        requests
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::test_view::partition_id;
    use base::LeaderEpoch;

    const NOW: Monotonic = Monotonic(1);
    const OWNER: CoreId = CoreId(2);

    fn watch(watches: &mut Watches, index: i32) -> (Arc<PublishedOffsets>, SlotToken) {
        let published = Arc::new(PublishedOffsets::default());
        published.write(Some(ServedOffsets { offsets: Default::default(), epoch: LeaderEpoch(0), is_leader: true }));
        watches.on_answer(NOW, OWNER, partition_id(1, index), Arc::clone(&published));
        (published, watches.look(NOW, OWNER, partition_id(1, index)).unwrap().0)
    }

    fn wait(watches: &mut Watches, watch: SlotToken, slot: u32) -> SlotToken {
        let wait = watches.begin_wait(PendingRequestId { core: CoreId(0), slot, generation: 0 });
        watches.add_waiter(watch, Waiter { wait, index: EntryIndex(0) });
        wait
    }

    #[test]
    fn a_silent_core_is_asked_again() {
        let mut watches = Watches::new(CoreId(0));
        watch(&mut watches, 0);
        assert!(watches.look(NOW + QUIET_CORE_TRUSTED_FOR, OWNER, partition_id(1, 0)).is_none());
        watches.distrust_all();
        assert!(watches.look(NOW, OWNER, partition_id(1, 0)).is_none());
    }

    #[test]
    fn ended_waits_and_deleted_partitions_leave_nothing_behind() {
        let mut watches = Watches::new(CoreId(0));
        let (_, token) = watch(&mut watches, 0);
        let mut waits = VecDeque::new();
        for slot in 0..1000 {
            waits.push_back(wait(&mut watches, token, slot));
            waits.drain(..waits.len().saturating_sub(3)).for_each(|wait| watches.end_wait(wait));
            watch(&mut watches, 1 + slot as i32).0.abandon();
        }
        assert!(watches.watches.get(token).unwrap().waiters.capacity() <= 16);
        assert!(watches.watches.len() <= 4 && watches.by_partition.len() == watches.watches.len());
    }

    #[test]
    fn very_many_waiters_wake_in_several_turns() {
        let mut watches = Watches::new(CoreId(0));
        let (_, token) = watch(&mut watches, 0);
        (0..100).for_each(|slot| _ = wait(&mut watches, token, slot));
        let arena = Arena::heap(CoreId(0), 1 << 20);
        watches.on_news(&arena, vec![PartitionChange { partition: partition_id(1, 0), records: None }]);
        let turns = std::iter::from_fn(|| watches.has_woken().then(|| watches.wake_some(|_, _, _| ()).len()));
        assert_eq!(Vec::from_iter(turns), [32, 32, 32, 4]);
    }
}
