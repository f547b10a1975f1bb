//! A producer like Kafka's: it collects records in batches, sends them to the leaders of their partitions, and sends
//! them again after errors, without losing, doubling or reordering any.
//!
//! It has no sockets and reads no clock. Its caller moves the bytes and tells it the time.

mod format;
mod partitioner;
mod queue;
mod settings;

pub(crate) use format::{ProduceFormat, RequestOptions};
pub(crate) use queue::{NewRecord, RecordMark, record_size_max};
pub(crate) use settings::ProducerSettings;

use crate::brokers::cluster::Cluster;
use base::{Monotonic, Now, ProducerEpoch, ProducerId, Random};
use batch::partition_of_key;
use batch::{BatchProducer, Codec};
use client::connection::CallError;
use format::PartitionAnswer;
use partitioner::StickyPartition;
use queue::{PartitionQueue, PendingBatch};
use std::collections::VecDeque;
use std::ops::Add;
use std::sync::Arc;
use std::time::Duration;
use wire::ErrorCode;

/// Hears what became of the records.
pub(crate) trait DeliverySink {
    fn delivered(&mut self, records: &[RecordMark], now: Monotonic);
    fn failed(&mut self, records: &[RecordMark], reason: &str);
}

/// What the producer has done. It belongs to `--print-metrics`.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct ProducerCounts {
    pub requests: u64,
    pub batches: u64,
    /// The size of all batches, after compression.
    pub batch_bytes: u64,
    /// The size that they had before.
    pub raw_bytes: u64,
    pub records: u64,
    /// Records that were sent again.
    pub resent: u64,
}

impl ProducerCounts {
    /// Kafka's names and values for a run of this length.
    pub fn metrics(&self, seconds: f64) -> [(&'static str, f64); 8] {
        let share = |part: u64, of: u64| part as f64 / of.max(1) as f64;
        [
            ("batch-size-avg", share(self.batch_bytes, self.batches)),
            ("compression-rate-avg", share(self.batch_bytes, self.raw_bytes)),
            ("outgoing-byte-total", self.batch_bytes as f64),
            ("record-retry-total", self.resent as f64),
            ("record-send-total", self.records as f64),
            ("records-per-request-avg", share(self.records, self.requests)),
            ("request-rate", self.requests as f64 / seconds),
            ("request-total", self.requests as f64),
        ]
    }
}

impl Add for ProducerCounts {
    type Output = ProducerCounts;
    fn add(self, other: ProducerCounts) -> ProducerCounts {
        ProducerCounts {
            requests: self.requests + other.requests,
            batches: self.batches + other.batches,
            batch_bytes: self.batch_bytes + other.batch_bytes,
            raw_bytes: self.raw_bytes + other.raw_bytes,
            records: self.records + other.records,
            resent: self.resent + other.resent,
        }
    }
}

/// The id that an idempotent producer writes into its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Identity {
    /// The caller has to ask for one, as soon as nothing is in flight.
    Missing,
    Asked,
    Known(ProducerId, ProducerEpoch),
}

#[derive(Debug)]
struct SentBatch {
    partition: usize,
    batch: PendingBatch,
}

#[derive(Debug)]
struct SentRequest {
    correlation: i32,
    sent_at: Monotonic,
    batches: Vec<SentBatch>,
}

/// The requests to one broker.
#[derive(Debug)]
struct Lane {
    broker: i32,
    /// Partitions with a batch to send.
    ready: VecDeque<usize>,
    in_flight: VecDeque<SentRequest>,
    next_correlation: i32,
    /// The timeouts of requests count from here at the earliest.
    throttled_until: Monotonic,
}

pub(crate) struct Producer {
    settings: Arc<ProducerSettings>,
    format: ProduceFormat,
    identity: Identity,
    queues: Vec<PartitionQueue>,
    /// The lane of each partition's leader.
    leaders: Vec<Option<usize>>,
    /// Whether the partition is in the list of a lane.
    listed: Vec<bool>,
    lanes: Vec<Lane>,
    sticky: StickyPartition,
    /// When partitions have waited for more records long enough, in the order of time.
    lingering: VecDeque<(Monotonic, usize)>,
    /// When partitions may send again after an error, in the order of time.
    retrying: VecDeque<(Monotonic, usize)>,
    /// No more records follow, so nothing waits for them.
    flushing: bool,
    memory_used: usize,
    /// The size after compression as a share of the size before, from earlier batches.
    ratio: f64,
    wants_metadata: bool,
    counts: ProducerCounts,
    spare_batches: Vec<PendingBatch>,
    spare_lists: Vec<Vec<SentBatch>>,
    answers: Vec<PartitionAnswer>,
    packed: Vec<u8>,
}

