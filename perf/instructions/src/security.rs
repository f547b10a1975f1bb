//! Nodes with 10,000 ACLs, and listeners with TLS.

use harness::NODE_PATIENCE;
use harness::secured_run::{texts_of, tls_file};
use harness::{BrokerOptions, Result, free_ports, succeeded, wait};
use perf::client::{ClientSecurity, Connection};
use std::net::SocketAddr;
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::create_acls_request::AclCreation;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{CreateAclsRequest, MetadataRequest};

/// No ACL names the cluster, so everybody may create topics and ACLs.
pub const AUTHORIZER: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];
/// With an authorizer, the KRaft voters must be super users. These settings make them log in as a super user.
/// Clients and followers stay anonymous, so the node checks their requests against the ACLs.
pub const VOTER_LOGIN: [&str; 5] = [
    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms=PLAIN",
    "sasl.mechanism.controller.protocol=PLAIN",
    "listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
     username=voter password=voter user_voter=voter;",
    "super.users=User:voter",
];
/// A case with ACLs may take so many times the instructions of the same case without.
pub const ACL_RATIO_MAX: f64 = 1.05;
const ACLS: usize = 10_000;
const ACLS_PER_REQUEST: usize = 1000;
/// All measured topics begin with this.
const MEASURED: &str = "instructions";

/// Kafka's numbers.
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const ALL_OPERATIONS: i8 = 2;
const ALLOW: i8 = 3;

/// Where and how the clients of a case connect.
#[derive(Clone)]
pub struct Endpoint {
    address: SocketAddr,
    security: ClientSecurity,
}

impl Endpoint {
    pub fn plain(address: SocketAddr) -> Endpoint {
        Endpoint { address, security: ClientSecurity::default() }
    }

    /// Gives a node that has not started yet a second listener, with TLS 1.3 and AES-256-GCM.
    pub fn add_tls(options: &mut BrokerOptions) -> Result<Endpoint> {
        let port = free_ports(1)?[0];
        options.second_listener = Some(port);
        options.settings.extend(texts_of(&[
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OTHER:SSL,CONTROLLER:PLAINTEXT"),
            ("ssl.keystore.location", &tls_file("node-renewed.pem")),
            ("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384"),
        ]));
        let client = [("security.protocol", "SSL"), ("ssl.truststore.location", &tls_file("ca.pem"))];
        Ok(Endpoint { address: ([127, 0, 0, 1], port).into(), security: ClientSecurity::from_pairs(client)? })
    }

    pub fn connect(&self, patience: Duration) -> Result<Connection> {
        Ok(Connection::open_secured(self.address, patience, &self.security)?)
    }
}

pub fn has_authorizer(settings: &[String]) -> bool {
    settings.iter().any(|setting| setting == AUTHORIZER[0])
}

/// Creates the ACLs if the node's settings name an authorizer, and waits until they are in force.
pub fn create_acls(node: SocketAddr, settings: &[String]) -> Result<()> {
    if !has_authorizer(settings) {
        return Ok(());
    }
    let mut connection = Connection::open(node, NODE_PATIENCE)?;
    let acls: Vec<AclCreation> = (0..ACLS).map(acl).collect();
    for part in acls.chunks(ACLS_PER_REQUEST) {
        let response = connection.call(3, &CreateAclsRequest { creations: part.to_vec(), ..Default::default() })?;
        response.results.iter().try_for_each(|result| succeeded("CreateAcls", Some(result.error_code)))?;
    }
    let last = MetadataRequestTopic { name: Some(acl(ACLS - 1).resource_name), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![last]), allow_auto_topic_creation: false, ..Default::default() };
    wait::until("the last ACL", NODE_PATIENCE, || {
        let topics = connection.call(12, &request)?.topics;
        Ok(topics.iter().any(|topic| topic.error_code == ErrorCode::TopicAuthorizationFailed.code()).then_some(()))
    })
}

/// The first ACL lets the clients in. A tenth gives the measured topics to other users. The rest names other topics.
fn acl(number: usize) -> AclCreation {
    let name = if number.is_multiple_of(10) { MEASURED.to_owned() } else { format!("instruction-{number:05}") };
    AclCreation {
        resource_type: TOPIC,
        resource_name: name.into(),
        resource_pattern_type: if number.is_multiple_of(2) { PREFIXED } else { LITERAL },
        principal: if number == 0 { "User:ANONYMOUS".into() } else { format!("User:{number}").into() },
        host: "*".into(),
        operation: ALL_OPERATIONS,
        permission_type: ALLOW,
        ..Default::default()
    }
}

/// A sentence if the ACLs cost too much.
pub fn acl_excess(case: &str, with: f64, without: f64) -> Option<String> {
    let ratio = with / without;
    (ratio > ACL_RATIO_MAX)
        .then(|| format!("With ACLs, `{case}` takes {ratio:.3} times as much. The limit is {ACL_RATIO_MAX}."))
}
