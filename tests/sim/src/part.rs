//! How a feature joins a seed.

use crate::multi_node::{Faults, World};
use workloads::{Checked, Workload};

/// The usual `Part::fault_weight` of a workload.
pub const WORKLOAD_WEIGHT: usize = 4;

/// What a feature does in each phase of a run, in the order of the phases.
#[expect(unused_variables, reason = "a part does nothing in most phases")]
pub trait Part {
    /// The driver sets it up, starts, calms and audits it, each time just before the part's own method.
    fn workload(&mut self) -> Option<&mut dyn Workload> {
        None
    }

    /// No node has had a turn yet.
    fn install(&mut self, world: &mut World) -> Checked<()> {
        Ok(())
    }

    /// The cluster is healthy, and no workload runs.
    fn set_up(&mut self, world: &mut World) -> Checked<()> {
        Ok(())
    }

    /// Adds the clients.
    fn start(&mut self, world: &mut World) -> Checked<()> {
        Ok(())
    }

    /// Plays a fixed sequence of faults before the random ones. All clients run.
    fn plot(&mut self, world: &mut World) -> Checked<()> {
        Ok(())
    }

    /// How often the driver calls `strike`, compared with the other parts.
    fn fault_weight(&self) -> usize {
        0
    }

    /// Waits for a moment at which a fault hurts this feature, and causes one.
    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        Ok(())
    }

    /// Ends the faults that do not end by themselves.
    fn calm(&mut self, world: &mut World) -> Checked<()> {
        Ok(())
    }

    /// Waits for progress. The cluster is healthy, and the clients still run.
    fn recover(&mut self, world: &mut World) -> Checked<()> {
        Ok(())
    }

    /// Waits for the work that the cluster does in the background. The workloads have ended.
    fn settle(&mut self, world: &mut World) -> Checked<()> {
        Ok(())
    }

    fn audit(&mut self, world: &mut World) -> Checked<()> {
        Ok(())
    }

    /// All nodes were killed after `audit`, and are healthy again. Some presets skip this phase.
    fn audit_after_restart(&mut self, world: &mut World) -> Checked<()> {
        Ok(())
    }

    /// Adds what has occurred to the situations of the observer.
    fn count(&mut self, world: &mut World) {}
}

/// The situations that a campaign must reach. The preset says from how many seeds on.
#[derive(Clone, Copy)]
pub struct Required {
    pub usual: &'static [&'static str],
    pub rare: &'static [&'static str],
}
