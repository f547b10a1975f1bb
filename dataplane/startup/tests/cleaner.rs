//! The log cleaner in a whole data plane with two cores: its schedule, its limits and its metrics.

use crate::common::*;
use base::WallMillis;
use batch::BatchBuilder;
use counters::Counter;
use std::sync::Arc;
use std::time::Instant;
use tempfile::TempDir;

const PARTITIONS: i32 = 4;
const RATE: &str = "log.cleaner.io.max.bytes.per.second";
/// Each log has so many records of one key in its first segment, and one record in the active segment.
const DUPLICATES: i64 = 10;
const VALUE_BYTES: usize = 10_000;

struct CleaningNode {
    dataplane: Dataplane,
    plane: ControlPlane,
    words: counters::Words,
    /// The metadata offset of the last change.
    offset: i64,
    _directory: TempDir,
}

impl CleaningNode {
    /// Starts a node with full logs that are not compacted yet.
    fn start(set: &[&str]) -> CleaningNode {
        let directory = TempDir::new().unwrap();
        let usual = ["cores=2", "size=\"64MiB\"", "durability=\"cache\"", "log.cleaner.backoff.ms=0"];
        let dataplane = start(directory.path(), false, &[&usual, set].concat());
        let plane = ControlPlane::connect(directory.path());
        let words = Arc::new(arena::SharedPages::open(&directory.path().join("counters")).unwrap());
        let mut node = CleaningNode { dataplane, plane, words, offset: 0, _directory: directory };
        node.configure("", &[]);
        let mut client = Client::connect(&node.dataplane);
        for partition in 0..PARTITIONS {
            for offset in 0..=DUPLICATES {
                let time = WallMillis(1_700_000_000_000 + offset / DUPLICATES * 2000);
                let batch = BatchBuilder::new().append(time, Some(b"key"), Some(&[b'v'; VALUE_BYTES]), &[]).build();
                assert_eq!(client.produce(partition, batch.into()).base_offset, offset);
            }
        }
        node
    }

    /// Sets the cleanup policy of the topic, and the dynamic settings of the cluster.
    fn configure(&mut self, policy: &str, cluster: &[(&str, &str)]) {
        self.offset += 1;
        let topic = [("cleanup.policy", policy), ("segment.ms", "1000"), ("max.message.bytes", "4000000")];
        self.plane.state_with(self.offset, 0, PARTITIONS, &topic, cluster);
    }

    fn sum(&self, counter: Counter) -> u64 {
        counters::readings(&self.words).iter().map(|core| core.get(counter)).sum()
    }

    fn wait_until(&self, what: &str, holds: impl Fn(&CleaningNode) -> bool) {
        let began = Instant::now();
        while !holds(self) {
            assert!(began.elapsed() < DEADLINE, "waited in vain for {what}");
            std::thread::park_timeout(std::time::Duration::from_millis(1));
        }
    }

    fn wait_for_surveys(&self, count: usize) {
        for _ in 0..count {
            let before = self.sum(Counter::CleanerLastRun);
            self.wait_until("a survey", |node| node.sum(Counter::CleanerLastRun) != before);
        }
    }

    fn wait_until_all_is_clean(&self) {
        self.wait_until("all passes", |node| node.sum(Counter::CleanerPasses) == PARTITIONS as u64);
    }

    fn stop(self) {
        self.plane.stop(self.dataplane);
    }
}

#[test]
fn each_dirty_log_is_cleaned_once_and_then_the_cleaner_only_looks_for_work() {
    let mut node = CleaningNode::start(&[]);
    node.configure("compact", &[]);
    node.wait_until_all_is_clean();
    let mut client = Client::connect(&node.dataplane);
    for partition in 0..PARTITIONS {
        assert_eq!(values(&client.fetch(partition, 0, 0))[0].0, DUPLICATES - 1);
    }
    let removed = PARTITIONS as u64 * (DUPLICATES as u64 - 1);
    assert_eq!(node.sum(Counter::CleanerRemovedRecords), removed);
    assert_eq!(node.sum(Counter::CleanerRemovedBytes) / VALUE_BYTES as u64, removed);

    node.wait_for_surveys(2);
    let (began, jobs) = (Instant::now(), node.sum(Counter::OffloadJobs));
    node.wait_for_surveys(20);
    assert!(began.elapsed().as_millis() >= 150, "a backoff of 0 leaves a pause");
    assert_eq!(node.sum(Counter::CleanerPasses), PARTITIONS as u64);
    assert!(node.sum(Counter::OffloadJobs) <= jobs + 1, "only the save of the changed view may need a job");
    for gauge in [Counter::CleanerMaxDirtyPercent, Counter::CleanerRunningPasses, Counter::CleanerFailedPasses] {
        assert_eq!(node.sum(gauge), 0, "{gauge:?}");
    }
    node.stop();
}

