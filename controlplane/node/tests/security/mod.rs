//! What the comparison with Kafka cannot see: time, restarts, several nodes, limits and the logs.

mod one_node;
mod several_nodes;

use crate::common::World;
use base::Principal;
use pollux_node::{ControlPlaneEvent, NetworkEvent, NetworkWork, SocketId};
use wire::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use wire::messages::create_acls_request::AclCreation;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::*;

pub const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const TOOL: SocketId = SocketId::Accepted(1_000_000);

/// Allows a user one operation from the address of the tests' clients, or from all.
pub fn allow(user: &str, operation: access::AclOperation, resource: access::AclResource<'_>) -> AclCreation {
    AclCreation {
        resource_type: resource.resource_type() as i8,
        resource_name: resource.name().into(),
        principal: format!("User:{user}").into(),
        host: if user.starts_with("node") { "*" } else { "127.0.0.1" }.into(),
        operation: operation as i8,
        permission_type: 3,
        ..Default::default()
    }
}

pub fn acls(creations: impl IntoIterator<Item = AclCreation>) -> CreateAclsRequest {
    CreateAclsRequest { creations: creations.into_iter().collect(), ..Default::default() }
}

pub fn topic(name: &str, num_partitions: i32) -> CreateTopicsRequest {
    let topic = CreatableTopic { name: name.into(), num_partitions, replication_factor: 1, ..Default::default() };
    CreateTopicsRequest { topics: vec![topic], ..Default::default() }
}

fn password(user: &str, salt: &str) -> AlterUserScramCredentialsRequest {
    let upsertion = ScramCredentialUpsertion {
        name: user.into(),
        mechanism: 1,
        iterations: 4096,
        salt: salt.to_owned().into(),
        salted_password: "hush".into(),
        ..Default::default()
    };
    AlterUserScramCredentialsRequest { upsertions: vec![upsertion], ..Default::default() }
}

/// Connects to the controller listener, and logs in if a user is given.
fn connect_tool(world: &mut World, user: Option<&str>) {
    let accepted = NetworkEvent::Accepted { socket: TOOL, listener: "CONTROLLER".into(), peer_host: "::1".into() };
    let login = user.map(|user| NetworkEvent::Authenticated { socket: TOOL, principal: Principal::user(user) });
    [accepted].into_iter().chain(login).for_each(|event| world.event(ControlPlaneEvent::Network(event)));
}

fn send_as_tool<R: wire::Request>(world: &mut World, version: i16, request: &R) -> &'static str {
    let frame = crate::controller_listener::frame(version, request);
    world.event(ControlPlaneEvent::Network(NetworkEvent::Frame { socket: TOOL, frame }));
    world.settle();
    what_the_tool_got(world)
}

fn what_the_tool_got(world: &mut World) -> &'static str {
    let got = world.network.drain(..).find_map(|work| match work {
        NetworkWork::Send { socket: TOOL, .. } => Some("a response"),
        NetworkWork::Close { socket: TOOL } => Some("a close"),
        _ => None,
    });
    got.unwrap_or("nothing")
}
