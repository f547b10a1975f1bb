//! Asks the cluster what a client has to know before it can send or read records. Its calls block.

use crate::brokers::cluster::{Broker, Cluster};
use crate::brokers::routes::SILENCE;
use crate::error::PerfError;
use base::{NodeId, ProducerEpoch, ProducerId, SortedMap};
use client::Address;
use client::connection::{CallError, ClientSecurity, Connection, api_versions_request};
use names::{DialError, ExpectedBroker, FIRST_ANSWER_WAIT, Resolver, WRONG_PEER, dial};
use std::io;
use std::net::TcpStream;
use std::time::{Duration, Instant};
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::metadata_response::MetadataResponseBroker;
use wire::messages::{
    CreateTopicsRequest, InitProducerIdRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse,
};
use wire::{ApiKey, ErrorCode, KafkaString, Request, VersionRange};

/// A broker that needs longer for an answer is left for the next one.
const CALL_TIME_MAX: Duration = Duration::from_secs(10);
/// Creating a topic and electing its leaders may take so long.
const TOPIC_TIME_MAX: Duration = Duration::from_secs(30);
const BETWEEN_LOOKS: Duration = Duration::from_millis(20);
const API_VERSIONS_VERSION: i16 = 3;
const METADATA_VERSION: i16 = 12;

/// Stand for a time in `offsets`, as in Kafka's ListOffsets.
pub(crate) const FIRST_OFFSET: i64 = -2;
pub(crate) const END_OFFSET: i64 = -1;

/// A topic to create. -1 stands for the default of the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NewTopic<'a> {
    pub partitions: i32,
    pub replication_factor: i16,
    /// Names and values of the topic's settings.
    pub configs: &'a [(String, String)],
}

/// A connection, and the versions that its broker supports.
pub(crate) struct Session {
    connection: Connection,
    versions: SortedMap<i16, VersionRange>,
    /// A call was answered. Without a login, listeners with SASL answer nothing but ApiVersions.
    has_worked: bool,
}

pub(crate) struct Admin {
    bootstrap: String,
    security: ClientSecurity,
    session: Option<Session>,
    /// Brokers from the metadata. They are asked if no bootstrap server answers.
    brokers: Vec<Broker>,
    /// The ids and addresses in the last metadata. These brokers stand in for one that is silent.
    advertised: Vec<(i32, Address)>,
    cluster_id: Option<KafkaString>,
}

impl Session {
    /// Tries each address of the name.
    fn open(to: &Address, expected: Option<&ExpectedBroker>, security: &ClientSecurity) -> Result<Session, CallError> {
        Session::open_within(CALL_TIME_MAX, to, expected, security)
    }

    fn open_within(
        patience: Duration,
        to: &Address,
        expected: Option<&ExpectedBroker>,
        security: &ClientSecurity,
    ) -> Result<Session, CallError> {
        let greet = |stream| Session::greet(stream, &to.host, patience, expected, security);
        dial(Resolver::system(), &to.host, to.port, patience, greet).map_err(|error| match error {
            DialError::Connect(error) => error.into(),
            DialError::Greeting(error) => error,
        })
    }

    fn greet(
        stream: TcpStream,
        host: &str,
        patience: Duration,
        expected: Option<&ExpectedBroker>,
        security: &ClientSecurity,
    ) -> Result<Session, CallError> {
        let mut connection = Connection::over_secured(stream, host, patience, security)?;
        let response = connection.call(API_VERSIONS_VERSION, &api_versions_request())?;
        if let Some(expected) = expected.filter(|_| ExpectedBroker::can_ask(&response.api_keys))
            && ExpectedBroker::is_denied_by(connection.call(ExpectedBroker::VERSION, &expected.request())?.error_code)
        {
            return Err(CallError::Io(io::Error::other(WRONG_PEER)));
        }
        let versions = response.api_keys.iter();
        let versions = versions.map(|api| (api.api_key, VersionRange { min: api.min_version, max: api.max_version }));
        Ok(Session { versions: versions.collect(), connection, has_worked: false })
    }

    /// The newest version up to `newest` that the broker supports as well.
    fn version(&self, api: ApiKey, newest: i16) -> Result<i16, PerfError> {
        let theirs = self.versions.get(&api.code());
        let version = theirs.map(|theirs| theirs.max.min(newest));
        let is_common = |version: &i16| api.supports(*version) && theirs.is_some_and(|theirs| *version >= theirs.min);
        version.filter(is_common).ok_or_else(|| {
            PerfError::Cluster(format!("the broker supports no version of {api} that `pollux perf` supports"))
        })
    }

