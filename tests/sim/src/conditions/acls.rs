//! The nodes have an authorizer. The workloads run as an ordinary user, a stranger has no right, and an operator grants
//! and revokes the rights of guests during the faults.

use super::permits::Permit;
use super::permits::Verdict::{Admitted, Refused};
use super::requests::{FETCH_VERSION, append, creation, fetch, fetch_body, metadata};
use super::visitor::{Change, Rules, Terms, Visits};
use crate::multi_node::security::{GUESTS, NODE_USER, OPERATOR, STRANGER, WORKER, plain_account};
use crate::multi_node::{CONTROLLER_PORT, ClusterScenario, World, true_wall};
use crate::part::{Part, Required};
use access::AclOperation::{self, Alter, AlterConfigs, Create, Delete, DescribeConfigs, Read, Write};
use access::AclResource;
use base::{Monotonic, Offset, PartitionIndex, Random};
use wire::messages::create_acls_request::AclCreation;
use wire::messages::delete_acls_request::DeleteAclsFilter;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeConfigsRequest, FetchRequest, FindCoordinatorRequest,
    HeartbeatRequest, InitProducerIdRequest,
};
use workloads::requests::topic_deletion;
use workloads::{Checked, VersionedRequest, Violation, pick};

const TERMS: Terms = Terms {
    refused: "requests without a right refused",
    tried_unready: "rights tried at a node that was not ready",
    revoked: "revoked rights refused",
    granted: "new rights used",
    counters: &[],
};
pub const REQUIRED: Required =
    Required { usual: &[TERMS.refused, TERMS.tried_unready, TERMS.revoked, TERMS.granted], rare: &[] };

const GUARDED: &str = "guarded";
/// Only the stranger tries to write to this partition of `GUARDED`.
const EMPTY_PARTITION: i32 = 1;
/// The stranger tries to create it.
const FORBIDDEN: &str = "forbidden";
/// Kafka's numbers for the permission of an ACL, and for a topic in DescribeConfigs.
const DENY: i8 = 2;
const ALLOW: i8 = 3;
const TOPIC_RESOURCE: i8 = 2;

