//! Protobuf's messages as JSON, their indexes, and their imports.

use crate::common::{assert_refused, assert_same, decode, encode, read, sample, sample_path, schema};
use schemas::{RecordPart, SchemaDecoder, SchemaEncoder, SchemaFile};

#[test]
fn a_message_shows_its_fields_by_the_names_in_the_schema() {
    let json = r#"{"id":"7","customer":{"name":"Al","tier":"BASIC"},"placed":"1970-01-01T00:00:01Z","total":{"currency_code":"","units":"3","nanos":0},"items":[]}"#;
    assert_same(&sample("proto", None), json, b"\x08\x07\x12\x04\x0a\x02Al\x1a\x02\x08\x01\x22\x02\x10\x03");
}

#[test]
fn the_indexes_name_a_declared_message() {
    for (message, json, bytes) in [
        ("Order", r#"{"id":"0","items":[]}"#, &b"\0\0\0\0\x09\0"[..]),
        ("shop.Refund", r#"{"counts":{}}"#, b"\0\0\0\0\x09\x02\x02"),
        ("Reason", r#"{"free_text":"a"}"#, b"\0\0\0\0\x09\x04\x02\0\x0a\x01a"),
    ] {
        let encoder = SchemaEncoder::of_file(&sample("proto", Some(message)), Some(9)).unwrap();
        assert_eq!(encoder.encode(RecordPart::Value, json.as_bytes(), &mut Vec::new()).unwrap(), bytes);
        let decoder = SchemaDecoder::of_file(sample("proto", None), None);
        let decoded = decoder.decode(RecordPart::Value, bytes, &[]).unwrap().unwrap();
        assert_eq!(decoded.json, json);
        assert!(decoded.schema.name.unwrap().ends_with(message));
    }
    let decoder = SchemaDecoder::of_file(sample("proto", None), None);
    assert_refused(decoder.decode(RecordPart::Value, b"\0\0\0\0\x09\x02\x04", &[]), "no message at [2]");
    assert_refused(decoder.decode(RecordPart::Value, b"\0\0\0\0\x09\xfe\xff\xff\x7f", &[]), "indexes");
    let wrong = SchemaFile::read(&sample_path("order.proto"), &[sample_path("customer.proto")], Some("Odrer"));
    assert_refused(wrong, "choose one of shop.Order, shop.Refund, shop.Refund.Reason");
}

#[test]
fn a_misfit_names_its_field() {
    let order = sample("proto", None);
    assert_refused(encode(&order, r#"{"items":["a",1]}"#), "the field items[1]: invalid type");
    assert_refused(encode(&order, r#"{"customer":{"tier":"TIN"}}"#), "the field customer.tier");
    assert_refused(encode(&order, r#"{"customer":{"nmae":"a"}}"#), "nmae");
    assert_refused(decode(&order, b"\x12\x7fab"), "it ends inside of a field");
    let old = schema("a.proto", "message A { required int32 id = 1; repeated A more = 2; }");
    assert_refused(encode(&old, r#"{"id":1,"more":[{}]}"#), "the field more[0].id: it is required");
}

#[test]
fn built_in_files_and_custom_options_need_no_reference() {
    let google = "calendar_period color date datetime dayofweek decimal expr fraction interval latlng localized_text \
        money month phone_number postal_address quaternion timeofday";
    let names = google.split(' ').map(|name| format!("google/type/{name}"));
    let names = names.chain(["meta", "type/variant", "types/decimal"].map(|name| format!("confluent/{name}")));
    let imports: String = names.map(|name| format!(r#"import "{name}.proto";"#)).collect();
    let message = r#"message A { option (confluent.message_meta) = { doc: "a" };
        confluent.type.Decimal d = 1 [(confluent.field_meta).doc = "b"]; repeated int32 n = 2 [packed = false]; }"#;
    let file = schema("a.proto", &format!(r#"syntax = "proto3"; {imports} {message}"#));
    assert_same(&file, r#"{"d":{"value":"","precision":0,"scale":2},"n":[1,2]}"#, b"\x0a\x02\x18\x02\x10\x01\x10\x02");
}

#[test]
fn a_map_may_be_spelled_out_as_registries_do() {
    let entry = "message CountsEntry { option map_entry = true; string key = 1; int32 value = 2; }";
    let file =
        schema("a.proto", &format!(r#"syntax = "proto3"; message A {{ repeated CountsEntry counts = 1; {entry} }}"#));
    assert_same(&file, r#"{"counts":{"a":1}}"#, b"\x0a\x05\x0a\x01a\x10\x01");
}

#[test]
fn a_wrong_schema_names_its_line_and_an_import_opens_no_file() {
    assert_refused(read(&[("a.proto", "message A {\n\n  int32 = 1; }")]), "a.proto:3: ");
    assert_refused(read(&[("a.proto", "message A {\n optional B b = 1; }")]), "a.proto:2: ");
    let beside = SchemaFile::read(&sample_path("order.proto"), &[], None);
    assert_refused(beside, "imports shop/customer.proto, which is not among its references");
    let cycle = [("a.proto", r#"import "b.proto";"#), ("b.proto", r#"import "b.proto";"#)];
    assert_refused(read(&cycle), "imports itself");
    let entry = "message A { repeated E e = 1; message E { option map_entry = true; } }";
    assert_refused(read(&[("a.proto", entry)]), "A.E is no valid entry of a map");
    assert_refused(read(&[("a.txt", "")]), ".avsc, .proto or .json");
}
