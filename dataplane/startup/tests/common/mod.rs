//! A data plane in this process, its control plane, and its clients.

use base::*;
use batch::BatchBuilder;
use bytes::{Bytes, BytesMut};
use link::*;
use settings::NodeConfig;
use startup::{DataplaneOptions, DriveOptions, claim_cpus, run_dataplane};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};
use wire::messages::*;
use wire::{Decoder, KafkaString, Message, Request, encode_request};

pub const CLUSTER: &str = "AAAAAAAAAAAAAAAAAAAAAQ";
pub const TOPIC: TopicId = TopicId(Uuid(4242));
pub const DEADLINE: Duration = Duration::from_secs(20);

/// Calls `holds` until it returns true. After `DEADLINE`, the test fails and names `what`.
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < DEADLINE, "{what}");
    }
}

pub struct Dataplane {
    pub thread: std::thread::JoinHandle<()>,
    pub address: String,
}

pub fn start(directory: &Path, ephemeral: bool, set: &[&str]) -> Dataplane {
    start_with(directory, ephemeral, &[&["listen=\"127.0.0.1:0\""], set].concat())
}

pub fn options(directory: &Path, ephemeral: bool, set: &[&str]) -> DataplaneOptions {
    let mut overrides = vec![format!("directory={:?}", directory.display())];
    overrides.extend(set.iter().map(|set| (*set).to_owned()));
    DataplaneOptions {
        config: NodeConfig::laptop(&overrides).unwrap(),
        drives: vec![DriveOptions {
            name: directory.display().to_string(),
            device: base::DeviceName::Path(directory.join("namespace")),
            id: Uuid(99),
            is_new: !directory.join("namespace").exists(),
        }],
        ephemeral,
        is_member: false,
        has_run: directory.join("namespace").exists(),
        cluster_id: CLUSTER.into(),
        former_cluster_ids: Vec::new(),
        link: directory.join("link.sock"),
        counters: directory.join("counters"),
        inspection: directory.join("ports.sock"),
        ledgers: directory.to_owned(),
        seed: 7,
        log_lines_dropped: || 0,
        fua_stand_in: None,
    }
}

pub fn start_with(directory: &Path, ephemeral: bool, set: &[&str]) -> Dataplane {
    run(options(directory, ephemeral, set))
}

pub fn run(options: DataplaneOptions) -> Dataplane {
    let (sender, receiver) = mpsc::channel();
    let thread = std::thread::spawn(move || {
        let cpus = claim_cpus(&options.config.node.cores).unwrap();
        run_dataplane(options, cpus.plan.clone(), &mut move |address, _| sender.send(address).unwrap()).unwrap();
    });
    let address = receiver.recv_timeout(DEADLINE).expect("it listens");
    Dataplane { thread, address }
}

pub fn provenance(metadata_offset: i64) -> Provenance {
    Provenance { cluster_id: CLUSTER.into(), quorum_epoch: 1, metadata_offset, caught_up: true }
}

