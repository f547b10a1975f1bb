//! The writers: one thread per partition with several requests in flight. A batch is sent again until it is
//! acknowledged.

use super::places::{WriteSpeed, WrittenPartition};
use super::value::value_of;
use crate::Result;
use crate::driver::wall_time;
use base::{ProducerEpoch, ProducerId, Random, Sequence};
use batch::{BatchBuilder, BatchProducer, Compression};
use bytes::Bytes;
use client::connection::{CallError, Connection, produce_request};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use wire::ErrorCode;
use wire::messages::{InitProducerIdRequest, ProduceRequest};

const PRODUCE_VERSION: i16 = 11;
/// As many as Kafka's producer sends, and as a broker remembers for an idempotent producer.
const UNDER_WAY: usize = 5;
/// Pause of a writer that has nothing to do.
const PAUSE: Duration = Duration::from_millis(2);
/// The run fails if a writer makes no progress for this long.
const STUCK: Duration = Duration::from_secs(90);
/// Pollux answers when a stalled write has missed its deadline of 30 s. As in Kafka, the timeout of a request limits
/// only the wait for replicas.
const ANSWER: Duration = Duration::from_secs(35);

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    resent: AtomicU64,
    /// Requests for which the writer waited for `ANSWER` in vain.
    unanswered: AtomicU64,
    /// Lost connections and error responses.
    disturbances: AtomicU64,
    /// The longest time between two acknowledgements of a writer, in microseconds.
    longest_gap: AtomicU64,
    last_disturbance: Mutex<String>,
    fault: Mutex<Option<String>>,
}

/// What was acknowledged for a partition: the number of records, and the offsets of the batches if the producer is
/// not idempotent.
#[derive(Debug, Default)]
pub struct AcknowledgedRecords {
    count: AtomicU64,
    batches: Mutex<Vec<AcknowledgedBatch>>,
}

/// An acknowledged batch: the number of its first record, and the offset of this record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcknowledgedBatch {
    pub offset: i64,
    pub first: u64,
}

impl AcknowledgedRecords {
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    /// The acknowledged batches from an offset on.
    pub fn batches_from(&self, offset: i64) -> Vec<AcknowledgedBatch> {
        let batches = self.batches.lock().expect("a writer panicked");
        let from = batches.partition_point(|one| one.offset < offset);
        batches[from..].to_vec()
    }
}

pub struct Writers {
    shared: Arc<Shared>,
    acknowledged_records: Vec<Arc<AcknowledgedRecords>>,
    threads: Vec<JoinHandle<()>>,
}

impl Writers {
    pub fn start(address: SocketAddr, places: &[WrittenPartition], pace: WriteSpeed, seed: u64) -> Result<Writers> {
        let shared = Arc::new(Shared::default());
        let mut writers = Writers { shared, acknowledged_records: Vec::new(), threads: Vec::new() };
        for place in places {
            let acknowledged_records = Arc::new(AcknowledgedRecords::default());
            let writer = Writer {
                address,
                place: place.clone(),
                pace,
                shared: writers.shared.clone(),
                acknowledged_records: acknowledged_records.clone(),
                random: Random::from_seed(seed.wrapping_add(place.key as u64)),
                producer: None,
                next: 0,
                unacknowledged: VecDeque::new(),
                progress: Instant::now(),
                due: Instant::now(),
            };
            writers.acknowledged_records.push(acknowledged_records);
            let name = format!("writer-{}", place.key);
            writers.threads.push(std::thread::Builder::new().name(name).spawn(|| writer.run())?);
        }
        Ok(writers)
    }

    /// The number of acknowledged records in each partition.
    pub fn acknowledged(&self) -> Vec<u64> {
        self.acknowledged_records.iter().map(|records| records.count()).collect()
    }

    /// The acknowledgements of each partition.
    pub fn acknowledged_records(&self) -> &[Arc<AcknowledgedRecords>] {
        &self.acknowledged_records
    }

    pub fn resent(&self) -> u64 {
        self.shared.resent.load(Ordering::Relaxed)
    }

    pub fn unanswered(&self) -> u64 {
        self.shared.unanswered.load(Ordering::Relaxed)
    }

