//! The commits of a lane on their way to the device, and up to where they are durable (nvme/README.md#commit-policy).

use crate::device::device_requests::{DeviceRequests, Purpose};
use crate::journal::commit_effects::CommitEffect;
use arena::BufferRef;
use base::{Block, BlockRange, Durability, Monotonic, Now};
use nvme_plan::{Class, Geometry, Promise};
use std::collections::VecDeque;
use std::time::Duration;

/// Commits in flight with `durability = "flush"`, on a device without a volatile write cache.
const DEPTH_WITHOUT_FLUSH: usize = 4;

/// Decides how a commit becomes durable.
#[derive(Clone, Copy, Debug)]
pub struct CommitPolicy {
    pub durability: Durability,
    /// The device has a cache that loses its contents with the power.
    pub volatile_write_cache: bool,
    /// A write that is durable by itself is possible, and faster than a write and a flush.
    pub durable_writes: bool,
    /// The device supports `Promise::Padded`.
    pub large_folios: bool,
    /// Cached writes go to the kernel's page cache.
    pub page_cache: bool,
}

impl CommitPolicy {
    pub fn new(durability: Durability, geometry: &Geometry, durable_writes: bool) -> CommitPolicy {
        let (volatile_write_cache, possible) = (geometry.volatile_write_cache, geometry.durable_writes);
        CommitPolicy {
            durability,
            volatile_write_cache,
            durable_writes: durable_writes && possible,
            large_folios: geometry.large_folios,
            page_cache: geometry.page_cache,
        }
    }

    /// Number of commits that may be in flight.
    fn depth(&self) -> usize {
        let flushes = self.durability == Durability::Cache || self.volatile_write_cache;
        if flushes { 1 } else { DEPTH_WITHOUT_FLUSH }
    }

    /// Returns what the device has to promise for the write of a commit. `needs_flush`: the commit names data that only
    /// a flush makes durable.
    fn promise(&self, needs_flush: bool) -> Promise {
        match self.durability {
            Durability::Cache => Promise::Cached,
            Durability::Flush if !self.volatile_write_cache => Promise::Accepted,
            Durability::Flush if self.durable_writes && !needs_flush => Promise::Durable,
            Durability::Flush => Promise::Flushed,
        }
    }
}

/// A commit of a replica that catches up gives way if it is larger, and if the core had no clients for so long.
const GIVES_WAY_FROM: usize = 32 << 10;
const CLIENTS_GONE_AFTER: Duration = Duration::from_millis(100);

/// Who waits for the appends of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Appends {
    None,
    /// Only replicas that catch up.
    CatchUp,
    Clients,
}

/// A commit whose bytes are final.
pub struct ClosedCommit {
    pub sequence: u64,
    /// The block that takes up the rest of the ring if the commit did not fit there.
    pub wrap: Option<(Block, BufferRef)>,
    pub start: Block,
    pub bytes: BufferRef,
    pub effects: Vec<CommitEffect>,
    pub needs_flush: bool,
    pub appends: Appends,
    /// The policy pads, the commit begins a new folio, and the rest of that folio is unused.
    pub is_padded: bool,
    /// Its first block has earlier commits too.
    pub joins: bool,
}

/// A commit that the device was given.
pub struct SubmittedCommit {
    pub sequence: u64,
    pub bytes: usize,
    pub submitted: Monotonic,
    pub appends: Appends,
    pub effects: Vec<CommitEffect>,
    pub start: Block,
    pub joins: bool,
    /// Parts that are not written.
    pub writes_left: u32,
    pub flush: Flush,
}

/// How a commit is flushed. A flush that the device begins behind a write covers no other write in flight. So only a
/// commit of one write uses that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flush {
    NotNeeded,
    /// The device flushes when it has written the commit (`Promise::Flushed`).
    WithWrite,
    /// A flush follows when all parts are written.
    Follows,
}