    /// After an error, the session cannot be used any more.
    pub fn call<R: Request>(&mut self, newest: i16, request: &R) -> Result<R::Response, PerfError> {
        let answer = self.connection.call(self.version(R::API, newest)?, request);
        let answer = answer.map_err(|error| {
            let reason = if self.has_worked { error.to_string() } else { explained(&error) };
            PerfError::Cluster(format!("{} failed: {reason}", R::API))
        })?;
        self.has_worked = true;
        Ok(answer)
    }
}

impl Admin {
    /// `bootstrap` is a list such as `host1:9092,host2:9092`.
    pub fn connect(bootstrap: &str, security: &ClientSecurity) -> Result<Admin, PerfError> {
        let mut admin = Admin {
            bootstrap: bootstrap.to_owned(),
            security: security.clone(),
            session: None,
            brokers: Vec::new(),
            advertised: Vec::new(),
            cluster_id: None,
        };
        admin.session()?;
        Ok(admin)
    }

    /// The open connection, or one to the first server that answers.
    fn session(&mut self) -> Result<&mut Session, PerfError> {
        let session = match self.session.take() {
            Some(session) => session,
            None => self.open()?,
        };
        Ok(self.session.insert(session))
    }

    fn open(&self) -> Result<Session, PerfError> {
        let mut reasons = Vec::new();
        for server in self.bootstrap.split(',').map(str::trim).filter(|server| !server.is_empty()) {
            match Address::parse(server).map(|address| Session::open(&address, None, &self.security)) {
                Some(Ok(session)) => return Ok(session),
                Some(Err(error)) if error.is_failed_login() && self.brokers.is_empty() => {
                    return Err(PerfError::Cluster(format!("cannot log in at {server}: {error}")));
                }
                Some(Err(error)) => reasons.push(format!("{server}: {}", explained(&error))),
                None => reasons.push(format!("{server}: write it as HOST:PORT, such as one:9092 or [::1]:9092")),
            }
        }
        if let Some(session) = self.brokers.iter().find_map(|broker| self.connect_to(broker).ok()) {
            return Ok(session);
        }
        reasons.dedup();
        Err(PerfError::Cluster(format!("no broker answers ({}): check --bootstrap-server", reasons.join("; "))))
    }

    pub fn connect_to(&self, broker: &Broker) -> Result<Session, PerfError> {
        self.connect_to_node(broker.id, &Address { host: broker.host.clone(), port: broker.address.port() })
    }

    pub fn connect_to_node(&self, id: i32, advertised: &Address) -> Result<Session, PerfError> {
        let expected = self.cluster_id.clone().map(|cluster_id| ExpectedBroker { cluster_id, node: NodeId(id) });
        Session::open(advertised, expected.as_ref(), &self.security)
            .map_err(|error| PerfError::Cluster(format!("broker {id} at {advertised}: {}", explained(&error))))
    }

    /// Chooses the address for the connections that measure. Of several, it takes the one at which the broker answers.
    fn locate(&self, broker: &MetadataResponseBroker) -> Result<Broker, PerfError> {
        let id = broker.node_id;
        let advertised = Address::advertised(&broker.host, broker.port);
        let addresses = Resolver::system().addresses(&advertised.host, advertised.port, FIRST_ANSWER_WAIT);
        let addresses = addresses
            .map_err(|error| PerfError::Cluster(format!("broker {id} says that it is at {advertised}, but {error}")))?;
        let session = if addresses.len() > 1 { self.connect_to_node(id, &advertised).ok() } else { None };
        let answering = session.and_then(|session| session.connection.stream().peer_addr().ok());
        Ok(Broker { id, host: advertised.host, address: answering.unwrap_or(addresses[0]) })
    }

    pub fn version(&mut self, api: ApiKey, newest: i16) -> Result<i16, PerfError> {
        self.session()?.version(api, newest)
    }

    /// Sends a request and returns its response. After an error, the next call connects again.
    pub fn call<R: Request>(&mut self, newest: i16, request: &R) -> Result<R::Response, PerfError> {
        let answer = self.session()?.call(newest, request);
        if answer.is_err() {
            self.session = None;
        }
        answer
    }