/// How the estimate of the ratio follows what was measured, as in Kafka's `CompressionRatioEstimator`.
const RATIO_FALLS_BY: f64 = 0.005;
const RATIO_RISES_BY: f64 = 0.05;
/// A batch is closed when it would be larger than `batch.size` with this margin.
const RATIO_MARGIN: f64 = 1.05;

impl Producer {
    /// `random` chooses partitions.
    pub fn new(settings: Arc<ProducerSettings>, format: ProduceFormat, cluster: &Cluster, random: Random) -> Producer {
        assert!(!cluster.leaders.is_empty(), "a topic has partitions");
        let sticky = StickyPartition::new(random, cluster.leaders.len());
        let mut producer = Producer {
            settings,
            format: format.clone(),
            identity: Identity::Missing,
            queues: Vec::new(),
            leaders: Vec::new(),
            listed: Vec::new(),
            lanes: Vec::new(),
            sticky,
            lingering: VecDeque::new(),
            retrying: VecDeque::new(),
            flushing: false,
            memory_used: 0,
            ratio: 1.0,
            wants_metadata: false,
            counts: ProducerCounts::default(),
            spare_batches: Vec::new(),
            spare_lists: Vec::new(),
            answers: Vec::new(),
            packed: Vec::new(),
        };
        producer.set_cluster(cluster, format, Monotonic::ZERO);
        producer
    }

    /// New metadata. Partitions whose leader has moved continue there.
    pub fn set_cluster(&mut self, cluster: &Cluster, format: ProduceFormat, now: Monotonic) {
        self.format = format;
        let partitions = cluster.leaders.len().max(self.queues.len());
        self.queues.resize_with(partitions, PartitionQueue::default);
        self.listed.resize(partitions, false);
        let leader = |partition| cluster.leaders.get(partition).copied().flatten();
        self.leaders = (0..partitions).map(|partition| Some(self.lane_of(leader(partition)?))).collect();
        // The broker of a lane may have died, so nothing stays in its list.
        self.lanes.iter_mut().for_each(|lane| lane.ready.clear());
        self.listed.fill(false);
        (0..partitions).for_each(|partition| self.list_if_ready(partition, now));
    }

    fn lane_of(&mut self, broker: i32) -> usize {
        self.lanes.iter().position(|lane| lane.broker == broker).unwrap_or_else(|| {
            let (ready, in_flight) = (VecDeque::new(), VecDeque::new());
            self.lanes.push(Lane { broker, ready, in_flight, next_correlation: 1, throttled_until: Monotonic::ZERO });
            self.lanes.len() - 1
        })
    }

    /// The number of brokers that have led a partition. Each has a lane.
    pub fn lanes(&self) -> usize {
        self.lanes.len()
    }

    pub fn broker(&self, lane: usize) -> i32 {
        self.lanes[lane].broker
    }

    /// Whether a request may be sent to this broker.
    pub fn has_request(&self, lane: usize) -> bool {
        let lane = &self.lanes[lane];
        !lane.ready.is_empty() && lane.in_flight.len() < self.settings.in_flight_max && self.may_send()
    }

    /// True once, if the caller has to get a producer id and pass it to `set_identity`.
    pub fn asks_for_identity(&mut self) -> bool {
        let is_quiet = self.lanes.iter().all(|lane| lane.in_flight.is_empty());
        let asks = self.settings.idempotent && self.identity == Identity::Missing && is_quiet;
        if asks {
            self.identity = Identity::Asked;
        }
        asks
    }

    pub fn set_identity(&mut self, id: ProducerId, epoch: ProducerEpoch, now: Monotonic) {
        self.identity = Identity::Known(id, epoch);
        self.queues.iter_mut().for_each(PartitionQueue::restart_sequences);
        (0..self.queues.len()).for_each(|partition| self.list_if_ready(partition, now));
    }

    /// True once, if the leaders may have changed.
    pub fn asks_for_metadata(&mut self) -> bool {
        std::mem::take(&mut self.wants_metadata)
    }

