//! The scrub of a core finds decay before a reader does. In each cycle it reads the superblock and the checkpoint, and then
//! the state and the records of each partition, in the order of their ids. It repairs what has a second source, and reports
//! damaged records. Before all that, it writes patches and checks what readers could not read.
//!
//! A cycle begins every half `StoreOptions::scrub_interval` and aims to end before the next. So no byte stays unread for a
//! whole interval, wherever two cycles find it. A turn does one step, which checks one read.

mod extent_check;
mod journal_renewal;
mod pace;
mod patch;
pub mod rebuild;
pub mod split;
mod state_check;
mod transfer;

pub use extent_check::stage_index;

use crate::api::LogEvent;
use crate::checkpoint::checkpointer::Checkpointer;
use crate::config::StoreOptions;
use crate::damage::{FailedRead, KnownDamage};
use crate::deletion::truncations::Truncations;
use crate::numbers::Numbers;
use crate::resources::Resources;
use base::{BLOCK_SIZE, Monotonic, Now, Offset, PartitionId, SortedMap, Tenancy, Uuid};
use extent_check::{ExtentCheck, PlacedExtent};
use journal_renewal::JournalRenewal;
use nvme_format::directory::ScrubPlace;
use nvme_format::region::RegionMap;
use nvme_plan::Completion;
use pace::Pace;
use patch::Patch;
use state_check::{StateCheck, StatePlace};
use std::time::Duration;
use transfer::{Step, Transfer};

/// The scrub leaves the device to others for so long after a start.
const START_DELAY: Duration = Duration::from_secs(300);
/// A cycle asks for at most about so many checkpoints that store its progress.
const SAVES_A_CYCLE: u32 = 128;
/// Time until the next attempt of a step that lacks memory, space, or the end of a round or of a truncation.
const RETRY: Duration = Duration::from_millis(10);
/// Pause after a read that the device has not answered in time.
const TIMEOUT_PAUSE: Duration = Duration::from_secs(10);
/// For so long, readers cause no further attempt at an index that could not be replaced.
const LOST_INDEX_PAUSE: Duration = Duration::from_secs(600);
/// For so long, a page or a chunk that fails again gets no further check.
const RECHECK_PAUSE: Duration = Duration::from_secs(30);

enum Check {
    State(StateCheck),
    Extent(ExtentCheck),
    /// A reader has met damage. This check does not wait for the budget.
    Urgent(ExtentCheck),
    Patch(Patch),
}

impl Check {
    fn holds_off_rounds(&self) -> bool {
        match self {
            Check::State(_) => true,
            Check::Extent(_) | Check::Urgent(_) => false,
            Check::Patch(patch) => patch.waits_for_round(),
        }
    }

    /// False if its blocks may have another owner by now.
    fn is_needed(&self, resources: &Resources) -> bool {
        match self {
            Check::State(_) => true,
            Check::Extent(check) | Check::Urgent(check) => check.is_needed(resources),
            Check::Patch(patch) => patch.extent_blocks(resources).is_some(),
        }
    }
}

/// The partition that the cycle is at.
struct Visit {
    id: PartitionId,
    /// Its end when the visit began. Later records wait for the next cycle.
    until: Offset,
}

pub struct Scrub {
    namespace: Uuid,
    map: RegionMap,
    cycle_time: Duration,
    read_deadline: Duration,
    pace: Pace,
    renewal: JournalRenewal,
    /// When `poll` has something to do. `None` while a request is in flight.
    wakes_at: Option<Monotonic>,
    /// The next request waits for the end of a commit, until `wakes_at`.
    is_yielding: bool,
    /// When the cycle may go on after the start. Known from the first turn on.
    starts_at: Option<Monotonic>,
    next_save: Monotonic,
    /// This run has listed the places of the core for the cycle.
    is_in_cycle: bool,
    places: Vec<StatePlace>,
    visit: Option<Visit>,
    check: Option<Check>,
    transfer: Option<Transfer>,
    /// Failed reads that had a check, and when they may have the next one.
    checked: Vec<(FailedRead, Monotonic)>,
    /// Extents whose indexes could not be replaced, and when readers may cause the next attempt.
    lost_indexes: SortedMap<Tenancy, Monotonic>,
}

