//! A tiered topic that is written, copied, deleted locally and read, one step after the other.

use crate::setup::Setup;
use batch::BatchBuilder;
use harness::topics::{change_setting, offsets_request, prepare_topic};
use harness::usage::bytes_read;
use harness::{BrokerProcess, NODE_PATIENCE, Result, wait};
use perf::client::{Connection, produce_request};
use perf::cpu_time::CpuSample;
use perf::loads::produce::{PRODUCE_VERSION, before_now, check_produced};
use perf::perf_report::PerfReport;
use std::net::SocketAddr;
use std::time::Duration;

pub const PATIENCE: Duration = Duration::from_secs(300);
const RECORD_BYTES: u64 = 1024;
/// Timestamps of ListOffsets, and the first version that has both.
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const LIST_OFFSETS_VERSION: i16 = 9;
/// A record that is so much younger than its segment begins a new one.
const SEGMENT_MS: i64 = 1_800_000;
const DOWNLOADED: &str = "pollux_tier_download_bytes_total";

pub struct Backlog {
    broker: SocketAddr,
    pub topic: String,
    pub partitions: i32,
    /// In the rolled segments. Each partition has one more record, in its active segment.
    records: u64,
}

/// One copy or one read of a backlog.
#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    pub mb_per_second: f64,
    /// Of all processes of the broker.
    pub cpu_ms_per_mb: f64,
}

impl Backlog {
    /// Writes a topic that is not copied yet.
    pub fn write(broker: SocketAddr, topic: String, setup: &Setup) -> Result<Backlog> {
        let partitions = setup.partitions.get().into();
        let segment_bytes = (u64::from(setup.segment_mib.get()) << 20).to_string();
        let configs = [
            ("remote.storage.enable", "true"),
            ("remote.log.copy.disable", "true"),
            ("segment.bytes", &segment_bytes),
            ("segment.ms", &SEGMENT_MS.to_string()),
        ];
        prepare_topic(broker, &topic, partitions, &configs)?;
        let records = (u64::from(setup.mib.get()) << 20) / RECORD_BYTES;
        let sizes = format!("--record-size {RECORD_BYTES} --command-property batch.size={}", setup.batch_bytes);
        let words = format!("produce --num-records {records} {sizes}");
        PerfReport::of_run(broker, &topic, &words.split(' ').collect::<Vec<_>>())?;
        let backlog = Backlog { broker, topic, partitions, records };
        backlog.roll()?;
        Ok(backlog)
    }

    fn roll(&self) -> Result<()> {
        let mut time = before_now(Duration::ZERO)?;
        time.0 += SEGMENT_MS + 1;
        let mut batch = BatchBuilder::new();
        batch.append(time, None, None, &[]);
        let mut connection = Connection::open(self.broker, NODE_PATIENCE)?;
        (0..self.partitions).try_for_each(|partition| {
            let request = produce_request(&self.topic, partition, batch.build().into(), -1, NODE_PATIENCE);
            check_produced(&connection.call(PRODUCE_VERSION, &request)?)
        })
    }

    /// The bytes of the values.
    pub fn bytes(&self) -> u64 {
        self.records * RECORD_BYTES
    }

    pub fn megabytes(&self) -> f64 {
        self.bytes() as f64 / 1e6
    }

    pub fn transfer(&self, seconds: f64, cpu: Duration) -> Transfer {
        Transfer {
            mb_per_second: self.megabytes() / seconds,
            cpu_ms_per_mb: cpu.as_secs_f64() * 1e3 / self.megabytes(),
        }
    }

    pub fn begin_copy(&self) -> Result<()> {
        change_setting(self.broker, &self.topic, "remote.log.copy.disable", "false")
    }

    pub fn wait_for_copy(&self) -> Result<()> {
        self.wait_for_sum("the copies", LATEST_TIERED, self.records as i64 - i64::from(self.partitions))
    }

    /// Only a tier process that is ready answers a search by time. For this time, it downloads nothing and finds -1.
    pub fn wait_for_tier_process(&self) -> Result<()> {
        self.wait_for_sum("the tier process", i64::MAX, -i64::from(self.partitions))
    }

    pub fn delete_locally(&self) -> Result<()> {
        change_setting(self.broker, &self.topic, "local.retention.bytes", "1")?;
        self.wait_for_sum("local retention", EARLIEST_LOCAL, self.records as i64)
    }

    /// Waits until the offsets of all partitions for this timestamp have this sum.
    fn wait_for_sum(&self, what: &str, timestamp: i64, sum: i64) -> Result<()> {
        let mut connection = Connection::open(self.broker, NODE_PATIENCE)?;
        let request = offsets_request(&self.topic, self.partitions, timestamp);
        wait::until(what, PATIENCE, || {
            let topics = connection.call(LIST_OFFSETS_VERSION, &request)?.topics;
            let offsets = topics.iter().flat_map(|topic| &topic.partitions).map(|answer| answer.offset);
            Ok((offsets.sum::<i64>() == sum).then_some(()))
        })
    }

    /// Reads all records with one consumer. Fails unless the broker gets as many bytes from its store.
    pub fn consume(&self, node: &dyn BrokerProcess) -> Result<Transfer> {
        let before = bytes_from_store(node)?;
        let cpu = CpuSample::take(&node.pids()?)?;
        let seconds = PerfReport::of_run(self.broker, &self.topic, &["consume"])?.seconds()?;
        let transfer = self.transfer(seconds, cpu.spent_since()?);
        wait::until("the broker to count each byte as read from its store", NODE_PATIENCE, || {
            Ok((bytes_from_store(node)? - before >= self.bytes()).then_some(transfer))
        })
    }
}

/// For Kafka, these are the bytes that its system calls have read.
fn bytes_from_store(node: &dyn BrokerProcess) -> Result<u64> {
    if node.name() == "pollux" { Ok(node.metric(DOWNLOADED)? as u64) } else { Ok(bytes_read(&node.pids()?)?) }
}