    pub fn disturbances(&self) -> u64 {
        self.shared.disturbances.load(Ordering::Relaxed)
    }

    /// Returns the longest time without an acknowledgement since the last call.
    pub fn take_longest_gap(&self) -> Duration {
        Duration::from_micros(self.shared.longest_gap.swap(0, Ordering::Relaxed))
    }

    pub fn last_disturbance(&self) -> String {
        self.shared.last_disturbance.lock().map(|last| last.clone()).unwrap_or_default()
    }

    /// Returns the first error of a writer, if there is one.
    pub fn fail_early(&self) -> Result<()> {
        let fault = self.shared.fault.lock().map_err(|_| "a writer panicked")?;
        fault.clone().map_or(Ok(()), |fault| Err(fault.into()))
    }

    /// Lets the writers end when everything that they sent is acknowledged.
    pub fn finish(mut self) -> Result<Vec<Arc<AcknowledgedRecords>>> {
        self.shared.stop.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            thread.join().map_err(|_| "a writer panicked")?;
        }
        self.fail_early()?;
        Ok(std::mem::take(&mut self.acknowledged_records))
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
    }
}

/// A batch with `count` records, of which `first` is the first.
#[derive(Clone, Debug)]
struct SentBatch {
    first: u64,
    count: u64,
    bytes: Bytes,
}

struct Writer {
    address: SocketAddr,
    place: WrittenPartition,
    pace: WriteSpeed,
    shared: Arc<Shared>,
    acknowledged_records: Arc<AcknowledgedRecords>,
    random: Random,
    producer: Option<i64>,
    next: u64,
    unacknowledged: VecDeque<SentBatch>,
    progress: Instant,
    due: Instant,
}

/// Why the work on one connection ends.
enum End {
    Finished,
    Again(String),
    Fault(String),
}

impl From<CallError> for End {
    fn from(error: CallError) -> End {
        End::Again(error.to_string())
    }
}

impl Writer {
    fn run(mut self) {
        loop {
            let end = self.connection();
            let fault = match end {
                End::Finished => return,
                End::Again(reason) if self.progress.elapsed() > STUCK => format!("no progress any more: {reason}"),
                End::Again(reason) => {
                    if let Ok(mut last) = self.shared.last_disturbance.lock() {
                        *last = format!("{}-{}: {reason}", self.place.topic, self.place.partition);
                    }
                    // A namespace that is full for a moment is not the effect of a kill.
                    let full = reason == ErrorCode::KafkaStorageError.name();
                    self.shared.disturbances.fetch_add(u64::from(!full), Ordering::Relaxed);
                    // The node is down, and more attempts would not help.
                    std::thread::sleep(Duration::from_millis(5));
                    continue;
                }
                End::Fault(fault) => fault,
            };
            if let Ok(mut place) = self.shared.fault.lock() {
                let WrittenPartition { topic, partition, .. } = &self.place;
                place.get_or_insert(format!("{topic}-{partition}: {fault}"));
            }
            return;
        }
    }

    fn connection(&mut self) -> End {
        match self.work() {
            Ok(()) => End::Finished,
            Err(end) => end,
        }
    }

    fn work(&mut self) -> std::result::Result<(), End> {
        let mut connection = Connection::open(self.address, ANSWER)?;
        let producer = self.producer_id(&mut connection)?;
        let mut correlations = VecDeque::new();
        for sent in &self.unacknowledged {
            correlations.push_back(connection.send(PRODUCE_VERSION, &self.request(sent))?);
            self.shared.resent.fetch_add(1, Ordering::Relaxed);
        }
        loop {
            let stopping = self.shared.stop.load(Ordering::Acquire);
            while !stopping && self.unacknowledged.len() < self.under_way_max() && self.is_due() {
                let sent = self.make(producer);
                self.unacknowledged.push_back(sent.clone());
                correlations.push_back(connection.send(PRODUCE_VERSION, &self.request(&sent))?);
            }
            let Some(correlation) = correlations.pop_front() else {
                if stopping {
                    return Ok(());
                }
                std::thread::sleep(PAUSE);
                continue;
            };
            let began = Instant::now();
            let answer = connection.receive::<ProduceRequest>(PRODUCE_VERSION, correlation).inspect_err(|_| {
                self.shared.unanswered.fetch_add(u64::from(began.elapsed() >= ANSWER), Ordering::Relaxed);
            })?;
            let partition = answer.responses.first().and_then(|topic| topic.partition_responses.first());
            let Some(partition) = partition else {
                return Err(End::Fault("an answer without the partition".into()));
            };
            self.take(partition.error_code, partition.base_offset)?;
        }
    }

