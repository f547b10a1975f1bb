//! The data plane with a supervisor, which starts it again whenever it has ended.

use crate::node::{Node, NodeDrive, NodeOptions, TurnResult, drive_name, format};
use crate::node_card::NodeCard;
use crate::scenario::fork;
use base::{Monotonic, Now, Random, Uuid};
use net::sim::SimNetwork;
use nvme_device::sim::{FaultPlan, SimDisk, SimOptions};
use nvme_log::Durability;
use std::time::Duration;
use workloads::{Checked, Situations, Violation, some_time};

const RESTART_PAUSE: Duration = Duration::from_millis(50);
/// Within this time after one of several drives has failed, an operator starts the data plane again.
const OPERATOR_TIME_MAX: Duration = Duration::from_secs(6);
pub const NEVER: Monotonic = Monotonic(u64::MAX);

pub struct DataProcess {
    node: Node,
    cores_max: u16,
    random: Random,
    starts_at: Monotonic,
    /// In the order of the node's drives.
    fates: Vec<DriveFate>,
    /// Without this, recovery must find no damage.
    may_be_damaged: bool,
    has_lost_page_cache: bool,
    has_older_copy: bool,
    has_lost_logs: bool,
}

#[derive(Clone, Copy, Default)]
struct DriveFate {
    /// The device was told to fail at some time. Without that, the namespace must open and must not stop.
    may_fail: bool,
    /// The drive has failed or is away. The data plane starts again at this time.
    returns_at: Option<Monotonic>,
    /// No start finds it before that time.
    is_removed: bool,
}

