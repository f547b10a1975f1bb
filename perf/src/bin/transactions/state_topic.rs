//! Writes the records of many transactions directly into `__transaction_state`, and checks what a node loads from them.

use crate::setup::STATE_PARTITIONS;
use base::WallMillis;
use batch::BatchBuilder;
use bytes::BytesMut;
use harness::topics::prepare_topic;
use harness::{NODE_PATIENCE, Result, succeeded, wait};
use perf::client::{Connection, produce_request};
use perf::restarts::CoordinatorState;
use std::net::SocketAddr;
use std::time::SystemTime;
use wire::messages::produce_request::PartitionProduceData;
use wire::messages::transaction_log_value::PartitionsSchema;
use wire::messages::{
    DescribeTransactionsRequest, FindCoordinatorRequest, InitProducerIdRequest, TransactionLogKey, TransactionLogValue,
};
use wire::{ErrorCode, KafkaString, TransactionRecordKey, TransactionRecordValue};

pub const STATE_TOPIC: &str = "__transaction_state";
/// The topic that the transactions claim to have written.
const DATA_TOPIC: &str = "written";
/// A broker lets only this client write to an internal topic.
const INTERNAL_CLIENT: &str = "__admin_client";
const PRODUCE_VERSION: i16 = 12;
const FIND_COORDINATOR_VERSION: i16 = 3;
const INIT_PRODUCER_ID_VERSION: i16 = 5;
/// FindCoordinator's type of key for a transactional id.
const TRANSACTION_KEY: i8 = 1;
const TIMEOUT_MS: i32 = 60_000;
/// The record format of `transaction.version` 2.
const VALUE_VERSION: i16 = 1;
const TRANSACTION_VERSION: i16 = 2;
/// The records of a transaction have the states ONGOING, PREPARE_COMMIT and COMPLETE_COMMIT. The last two have the next
/// epoch.
const STEPS: [(i8, i16); 3] = [(1, 0), (2, 1), (4, 1)];
const RECORDS_PER_BATCH: usize = 200;
/// A batch with one record has at least so many bytes.
const SINGLE_BATCH_BYTES_MIN: u64 = 128;

struct Producer {
    transactional_id: KafkaString,
    id: i64,
    epoch: i16,
}

pub struct TransactionalIds {
    broker: SocketAddr,
    /// Sorted by transactional id.
    producers: Vec<Producer>,
    /// The state of all ids, as DescribeTransactions names it.
    state: &'static str,
}

impl TransactionalIds {
    /// Gets a producer id for each transactional id.
    pub fn register(broker: SocketAddr, count: u32) -> Result<TransactionalIds> {
        prepare_topic(broker, DATA_TOPIC, 1, &[])?;
        let mut connection = Connection::open(broker, NODE_PATIENCE)?;
        let request = FindCoordinatorRequest { key: "any".into(), key_type: TRANSACTION_KEY, ..Default::default() };
        let is_found = || Ok((connection.call(FIND_COORDINATOR_VERSION, &request)?.error_code == 0).then_some(()));
        wait::until("a coordinator", NODE_PATIENCE, is_found)?;
        let init = |number| init_producer(&mut connection, format!("t{number:010}").into());
        Ok(TransactionalIds { broker, producers: (0..count).map(init).collect::<Result<_>>()?, state: "Empty" })
    }

    /// Writes `each` committed transactions of every id. The coordinators see them only when they load.
    ///
    /// The last `tail_bytes` of each partition have a batch for each record, as a coordinator with little load writes
    /// them. The cleaner leaves the active segment alone, so the node loads these batches.
    pub fn write_transactions(&mut self, each: i16, tail_bytes: u64) -> Result<()> {
        let time = WallMillis(i64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?);
        let mut partitions: Vec<_> = (0..STATE_PARTITIONS).map(|index| History::new(index, self, each, time)).collect();
        let mut connection = Connection::open(self.broker, NODE_PATIENCE)?;
        connection.set_client_id(INTERNAL_CLIENT);
        let mut request = produce_request(STATE_TOPIC, 0, Default::default(), -1, NODE_PATIENCE);
        loop {
            partitions.retain(|history| history.left() > 0);
            if partitions.is_empty() {
                break;
            }
            let batches = partitions.iter_mut().map(|it| it.next_batch((tail_bytes / SINGLE_BATCH_BYTES_MIN) as usize));
            request.topic_data[0].partition_data = batches.collect::<Result<_>>()?;
            let response = connection.call(PRODUCE_VERSION, &request)?;
            let codes = response.responses.iter().flat_map(|topic| &topic.partition_responses).map(|it| it.error_code);
            succeeded("Produce", codes.max_by_key(|code| *code != 0))?;
        }
        self.producers.iter_mut().for_each(|producer| producer.epoch += each);
        self.state = "CompleteCommit";
        Ok(())
    }

    /// Checks these ids. Returns those whose coordinators do not serve yet.
    fn describe<'a>(&self, connection: &mut Connection, producers: &[&'a Producer]) -> Result<Vec<&'a Producer>> {
        let transactional_ids = producers.iter().map(|producer| producer.transactional_id.clone()).collect();
        let request = DescribeTransactionsRequest { transactional_ids, ..Default::default() };
        let mut results = connection.call(0, &request)?.transaction_states;
        results.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
        if results.len() != producers.len() {
            return Err(
                format!("DescribeTransactions answered for {} of {} ids", results.len(), producers.len()).into()
            );
        }
        let mut missing = Vec::new();
        for (producer, result) in producers.iter().zip(results) {
            let expected = (0, producer.id, producer.epoch, self.state);
            if is_retriable(result.error_code) {
                missing.push(*producer);
            } else if (result.error_code, result.producer_id, result.producer_epoch, &*result.transaction_state)
                != expected
            {
                return Err(format!("the node has loaded {result:?} instead of {expected:?}").into());
            }
        }
        Ok(missing)
    }
}