pub struct Commits {
    policy: CommitPolicy,
    /// The number of commits that may be in flight. Each turn needs it several times, so it is computed once.
    depth: usize,
    closed: VecDeque<ClosedCommit>,
    in_flight: VecDeque<SubmittedCommit>,
    /// All commits up to this sequence are complete. Under `Durability::Cache` they may not be flushed yet.
    durable: u64,
    /// All commits up to this sequence survive a power cut.
    flushed: u64,
    last_activity: Monotonic,
    /// When the last commit for clients was submitted.
    last_for_clients: Option<Monotonic>,
    /// The emptied lists of durable commits. New commits take them over, and so allocate no memory.
    spare_effects: Vec<Vec<CommitEffect>>,
}

impl Commits {
    /// The first commit will have the sequence `before + 1`.
    pub fn new(policy: CommitPolicy, before: u64) -> Commits {
        Commits {
            policy,
            depth: policy.depth(),
            closed: VecDeque::new(),
            in_flight: VecDeque::new(),
            durable: before,
            flushed: before,
            last_activity: Monotonic::ZERO,
            last_for_clients: None,
            spare_effects: Vec::new(),
        }
    }

    /// Sets whether commits are written durably, or followed by a flush.
    pub fn set_durable_writes(&mut self, durable_writes: bool) {
        self.policy.durable_writes = durable_writes;
    }

    /// Returns whether the durability and the device allow padded commits (nvme/CACHES.md#large-folios).
    pub fn pads(&self) -> bool {
        self.policy.durability == Durability::Cache && self.policy.large_folios
    }

    /// Returns whether the durability and the device allow commits to share a block.
    pub fn shares_blocks(&self) -> bool {
        self.policy.durability == Durability::Cache && self.policy.page_cache
    }

    /// Returns whether a block of a complete commit is yet to be written again. No flush may vouch for that commit meanwhile.
    pub fn is_rewriting(&self) -> bool {
        self.in_flight.front().is_some_and(|commit| commit.joins)
            || self.closed.front().is_some_and(|commit| commit.joins)
    }

    pub fn push(&mut self, commit: ClosedCommit) {
        debug_assert!(commit.sequence > self.durable, "no sequence is used twice");
        debug_assert!(self.closed.back().is_none_or(|last| last.sequence < commit.sequence), "commits close in order");
        self.closed.push_back(commit);
    }

    /// Number of commits that wait for those in flight.
    pub fn waiting(&self) -> usize {
        self.closed.len()
    }

    pub fn any_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    pub fn is_idle(&self) -> bool {
        self.closed.is_empty() && self.in_flight.is_empty()
    }

    pub fn durable(&self) -> u64 {
        self.durable
    }

    pub fn flushed(&self) -> u64 {
        self.flushed
    }

    pub fn last_activity(&self) -> Monotonic {
        self.last_activity
    }

    /// Returns whether another commit may be given to the device.
    pub fn may_submit(&self) -> bool {
        self.in_flight.len() < self.depth
    }

    /// Gives the next commit to the device.
    #[inline(always)]
    pub fn submit_next(&mut self, now: Now, requests: &mut DeviceRequests) {
        let Some(commit) = self.closed.pop_front() else { return };
        let ClosedCommit { sequence, wrap, start, bytes, effects, needs_flush, appends, is_padded, joins } = commit;
        debug_assert!(self.may_submit(), "the policy limits the commits in flight");
        debug_assert!(self.in_flight.back().is_none_or(|last| last.sequence < sequence), "commits leave in order");
        let has_clients = || self.last_for_clients.is_some_and(|last| now.monotonic < last + CLIENTS_GONE_AFTER);
        let gives_way = appends == Appends::CatchUp && bytes.len() > GIVES_WAY_FROM && !is_padded && !has_clients();
        let class = if gives_way { Class::Backlog } else { Class::Commit };
        if appends == Appends::Clients {
            self.last_for_clients = Some(now.monotonic);
        }
        let (promise, flush) = match self.policy.promise(needs_flush) {
            Promise::Flushed if wrap.is_none() && requests.is_one_transfer(class, &bytes) => {
                (Promise::Flushed, Flush::WithWrite)
            }
            Promise::Flushed => (Promise::Accepted, Flush::Follows),
            Promise::Cached if is_padded => (Promise::Padded, Flush::NotNeeded),
            promise => (promise, Flush::NotNeeded),
        };
        let mut write =
            |start, bytes| requests.write(now, class, start, bytes, promise, |_| Purpose::Commit { sequence });
        let wrap_writes = wrap.as_ref().map_or(0, |(start, block)| write(*start, block));
        let writes_left = wrap_writes + write(start, &bytes);
        self.last_activity = now.monotonic;
        self.in_flight.push_back(SubmittedCommit {
            sequence,
            start: wrap.map_or(start, |(start, _)| start),
            joins,
            writes_left,
            flush,
            effects,
            submitted: now.monotonic,
            appends,
            bytes: bytes.len(),
        });
    }

