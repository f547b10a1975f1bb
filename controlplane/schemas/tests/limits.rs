//! Records and schemas that are too deep or too large. Each test has a stack of 2 MiB, as the console's threads have.

use crate::common::{assert_refused, assert_same, decode, encode, read, sample, schema, varint};

const LIST: &str = r#"{"type":"record","name":"L","fields":[{"name":"next","type":["null","L"]}]}"#;
const TREE: &str = r#"syntax = "proto3"; message T { T next = 1; repeated T more = 2; repeated bool flags = 3; }"#;

fn nested(open: &str, innermost: &str, close: &str, levels: usize) -> String {
    format!("{}{innermost}{}", open.repeat(levels), close.repeat(levels))
}

/// A field of Protobuf with a length.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2], &varint(content.len() as u64)[..], content].concat()
}

#[test]
fn avro_has_64_levels() {
    let list = schema("a.avsc", LIST);
    let bytes = |levels: usize| [vec![2; levels - 1], vec![0]].concat();
    assert_same(&list, &nested(r#"{"next":"#, "null", "}", 64), &bytes(64));
    for levels in [65, 100_000] {
        assert_refused(decode(&list, &bytes(levels)), "64 levels");
        assert_refused(encode(&list, &nested(r#"{"next":"#, "null", "}", levels)), "64 levels");
    }
    let endless = schema("a.avsc", r#"{"type":"record","name":"R","fields":[{"name":"r","type":"R","default":{}}]}"#);
    assert_refused(decode(&endless, b""), "64 levels");
    assert_refused(encode(&endless, "{}"), "64 levels");
}

#[test]
fn a_few_bytes_of_avro_cannot_ask_for_much() {
    let huge = varint(2 << 40);
    let fixed = r#"{"type":"fixed","name":"F","size":1000000000000}"#;
    for text in [r#"{"type":"array","items":"null"}"#, r#"{"type":"map","values":"null"}"#, r#""bytes""#, fixed] {
        assert_refused(decode(&schema("a.avsc", text), &huge), "128 MiB of memory");
    }
    let decimal = |scale| {
        schema(
            "a.avsc",
            &format!(r#"{{"type":"bytes","logicalType":"decimal","precision":4000000000,"scale":{scale}}}"#),
        )
    };
    assert_refused(decode(&decimal(4_000_000_000_u64), b"\x02\x01"), "1000 digits");
    assert_refused(decode(&decimal(0), &[varint(2000), vec![1; 1000]].concat()), "1000 digits");
    assert_refused(encode(&decimal(0), r#""1e999999999""#), "1000 digits");
}

#[test]
fn avro_types_that_double_at_each_level_end_at_the_limit() {
    let name = "n".repeat(1000);
    let doubled = (0..30).fold(r#"{"type":"record","name":"R0","fields":[]}"#.to_owned(), |inner, level| {
        let fields = format!(
            r#"[{{"name":"a{name}","type":{inner},"default":{{}}}},{{"name":"b{name}","type":"R{level}","default":{{}}}}]"#
        );
        format!(r#"{{"type":"record","name":"R{}","fields":{fields}}}"#, level + 1)
    });
    let doubled = schema("a.avsc", &doubled);
    assert_refused(decode(&doubled, b""), "128 MiB of memory");
    assert_refused(encode(&doubled, "{}"), "128 MiB of memory");
}

#[test]
fn protobuf_has_64_levels_also_through_any_and_groups() {
    let tree = schema("a.proto", "message T { optional T next = 1; }");
    let bytes = |levels| (1..levels).fold(Vec::new(), |inner, _| field(1, &inner));
    assert_same(&tree, &nested(r#"{"next":"#, "{}", "}", 63), &bytes(64));
    assert_refused(decode(&tree, &bytes(100)), "64 levels");
    assert_refused(decode(&tree, &bytes(3000)), "100 levels");
    assert_refused(decode(&tree, &[9 << 3 | 3; 100_000]), "100 levels");
    assert_refused(encode(&tree, &nested(r#"{"next":"#, "{}", "}", 100_000)), "64 levels");
    let any =
        |levels| (0..levels).fold(Vec::new(), |it, _| [field(1, b"/google.protobuf.Any"), field(2, &it)].concat());
    assert_refused(decode(&sample("proto", None), &field(6, &any(98))), "64 levels");
    assert_refused(decode(&sample("proto", None), &field(6, &any(3000))), "100 levels");
}

#[test]
fn protobuf_cannot_ask_for_much() {
    let tree = schema("a.proto", TREE);
    assert_refused(decode(&tree, &[&[0x0a], &varint(1 << 40)[..]].concat()), "it ends inside");
    assert_refused(decode(&tree, &field(3, &vec![1; 4 << 20])), "128 MiB of memory");
    assert_refused(decode(&tree, &field(2, b"\x18\x01").repeat(200_000)), "128 MiB of memory");
    let wide = schema("a.proto", &TREE.replace("flags", &"f".repeat(500_000)));
    assert_refused(decode(&wide, &field(2, b"").repeat(1000)), "64 MiB");
}

#[test]
fn json_has_64_levels_and_64_mib() {
    let any = schema("a.json", r##"{"items":{"$ref":"#"}}"##);
    let deepest = nested("[", "", "]", 64);
    assert_same(&any, &deepest, deepest.as_bytes());
    for levels in [65, 100_000] {
        assert_refused(decode(&any, nested("[", "", "]", levels).as_bytes()), "64 levels");
    }
    assert_refused(decode(&any, &vec![b'1'; (64 << 20) + 1]), "64 MiB");
}

#[test]
fn the_references_of_a_json_schema_cannot_make_endless_work() {
    let doubling = schema("a.json", r##"{"allOf":[{"items":{"$ref":"#"}},{"items":{"$ref":"#"}}]}"##);
    assert_refused(encode(&doubling, &nested("[", "", "]", 60)), "limit of steps");
    assert_refused(encode(&schema("a.json", r##"{"$ref":"#"}"##), "1"), "cycle");
    let chain = |length: usize| {
        let links: String =
            (0..length).map(|at| format!(r##""d{at}":{{"$ref":"#/definitions/d{}"}},"##, at + 1)).collect();
        let last = format!(r##""d{length}":{{"items":{{"$ref":"#"}}}}"##);
        schema("a.json", &format!(r##"{{"allOf":[{{"$ref":"#/definitions/d0"}}],"definitions":{{{links}{last}}}}}"##))
    };
    assert_refused(encode(&chain(500), &nested("[", "", "]", 64)), "limit of steps");
    assert_refused(encode(&chain(10_000), "1"), "10000 times $ref");
    let growing = read(&[("a.json", r#"{"$ref":"b.json"}"#), ("b.json", r#"{"$ref":"more/b.json"}"#)]).unwrap();
    assert_refused(encode(&growing, "1"), "200 schemas");
}

#[test]
fn a_schema_that_is_too_deep_or_too_large_is_refused() {
    assert_refused(read(&[("a.avsc", &nested("[", "", "]", 100_000))]), "recursion limit");
    assert_refused(read(&[("a.proto", &nested("message M {", "", "}", 10_000))]), "recursion limit");
    assert!(read(&[("a.proto", &format!("option (o) = {};", nested("{a", "{}", "}", 10_000)))]).is_ok());
    let name = "n".repeat(2000);
    assert_refused(read(&[("a.proto", &format!("package {name};"))]), "1024 bytes");
    assert_refused(read(&[("a.avsc", &LIST.replace('L', &name))]), "of 2000 bytes");
}