impl CoordinatorState for TransactionalIds {
    /// Starts every producer again, which must get its id and the next epoch.
    fn change(&mut self) -> Result<()> {
        let mut connection = Connection::open(self.broker, NODE_PATIENCE)?;
        for producer in &mut self.producers {
            let next = init_producer(&mut connection, producer.transactional_id.clone())?;
            let (found, expected) = ((next.id, next.epoch), (producer.id, producer.epoch + 1));
            if found != expected {
                return Err(format!("{} got {found:?} instead of {expected:?}", next.transactional_id).into());
            }
            *producer = next;
        }
        self.state = "Empty";
        Ok(())
    }

    fn wait_until_served(&self) -> Result<()> {
        let mut connection = Connection::open(self.broker, NODE_PATIENCE)?;
        let mut missing: Vec<&Producer> = self.producers.iter().collect();
        while !missing.is_empty() {
            // Repeated requests for all ids would take time from the loading.
            let has_one = || Ok(self.describe(&mut connection, &missing[..1])?.is_empty().then_some(()));
            wait::until("a coordinator to load its ids", NODE_PATIENCE, has_one)?;
            missing = self.describe(&mut connection, &missing)?;
        }
        Ok(())
    }
}

fn is_retriable(code: i16) -> bool {
    ErrorCode::from_code(code).is_some_and(ErrorCode::is_retriable)
}

fn init_producer(connection: &mut Connection, transactional_id: KafkaString) -> Result<Producer> {
    let request = InitProducerIdRequest {
        transactional_id: Some(transactional_id.clone()),
        transaction_timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    let response = wait::until("a producer id", NODE_PATIENCE, || {
        Ok(Some(connection.call(INIT_PRODUCER_ID_VERSION, &request)?).filter(|it| !is_retriable(it.error_code)))
    })?;
    succeeded("InitProducerId", Some(response.error_code))?;
    Ok(Producer { transactional_id, id: response.producer_id, epoch: response.producer_epoch })
}

/// The partition of a transactional id follows from Java's hash code of it.
fn partition_of(transactional_id: &str) -> i32 {
    let hash =
        transactional_id.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    hash.checked_abs().unwrap_or(0) % STATE_PARTITIONS
}

/// The records of one partition. Its ids take turns, with one transaction at a time.
struct History<'a> {
    partition: i32,
    producers: Vec<&'a Producer>,
    time: WallMillis,
    records: usize,
    written: usize,
}

impl<'a> History<'a> {
    fn new(partition: i32, ids: &'a TransactionalIds, each: i16, time: WallMillis) -> History<'a> {
        let producers: Vec<_> =
            ids.producers.iter().filter(|it| partition_of(&it.transactional_id) == partition).collect();
        History { partition, records: producers.len() * each as usize * STEPS.len(), producers, time, written: 0 }
    }

    fn left(&self) -> usize {
        self.records - self.written
    }

    /// Each of the last `singles` records gets a batch of its own.
    fn next_batch(&mut self, singles: usize) -> Result<PartitionProduceData> {
        let count = self.left().saturating_sub(singles).clamp(1, RECORDS_PER_BATCH);
        let (mut batch, mut key, mut value) = (BatchBuilder::new(), BytesMut::new(), BytesMut::new());
        for number in self.written..self.written + count {
            key.clear();
            value.clear();
            let record = self.record(number);
            TransactionRecordKey::from(record.0).encode(&mut key)?;
            TransactionRecordValue::from(record.1).encode(&mut value, VALUE_VERSION)?;
            batch.append(self.time, Some(&key), Some(&value), &[]);
        }
        self.written += count;
        Ok(PartitionProduceData { index: self.partition, records: Some(batch.build().into()), ..Default::default() })
    }

    fn record(&self, number: usize) -> (TransactionLogKey, TransactionLogValue) {
        let (transaction, step) = (number / STEPS.len(), number % STEPS.len());
        let (producer, round) =
            (self.producers[transaction % self.producers.len()], transaction / self.producers.len());
        let (transaction_status, bump) = STEPS[step];
        let topic = KafkaString::from_static(DATA_TOPIC);
        let is_open = step + 1 < STEPS.len();
        let partitions = is_open.then(|| PartitionsSchema { topic, partition_ids: vec![0], ..Default::default() });
        let value = TransactionLogValue {
            producer_id: producer.id,
            previous_producer_id: producer.id,
            producer_epoch: producer.epoch + round as i16 + bump,
            transaction_timeout_ms: TIMEOUT_MS,
            transaction_status,
            transaction_partitions: Some(partitions.into_iter().collect()),
            transaction_last_update_timestamp_ms: self.time.0,
            transaction_start_timestamp_ms: self.time.0,
            client_transaction_version: TRANSACTION_VERSION,
            ..Default::default()
        };
        (TransactionLogKey { transactional_id: producer.transactional_id.clone() }, value)
    }
}