    /// Returns whether the next batch is due. A writer that is late catches up, but sends only one burst at a time.
    fn is_due(&mut self) -> bool {
        let now = Instant::now();
        if now < self.due {
            return false;
        }
        let between = self.pace.between;
        self.due = (self.due + between).max(now.checked_sub(between * UNDER_WAY as u32).unwrap_or(now));
        true
    }

    /// A partition accepts any first sequence from a producer that it does not know. So the first batch is sent
    /// alone: otherwise a later batch could be accepted before it. Without an idempotent producer, only one batch in
    /// flight keeps the order.
    fn under_way_max(&self) -> usize {
        if self.acknowledged_records.count() == 0 || !self.place.idempotent { 1 } else { UNDER_WAY }
    }

    fn producer_id(&mut self, connection: &mut Connection) -> std::result::Result<Option<i64>, End> {
        if self.producer.is_some() || !self.place.idempotent {
            return Ok(self.producer);
        }
        let request =
            InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: 60_000, ..Default::default() };
        let answer = connection.call(4, &request)?;
        if answer.error_code != 0 {
            return Err(End::Again(format!("InitProducerId answers {}", answer.error_code)));
        }
        self.producer = Some(answer.producer_id);
        Ok(self.producer)
    }

    fn make(&mut self, producer: Option<i64>) -> SentBatch {
        let (first, count) = (self.next, 1 + self.random.below(self.pace.batch_max));
        let mut builder = BatchBuilder::new();
        builder.compression(Compression { codec: self.place.codec, ..Compression::NONE });
        if let Some(id) = producer {
            builder.producer(BatchProducer {
                id: ProducerId(id),
                epoch: ProducerEpoch(0),
                base_sequence: Some(Sequence(0).plus(first as u32)),
            });
        }
        for number in first..first + count {
            // After a crash, a broker forgets producers whose last batch is older than producer.id.expiration.ms.
            builder.append(wall_time(), None, Some(&value_of(self.place.key, number)), &[]);
        }
        self.next = first + count;
        SentBatch { first, count, bytes: builder.build().into() }
    }

    fn request(&self, sent: &SentBatch) -> ProduceRequest {
        let WrittenPartition { topic, partition, .. } = &self.place;
        produce_request(topic, *partition, sent.bytes.clone(), -1, Duration::from_secs(10))
    }

    /// Handles the response to the oldest batch in flight.
    fn take(&mut self, code: i16, base_offset: i64) -> std::result::Result<(), End> {
        let Some(sent) = self.unacknowledged.front() else { return Err(End::Fault("an answer to nothing".into())) };
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => {}
            Some(error) if error.is_retriable() => return Err(End::Again(error.name().to_owned())),
            other => {
                let name = other.map_or_else(|| code.to_string(), |error| error.name().to_owned());
                return Err(End::Fault(format!("record {} is answered with {name}", sent.first)));
            }
        }
        if self.place.idempotent && base_offset != sent.first as i64 {
            return Err(End::Fault(format!("the broker says that record {} is at offset {base_offset}", sent.first)));
        }
        if !self.place.idempotent {
            let mut batches = self.acknowledged_records.batches.lock().expect("no reader panics with it");
            if let Some(last) = batches.last().filter(|last| last.offset >= base_offset) {
                return Err(End::Fault(format!(
                    "the broker says that record {} is at offset {base_offset}, after {last:?}",
                    sent.first
                )));
            }
            batches.push(AcknowledgedBatch { offset: base_offset, first: sent.first });
        }
        self.acknowledged_records.count.store(sent.first + sent.count, Ordering::Release);
        self.shared.longest_gap.fetch_max(self.progress.elapsed().as_micros() as u64, Ordering::Relaxed);
        self.progress = Instant::now();
        self.unacknowledged.pop_front();
        Ok(())
    }
}
