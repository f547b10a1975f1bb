//! The limits that the manual names.

use crate::common::{World, field, gauge, payload};
use base::ConnectionId;
use batch::Codec;
use wire::ErrorCode;

#[test]
fn telemetry_max_bytes_holds_before_and_after_decompression() {
    let with_name_of = |bytes| payload(&[], &[gauge(&"a".repeat(bytes), 1.0, &[])]);
    let mut world = World::new(with_name_of(500).len() as i32);
    for codec in Codec::ALL {
        world.push_bytes(codec, &with_name_of(500), ErrorCode::None);
        let error = if codec == Codec::None { ErrorCode::TelemetryTooLarge } else { ErrorCode::InvalidRecord };
        world.push_bytes(codec, &with_name_of(501), error);
        assert_eq!(world.counts().series, 1);
    }
}

#[test]
fn a_push_has_a_limited_number_of_fields() {
    let mut world = World::new(1 << 20);
    world.push_bytes(Codec::Zstd, &field(1, []).repeat(100_000), ErrorCode::None);
    world.push_bytes(Codec::Zstd, &field(1, []).repeat(100_001), ErrorCode::TelemetryTooLarge);
}

#[test]
fn large_points_are_dropped_and_a_long_client_id_is_cut() {
    let mut world = World::new(1 << 20);
    world.client.client_id = "€".repeat(100).leak();
    let long = "v".repeat(1022);
    world.push(&[gauge("a", 1.0, &[("k", "v"); 17]), gauge("b", 1.0, &[("kk", &long)])]);
    assert_eq!(world.counts().series, 0);
    world.push(&[gauge("a", 1.0, &[("k", "v"); 16]), gauge("b", 1.0, &[("k", &long)])]);
    assert_eq!(world.counts().series, 2);
    assert_eq!(world.page()[1].matches('€').count(), 42);
}

/// Each client pushes 2,001 series with this label.
fn filled(clients: u64, label: &str) -> World {
    let mut world = World::new(1 << 20);
    let metrics: Vec<_> = (0..2001).map(|number| gauge(&format!("{number:04}"), 1.0, &[])).collect();
    let bytes = payload(&[("k", label)], &metrics);
    for connection in 1..=clients {
        world.become_new_client(connection);
        world.push_bytes(Codec::None, &bytes, ErrorCode::None);
    }
    world
}

#[test]
fn clients_and_the_node_have_a_limited_number_of_series() {
    let mut world = filled(26, "");
    assert_eq!(world.counts().series, 50_000);
    assert_eq!(world.counts().dropped_points, 26 * 2001 - 50_000);
    world.receiver.on_connection_closed(ConnectionId(1));
    world.push(&[gauge("a", 1.0, &[])]);
    assert_eq!(world.counts().series, 48_001);
}

#[test]
fn the_series_of_a_node_have_a_limited_size() {
    let world = filled(8, &"v".repeat(1000));
    let page = world.receiver.snapshot().to_string();
    let each = page.lines().last().unwrap().len() - "{} 1.0".len();
    assert_eq!(world.counts().series, (16 << 20) / each);
}

#[test]
fn connections_and_the_node_have_a_limited_number_of_instances() {
    let mut world = World::new(1000);
    (0..100).for_each(|_| world.become_new_client(1));
    assert_eq!(world.counts().instances, 1 + 64);
    (2..17_000).for_each(|connection| world.become_new_client(connection));
    assert_eq!(world.counts().instances, 16_384);
}
