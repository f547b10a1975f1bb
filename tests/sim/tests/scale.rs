//! Counts that must not grow with the partitions of a consumer, or faster than the cores of a node. And the
//! bytes that a node takes, which must grow with its drives.

use base::{NodeId, Random, SortedSet};
use counters::Counter;
use nvme_device::sim::OneQueue;
use pollux_sim::cluster_parts::*;
use std::time::Duration;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::produce_request::PartitionProduceData;
use wire::messages::{FetchRequest, InitProducerIdRequest};
use wire::{RequestKind, ResponseKind};
use workloads::{Checked, VersionedRequest};

const TOPIC: &str = "wide";
const NODE: NodeId = NodeId(1);
/// Its batch has 186 bytes.
const SMALL_VALUE: [u8; 116] = [7; 116];

fn start(scenario: ClusterScenario, cores: u16, partitions: i32, only_on: Option<NodeId>) -> Checked<World> {
    let scenario = ClusterScenario { has_restless_partitions: false, ..scenario.with_cores(cores, cores) };
    let mut world = World::new(&scenario, Random::from_seed(1));
    world.run_until("the start of all nodes", World::is_healthy)?;
    administer(&mut world, "the topic", vec![creation(TOPIC, partitions, only_on)])?;
    world.run_for(Duration::from_secs(1))?;
    Ok(world)
}

fn lone() -> ClusterScenario {
    ClusterScenario { voters: vec![NODE], brokers: vec![NODE], ..ClusterScenario::plain() }
}

fn messages(world: &World) -> u64 {
    world.machines[0].data_plane().unwrap().total(Counter::HandoffSent)
}

/// Names all its partitions in each Fetch, as librdkafka does.
struct Reader {
    offsets: Vec<i64>,
}

impl Probe for Reader {
    fn pause(&self) -> Duration {
        Duration::from_millis(1)
    }

    fn next_call(&mut self, _: &mut Sight<'_>) -> Option<Call> {
        let asked = |(partition, offset): (i32, &i64)| FetchPartition {
            partition,
            fetch_offset: *offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let partitions = (0..).zip(&self.offsets).map(asked).collect();
        let topics = vec![FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() }];
        let body = FetchRequest { topics, min_bytes: 1, max_wait_ms: 500, ..Default::default() };
        Some(Call::new(NODE, None, VersionedRequest::new(12, body)))
    }

    fn on_outcome(&mut self, _: &Call, outcome: Outcome, _: &mut Sight<'_>) -> Checked<()> {
        let Outcome::Served(response) = outcome else { panic!("{outcome:?}") };
        let ResponseKind::Fetch(response) = *response else { unreachable!() };
        assert_eq!(response.responses[0].partitions.len(), self.offsets.len());
        for (offset, answer) in self.offsets.iter_mut().zip(&response.responses[0].partitions) {
            *offset += batch::Batches::new(answer.records.as_deref().unwrap()).count() as i64;
            assert_eq!(*offset, answer.high_watermark);
        }
        Ok(())
    }
}

/// Writes one record at a time to the first partition.
struct Writer;

impl Probe for Writer {
    fn pause(&self) -> Duration {
        Duration::from_millis(20)
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        Some(Call::new(NODE, None, append(TOPIC, 0, b"value", true_wall(sight.time))))
    }

    fn on_outcome(&mut self, call: &Call, outcome: Outcome, _: &mut Sight<'_>) -> Checked<()> {
        assert!(matches!((&call.request.body, &outcome), (RequestKind::Produce(_), Outcome::Served(_))), "{outcome:?}");
        Ok(())
    }
}

/// The messages between 8 cores for each record that all consumers get.
fn messages_a_record(partitions: i32, consumers: usize) -> Checked<f64> {
    const RECORDS: i64 = 20;
    let mut world = start(lone(), 8, partitions, Some(NODE))?;
    let _writer = world.add_probe(Writer);
    let readers =
        Vec::from_iter((0..consumers).map(|_| world.add_probe(Reader { offsets: vec![0; partitions as usize] })));
    let read = || readers.iter().map(|reader| reader.borrow().offsets[0]).min().unwrap();
    world.run_until("the first records", |_| read() >= 5)?;
    let (before, first) = (messages(&world), read());
    world.run_until("the counted records", |_| read() >= first + RECORDS)?;
    Ok((messages(&world) - before) as f64 / RECORDS as f64)
}

#[test]
fn a_partition_without_news_costs_no_message() -> Checked<()> {
    let [one, many, shared] = [messages_a_record(1, 1)?, messages_a_record(1000, 1)?, messages_a_record(1, 28)?];
    println!("messages for a record: {one} with 1 partition, {many} with 1,000, {shared} with 28 consumers");
    assert!(one > 0.0 && one <= 4.0 && many <= 2.0 * one);
    assert!(shared <= one + 7.0, "the consumers of a core share its message");
    Ok(())
}

/// Writes one small batch to each of 32 partitions in one request.
struct WideWriter {
    pause: Duration,
    requests: u64,
    batch_bytes: usize,
}

impl Probe for WideWriter {
    fn pause(&self) -> Duration {
        self.pause
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        let mut request = append(TOPIC, 0, &SMALL_VALUE, true_wall(sight.time));
        let RequestKind::Produce(body) = &mut request.body else { unreachable!() };
        let entries = &mut body.topic_data[0].partition_data;
        *entries = (0..32).map(|index| PartitionProduceData { index, ..entries[0].clone() }).collect();
        self.batch_bytes += entries.iter().map(|entry| entry.records.as_ref().unwrap().len()).sum::<usize>();
        Some(Call::new(NODE, None, request))
    }

