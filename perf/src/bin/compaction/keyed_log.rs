//! The log that both brokers clean. It is built once, so that both get the same bytes.

use base::Random;
use batch::{BatchBuilder, Batches};
use harness::{NODE_PATIENCE, Result, succeeded};
use perf::client::{Connection, fetch_request, produce_request};
use perf::loads::produce::{PRODUCE_VERSION, before_now, check_produced};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;
use wire::messages::ProduceRequest;

/// The newest version that names topics.
const FETCH_VERSION: i16 = 12;
/// `batch.size` of Kafka's producer.
const BATCH_BYTES: usize = 16 << 10;
const KEY_BYTES: usize = 16;
/// Bytes of a small record beside its key and value, with its share of the batch's header.
const RECORD_OVERHEAD: usize = 9;
const REQUESTS_IN_FLIGHT: usize = 32;
const FETCH_BYTES: i32 = 4 << 20;
/// The age of the records. It exceeds the default of `segment.ms`, so a record of today begins a new segment.
const AGE: Duration = Duration::from_secs(8 * 24 * 3600);

/// What a partition holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogContents {
    pub records: u64,
    pub bytes: u64,
}

pub struct KeyedLog {
    /// A request for each batch. The last one has a single record, which ends up alone in the active segment.
    requests: Vec<ProduceRequest>,
    bytes: u64,
}

impl KeyedLog {
    /// Each key appears once, and the other records repeat random keys. The order is random.
    pub fn new(bytes: u64, records: u32, keys: u32) -> Result<KeyedLog> {
        let value_bytes = ((bytes / u64::from(records)) as usize).checked_sub(KEY_BYTES + RECORD_OVERHEAD);
        let value_bytes = value_bytes.ok_or("so many records do not fit: raise --mib, or lower --records")?;
        let mut random = Random::from_seed(18);
        let mut order: Vec<u32> = (0..keys).collect();
        order.extend((keys..records).map(|_| random.below(keys.into()) as u32));
        for at in 1..order.len() {
            order.swap(at, random.below(at as u64 + 1) as usize);
        }
        let mut log = KeyedLog { requests: Vec::new(), bytes: 0 };
        let (mut builder, mut value, old) = (BatchBuilder::new(), vec![0; value_bytes], before_now(AGE)?);
        for keys in order.chunks((BATCH_BYTES / (KEY_BYTES + RECORD_OVERHEAD + value_bytes)).max(1)) {
            random.fill(&mut value);
            for key in keys {
                builder.append(old, Some(format!("key-{key:012}").as_bytes()), Some(&value), &[]);
            }
            log.push(&mut builder);
        }
        log.push(builder.append(before_now(Duration::ZERO)?, Some(b"last"), Some(&value), &[]));
        Ok(log)
    }

    fn push(&mut self, builder: &mut BatchBuilder) {
        self.bytes += builder.size() as u64;
        self.requests.push(produce_request("", 0, builder.build().into(), -1, NODE_PATIENCE));
        builder.clear();
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Appends the log to partition 0 of the topic.
    pub fn send(&self, broker: SocketAddr, topic: &str) -> Result<()> {
        let mut connection = Connection::open(broker, NODE_PATIENCE)?;
        let mut in_flight = VecDeque::new();
        for (number, request) in self.requests.iter().enumerate() {
            let mut request = request.clone();
            request.topic_data[0].name = topic.into();
            in_flight.push_back(connection.send(PRODUCE_VERSION, &request)?);
            let allowed = if number + 1 == self.requests.len() { 0 } else { REQUESTS_IN_FLIGHT };
            for correlation in in_flight.drain(..in_flight.len().saturating_sub(allowed)) {
                check_produced(&connection.receive::<ProduceRequest>(PRODUCE_VERSION, correlation)?)?;
            }
        }
        Ok(())
    }
}

/// Reads a whole partition as a consumer does.
pub fn read_partition(broker: SocketAddr, topic: &str, partition: i32) -> Result<LogContents> {
    let mut connection = Connection::open(broker, NODE_PATIENCE)?;
    let (mut contents, mut offset) = (LogContents::default(), 0);
    loop {
        let request = fetch_request(topic, partition, offset, FETCH_BYTES, Duration::ZERO);
        let response = connection.call(FETCH_VERSION, &request)?;
        let found = response.responses.first().and_then(|topic| topic.partitions.first());
        let found = found.ok_or("Fetch answered without the partition")?;
        succeeded("Fetch", Some(found.error_code))?;
        let from = offset;
        for view in Batches::new(found.records.as_deref().unwrap_or_default()) {
            let view = view?;
            view.check()?;
            contents.records += u64::try_from(view.records_count())?;
            contents.bytes += view.size() as u64;
            offset = view.next_offset().0;
        }
        if offset >= found.high_watermark {
            return Ok(contents);
        } else if offset == from {
            return Err(format!("a fetch of {topic} at offset {offset} returned no batch").into());
        }
    }
}
