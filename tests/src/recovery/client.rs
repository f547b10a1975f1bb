//! A client that waits for a node. It sends requests until a produce with acks=all and a fetch have succeeded on
//! every partition.

use crate::Result;
use crate::crash::value::value_of;
use base::Offset;
use batch::{BatchView, Batches, Records};
use bytes::Bytes;
use harness::produce::one_record;
use harness::{NODE_PATIENCE, produce};
use perf::client::{CallError, Connection};
use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use wire::ErrorCode;
use wire::messages::FetchRequest;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};

pub const PRODUCE_VERSION: i16 = 11;
const FETCH_VERSION: i16 = 12;
/// Longer than Apache Kafka needs on a busy machine.
const PATIENCE: Duration = Duration::from_secs(180);
/// Pause between two attempts. It is short compared with the measured times.
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(1);
/// Partitions in one request.
const TOGETHER: usize = 250;
const FETCH_BYTES: i32 = 16 << 20;

/// Times from the given start until each kind of request had succeeded on all partitions.
#[derive(Clone, Copy, Debug, Default)]
pub struct Served {
    pub first_connected: Duration,
    pub first_produced: Duration,
    pub all_produced: Duration,
    pub all_fetched: Duration,
}

/// A record that was written before the node was killed.
#[derive(Clone, Copy, Debug)]
pub struct KnownRecord {
    pub partition: i32,
    pub offset: i64,
}

pub struct ReadinessCheck<'a> {
    pub address: SocketAddr,
    pub topic: &'a str,
    /// The last acknowledged record of each partition. Fetches start there.
    pub known: &'a [KnownRecord],
    pub beginning: Instant,
    /// The number of the round, which is written into the new records.
    pub round: u64,
}

impl ReadinessCheck<'_> {
    /// Sends requests until every partition has answered.
    pub fn serve(&self) -> Result<Served> {
        let mut served = Served::default();
        let mut produced: Vec<Option<i64>> = vec![None; self.known.len()];
        let mut fetched = vec![false; self.known.len()];
        while !fetched.iter().all(|done| *done) {
            if self.beginning.elapsed() > PATIENCE {
                let missing = fetched.iter().filter(|done| !**done).count();
                return Err(format!("{missing} partitions are not served after {PATIENCE:?}").into());
            }
            match self.connection(&mut served, &mut produced, &mut fetched) {
                Ok(()) => {}
                Err(ReadinessError::Call(CallError::Malformed(what))) => return Err(what.into()),
                Err(ReadinessError::Wrong(what)) => return Err(what.into()),
                Err(ReadinessError::Call(_) | ReadinessError::NotYet) => std::thread::sleep(BETWEEN_ATTEMPTS),
            }
        }
        Ok(served)
    }

    fn connection(
        &self,
        served: &mut Served,
        produced: &mut [Option<i64>],
        fetched: &mut [bool],
    ) -> std::result::Result<(), ReadinessError> {
        let mut connection = Connection::open(self.address, PATIENCE)?;
        note(&mut served.first_connected, self.beginning);
        loop {
            let missing: Vec<usize> = (0..produced.len()).filter(|index| produced[*index].is_none()).collect();
            if missing.is_empty() {
                break;
            }
            let before = missing.len();
            self.produce(&mut connection, &missing, produced)?;
            let left = produced.iter().filter(|offset| offset.is_none()).count();
            if left < before {
                note(&mut served.first_produced, self.beginning);
            }
            if left == before {
                return Err(ReadinessError::NotYet);
            }
        }
        note(&mut served.all_produced, self.beginning);
        while fetched.iter().any(|done| !done) {
            let missing: Vec<usize> = (0..fetched.len()).filter(|index| !fetched[*index]).collect();
            self.fetch(&mut connection, &missing, produced, fetched)?;
        }
        note(&mut served.all_fetched, self.beginning);
        Ok(())
    }

    fn produce(
        &self,
        connection: &mut Connection,
        missing: &[usize],
        produced: &mut [Option<i64>],
    ) -> std::result::Result<(), ReadinessError> {
        for group in missing.chunks(TOGETHER) {
            let data = group.iter().map(|index| {
                let partition = self.known[*index].partition;
                (partition, small_batch(partition, self.round))
            });
            let answer = connection.call(PRODUCE_VERSION, &produce::request(self.topic, data, NODE_PATIENCE))?;
            for told in answer.responses.iter().flat_map(|topic| &topic.partition_responses) {
                let index = group.iter().find(|index| self.known[**index].partition == told.index);
                let index = *index.ok_or_else(|| ReadinessError::Wrong("an answer to nothing".into()))?;
                if accepted(told.index, told.error_code)? {
                    produced[index] = Some(told.base_offset);
                }
            }
        }
        Ok(())
    }

    fn fetch(
        &self,
        connection: &mut Connection,
        missing: &[usize],
        produced: &[Option<i64>],
        fetched: &mut [bool],
    ) -> std::result::Result<(), ReadinessError> {
        let mut progress = false;
        for group in missing.chunks(TOGETHER) {
            let partitions = group.iter().map(|index| FetchPartition {
                partition: self.known[*index].partition,
                fetch_offset: self.known[*index].offset,
                partition_max_bytes: 64 << 10,
                ..Default::default()
            });
            let topic = FetchTopic { topic: self.topic.into(), partitions: partitions.collect(), ..Default::default() };
            let request = FetchRequest {
                max_wait_ms: 100,
                min_bytes: 1,
                max_bytes: FETCH_BYTES,
                topics: vec![topic],
                ..Default::default()
            };
            let answer = connection.call(FETCH_VERSION, &request)?;
            for told in answer.responses.iter().flat_map(|topic| &topic.partitions) {
                let index = group.iter().find(|index| self.known[**index].partition == told.partition_index);
                let index = *index.ok_or_else(|| ReadinessError::Wrong("an answer to nothing".into()))?;
                let bytes = told.records.as_deref().unwrap_or_default();
                if accepted(told.partition_index, told.error_code)? && !bytes.is_empty() {
                    let wanted = produced[index].expect("all were produced before");
                    check_records(bytes, &self.known[index], wanted).map_err(ReadinessError::Wrong)?;
                    (fetched[index], progress) = (true, true);
                }
            }
        }
        if progress { Ok(()) } else { Err(ReadinessError::NotYet) }
    }
}

