//! Schemas from a registry: references, the cache, logins, and registries that misbehave.

use crate::common::{GOLDEN, assert_refused, sample_path};
use crate::mock_registry::MockRegistry;
use base::Secret;
use client::Properties;
use client::records::Header;
use schemas::{RecordPart, RegistryOptions, SchemaChoice, SchemaDecoder, SchemaEncoder, SchemaFailure, SchemaRegistry};
use serde_json::json;
use std::net::TcpListener;

const GUID: &str = "11111111-1111-1111-1111-111111111111";

fn options(url: &str) -> RegistryOptions {
    RegistryOptions { schema_registry: Some(Secret::new(url.to_owned())), ..RegistryOptions::default() }
}

fn open(options: &RegistryOptions) -> SchemaRegistry {
    options.open(&Properties::default()).unwrap().unwrap()
}

/// Decodes the number 1 in Avro with this id.
fn decode(registry: &SchemaRegistry, id: u8) -> Result<String, SchemaFailure> {
    let decoded = SchemaDecoder::of_registry(registry.clone()).decode(RecordPart::Value, &[0, 0, 0, 0, id, 2], &[])?;
    Ok(decoded.unwrap().json)
}

fn with_int(scheme: &str) -> MockRegistry {
    let mock = MockRegistry::start(scheme);
    mock.put("/schemas/ids/1", json!({ "schema": r#""int""# }));
    mock
}

#[test]
fn each_format_comes_with_its_references_and_is_fetched_once() {
    let text = |name: String| std::fs::read_to_string(sample_path(&name)).unwrap();
    let avro = r#"{"id":7,"customer":{"name":"Al","tier":"GOLD"},"placed":"2026-05-01T14:30:00Z","total":"1.00","items":[],"note":null,"code":null}"#;
    for (extension, kind, name, json) in [
        ("avsc", None, "shop.Customer", avro),
        (
            "proto",
            Some("PROTOBUF"),
            "shop/customer.proto",
            r#"{"id":"7","customer":{"name":"Al","tier":"GOLD"},"items":[]}"#,
        ),
        ("json", Some("JSON"), "customer.json", r#"{"id":7,"customer":{"name":"Al"}}"#),
    ] {
        let mock = MockRegistry::start("http");
        let references = json!([{ "name": name, "subject": "shop/a b", "version": 3 }]);
        let order = json!({ "schema": text(format!("order.{extension}")), "schemaType": kind, "references": references, "id": 258 });
        mock.put("/api/subjects/shop%2Fa%20b/versions/3", json!({ "schema": text(format!("customer.{extension}")) }));
        mock.put("/api/subjects/orders-value/versions/latest", order.clone());
        mock.put("/api/schemas/ids/258", order);
        let registry = open(&options(&format!("{}/api/", mock.url)));
        let subject = SchemaChoice::Subject { name: "orders-value".to_owned(), version: None };
        let encode =
            |encoder: SchemaEncoder| encoder.encode(RecordPart::Value, json.as_bytes(), &mut Vec::new()).unwrap();
        let bytes = encode(SchemaEncoder::of_registry(&registry, &subject, None).unwrap());
        assert_eq!(bytes[..5], [0, 0, 0, 1, 2]);
        let decoder = SchemaDecoder::of_registry(registry.clone());
        let mut decoded = decoder.decode(RecordPart::Value, &bytes, &[]).unwrap().unwrap();
        assert_eq!(decoded.json, json);
        assert_eq!(encode(SchemaEncoder::of_label(&registry, &decoded.schema).unwrap()), bytes);
        std::thread::scope(|scope| drop(scope.spawn(|| decoder.decode(RecordPart::Key, &bytes, &[]).unwrap())));
        assert_eq!(mock.requests().len(), 4, "{extension}");
        decoded.schema.name = Some("Invoice".to_owned());
        assert_refused(SchemaEncoder::of_label(&registry, &decoded.schema), "the schema 258");
    }
}

#[test]
fn a_header_can_name_the_schema() {
    let mock = with_int("http");
    mock.put(&format!("/schemas/guids/{GUID}"), json!({ "schema": r#""int""# }));
    let registry = open(&options(&mock.url));
    let header = Header { key: "__value_schema_id".into(), value: Some([vec![1], vec![0x11; 16]].concat().into()) };
    let mut headers = vec![header.clone()];
    let decoder = SchemaDecoder::of_registry(registry.clone());
    let decoded = decoder.decode(RecordPart::Value, b"\x02", &headers).unwrap().unwrap();
    assert_eq!((decoded.json.as_str(), decoded.schema.guid.as_deref()), ("1", Some(GUID)));
    assert_eq!(decoder.decode(RecordPart::Key, b"\x02", &headers), Ok(None));

    let by_guid = SchemaEncoder::of_label(&registry, &decoded.schema).unwrap();
    assert_eq!(by_guid.encode(RecordPart::Value, b"1", &mut headers).unwrap(), b"\x02");
    assert_eq!(headers, [header]);
    let by_id = SchemaEncoder::of_registry(&registry, &SchemaChoice::Id(1), None).unwrap();
    assert_eq!(by_id.encode(RecordPart::Value, b"1", &mut headers).unwrap(), b"\0\0\0\0\x01\x02");
    assert_eq!(headers, []);
}

#[test]
fn what_has_no_id_asks_no_registry() {
    let mock = MockRegistry::start("http");
    let decoder = SchemaDecoder::of_registry(open(&options(&mock.url)));
    assert_eq!(decoder.decode(RecordPart::Value, b"plain\ttext", &[]), Ok(None));
    assert_eq!(decoder.decode(RecordPart::Key, &7_i64.to_be_bytes(), &[]), Ok(None));
    assert_refused(decoder.decode(RecordPart::Value, b"\x08\x07", &[]), "does not begin with a schema id");
    assert_eq!(mock.requests(), [""; 0]);
}

#[test]
fn failures_are_cached_and_a_second_address_takes_over() {
    let mock = with_int("http");
    let busy = MockRegistry::start("http");
    busy.put_raw("/schemas/ids/1", "503 Service Unavailable", "");
    let registry = open(&options(&format!("{}, {}", busy.url, mock.url)));
    assert_eq!(decode(&registry, 1).unwrap(), "1");
    for _ in 0..2 {
        assert_refused(decode(&registry, 2), "does not have the schema 2");
    }
    assert_eq!((busy.requests().len(), mock.requests().len()), (1, 2));

    let away = open(&options(&busy.url));
    (1..9).for_each(|id| assert_refused(decode(&away, id), "answers 503"));
    assert_eq!(busy.requests().len(), 2);
}

#[test]
fn a_failure_for_one_schema_hides_neither_another_address_nor_another_schema() {
    let (mock, broken) = (with_int("http"), with_int("http"));
    broken.put_raw("/schemas/ids/2", "500 Internal Server Error", "");
    mock.put("/schemas/ids/2", json!({ "schema": r#""int""# }));
    assert_eq!(decode(&open(&options(&format!("{}, {}", broken.url, mock.url))), 2).unwrap(), "1");

    let registry = open(&options(&broken.url));
    assert_refused(decode(&registry, 2), "answers 500");
    let long = SchemaChoice::Subject { name: "s".repeat(70_000), version: None };
    assert_refused(SchemaEncoder::of_registry(&registry, &long, None), "at most 1024 bytes");
    assert_eq!(decode(&registry, 1).unwrap(), "1");
}

#[test]
fn a_silent_registry_ends_at_the_timeout() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let registry = open(&options(&format!("http://{}", silent.local_addr().unwrap())));
    assert_refused(decode(&registry, 1), "no answer within 10 s");
}

#[test]
fn a_login_reaches_only_its_registry_and_no_error() {
    let mock = with_int("http");
    let last_login = || {
        let request = mock.requests().pop().unwrap();
        request.lines().find_map(|line| line.strip_prefix("authorization: ")).map(str::to_owned)
    };
    let in_url = options(&mock.url.replace("//", "//ann:hunter%2B/,@"));
    mock.put_raw("/schemas/ids/2", "401 Unauthorized", "hunter");
    mock.put("/schemas/ids/3", json!({ "id": "hunter" }));
    for (id, reason) in [(2, "check the user"), (3, "is no schema")] {
        let error = decode(&open(&in_url), id).unwrap_err().to_string();
        assert!(error.contains(reason) && !error.contains("hunter"), "{error}");
    }
    assert_eq!(last_login().unwrap(), "Basic YW5uOmh1bnRlcisvLA==");
    assert!(!format!("{in_url:?}").contains("hunter"));
    for wrong in ["ann:hunter@host", "http://ann:hunter", "ftp://ann:hunter@host", "http://host/?key=hunter"] {
        let error = options(wrong).open(&Properties::default()).err().expect(wrong).to_string();
        assert!(!error.contains("hunter"), "{error}");
    }

    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "pw\r\n").unwrap();
    let file = Some(secret.path().to_owned());
    let user = Some("ann".to_owned());
    let basic = RegistryOptions {
        schema_registry_user: user,
        schema_registry_password_file: file.clone(),
        ..options(&mock.url)
    };
    let bearer = RegistryOptions { schema_registry_token_file: file, ..options(&mock.url) };
    for (options, login) in [(basic, "Basic YW5uOnB3"), (bearer, "Bearer pw")] {
        decode(&open(&options), 1).unwrap();
        assert_eq!(last_login().unwrap(), login);
    }

    for (named, login) in [(&mock.url[..], Some("Basic YW5uOnB3")), ("http://other.invalid", None)] {
        let pairs = [format!("schema.registry.url={named}"), "basic.auth.user.info=ann:pw".to_owned()];
        decode(&options(&mock.url).open(&Properties::read(None, &pairs).unwrap()).unwrap().unwrap(), 1).unwrap();
        assert_eq!(last_login().as_deref(), login);
    }
}

#[test]
fn https_needs_a_trusted_certificate() {
    let mock = with_int("https");
    let trusting =
        |name| RegistryOptions { schema_registry_ca: Some(format!("{GOLDEN}/tls/{name}")), ..options(&mock.url) };
    assert_refused(decode(&open(&trusting("pinned.pem")), 1), "--schema-registry-ca");
    assert_eq!(decode(&open(&trusting("ca.pem")), 1).unwrap(), "1");
}

#[test]
fn neither_a_redirect_nor_a_schema_leads_to_another_server() {
    let other = with_int("http");
    let mock = MockRegistry::start("http");
    let target = format!("{}/schemas/ids/1", other.url);
    mock.put_raw("/schemas/ids/1", &format!("302 Found\r\nLocation: {target}"), "");
    assert_refused(decode(&open(&options(&mock.url)), 1), "follows no redirect");
    let registry = open(&options(&mock.url));
    mock.put("/schemas/ids/2", json!({ "schemaType": "JSON", "schema": json!({ "$ref": target }).to_string() }));
    assert_refused(SchemaEncoder::of_registry(&registry, &SchemaChoice::Id(2), None), "not among its references");
    for (id, subject, reason) in [(3, &target[..], "does not have"), (4, "..", "no valid subject")] {
        let references = json!([{ "name": "a", "subject": subject, "version": 1 }]);
        mock.put(&format!("/schemas/ids/{id}"), json!({ "schema": "", "references": references }));
        assert_refused(decode(&registry, id), reason);
    }
    assert_eq!(other.requests(), [""; 0]);
}

#[test]
fn answers_and_references_have_limits() {
    let mock = MockRegistry::start("http");
    let registry = open(&options(&mock.url));
    mock.put_raw("/schemas/ids/1", "200 OK", &" ".repeat((8 << 20) + 1));
    assert_refused(decode(&registry, 1), "8 MiB");
    let reference = |name: String| json!({ "name": name, "subject": "s", "version": 1 });
    let cycle =
        json!({ "schemaType": "PROTOBUF", "schema": r#"import "a";"#, "references": [reference("a".to_owned())] });
    mock.put("/subjects/s/versions/1", cycle.clone());
    mock.put("/schemas/ids/2", cycle);
    assert_refused(decode(&registry, 2), "imports itself");
    let many: Vec<_> = (0..300).map(|number| reference(number.to_string())).collect();
    mock.put("/schemas/ids/3", json!({ "schema": "", "references": many }));
    assert_refused(decode(&registry, 3), "200 schemas");
}
