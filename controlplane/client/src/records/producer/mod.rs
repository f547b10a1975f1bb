//! A producer for one topic. It collects records, and sends them when its caller flushes.

mod options;
mod queue;

pub use options::ProducerOptions;
pub use queue::{RecordDelivery, SendOutcome};

use super::record::{NewRecord, RECORD_BYTES_MAX};
use crate::cluster::metadata::TopicMetadata;
use crate::cluster::{Cluster, Target};
use crate::error::{ClientError, ErrorKind, Result, Subject, check};
use base::{ProducerEpoch, ProducerId, SortedMap};
use batch::BatchProducer;
use batch::partition_of_key;
use queue::{BATCH_BYTES_MAX, Queue};
use std::time::{Duration, Instant, UNIX_EPOCH};
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse};

/// The last version that names topics.
const PRODUCE_VERSION: i16 = 12;
/// Records without a key go to one partition until it has received so many bytes (KIP-794).
const STICKY_BYTES: usize = 16 << 10;
/// After this time, the producer looks for new partitions.
const METADATA_AGE_MAX: Duration = Duration::from_secs(30);

pub struct Producer {
    options: ProducerOptions,
    topic: TopicMetadata,
    refresh_at: Instant,
    identity: Option<BatchProducer>,
    queues: SortedMap<i32, Queue>,
    /// One for each record since the last flush.
    outcomes: Vec<SendOutcome>,
    waiting_bytes: usize,
    sticky_index: usize,
    sticky_bytes: usize,
}

impl Producer {
    /// Refuses the internal topics.
    pub fn check_topic_name(topic: &str) -> Result<()> {
        if base::is_internal_topic(topic) {
            return Err(ClientError::usage(format!("only brokers write to the topic {topic}; choose another")));
        }
        Ok(())
    }

    /// Fails if the topic does not exist.
    pub fn new(cluster: &mut Cluster, topic: &str, options: ProducerOptions) -> Result<Producer> {
        Producer::check_topic_name(topic)?;
        Ok(Producer {
            options,
            topic: with_partitions(cluster.topic(topic)?)?,
            refresh_at: Instant::now() + METADATA_AGE_MAX,
            identity: None,
            queues: SortedMap::new(),
            outcomes: Vec::new(),
            waiting_bytes: 0,
            sticky_index: getrandom::u32().unwrap_or(0) as usize,
            sticky_bytes: 0,
        })
    }

    /// Sends a record at once.
    pub fn send_one(&mut self, cluster: &mut Cluster, record: NewRecord) -> Result<RecordDelivery> {
        assert!(self.outcomes.is_empty(), "the caller has flushed all other records");
        self.push(record)?;
        match self.flush(cluster).pop() {
            Some(SendOutcome::Stored(delivery)) => Ok(delivery),
            Some(SendOutcome::NotStored(Some(error))) => Err(error),
            Some(SendOutcome::Unknown(Some(error))) => Err(error.with_advice("the record may be stored all the same")),
            _ => unreachable!("the first record that fails has a reason"),
        }
    }

    /// If not, flush first. Then memory stays bounded, and a record that may be too large for its topic travels alone.
    pub fn has_room_for(&self, record: &NewRecord) -> bool {
        self.waiting_bytes + record.size() <= BATCH_BYTES_MAX
    }