    /// The brokers, and the partitions of these topics. It creates no topic.
    pub fn metadata(&mut self, topics: &[&str]) -> Result<MetadataResponse, PerfError> {
        let wished = |name: &&str| MetadataRequestTopic { name: Some(KafkaString::from(*name)), ..Default::default() };
        let topics = Some(topics.iter().map(wished).collect());
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let response = match self.prompt_metadata(&request) {
            Some(response) => response,
            None => self.call(METADATA_VERSION, &request)?,
        };
        let brokers = response.brokers.iter();
        self.advertised = brokers.map(|it| (it.node_id, Address::advertised(&it.host, it.port))).collect();
        Ok(response)
    }

    /// The answer of the first broker that is not silent. The next calls go to that broker.
    fn prompt_metadata(&mut self, request: &MetadataRequest) -> Option<MetadataResponse> {
        if self.advertised.len() < 2 {
            return None;
        }
        let others = self.advertised.iter().filter_map(|(id, address)| {
            let expected = self.cluster_id.clone().map(|cluster_id| ExpectedBroker { cluster_id, node: NodeId(*id) });
            Session::open_within(SILENCE, address, expected.as_ref(), &self.security).ok()
        });
        for mut session in self.session.take().into_iter().chain(others) {
            session.connection.set_patience(SILENCE);
            if let Ok(response) = session.call(METADATA_VERSION, request) {
                session.connection.set_patience(CALL_TIME_MAX);
                self.session = Some(session);
                return Some(response);
            }
        }
        None
    }

    /// The leaders of a topic.
    pub fn cluster(&mut self, topic: &str) -> Result<Cluster, PerfError> {
        let response = self.metadata(&[topic])?;
        let found = response.topics.first();
        match found.and_then(|found| ErrorCode::from_code(found.error_code)) {
            Some(ErrorCode::None | ErrorCode::LeaderNotAvailable) => {}
            Some(ErrorCode::UnknownTopicOrPartition) => {
                let text = format!("the topic {topic} does not exist: create it, or add --create-topic");
                return Err(PerfError::Cluster(text));
            }
            _ => {
                let name = ErrorCode::name_of(found.map_or(-1, |found| found.error_code));
                return Err(PerfError::Cluster(format!("the metadata of the topic {topic}: {name}")));
            }
        }
        self.cluster_id = response.cluster_id.clone();
        let brokers = response.brokers.iter().map(|broker| self.locate(broker)).collect::<Result<_, _>>()?;
        let cluster = cluster(&response, brokers)?;
        self.brokers = cluster.brokers.clone();
        Ok(cluster)
    }

    /// The same, when all partitions have a leader.
    pub fn led_cluster(&mut self, topic: &str) -> Result<Cluster, PerfError> {
        let until = Instant::now() + TOPIC_TIME_MAX;
        loop {
            let cluster = self.cluster(topic)?;
            let Some(partition) = cluster.leaders.iter().position(Option::is_none) else { return Ok(cluster) };
            if Instant::now() > until {
                let seconds = TOPIC_TIME_MAX.as_secs();
                let text = format!("partition {partition} of the topic {topic} has had no leader for {seconds} s");
                return Err(PerfError::Cluster(text));
            }
            std::thread::sleep(BETWEEN_LOOKS);
        }
    }