    /// Takes a record. Returns false if the memory for records is full.
    pub fn append(&mut self, now: Now, record: &NewRecord<'_>) -> bool {
        let partition = match record.key {
            Some(key) => partition_of_key(key, self.queues.len()),
            None => self.sticky.partition(),
        };
        if self.append_to_open(partition, now, record) {
            return true;
        }
        let size = record.size();
        let cost = self.settings.batch_size.max(size);
        if self.memory_used > 0 && self.memory_used + cost > self.settings.buffer_memory {
            return false;
        }
        let mut partition = partition;
        if record.key.is_none() {
            let is_full = self.queues[partition].open_batch().is_some();
            self.sticky.turn(is_full, self.settings.batch_size, &self.leaders);
            if partition != self.sticky.partition() {
                self.close(partition, now.monotonic);
                partition = self.sticky.partition();
                if self.append_to_open(partition, now, record) {
                    return true;
                }
            }
            self.sticky.note(size);
        }
        let mut batch = self.spare_batches.pop().unwrap_or_else(|| PendingBatch::new(self.settings.compression));
        batch.cost = cost;
        self.memory_used += cost;
        batch.append(now, record);
        self.queues[partition].add(batch, now.monotonic);
        if !self.settings.linger.is_zero() {
            self.lingering.push_back((now.monotonic + self.settings.linger, partition));
        }
        self.list_if_ready(partition, now.monotonic);
        true
    }

    fn append_to_open(&mut self, partition: usize, now: Now, record: &NewRecord<'_>) -> bool {
        let size_max = self.settings.batch_size;
        let ratio = if self.settings.compression.codec == Codec::None { 1.0 } else { self.ratio * RATIO_MARGIN };
        let batch = self.queues[partition].open_batch();
        let Some(batch) = batch.filter(|batch| batch.has_room(record, size_max, ratio)) else { return false };
        batch.append(now, record);
        if record.key.is_none() {
            self.sticky.note(record.size());
        }
        true
    }

    /// Closes the last batch of the partition, because the next records go to another one. So it can be sent at once.
    fn close(&mut self, partition: usize, now: Monotonic) {
        if let Some(batch) = self.queues[partition].open_batch() {
            batch.full = true;
            self.list_if_ready(partition, now);
        }
    }

    /// Sends what is there without waiting for more records.
    pub fn flush(&mut self, now: Monotonic) {
        self.flushing = true;
        (0..self.queues.len()).for_each(|partition| self.list_if_ready(partition, now));
    }

    /// Whether every record was acknowledged, or has failed.
    pub fn is_idle(&self) -> bool {
        self.memory_used == 0
    }

    pub fn counts(&self) -> ProducerCounts {
        self.counts
    }

    fn linger(&self) -> Duration {
        if self.flushing { Duration::ZERO } else { self.settings.linger }
    }

    fn list_if_ready(&mut self, partition: usize, now: Monotonic) {
        let Some(lane) = self.leaders[partition] else { return };
        if !self.listed[partition] && self.queues[partition].is_ready(now, self.linger()) {
            self.listed[partition] = true;
            self.lanes[lane].ready.push_back(partition);
        }
    }

    /// Finds the partitions whose waiting time is over. Returns when the next one ends.
    pub fn advance(&mut self, now: Monotonic) -> Option<Monotonic> {
        while let Some((_, partition)) = self.lingering.pop_front_if(|(at, _)| *at <= now) {
            self.list_if_ready(partition, now);
        }
        while let Some((_, partition)) = self.retrying.pop_front_if(|(at, _)| *at <= now) {
            self.list_if_ready(partition, now);
        }
        [&self.lingering, &self.retrying].iter().filter_map(|list| list.front().map(|(at, _)| *at)).min()
    }

    fn may_send(&self) -> bool {
        !self.settings.idempotent || matches!(self.identity, Identity::Known(..))
    }

