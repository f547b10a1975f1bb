//! The time and the memory that acks=all takes.

use super::checks::{Log, Topic};
use super::clients::{ACKS_ALL, TopicSetup, produce_request};
use super::scenario::ClusterScenario;
use super::world::{World, index_of};
use base::{Monotonic, PartitionIndex, Random};
use batch::BatchBuilder;
use nvme_device::sim::Latency;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use transaction_model::{Checked, ClientAction, ClientProgress, History, ModelClient, error_codes};
use wire::ResponseKind;

const LOG: Log = Log { topic: Topic::Kept, index: 0 };

/// Sends bursts of requests, and reports how long each request took until its whole burst was acknowledged.
#[derive(Debug)]
struct Probe {
    acks: i16,
    bursts: usize,
    requests_per_burst: usize,
    sent_at: Option<Monotonic>,
    times: Sender<Duration>,
}

impl ModelClient for Probe {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        if self.bursts == 0 {
            return ClientAction::Done;
        }
        if self.sent_at.take().is_some() {
            // The followers' fetches have run out once, and wait again.
            return ClientAction::Wait(Duration::from_millis(700));
        }
        self.bursts -= 1;
        self.sent_at = Some(history.now().monotonic);
        let batch = BatchBuilder::new().append(history.now().wall, None, Some(b"value"), &[]).build();
        ClientAction::Send(vec![produce_request(LOG, self.acks, batch.into()); self.requests_per_burst])
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        for response in responses {
            assert_eq!(error_codes(response), [0]);
            self.times.send(history.now().monotonic.since(self.sent_at.unwrap())).unwrap();
        }
        Ok(ClientProgress::Made)
    }
}

fn idle_cluster(scenario: &ClusterScenario) -> Checked<World> {
    let mut world = World::new(scenario, Random::from_seed(1));
    world.run_until("the start of all nodes", World::is_healthy)?;
    world.add_client(Box::new(TopicSetup::default()));
    world.run_clients("the topics")?;
    world.run_for(Duration::from_secs(2))?;
    Ok(world)
}

/// The median time of single requests. Some others meet a commit that the store makes for its own sake.
fn usual_time(world: &mut World, acks: i16) -> Checked<Duration> {
    let (times, results) = channel();
    world.add_client(Box::new(Probe { acks, bursts: 21, requests_per_burst: 1, sent_at: None, times }));
    world.run_clients("the acknowledgements")?;
    let mut times: Vec<Duration> = results.try_iter().collect();
    times.sort();
    println!("acks={acks}: {times:.2?}");
    Ok(times[times.len() / 2])
}

#[test]
fn an_idle_cluster_acknowledges_after_one_round_trip_and_one_commit() -> Checked<()> {
    const ROUND_TRIP: Duration = Duration::from_millis(4);
    const COMMIT: Duration = Duration::from_millis(10);
    /// For the turns of the cores.
    const SLACK: Duration = Duration::from_micros(300);
    for cores_max in [1, 3] {
        let mut scenario = ClusterScenario { cores_max, ..ClusterScenario::plain() };
        scenario.weather.delay = ROUND_TRIP / 2;
        scenario.disk.latency = Latency { flush: COMMIT, ..Latency::NONE };
        let mut world = idle_cluster(&scenario)?;
        for (acks, expected) in [(1, COMMIT), (ACKS_ALL, ROUND_TRIP + COMMIT)] {
            // The client is a round trip away, too.
            let time = usual_time(&mut world, acks)? - ROUND_TRIP;
            assert!(time.abs_diff(expected) < SLACK, "acks={acks} takes {time:?} with up to {cores_max} cores");
        }
    }
    Ok(())
}

fn add_bursts(world: &mut World, connections: usize, requests_per_burst: usize) -> Receiver<Duration> {
    let (times, results) = channel();
    for _ in 0..connections {
        let times = times.clone();
        world.add_client(Box::new(Probe { acks: ACKS_ALL, bursts: 1, requests_per_burst, sent_at: None, times }));
    }
    results
}

#[test]
fn a_hundred_thousand_waiting_requests_are_answered_with_bounded_memory() -> Checked<()> {
    const CONNECTIONS: usize = 1600;
    /// The leader takes so many requests of one connection. The others stay unread.
    const PIPELINED_MAX: usize = 64;
    const SENT: usize = PIPELINED_MAX + 2;
    /// Includes the blocks of the simulated device, and the buffers of the simulated sockets.
    const HEAP_PER_REQUEST_MAX: u64 = 1024;
    const WAY: Duration = Duration::from_millis(10);
    const STALL: Duration = Duration::from_secs(1);
    let mut scenario = ClusterScenario::plain();
    scenario.weather.delay = WAY;
    let mut world = idle_cluster(&scenario)?;
    let id = world.observer.metadata().find(LOG.topic.name(), PartitionIndex(LOG.index)).unwrap();
    let leader = world.observer.metadata().newest_state(id).unwrap().leader.unwrap();
    let answers = add_bursts(&mut world, CONNECTIONS, SENT);
    // Metadata takes four ways. Then the clients have built their requests, and none has arrived.
    world.run_for(WAY * 49 / 10)?;
    let follower = *scenario.brokers.iter().find(|node| **node != leader).unwrap();
    let until = world.time() + STALL;
    world.machines[index_of(follower)].pause_data_plane(until);

    let heap = allocation_counter::measure(|| world.run_for(STALL - WAY).unwrap());
    let marks = world.observer.marks_of(id, leader).unwrap();
    let waiting = (marks.end.0 - marks.high_watermark.0) as usize;
    println!("{waiting} requests wait, and the heap has grown by {} bytes", heap.bytes_max);
    assert_eq!(waiting, CONNECTIONS * PIPELINED_MAX);
    assert!(heap.bytes_max <= waiting as u64 * HEAP_PER_REQUEST_MAX);

    world.run_clients("all acknowledgements")?;
    assert_eq!(answers.try_iter().count(), CONNECTIONS * SENT);
    Ok(())
}