    /// Chooses the partition of a record, and keeps the record for the next flush.
    pub fn push(&mut self, mut record: NewRecord) -> Result<()> {
        let size = record.size();
        if size > RECORD_BYTES_MAX {
            return Err(ClientError::usage(format!("the record exceeds {} MiB; split it", RECORD_BYTES_MAX >> 20)));
        }
        let count = self.topic.partitions.len();
        let partition = match (record.partition, &record.key) {
            (Some(partition), _) if usize::try_from(partition).is_ok_and(|index| index < count) => partition,
            (Some(partition), _) => {
                let subject = Subject::Partition(&self.topic.name, partition);
                let text = format!("{subject} does not exist; choose one from 0 to {}", count - 1);
                return Err(ClientError::new(ErrorKind::NotFound, text));
            }
            (None, Some(key)) => partition_of_key(key, count) as i32,
            (None, None) => self.sticky_partition(size),
        };
        record.timestamp.get_or_insert_with(|| UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as i64));
        self.queues.entry(partition).or_insert_with(|| Queue::new(partition)).push(self.outcomes.len(), record);
        self.outcomes.push(SendOutcome::NotStored(None));
        self.waiting_bytes += size;
        Ok(())
    }

    /// The partitions take turns. One without a leader is chosen only if there is no other.
    fn sticky_partition(&mut self, size: usize) -> i32 {
        if self.sticky_bytes >= STICKY_BYTES {
            self.sticky_bytes = 0;
            self.sticky_index += 1;
        }
        self.sticky_bytes += size;
        let partitions = &self.topic.partitions;
        let mut turns = (0..partitions.len()).map(|step| (self.sticky_index + step) % partitions.len());
        self.sticky_index = turns.find(|index| partitions[*index].leader.is_some()).unwrap_or(0);
        self.sticky_index as i32
    }

    /// Sends all records, and returns their outcomes in the order of `push`. A partition stops at its first record
    /// that fails, and the others go on. Retries end at the timeout of the cluster.
    pub fn flush(&mut self, cluster: &mut Cluster) -> Vec<SendOutcome> {
        // A leader that hangs must leave time for its successor.
        let round_time = cluster.config().timeout() / 2;
        while !self.queues.values().all(Queue::is_empty) {
            if let Err(error) = cluster.retry(|cluster| cluster.within(round_time, |cluster| self.round(cluster))) {
                self.queues.values_mut().for_each(|queue| queue.give_up(&error, &mut self.outcomes));
            }
        }
        if !self.outcomes.iter().all(|outcome| matches!(outcome, SendOutcome::Stored(_))) {
            // Under the same id, a leader could take the next batch for a duplicate of one that was given up.
            self.identity = None;
            self.queues.clear();
        }
        self.waiting_bytes = 0;
        std::mem::take(&mut self.outcomes)
    }

    /// Sends one batch of each partition that has records. Fails if one of them has to be sent again.
    fn round(&mut self, cluster: &mut Cluster) -> Result<()> {
        if Instant::now() >= self.refresh_at {
            // The broker that answers may not have heard of a new topic yet.
            let topic = cluster.topic(&self.topic.name).map_err(|error| match error.kind() {
                ErrorKind::NotFound => error.retriable(true),
                _ => error,
            });
            self.topic = with_partitions(topic?)?;
            self.refresh_at = Instant::now() + METADATA_AGE_MAX;
        }
        if self.options.is_idempotent && self.identity.is_none() {
            self.identity = Some(new_identity(cluster, &self.topic.name)?);
        }
        let requests = self.requests(cluster.timeout_ms());
        let mut answers = SortedMap::new();
        let is_superseded = |cluster: &mut Cluster, node| has_successors(cluster, node, &requests[&node]);
        for (node, response) in cluster.call_leaders(PRODUCE_VERSION, &requests, is_superseded) {
            answers.insert(node, response.map(|response| base_offsets(&response)));
        }
        let mut result = Ok(());
        for (partition, queue) in self.queues.iter_mut().filter(|(_, queue)| !queue.is_empty()) {
            let unanswered = || ClientError::unanswered(Subject::Partition(&self.topic.name, *partition));
            let answer = self.topic.leader(*partition).and_then(|node| {
                answers[&node].as_ref().map_err(ClientError::clone)?.get(partition).ok_or_else(unanswered)?.clone()
            });
            result = result.and(queue.answer(answer, &mut self.outcomes));
        }
        result.inspect_err(|_| self.refresh_at = Instant::now())
    }

    fn requests(&mut self, timeout_ms: i32) -> SortedMap<i32, ProduceRequest> {
        let topic_data = vec![TopicProduceData { name: self.topic.name.as_str().into(), ..Default::default() }];
        let empty = ProduceRequest { acks: self.options.acks, timeout_ms, topic_data, ..Default::default() };
        let mut requests = SortedMap::new();
        for (partition, queue) in self.queues.iter_mut().filter(|(_, queue)| !queue.is_empty()) {
            let records = Some(queue.batch(self.identity, self.options.codec));
            if let Ok(node) = self.topic.leader(*partition) {
                let data = PartitionProduceData { index: *partition, records, ..Default::default() };
                requests.entry(node).or_insert_with(|| empty.clone()).topic_data[0].partition_data.push(data);
            }
        }
        requests
    }
}

/// Whether other nodes now lead all partitions of the request that `node` has got.
fn has_successors(cluster: &mut Cluster, node: i32, request: &ProduceRequest) -> bool {
    let data = &request.topic_data[0];
    let Ok(metadata) = cluster.metadata_from(Target::Any, Some(&[&data.name])) else { return false };
    let Ok(topic) = metadata.topic(&data.name) else { return false };
    data.partition_data.iter().all(|partition| topic.leader(partition.index).is_ok_and(|leader| leader != node))
}

fn with_partitions(topic: TopicMetadata) -> Result<TopicMetadata> {
    if topic.partitions.is_empty() {
        Err(ClientError::unanswered(Subject::Partition(&topic.name, 0)))
    } else {
        Ok(topic)
    }
}

fn new_identity(cluster: &mut Cluster, topic: &str) -> Result<BatchProducer> {
    let request =
        InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: i32::MAX, ..Default::default() };
    let response = cluster.call(Target::Any, 4, &request)?;
    // The right to write to a topic includes the right to get a producer id.
    check(response.error_code, None, Subject::Topic(topic))?;
    let epoch = ProducerEpoch(response.producer_epoch);
    Ok(BatchProducer { id: ProducerId(response.producer_id), epoch, base_sequence: None })
}

fn base_offsets(response: &ProduceResponse) -> SortedMap<i32, Result<i64>> {
    let mut offsets = SortedMap::new();
    for topic in &response.responses {
        for found in &topic.partition_responses {
            let detail = found.record_errors.first().and_then(|error| error.batch_index_error_message.as_deref());
            let message = detail.or(found.error_message.as_deref());
            let checked = check(found.error_code, message, Subject::Partition(&topic.name, found.index));
            offsets.insert(found.index, checked.map(|()| found.base_offset));
        }
    }
    offsets
}
