//! Causes faults: some at random, and one in each round for certain.

use crate::node::Disk;
use crate::single_node::clients::consumer::Consumer;
use crate::single_node::clients::producer::Producer;
use crate::single_node::fault_kinds::{Pending, SimFault};
use crate::single_node::simulator::{LAST_WORDS_TIME, Simulator};
use nvme_device::sim::{FaultPlan, PerMillion};
use nvme_log::Durability;
use std::time::Duration;

/// Random crashes inside one recovery, at most.
const RECOVERY_CRASHES_MAX: u32 = 3;
/// A forced crash occurs within so many turns of the opening.
const RECOVERY_TURNS_MAX: u64 = 100;
/// A forced fault must have occurred within this time.
const FORCING_TIME_MAX: Duration = Duration::from_secs(120);

impl Simulator {
    /// Forces a fault as soon as it is possible.
    pub(crate) fn force(&mut self, fault: SimFault) {
        let turns = 1 + self.random.below(RECOVERY_TURNS_MAX);
        let before = self.fault_counts.of(fault);
        self.pending = Some(Pending { fault, since: self.now.monotonic, before, turns });
    }

    /// Changes topics and causes random faults.
    pub(crate) fn disturb(&mut self) {
        self.change_topics();
        if self.scenario.peaceful {
            return;
        }
        self.pursue();
        if self.node.is_opening() && self.recovery_crashes < RECOVERY_CRASHES_MAX && self.happens(300) {
            self.crash_in_recovery();
        }
        if self.node.is_running() && self.happens(6000) {
            self.crash();
        }
        if self.control_plane.is_up() && self.happens(5000) {
            self.plane_dies();
        }
        if self.scenario.clean_stops && self.happens(15_000) {
            self.stop_cleanly();
        }
        if self.happens(3000) {
            self.network.set_faults(crate::scenario::some_network(&mut self.random));
            self.port.iter().for_each(|port| port.change_faults(&mut self.random));
        }
        if self.happens(5000) {
            self.fault_counts.clock_steps += 1;
            self.now.wall.0 += self.random.below(4000) as i64 - 2000;
            self.model.clock.set(self.now);
        }
        if self.happens(400) {
            self.fault_counts.client_resets += 1;
            self.reset_someone();
        }
    }

    /// Causes the forced fault if it is possible now.
    fn pursue(&mut self) {
        let Some(pending) = self.pending else { return };
        if self.fault_counts.of(pending.fault) > pending.before {
            self.pending = None;
            self.node.disk().set_faults(self.scenario.device_faults.clone());
            if pending.fault == SimFault::CleanStop {
                // A clean stop is no fault, so another fault follows.
                self.force(SimFault::Kill);
            }
            return;
        }
        let waited = self.now.monotonic.since(pending.since);
        assert!(waited < FORCING_TIME_MAX, "the fault {pending:?} does not occur: {:?}", self.fault_counts);
        let running = self.node.is_running();
        let faults = self.scenario.device_faults.clone();
        match pending.fault {
            SimFault::Kill if running => self.kill("alone"),
            SimFault::PowerLoss if running => {
                self.kill("with the power");
                self.lose_power();
            }
            SimFault::RecoveryCrash => self.pursue_recovery(),
            SimFault::PlaneDeath if self.control_plane.is_up() => self.plane_dies(),
            SimFault::CleanStop => self.stop_cleanly(),
            SimFault::DeviceFails => {
                let write_error = if running { PerMillion::ALWAYS } else { faults.write_error };
                self.node.disk().set_faults(FaultPlan { write_error, ..faults });
            }
            SimFault::OpeningFails if running => self.kill("to open again"),
            SimFault::OpeningFails => {
                self.node.disk().set_faults(FaultPlan { read_error: PerMillion::ALWAYS, ..faults });
            }
            _ => {}
        }
    }

    /// Crashes the node after some turns of its opening. If the opening was faster, the next attempt crashes earlier.
    fn pursue_recovery(&mut self) {
        let Some(pending) = &mut self.pending else { return };
        if self.node.is_running() {
            pending.turns = 1 + pending.turns / 2;
            return self.kill("to crash while it opens");
        }
        if !self.node.is_opening() {
            return;
        }
        match pending.turns.checked_sub(1) {
            Some(left) => pending.turns = left,
            None => self.crash_in_recovery(),
        }
    }

    fn crash_in_recovery(&mut self) {
        self.recovery_crashes += 1;
        self.fault_counts.recovery_crashes += 1;
        self.crash();
    }

