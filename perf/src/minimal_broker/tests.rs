use super::discovery::{TOPIC_ID, VERSION};
use super::*;
use crate::client::{Connection, fetch_request, produce_request};
use base::{Offset, WallMillis};
use batch::BatchView;
use harness::produce::one_record_at;
use harness::topics::{prepare_topic, summed_offsets};
use wire::messages::{FetchRequest, ProduceRequest};

const PATIENCE: Duration = Duration::from_secs(60);

fn start() -> MinimalBroker {
    let core = rustix::thread::sched_getcpu();
    let options = MinimalOptions { durability: Durability::Cache, core, partitions: 2, kept_batches: 1 };
    MinimalBroker::start(&options).expect("it starts")
}

fn connect(broker: &MinimalBroker) -> Connection {
    Connection::open(broker.address(), PATIENCE).expect("it listens")
}

fn batch_of(value: &[u8]) -> Vec<u8> {
    one_record_at(WallMillis(1), value)
}

fn produce(batch: Vec<u8>) -> ProduceRequest {
    let mut request = produce_request("", 1, batch.into(), -1, PATIENCE);
    request.topic_data[0].topic_id = TOPIC_ID;
    request
}

#[test]
fn a_waiting_consumer_gets_the_next_batch() {
    let broker = start();
    prepare_topic(broker.address(), "any", 2, &[]).expect("the topic is there");
    let mut consumer = connect(&broker);
    let mut producer = connect(&broker);
    // The second batch is longer than a window of the response.
    for (offset, value) in [(0, vec![1; 10]), (1, vec![2; 300_000])] {
        let fetch = consumer.send(VERSION, &fetch_request("", 1, offset, 1000, PATIENCE)).expect("sent");
        let produced = producer.call(VERSION, &produce(batch_of(&value))).expect("acknowledged");
        assert_eq!(produced.responses[0].partition_responses[0].base_offset, offset);
        let fetched = consumer.receive::<FetchRequest>(VERSION, fetch).expect("answered");
        let records = fetched.responses[0].partitions[0].records.as_deref().expect("records");
        let batch = BatchView::parse_whole(records).expect("one intact batch");
        assert_eq!(batch.base_offset(), Offset(offset));
        assert!(batch_of(&value).ends_with(batch.body()));
    }
    assert_eq!(summed_offsets(broker.address(), "any", 2).expect("offsets"), 0..2);
    broker.stop().expect("it has not failed");
}

#[test]
fn a_damaged_batch_fails_the_measurement() {
    let broker = start();
    let mut batch = batch_of(b"value");
    *batch.last_mut().expect("bytes") ^= 1;
    assert!(connect(&broker).call(VERSION, &produce(batch)).is_err());
    let error = broker.stop().expect_err("it has failed").to_string();
    assert!(error.contains("CRC"), "{error}");
}
