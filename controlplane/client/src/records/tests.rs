//! The producer, the reader and the member against two fake brokers, which fail at a chosen request.

use super::{GroupMember, NewRecord, Producer, ProducerOptions, Reader, ReaderOptions, RecordDelivery};
use crate::cluster::Cluster;
use crate::config::ClientConfig;
use crate::config::properties::Properties;
use base::{Offset, WallMillis};
use batch::{BatchBuilder, BatchView};
use bytes::{Bytes, BytesMut};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};
use wire::messages::api_versions_response::ApiVersion;
use wire::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use wire::messages::find_coordinator_response::Coordinator;
use wire::messages::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use wire::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use wire::messages::{
    ApiVersionsResponse, FetchRequest, FetchResponse, FindCoordinatorResponse, InitProducerIdResponse,
    JoinGroupResponse, MetadataResponse, ProduceResponse,
};
use wire::{ApiKey, Decoder, ErrorCode, RequestHeaderView, RequestKind, encode_response};

type Tested<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The topic `t` has two partitions. Partition 0 has a record at every offset. No fetch of partition 1 is answered.
#[derive(Default)]
struct Brokers {
    ports: [u16; 2],
    leaders: [i32; 2],
    /// Node 0 answers no fetch and no join, and then loses partition 0 and the group `g`.
    freezes: bool,
    /// It replaces each response to a fetch.
    bad_response: Option<FetchResponse>,
    /// Each batch with the node that has received it.
    produced: Vec<(i32, Bytes)>,
}

impl Brokers {
    fn start() -> Tested<(Arc<Mutex<Brokers>>, Cluster)> {
        Brokers::with_timeout(Duration::from_secs(3600))
    }

    fn with_timeout(timeout: Duration) -> Tested<(Arc<Mutex<Brokers>>, Cluster)> {
        let listeners = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
        let ports = [listeners[0].local_addr()?.port(), listeners[1].local_addr()?.port()];
        let brokers = Arc::new(Mutex::new(Brokers { ports, leaders: [0, 1], ..Brokers::default() }));
        for (listener, node) in listeners.into_iter().zip(0..) {
            let brokers = brokers.clone();
            thread::spawn(move || {
                for (stream, brokers) in listener.incoming().zip(std::iter::repeat(brokers)) {
                    thread::spawn(move || serve(stream?, node, &brokers));
                }
            });
        }
        let mut properties = Properties::read(None, &[format!("bootstrap.servers=127.0.0.1:{}", ports[0])])?;
        properties.set("default.api.timeout.ms", &timeout.as_millis().to_string());
        Ok((brokers, Cluster::connect(&ClientConfig::new(properties)?)?))
    }

    fn metadata(&self) -> MetadataResponse {
        let broker =
            |(node_id, port)| MetadataResponseBroker { node_id, host: "127.0.0.1".into(), port, ..Default::default() };
        let partition = |(partition_index, leader_id)| MetadataResponsePartition {
            partition_index,
            leader_id,
            ..Default::default()
        };
        let partitions = (0..).zip(self.leaders).map(partition).collect();
        let topics = vec![MetadataResponseTopic { name: Some("t".into()), partitions, ..Default::default() }];
        let brokers = (0..).zip(self.ports.map(i32::from)).map(broker).collect();
        MetadataResponse { brokers, topics, ..Default::default() }
    }

    fn fetch(&self, node: i32, request: &FetchRequest) -> FetchResponse {
        let offset = Offset(request.topics[0].partitions[0].fetch_offset);
        let batch = BatchBuilder::new().base_offset(offset).append(WallMillis(0), None, None, &[]).build();
        let part = match node == self.leaders[0] {
            true => PartitionData { records: Some(batch.into()), ..Default::default() },
            false => PartitionData { error_code: ErrorCode::NotLeaderOrFollower.code(), ..Default::default() },
        };
        let topic = FetchableTopicResponse { topic: "t".into(), partitions: vec![part], ..Default::default() };
        self.bad_response.clone().unwrap_or(FetchResponse { responses: vec![topic], ..Default::default() })
    }

