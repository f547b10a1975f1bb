//! One core's use of the budget of its drive: the requests that wait for the window, and the speed of its commits.

use super::drive_budget::DriveBudget;
use base::{CoreId, IdMap, Monotonic};
use nvme_plan::{DeviceRequest, Operation, Plan, Token};
use std::sync::Arc;
use std::time::Duration;

/// A waiting core tries again after this time, even if no other core has told it that it is next.
const RETRY: Duration = Duration::from_millis(5);
/// A core sends one request beyond the window if it has waited this long. A core that hangs gives nothing back.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// A commit is compared with those of about its size. The smallest class ends at 32 KiB, and each next one at twice that.
const SMALLEST_CLASS_BITS: u32 = 15;
const SIZE_CLASSES: usize = 6;

/// The average time of the commits of one size class.
#[derive(Clone, Copy, Default)]
struct UsualTime {
    /// 0 before the first commit.
    nanos: u64,
    /// One of them had the drive for itself. Until then, those beside the smallest window stand in.
    is_undisturbed: bool,
}

impl UsualTime {
    fn add(&mut self, nanos: u64) {
        self.nanos = if self.nanos == 0 { nanos } else { (self.nanos * 15 + nanos) / 16 };
    }
}

pub struct DriveShare {
    drive: Arc<DriveBudget>,
    core: CoreId,
    held: Plan,
    /// The bytes of each request that has a part of the window.
    taken: IdMap<Token, u64>,
    /// Since when the held requests wait, and when they try again without being told.
    waits: Option<(Monotonic, Monotonic)>,
    is_next: bool,
    /// The core that has to be told that it is next.
    next: Option<CoreId>,
    usual: [UsualTime; SIZE_CLASSES],
    wear_budget: Option<u64>,
    /// This core's part of the drive's daily bytes.
    daily_bytes: u64,
}

impl DriveShare {
    pub fn new(drive: Arc<DriveBudget>, core: CoreId, wear_budget: Option<u64>) -> DriveShare {
        let (held, taken) = (Plan::new(), IdMap::default());
        DriveShare {
            drive,
            core,
            held,
            taken,
            waits: None,
            is_next: false,
            next: None,
            usual: Default::default(),
            wear_budget,
            daily_bytes: 0,
        }
    }

    /// Returns whether the drive exceeds its budget for wear.
    pub fn report_wear(&mut self, daily_bytes: u64) -> bool {
        let Some(budget) = self.wear_budget else { return false };
        let before = std::mem::replace(&mut self.daily_bytes, daily_bytes);
        self.drive.replace_daily_bytes(before, daily_bytes) > budget
    }

    pub fn drive(&self) -> &DriveBudget {
        &self.drive
    }

    /// Writes go first, because a replica's round waits for them.
    pub fn hold(&mut self, request: DeviceRequest) {
        let is_write = |request: &DeviceRequest| matches!(request.operation, Operation::Write { .. });
        let at = if is_write(&request) { self.held.partition_point(is_write) } else { self.held.len() };
        self.held.insert(at, request);
    }

    #[inline]
    pub fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// Moves the held requests for which the window has room into the plan.
    #[inline(never)]
    pub fn release(&mut self, now: Monotonic, plan: &mut Plan) {
        let is_due = self.waits.is_some_and(|(_, retry)| retry <= now);
        let has_turn = std::mem::take(&mut self.is_next) || is_due || !self.drive.is_busy(now);
        let others_wait = self.drive.waiting().get().any(|core| core != self.core);
        while let Some(request) = self.held.front().filter(|_| has_turn || !others_wait) {
            let bytes = bytes_of(request);
            let is_overdue = self.taken.is_empty() && self.waits.is_some_and(|(since, _)| since + WAIT_MAX <= now);
            if is_overdue {
                self.drive.take(bytes);
            } else if !self.drive.try_take(now, bytes) {
                break;
            }
            self.taken.insert(request.token, bytes);
            plan.extend(self.held.pop_front());
            self.waits = None;
        }
        if self.held.is_empty() {
            self.drive.waiting().remove(self.core);
            return;
        }
        self.drive.waiting().insert(self.core);
        if self.waits.is_none() || is_due {
            self.waits = Some((self.waits.map_or(now, |(since, _)| since), now + RETRY));
        }
    }

    #[inline]
    pub fn on_completion(&mut self, now: Monotonic, token: Token) {
        if !self.taken.is_empty()
            && let Some(bytes) = self.taken.remove(&token)
        {
            self.drive.give_back(now, bytes);
            // One core at a time is told. It takes all the room that there is.
            match self.next.or_else(|| self.drive.next_waiting(self.core)) {
                Some(core) if core == self.core => self.is_next = true,
                next => self.next = next,
            }
        }
    }

    /// Another core has made room, and this one is next.
    pub fn on_turn(&mut self) {
        self.is_next = self.has_held();
    }

    pub fn take_next(&mut self) -> Option<CoreId> {
        self.next.take()
    }

    /// A commit with appends of clients is complete.
    #[inline]
    pub fn on_commit(&mut self, now: Monotonic, submitted: Monotonic, bytes: usize) {
        self.drive.on_commit(now);
        let nanos = now.0 - submitted.0;
        let class = (usize::BITS - (bytes >> SMALLEST_CLASS_BITS).leading_zeros()) as usize;
        let usual = &mut self.usual[class.min(SIZE_CLASSES - 1)];
        if !self.drive.has_worked_since(submitted) {
            usual.is_undisturbed = true;
            return usual.add(nanos);
        }
        if usual.nanos == 0 || !usual.is_undisturbed && self.drive.is_nearly_smallest() {
            usual.add(nanos);
        }
        self.drive.adapt(nanos > usual.nanos * 2);
    }

    #[inline]
    pub fn next_deadline(&self) -> Option<Monotonic> {
        if self.next.is_some() {
            return Some(Monotonic::ZERO);
        }
        let retry = self.waits.filter(|_| !self.is_next).map_or(Monotonic::ZERO, |(_, retry)| retry);
        self.has_held().then_some(retry)
    }
}

fn bytes_of(request: &DeviceRequest) -> u64 {
    match &request.operation {
        Operation::Read { range, .. } | Operation::Write { range, .. } => range.bytes(),
        other => unreachable!("{other:?} needs no part of the window"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nvme_plan::Geometry;

    #[test]
    fn the_window_grows_beside_fast_commits_of_any_size_even_if_the_work_never_pauses() {
        for bytes in [4 << 10, 1 << 20] {
            let mut share = DriveShare::new(Arc::new(DriveBudget::new(&Geometry::of_file(1))), CoreId(0), None);
            share.drive().take(1);
            (1..1000).for_each(|at| share.on_commit(Monotonic(at * 1000 + 900), Monotonic(at * 1000), bytes));
            assert!(!share.drive().is_nearly_smallest());
        }
    }
}
