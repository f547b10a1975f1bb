//! Rights and quotas in a running data plane with two cores.

use crate::common::*;
use base::Uuid;
use link::{SecurityChange, ToControlPlane, ToDataplane, ViewAcl, ViewChange, ViewPart};
use tempfile::TempDir;
use wire::ErrorCode;
use wire::messages::ApiVersionsRequest;

const SETTINGS: &[&str] = &["cores=2", "size=\"64MiB\"", "quota.window.num=2", "quota.window.size.seconds=100"];
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn change(plane: &mut ControlPlane, offset: i64, change: SecurityChange) {
    let changes = vec![ViewChange::Security(change)];
    plane.say(ToDataplane::View(Box::new(ViewPart {
        provenance: provenance(offset),
        is_whole: false,
        last: true,
        changes,
    })));
    plane.wait(|up| matches!(up, ToControlPlane::ViewApplied { metadata_offset } if *metadata_offset == offset));
}

fn default_quota(entity_type: &str, name: &str, rate: f64) -> SecurityChange {
    SecurityChange::Quotas { entity: vec![(entity_type.into(), None)], values: vec![(name.into(), rate)] }
}

#[test]
fn a_right_outlives_the_control_plane_but_not_the_data_plane() {
    let directory = TempDir::new().unwrap();
    let settings = [SETTINGS, &[AUTHORIZER]].concat();
    let dataplane = start(directory.path(), false, &settings);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    let may_write = ViewAcl {
        resource_type: 2,
        resource_name: "t".into(),
        pattern_type: 3,
        principal: "User:ANONYMOUS".into(),
        host: "127.0.0.1".into(),
        operation: 4,
        permission_type: 3,
    };
    change(&mut plane, 11, SecurityChange::Acl { id: Uuid(1), acl: Some(may_write) });
    drop(plane);
    let mut client = Client::connect(&dataplane);
    wait_until("the client may write", || client.produce(0, records(&["a"])).error_code == 0);
    assert_eq!(client.fetch(0, 0, 0).error_code, ErrorCode::TopicAuthorizationFailed.code());
    ControlPlane::connect(directory.path()).stop(dataplane);

    let dataplane = start(directory.path(), false, &settings);
    assert!(Client::connect(&dataplane).try_produce(0, records(&["b"])).is_err(), "the connection ends");
    ControlPlane::connect(directory.path()).stop(dataplane);
}

#[test]
fn each_core_learns_what_the_other_has_used_and_turns_take_time() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, SETTINGS);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    change(&mut plane, 11, default_quota("user", "producer_byte_rate", 2000.0));
    // Each goes to the core with the fewest clients.
    let [mut first, mut second, mut third] = [(); 3].map(|()| {
        let mut client = Client::connect(&dataplane);
        client.wait_until_served(0);
        client
    });
    let large = produce_request(&["t"], 0, records(&[&"v".repeat(800_000)]));
    assert!(first.ask(9, &large).throttle_time_ms > 200_000);
    // The topic does not exist, so the connection does not move to the other core.
    let small = produce_request(&["x"], 0, records(&["v"]));
    wait_until("the other core throttles", || second.ask(9, &small).throttle_time_ms > 200_000);
    change(&mut plane, 12, default_quota("user", "request_percentage", 0.001));
    wait_until("the time is used up", || third.ask(2, &ApiVersionsRequest::default()).throttle_time_ms > 0);
    plane.stop(dataplane);
}

#[test]
fn an_address_above_its_rate_is_closed() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &["cores=2", "size=\"64MiB\"", "quota.window.num=2"]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    change(&mut plane, 11, default_quota("ip", "connection_creation_rate", 4.0));
    assert!((0..4).all(|_| is_served(&mut Client::connect(&dataplane))));
    wait_until("a client is closed", || !is_served(&mut Client::connect(&dataplane)));
    plane.stop(dataplane);
}