    fn on_outcome(&mut self, _: &Call, outcome: Outcome, _: &mut Sight<'_>) -> Checked<()> {
        assert!(matches!(outcome, Outcome::Served(_)), "{outcome:?}");
        self.requests += 1;
        Ok(())
    }
}

/// The bytes that a flushing node writes for each byte of a batch.
fn device_bytes_a_byte(cores: u16, pause: Duration) -> Checked<f64> {
    let mut world = start(lone(), cores, 32, Some(NODE))?;
    let written = |world: &World| world.machines[0].data_plane().unwrap().total(Counter::DeviceWriteBytes);
    let before = written(&world);
    let writer = world.add_probe(WideWriter { pause, requests: 0, batch_bytes: 0 });
    world.run_until("the counted requests", |_| writer.borrow().requests >= 200)?;
    Ok((written(&world) - before) as f64 / writer.borrow().batch_bytes as f64)
}

#[test]
fn small_batches_cost_each_core_a_commit_and_after_a_pause_a_marker() -> Checked<()> {
    for (cores, pause_ms, most) in [(1, 20, 4.1), (16, 20, 29.0), (1, 0, 2.7), (16, 0, 12.5)] {
        let bytes = device_bytes_a_byte(cores, Duration::from_millis(pause_ms))?;
        println!("device bytes for a byte: {bytes:.2} with {cores} cores and pauses of {pause_ms} ms");
        assert!(bytes > 1.0 && bytes <= most);
    }
    Ok(())
}

#[test]
fn each_core_gives_out_producer_ids() -> Checked<()> {
    struct Newcomer(Option<i64>);
    impl Probe for Newcomer {
        fn pause(&self) -> Duration {
            Duration::from_millis(100)
        }

        fn next_call(&mut self, _: &mut Sight<'_>) -> Option<Call> {
            let body = InitProducerIdRequest { transactional_id: None, ..Default::default() };
            self.0.is_none().then(|| Call::new(NODE, None, VersionedRequest::new(4, body)))
        }

        fn on_outcome(&mut self, _: &Call, outcome: Outcome, _: &mut Sight<'_>) -> Checked<()> {
            if let Outcome::Served(response) = outcome
                && let ResponseKind::InitProducerId(response) = *response
            {
                self.0 = Some(response.producer_id);
            }
            Ok(())
        }
    }
    let mut world = start(lone(), 48, 1, Some(NODE))?;
    let clients = Vec::from_iter((0..47).map(|_| world.add_probe(Newcomer(None))));
    let ids = || SortedSet::from_iter(clients.iter().filter_map(|client| client.borrow().0));
    world.run_until("an id for each client", |_| ids().len() == clients.len())
}

#[test]
fn the_messages_of_an_idle_node_grow_only_with_its_cores() -> Checked<()> {
    const SECONDS: u64 = 5;
    let rate = |cores| -> Checked<f64> {
        let mut world = start(ClusterScenario::plain(), cores, 96, None)?;
        let before = messages(&world);
        world.run_for(Duration::from_secs(SECONDS))?;
        Ok((messages(&world) - before) as f64 / SECONDS as f64)
    };
    let [few, many] = [rate(4)?, rate(32)?];
    println!("messages a second: {few} with 4 cores, {many} with 32");
    assert!(few > 0.0 && many <= few * 31.0 / 3.0 * 1.1, "each core but core 0 adds the same");
    Ok(())
}

/// Sends one large record after the other.
struct BulkWriter {
    partition: i32,
    acknowledged_bytes: usize,
}

const BULK_BYTES: usize = 64 << 10;

impl Probe for BulkWriter {
    fn pause(&self) -> Duration {
        Duration::ZERO
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        Some(Call::new(NODE, None, append(TOPIC, self.partition, &vec![7; BULK_BYTES], true_wall(sight.time))))
    }

    fn on_outcome(&mut self, _: &Call, outcome: Outcome, _: &mut Sight<'_>) -> Checked<()> {
        assert!(matches!(outcome, Outcome::Served(_)), "{outcome:?}");
        self.acknowledged_bytes += BULK_BYTES;
        Ok(())
    }
}

/// The bytes that 8 cores take in a second, with two writers for each partition and one partition for each drive.
fn bytes_a_second(drives: usize) -> Checked<usize> {
    let mut scenario = lone();
    scenario.drives.insert(NODE, vec![100; drives]);
    scenario.disk.one_queue = Some(OneQueue { bytes_per_second: 8_000_000, trim: Duration::ZERO });
    let mut world = start(scenario, 8, drives as i32, Some(NODE))?;
    let writer = |number| BulkWriter { partition: number as i32 / 2, acknowledged_bytes: 0 };
    let writers = Vec::from_iter((0..2 * drives).map(|number| world.add_probe(writer(number))));
    let total = || writers.iter().map(|writer| writer.borrow().acknowledged_bytes).sum::<usize>();
    world.run_for(Duration::from_millis(500))?;
    let before = total();
    world.run_for(Duration::from_secs(1))?;
    Ok(total() - before)
}

#[test]
fn eight_drives_take_seven_times_the_bytes_of_one() -> Checked<()> {
    let (one, eight) = (bytes_a_second(1)?, bytes_a_second(8)?);
    println!("bytes a second on drives of 8 MB/s: {one} with one, {eight} with eight");
    assert!(one > 2_000_000 && eight >= 7 * one);
    Ok(())
}