    fn in_flight(&mut self, sequence: u64) -> Option<&mut SubmittedCommit> {
        // Most often it is the only one.
        if self.in_flight.front()?.sequence == sequence {
            return self.in_flight.front_mut();
        }
        self.in_flight.iter_mut().find(|commit| commit.sequence == sequence)
    }

    /// A part of a commit is written. Returns whether the commit is complete. `failed`: the namespace has stopped.
    #[inline]
    pub fn on_written(&mut self, now: Now, sequence: u64, failed: bool, requests: &mut DeviceRequests) -> bool {
        let Some(commit) = self.in_flight(sequence) else { return false };
        let (is_written, flush) = (commit.writes_left == 1, commit.flush);
        if is_written && failed && flush != Flush::NotNeeded {
            // Another flush has failed. It may have lost what this commit names, although its own flush succeeded.
            self.withdraw(now, sequence, requests);
            return false;
        }
        assert!(commit.writes_left > 0, "each part of a commit completes once");
        commit.writes_left -= 1;
        if is_written && flush == Flush::Follows {
            requests.flush(now, Class::Commit, Purpose::CommitFlush { sequence });
        }
        is_written && flush != Flush::Follows
    }

    /// The flush behind the parts of a commit is complete. Returns whether the commit is complete.
    pub fn on_flushed(&mut self, now: Now, sequence: u64, failed: bool, requests: &mut DeviceRequests) -> bool {
        if failed {
            self.withdraw(now, sequence, requests);
        } else if let Some(commit) = self.in_flight(sequence) {
            assert!(commit.writes_left == 0, "a flush covers only the writes that were complete before it");
            commit.flush = Flush::NotNeeded;
        }
        !failed
    }

    /// A write or the flush of a commit has failed.
    pub fn on_failed(&mut self, now: Now, sequence: u64, requests: &mut DeviceRequests) {
        let Some(commit) = self.in_flight(sequence) else { return };
        if commit.flush == Flush::WithWrite || commit.writes_left == 0 {
            self.withdraw(now, sequence, requests);
        }
    }

    /// Overwrites the first block of a commit whose flush has failed. Otherwise the next opening could read the commit
    /// from the device's cache and trust it, and lose it with the next power cut, though later records were
    /// acknowledged. This commit was not acknowledged, so it may be lost. (Found by the simulator: seeds 1797101311 and
    /// 1797006683.)
    ///
    /// If the commit has timed out, the device may still write it. When it does so after this, the commit is there as
    /// if the process had been killed.
    fn withdraw(&mut self, now: Now, sequence: u64, requests: &mut DeviceRequests) {
        let Some(commit) = self.in_flight(sequence) else { return };
        assert!(!commit.joins, "a commit with a flush of its own shares no block");
        requests.write_zeroes(now, Class::Commit, BlockRange::new(commit.start, 1), Purpose::Withdrawal);
    }