impl Scrub {
    pub fn new(namespace: Uuid, map: RegionMap, numbers: Numbers, options: &StoreOptions) -> Scrub {
        let cycle_time = options.scrub_interval / 2;
        Scrub {
            namespace,
            map,
            cycle_time,
            read_deadline: options.read_deadline,
            pace: Pace::new(options.scrub_bytes_per_second),
            renewal: JournalRenewal::new(cycle_time, numbers),
            wakes_at: Some(Monotonic::ZERO),
            is_yielding: false,
            starts_at: None,
            next_save: Monotonic::ZERO,
            is_in_cycle: false,
            places: Vec::new(),
            visit: None,
            check: None,
            transfer: None,
            checked: Vec::new(),
            lost_indexes: SortedMap::new(),
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.wakes_at
    }

    pub fn is_due(&self, now: Monotonic) -> bool {
        self.is_yielding || self.wakes_at.is_some_and(|at| at <= now)
    }

    /// Does one step. When the store stops, only a check goes on for which the last round waits.
    pub fn poll(
        &mut self,
        now: Now,
        is_stopping: bool,
        checkpointer: &mut Checkpointer,
        truncations: &Truncations,
        resources: &mut Resources,
    ) {
        self.is_yielding = false;
        if is_stopping && !self.check.as_ref().is_some_and(Check::holds_off_rounds) {
            self.wakes_at = None;
            return;
        }
        if matches!(self.check, None | Some(Check::Extent(_)))
            && let Some(urgent) = self.next_urgent(now, checkpointer, resources)
        {
            // The cycle goes on at `KnownDamage::scrub_place` afterwards.
            self.transfer = None;
            self.check = Some(urgent);
        }
        let starts_at = *self.starts_at.get_or_insert(now.monotonic + START_DELAY.min(self.cycle_time / 64));
        let resumes_at = self.pace.resumes_at().max(starts_at);
        // The check of a state holds off rounds, so it pays for its bytes afterwards.
        let is_paced = matches!(self.check, None | Some(Check::Extent(_)));
        self.wakes_at = if is_paced && now.monotonic < resumes_at {
            Some(resumes_at)
        } else if self.check.is_none() {
            Some(self.begin_check(now, checkpointer, resources))
        } else if self.transfer.as_ref().is_some_and(|transfer| !transfer.is_complete()) {
            self.submit(now, resources)
        } else {
            Some(self.step(now, checkpointer, truncations, resources))
        };
        checkpointer.hold_off_rounds(self.check.as_ref().is_some_and(Check::holds_off_rounds));
        if self.pace.is_burst_over() && !is_stopping {
            self.end_burst(now, checkpointer, resources);
        }
        if !is_stopping {
            let next_look = self.renewal.poll(now.monotonic, resources.numbers, checkpointer);
            self.wakes_at = self.wakes_at.map(|at| at.min(next_look));
        }
    }

    /// Returns when to go on, or `None` if the device has got a request.
    fn submit(&mut self, now: Now, resources: &mut Resources) -> Option<Monotonic> {
        if self.check.as_ref().is_some_and(|check| !check.is_needed(resources)) {
            self.transfer = None;
            return Some(now.monotonic);
        }
        // A write to the page cache waits for a read in flight, and that read may wait for a flush.
        let is_committing = resources.journal.commits().any_in_flight() || resources.page_cache.is_flushing();
        if let Some(until) = self.pace.yields_until(now.monotonic, is_committing) {
            self.is_yielding = true;
            return Some(until);
        }
        let transfer = self.transfer.as_mut().expect("it is not complete");
        let Some(bytes) = transfer.submit(now, now.monotonic + self.read_deadline, resources) else {
            return Some(now.monotonic + RETRY);
        };
        if !matches!(self.check, Some(Check::Urgent(_) | Check::Patch(_))) {
            self.pace.charge(now.monotonic, bytes);
        }
        None
    }

    /// Returns when to go on.
    fn step(
        &mut self,
        now: Now,
        checkpointer: &mut Checkpointer,
        truncations: &Truncations,
        resources: &mut Resources,
    ) -> Monotonic {
        let step = match self.check.as_mut().expect("a check has begun") {
            // A round without space may never end, and the records must not wait for it.
            Check::State(_) if checkpointer.is_running() && resources.space.is_checkpoint_stuck() => Step::Done,
            Check::State(_) if checkpointer.is_running() => Step::Wait,
            Check::Patch(patch) => patch.step(now, self.transfer.take(), checkpointer, resources),
            Check::State(check) => check.step(self.transfer.take(), checkpointer, resources),
            Check::Extent(check) | Check::Urgent(check) if truncations.is_running(check.slot()) => Step::Wait,
            Check::Extent(check) | Check::Urgent(check) => check.step(now, self.transfer.take(), resources),
        };
        if let (Some(Check::Extent(check)), Some(ScrubPlace { cycle_began, next: Some((id, _)) })) =
            (&self.check, resources.damage.scrub_place())
        {
            let offset = if matches!(step, Step::Done) { check.offsets().end } else { check.offsets().start };
            resources.damage.set_scrub_place(ScrubPlace { cycle_began, next: Some((id, offset)) });
        }
        match step {
            Step::Transfer(transfer) => self.transfer = Some(transfer),
            Step::Continue => {}
            Step::Wait => return now.monotonic + RETRY,
            Step::Done => match self.check.take() {
                Some(Check::Extent(check) | Check::Urgent(check)) if check.is_index_lost() => {
                    self.lost_indexes.retain(|_, until| *until > now.monotonic);
                    self.lost_indexes.insert(check.tenancy(), now.monotonic + LOST_INDEX_PAUSE);
                }
                Some(Check::Patch(patch)) => self.check = patch.finish(resources).map(Check::Urgent),
                _ => {}
            },
        }
        now.monotonic
    }

    /// Moves the cycle on, to its next check if there is one. Returns when to go on.
    fn begin_check(&mut self, now: Now, checkpointer: &mut Checkpointer, resources: &mut Resources) -> Monotonic {
        let Some(ScrubPlace { cycle_began, next: Some((id, offset)) }) = resources.damage.scrub_place() else {
            let left = self.time_left(now, resources);
            if left.is_zero() {
                let next = Some((PartitionId::default(), Offset::ZERO));
                resources.damage.set_scrub_place(ScrubPlace { cycle_began: now.wall, next });
            }
            return now.monotonic + left;
        };
        if !std::mem::replace(&mut self.is_in_cycle, true) {
            self.places = StatePlace::of_core(resources.shard, checkpointer);
        }
        if let Some(place) = self.places.pop() {
            self.check = Some(Check::State(StateCheck::new(self.namespace, self.map, place)));
            return now.monotonic;
        }
        let found = resources.partitions.find(id).and_then(|slot| Some((slot, resources.partitions.get(slot)?)));
        match (found, self.visit.as_ref().filter(|visit| visit.id == id)) {
            (Some((slot, partition)), None) => {
                self.visit = Some(Visit { id, until: partition.end() });
                self.places = StatePlace::of_partition(slot, checkpointer);
                return now.monotonic;
            }
            (Some((slot, partition)), Some(visit)) => {
                let from = offset.max(partition.local_start());
                if let Some(placed) = PlacedExtent::from_offset(partition, from).filter(|_| from < visit.until) {
                    let check = ExtentCheck::new(slot, placed.extent.state().tenancy, from..placed.end);
                    self.check = Some(Check::Extent(check));
                    return now.monotonic;
                }
            }
            (None, _) => {}
        }
        let next = resources.partitions.id_after(id).map(|id| (id, Offset::ZERO));
        resources.damage.set_scrub_place(ScrubPlace { cycle_began, next });
        self.visit = None;
        if next.is_none() {
            self.is_in_cycle = false;
            self.next_save = now.monotonic;
            self.end_burst(now, checkpointer, resources);
            resources.events.push(LogEvent::ScrubEnded { began: cycle_began });
        }
        now.monotonic
    }

    /// The time until the next cycle is due. A clock that was set back does not delay it.
    fn time_left(&self, now: Now, resources: &Resources) -> Duration {
        let passed = resources
            .damage
            .scrub_place()
            .and_then(|it| u64::try_from(now.wall.0.saturating_sub(it.cycle_began.0)).ok());
        passed.map_or(Duration::ZERO, |passed| self.cycle_time.saturating_sub(Duration::from_millis(passed)))
    }

    fn end_burst(&mut self, now: Now, checkpointer: &mut Checkpointer, resources: &mut Resources) {
        // A cycle that is late, for example because the node was off, makes no pauses.
        let is_spread = self.is_in_cycle && !self.time_left(now, resources).is_zero();
        let stored = resources.space.used_blocks() * BLOCK_SIZE as u64;
        let bytes = self.pace.end_burst(stored, if is_spread { self.cycle_time } else { Duration::ZERO });
        resources.events.push(LogEvent::Scrubbed { bytes });
        if now.monotonic >= self.next_save {
            self.next_save = now.monotonic + self.cycle_time / SAVES_A_CYCLE;
            checkpointer.request();
        }
    }

    pub fn on_read(&mut self, now: Now, completion: Completion, checkpointer: &mut Checkpointer) {
        self.wakes_at = Some(now.monotonic);
        if self.transfer.as_mut().expect("it has a request in flight").on_read(completion).is_ok() {
            return;
        }
        self.transfer = None;
        self.wakes_at = Some(now.monotonic + TIMEOUT_PAUSE);
        if let Some(Check::State(check)) = self.check.take_if(|check| matches!(check, Check::State(_))) {
            self.places.push(check.into_place());
            checkpointer.hold_off_rounds(false);
        }
    }

    pub fn on_written(&mut self, now: Now) {
        self.wakes_at = Some(now.monotonic);
        self.transfer.as_mut().expect("it has a request in flight").on_written();
    }

    /// Wakes the scrub if a failed read or a patch waits for it.
    pub fn notice(&mut self, damage: &KnownDamage) {
        if damage.has_work() {
            self.wakes_at = self.wakes_at.map(|_| Monotonic::ZERO);
        }
    }

    /// The next patch, or else the check of the next failed read that needs one.
    fn next_urgent(&mut self, now: Now, checkpointer: &Checkpointer, resources: &mut Resources) -> Option<Check> {
        if let Some((slot, proven)) = resources.damage.take_proven() {
            return Some(Check::Patch(Patch::new(slot, proven)));
        }
        let Resources { damage, partitions, .. } = resources;
        std::iter::from_fn(|| damage.take_failed_read()).find_map(|read| {
            self.checked.retain(|(_, until)| now.monotonic < *until);
            if self.checked.iter().any(|(checked, _)| *checked == read) {
                return None;
            }
            if !matches!(read, FailedRead::Extent { .. }) {
                self.checked.push((read.clone(), now.monotonic + RECHECK_PAUSE));
            }
            let check = match read {
                FailedRead::Page(start) => {
                    let place = StatePlace::page_at(start, checkpointer)?;
                    return Some(Check::State(StateCheck::new(self.namespace, self.map, place)));
                }
                FailedRead::Extent { slot, tenancy, offsets } => ExtentCheck::new(slot, tenancy, offsets),
                FailedRead::From { slot, offset } => {
                    let placed = PlacedExtent::from_offset(partitions.get(slot)?, offset)?;
                    ExtentCheck::new(slot, placed.extent.state().tenancy, offset..placed.end)
                }
            };
            let is_lost = self.lost_indexes.get(&check.tenancy()).is_some_and(|until| now.monotonic < *until);
            (!is_lost).then_some(Check::Urgent(check))
        })
    }
}
