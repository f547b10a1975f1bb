//! Fills many partitions quickly with numbered batches, and checks that a broker returns each one that it acknowledged.

use super::produce::{PRODUCE_VERSION, before_now, is_stored};
use crate::client::Connection;
use base::{Random, SortedMap, SortedSet, WallMillis};
use batch::{BatchBuilder, BatchView, Batches};
use harness::produce::{request_for_topics, topic_data};
use harness::topics::{LIST_OFFSETS_VERSION, TOPIC_PARTITIONS_MAX, end_offsets, prepare_topic};
use harness::{NODE_PATIENCE, Result, succeeded};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;
use wire::KafkaString;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{FetchRequest, ProduceRequest};

const TOPIC_PREFIX: &str = "numbered-";
/// The default of `max.request.size` of Kafka's producer.
const REQUEST_BYTES: usize = 1 << 20;
const REQUESTS_IN_FLIGHT: usize = 32;
const BYTES_IN_FLIGHT: usize = 8 << 20;
/// The newest version that names topics.
const FETCH_VERSION: i16 = 12;
/// The defaults of `fetch.max.bytes` and `max.partition.fetch.bytes` of Kafka's consumer.
const FETCH_BYTES: i32 = 50 << 20;
const PARTITION_FETCH_BYTES: usize = 1 << 20;
const FETCH_PARTITIONS_MAX: usize = 100;
/// A batch has room for its header, and for a record with its number.
const BATCH_BYTES_MIN: usize = 100;

/// A batch that was sent. It has one record, whose value begins with the number.
#[derive(Clone, Copy)]
struct SentBatch {
    number: u32,
    bytes: u32,
}

/// A request without a response yet.
struct SentRequest {
    correlation: i32,
    /// By partition.
    batches: SortedMap<usize, SentBatch>,
    bytes: usize,
}

/// Partitions are counted from 0 through all topics.
pub struct NumberedTopics {
    broker: SocketAddr,
    /// The acknowledged batches of each partition, by offset.
    logs: Vec<Vec<SentBatch>>,
    next_number: u32,
    acknowledged_bytes: u64,
    bytes_at_first_refusal: Option<u64>,
}

impl NumberedTopics {
    /// Creates topics that have so many partitions together, and waits until all have a leader.
    pub fn create(broker: SocketAddr, partitions: usize) -> Result<NumberedTopics> {
        let logs = vec![Vec::new(); partitions];
        for (topic, logs) in logs.chunks(TOPIC_PARTITIONS_MAX).enumerate() {
            prepare_topic(broker, &topic_name(topic), logs.len() as i32, &[])?;
        }
        Ok(NumberedTopics { broker, logs, next_number: 0, acknowledged_bytes: 0, bytes_at_first_refusal: None })
    }

    pub fn acknowledged_bytes(&self) -> u64 {
        self.acknowledged_bytes
    }

    /// The bytes that were acknowledged before the first KAFKA_STORAGE_ERROR.
    pub fn bytes_at_first_refusal(&self) -> Option<u64> {
        self.bytes_at_first_refusal
    }

    /// Sends a batch to each of `partitions`, which may repeat. Returns those that refused one for lack of space.
    pub fn send(&mut self, partitions: impl Iterator<Item = usize>, batch_bytes: usize) -> Result<SortedSet<usize>> {
        let mut connection = Connection::open(self.broker, NODE_PATIENCE)?;
        let mut value = value_for(batch_bytes)?;
        let mut partitions = partitions.peekable();
        let mut in_flight = VecDeque::<SentRequest>::new();
        let mut refused = SortedSet::new();
        loop {
            let bytes_in_flight: usize = in_flight.iter().map(|request| request.bytes).sum();
            if partitions.peek().is_some() && in_flight.len() < REQUESTS_IN_FLIGHT && bytes_in_flight < BYTES_IN_FLIGHT
            {
                // A request has at most one batch for each partition.
                let mut chosen = SortedSet::new();
                while chosen.len() < (REQUEST_BYTES / batch_bytes).max(1)
                    && let Some(partition) = partitions.next_if(|partition| !chosen.contains(partition))
                {
                    chosen.insert(partition);
                }
                in_flight.push_back(self.send_request(&mut connection, &chosen, &mut value)?);
            } else if let Some(request) = in_flight.pop_front() {
                self.receive_response(&mut connection, request, &mut refused)?;
            } else {
                return Ok(refused);
            }
        }
    }

