//! Share groups, under faults that aim at the steps of an acknowledgement.

mod watcher;

use crate::multi_node::{ClusterScenario, Faults, World};
use crate::part::{Part, Required, WORKLOAD_WEIGHT};
use crate::scenario::fork;
use base::{NodeId, PartitionId, PartitionIndex, Random, SortedMap};
use counters::Counter;
use std::time::Duration;
use watcher::ShareWatcher;
use workloads::share::{DEAD_LETTER_TOPIC, PARTITIONS, SharedLedger, TOPIC, Tick};
use workloads::{Checked, ShareWorkload, Workload, pick, some_time};

pub const REQUIRED: Required = Required {
    usual: &[
        "aborted records that were not delivered",
        "confirmed in ShareAcknowledge on a second connection",
        "confirmed in ShareAcknowledge: Accept",
        "confirmed in ShareAcknowledge: Reject",
        "confirmed in ShareAcknowledge: Release",
        "confirmed in ShareAcknowledge: Renew",
        "confirmed in ShareFetch on a second connection",
        "confirmed in ShareFetch: Accept",
        "confirmed in ShareFetch: Reject",
        "confirmed in ShareFetch: Release",
        "confirmed in ShareFetch: Renew",
        "consumers that died with records",
        "dead letters with a copy of the record",
        "deliveries in the mode batch_optimized",
        "deliveries in the mode record_limit",
        "loads with state batches",
        "locks that expired",
        "prunings of the share state",
        "records that reached their limit",
        "refused acknowledgements: INVALID_RECORD_STATE",
        "sessions closed",
        "starts with several cores",
    ],
    rare: &[
        "confirmed while an earlier ShareFetch waits",
        "dead letters that were written again",
        "failed writes: FENCED_LEADER_EPOCH",
        "loads with records that wait for their dead letters",
        "records compacted before their acknowledgement",
        "records deleted before their acknowledgement",
        "refused acknowledgements: COORDINATOR_NOT_AVAILABLE",
        "share partitions that moved to another node",
    ],
};

const REFUSAL_TIME_MAX: Duration = Duration::from_secs(2);
/// Without faults, a change of the metadata or a response arrives within this time.
const SETTLING_TIME: Duration = Duration::from_millis(600);

struct Share {
    workload: ShareWorkload,
    ledger: SharedLedger,
    pause_max: Duration,
    drained_at: Tick,
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, mut random: Random) -> Box<dyn Part> {
    scenario.cores_max = pick(&mut random, if scenario.brokers.len() == 1 { &[1, 2, 3] } else { &[1, 1, 2] });
    scenario.store.tail_cache = pick(&mut random, &[64 << 10, 8 << 20]);
    scenario.sockets.window = pick(&mut random, &[4 << 10, 64 << 10]);
    let workload = ShareWorkload::new(&scenario.site(), scenario.seed, fork(&mut random));
    scenario.settings.extend(workload.broker_settings());
    let pause_max = Duration::from_secs(pick(&mut random, &[1, 2]));
    Box::new(Share { ledger: workload.watched_ledger(), workload, pause_max, drained_at: Tick::default(), random })
}

impl Share {
    /// Runs until some step of an acknowledgement or of the coordinator, or a little beyond it. Returns its node.
    fn aim(&mut self, world: &mut World, faults: &mut Faults) -> Checked<NodeId> {
        self.ledger.lock().moments = Default::default();
        let choice = self.random.below(8);
        let node = faults.aim_at(world, |_| {
            let moments = self.ledger.lock().moments;
            match choice {
                0 => moments.prunes,
                1 => moments.sends_dead_letters,
                2 => moments.appends,
                3 | 4 => moments.writes,
                _ => moments.confirms,
            }
        })?;
        if self.random.chance(1, 3) {
            world.run_for(some_time(&mut self.random, 3 * world.scenario.disk.latency.flush))?;
        }
        Ok(node)
    }

    fn audit_devices(&mut self, world: &World) -> Checked<()> {
        let devices = world.scenario.brokers.iter().map(|node| Ok((*node, world.export(*node)?)));
        let devices = devices.collect::<Checked<SortedMap<_, _>>>()?;
        let replicas = |id| {
            let log = |node| devices[node].get(&id).map_or(&[][..], Vec::as_slice);
            world.replicas_of(id).iter().map(log).collect::<Vec<_>>()
        };
        let logs: Vec<_> = partitions_of(world, TOPIC).map(replicas).collect();
        let longest = |id| replicas(id).into_iter().max_by_key(|log| log.len());
        let letters: Vec<_> = partitions_of(world, DEAD_LETTER_TOPIC).filter_map(longest).collect();
        self.workload.audit_logs(&logs, &letters.concat())
    }
}

impl Part for Share {
    fn workload(&mut self) -> Option<&mut dyn Workload> {
        Some(&mut self.workload)
    }

    fn install(&mut self, world: &mut World) -> Checked<()> {
        if self.workload.compacts_topic() {
            world.observer.expect_compaction(TOPIC);
        }
        world.watch_links(|node| ShareWatcher::new(node, self.ledger.clone()));
        Ok(())
    }

    fn set_up(&mut self, world: &mut World) -> Checked<()> {
        world.run_for(SETTLING_TIME)
    }

    /// The first group has the internal topics created. The second one initializes its state under faults.
    fn start(&mut self, world: &mut World) -> Checked<()> {
        world.run_until("the first write of a share partition", |_| self.ledger.lock().moments.writes.is_some())
    }

    fn fault_weight(&self) -> usize {
        WORKLOAD_WEIGHT
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        faults.pause(world, self.pause_max)?;
        match self.random.below(8) {
            0 => faults.refuse_appends(world, REFUSAL_TIME_MAX),
            1..=3 => {
                self.workload.disturb();
                world.wake_clients();
            }
            _ => {
                let node = self.aim(world, faults)?;
                faults.hit(world, node)?;
            }
        }
        Ok(())
    }

    fn settle(&mut self, world: &mut World) -> Checked<()> {
        world.run_until_level()
    }

    fn audit(&mut self, _: &mut World) -> Checked<()> {
        self.drained_at = self.ledger.lock().tick();
        Ok(())
    }

    /// The consumers fetch from each share partition again, and must get nothing that they have finished.
    fn audit_after_restart(&mut self, world: &mut World) -> Checked<()> {
        let has_loaded = |_: &World| self.ledger.lock().has_loaded_all_since(self.drained_at);
        world.run_until("a load of each share partition", has_loaded)?;
        world.run_for(SETTLING_TIME)?;
        world.run_until_level()?;
        world.run_in_turn("the delivery of all records", self.workload.audit())?;
        self.audit_devices(world)
    }

    fn count(&mut self, world: &mut World) {
        world.count_totals(&[(Counter::ShareExpired, "locks that expired")]);
    }
}

fn partitions_of(world: &World, topic: &str) -> impl Iterator<Item = PartitionId> {
    (0..PARTITIONS).filter_map(move |index| world.observer.metadata().find(topic, PartitionIndex(index)))
}