/// This node leads a partition of topic `t`.
pub fn assignment(topic: TopicId, index: i32, epoch: i32) -> PartitionAssignment {
    PartitionAssignment {
        partition: PartitionId { topic, index: PartitionIndex(index) },
        topic_name: "t".into(),
        created_at: 1,
        directory: None,
        leader: Some(NodeId(1)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(epoch),
        replicas: vec![NodeId(1)],
        isr: vec![NodeId(1)],
        recovering: false,
        config: Vec::new(),
    }
}

/// Topic `t`, whose partitions this node leads.
pub fn view_topic(id: TopicId, partitions: i32, epoch: i32) -> ViewChange {
    let partition = |index| ViewPartition {
        index: PartitionIndex(index),
        leader: Some(NodeId(1)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(epoch),
        replicas: vec![NodeId(1)],
        isr: vec![NodeId(1)],
        eligible_leader_replicas: vec![],
        last_known_elr: vec![],
        offline: vec![],
    };
    ViewChange::Topic(ViewTopic { id, name: "t".into(), partitions: (0..partitions).map(partition).collect() })
}

/// Settings by name.
type Texts<'a> = [(&'a str, &'a str)];

fn owned(texts: &Texts) -> Vec<(String, String)> {
    texts.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// The control plane's end of the link.
pub struct ControlPlane {
    pub socket: UnixStream,
    pub framer: Framer,
    pub hello: Option<Box<DataplaneHello>>,
    /// The last one that has come.
    pub report: Option<ReplicaReport>,
}

impl ControlPlane {
    pub fn connect(directory: &Path) -> ControlPlane {
        let socket = UnixStream::connect(directory.join("link.sock")).unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        let mut plane = ControlPlane { socket, framer: Framer::default(), hello: None, report: None };
        let ToControlPlane::Hello(hello) = plane.next() else { panic!("hello comes first") };
        plane.hello = Some(hello);
        plane
    }

    pub fn next(&mut self) -> ToControlPlane {
        loop {
            if let Some(message) = self.framer.poll_message().unwrap() {
                if let ToControlPlane::ReplicaReports { reports, .. } = &message {
                    self.report = reports.last().copied();
                }
                return message;
            }
            let mut bytes = [0; 65536];
            let count = self.socket.read(&mut bytes).unwrap();
            assert!(count > 0, "the link closed");
            self.framer.push(&bytes[..count]);
        }
    }

    pub fn wait(&mut self, mut wanted: impl FnMut(&ToControlPlane) -> bool) -> ToControlPlane {
        loop {
            let message = self.next();
            if wanted(&message) {
                return message;
            }
        }
    }

    pub fn say(&mut self, message: ToDataplane) {
        let mut bytes = Vec::new();
        frame::encode(&message, &mut bytes);
        self.socket.write_all(&bytes).unwrap();
    }

    pub fn greet(&mut self) {
        self.say(ToDataplane::Hello(ControlPlaneHello {
            protocol_version: PROTOCOL_VERSION,
            cluster_id: CLUSTER.into(),
            node_id: NodeId(1),
            incarnation: Uuid(5),
        }));
    }

    /// Sends assignments and metadata for one topic with `partitions` partitions, and waits until they are applied.
    pub fn state(&mut self, offset: i64, epoch: i32, partitions: i32) {
        self.state_with(offset, epoch, partitions, &[], &[]);
    }

    /// As `state`, with settings of the topic and dynamic settings of all brokers.
    pub fn state_with(&mut self, offset: i64, epoch: i32, partitions: i32, topic: &Texts, cluster: &Texts) {
        let hello = self.hello.clone().unwrap();
        self.greet();
        let provenance = provenance(offset);
        let assignments = (0..partitions)
            .map(|index| PartitionAssignment { config: owned(topic), ..assignment(TOPIC, index, epoch) });
        let assignments = assignments.collect();
        let part = AssignmentsPart {
            provenance: provenance.clone(),
            is_whole: true,
            last: true,
            assignments,
            removals: vec![],
        };
        self.say(ToDataplane::Assignments(Box::new(part)));
        let listener = hello.listeners[0].clone();
        let changes = vec![
            ViewChange::Broker(ViewBroker {
                id: NodeId(1),
                epoch: BrokerEpoch(1),
                incarnation: Uuid(5),
                rack: None,
                fenced: false,
                in_controlled_shutdown: false,
                listeners: vec![(listener.name, listener.advertised_host, listener.advertised_port, 0)],
            }),
            view_topic(TOPIC, partitions, epoch),
            ViewChange::Config { resource: ConfigResource::BrokerDefault, entries: owned(cluster) },
        ];
        self.say(ToDataplane::View(Box::new(ViewPart { provenance, is_whole: true, last: true, changes })));
        self.say(ToDataplane::ProducerIds { first: 1000, count: 1000 });
        self.wait_until_applied(offset);
    }

    fn wait_until_applied(&mut self, offset: i64) {
        let mut waiting = 2;
        while waiting > 0 {
            match self.next() {
                ToControlPlane::AssignmentsApplied { metadata_offset }
                | ToControlPlane::ViewApplied { metadata_offset } => {
                    assert_eq!(metadata_offset, offset);
                    waiting -= 1;
                }
                _ => {}
            }
        }
    }

    pub fn stop(mut self, dataplane: Dataplane) {
        self.say(ToDataplane::Stop);
        self.wait(|up| matches!(up, ToControlPlane::Stopped));
        dataplane.thread.join().unwrap();
    }
}

pub struct Client {
    pub socket: TcpStream,
    pub next: i32,
}

impl Client {
    pub fn connect(dataplane: &Dataplane) -> Client {
        let socket = TcpStream::connect(&dataplane.address).unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        socket.set_nodelay(true).unwrap();
        Client { socket, next: 0 }
    }

    pub fn ask<R: Request>(&mut self, version: i16, body: &R) -> R::Response
    where
        R::Response: Message,
    {
        self.try_ask(version, body).expect("the connection stays")
    }

    pub fn try_ask<R: Request>(&mut self, version: i16, body: &R) -> std::io::Result<R::Response>
    where
        R::Response: Message,
    {
        self.next += 1;
        let mut out = BytesMut::new();
        encode_request(&mut out, version, self.next, Some("test"), body).unwrap();
        self.socket.write_all(&out)?;
        let bytes = Bytes::from(self.try_frame()?);
        let mut d = Decoder::shared(&bytes);
        assert_eq!(wire::read_response_header(&mut d, R::API, version), Ok(self.next));
        let response = R::Response::decode(&mut d, version).unwrap();
        d.finish().unwrap();
        Ok(response)
    }

    /// The bytes of the next response.
    pub fn frame(&mut self) -> Vec<u8> {
        self.try_frame().expect("the connection stays")
    }

    fn try_frame(&mut self) -> std::io::Result<Vec<u8>> {
        let mut size = [0; 4];
        self.socket.read_exact(&mut size)?;
        let mut bytes = vec![0; i32::from_be_bytes(size) as usize];
        self.socket.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    /// Waits until the core of this connection has the view in which the node serves the partition.
    pub fn wait_until_served(&mut self, partition: i32) {
        let began = Instant::now();
        while self.fetch(partition, i64::MAX, 0).error_code != wire::ErrorCode::OffsetOutOfRange.code() {
            assert!(began.elapsed() < DEADLINE, "partition {partition} is not served");
        }
    }

    pub fn produce(&mut self, partition: i32, records: Bytes) -> produce_response::PartitionProduceResponse {
        self.try_produce(partition, records).expect("the connection stays")
    }

    pub fn try_produce(
        &mut self,
        partition: i32,
        records: Bytes,
    ) -> std::io::Result<produce_response::PartitionProduceResponse> {
        let request = produce_request(&["t"], partition, records);
        Ok(self.try_ask(9, &request)?.responses.remove(0).partition_responses.remove(0))
    }

    pub fn fetch(&mut self, partition: i32, offset: i64, wait_ms: i32) -> fetch_response::PartitionData {
        self.fetch_of(partition, offset, wait_ms, 1 << 20)
    }

    pub fn fetch_of(
        &mut self,
        partition: i32,
        offset: i64,
        wait_ms: i32,
        bytes_max: i32,
    ) -> fetch_response::PartitionData {
        let request = fetch_request(partition, offset, wait_ms, bytes_max);
        self.ask(11, &request).responses.remove(0).partitions.remove(0)
    }
}

/// A request with the same records for one partition of each topic.
pub fn produce_request(topics: &[&str], partition: i32, records: Bytes) -> ProduceRequest {
    use produce_request::{PartitionProduceData, TopicProduceData};
    let data = PartitionProduceData { index: partition, records: Some(records), ..Default::default() };
    let topic = |name: &&str| TopicProduceData {
        name: KafkaString::from(*name),
        partition_data: vec![data.clone()],
        ..Default::default()
    };
    ProduceRequest { acks: -1, timeout_ms: 5000, topic_data: topics.iter().map(topic).collect(), ..Default::default() }
}

/// A request with a batch for each of these partitions of topic `t`.
pub fn produce_to_each(batches: impl IntoIterator<Item = (i32, Bytes)>) -> ProduceRequest {
    use produce_request::PartitionProduceData;
    let data = |(index, records)| PartitionProduceData { index, records: Some(records), ..Default::default() };
    let mut request = produce_request(&["t"], 0, Bytes::new());
    request.topic_data[0].partition_data = batches.into_iter().map(data).collect();
    request
}

pub fn fetch_request(partition: i32, offset: i64, wait_ms: i32, bytes_max: i32) -> FetchRequest {
    use fetch_request::{FetchPartition, FetchTopic};
    let asked =
        FetchPartition { partition, fetch_offset: offset, partition_max_bytes: bytes_max, ..Default::default() };
    let topic = FetchTopic { topic: KafkaString::from("t"), partitions: vec![asked], ..Default::default() };
    FetchRequest { max_wait_ms: wait_ms, min_bytes: 1, max_bytes: 50 << 20, topics: vec![topic], ..Default::default() }
}

pub fn records(values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for (i, value) in values.iter().enumerate() {
        builder.append(WallMillis(1_700_000_000_000 + i as i64), None, Some(value.as_bytes()), &[]);
    }
    Bytes::from(builder.build())
}

pub fn values(data: &fetch_response::PartitionData) -> Vec<(i64, String)> {
    let bytes = data.records.clone().unwrap_or_default();
    let mut all = Vec::new();
    for view in batch::Batches::new(&bytes) {
        let view = view.unwrap();
        for record in view.records().expect("uncompressed") {
            let record = record.unwrap();
            let text = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
            all.push((view.base_offset().0 + i64::from(record.offset_delta), text));
        }
    }
    all
}

/// Sends a request. Returns whether the client gets a response before its connection is closed.
pub fn is_served(client: &mut Client) -> bool {
    let mut out = BytesMut::new();
    encode_request(&mut out, 0, 1, Some("test"), &ApiVersionsRequest::default()).unwrap();
    // The data plane may have closed the connection already.
    let _ = client.socket.write_all(&out);
    let mut size = [0; 4];
    let served = client.socket.read_exact(&mut size).is_ok();
    if served {
        let mut rest = vec![0; i32::from_be_bytes(size) as usize];
        client.socket.read_exact(&mut rest).unwrap();
    }
    served
}