impl DataProcess {
    /// Formats the devices, each with its id. Each start has up to `options.open.cores` cores.
    pub fn new(
        disks: Vec<(Uuid, SimOptions)>,
        options: NodeOptions,
        network: SimNetwork,
        card: Option<Box<dyn NodeCard>>,
        mut random: Random,
        now: &mut Now,
    ) -> DataProcess {
        let fates = vec![DriveFate::default(); disks.len()];
        let cores_max = options.open.cores;
        let lanes = cores_max.div_ceil(disks.len() as u16);
        let drive = |(id, disk)| {
            let disk = SimDisk::new(disk, fork(&mut random));
            format(&disk, options.identity.id, id, lanes, 0, &mut random, now);
            NodeDrive { id, disk }
        };
        let drives = disks.into_iter().map(drive).collect();
        DataProcess {
            node: Node::new(drives, network, card, options),
            cores_max,
            random,
            starts_at: now.monotonic,
            fates,
            may_be_damaged: false,
            has_lost_page_cache: false,
            has_older_copy: false,
            has_lost_logs: false,
        }
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    pub fn node_mut(&mut self) -> &mut Node {
        &mut self.node
    }

    pub fn has_arrivals(&mut self, now: Now) -> bool {
        self.node.has_arrivals(now)
    }

    pub fn set_device_faults(&mut self, faults: &FaultPlan) {
        (0..self.fates.len()).for_each(|drive| self.set_drive_faults(drive, faults.clone()));
    }

    pub fn set_drive_faults(&mut self, drive: usize, faults: FaultPlan) {
        self.fates[drive].may_fail |= faults != FaultPlan::none();
        self.node.drives[drive].disk.set_faults(faults);
    }

    /// All requests to the drive fail, and no start before `until` finds it.
    pub fn remove_drive(&mut self, drive: usize, until: Monotonic) {
        let returns_at = self.fates[drive].returns_at.max(Some(until));
        self.fates[drive] = DriveFate { may_fail: true, returns_at, is_removed: true };
        self.node.drives[drive].disk.disappear();
    }

    /// When the data plane starts again, to get a drive back.
    pub fn restarts_at(&self) -> Option<Monotonic> {
        self.fates.iter().filter_map(|fate| fate.returns_at).min().filter(|at| *at != NEVER)
    }

    pub fn hang_last_core(&mut self, until: Monotonic) {
        self.node.hang_last_core(until);
    }

    pub fn expect_damage(&mut self) {
        self.may_be_damaged = true;
    }

    /// Whether a start since the last call has found both checkpoints of a core damaged, or has got a drive back that may
    /// have lost records before.
    pub fn take_loss_of_logs(&mut self) -> bool {
        std::mem::take(&mut self.has_lost_logs)
    }

    /// Formats a new device for the next start.
    pub fn replace_drive(&mut self, drive: usize, disk: SimOptions, id: Uuid, mut now: Now) {
        assert!(self.node.is_down());
        let disk = SimDisk::new(disk, fork(&mut self.random));
        let lanes = self.cores_max.div_ceil(self.fates.len() as u16);
        format(&disk, self.node.options.identity.id, id, lanes, 0, &mut self.random, &mut now);
        self.node.drives[drive] = NodeDrive { id, disk };
        self.fates[drive] = DriveFate { may_fail: self.fates[drive].may_fail, ..DriveFate::default() };
        self.starts_at = self.starts_at.max(now.monotonic);
        self.may_be_damaged &= self.fates.len() > 1;
    }

    /// The next start finds this older copy of the drive.
    pub fn put_back(&mut self, drive: usize, copy: SimDisk) {
        assert!(self.node.is_down());
        self.node.drives[drive].disk = copy;
        self.fates[drive] = DriveFate { may_fail: self.fates[drive].may_fail, ..DriveFate::default() };
        self.has_older_copy = true;
    }

    /// Returns whether the next start advertises another host than the last one.
    pub fn advertise(&mut self, host: &str) -> bool {
        std::mem::replace(&mut self.node.options.identity.advertised_host, host.to_owned()) != host
    }

    /// Kills the process. The next one starts at `until`.
    pub fn kill(&mut self, until: Monotonic) {
        self.node.kill();
        self.starts_at = until;
    }

    pub fn lose_power(&mut self, until: Monotonic) {
        self.kill(until);
        self.node.drives.iter().for_each(|drive| drive.disk.power_loss(&mut self.random));
        self.has_lost_page_cache |= self.node.options.open.store.durability == Durability::Cache;
        self.node.options.open.boot.0 += 1;
    }

    pub fn next_deadline(&self, now: Now) -> Option<Monotonic> {
        if self.node.is_down() {
            return Some(self.starts_at);
        }
        Monotonic::earliest([self.node.next_deadline(now), self.restarts_at()])
    }

    fn start(&mut self, now: Now, situations: &mut Situations) {
        for (fate, drive) in self.fates.iter_mut().zip(&self.node.drives) {
            let has_returned = fate.returns_at.take_if(|at| *at <= now.monotonic || !fate.is_removed).is_some();
            if has_returned {
                fate.is_removed = false;
                drive.disk.reappear();
                self.has_lost_logs |= self.may_be_damaged || self.has_lost_page_cache || self.has_older_copy;
            }
            situations.count_if(has_returned, "drives that returned");
            situations.count_if(fate.is_removed, "starts without a drive");
        }
        let cores_min = self.node.options.cores_min.min(self.cores_max);
        let cores = cores_min + self.random.below((self.cores_max - cores_min + 1).into()) as u16;
        tracing::info!(at = now.monotonic.millis(), cores, "the data plane starts");
        situations.count(if cores == 1 { "starts with one core" } else { "starts with several cores" });
        self.node.start(&mut self.random, cores);
    }

    fn note_failed_drives(&mut self, now: Now, situations: &mut Situations) -> Checked<()> {
        for (drive, fate) in self.fates.iter_mut().enumerate() {
            if fate.returns_at.is_some() || !self.node.lacks(drive) {
                continue;
            }
            if !fate.may_fail {
                return Err(Violation(format!("{} has stopped, though it has no faults", drive_name(drive))));
            }
            situations.count("drives that stopped beside working ones");
            fate.returns_at = Some(now.monotonic + some_time(&mut self.random, OPERATOR_TIME_MAX));
        }
        Ok(())
    }

    /// Returns whether the process had work.
    pub fn turn(&mut self, now: Now, situations: &mut Situations) -> Checked<bool> {
        if self.node.is_down() {
            if now.monotonic < self.starts_at {
                return Ok(false);
            }
            self.start(now, situations);
        } else if self.restarts_at().is_some_and(|at| at <= now.monotonic) {
            tracing::info!("FAULT kills the data plane, to get a drive back");
            self.kill(now.monotonic + RESTART_PAUSE);
            return Ok(true);
        }
        let (ending, is_failure) = match self.node.turn(now, &mut self.random) {
            TurnResult::Went(_) if self.node.has_failed(now) => ("namespaces stopped by the device", true),
            TurnResult::Went(work) => return self.note_failed_drives(now, situations).map(|()| work > 0),
            TurnResult::Opened(report) if self.may_be_damaged && report.has_unknown_loss => {
                tracing::info!(?report, "recovery finds no checkpoint");
                self.has_lost_logs = true;
                return Ok(true);
            }
            TurnResult::Opened(report) if report.damages.is_empty() && report.suspects.is_empty() => return Ok(true),
            TurnResult::Opened(report) if self.may_be_damaged => {
                tracing::info!(?report, "recovery finds damage");
                return Ok(true);
            }
            TurnResult::Opened(report) => return Err(Violation(format!("recovery finds damage: {report:?}"))),
            TurnResult::Refused(_) => ("openings that failed", true),
            TurnResult::Ended => ("clean stops", false),
        };
        if is_failure && !self.fates.iter().all(|fate| fate.may_fail) {
            return Err(Violation(format!("there are {ending}, though the device has no faults")));
        }
        tracing::info!(at = now.monotonic.millis(), ending, "the data plane ends");
        situations.count(ending);
        self.kill(now.monotonic + RESTART_PAUSE);
        Ok(true)
    }
}