#[test]
fn the_number_of_passes_and_their_rate_change_while_the_node_runs() {
    // At one byte per second, no pass ends.
    let mut node = CleaningNode::start(&[&format!("{RATE}=1"), "log.cleaner.dedupe.buffer.size=4194304"]);
    let running = |node: &CleaningNode| node.sum(Counter::CleanerRunningPasses);
    node.configure("compact", &[]);
    node.wait_until("a pass", |node| running(node) > 0);
    node.wait_for_surveys(5);
    assert_eq!((running(&node), node.sum(Counter::CleanerMaxDirtyPercent)), (1, 2 * 100));
    let more = [("log.cleaner.threads", "2"), ("log.cleaner.dedupe.buffer.size", "8388608")];
    node.configure("compact", &more);
    node.wait_until("a pass on each core", |node| running(node) == 2);
    node.configure("", &more);
    node.wait_until("the end of both passes", |node| node.sum(Counter::CleanerInterruptedPasses) == 2);
    node.configure("compact", &more);
    node.wait_until("new passes", |node| running(node) == 2);
    assert_eq!(node.sum(Counter::CleanerPasses), 0);
    node.configure("compact", &[more[0], more[1], (RATE, "1e9")]);
    node.wait_until_all_is_clean();
    node.stop();
}

#[test]
fn a_node_stops_while_a_pass_waits_for_its_bytes() {
    let mut node = CleaningNode::start(&[&format!("{RATE}=0")]);
    node.configure("compact", &[]);
    node.wait_until("a pass", |node| node.sum(Counter::CleanerRunningPasses) > 0);
    node.stop();
}

#[test]
fn short_passes_on_two_cores_stay_within_the_rate_together() {
    const BYTES_PER_SECOND: f64 = 1e6;
    let rate = format!("{RATE}={BYTES_PER_SECOND}");
    let mut node = CleaningNode::start(&[&rate, "log.cleaner.threads=2"]);
    let began = Instant::now();
    node.configure("compact", &[]);
    node.wait_until_all_is_clean();
    let (took, bytes) = (began.elapsed().as_secs_f64(), node.sum(Counter::CleanerIoBytes));
    assert!(bytes > PARTITIONS as u64 * DUPLICATES as u64 * VALUE_BYTES as u64, "each log was read");
    assert!(bytes as f64 <= BYTES_PER_SECOND * took, "{bytes} bytes in {took} s");
    node.stop();
}

#[test]
fn a_log_that_becomes_compacted_without_room_for_a_step_is_uncleanable_and_keeps_its_records() {
    const LARGE: usize = 3_000_000;
    let mut node = CleaningNode::start(&[]);
    let (mut client, mut number) = (Client::connect(&node.dataplane), 0_i64);
    // The small batches take what the large ones have left. No reserve has room for a large one.
    for value in [vec![b'v'; LARGE], vec![b'v'; VALUE_BYTES]] {
        loop {
            number += 1;
            let time = WallMillis(1_700_000_000_000 + 2000 * (number + 1));
            let batch = BatchBuilder::new().append(time, Some(&number.to_be_bytes()), Some(&value), &[]).build();
            if client.produce(0, batch.into()).error_code != 0 {
                break;
            }
        }
    }
    let began = Instant::now();
    node.configure("compact", &[]);
    node.wait_until("the log to be uncleanable", |node| node.sum(Counter::CleanerUncleanableBytes) > LARGE as u64);
    node.wait_for_surveys(10);
    let failed = node.sum(Counter::CleanerFailedPasses);
    let failed_max = PARTITIONS as u64 * (1 + began.elapsed().as_secs());
    assert!((1..=failed_max).contains(&failed), "{failed} passes have failed, and a log may get one in a second");
    assert!(node.sum(Counter::CleanerUncleanablePartitions) > 0);
    assert_eq!(values(&client.fetch(0, DUPLICATES + 1, 0))[0].0, DUPLICATES + 1);
    node.stop();
}
