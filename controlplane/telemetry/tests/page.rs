//! How pushed values look on the metrics page.

use crate::common::{World, counter, field, gauge, payload};
use batch::Codec;
use wire::ErrorCode;

#[test]
fn deltas_add_up_and_other_values_replace_each_other() {
    let mut world = World::new(1000);
    world.push(&[gauge("gone", 1.0, &[])]);
    for value in [2.0, f64::NAN, -1.0, 3.0] {
        world.push(&[
            counter("org.apache.kafka.a.total", value, true),
            counter("b", value, false),
            gauge("c", value, &[]),
        ]);
    }
    let expected = [
        "# TYPE pollux_client_a_total counter",
        "pollux_client_a_total{ME} 5.0",
        "# TYPE pollux_client_b counter",
        "pollux_client_b{ME} 3.0",
        "# TYPE pollux_client_c gauge",
        "pollux_client_c{ME} 3.0",
    ];
    assert_eq!(world.page(), expected);
}

#[test]
fn unusual_numbers_have_the_spelling_of_prometheus() {
    let mut world = World::new(1000);
    for (value, text) in [(f64::NAN, "NaN"), (f64::INFINITY, "+Inf"), (f64::NEG_INFINITY, "-Inf"), (1e300, "1e300")] {
        world.push(&[gauge("a", value, &[])]);
        assert_eq!(world.page()[1], format!("pollux_client_a{{ME}} {text}"));
    }
}

#[test]
fn texts_of_a_client_cannot_forge_a_series() {
    let mut world = World::new(1000);
    let labels = [("client.id", "other"), ("__name__", "up"), ("1", "\"} 1\nup{a=\"\\"), ("rack", "of the point")];
    let bytes = payload(&[("rack", "of the resource"), ("group", "g")], &[gauge("a 1\nüp", 1.0, &labels)]);
    world.push_bytes(Codec::None, &bytes, ErrorCode::None);
    let labels = r#"ME,group="g",key_1="\"} 1 up{a=\"\\",key___name__="up",rack="of the point""#;
    assert_eq!(world.page()[1..], [format!("pollux_client_a_1__p{{{labels}}} 1.0")]);
}

#[test]
fn duplicates_and_histograms_are_dropped() {
    let mut world = World::new(1000);
    let histogram = [field(1, "h"), field(9, [])].concat();
    world.push(&[gauge("a.b", 1.0, &[]), gauge("a-b", 2.0, &[("empty", "")]), histogram]);
    assert_eq!(world.page()[1..], ["pollux_client_a_b{ME} 1.0"]);
    assert_eq!(world.counts().dropped_points, 2);
}

#[test]
fn a_name_has_no_type_if_clients_disagree() {
    let mut world = World::new(1000);
    world.push(&[gauge("a", 1.0, &[])]);
    world.become_new_client(1);
    world.push(&[counter("a", 1.0, true)]);
    assert_eq!(world.page()[0], "# TYPE pollux_client_a untyped");
    assert_eq!(world.page().len(), 3);
}