    /// Appends the requests that can be sent to this broker now.
    pub fn write_requests(&mut self, lane: usize, now: Monotonic, out: &mut Vec<u8>) {
        while self.has_request(lane) {
            let mut batches = self.spare_lists.pop().unwrap_or_default();
            self.collect(lane, now, &mut batches);
            if batches.is_empty() {
                self.spare_lists.push(batches);
                return;
            }
            let correlation = self.lanes[lane].next_correlation;
            self.lanes[lane].next_correlation = correlation.wrapping_add(1);
            self.encode(correlation, &mut batches, out);
            self.counts.requests += 1;
            batches.iter().for_each(|sent| self.list_if_ready(sent.partition, now));
            self.lanes[lane].in_flight.push_back(SentRequest { correlation, sent_at: now, batches });
        }
    }

    /// Takes one batch of each partition that is ready, up to the size of a request.
    fn collect(&mut self, lane: usize, now: Monotonic, batches: &mut Vec<SentBatch>) {
        let (mut size, linger) = (0, self.linger());
        for _ in 0..self.lanes[lane].ready.len() {
            let Some(partition) = self.lanes[lane].ready.pop_front() else { return };
            self.listed[partition] = false;
            let queue = &mut self.queues[partition];
            let Some(oldest) = queue.oldest().filter(|_| queue.is_ready(now, linger) && queue.may_send(lane, now))
            else {
                // An acknowledgement or a timer lists the partition again.
                continue;
            };
            size += oldest.builder.size();
            if size > self.settings.request_size_max && !batches.is_empty() {
                self.listed[partition] = true;
                self.lanes[lane].ready.push_front(partition);
                return;
            }
            batches.extend(queue.take(lane, self.settings.idempotent).map(|batch| SentBatch { partition, batch }));
        }
    }

    fn encode(&mut self, correlation: i32, batches: &mut [SentBatch], out: &mut Vec<u8>) {
        let start = self.format.begin(correlation, batches.len(), out);
        for SentBatch { partition, batch } in batches {
            if let Identity::Known(id, epoch) = self.identity {
                batch.builder.producer(BatchProducer { id, epoch, base_sequence: batch.sequence });
            }
            let raw = batch.builder.size();
            let packed = if self.settings.compression.codec == Codec::None {
                self.format.begin_batch(*partition as i32, raw, out);
                batch.builder.build_into(out);
                raw
            } else {
                self.packed.clear();
                batch.builder.build_into(&mut self.packed);
                self.format.begin_batch(*partition as i32, self.packed.len(), out);
                out.extend_from_slice(&self.packed);
                self.packed.len()
            };
            self.format.end_batch(out);
            let found = packed as f64 / raw as f64;
            self.ratio = if found > self.ratio {
                found.max(self.ratio + RATIO_RISES_BY)
            } else {
                found.max(self.ratio - RATIO_FALLS_BY)
            };
            self.counts.batches += 1;
            self.counts.batch_bytes += packed as u64;
            self.counts.raw_bytes += raw as u64;
            self.counts.records += u64::from(batch.records());
            self.counts.resent += if batch.sent > 1 { u64::from(batch.records()) } else { 0 };
        }
        self.format.end(start, out);
    }

    /// A response has arrived. After an error, the connection cannot be used any more.
    pub fn answered(
        &mut self,
        lane: usize,
        frame: &[u8],
        now: Monotonic,
        sink: &mut impl DeliverySink,
    ) -> Result<(), CallError> {
        let Some(request) = self.lanes[lane].in_flight.front() else {
            return Err(CallError::Malformed("an answer that nobody asked for".to_owned()));
        };
        let mut answers = std::mem::take(&mut self.answers);
        answers.clear();
        let read = self.format.read(frame, request.correlation, &mut answers);
        if read.is_ok()
            && let Some(mut request) = self.lanes[lane].in_flight.pop_front()
        {
            for (number, sent) in request.batches.drain(..).enumerate() {
                let is_its = |answer: &&PartitionAnswer| answer.partition == sent.partition as i32;
                // Partitions are nearly always answered in the order in which they were sent.
                let answer = answers.get(number).filter(is_its).or_else(|| answers.iter().find(is_its));
                match answer {
                    Some(answer) => self.settle(sent, answer.code, answer.message.as_deref(), now, sink),
                    None => self.settle(sent, ErrorCode::UnknownServerError.code(), None, now, sink),
                }
            }
            self.spare_lists.push(request.batches);
        }
        self.answers = answers;
        self.lanes[lane].throttled_until = now + read?;
        Ok(())
    }

