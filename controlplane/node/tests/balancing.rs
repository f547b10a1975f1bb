//! How a node that is only a controller learns the sizes and settings of brokers.

use crate::common::cluster::{BrokerListeners, Cluster, member_disk, member_options, plane_of};
use crate::common::peer::decode_request;
use crate::log::{change, logged, setting};
use crate::security::{AUTHORIZER, acls, allow, topic};
use access::{AclOperation, AclResource};
use base::SortedSet;
use bytes::{Bytes, BytesMut};
use image::resource_type;
use pollux_node::{ControlPlaneEvent, NetworkEvent, SocketId};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use wire::messages::api_versions_response::ApiVersion;
use wire::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use wire::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use wire::messages::*;
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind, UnknownTags};

const CONTROLLER: i32 = 9;
const SETTINGS: [&str; 3] =
    ["controller.quorum.voters=9@node-9:9093", "balance.absence.ms=20000", "socket.request.max.bytes=1100000"];
/// One of the two partitions of the topic moves to the second broker.
const PLAN: &str = "balancing begins partitions=1 bytes=1234567";
const UNMEASURED: &str = "balancing cannot read";
const RELAY_TAG: u32 = 20_002;

/// The data planes 1 and 2. The first has all replicas.
#[derive(Default)]
struct Brokers {
    controller_has_route: bool,
    /// Their heartbeats offer no relay, and they know only older versions, like a release of Apache Kafka.
    foreign: SortedSet<i32>,
    /// These nodes may not describe a broker.
    denied: SortedSet<i32>,
    /// The first broker has so many replicas of a deleted topic.
    strays: i32,
    second_has_short_retention: bool,
    /// The controller does not understand the parts of answers. They are kept here.
    lost_parts: Option<Vec<Bytes>>,
    /// Who has tried to connect to whom.
    dials: SortedSet<(i32, i32)>,
    /// Who has asked whom for its sizes.
    asked: SortedSet<(i32, i32)>,
    parts: usize,
    largest_request: usize,
}

impl Brokers {
    fn versions(&self, broker: i32) -> ApiVersionsResponse {
        let version = |api: ApiKey| {
            let max_version = api.stable_versions().max - i16::from(self.foreign.contains(&broker));
            ApiVersion { api_key: api.code(), max_version, ..Default::default() }
        };
        let apis = [ApiKey::ApiVersions, ApiKey::DescribeLogDirs, ApiKey::DescribeConfigs];
        ApiVersionsResponse { api_keys: apis.map(version).into(), ..Default::default() }
    }

    fn directory(&self, broker: i32) -> DescribeLogDirsResult {
        let replica = |partition_index| DescribeLogDirsPartition {
            partition_index,
            partition_size: 1_234_567,
            ..Default::default()
        };
        let topic = |name: &str, count: i32| DescribeLogDirsTopic {
            name: name.into(),
            partitions: (0..count).map(replica).collect(),
            ..Default::default()
        };
        let topics = if broker == 1 { vec![topic("gone", self.strays), topic("t", 2)] } else { Vec::new() };
        DescribeLogDirsResult { topics, total_bytes: 1 << 40, usable_bytes: 1 << 39, ..Default::default() }
    }

    fn settings(&self, broker: i32, request: &DescribeConfigsRequest) -> DescribeConfigsResult {
        assert_eq!(request.resources[0].resource_name, broker.to_string().as_str());
        let retention = if broker == 2 && self.second_has_short_retention { "1000" } else { "5000" };
        let names = request.resources[0].configuration_keys.as_ref().expect("names");
        let configs = [("log.cleanup.policy", "delete"), ("log.retention.ms", retention)]
            .into_iter()
            .filter(|(name, _)| names.iter().any(|asked| asked == *name))
            .map(|(name, value)| DescribeConfigsResourceResult {
                name: name.into(),
                value: Some(value.into()),
                ..Default::default()
            })
            .collect();
        DescribeConfigsResult { configs, ..Default::default() }
    }
}

impl BrokerListeners for Rc<RefCell<Brokers>> {
    fn accepts(&mut self, from: i32, to: i32) -> bool {
        let mut brokers = self.borrow_mut();
        brokers.dials.insert((from, to));
        from != CONTROLLER || brokers.controller_has_route
    }

