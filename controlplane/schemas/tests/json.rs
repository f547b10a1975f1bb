//! JSON with a JSON Schema.

use crate::common::{assert_refused, decode, encode, read, sample, sample_path, schema};

#[test]
fn only_space_and_needless_escapes_change() {
    let order = sample("json", None);
    let typed = "{ \"items\": [\"a \\\" [\"],\n \"id\": 12345678901234567890123.0 }";
    let compact = r#"{"items":["a \" ["],"id":12345678901234567890123.0}"#;
    assert_eq!(decode(&order, typed.as_bytes()).unwrap(), compact);
    assert_eq!(encode(&order, typed).unwrap(), compact.as_bytes());
    assert_eq!(decode(&order, br#"["M\u00fcller\/\n","\ud800"]"#).unwrap(), "[\"M\u{fc}ller/\\n\",\"\\ud800\"]");
    assert_refused(decode(&order, b"{\"id\":"), "it is no JSON");
}

#[test]
fn a_misfit_names_its_field() {
    let order = sample("json", None);
    assert_refused(encode(&order, r#"{"id":1,"customer":{"name":2}}"#), "the field customer.name: want string");
    assert_refused(encode(&order, r#"{"id":1,"items":["a",1]}"#), "the field items[1]");
    assert_refused(encode(&order, "{}"), "missing properties 'id'");
    assert_refused(encode(&schema("a.json", r#"{"type":"text"}"#), "1"), "it is no valid JSON Schema: the field type");
}

#[test]
fn fields_may_have_the_names_of_keywords() {
    for draft in ["http://json-schema.org/draft-04/schema#", "https://json-schema.org/draft/2020-12/schema"] {
        let properties = r#"{"format":{"type":"integer"},"default":{"type":"integer"},"kind":{"enum":[{"a":1}]}}"#;
        let file = schema("a.json", &format!(r#"{{"$schema":"{draft}","properties":{properties}}}"#));
        assert!(encode(&file, r#"{"format":1,"default":1,"kind":{"a":1}}"#).is_ok());
        assert_refused(encode(&file, r#"{"format":"a"}"#), "the field format");
        assert_refused(encode(&file, r#"{"default":"a"}"#), "the field default");
    }
}

#[test]
fn a_reference_finds_a_named_file_and_opens_no_other() {
    let root = ("a.json", r#"{"$id":"https://shop.invalid/a","items":{"$ref":"count#/definitions/n"}}"#);
    let count = r#"{"$id":"https://shop.invalid/count","definitions":{"n":{"type":"integer"}}}"#;
    assert_refused(encode(&read(&[root, ("b.json", count)]).unwrap(), "[true]"), "the field [0]: want integer");
    let url = format!("file://{}", sample_path("customer.json").display());
    for keyword in ["$ref", "$schema"] {
        let file = schema("a.json", &format!(r#"{{"{keyword}":"{url}"}}"#));
        assert_refused(encode(&file, r#"{"name":"a"}"#), "which is not among its references");
    }
}
