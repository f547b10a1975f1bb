//! When the partitions of one leader that catch up are fetched (dataplane/REPLICATION.md#catching-up).
//!
//! Such a partition first waits for a portion of the throttle, and then, if it gives way to clients, for a round. It is
//! outside the fetch session meanwhile.

use crate::options::Options;
use crate::turn::FollowerTurn;
use base::{IdMap, Monotonic, Offset, PartitionId, SortedMap};
use counters::Counter;
use partition::{FollowedLog, FollowerStanding, GIVE_WAY_BYTES, LogEnds, ThrottlePortion, ThrottleTicket};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

/// So many partitions that give way share `GIVE_WAY_BYTES` of a round.
const PARTITIONS_SHARING: usize = 32;
/// How long these wait for a round that the leader holds back.
const ROUND_WAIT_MAX: Duration = Duration::from_millis(5);
/// Partitions that get their portion in one round.
const PORTIONS_A_ROUND: usize = 256;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    New,
    Held(ThrottleTicket),
    GivingWay,
    Fetching,
}

/// A followed partition outside the ISR.
#[derive(Default)]
struct CatchUp {
    stage: Stage,
    /// The bytes that the throttle has counted in advance.
    portion: Option<ThrottlePortion>,
    gives_way: bool,
    /// The last answer had records.
    is_served: bool,
    start: Option<LogEnds>,
    /// The log had all committed records, up to this offset. The leader's high watermark may wait for it, so it is not
    /// held back before this time.
    awaited: Option<(Offset, Monotonic)>,
}

pub(crate) struct Pace {
    options: Rc<Options>,
    catch_ups: IdMap<PartitionId, CatchUp>,
    held: SortedMap<ThrottleTicket, PartitionId>,
    /// May name partitions that have left this stage.
    giving_way: VecDeque<PartitionId>,
    /// Partitions that have begun to wait since the last request.
    newly_waiting: Vec<PartitionId>,
    seen_releases: u64,
    next_release: Option<Monotonic>,
}

impl Pace {
    pub(crate) fn new(options: Rc<Options>) -> Pace {
        Pace {
            options,
            catch_ups: IdMap::default(),
            held: SortedMap::new(),
            giving_way: VecDeque::new(),
            newly_waiting: Vec::new(),
            seen_releases: 0,
            next_release: None,
        }
    }

    /// When to call `release`, apart from before each request. `None` if no partition waits.
    pub(crate) fn next_release(&self) -> Option<Monotonic> {
        self.next_release
    }

    pub(crate) fn remove(&mut self, id: PartitionId) {
        if let Some(CatchUp { stage: Stage::Held(ticket), .. }) = self.catch_ups.remove(&id) {
            self.held.remove(&ticket);
        }
    }

    /// The log is durable. `copied` is set if it has taken an answer since the last call. Returns the limit of the next
    /// Fetch, or `None` if the partition has to wait.
    #[inline]
    pub(crate) fn admit<S>(
        &mut self,
        turn: &mut FollowerTurn<'_, S>,
        log: &FollowedLog,
        standing: FollowerStanding,
        copied: Option<u32>,
    ) -> Option<i32> {
        if standing.is_in_sync && !standing.is_throttled && self.catch_ups.is_empty() {
            return Some(self.options.partition_bytes_max);
        }
        self.admit_paced(turn, log, standing, copied)
    }

    #[inline(never)]
    fn admit_paced<S>(
        &mut self,
        turn: &mut FollowerTurn<'_, S>,
        log: &FollowedLog,
        standing: FollowerStanding,
        copied: Option<u32>,
    ) -> Option<i32> {
        let id = log.id();
        let now = turn.now.monotonic;
        let bytes_max = self.options.partition_bytes_max;
        let ends = LogEnds { follower: turn.store.partition(log.slot()).end(), leader: log.leader_high_watermark() };
        // No leader waits for a withdrawn replica.
        let is_complete = copied.is_some() && ends.follower >= ends.leader && !log.is_withdrawn();
        // An answer without the missing records ends no turn: the response was full, or the leader throttles too.
        if let Some(bytes) = copied.filter(|bytes| *bytes > 0 || is_complete) {
            self.end_turn(turn, id, standing, bytes);
        }
        if standing.is_in_sync {
            self.remove(id);
            return Some(bytes_max);
        }
        let catch_up = self.catch_ups.entry(id).or_default();
        if is_complete {
            catch_up.awaited = Some((ends.follower, now + self.options.lag_max));
            catch_up.start = None;
        } else if copied.is_some() {
            catch_up.start.get_or_insert(ends);
        }
        if catch_up.stage == Stage::New {
            if catch_up.awaited.is_some_and(|(end, until)| end <= ends.follower && now < until) {
                return Some(bytes_max);
            }
            let is_gaining = catch_up.start.is_none_or(|start| ends.has_gained_since(start));
            let has_unused_rate = standing.is_throttled && turn.partitions.follower_throttle().has_unused_rate(now);
            catch_up.gives_way = is_gaining && !has_unused_rate && turn.partitions.has_clients(now);
            turn.counters.add(Counter::FollowerYields, catch_up.gives_way.into());
            if standing.is_throttled {
                let ticket = turn.partitions.follower_throttle().draw_ticket();
                catch_up.stage = Stage::Held(ticket);
                self.held.insert(ticket, id);
            } else {
                catch_up.pass_throttle(id, &mut self.giving_way);
            }
        }
        if catch_up.stage == Stage::Fetching {
            return Some(catch_up.limit(bytes_max));
        }
        self.newly_waiting.push(id);
        self.next_release = Some(now);
        None
    }