    /// Node 0 dies before its response.
    fn produce(&mut self, node: i32, batch: Bytes) -> Tested<ProduceResponse> {
        let base_offset = BatchView::parse_whole(&batch)?.base_sequence().0.into();
        self.produced.push((node, batch));
        self.leaders[0] = 1;
        let partition_responses = vec![PartitionProduceResponse { base_offset, ..Default::default() }];
        let responses = vec![TopicProduceResponse { partition_responses, ..Default::default() }];
        if node == 0 { Err("dead".into()) } else { Ok(ProduceResponse { responses, ..Default::default() }) }
    }
}

fn serve(mut stream: TcpStream, node: i32, brokers: &Mutex<Brokers>) -> Tested {
    let newest = |api: ApiKey| ApiVersion { api_key: api.code(), max_version: 12, ..Default::default() };
    let mut api_keys = [ApiKey::Metadata, ApiKey::InitProducerId, ApiKey::Produce, ApiKey::Fetch].map(newest).to_vec();
    api_keys.extend([ApiKey::FindCoordinator, ApiKey::JoinGroup].map(newest));
    let versions = ApiVersionsResponse { api_keys, ..Default::default() };
    let identity = InitProducerIdResponse { producer_id: 7, ..Default::default() };
    loop {
        let mut size = [0; 4];
        stream.read_exact(&mut size)?;
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        stream.read_exact(&mut frame)?;
        let mut decoder = Decoder::new(&frame);
        let RequestHeaderView { api, version, correlation_id: id, .. } = RequestHeaderView::decode(&mut decoder)?;
        let mut brokers = brokers.lock().expect("no panic");
        let out = &mut BytesMut::new();
        match RequestKind::decode(api, version, &mut decoder)? {
            RequestKind::ApiVersions(_) => encode_response(out, version, id, &versions)?,
            RequestKind::InitProducerId(_) => encode_response(out, version, id, &identity)?,
            RequestKind::Metadata(_) => encode_response(out, version, id, &brokers.metadata())?,
            RequestKind::Fetch(_) | RequestKind::JoinGroup(_) if brokers.freezes && node == 0 => brokers.leaders[0] = 1,
            RequestKind::FindCoordinator(_) => {
                let coordinators =
                    vec![Coordinator { key: "g".into(), node_id: brokers.leaders[0], ..Default::default() }];
                encode_response(out, version, id, &FindCoordinatorResponse { coordinators, ..Default::default() })?;
            }
            RequestKind::JoinGroup(_) => {
                let error_code = ErrorCode::GroupMaxSizeReached.code();
                encode_response(out, version, id, &JoinGroupResponse { error_code, ..Default::default() })?;
            }
            RequestKind::Fetch(request) if request.topics[0].partitions[0].partition == 0 => {
                encode_response(out, version, id, &brokers.fetch(node, &request))?;
            }
            RequestKind::Produce(request) => {
                let batch = request.topic_data[0].partition_data[0].records.clone().unwrap_or_default();
                encode_response(out, version, id, &brokers.produce(node, batch)?)?;
            }
            _ => {}
        }
        stream.write_all(out)?;
    }
}

fn read(reader: &mut Reader, cluster: &mut Cluster, count: usize) -> Tested<Vec<i64>> {
    let start = Instant::now();
    let mut offsets = Vec::new();
    while offsets.len() < count && start.elapsed() < Duration::from_secs(60) {
        reader.fetch(cluster, Duration::from_secs(1))?;
        offsets.extend(reader.take()?.map(|record| record.offset));
    }
    Ok(offsets)
}

#[test]
fn a_new_leader_gets_the_same_batch_after_a_lost_response() -> Tested {
    let (brokers, mut cluster) = Brokers::start()?;
    let mut producer = Producer::new(&mut cluster, "t", ProducerOptions::default())?;
    for offset in 0..2 {
        let record = NewRecord { partition: Some(0), ..NewRecord::default() };
        assert_eq!(producer.send_one(&mut cluster, record)?, RecordDelivery { partition: 0, offset });
    }
    let produced = &brokers.lock().expect("no panic").produced;
    assert!(matches!(&produced[..], [(0, lost), (1, repeated), (1, _)] if lost == repeated), "{produced:?}");
    Ok(())
}

