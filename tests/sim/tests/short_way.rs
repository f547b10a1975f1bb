//! The messages between cores and the heap allocations of one request with acks=all.

use base::{NodeId, Random};
use counters::Counter;
use pollux_sim::cluster_parts::*;
use std::time::Duration;
use wire::RequestKind;
use workloads::Checked;

const TOPIC: &str = "short";
const LEADER: NodeId = NodeId(1);
const REQUESTS: u64 = 200;

/// Sends one request of 1 KiB at a time.
struct Writer {
    requests: u64,
}

impl Probe for Writer {
    fn pause(&self) -> Duration {
        Duration::from_micros(100)
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        Some(Call::new(LEADER, None, append(TOPIC, 0, &[7; 1024], true_wall(sight.time))))
    }

    fn on_outcome(&mut self, _: &Call, outcome: Outcome, _: &mut Sight<'_>) -> Checked<()> {
        assert!(matches!(outcome, Outcome::Served(_)), "{outcome:?}");
        self.requests += 1;
        Ok(())
    }
}

/// For one request.
struct Costs {
    messages: f64,
    /// Of the leader and the two followers.
    allocations: [f64; 3],
}

fn costs(cores: u16) -> Checked<Costs> {
    let mut scenario = ClusterScenario::plain().with_cores(cores, cores);
    scenario.only_large = Some(LEADER);
    scenario.has_restless_partitions = false;
    let mut world = World::new(&scenario, Random::from_seed(1));
    world.run_until("the start of all nodes", World::is_healthy)?;
    let mut request = creation(TOPIC, 1, Some(LEADER));
    let RequestKind::CreateTopics(body) = &mut request.body else { unreachable!() };
    body.topics[0].assignments[0].broker_ids.extend([2, 3]);
    administer(&mut world, "the topic", vec![request])?;
    let writer = world.add_probe(Writer { requests: 0 });
    let run_to = |world: &mut World, requests| {
        world.step_until(Duration::from_secs(10), |_| writer.borrow().requests == requests).map(|done| assert!(done))
    };
    run_to(&mut world, REQUESTS)?;
    let messages = |world: &World| world.machines[0].data_plane().unwrap().total(Counter::HandoffSent);
    let before = messages(&world);
    for machine in &world.machines {
        machine.data_plane().unwrap().meter.begin(|turn| allocation_counter::measure(turn).count_total);
    }
    run_to(&mut world, 2 * REQUESTS)?;
    let each = |count| count as f64 / REQUESTS as f64;
    Ok(Costs {
        messages: each(messages(&world) - before),
        allocations: std::array::from_fn(|node| each(world.machines[node].data_plane().unwrap().meter.end())),
    })
}

/// Each bound leaves room for timers and checkpoints, but not for one more in each request.
#[test]
fn acks_all_takes_few_messages_and_allocations() -> Checked<()> {
    /// The append and its answer. For each of two followers: the news, its acknowledgement, and the answer to that.
    const MESSAGES_MAX: f64 = 8.9;
    /// The simulated sockets and the simulated device make all of them.
    const OF_LEADER_MAX: [f64; 2] = [12.9, 13.9];
    const OF_FOLLOWER_MAX: f64 = 7.4;
    for (cores, of_leader_max) in [1, 8].into_iter().zip(OF_LEADER_MAX) {
        let Costs { messages, allocations: [leader, followers @ ..] } = costs(cores)?;
        println!("{cores} cores: {messages} messages, {leader} allocations of the leader, {followers:?} of followers");
        assert!(messages <= MESSAGES_MAX && (cores == 1 || messages > MESSAGES_MAX - 1.0), "all hops cross cores");
        assert!(leader > 0.0 && leader <= of_leader_max);
        assert!(followers.iter().all(|follower| *follower <= OF_FOLLOWER_MAX));
    }
    Ok(())
}