    fn end_turn<S>(&mut self, turn: &FollowerTurn<'_, S>, id: PartitionId, standing: FollowerStanding, bytes: u32) {
        let mut portion = None;
        if let Some(catch_up) = self.catch_ups.get_mut(&id).filter(|it| it.stage == Stage::Fetching) {
            catch_up.stage = Stage::New;
            catch_up.is_served = bytes > 0;
            portion = catch_up.portion.take();
        }
        match portion {
            Some(mut portion) => turn.partitions.follower_throttle().correct(&mut portion, bytes),
            None if standing.is_throttled => turn.partitions.follower_throttle().count(turn.now.monotonic, bytes),
            None => return,
        }
        turn.counters.add(Counter::FollowerThrottledBytes, bytes.into());
    }

    /// Returns the partitions whose wait is over. `standing` tells the present standing of one.
    pub(crate) fn release<S>(
        &mut self,
        turn: &FollowerTurn<'_, S>,
        standing: &dyn Fn(PartitionId) -> FollowerStanding,
    ) -> Vec<PartitionId> {
        let now = turn.now.monotonic;
        let mut released = Vec::new();
        let releases = turn.partitions.throttle_releases();
        if std::mem::replace(&mut self.seen_releases, releases) != releases {
            let is_free = |standing: FollowerStanding| standing.is_in_sync || !standing.is_throttled;
            released.extend(self.held.values().filter(|id| is_free(standing(**id))));
            released.iter().for_each(|id| self.remove(*id));
        }
        let throttle = turn.partitions.follower_throttle();
        for _ in 0..PORTIONS_A_ROUND {
            let Some(first) = self.held.first_entry() else { break };
            let catch_up = self.catch_ups.get_mut(first.get()).expect("`remove` takes the ticket");
            let wanted = catch_up.limit(self.options.partition_bytes_max).max(0).unsigned_abs();
            let Some(portion) = throttle.take_portion(now, *first.key(), wanted) else { break };
            let id = first.remove();
            catch_up.portion = Some(portion);
            catch_up.pass_throttle(id, &mut self.giving_way);
            released.extend((catch_up.stage == Stage::Fetching).then_some(id));
        }
        let mut bytes_left = self.giving_way.len().div_ceil(PARTITIONS_SHARING) as i64 * i64::from(GIVE_WAY_BYTES);
        while bytes_left > 0
            && let Some(id) = self.giving_way.pop_front()
        {
            if let Some(catch_up) = self.catch_ups.get_mut(&id).filter(|it| it.stage == Stage::GivingWay) {
                catch_up.stage = Stage::Fetching;
                bytes_left -= i64::from(catch_up.limit(self.options.partition_bytes_max));
                released.push(id);
            }
        }
        self.next_release = Monotonic::earliest([
            self.held.keys().next().map(|ticket| throttle.next_try(now, *ticket)),
            self.giving_way.front().map(|_| now + ROUND_WAIT_MAX),
        ]);
        released
    }

    /// The partitions that have to leave the session. One that `release` has just returned stays in it.
    pub(crate) fn take_waiting(&mut self) -> impl Iterator<Item = PartitionId> {
        let waits = |catch_up: &CatchUp| matches!(catch_up.stage, Stage::Held(_) | Stage::GivingWay);
        let catch_ups = &self.catch_ups;
        self.newly_waiting.drain(..).filter(move |id| catch_ups.get(id).is_some_and(waits))
    }
}

impl CatchUp {
    /// The first Fetch needs no place in a round, because most partitions lack little after a restart.
    fn pass_throttle(&mut self, id: PartitionId, giving_way: &mut VecDeque<PartitionId>) {
        if self.gives_way && self.is_served {
            self.stage = Stage::GivingWay;
            giving_way.push_back(id);
        } else {
            self.stage = Stage::Fetching;
        }
    }

    fn limit(&self, bytes_max: i32) -> i32 {
        let own = self.portion.map(ThrottlePortion::bytes).or(self.gives_way.then_some(GIVE_WAY_BYTES));
        own.map_or(bytes_max, |own| bytes_max.min(own as i32))
    }
}