    fn answer(&mut self, from: i32, to: i32, request: RequestKind) -> Option<ResponseKind> {
        let mut brokers = self.borrow_mut();
        let error_code = if brokers.denied.contains(&from) { ErrorCode::ClusterAuthorizationFailed.code() } else { 0 };
        Some(match request {
            RequestKind::ApiVersions(_) => brokers.versions(to).into(),
            RequestKind::DescribeLogDirs(_) => {
                brokers.asked.insert((from, to));
                DescribeLogDirsResponse { error_code, results: vec![brokers.directory(to)], ..Default::default() }
                    .into()
            }
            RequestKind::DescribeConfigs(request) => {
                let results = vec![DescribeConfigsResult { error_code, ..brokers.settings(to, &request) }];
                DescribeConfigsResponse { results, ..Default::default() }.into()
            }
            _ => return None,
        })
    }

    fn pass_on(&mut self, from: i32, frame: Bytes) -> Bytes {
        let mut brokers = self.borrow_mut();
        brokers.largest_request = brokers.largest_request.max(frame.len());
        let (head, mut request) = decode_request(&frame);
        match &mut request {
            RequestKind::BrokerHeartbeat(it) if brokers.foreign.contains(&from) => it.unknown_tags = UnknownTags::NONE,
            RequestKind::ApiVersions(it) if it.unknown_tags.iter().any(|(tag, _)| *tag == RELAY_TAG) => {
                brokers.parts += 1;
                let Some(lost) = &mut brokers.lost_parts else { return frame };
                lost.push(frame.clone());
                it.unknown_tags = UnknownTags::NONE;
            }
            _ => return frame,
        }
        let mut out = BytesMut::new();
        wire::put_request_header(&mut out, request.api(), head.version, head.correlation_id, None).unwrap();
        request.encode(&mut out, head.version).unwrap();
        out.freeze()
    }
}

struct Site {
    cluster: Cluster,
    brokers: Rc<RefCell<Brokers>>,
}

impl Site {
    /// The second broker is new, and balancing has just been switched on.
    fn start(brokers: Brokers, more: &[&str]) -> Site {
        let brokers = Rc::new(RefCell::new(brokers));
        let mut cluster = Cluster::default();
        cluster.brokers = Some(Box::new(Rc::clone(&brokers)));
        let options = |id, role| member_options(id, &[&SETTINGS[..], more, &[role]].concat());
        cluster.start(CONTROLLER, options(CONTROLLER, "process.roles=controller"), member_disk(CONTROLLER, &[]));
        for id in [1, 2] {
            let mut plane = plane_of(id);
            plane.hello.listeners[0].advertised_host = format!("node-{id}");
            cluster.start(id, options(id, "process.roles=broker"), member_disk(id, &[])).connect(plane);
            cluster.until_ready();
            if id == 1 {
                let creation = CreateTopicsRequest { timeout_ms: 30_000, ..topic("t", 2) };
                assert_eq!(cluster.ask(1, 7, &creation).topics[0].error_code, 0);
            }
        }
        let switch = change(resource_type::BROKER, "", setting("balance.auto", 0, "true"));
        assert_eq!(cluster.ask(1, 1, &switch).responses[0].error_code, 0);
        Site { cluster, brokers }
    }

    /// The log of these seconds. The first survey begins after 5 s, and each relay takes up to 2 s.
    fn log_of(&mut self, seconds: u64) -> String {
        logged(|| self.cluster.pass(Duration::from_secs(seconds))).join("\n")
    }

    #[track_caller]
    fn assert_plans(&mut self, asked: &[(i32, i32)]) {
        let log = self.log_of(10);
        assert!(log.contains(PLAN) && !log.contains("WARN"), "{log}");
        assert_eq!(Vec::from_iter(self.brokers.borrow().asked.iter().copied()), asked);
    }
}

#[test]
fn a_controller_balances_and_watches_without_any_connection_to_a_broker() {
    for failover in ["fast_failover=true", "fast_failover=false"] {
        let mut site = Site::start(Brokers::default(), &[failover]);
        site.assert_plans(&[(1, 1), (2, 2)]);
        let dials = &site.brokers.borrow().dials;
        assert!(dials.iter().all(|(from, _)| *from != CONTROLLER), "{dials:?}");
        assert_eq!(dials.contains(&(1, 2)), failover.ends_with("true"), "the brokers probe each other");
    }
}