enum ReadinessError {
    Call(CallError),
    Wrong(String),
    NotYet,
}

impl From<CallError> for ReadinessError {
    fn from(error: CallError) -> ReadinessError {
        ReadinessError::Call(error)
    }
}

fn note(place: &mut Duration, beginning: Instant) {
    if place.is_zero() {
        *place = beginning.elapsed();
    }
}

/// Returns whether the partition accepted the request. Returns false for errors that clients retry, such as an
/// unknown partition, and an error for others.
fn accepted(partition: i32, code: i16) -> std::result::Result<bool, ReadinessError> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => Ok(true),
        Some(error) if error.is_retriable() => Ok(false),
        _ => Err(ReadinessError::Wrong(format!("partition {partition} answers {code}"))),
    }
}

/// Checks that the old record is at its offset, and that the new record is at the acknowledged offset if the response
/// contains it.
fn check_records(bytes: &[u8], known: &KnownRecord, produced: i64) -> std::result::Result<(), String> {
    let mut seen = false;
    for batch in Batches::new(bytes) {
        let view = batch.and_then(|batch| BatchView::parse_whole(batch.bytes()));
        let view = view.map_err(|error| format!("partition {}: {error}", known.partition))?;
        for record in Records::new(view.body(), view.records_count()) {
            let record = record.map_err(|error| error.to_string())?;
            let Offset(offset) = view.header().offset_at(record.offset_delta);
            let value = record.value.unwrap_or_default();
            let own = value.get(..4) == Some(&known.partition.to_be_bytes());
            seen |= offset == known.offset && own;
            if (offset == known.offset || offset == produced) && !own {
                return Err(format!("partition {}: offset {offset} holds another record", known.partition));
            }
        }
    }
    if seen { Ok(()) } else { Err(format!("partition {}: offset {} is not there", known.partition, known.offset)) }
}

pub fn small_batch(partition: i32, number: u64) -> Bytes {
    one_record(&value_of(partition, number)).into()
}

/// The wall clock in milliseconds.
pub fn wall() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64
}