    /// Sends so many batches to each partition, one partition after the other. Fails if one is refused.
    pub fn send_rounds(&mut self, rounds: usize, batch_bytes: usize) -> Result<()> {
        let partitions = self.logs.len();
        if self.send((0..rounds).flat_map(|_| 0..partitions), batch_bytes)?.is_empty() {
            return Ok(());
        }
        let held = self.bytes_at_first_refusal.unwrap_or_default() >> 20;
        Err(format!("Produce answered KAFKA_STORAGE_ERROR after {held} MiB of records").into())
    }

    fn send_request(
        &mut self,
        connection: &mut Connection,
        partitions: &SortedSet<usize>,
        value: &mut [u8],
    ) -> Result<SentRequest> {
        let now = before_now(Duration::ZERO)?;
        let mut builder = BatchBuilder::new();
        let mut topics = SortedMap::<usize, Vec<_>>::new();
        let mut batches = SortedMap::new();
        for partition in partitions {
            let number = self.next_number;
            self.next_number = number.checked_add(1).ok_or("too many batches: choose larger ones")?;
            value[..size_of::<u32>()].copy_from_slice(&number.to_be_bytes());
            builder.clear();
            let batch = builder.append(now, None, Some(value), &[]).build();
            batches.insert(*partition, SentBatch { number, bytes: batch.len().try_into()? });
            let index = (partition % TOPIC_PARTITIONS_MAX) as i32;
            topics.entry(partition / TOPIC_PARTITIONS_MAX).or_default().push((index, batch.into()));
        }
        let topics = topics.into_iter().map(|(topic, batches)| topic_data(&topic_name(topic), batches));
        let request = request_for_topics(topics, NODE_PATIENCE);
        let bytes = batches.values().map(|batch| batch.bytes as usize).sum();
        Ok(SentRequest { correlation: connection.send(PRODUCE_VERSION, &request)?, batches, bytes })
    }

    fn receive_response(
        &mut self,
        connection: &mut Connection,
        mut request: SentRequest,
        refused: &mut SortedSet<usize>,
    ) -> Result<()> {
        for topic in connection.receive::<ProduceRequest>(PRODUCE_VERSION, request.correlation)?.responses {
            let first = first_partition(&topic.name)?;
            for answer in &topic.partition_responses {
                let partition = first + usize::try_from(answer.index)?;
                let batch = request.batches.remove(&partition).ok_or("Produce answered for another partition")?;
                if !is_stored(answer)? {
                    self.bytes_at_first_refusal.get_or_insert(self.acknowledged_bytes);
                    refused.insert(partition);
                    continue;
                }
                let end = self.logs[partition].len();
                if answer.base_offset != end as i64 {
                    return Err(
                        format!("batch {end} of partition {partition} got offset {}", answer.base_offset).into()
                    );
                }
                self.logs[partition].push(batch);
                self.acknowledged_bytes += u64::from(batch.bytes);
            }
        }
        if request.batches.is_empty() { Ok(()) } else { Err("Produce answered without a partition".into()) }
    }

    /// Whether every partition answers ListOffsets with an end after its last acknowledged batch.
    pub fn are_served(&self) -> bool {
        let Ok(mut connection) = Connection::open(self.broker, NODE_PATIENCE) else { return false };
        self.logs.chunks(TOPIC_PARTITIONS_MAX).enumerate().all(|(topic, logs)| {
            let request = end_offsets(&topic_name(topic), logs.len() as i32);
            let Ok(response) = connection.call(LIST_OFFSETS_VERSION, &request) else { return false };
            let answers = response.topics.iter().flat_map(|topic| &topic.partitions);
            let whole = answers.filter(|answer| {
                let log = logs.get(answer.partition_index as usize);
                answer.error_code == 0 && log.is_some_and(|log| answer.offset >= log.len() as i64)
            });
            whole.count() == logs.len()
        })
    }

