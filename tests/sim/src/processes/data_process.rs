//! The data plane with a supervisor, which starts it again whenever it has ended.

use crate::node::{Node, NodeOptions, TurnResult, format};
use crate::node_card::NodeCard;
use base::{Monotonic, Now, Random, Uuid};
use net::sim::SimNetwork;
use nvme_device::sim::{FaultPlan, SimDisk, SimOptions};
use std::time::Duration;
use workloads::{Checked, Situations, Violation};

const RESTART_PAUSE: Duration = Duration::from_millis(50);

pub struct DataProcess {
    node: Node,
    cores_max: u16,
    random: Random,
    starts_at: Monotonic,
    /// The device was told to fail at some time. Without that, the namespace must open and must not stop.
    may_fail: bool,
    /// Without this, recovery must find no damage.
    may_be_damaged: bool,
    has_lost_logs: bool,
}

impl DataProcess {
    /// Formats a device. Each start has up to `options.open.cores` cores.
    pub fn new(
        disk: SimOptions,
        options: NodeOptions,
        network: SimNetwork,
        card: Option<Box<dyn NodeCard>>,
        mut random: Random,
        now: &mut Now,
    ) -> DataProcess {
        let disk = SimDisk::new(disk, Random::from_seed(random.next_u64()));
        let cores_max = options.open.cores;
        format(&disk, &options.identity, cores_max, 0, &mut random, now);
        let node = Node::new(disk, network, card, options);
        DataProcess {
            node,
            cores_max,
            random,
            starts_at: now.monotonic,
            may_fail: false,
            may_be_damaged: false,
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

    pub fn set_device_faults(&mut self, faults: FaultPlan) {
        self.may_fail |= faults != FaultPlan::none();
        self.node.disk.set_faults(faults);
    }

    pub fn hang_last_core(&mut self, until: Monotonic) {
        self.node.hang_last_core(until);
    }

    pub fn expect_damage(&mut self) {
        self.may_be_damaged = true;
    }

    /// Whether a start since the last call has found both checkpoints of a core damaged.
    pub fn take_loss_of_logs(&mut self) -> bool {
        std::mem::take(&mut self.has_lost_logs)
    }

    /// Formats a new device for the next start.
    pub fn replace_device(&mut self, disk: SimOptions, directory: Uuid, mut now: Now) {
        assert!(self.node.is_down());
        self.node.disk = SimDisk::new(disk, Random::from_seed(self.random.next_u64()));
        self.node.options.identity.directory = directory;
        format(&self.node.disk, &self.node.options.identity, self.cores_max, 0, &mut self.random, &mut now);
        self.starts_at = self.starts_at.max(now.monotonic);
        self.may_be_damaged = false;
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
        self.node.disk.power_loss(&mut self.random);
        self.node.options.open.boot.0 += 1;
    }

    pub fn next_deadline(&self, now: Now) -> Option<Monotonic> {
        if self.node.is_down() { Some(self.starts_at) } else { self.node.next_deadline(now) }
    }

    /// Returns whether the process had work.
    pub fn turn(&mut self, now: Now, situations: &mut Situations) -> Checked<bool> {
        if self.node.is_down() {
            if now.monotonic < self.starts_at {
                return Ok(false);
            }
            let cores_min = self.node.options.cores_min.min(self.cores_max);
            let cores = cores_min + self.random.below((self.cores_max - cores_min + 1).into()) as u16;
            tracing::info!(at = now.monotonic.millis(), cores, "the data plane starts");
            situations.count(if cores == 1 { "starts with one core" } else { "starts with several cores" });
            self.node.start(now, &mut self.random, cores);
        }
        let (ending, is_failure) = match self.node.turn(now, &mut self.random) {
            TurnResult::Went(_) if self.node.has_failed(now) => ("namespaces stopped by the device", true),
            TurnResult::Went(work) => return Ok(work > 0),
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
        if is_failure && !self.may_fail {
            return Err(Violation(format!("there are {ending}, though the device has no faults")));
        }
        tracing::info!(at = now.monotonic.millis(), ending, "the data plane ends");
        situations.count(ending);
        self.kill(now.monotonic + RESTART_PAUSE);
        Ok(true)
    }
}