    /// Without acknowledgements (acks=0), records are delivered when the system has taken their bytes.
    pub fn written(&mut self, lane: usize, now: Monotonic, sink: &mut impl DeliverySink) {
        while self.settings.acks == 0
            && let Some(mut request) = self.lanes[lane].in_flight.pop_front()
        {
            request.batches.drain(..).for_each(|sent| self.settle(sent, ErrorCode::None.code(), None, now, sink));
            self.spare_lists.push(request.batches);
        }
    }

    /// The connection has ended. Nobody knows what the broker has done with the requests in flight.
    pub fn disconnected(&mut self, lane: usize, now: Monotonic, sink: &mut impl DeliverySink) {
        self.wants_metadata = true;
        while let Some(mut request) = self.lanes[lane].in_flight.pop_front() {
            let code = ErrorCode::NetworkException.code();
            request.batches.drain(..).for_each(|sent| self.settle(sent, code, None, now, sink));
            self.spare_lists.push(request.batches);
        }
    }

    fn settle(
        &mut self,
        sent: SentBatch,
        code: i16,
        message: Option<&str>,
        now: Monotonic,
        sink: &mut impl DeliverySink,
    ) {
        let SentBatch { partition, batch } = sent;
        let queue = &mut self.queues[partition];
        queue.settle();
        let error = ErrorCode::from_code(code);
        match error {
            Some(ErrorCode::None | ErrorCode::DuplicateSequenceNumber) => {
                sink.delivered(&batch.marks, now);
                self.recycle(batch);
            }
            // The broker misses the sequences of an earlier batch, which came back or has failed.
            Some(ErrorCode::OutOfOrderSequenceNumber) if queue.holds() || self.identity == Identity::Missing => {
                queue.take_back(batch, now);
            }
            Some(error) if error.is_retriable() && batch.sent <= self.settings.retries => {
                let retry_at = now + self.settings.retry_backoff;
                queue.take_back(batch, retry_at);
                self.retrying.push_back((retry_at, partition));
                self.wants_metadata = true;
            }
            _ => {
                let name = ErrorCode::name_of(code);
                let reason = message.map_or_else(|| name.clone(), |message| format!("{name}: {message}"));
                self.fail(batch, &reason, sink);
            }
        }
        self.list_if_ready(partition, now);
    }

    /// Gives up batches that are older than the delivery timeout.
    pub fn expire(&mut self, now: Monotonic, sink: &mut impl DeliverySink) {
        let timeout = self.settings.delivery_timeout;
        let Some(before) = now.0.checked_sub(timeout.as_nanos() as u64).map(Monotonic) else { return };
        let reason = format!("TimeoutException: {} ms have passed since the batch was created", timeout.as_millis());
        for partition in 0..self.queues.len() {
            while let Some(batch) = self.queues[partition].expire(before) {
                self.fail(batch, &reason, sink);
            }
        }
    }

    /// Whether a response is overdue, so that the connection has to be closed.
    pub fn is_overdue(&self, lane: usize, now: Monotonic) -> bool {
        self.has_waited(lane, self.settings.request_timeout, now)
    }

    /// Whether partitions in flight to this broker have another leader, and it leads none of those in flight.
    pub fn is_superseded(&self, lane: usize) -> bool {
        let batches = self.lanes[lane].in_flight.iter().flat_map(|request| &request.batches);
        let mut leaders = batches.filter_map(|sent| self.leaders[sent.partition]).peekable();
        leaders.peek().is_some() && leaders.all(|leader| leader != lane)
    }

    /// Whether a request to this broker has had no response for so long.
    pub fn has_waited(&self, lane: usize, time: Duration, now: Monotonic) -> bool {
        let Lane { in_flight, throttled_until, .. } = &self.lanes[lane];
        in_flight.front().is_some_and(|oldest| oldest.sent_at.max(*throttled_until) + time < now)
    }

    fn fail(&mut self, batch: PendingBatch, reason: &str, sink: &mut impl DeliverySink) {
        sink.failed(&batch.marks, reason);
        if batch.sequence.is_some() {
            // The broker waits for the sequences of this batch, and would refuse all later ones.
            self.identity = Identity::Missing;
        }
        self.recycle(batch);
    }

    fn recycle(&mut self, mut batch: PendingBatch) {
        self.memory_used -= batch.cost;
        batch.clear();
        self.spare_batches.push(batch);
    }
}

#[cfg(test)]
mod tests;