    /// Takes the oldest commit if it is complete. A commit is durable when all before it are, too.
    #[inline(always)]
    pub fn next_durable(&mut self, now: Now) -> Option<SubmittedCommit> {
        let is_complete = |commit: &mut SubmittedCommit| commit.writes_left == 0 && commit.flush != Flush::Follows;
        let commit = self.in_flight.pop_front_if(is_complete)?;
        assert!(commit.sequence > self.durable, "commits become durable in order");
        self.durable = commit.sequence;
        if self.policy.durability == Durability::Flush {
            self.flushed = commit.sequence;
        }
        self.last_activity = now.monotonic;
        Some(commit)
    }

    /// Returns an empty list for the effects of a new commit.
    pub fn take_effects(&mut self) -> Vec<CommitEffect> {
        self.spare_effects.pop().unwrap_or_default()
    }

    /// Keeps the list of a durable commit, so that a later one allocates no memory for it.
    #[inline(always)]
    pub fn reuse_effects(&mut self, mut effects: Vec<CommitEffect>) {
        // One for each commit in flight, and one for the open commit.
        if self.spare_effects.len() <= self.depth {
            if !effects.is_empty() {
                effects.clear();
            }
            self.spare_effects.push(effects);
        }
    }

    /// A flush made all commits up to this sequence durable, under `Durability::Cache`.
    pub fn on_periodic_flush(&mut self, now: Now, sequence: u64) {
        assert!(sequence <= self.durable, "a flush covers only the commits that were complete before it");
        self.flushed = self.flushed.max(sequence);
        self.last_activity = now.monotonic;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::BLOCK_SIZE;
    use nvme_plan::{DeviceRequest, Operation, Plan};

    fn policy(durability: Durability, volatile_write_cache: bool, durable_writes: bool) -> CommitPolicy {
        CommitPolicy { durability, volatile_write_cache, durable_writes, large_folios: false, page_cache: true }
    }

    #[test]
    fn each_durability_and_device_has_its_way_to_commit() {
        use Durability::{Cache, Flush};
        use Promise::{Accepted, Cached, Durable, Flushed};
        // Durability, volatile cache, durable writes, needs a flush; commits in flight, promise.
        let rows = [
            (Cache, true, true, true, 1, Cached),
            (Cache, false, false, false, 1, Cached),
            (Flush, false, true, true, 4, Accepted),
            (Flush, true, true, false, 1, Durable),
            (Flush, true, true, true, 1, Flushed),
            (Flush, true, false, false, 1, Flushed),
        ];
        for (durability, volatile, durable, needs_flush, depth, promise) in rows {
            let policy = policy(durability, volatile, durable);
            assert_eq!((policy.depth(), policy.promise(needs_flush)), (depth, promise), "{policy:?}");
        }
    }

    fn commit(sequence: u64, blocks: usize, wraps: bool) -> ClosedCommit {
        let bytes = |blocks| BufferRef::from_vec(vec![0; blocks * BLOCK_SIZE]);
        let wrap = wraps.then(|| (Block(90), bytes(1)));
        ClosedCommit {
            sequence,
            wrap,
            start: Block(10),
            bytes: bytes(blocks),
            effects: Vec::new(),
            needs_flush: true,
            appends: Appends::Clients,
            is_padded: false,
            joins: false,
        }
    }

    /// Returns the requests as (first block, promise). A flush has no promise.
    fn submitted(requests: &mut DeviceRequests) -> Vec<(u64, Option<Promise>)> {
        let mut plan = Plan::new();
        requests.submit(Now::default(), &mut plan);
        let of = |request: DeviceRequest| match request.operation {
            Operation::Write { range, promise, .. } => (range.start.0, Some(promise)),
            Operation::WriteZeroes { range } => (range.start.0, None),
            Operation::Flush => (0, None),
            other => panic!("{other:?}"),
        };
        plan.into_iter().map(of).collect()
    }

    #[test]
    fn a_flush_covers_all_parts_of_a_commit() {
        let (accepted, flushed) = (Some(Promise::Accepted), Some(Promise::Flushed));
        for (blocks, wraps, writes) in [
            (2, false, vec![(10, flushed)]),
            (1, true, vec![(90, accepted), (10, accepted)]),
            (5, false, vec![(10, accepted), (12, accepted), (14, accepted)]),
        ] {
            let mut commits = Commits::new(policy(Durability::Flush, true, false), 0);
            let mut requests = DeviceRequests::new(2, Duration::ZERO);
            let now = Now::default();
            commits.push(commit(1, blocks, wraps));
            commits.submit_next(now, &mut requests);
            assert_eq!(submitted(&mut requests), writes);
            for part in 1..=writes.len() {
                assert!(commits.next_durable(now).is_none() && submitted(&mut requests).is_empty());
                assert_eq!(commits.on_written(now, 1, false, &mut requests), part == 1 && writes.len() == 1);
            }
            if writes.len() > 1 {
                assert!(commits.next_durable(now).is_none());
                assert_eq!(submitted(&mut requests), [(0, None)], "the flush follows the last part");
                assert!(commits.on_flushed(now, 1, false, &mut requests));
            }
            assert!(commits.next_durable(now).is_some() && commits.is_idle());
        }
    }

    #[test]
    fn a_commit_whose_flush_may_have_failed_is_overwritten() {
        // After `written` parts of the commit, the next request fails (`is_error`). Or it succeeds, but another flush
        // has failed before, and has stopped the namespace.
        for (blocks, written, is_error, overwritten) in [
            (1, 0, true, true),
            (1, 0, false, true),
            // Nothing was flushed yet.
            (4, 0, true, false),
            (4, 1, true, false),
            (4, 1, false, true),
            (4, 2, true, true),
            (4, 2, false, true),
        ] {
            let mut commits = Commits::new(policy(Durability::Flush, true, false), 0);
            let mut requests = DeviceRequests::new(2, Duration::ZERO);
            let now = Now::default();
            commits.push(commit(1, blocks, false));
            commits.submit_next(now, &mut requests);
            for _ in 0..written {
                commits.on_written(now, 1, false, &mut requests);
            }
            submitted(&mut requests);
            let is_complete = match (is_error, written) {
                (true, _) => {
                    commits.on_failed(now, 1, &mut requests);
                    false
                }
                (false, 2) => commits.on_flushed(now, 1, true, &mut requests),
                (false, _) => commits.on_written(now, 1, true, &mut requests),
            };
            assert!(!is_complete && commits.next_durable(now).is_none(), "never acknowledged");
            let expected = if overwritten { vec![(10, None)] } else { Vec::new() };
            assert_eq!(submitted(&mut requests), expected, "{blocks} blocks, {written} written, error: {is_error}");
        }
    }

    #[test]
    fn commits_become_durable_in_order() {
        let mut commits = Commits::new(policy(Durability::Flush, false, false), 4);
        let mut requests = DeviceRequests::new(1, Duration::ZERO);
        let now = Now::default();
        for sequence in 5..=7 {
            commits.push(commit(sequence, 2, false));
            assert!(commits.may_submit());
            commits.submit_next(now, &mut requests);
        }
        let mut written = |sequence: u64| {
            commits.on_written(now, sequence, false, &mut requests);
            std::iter::from_fn(|| commits.next_durable(now)).map(|commit| commit.sequence).collect::<Vec<_>>()
        };
        assert_eq!([written(6), written(6)], [vec![], vec![]]);
        assert_eq!([written(5), written(5), written(7), written(7)], [vec![], vec![5, 6], vec![], vec![7]]);
        assert_eq!((commits.durable(), commits.flushed(), commits.is_idle()), (7, 7, true));
    }

    #[test]
    fn the_open_commit_and_the_one_in_flight_both_find_a_used_list() {
        let mut commits = Commits::new(policy(Durability::Flush, true, false), 0);
        (0..3).for_each(|_| commits.reuse_effects(Vec::with_capacity(4)));
        assert_eq!([(); 3].map(|()| commits.take_effects().capacity()), [4, 4, 0]);
    }
}
