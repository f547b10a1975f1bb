//! A topic whose tombstones last only for a short time, and brokers that are away for longer.

use crate::multi_node::{ClusterScenario, Faults, Machine, World};
use crate::part::{Part, Required};
use crate::scenario::fork;
use base::{PartitionIndex, Random};
use counters::Counter;
use workloads::compaction::{FLEETING, TOMBSTONE_TIME, live_keys};
use workloads::{Checked, CompactionWorkload, Workload, pick};

pub const REQUIRED: Required = Required { usual: &[REMOVALS], rare: &[REFILLS] };
const REMOVALS: &str = "records removed in seeds with tombstones";
const REFILLS: &str = "stale replicas filled anew";
/// A seed that is a multiple of this number begins with the plot. The others may begin with one of damage.
const PLOT_INTERVAL: u64 = 4;

struct Compaction {
    workload: CompactionWorkload,
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, mut random: Random) -> Box<dyn Part> {
    let workload = CompactionWorkload::new(&scenario.site(), fork(&mut random));
    scenario.settings.extend(workload.broker_settings());
    Box::new(Compaction { workload, random })
}

impl Part for Compaction {
    fn workload(&mut self) -> Option<&mut dyn Workload> {
        Some(&mut self.workload)
    }

    /// A broker is away while the others write tombstones and remove them.
    fn plot(&mut self, world: &mut World) -> Checked<()> {
        if !world.scenario.seed.is_multiple_of(PLOT_INTERVAL) {
            return Ok(());
        }
        world.run_for(TOMBSTONE_TIME)?;
        world.kill_data_plane(pick(&mut self.random, &world.scenario.brokers), 3 * TOMBSTONE_TIME);
        world.run_for(3 * TOMBSTONE_TIME)
    }

    fn fault_weight(&self) -> usize {
        1
    }

    /// Hits a node during a pass of its cleaner.
    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        let node = faults.aim_at(world, |world| {
            let mut nodes = world.machines.iter().filter_map(Machine::data_plane);
            nodes.find(|node| node.present(Counter::CleanerRunningPasses) > 0).map(|node| node.options.identity.id)
        })?;
        faults.hit(world, node)?;
        faults.pause(world, TOMBSTONE_TIME / 2)
    }

    /// The same keys are alive in all replicas.
    fn audit(&mut self, world: &mut World) -> Checked<()> {
        world.run_until_level()?;
        let id = world.observer.metadata().find(FLEETING, PartitionIndex(0)).expect("the setup has created it");
        let mut replicas = Vec::new();
        for node in world.replicas_of(id) {
            replicas.push((node, world.export(*node)?.get(&id).map(|log| live_keys(log))));
        }
        if replicas.windows(2).any(|pair| pair[0].1 != pair[1].1) {
            return Err(world.observer.violation(id, &format!("the replicas differ in their live keys: {replicas:?}")));
        }
        Ok(())
    }

    fn count(&mut self, world: &mut World) {
        world.count_totals(&[(Counter::StaleRefills, REFILLS), (Counter::CleanerRemovedRecords, REMOVALS)]);
    }
}
