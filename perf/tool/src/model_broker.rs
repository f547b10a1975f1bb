//! A model of a cluster for tests: it checks sequences as Kafka does, and keeps what was appended.

use crate::brokers::cluster::{Broker, Cluster};
use crate::producer::{ProduceFormat, Producer, ProducerSettings, RequestOptions};
use base::{Monotonic, ProducerEpoch, ProducerId, Random, Uuid};
use batch::{BatchView, Records, inflate};
use bytes::{Bytes, BytesMut};
use client::Properties;
use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use wire::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use wire::messages::{ProduceRequest, ProduceResponse};
use wire::{Decoder, ErrorCode, Message, RequestHeaderView, encode_response};

const VERSION: i16 = 13;

/// Brokers 0 and 1 lead the partitions. Every value is a number as text.
pub(crate) struct ModelBroker {
    cluster: Cluster,
    /// The numbers in each partition.
    logs: Vec<Vec<u64>>,
    /// By producer and partition, the next sequence and the first sequences of the last five batches.
    sequences: HashMap<(i64, usize), (i32, Vec<i32>)>,
}

impl ModelBroker {
    pub fn new(partitions: usize) -> ModelBroker {
        let broker = |id| Broker { id, host: "localhost".into(), address: SocketAddr::from((Ipv4Addr::LOCALHOST, 1)) };
        let cluster =
            Cluster { brokers: vec![broker(0), broker(1)], topic_id: Uuid(7), leaders: vec![Some(0); partitions] };
        ModelBroker { cluster, logs: vec![Vec::new(); partitions], sequences: HashMap::new() }
    }

    fn format(settings: &ProducerSettings) -> ProduceFormat {
        let options =
            RequestOptions { client_id: &settings.client_id, acks: settings.acks, timeout: Duration::from_secs(1) };
        ProduceFormat::new(VERSION, &options, "topic", Uuid(7)).expect("it encodes")
    }

    pub fn producer(&self, properties: &[&str], seed: u64) -> Producer {
        let properties: Vec<String> = properties.iter().map(|pair| (*pair).to_owned()).collect();
        let mut properties = Properties::read(None, &properties).expect("pairs");
        let settings = Arc::new(ProducerSettings::from_properties(&mut properties).expect("good settings"));
        let format = ModelBroker::format(&settings);
        let mut producer = Producer::new(settings, format, &self.cluster, Random::from_seed(seed));
        if producer.asks_for_identity() {
            producer.set_identity(ProducerId(1), ProducerEpoch(0), Monotonic::ZERO);
        }
        producer
    }

    /// Another broker leads the partition from now on. The producer hears of it.
    pub fn move_leader(&mut self, partition: usize, producer: &mut Producer, now: Monotonic) {
        let leader = &mut self.cluster.leaders[partition];
        *leader = leader.map(|leader| 1 - leader);
        let settings = ProducerSettings::from_properties(&mut Properties::default()).expect("defaults");
        producer.set_cluster(&self.cluster, ModelBroker::format(&settings), now);
    }

    pub fn logs(&self) -> &[Vec<u64>] {
        &self.logs
    }

    /// The responses of broker 0 to these requests.
    pub fn answer_all(&mut self, mut requests: &[u8]) -> Vec<Vec<u8>> {
        let mut answers = Vec::new();
        while let Some((frame, rest)) = split_frame(requests) {
            answers.push(self.answer(0, frame, None));
            requests = rest;
        }
        answers
    }

    /// The response to one request. With `error`, nothing is appended.
    pub fn answer(&mut self, broker: i32, frame: &[u8], error: Option<ErrorCode>) -> Vec<u8> {
        let frame = Bytes::copy_from_slice(frame);
        let mut d = Decoder::shared(&frame);
        let header = RequestHeaderView::decode(&mut d).expect("a header");
        let request = ProduceRequest::decode(&mut d, header.version).expect("a produce request");
        d.finish().expect("nothing follows");
        let topic = &request.topic_data[0];
        let partitions = topic.partition_data.iter().map(|data| {
            let code = match error {
                Some(error) => error,
                None => self.append(broker, data.index as usize, data.records.as_deref().expect("records")),
            };
            PartitionProduceResponse { index: data.index, error_code: code.code(), ..Default::default() }
        });
        let topic = TopicProduceResponse {
            topic_id: topic.topic_id,
            partition_responses: partitions.collect(),
            ..Default::default()
        };
        let mut out = BytesMut::new();
        let response = ProduceResponse { responses: vec![topic], ..Default::default() };
        encode_response(&mut out, header.version, header.correlation_id, &response).expect("it encodes");
        out[4..].to_vec()
    }

    fn append(&mut self, broker: i32, partition: usize, batch: &[u8]) -> ErrorCode {
        if self.cluster.leaders[partition] != Some(broker) {
            return ErrorCode::NotLeaderOrFollower;
        }
        let view = BatchView::parse_whole(batch).expect("a good batch");
        if let Some(producer) = view.header().producer() {
            let (next, last) = self.sequences.entry((producer.id.0, partition)).or_default();
            if last.contains(&producer.base_sequence.0) {
                return ErrorCode::None;
            }
            if producer.base_sequence.0 != *next {
                return ErrorCode::OutOfOrderSequenceNumber;
            }
            *next = producer.last_sequence.0 + 1;
            last.push(producer.base_sequence.0);
            if last.len() > 5 {
                last.remove(0);
            }
        }
        let body = inflate(view.codec().expect("a codec"), view.body(), 1 << 20).expect("it inflates");
        for record in Records::new(&body, view.records_count()) {
            let value = record.expect("a good record").value.expect("a value");
            self.logs[partition].push(std::str::from_utf8(value).expect("text").parse().expect("a number"));
        }
        ErrorCode::None
    }
}

/// The first frame without its size, and the bytes after it.
pub(crate) fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (size, rest) = bytes.split_first_chunk::<4>()?;
    Some(rest.split_at(i32::from_be_bytes(*size) as usize))
}