    /// Reads the acknowledged batches at these offsets of every partition, as one consumer does. Fails unless each is
    /// intact and at its offset. Returns their bytes.
    pub fn read(&self, offsets: Range<usize>) -> Result<u64> {
        let mut connection = Connection::open(self.broker, NODE_PATIENCE)?;
        let mut bytes = 0;
        for (topic, logs) in self.logs.chunks(TOPIC_PARTITIONS_MAX).enumerate() {
            let of_log = |(index, log): (usize, &Vec<SentBatch>)| (index, offsets.start..offsets.end.min(log.len()));
            let mut unread: SortedMap<usize, Range<usize>> = logs.iter().enumerate().map(of_log).collect();
            unread.retain(|_, offsets| offsets.start < offsets.end);
            while !unread.is_empty() {
                bytes += fetch(&mut connection, &topic_name(topic), logs, &mut unread)?;
                unread.retain(|_, offsets| offsets.start < offsets.end);
            }
        }
        Ok(bytes)
    }
}

/// Fetches from the first partitions of `unread`, and takes what arrives out of their ranges. Returns its bytes.
fn fetch(
    connection: &mut Connection,
    topic: &KafkaString,
    logs: &[Vec<SentBatch>],
    unread: &mut SortedMap<usize, Range<usize>>,
) -> Result<u64> {
    let wanted = unread.iter().take(FETCH_PARTITIONS_MAX).map(|(index, offsets)| {
        // The last fetch asks for no more than the range has.
        let batches = logs[*index][offsets.clone()].iter().take(PARTITION_FETCH_BYTES / BATCH_BYTES_MIN);
        let bytes: usize = batches.map(|batch| batch.bytes as usize).sum();
        FetchPartition {
            partition: *index as i32,
            fetch_offset: offsets.start as i64,
            partition_max_bytes: bytes.min(PARTITION_FETCH_BYTES) as i32,
            ..Default::default()
        }
    });
    let topics = vec![FetchTopic { topic: topic.clone(), partitions: wanted.collect(), ..Default::default() }];
    let max_wait_ms = NODE_PATIENCE.as_millis() as i32 / 2;
    let request = FetchRequest { max_wait_ms, min_bytes: 1, max_bytes: FETCH_BYTES, topics, ..Default::default() };
    let mut bytes = 0;
    for answer in connection.call(FETCH_VERSION, &request)?.responses.iter().flat_map(|topic| &topic.partitions) {
        succeeded("Fetch", Some(answer.error_code))?;
        let index = usize::try_from(answer.partition_index)?;
        let offsets = unread.get_mut(&index).ok_or("Fetch answered for another partition")?;
        for (batch, offset) in Batches::new(answer.records.as_deref().unwrap_or_default()).zip(offsets.clone()) {
            let batch = batch?;
            batch.check()?;
            if batch.base_offset().0 != offset as i64 || number_of(&batch) != Some(logs[index][offset].number) {
                return Err(format!("{topic}-{index} lacks the batch that it acknowledged at offset {offset}").into());
            }
            offsets.start += 1;
            bytes += batch.size() as u64;
        }
    }
    if bytes == 0 {
        return Err(format!("a fetch of {topic} returned none of the acknowledged batches").into());
    }
    Ok(bytes)
}

fn number_of(batch: &BatchView<'_>) -> Option<u32> {
    let record = batch.records()?.next()?.ok()?;
    Some(u32::from_be_bytes(*record.value?.first_chunk()?))
}

/// The longest random value whose batch has at most so many bytes.
fn value_for(batch_bytes: usize) -> Result<Vec<u8>> {
    if batch_bytes < BATCH_BYTES_MIN {
        return Err(format!("a batch needs at least {BATCH_BYTES_MIN} bytes").into());
    }
    let mut value = vec![0; batch_bytes];
    Random::from_seed(1).fill(&mut value);
    while BatchBuilder::new().append(WallMillis(0), None, Some(&value), &[]).size() > batch_bytes {
        value.pop();
    }
    Ok(value)
}

fn topic_name(topic: usize) -> KafkaString {
    format!("{TOPIC_PREFIX}{topic}").into()
}

fn first_partition(topic_name: &str) -> Result<usize> {
    let topic: usize = topic_name.strip_prefix(TOPIC_PREFIX).ok_or("Produce answered for another topic")?.parse()?;
    Ok(topic * TOPIC_PARTITIONS_MAX)
}
