//! Which records a fetch of several partitions gets (KIP-74), on one core and on four.

use crate::common::*;
use base::Random;
use std::time::Instant;
use tempfile::TempDir;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{FetchRequest, FetchResponse};

const CORES: [&str; 2] = ["cores=1", "cores=4"];
const MIB: i32 = 1 << 20;

struct Node {
    dataplane: Dataplane,
    plane: ControlPlane,
    client: Client,
    /// The batches of each partition, as they are stored. Each has one record.
    logs: Vec<Vec<Vec<u8>>>,
    directory: TempDir,
}

impl Node {
    /// A node whose partitions hold batches with values of these sizes.
    fn filled(ephemeral: bool, set: &[&str], sizes: &[Vec<usize>]) -> Node {
        let directory = TempDir::new().unwrap();
        let dataplane = start(directory.path(), ephemeral, set);
        let mut plane = ControlPlane::connect(directory.path());
        plane.state_with(10, 0, sizes.len() as i32, &[("retention.ms", "-1")], &[]);
        let mut client = Client::connect(&dataplane);
        client.wait_until_served(0);
        let mut logs = vec![Vec::new(); sizes.len()];
        for offset in 0..sizes.iter().map(Vec::len).max().unwrap() {
            let mut batches = Vec::new();
            for (partition, sizes) in sizes.iter().enumerate().filter(|(_, sizes)| offset < sizes.len()) {
                let batch = records(&[&format!("{partition:5}{offset:5}").repeat(sizes[offset] / 10)]);
                let mut stored = batch.to_vec();
                batch::stamp_offset(&mut stored, base::Offset(offset as i64), base::LeaderEpoch(0));
                logs[partition].push(stored);
                batches.push((partition as i32, batch));
            }
            let answers = client.ask(9, &produce_to_each(batches)).responses.remove(0).partition_responses;
            assert!(answers.iter().all(|answer| answer.base_offset == offset as i64), "{answers:?}");
        }
        Node { dataplane, plane, client, logs, directory }
    }

    /// After a restart, neither records nor indexes are in memory.
    fn restarted(self, set: &[&str]) -> Node {
        let Node { dataplane, plane, logs, directory, .. } = self;
        plane.stop(dataplane);
        let dataplane = start(directory.path(), false, set);
        let mut plane = ControlPlane::connect(directory.path());
        plane.state_with(20, 1, logs.len() as i32, &[("retention.ms", "-1")], &[]);
        let mut client = Client::connect(&dataplane);
        client.wait_until_served(0);
        Node { dataplane, plane, client, logs, directory }
    }

    /// The records of each partition in the response. No request of these tests has a reason to wait.
    fn fetch(&mut self, request: &FetchRequest) -> Vec<Vec<u8>> {
        let began = Instant::now();
        let response = self.client.ask(12, request);
        assert!(began.elapsed() < DEADLINE / 2, "the fetch has waited");
        records_of(&response)
    }

    /// What Kafka answers: each partition in turn gets bytes up to its limit and to what is left of the response's. A
    /// first batch that does not fit is left out, unless it is the first of the response.
    fn kafkas_answer(&self, request: &FetchRequest) -> Vec<Vec<u8>> {
        let mut taken = 0;
        let answer = |asked: &FetchPartition| {
            let batches = &self.logs[asked.partition as usize][asked.fetch_offset as usize..];
            let first_batch = batches.first().map_or(0, Vec::len);
            let limit = (asked.partition_max_bytes as usize).min((request.max_bytes as usize).saturating_sub(taken));
            let mut bytes = if taken == 0 || first_batch <= limit { batches.concat() } else { Vec::new() };
            bytes.truncate(limit.max(first_batch));
            taken += bytes.len();
            bytes
        };
        request.topics[0].partitions.iter().map(answer).collect()
    }

    fn assert_answers_as_kafka(&mut self, request: &FetchRequest) {
        let (ours, kafkas) = (self.fetch(request), self.kafkas_answer(request));
        assert_eq!(lengths(&ours), lengths(&kafkas), "{request:?}");
        assert!(ours == kafkas, "the bytes differ: {request:?}");
    }

    /// With a consumer's usual minimum, a response may have fewer bytes than Kafka's. It keeps to the same rules.
    fn assert_keeps_limits(&mut self, request: FetchRequest) {
        let request = FetchRequest { min_bytes: 1, ..request };
        let mut taken = 0;
        for (asked, records) in request.topics[0].partitions.iter().zip(self.fetch(&request)) {
            let batches = &self.logs[asked.partition as usize][asked.fetch_offset as usize..];
            assert!(batches.concat().starts_with(&records), "the bytes differ: {request:?}");
            let first_batch = batches.first().map_or(0, Vec::len);
            let left = (request.max_bytes as usize).saturating_sub(taken);
            let limit = left.min(asked.partition_max_bytes as usize);
            let most = if taken == 0 { limit.max(first_batch) } else { limit };
            assert!(records.len() <= most, "{asked:?} of {request:?}");
            let may_be_empty = taken > 0 && (first_batch > limit || left < 64 << 10);
            assert!(records.len() >= first_batch || (records.is_empty() && may_be_empty), "{asked:?} of {request:?}");
            taken += records.len();
        }
    }