#[test]
fn a_silent_leader_delays_no_other() -> Tested {
    let (_, mut cluster) = Brokers::start()?;
    let mut reader = Reader::new(ReaderOptions::default());
    reader.assign("t", 1, 0, None);
    reader.assign("t", 0, 0, None);
    assert_eq!(read(&mut reader, &mut cluster, 20)?, Vec::from_iter(0..20));
    Ok(())
}

#[test]
fn the_reader_follows_its_leader() -> Tested {
    let (brokers, mut cluster) = Brokers::start()?;
    let mut reader = Reader::new(ReaderOptions::default());
    reader.assign("t", 0, 5, None);
    assert_eq!(read(&mut reader, &mut cluster, 2)?, [5, 6]);
    brokers.lock().expect("no panic").leaders[0] = 1;
    assert_eq!(read(&mut reader, &mut cluster, 2)?, [7, 8]);
    Ok(())
}

#[test]
fn the_reader_and_the_member_leave_a_frozen_broker_before_their_timeout() -> Tested {
    let (brokers, mut cluster) = Brokers::start()?;
    brokers.lock().expect("no panic").freezes = true;
    let mut reader = Reader::new(ReaderOptions::default());
    reader.assign("t", 0, 5, None);
    assert_eq!(read(&mut reader, &mut cluster, 2)?, [5, 6]);

    brokers.lock().expect("no panic").leaders[0] = 0;
    let mut member = GroupMember::new("g", &["t".into()], cluster.config().properties().clone())?;
    let (sender, joins) = std::sync::mpsc::channel();
    thread::spawn(move || sender.send(member.join(&mut cluster, &false.into())));
    let refusal = joins.recv_timeout(Duration::from_secs(60))?.err().and_then(|error| error.code());
    assert_eq!(refusal, Some(ErrorCode::GroupMaxSizeReached), "the successor answers");
    Ok(())
}

#[test]
fn responses_without_progress_end_at_the_timeout() -> Tested {
    let batch = Bytes::from(BatchBuilder::new().append(WallMillis(0), None, None, &[]).build());
    let cut = PartitionData { records: Some(batch.slice(..batch.len() - 1)), ..Default::default() };
    for partitions in [vec![], vec![cut]] {
        let (brokers, mut cluster) = Brokers::with_timeout(Duration::from_secs(2))?;
        let responses = vec![FetchableTopicResponse { topic: "t".into(), partitions, ..Default::default() }];
        brokers.lock().expect("no panic").bad_response = Some(FetchResponse { responses, ..Default::default() });
        let mut reader = Reader::new(ReaderOptions::default());
        reader.assign("t", 0, 0, None);
        assert!(read(&mut reader, &mut cluster, 1).is_err_and(|error| error.to_string().contains("leave out or cut")));
    }
    Ok(())
}

#[test]
fn a_leader_that_keeps_its_records_back_is_a_stall_until_it_sends_one() -> Tested {
    let (brokers, mut cluster) = Brokers::start()?;
    let mut reader = Reader::new(ReaderOptions::default());
    reader.assign("t", 0, 5, None);
    for (high_watermark, stalls) in [(5, 0), (9, 1)] {
        let partitions = vec![PartitionData { high_watermark, ..Default::default() }];
        let responses = vec![FetchableTopicResponse { topic: "t".into(), partitions, ..Default::default() }];
        brokers.lock().expect("no panic").bad_response = Some(FetchResponse { responses, ..Default::default() });
        reader.fetch(&mut cluster, Duration::from_secs(60))?;
        assert_eq!(reader.stalls().count(), stalls);
    }
    brokers.lock().expect("no panic").bad_response = None;
    assert_eq!(read(&mut reader, &mut cluster, 1)?, [5]);
    assert_eq!(reader.stalls().count(), 0);
    Ok(())
}
