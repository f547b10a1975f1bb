//! Aims a fault at one step of a move between drives.

use super::operator::Mover;
use crate::multi_node::probe::Steered;
use crate::multi_node::{Fault, Faults, World};
use crate::node::LogRole;
use base::{NodeId, PartitionId, Random};
use data_core::SwitchStep;
use std::time::Duration;
use workloads::{Checked, pick, some_time};

/// A drive that is removed during the faults stays away for up to this time.
pub(super) const ABSENCE_MAX: Duration = Duration::from_secs(6);

const AIMING_TIME_MAX: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Copying,
    Held,
    Deleting,
    /// The copy serves, and the metadata still names the old drive.
    Promoted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blow {
    PowerCut,
    Kill,
    OldDriveFails,
    NewDriveFails,
}

pub const STEPS: [Step; 4] = [Step::Copying, Step::Held, Step::Deleting, Step::Promoted];
pub const BLOWS: [Blow; 4] = [Blow::PowerCut, Blow::Kill, Blow::OldDriveFails, Blow::NewDriveFails];

#[derive(Clone, Copy)]
pub struct Move {
    pub node: NodeId,
    pub id: PartitionId,
    pub from: usize,
    pub to: usize,
}

impl Move {
    /// Asks for the move of some replica. `None` if the node serves none.
    pub fn order(world: &World, node: NodeId, mover: &Steered<Mover>, random: &mut Random) -> Option<Move> {
        let broker = world.broker(node);
        let is_lasting = |id| world.observer.metadata().electable(id).contains(&node);
        let logs = broker.logs().filter(|it| it.role == LogRole::Current && is_lasting(it.log.id()));
        let logs = Vec::from_iter(logs.map(|it| (it.log.id(), it.drive)));
        let (id, from) = pick(random, Some(&logs).filter(|logs| !logs.is_empty())?);
        let to = (from + 1 + random.below(broker.drives.len() as u64 - 1) as usize) % broker.drives.len();
        mover.borrow_mut().wish = Some((node, id, to));
        Some(Move { node, id, from, to })
    }

    pub fn has_reached(self, world: &World, step: Step) -> bool {
        let broker = world.broker(self.node);
        match step {
            Step::Copying => broker.drive_of(self.id, LogRole::Spare) == Some(self.to),
            Step::Held => broker.switch() == Some((self.id, SwitchStep::Held, self.from)),
            Step::Deleting => broker.switch() == Some((self.id, SwitchStep::Deleting, self.from)),
            Step::Promoted => broker.drive_of(self.id, LogRole::Current) == Some(self.to),
        }
    }

    /// Does nothing if the move does not get so far.
    pub fn hit(
        self,
        world: &mut World,
        faults: &mut Faults,
        step: Step,
        blow: Blow,
        random: &mut Random,
    ) -> Checked<()> {
        if !world.step_until(AIMING_TIME_MAX, |world| self.has_reached(world, step))? {
            return Ok(());
        }
        if step != Step::Promoted && random.chance(2, 3) {
            let time = some_time(random, 3 * world.scenario.disk.latency.flush);
            world.step_until(time, |world| !self.has_reached(world, step))?;
        }
        if blow == Blow::PowerCut && !world.survives_power_cut(self.node) {
            return Ok(());
        }
        tracing::info!(node = self.node.0, "FAULT {blow:?} at {step:?} of {}", world.observer.metadata().name(self.id));
        world.observer.situations().count(&format!("moves hit while {step:?}: {blow:?}"));
        let lasts = faults.some_duration();
        let failing = match blow {
            Blow::PowerCut | Blow::Kill => {
                let kill = pick(random, &[Fault::DataPlaneKilled, Fault::NodeKilled, Fault::ControlPlaneKilled]);
                faults.hit_with(world, if blow == Blow::Kill { kill } else { Fault::PowerCut }, self.node, lasts)?;
                // The next start may lack one of the two copies.
                pick(random, &[None, None, Some(self.from), Some(self.to)])
            }
            Blow::OldDriveFails => Some(self.from),
            Blow::NewDriveFails => Some(self.to),
        };
        if let Some(drive) = failing {
            let until = faults.some_end(world, lasts + ABSENCE_MAX);
            world.remove_drive(self.node, drive, until);
        }
        Ok(())
    }
}