    fn stop(self) {
        self.plane.stop(self.dataplane);
    }
}

fn records_of(response: &FetchResponse) -> Vec<Vec<u8>> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let checked = partitions.inspect(|partition| assert_eq!(partition.error_code, 0));
    checked.map(|partition| partition.records.as_deref().unwrap().to_vec()).collect()
}

fn lengths(records: &[Vec<u8>]) -> Vec<usize> {
    records.iter().map(Vec::len).collect()
}

/// A fetch of the first partitions from their start, with a consumer's limit for the response.
fn behind(partitions: i32, partition_max_bytes: i32, min_bytes: i32) -> FetchRequest {
    let partition = |partition| FetchPartition { partition, partition_max_bytes, ..Default::default() };
    let partitions = (0..partitions).map(partition).collect();
    let topics = vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
    let max_wait_ms = DEADLINE.as_millis() as i32;
    FetchRequest { max_wait_ms, min_bytes, max_bytes: 50 * MIB, topics, ..Default::default() }
}

#[test]
fn a_consumer_that_is_behind_gets_all_its_partitions() {
    for cores in CORES {
        let mut node = Node::filled(true, &[cores], &vec![vec![500_000; 3]; 8]);
        let two_batches = 2 * node.logs[0][0].len();
        for isolation_level in [0, 1] {
            node.assert_answers_as_kafka(&FetchRequest { isolation_level, ..behind(8, MIB, 4_000_000) });
            assert_eq!(lengths(&node.fetch(&FetchRequest { isolation_level, ..behind(8, MIB, 1) })), [two_batches; 8]);
        }
        // Whole batches alone would stay below this minimum.
        node.assert_answers_as_kafka(&behind(8, MIB, 8 * MIB));

        let begun = node.client.ask(12, &FetchRequest { session_epoch: 0, ..behind(8, MIB, 1) });
        assert_ne!(begun.session_id, 0);
        let session_id = begun.session_id;
        let next = FetchRequest { session_id, session_epoch: 1, topics: Vec::new(), ..behind(0, 0, 4_000_000) };
        assert_eq!(lengths(&node.fetch(&next)), [MIB as usize; 8]);
        node.stop();
    }
}

#[test]
fn only_the_first_partition_with_records_exceeds_its_limit() {
    for cores in CORES {
        let sizes = [vec![], vec![5000], vec![5000], vec![5000], vec![100], vec![5000], vec![100], vec![5000]];
        let mut node = Node::filled(true, &[cores], &sizes);
        let has_records: Vec<bool> = node.fetch(&behind(8, 1000, 1)).iter().map(|bytes| !bytes.is_empty()).collect();
        assert_eq!(has_records, [false, true, false, false, true, false, true, false], "{cores}");
        node.stop();
    }
}

#[test]
fn hundreds_of_partitions_all_get_their_records() {
    for cores in CORES {
        let mut node = Node::filled(true, &[cores], &vec![vec![3000]; 300]);
        node.assert_answers_as_kafka(&behind(300, MIB, 1));
        node.assert_answers_as_kafka(&FetchRequest { max_bytes: 500_000, ..behind(300, MIB, 1) });
        node.stop();
    }
}

/// A request whose minimum is its maximum gets exactly Kafka's bytes.
fn random_request(random: &mut Random, partitions: i32, batches: u64) -> FetchRequest {
    let limit = |random: &mut Random| [0, 5000, 30_000, 150_000, 400_000, MIB][random.below(6) as usize];
    let max_bytes = 1 + 3 * limit(random);
    let mut request = FetchRequest { max_bytes, max_wait_ms: 0, ..behind(partitions, 0, max_bytes) };
    let asked = &mut request.topics[0].partitions;
    asked.rotate_left(random.below(partitions as u64) as usize);
    for partition in asked {
        partition.fetch_offset = random.below(batches + 1) as i64;
        partition.partition_max_bytes = limit(random);
    }
    request
}

#[test]
fn random_limits_give_kafkas_bytes_from_memory_and_from_the_device() {
    for cores in CORES {
        let mut random = Random::from_seed(74);
        let mut size = || [9000, 9000, 20_000, 70_000, 250_000][random.below(5) as usize];
        let sizes: Vec<Vec<usize>> = (0..9).map(|_| (0..12).map(|_| size()).collect()).collect();
        let set = [cores, "size=\"512MiB\"", "durability=\"cache\""];
        let mut node = Node::filled(false, &set, &sizes);
        (0..20).for_each(|_| node.assert_answers_as_kafka(&random_request(&mut random, 9, 12)));
        (0..20).for_each(|_| node.assert_keeps_limits(random_request(&mut random, 9, 12)));
        let mut node = node.restarted(&set);
        node.assert_answers_as_kafka(&behind(9, 2 * MIB, 5 * MIB));
        (0..20).for_each(|_| node.assert_answers_as_kafka(&random_request(&mut random, 9, 12)));
        (0..20).for_each(|_| node.assert_keeps_limits(random_request(&mut random, 9, 12)));
        node.stop();
    }
}
