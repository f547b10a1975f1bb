//! Ordinary workloads that a namespace of 256 MiB must hold: rewritten keys, many partitions, and many segments.

use crate::common::{PATIENCE, Running};
use batch::BatchBuilder;
use harness::topics::prepare_topic;
use perf::client::{Connection, produce_request};
use perf::loads::numbered_topics::NumberedTopics;
use perf::loads::produce::{PRODUCE_VERSION, before_now, check_produced};
use perf::loads::rewritten_topic::RewrittenTopic;
use std::time::{Duration, Instant};

const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn the_cleaner_makes_room_for_keys_that_are_rewritten() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Running::start(&folder.path().join("data"), &["log.cleaner.backoff.ms=500"]).ready();
    let mut topic = RewrittenTopic::create(node.address(), 70_000_000, 8 << 20).expect("a topic");
    for round in 1..=4 {
        let is_written = topic.write_round(PATIENCE / 2).expect("the node answers");
        assert!(is_written, "in round {round}, the node has refused writes for {:?}", topic.longest_wait());
    }
    let reader = topic.reader().expect("a consumer");
    assert_eq!(topic.wrong_keys(reader).expect("the topic can be read"), 0);
}

#[test]
fn many_small_partitions_fit_into_four_times_their_bytes() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = Running::start(&folder.path().join("data"), &[]).ready();
    let mut topics = NumberedTopics::create(node.address(), 1000).expect("a topic");
    for batch_bytes in [1000, 20_000, 50_000] {
        topics.send_rounds(1, batch_bytes).expect("every partition takes a batch");
    }
    assert_eq!(topics.read(0..usize::MAX).expect("the batches can be read"), 71_000_000);
}

#[test]
fn a_roll_costs_the_same_in_a_log_with_many_segments() {
    const STEPS: u32 = 9;
    const SEGMENTS_OF_STEP: u32 = 500;
    /// The rolls of each step that are compared.
    const SAMPLES: u32 = 50;
    let folder = tempfile::tempdir().expect("a folder");
    let node = Running::start(&folder.path().join("data"), &["durability=\"cache\""]).ready();
    let mut long = RollingTopic::create(&node, "long", STEPS * SEGMENTS_OF_STEP);
    for step in 1..=STEPS {
        let mut short = RollingTopic::create(&node, &format!("short-{step}"), SAMPLES);
        for _ in SAMPLES..SEGMENTS_OF_STEP {
            long.roll();
        }
        // The logs take turns, and the quickest roll of each counts. So a busy machine favours neither.
        let mut in_long = Duration::MAX;
        let mut in_short = Duration::MAX;
        for _ in 0..SAMPLES {
            in_long = in_long.min(long.roll());
            in_short = in_short.min(short.roll());
        }
        assert!(
            in_long <= 3 * in_short + Duration::from_millis(1),
            "a roll takes {in_long:?} at {} segments, and {in_short:?} in a new log",
            step * SEGMENTS_OF_STEP
        );
    }
}

/// A topic with a `segment.ms` of one hour. Its records are two hours apart, so each begins a segment.
struct RollingTopic {
    connection: Connection,
    name: String,
    rolls_left: u32,
}

impl RollingTopic {
    fn create(node: &Running, name: &str, rolls: u32) -> RollingTopic {
        let settings = [("segment.ms", "3600000"), ("retention.ms", "-1")];
        prepare_topic(node.address(), name, 1, &settings).expect("a topic");
        RollingTopic { connection: node.client(), name: name.to_owned(), rolls_left: rolls }
    }

    /// Returns how long the produce request took.
    fn roll(&mut self) -> Duration {
        self.rolls_left -= 1;
        let time = before_now(2 * HOUR * self.rolls_left).expect("a clock past 1970");
        let batch = BatchBuilder::new().append(time, None, Some(b"v"), &[]).build();
        let request = produce_request(&self.name, 0, batch.into(), -1, PATIENCE);
        let began = Instant::now();
        let response = self.connection.call(PRODUCE_VERSION, &request).expect("answered");
        check_produced(&response).expect("the record is stored");
        began.elapsed()
    }
}