    fn plane_dies(&mut self) {
        let away = [1, 100, 3000, 12_000][self.random.below(4) as usize];
        tracing::info!(
            at = self.now.monotonic.millis(),
            away_ms = away,
            "the simulation kills the control plane, which comes back after away_ms"
        );
        self.fault_counts.plane_deaths += 1;
        self.control_plane.die(self.now.monotonic, Duration::from_millis(away));
    }

    fn reset_someone(&mut self) {
        let pick = self.random.next_u64() as usize;
        let clients = &mut self.clients;
        match pick % 3 {
            0 => clients.producers[pick / 3 % self.scenario.producers].reset(),
            1 => clients.consumers[pick / 3 % self.scenario.consumers].reset(),
            _ => clients.admins[pick / 3 % 2].reset(),
        }
    }

    /// Kills the process, in some runs together with a power loss.
    pub(crate) fn crash(&mut self) {
        let power = self.scenario.power && self.happens(2);
        self.kill(if power { "with the power" } else { "alone" });
        if power {
            self.lose_power();
        }
    }

    fn lose_power(&mut self) {
        self.fault_counts.power_losses += 1;
        self.node.disk().power_loss(&mut self.random);
        if self.scenario.store.durability == Durability::Cache {
            self.model.lose_young(self.ran_at);
            self.control_plane.forget_in_force();
            // Clients must not read responses that the node sent before it lost their records.
            self.clients.producers.iter_mut().for_each(Producer::reset);
            self.clients.consumers.iter_mut().for_each(Consumer::forget);
            self.clients.admins.iter_mut().for_each(crate::single_node::clients::admin::Admin::reset);
        }
    }
}

impl<D: Disk> Simulator<D> {
    pub(crate) fn stop_cleanly(&mut self) {
        if self.stopping || !self.node.is_running() || !self.control_plane.is_settled() {
            return;
        }
        tracing::info!(at = self.now.monotonic.millis(), "the control plane stops the node");
        self.stopping = true;
        self.control_plane.stop();
    }

    pub(crate) fn kill(&mut self, why: &str) {
        tracing::info!(at = self.now.monotonic.millis(), why, "the simulation kills the node");
        self.fault_counts.kills += 1;
        self.control_plane.expect_clean = None;
        self.model.forget_starts();
        self.node.kill();
        self.go_down();
    }

    pub(crate) fn go_down(&mut self) {
        if std::mem::take(&mut self.stopping) {
            self.last_words_until = self.now.monotonic + LAST_WORDS_TIME;
        }
        let most = if self.happens(4) { 2_000_000 } else { 2000 };
        let away = Duration::from_micros(self.random.below(most));
        self.restart_at = self.now.monotonic + away;
    }

    pub(crate) fn change_topics(&mut self) {
        if !self.control_plane.is_up() {
            return;
        }
        let topics = self.control_plane.cluster.topics();
        if topics == 0 || (topics < self.scenario.topics_max && self.happens(1000)) {
            let config = self.some_config();
            let Simulator { random, model, control_plane, .. } = self;
            control_plane.create(random, model, &config);
        }
        if self.scenario.peaceful {
            return;
        }
        let pick = self.random.next_u64();
        if topics > 1 && self.happens(6000) {
            let Simulator { random, model, control_plane, .. } = self;
            control_plane.delete(random, model, pick);
        }
        if self.happens(2500) {
            self.control_plane.elect(&mut self.random, pick);
        }
        if self.happens(5000) {
            self.control_plane.say_again(&mut self.random);
        }
        if self.happens(500) {
            self.control_plane.ping(self.now);
        }
    }

    fn some_config(&mut self) -> Vec<(&'static str, String)> {
        let mut config = Vec::new();
        if self.scenario.retention && self.happens(2) {
            config.push(("segment.bytes", (1 << 20).to_string()));
            config.push(("retention.bytes", (1 << (20 + self.random.below(2))).to_string()));
        }
        if self.scenario.compaction && (self.control_plane.cluster.topics() == 0 || !self.happens(4)) {
            // Retention and DeleteRecords need the policy `delete`.
            let deletes = self.scenario.deletes || !config.is_empty();
            config.push(("cleanup.policy", if deletes { "compact,delete" } else { "compact" }.to_owned()));
            config.push(("segment.ms", (1 + self.random.below(1500)).to_string()));
            config.push(("min.cleanable.dirty.ratio", if self.happens(2) { "0.1" } else { "0.5" }.to_owned()));
        }
        let first = self.scenario.append_time && self.control_plane.cluster.topics() == 0;
        if first || self.happens(4) {
            config.push(("message.timestamp.type", "LogAppendTime".to_owned()));
        }
        config
    }

    pub(crate) fn happens(&mut self, one_in: u64) -> bool {
        self.random.chance(1, one_in)
    }
}