    /// Creates a topic. Returns false if it exists.
    pub fn create_topic(&mut self, name: &str, topic: NewTopic<'_>) -> Result<bool, PerfError> {
        let NewTopic { partitions, replication_factor, configs } = topic;
        let config = |(name, value): &(String, String)| CreatableTopicConfig {
            name: KafkaString::from(name.as_str()),
            value: Some(KafkaString::from(value.as_str())),
            ..Default::default()
        };
        let topic = CreatableTopic {
            name: KafkaString::from(name),
            num_partitions: partitions,
            replication_factor,
            configs: configs.iter().map(config).collect(),
            ..Default::default()
        };
        let timeout_ms = TOPIC_TIME_MAX.as_millis() as i32;
        let response = self.call(7, &CreateTopicsRequest { topics: vec![topic], timeout_ms, ..Default::default() })?;
        let found = response.topics.first();
        let code = found.map_or(-1, |found| found.error_code);
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::TopicAlreadyExists) => return Ok(false),
            _ => {
                let message = found.and_then(|found| found.error_message.as_ref()).map_or("", |text| text.as_str());
                let text = format!("the topic {name} cannot be created: {} {message}", ErrorCode::name_of(code));
                return Err(PerfError::Cluster(text));
            }
        }
        // The broker that was asked may hear of the topic later than the controller.
        let until = Instant::now() + TOPIC_TIME_MAX;
        while let Err(error) = self.cluster(name) {
            if Instant::now() > until {
                return Err(error);
            }
            std::thread::sleep(BETWEEN_LOOKS);
        }
        Ok(true)
    }

    /// The offset of each partition at a time: `FIRST_OFFSET` or `END_OFFSET`. The leaders know it.
    pub fn offsets(&mut self, topic: &str, cluster: &Cluster, time: i64) -> Result<Vec<i64>, PerfError> {
        let mut offsets = vec![0; cluster.leaders.len()];
        for broker in &cluster.brokers {
            let is_led = |(_, leader): &(usize, &Option<i32>)| **leader == Some(broker.id);
            let led = cluster.leaders.iter().enumerate().filter(is_led);
            let partitions: Vec<ListOffsetsPartition> = led
                .map(|(index, _)| ListOffsetsPartition {
                    partition_index: index as i32,
                    timestamp: time,
                    ..Default::default()
                })
                .collect();
            if partitions.is_empty() {
                continue;
            }
            let topics = vec![ListOffsetsTopic { name: KafkaString::from(topic), partitions, ..Default::default() }];
            let mut session = self.connect_to(broker)?;
            let response = session.call(7, &ListOffsetsRequest { replica_id: -1, topics, ..Default::default() })?;
            for found in response.topics.iter().flat_map(|topic| &topic.partitions) {
                if found.error_code != ErrorCode::None.code() {
                    let (index, name) = (found.partition_index, ErrorCode::name_of(found.error_code));
                    return Err(PerfError::Cluster(format!("the offsets of partition {index}: {name}")));
                }
                if let Some(offset) = offsets.get_mut(found.partition_index as usize) {
                    *offset = found.offset;
                }
            }
        }
        Ok(offsets)
    }

    /// A new id for an idempotent producer.
    pub fn producer_id(&mut self) -> Result<(ProducerId, ProducerEpoch), PerfError> {
        let request =
            InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: i32::MAX, ..Default::default() };
        let response = retry(|| self.call(4, &request), |response| response.error_code)?;
        if response.error_code != ErrorCode::None.code() {
            let name = ErrorCode::name_of(response.error_code);
            return Err(PerfError::Cluster(format!("the broker gives no producer id: {name}")));
        }
        Ok((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)))
    }
}

/// Repeats a request while its response has an error that may pass. Returns the last response.
pub(crate) fn retry<R>(
    mut call: impl FnMut() -> Result<R, PerfError>,
    error_code: impl Fn(&R) -> i16,
) -> Result<R, PerfError> {
    let until = Instant::now() + TOPIC_TIME_MAX;
    loop {
        let response = call()?;
        let may_pass = ErrorCode::from_code(error_code(&response)).is_some_and(ErrorCode::is_retriable);
        if !may_pass || Instant::now() >= until {
            return Ok(response);
        }
        std::thread::sleep(BETWEEN_LOOKS);
    }
}

/// A listener with another security protocol closes the connection, or answers with bytes that are no response.
fn explained(error: &CallError) -> String {
    match error {
        CallError::Closed | CallError::Malformed(_) => {
            format!("{error} (does this listener use TLS or SASL? security.protocol has to match it)")
        }
        _ => error.to_string(),
    }
}

fn cluster(response: &MetadataResponse, brokers: Vec<Broker>) -> Result<Cluster, PerfError> {
    let topic = response.topics.first().ok_or_else(|| PerfError::Cluster("the metadata names no topic".to_owned()))?;
    let mut leaders = vec![None; topic.partitions.len()];
    for partition in &topic.partitions {
        let index = usize::try_from(partition.partition_index).unwrap_or(usize::MAX);
        if let Some(leader) = leaders.get_mut(index) {
            *leader = Some(partition.leader_id).filter(|id| *id >= 0);
        }
    }
    Ok(Cluster { brokers, topic_id: topic.topic_id, leaders })
}