#[test]
fn the_sizes_of_200_000_replicas_arrive_in_parts() {
    let mut site = Site::start(Brokers { strays: 200_000, ..Brokers::default() }, &[]);
    site.assert_plans(&[(1, 1), (2, 2)]);
    let brokers = site.brokers.borrow();
    assert!(brokers.parts > 30, "{}", brokers.parts);
    assert!(brokers.largest_request < 129 << 10, "{}", brokers.largest_request);
}

#[test]
fn the_relayed_settings_hold_a_topic_back() {
    let log = Site::start(Brokers { second_has_short_retention: true, ..Brokers::default() }, &[]).log_of(10);
    assert!(log.contains("retention.ms would be 1000 instead of 5000") && !log.contains(PLAN), "{log}");
}

#[test]
fn a_broker_that_does_not_relay_is_asked_directly_or_else_through_another() {
    for (controller_has_route, asked) in [(true, [(2, 2), (CONTROLLER, 1)]), (false, [(2, 1), (2, 2)])] {
        let brokers = Brokers { controller_has_route, foreign: [1].into(), ..Brokers::default() };
        Site::start(brokers, &[]).assert_plans(&asked);
    }
}

#[test]
fn the_controller_asks_directly_if_the_brokers_lack_the_rights() {
    let brokers = Brokers { controller_has_route: true, denied: [1, 2].into(), ..Brokers::default() };
    Site::start(brokers, &[]).assert_plans(&[(1, 1), (2, 2), (CONTROLLER, 1), (CONTROLLER, 2)]);
}

#[test]
fn the_log_names_the_failure_of_each_route_and_the_next_survey_succeeds() {
    let mut site = Site::start(Brokers { denied: [1, 2].into(), ..Brokers::default() }, &[]);
    let log = site.log_of(10);
    let reason = "through a broker: CLUSTER_AUTHORIZATION_FAILED; directly: it does not answer; through a broker: ";
    assert!(log.contains(UNMEASURED) && log.contains(reason) && !log.contains(PLAN), "{log}");
    site.brokers.borrow_mut().denied.clear();
    assert!(site.log_of(20).contains(PLAN));
}

#[test]
fn a_lost_answer_only_delays_the_plan() {
    let mut site = Site::start(Brokers { lost_parts: Some(Vec::new()), ..Brokers::default() }, &[]);
    assert!(!site.log_of(30).contains(PLAN));
    site.brokers.borrow_mut().lost_parts = None;
    assert!(site.log_of(40).contains(PLAN));
}

#[test]
fn an_answer_needs_the_right_of_a_heartbeat() {
    let secured = [
        AUTHORIZER,
        "super.users=User:ANONYMOUS;User:node-1;User:node-2;User:node-9",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL",
        "sasl.enabled.mechanisms=SCRAM-SHA-256",
        "sasl.mechanism.controller.protocol=SCRAM-SHA-256",
    ];
    let mut site = Site::start(Brokers { lost_parts: Some(Vec::new()), ..Brokers::default() }, &secured);
    site.cluster.ask(1, 3, &acls([allow("node-4", AclOperation::ClusterAction, AclResource::Cluster)]));
    site.log_of(10);
    let parts = site.brokers.borrow_mut().lost_parts.take().expect("they were kept");
    for (number, user) in (1_000_000..).zip([None, Some("ann"), Some("node-4")]) {
        let socket = SocketId::Accepted(number);
        let accepted = NetworkEvent::Accepted { socket, listener: "CONTROLLER".into(), peer_host: "::1".into() };
        let login = user.map(|user| NetworkEvent::Authenticated { socket, principal: base::Principal::user(user) });
        let frames = parts.iter().map(|frame| NetworkEvent::Frame { socket, frame: frame.clone() });
        for event in [accepted].into_iter().chain(login).chain(frames) {
            site.cluster.node(CONTROLLER).event(ControlPlaneEvent::Network(event));
        }
        assert_eq!(site.log_of(1).contains(PLAN), user == Some("node-4"), "{user:?}");
    }
}
