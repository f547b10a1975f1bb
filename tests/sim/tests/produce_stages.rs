//! A known delay of the device and of the network shows in the right stage of a produce request.

use base::{NodeId, Random};
use counters::{Counter, Histogram, HistogramSnapshot};
use nvme_device::sim::Latency;
use pollux_sim::cluster_parts::*;
use std::time::Duration;
use wire::messages::produce_request::PartitionProduceData;
use wire::{ApiKey, ErrorCode, RequestKind};
use workloads::Checked;
use workloads::requests::ACKS_ALL;

const TOPIC: &str = "staged";
const LEADER: NodeId = NodeId(1);
const ROUND_TRIP: Duration = Duration::from_micros(140);
const COMMIT: Duration = Duration::from_micros(330);
const RESOLUTION: Duration = Duration::from_micros(10);
/// After such a pause, each request is sampled.
const QUIET: Duration = Duration::from_millis(150);
/// The topic does not have it, so a request that names it takes the general path.
const UNKNOWN_PARTITION: i32 = 99;

#[derive(Clone, Copy, Debug)]
struct Load {
    acks: i16,
    partitions: &'static [i32],
    pause: Duration,
    requests: u64,
}

impl Probe for Load {
    fn pause(&self) -> Duration {
        self.pause
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        let mut request = append(TOPIC, 0, b"value", true_wall(sight.time));
        let RequestKind::Produce(body) = &mut request.body else { unreachable!() };
        body.acks = self.acks;
        let entries = &mut body.topic_data[0].partition_data;
        *entries = self.partitions.iter().map(|&index| PartitionProduceData { index, ..entries[0].clone() }).collect();
        (self.requests > 0).then(|| Call::new(LEADER, None, request))
    }

    fn on_outcome(&mut self, _: &Call, outcome: Outcome, _: &mut Sight<'_>) -> Checked<()> {
        match outcome {
            Outcome::Served(_) => {}
            Outcome::Failed(ErrorCode::UnknownTopicOrPartition) if self.partitions.contains(&UNKNOWN_PARTITION) => {}
            other => panic!("{other:?}"),
        }
        self.requests -= 1;
        Ok(())
    }
}

/// The first node leads two partitions, and the others follow.
fn start(cores: u16, has_timed_turns: bool) -> Checked<World> {
    let mut scenario = ClusterScenario::plain().with_cores(cores, cores);
    scenario.has_restless_partitions = false;
    scenario.has_timed_turns = has_timed_turns;
    scenario.weather.delay = ROUND_TRIP / 2;
    scenario.disk.latency = Latency { flush: COMMIT, ..Latency::NONE };
    let mut world = World::new(&scenario, Random::from_seed(1));
    world.run_until("the start of all nodes", World::is_healthy)?;
    let mut request = creation(TOPIC, 2, Some(LEADER));
    let RequestKind::CreateTopics(body) = &mut request.body else { unreachable!() };
    body.topics[0].assignments.iter_mut().for_each(|assignment| assignment.broker_ids.extend([2, 3]));
    administer(&mut world, "the topic", vec![request])?;
    Ok(world)
}

/// What the leader has counted during a load.
struct Counted {
    /// The wait, the commit and the followers.
    stages: [HistogramSnapshot; 3],
    whole: HistogramSnapshot,
    direct_batches: u64,
}

fn counted(world: &World) -> Counted {
    let node = world.machines[index_of(LEADER)].data_plane().unwrap();
    let stages = [Histogram::ProduceWait, Histogram::ProduceCommit, Histogram::ProduceFollowers];
    Counted {
        stages: stages.map(|stage| node.distribution(|core| core.histogram(stage))),
        whole: node.distribution(|core| core.requests(ApiKey::Produce.code())),
        direct_batches: node.total(Counter::ProduceDirect),
    }
}

fn run(world: &mut World, load: Load) -> Checked<Counted> {
    world.run_for(QUIET)?;
    let before = counted(world);
    let load = world.add_probe(load);
    world.run_until("all answers", |_| load.borrow().requests == 0)?;
    let after = counted(world);
    Ok(Counted {
        stages: std::array::from_fn(|stage| after.stages[stage].since(&before.stages[stage])),
        whole: after.whole.since(&before.whole),
        direct_batches: after.direct_batches - before.direct_batches,
    })
}

fn assert_medians(counted: &Counted, expected: [Duration; 3], tolerance: Duration, load: Load) {
    let medians = counted.stages.each_ref().map(|stage| stage.quantile(0.5).unwrap());
    let is_near = |(median, expected): (&Duration, Duration)| median.abs_diff(expected) < tolerance;
    assert!(medians.iter().zip(expected).all(is_near), "{medians:?} instead of {expected:?} for {load:?}");
}

fn assert_all_add_up(counted: &Counted, load: Load) {
    assert_eq!(counted.stages.each_ref().map(HistogramSnapshot::count), [load.requests; 3], "{load:?}");
    assert_eq!(counted.stages.iter().map(HistogramSnapshot::sum).sum::<Duration>(), counted.whole.sum(), "{load:?}");
}

#[test]
fn the_device_shows_in_the_commit_and_the_network_in_the_followers_on_each_path() -> Checked<()> {
    // With two cores, the two partitions are on different ones.
    let paths: [(u16, &[i32], bool); 3] =
        [(1, &[0, 1], true), (2, &[0, 1], false), (2, &[0, 1, UNKNOWN_PARTITION], false)];
    for (cores, partitions, is_direct) in paths {
        let mut world = start(cores, false)?;
        // Each message between cores waits for the next simulated turn, which adds some microseconds.
        let tolerance = if cores == 1 { RESOLUTION } else { 7 * RESOLUTION };
        // All replicas write at the same time, so the followers are later only by the round trip.
        for acks in [1, ACKS_ALL] {
            let load = Load { acks, partitions, pause: QUIET, requests: 9 };
            let counted = run(&mut world, load)?;
            assert_eq!(counted.direct_batches > 0, is_direct);
            assert_all_add_up(&counted, load);
            assert_medians(&counted, [Duration::ZERO, COMMIT, ROUND_TRIP], tolerance, load);
        }
    }
    Ok(())
}

#[test]
fn the_time_of_a_turn_is_a_wait_and_the_samples_of_a_busy_core_stand_for_all_requests() -> Checked<()> {
    /// In a simulated turn with a cost, the clock shows so much more than at its beginning.
    const TURN: Duration = Duration::from_micros(50);
    let mut world = start(1, true)?;
    let load = Load { acks: ACKS_ALL, partitions: &[0], pause: QUIET, requests: 9 };
    assert_all_add_up(&run(&mut world, load)?, load);
    let load = Load { pause: Duration::from_millis(1), requests: 640, ..load };
    let counted = run(&mut world, load)?;
    assert_medians(&counted, [TURN, COMMIT, ROUND_TRIP], RESOLUTION, load);
    let estimate = counted.stages[0].count();
    assert!(estimate != load.requests && estimate.abs_diff(load.requests) < load.requests / 2, "{estimate}");
    Ok(())
}