/// The rights to describe follow from these. No workload may act as a broker.
const WORKER_RIGHTS: [(AclResource<'_>, &[AclOperation]); 4] = [
    (AclResource::Topic("*"), &[Read, Write, Create, Delete, Alter, AlterConfigs]),
    (AclResource::Group("*"), &[Read, Delete, AlterConfigs]),
    (AclResource::TransactionalId("*"), &[Write]),
    (AclResource::Cluster, &[Alter, AlterConfigs]),
];

pub fn join(scenario: &mut ClusterScenario, mut random: Random) -> Box<dyn Part> {
    scenario.settings.extend([
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        format!("super.users=User:{NODE_USER};User:{OPERATOR}"),
        // Every resource has an ACL. So `true` lets the stranger in only where a node decides without its ACLs.
        format!("allow.everyone.if.no.acl.found={}", random.chance(1, 2)),
    ]);
    let mut acls = Vec::new();
    for (resource, operations) in WORKER_RIGHTS {
        acls.extend(operations.iter().map(|operation| allow(WORKER, *operation, resource)));
    }
    let changes = GUESTS.map(|guest| some_change(guest, &mut acls, &mut random)).into();
    let setup = vec![creation(GUARDED, EMPTY_PARTITION + 1, None), create_acls(acls)];
    Box::new(Visits::new(Rules { terms: &TERMS, setup, lasting: lasting_permits(), changes, audit }, scenario, random))
}

/// Adds the ACL that the guest has at first, if any.
fn some_change(guest: &str, acls: &mut Vec<AclCreation>, random: &mut Random) -> Change {
    let operation = pick(random, &[Read, Write, DescribeConfigs]);
    let right = allow(guest, operation, AclResource::Topic(GUARDED));
    let at_first = pick(random, &[Admitted, Admitted, Refused]);
    acls.extend((at_first == Admitted).then(|| right.clone()));
    let request = match at_first {
        Refused => create_acls(vec![right]),
        Admitted if random.chance(1, 2) => create_acls(vec![AclCreation { permission_type: DENY, ..right }]),
        Admitted => delete_acl(right),
    };
    let attempt = match operation {
        Read => fetch(GUARDED, 0),
        Write => write_to(0),
        _ => describe_settings(),
    };
    Change { request, permits: vec![Permit::new(guest, plain_account(guest), attempt, at_first)] }
}

fn lasting_permits() -> Vec<Permit> {
    let refused = |user, request| Permit::new(user, plain_account(user), request, Refused);
    let own_grant = || create_acls(vec![allow(STRANGER, Read, AclResource::Topic(GUARDED))]);
    let transactional_id = Some(FORBIDDEN.into());
    let at_brokers = [
        write_to(EMPTY_PARTITION),
        fetch(GUARDED, 0),
        metadata(&[GUARDED]),
        metadata(&[FORBIDDEN]),
        describe_settings(),
        creation(FORBIDDEN, 1, None),
        topic_deletion(GUARDED),
        own_grant(),
        VersionedRequest::new(3, FindCoordinatorRequest { key: FORBIDDEN.into(), ..Default::default() }),
        VersionedRequest::new(4, HeartbeatRequest { group_id: FORBIDDEN.into(), ..Default::default() }),
        VersionedRequest::new(4, InitProducerIdRequest { transactional_id, ..Default::default() }),
    ];
    let mut permits: Vec<Permit> = at_brokers.map(|request| refused(STRANGER, request)).into();
    permits.push(refused(STRANGER, describe_settings()).at_port(CONTROLLER_PORT));
    let as_follower = FetchRequest { replica_id: 2, ..fetch_body(GUARDED, 0) };
    permits.push(refused(WORKER, VersionedRequest::new(FETCH_VERSION, as_follower)));
    permits
}

fn audit(world: &World) -> Checked<()> {
    let metadata = world.observer.metadata();
    if metadata.find(FORBIDDEN, PartitionIndex(0)).is_some() {
        return Err(Violation("a user without rights has created a topic".to_owned()));
    }
    let id = metadata.find(GUARDED, PartitionIndex(EMPTY_PARTITION)).expect("the setup creates the topic");
    let mut marks = world.scenario.brokers.iter().filter_map(|node| world.observer.marks_of(id, *node));
    if marks.any(|marks| marks.high_watermark > Offset(0)) {
        return Err(world.observer.violation(id, "a user without rights has appended a record"));
    }
    Ok(())
}

fn write_to(partition: i32) -> VersionedRequest {
    append(GUARDED, partition, b"a visit", true_wall(Monotonic::ZERO))
}

fn describe_settings() -> VersionedRequest {
    let resource = DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: GUARDED.into(),
        configuration_keys: Some(vec!["retention.ms".into()]),
        ..Default::default()
    };
    VersionedRequest::new(4, DescribeConfigsRequest { resources: vec![resource], ..Default::default() })
}

fn allow(user: &str, operation: AclOperation, resource: AclResource<'_>) -> AclCreation {
    AclCreation {
        resource_type: resource.resource_type() as i8,
        resource_name: resource.name().into(),
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation: operation as i8,
        permission_type: ALLOW,
        ..Default::default()
    }
}

fn create_acls(creations: Vec<AclCreation>) -> VersionedRequest {
    VersionedRequest::new(3, CreateAclsRequest { creations, ..Default::default() })
}

fn delete_acl(acl: AclCreation) -> VersionedRequest {
    let filter = DeleteAclsFilter {
        resource_type_filter: acl.resource_type,
        resource_name_filter: Some(acl.resource_name),
        principal_filter: Some(acl.principal),
        host_filter: Some(acl.host),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    };
    VersionedRequest::new(3, DeleteAclsRequest { filters: vec![filter], ..Default::default() })
}
