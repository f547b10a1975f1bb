//! Subscriptions, intervals, and the life of a client instance.

use crate::common::{INTERVAL, World, gauge};
use base::ConnectionId;
use std::time::Duration;
use wire::ErrorCode;

const MOMENT: Duration = Duration::from_millis(1);

fn with_one_series() -> World {
    let mut world = World::new(1000);
    world.push(&[gauge("a", 1.0, &[])]);
    assert_eq!(world.counts().series, 1);
    world
}

#[test]
fn a_client_gets_the_union_and_the_shortest_interval_of_its_subscriptions() {
    let mut world = World::new(1000);
    world.receiver.set_subscription("all", None);
    world.subscribe("one", "b,a", 3 * INTERVAL, "client_id=c|d,client_software_name=unknown");
    world.subscribe("two", "b,c", 2 * INTERVAL, "client_source_port=4...");
    world.subscribe("half of the patterns", "x", INTERVAL, "client_id=c,client_source_address=127");
    world.subscribe("invalid", "y", INTERVAL, "client_id=(");
    let response = world.get();
    assert_eq!(response.requested_metrics, ["a", "b", "c"]);
    assert_eq!(response.push_interval_ms, 2000);
    world.push(&[gauge("a.1", 1.0, &[]), gauge("x", 1.0, &[])]);
    assert_eq!(world.page(), ["# TYPE pollux_client_a_1 gauge", "pollux_client_a_1{ME} 1.0"]);
    assert_eq!(world.counts().dropped_points, 1);
}

#[test]
fn requests_before_the_end_of_the_interval_are_throttled() {
    let mut world = with_one_series();
    world.pass(INTERVAL - MOMENT);
    world.send(ErrorCode::ThrottlingQuotaExceeded);
    assert_eq!(world.get().error_code, ErrorCode::ThrottlingQuotaExceeded.code());
    world.pass(MOMENT);
    world.send(ErrorCode::None);
    assert_eq!(world.counts().throttled_pushes, 1);
}

#[test]
fn series_end_with_their_subscription_and_survive_other_changes() {
    let mut world = with_one_series();
    world.subscribe("faster", "a", INTERVAL / 2, "");
    world.send(ErrorCode::UnknownSubscriptionId);
    assert_eq!(world.get().push_interval_ms, 500);
    assert_eq!(world.counts().series, 1);
    world.receiver.set_subscription("all", None);
    world.receiver.set_subscription("faster", None);
    world.send(ErrorCode::UnknownSubscriptionId);
    assert_eq!(world.counts().series, 0);
}

#[test]
fn series_end_with_the_last_push() {
    let mut world = with_one_series();
    world.request.terminating = true;
    world.send(ErrorCode::None);
    assert!(world.page().is_empty());
}

#[test]
fn an_instance_ends_with_the_connection_of_its_last_request() {
    let mut world = with_one_series();
    world.client.connection = ConnectionId(1);
    world.push(&[gauge("a", 2.0, &[])]);
    world.receiver.on_connection_closed(ConnectionId(0));
    assert_eq!(world.counts().series, 1);
    world.receiver.on_connection_closed(ConnectionId(1));
    assert!(world.page().is_empty());
    assert_eq!(world.receiver.next_deadline(), None);
}

#[test]
fn a_silent_instance_ends_after_three_intervals_and_at_least_a_minute() {
    for (interval, seconds) in [(INTERVAL, 60), (30 * INTERVAL, 90)] {
        let mut world = with_one_series();
        world.subscribe("all", "*", interval, "");
        world.get();
        world.pass(Duration::from_secs(seconds) - MOMENT);
        assert_eq!(world.counts().series, 1);
        world.pass(MOMENT);
        assert_eq!(world.counts().instances, 0);
    }
}

#[test]
fn a_forgotten_client_goes_on_with_its_ids() {
    let mut world = with_one_series();
    world.receiver.on_link_lost();
    assert_eq!(world.counts().series, 0);
    world.send(ErrorCode::None);
    assert_eq!(world.counts().series, 1);
}

#[test]
fn another_user_cannot_use_an_instance() {
    let mut world = with_one_series();
    world.client.principal = "User:bob";
    world.request.terminating = true;
    world.send(ErrorCode::InvalidRequest);
    assert_eq!(world.get().error_code, ErrorCode::InvalidRequest.code());
    assert_eq!(world.counts().series, 1);
}
