//! Opens the drives of a node side by side. As in the real start, an empty namespace stands in for each drive that does not
//! open, unless none does.

use super::drives::{Disk, NodeDrive, drive_name, format, log_arena};
use super::options::{MIB, NodeOptions};
use crate::scenario::fork;
use base::{CoreId, DriveIndex, Monotonic, Now, Random, Uuid};
use data_core::{DriveLayout, OpenedDrive};
use nvme_log::{OpenOptions, Opened, Opening};
use nvme_plan::{Namespace, Plan};

/// A real device needs more turns than the simulated one, because a turn does not wait.
const TURNS_MAX: u64 = 1 << 32;

pub(super) struct Openings<D: Disk> {
    layout: DriveLayout,
    /// In the order of this run.
    all: Vec<DriveOpening<D>>,
    turns: u64,
}

pub(super) struct StartedDrive<D> {
    /// In `Node::drives`.
    pub index: usize,
    pub stand_in: Option<D>,
}

struct DriveOpening<D: Disk> {
    drive: StartedDrive<D>,
    id: Uuid,
    cores: u16,
    attempt: Attempt<D>,
    opened: Option<Opened>,
}

struct Attempt<D: Disk> {
    opening: Box<Opening>,
    queue: D::Queue,
    plan: Plan,
}

impl<D: Disk> Attempt<D> {
    fn begin(disk: &D, cores: u16, options: &NodeOptions, random: &mut Random) -> Attempt<D> {
        let queue = disk.queue();
        let arena = log_arena(&queue, CoreId(0), 128 * MIB);
        let opening =
            Opening::new(OpenOptions { cores, ..options.open.clone() }, queue.geometry(), arena, fork(random));
        let opening = if options.identity.has_peers { opening.for_member() } else { opening };
        Attempt { opening: Box::new(opening), queue, plan: Plan::new() }
    }

    fn exchange(&mut self, now: Now) -> usize {
        let mut completions = Vec::new();
        let work = self.queue.submit_plan(now, &mut self.plan) + self.queue.poll(now, usize::MAX, &mut completions);
        completions.into_iter().for_each(|completion| self.opening.on_completion(now, completion));
        work
    }
}

impl<D: Disk> Openings<D> {
    pub fn begin(random: &mut Random, drives: &[NodeDrive<D>], options: &NodeOptions) -> Openings<D> {
        let layout = DriveLayout::even(options.open.cores, drives.len());
        let mut order = Vec::from_iter(0..drives.len());
        (1..order.len()).for_each(|last| order.swap(last, random.below(last as u64 + 1) as usize));
        let begin = |(place, index): (u16, usize)| {
            let cores = layout.cores_of(DriveIndex(place)).len() as u16;
            let attempt = Attempt::begin(&drives[index].disk, cores, options, random);
            let drive = StartedDrive { index, stand_in: None };
            DriveOpening { drive, id: drives[index].id, cores, attempt, opened: None }
        };
        Openings { all: (0..).zip(order).map(begin).collect(), layout, turns: 0 }
    }

    pub fn next_event(&self, drives: &[NodeDrive<D>]) -> Option<Monotonic> {
        let open = self.all.iter().filter(|it| it.opened.is_none()).map(|it| &it.drive);
        // An opening that waits for no request needs its next turn soon.
        open.map(|it| it.stand_in.as_ref().unwrap_or(&drives[it.index].disk).next_event()).min()?
    }

    pub fn have_ended(&self) -> bool {
        self.all.iter().all(|it| it.opened.is_some())
    }

    pub fn turn(&mut self, now: Now, random: &mut Random, options: &NodeOptions) -> TurnResult {
        self.turns += 1;
        assert!(self.turns < TURNS_MAX, "the opening does not end");
        let mut present = self.all.iter().filter(|it| it.drive.stand_in.is_none()).count();
        let mut work = 0;
        for it in self.all.iter_mut().filter(|it| it.opened.is_none()) {
            match it.attempt.opening.poll(now, &mut it.attempt.plan) {
                Some(Ok(opened)) => return TurnResult::Opened(Box::new(it.opened.insert(opened).report.clone())),
                Some(Err(error)) if present == 1 => return TurnResult::Refused(error),
                Some(Err(error)) => {
                    tracing::info!(drive = drive_name(it.drive.index), %error, "the node starts without this drive");
                    let disk = it.drive.stand_in.insert(D::stand_in(it.cores, fork(random)));
                    format(disk, options.identity.id, it.id, it.cores, 0, random, &mut { now });
                    it.attempt = Attempt::begin(disk, it.cores, options, random);
                    present -= 1;
                    work += 1;
                }
                None => work += it.attempt.exchange(now),
            }
        }
        TurnResult::Went(work)
    }

    pub fn finish(self) -> (DriveLayout, Vec<OpenedDrive>, Vec<StartedDrive<D>>) {
        let finish = |DriveOpening { drive, id, opened, .. }: DriveOpening<D>| {
            let (name, opened) = (drive_name(drive.index), opened.expect("all openings have ended"));
            let is_absent = drive.stand_in.is_some();
            (OpenedDrive { id, name, identity: String::new(), opened, is_absent, calibration: None }, drive)
        };
        let (opened, started) = self.all.into_iter().map(finish).unzip();
        (self.layout, opened, started)
    }
}

/// The result of a turn.
#[derive(Debug, PartialEq, Eq)]
pub enum TurnResult {
    /// The amount of work that was done.
    Went(usize),
    /// One of the drives has opened.
    Opened(Box<nvme_log::RecoveryReport>),
    /// No namespace could be opened, and the process has ended.
    Refused(nvme_log::OpenError),
    /// The node was stopped, and the process has ended.
    Ended,
}
