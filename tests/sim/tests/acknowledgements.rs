//! The time and the memory that acks=all takes.

use base::{Monotonic, PartitionIndex, Random};
use batch::BatchBuilder;
use nvme_device::sim::Latency;
use pollux_sim::cluster_parts::{BROKER_PORT, ClusterScenario, Cut, Host, World};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;
use wire::ResponseKind;
use workloads::records::{Log, RecordTopic, topic_setup};
use workloads::requests::{ACKS_ALL, produce_to};
use workloads::{Checked, ClientAction, ClientProgress, History, ModelClient, error_codes};

const LOG: Log = Log { topic: RecordTopic::Kept, index: 0 };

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
        ClientAction::Send(vec![
            produce_to(LOG.topic.name(), LOG.index, self.acks, batch.into());
            self.requests_per_burst
        ])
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
    world.add_client(Box::new(topic_setup()));
    world.run_clients("the topics")?;
    world.run_for(Duration::from_secs(2))?;
    Ok(world)
}

/// The median time of single requests. The first one also waits for Metadata and its connection.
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
    for (cores_max, has_early_steps) in [(1, true), (3, true), (1, false)] {
        let settings = vec![format!("fast_failover={has_early_steps}")];
        let mut scenario = ClusterScenario { cores_max, settings, ..ClusterScenario::plain() };
        scenario.weather.delay = ROUND_TRIP / 2;
        scenario.disk.latency = Latency { flush: COMMIT, ..Latency::NONE };
        let mut world = idle_cluster(&scenario)?;
        let replicated = ROUND_TRIP + COMMIT;
        for (acks, expected) in [(1, if has_early_steps { replicated } else { COMMIT }), (ACKS_ALL, replicated)] {
            // The client is a round trip away, too.
            let time = usual_time(&mut world, acks)? - ROUND_TRIP;
            assert!(time.abs_diff(expected) < SLACK, "acks={acks} takes {time:?} with up to {cores_max} cores");
        }
    }
    Ok(())
}

#[test]
fn a_hundred_thousand_waiting_requests_are_answered_with_bounded_memory() -> Checked<()> {
    const CONNECTIONS: usize = 1600;
    /// The leader takes so many requests of one connection. The others stay unread.
    const PIPELINED_MAX: usize = 64;
    const SENT: usize = PIPELINED_MAX + 2;
    /// Connections that send at the same instant. Their requests fit into the leader's receive memory.
    const WAVE: usize = 100;
    /// For the whole process, which includes the simulated devices and sockets.
    const HEAP_PER_REQUEST_MAX: usize = 2048;
    const WAY: Duration = Duration::from_millis(10);
    const STALL: Duration = Duration::from_millis(1300);
    // The leader must go on waiting for its follower.
    let mut scenario = ClusterScenario { settings: vec!["fast_failover=false".to_owned()], ..ClusterScenario::plain() };
    scenario.weather.delay = WAY;
    let mut world = idle_cluster(&scenario)?;
    let id = world.observer.metadata().find(LOG.topic.name(), PartitionIndex(LOG.index)).unwrap();
    let leader = world.observer.metadata().newest_state(id).unwrap().leader.unwrap();
    let follower = scenario.brokers.iter().copied().find(|node| *node != leader).map(Host::Node);
    let until = world.time() + STALL;
    world.fabric.cut(Cut { from: Some(Host::Node(leader)), to: follower, port: Some(BROKER_PORT), until });

    let (times, answers) = channel();
    let mut heap_growth = 0;
    for _ in 0..CONNECTIONS / WAVE {
        for times in std::iter::repeat_n(times.clone(), WAVE) {
            world.add_client(Box::new(Probe {
                acks: ACKS_ALL,
                bursts: 1,
                requests_per_burst: SENT,
                sent_at: None,
                times,
            }));
        }
        // Metadata takes four ways. Then the clients have built their requests, and none has arrived.
        world.run_for(WAY * 49 / 10)?;
        heap_growth += allocation_counter::measure(|| world.run_for(WAY * 3).unwrap()).bytes_current;
    }
    let marks = world.observer.marks_of(id, leader).unwrap();
    let waiting = (marks.end.0 - marks.high_watermark.0) as usize;
    println!("{waiting} requests wait, and the heap has grown by {heap_growth} bytes");
    assert_eq!(waiting, CONNECTIONS * PIPELINED_MAX);
    assert!(heap_growth <= (waiting * HEAP_PER_REQUEST_MAX) as i64);

    world.run_clients("all acknowledgements")?;
    assert_eq!(answers.try_iter().count(), CONNECTIONS * SENT);
    Ok(())
}
