//! Avro's types as JSON. The bytes follow from the specification.

use crate::common::{assert_refused, assert_same, decode, encode, read, sample, schema, varint};
use schemas::{RecordPart, SchemaDecoder, SchemaFile, SchemaFraming};

fn avro(text: &str) -> SchemaFile {
    schema("a.avsc", text)
}

fn logical(base: &str, name: &str) -> String {
    format!(r#"{{"type":"{base}","logicalType":"{name}"}}"#)
}

#[test]
fn each_type_has_one_form_in_json() {
    let decimal = r#"{"type":"fixed","name":"D","size":2,"logicalType":"decimal","precision":4,"scale":2}"#;
    let uuid = r#"{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}"#;
    let cases: &[(&str, &str, &[u8])] = &[
        (r#""null""#, "null", b""),
        (r#""boolean""#, "true", b"\x01"),
        (r#""long""#, "-9223372036854775808", &varint(u64::MAX)),
        (r#""float""#, "0.1", &0.1_f32.to_le_bytes()),
        (r#""double""#, "2.2250738585072014e-308", &f64::MIN_POSITIVE.to_le_bytes()),
        (r#""double""#, r#""-Infinity""#, &f64::NEG_INFINITY.to_le_bytes()),
        (r#""bytes""#, r#""/wA=""#, b"\x04\xff\0"),
        (r#""string""#, r#""ä\n""#, b"\x06\xc3\xa4\n"),
        (r#"{"type":"map","values":"int"}"#, r#"{"a":1}"#, b"\x02\x02a\x02\0"),
        (r#"["null","string"]"#, r#""a""#, b"\x02\x02a"),
        (r#"["int","long","null"]"#, r#"{"long":1}"#, b"\x02\x02"),
        (r#"["null",{"type":"map","values":"int"}]"#, r#"{"map":1}"#, b"\x02\x02\x06map\x02\0"),
        (&logical("int", "date"), r#""1969-12-31""#, b"\x01"),
        (&logical("int", "time-millis"), r#""00:00:00.001""#, b"\x02"),
        (&logical("int", "time-millis"), "-1", b"\x01"),
        (&logical("long", "timestamp-micros"), r#""1969-12-31T23:59:59.999999Z""#, b"\x01"),
        (&logical("long", "timestamp-millis"), "9223372036854775807", &varint(u64::MAX - 1)),
        (&logical("long", "local-timestamp-nanos"), r#""1970-01-01T00:00:00.000000001""#, b"\x02"),
        (&logical("string", "uuid"), r#""none""#, b"\x08none"),
        (uuid, r#""11111111-1111-1111-1111-111111111111""#, &[0x11; 16]),
        (decimal, r#""-0.05""#, b"\xff\xfb"),
    ];
    for (text, json, bytes) in cases {
        assert_same(&avro(text), json, bytes);
    }
}

#[test]
fn defaults_and_short_forms_complete_a_record() {
    let order = sample("avsc", None);
    let typed =
        r#"{"total": 12.5, "id": 7, "customer": {"name": "Al"}, "placed": 1, "note": {"string": "n"}, "code": "x"}"#;
    let bytes = encode(&order, typed).unwrap();
    let shown = r#"{"id":7,"customer":{"name":"Al","tier":"BASIC"},"placed":"1970-01-01T00:00:00.001Z","total":"12.50","items":[],"note":"n","code":{"string":"x"}}"#;
    assert_same(&order, shown, &bytes);
    assert_eq!(bytes, b"\x0e\x04Al\0\x02\x04\x04\xe2\0\x02\x02n\x04\x02x");
    let with_bytes = avro(r#"{"type":"record","name":"R","fields":[{"name":"b","type":"bytes","default":"\u00ff"}]}"#);
    assert_eq!(encode(&with_bytes, "{}").unwrap(), b"\x02\xff");
    let optional_map = avro(r#"["null",{"type":"map","values":"string"}]"#);
    assert_eq!(encode(&optional_map, r#"{"map":{"a":"b"}}"#).unwrap(), encode(&optional_map, r#"{"a":"b"}"#).unwrap());
    assert_eq!(encode(&avro(r#""string""#), "12").unwrap(), b"\x0412");
}

#[test]
fn a_misfit_names_its_field() {
    let order = sample("avsc", None);
    for (field, reason) in [
        (r#""id":1.5"#, "the field id: 1.5 is not a whole number"),
        (r#""customer":{}"#, "the field customer.name: it is missing"),
        (r#""customer":{"name":"a","teir":"GOLD"}"#, "the field customer.teir: Customer has no such field"),
        (r#""customer":{"name":"a","tier":"TIN"}"#, r#"customer.tier: "TIN" is not one of BASIC, GOLD"#),
        (r#""items":["a",2]"#, "the field items[1]: 2 is not a string"),
        (r#""note":3"#, "the field note: 3 is not a string"),
        (r#""code":true"#, "the field code: true fits none of null, int, string"),
        (r#""total":"1.005""#, "the field total: 1.005 does not fit"),
        (r#""total":"10000000""#, "does not fit into 9 digits"),
        (r#""total":0.12345678901234567"#, "a decimal in quotes"),
        (r#""placed":"2026-05-01T14:30:00.0001Z""#, "the field placed"),
        (r#""placed":"2026-05-01T14:30:00""#, "the field placed"),
    ] {
        let json = format!(r#"{{"id":1,"customer":{{"name":"a"}},"placed":0,"total":"1",{field}}}"#);
        assert_refused(encode(&order, &json), reason);
    }
    assert_refused(encode(&order, "{'id':1}"), "it is no JSON");
    assert_refused(encode(&avro(&logical("int", "date")), r#""2026-05-01T14:30""#), "a date such as");
    assert_refused(decode(&order, b"\x0e\x04A"), "it ends before its last field");
    assert_refused(decode(&avro(r#""int""#), b"\x02\x02"), "bytes after its last field");
}

#[test]
fn references_come_in_any_order_and_may_break_rules_that_registries_allow() {
    let inner = r#"{"type":"record","name":"my-app.A","fields":[
        {"name":"e","type":{"type":"enum","name":"E","symbols":["x-1"]},"default":null}]}"#;
    let outer = r#"{"type":"record","name":"my-app.B","fields":[{"name":"e","type":"E"}]}"#;
    let root = ("root.json", r#"["my-app.A","my-app.B"]"#);
    let union = read(&[root, ("b.avsc", outer), ("a.avsc", inner), ("again.avsc", inner)]).unwrap();
    assert_same(&union, r#"{"my-app.B":{"e":"x-1"}}"#, b"\x02\0");
    assert_refused(read(&[root, ("a.avsc", inner)]), "defines the type my-app.B");
}

#[test]
fn a_file_may_have_comments_and_come_from_windows() {
    let lines =
        ["\u{feff}/* A \"licence\" ä", "*/", r#"{"type":"enum","name":"E", // "#, r#""symbols":["a\"//b"]} // end"#];
    assert_same(&avro(&lines.join("\r\n")), r#""a\"//b""#, b"\0");
    assert_refused(read(&[("a.avsc", "/*\n*/\n{,")]), "at line 3 column 2");
    assert_refused(read(&[("a.avsc", r#""int" /*"#)]), "is not valid JSON");
}

#[test]
fn a_file_tells_framed_from_bare_or_asks() {
    let decode = |text, framing, bytes: &[u8]| {
        let decoded = SchemaDecoder::of_file(avro(text), framing).decode(RecordPart::Value, bytes, &[])?.unwrap();
        Ok((decoded.json, decoded.schema.id))
    };
    assert_eq!(decode(r#""int""#, None, b"\0\0\0\0\x07\x02"), Ok(("1".to_owned(), Some(7))));
    assert_eq!(decode(r#""int""#, None, b"\x02"), Ok(("1".to_owned(), None)));
    assert_eq!(decode(r#""double""#, None, b"\0\0\0\0\x01\0\xf0\x3f").unwrap().1, None);
    let two = r#"{"type":"record","name":"R","fields":[{"name":"f","type":"float"},{"name":"b","type":"bytes"}]}"#;
    let both = b"\0\0\0\0\x0aabcd\0";
    assert_refused(decode(two, None, both), "--framing");
    assert_eq!(decode(two, Some(SchemaFraming::Confluent), both).unwrap().1, Some(10));
    assert_eq!(decode(two, Some(SchemaFraming::Bare), both).unwrap().1, None);
}
