//! How a new node reads variables and listeners, and what a node of an older release keeps.

use crate::sources::environment;
use settings::{BindAddresses, ConfigReading, ConfigSources, HostPaths, NodeConfig, StoredNode};
use std::path::Path;

const OLD: &str = "directory=/old";

/// A node in a container. Only `/old` and `/new` are formatted.
fn read(variables: &[&str], set: &[&str]) -> Result<NodeConfig, String> {
    let stored_node = |path: &Path| match path.to_str()? {
        "/old" => Some(StoredNode { id: Some(1), reading: ConfigReading::Legacy }),
        "/new" => Some(StoredNode { id: Some(1), reading: ConfigReading::Kafka }),
        _ => None,
    };
    let overrides: Vec<String> = set.iter().map(ToString::to_string).collect();
    let host = HostPaths { stored_node, ..HostPaths::default() };
    let sources = ConfigSources { overrides: &overrides, host, is_container: true, ..environment(variables) };
    NodeConfig::from_sources(&sources).map_err(|error| error.reason)
}

#[test]
fn backslashes_are_escapes_as_in_a_properties_file() {
    for (written, meant) in [
        ("a \\\n  b\\\r\n\tc\n", "a bc"),
        (r"(\\w+)\.", r"(\w+)."),
        (r"a\nb\u00e9", "a\nbé"),
        (r"a \ b\", "a  b"),
        ("a\\\\\n b", "a\\\n b"),
    ] {
        let variable = format!("KAFKA_BROKER_RACK={written}");
        assert_eq!(read(&[&variable], &[]).unwrap().broker.text("broker.rack"), Some(meant));
        assert_eq!(read(&[&variable], &[OLD]).unwrap().broker.text("broker.rack"), Some(written.trim()));
    }
    let reason = read(&[r"KAFKA_SSL_KEY_PASSWORD=hunter\u"], &[]).unwrap_err();
    assert!(reason.starts_with("KAFKA_SSL_KEY_PASSWORD: \\u needs") && !reason.contains("hunter"), "{reason}");
}

#[test]
fn prefixed_variables_count_beneath_the_others() {
    let variables = [
        "KAFKA_CFG_NODE_ID=2",
        "KAFKA_BROKER_ID=3",
        "KAFKA_CFG_ADVERTISED_LISTENERS=SASL_SSL://a:1",
        "KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH=required",
    ];
    let config = read(&variables, &[]).unwrap();
    assert_eq!(config.node.id, 3);
    assert_eq!(config.listeners[0].name, "SASL_SSL");
    assert_eq!(config.broker.security_properties("SASL_SSL").text("ssl.client.auth"), Some("required"));
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
}

#[test]
fn security_that_is_not_set_up_refuses_a_new_node_and_warns_an_old_one() {
    for variable in [
        "KAFKA_CLIENT_PASSWORDS=hunter",
        "KAFKA_CONTROLLER_PASSWORD_FILE=/a",
        "KAFKA_TLS_CLIENT_AUTH=required",
        "KAFKA_TLS_APPS_CLIENT_AUTH=required",
        "KAFKA_CFG_AUTHORIZER_CLASS_NAME=a.B",
    ] {
        for told in [read(&[variable], &[]).unwrap_err(), read(&[variable], &[OLD]).unwrap().warnings.concat()] {
            assert!(told.starts_with(variable.split('=').next().unwrap()) && !told.contains("hunter"), "{told}");
        }
    }
    assert!(read(&["KAFKA_TLS_CLIENT_AUTH=none", "KAFKA_CLIENT_USERS="], &[]).is_ok());
}

#[test]
fn an_old_node_keeps_its_password_directory_identity_and_retention() {
    let variables = [
        "KAFKA_LOG_DIR=/old",
        "KAFKA_CFG_LOG_DIRS=/empty",
        "KAFKA_CFG_NODE_ID=7",
        "KAFKA_CFG_LOG_RETENTION_MS=5",
        "KAFKA_KRAFT_CLUSTER_ID=shop",
        r"KAFKA_SSL_KEY_PASSWORD=hunter\t2",
    ];
    let config = read(&variables, &["listen=1"]).unwrap();
    assert_eq!(config.data.directory, Path::new("/old"));
    assert_eq!(config.node.id, 1);
    assert_eq!(config.node.cluster_id, None);
    assert!(!config.broker.file().contains_key("log.retention.ms"));
    assert_eq!(config.broker.file()["ssl.key.password"], r"hunter\t2");
    assert_eq!(config.warnings.len(), 5, "{:?}", config.warnings);
    assert!(config.warnings.iter().all(|told| told.contains("reading=kafka") && !told.contains("hunter")));
    assert!(read(&variables, &["reading=kafka"]).unwrap_err().contains("has its data in /old"));
    assert_eq!(read(&variables, &["reading=kafka", OLD]).unwrap().node.id, 7);
}

#[test]
fn no_reading_starts_an_empty_node_beside_the_data() {
    let config = read(&["KAFKA_LOG_DIR=/old", "KAFKA_CFG_LOG_DIRS=/new"], &[]).unwrap();
    assert_eq!(config.data.directory, Path::new("/new"));
    assert!(read(&["KAFKA_CFG_LOG_DIRS=/new"], &["reading=legacy"]).unwrap_err().contains("has its data in /new"));
    assert!(read(&["KAFKA_CFG_LOG_DIRS=/old"], &[]).unwrap_err().contains("set reading=kafka"));
    assert!(read(&[], &["reading=old"]).unwrap_err().contains("one of auto, kafka, legacy"));
}

#[test]
fn kafkas_wildcards_take_both_families_on_a_new_node() {
    for (set, expected) in [
        ("", "::"),
        ("listeners=PLAINTEXT://:1,CONTROLLER://0.0.0.0:2", ":: ::"),
        ("listeners=PLAINTEXT://0.0.0.0:1,SSL://[::1]:1", "0.0.0.0 ::1"),
        ("listen=:1", "0.0.0.0"),
        ("listen=0.0.0.0:1", "0.0.0.0"),
        ("directory=/old", "0.0.0.0"),
        ("directory=/old listeners=PLAINTEXT://:1,CONTROLLER://:2", "0.0.0.0 ::"),
        ("directory=/old listeners=PLAINTEXT://[::]:1,CONTROLLER://0.0.0.0:2", ":: 0.0.0.0"),
        ("directory=/old reading=kafka", "::"),
        ("directory=/new reading=legacy", "0.0.0.0"),
    ] {
        let set: Vec<&str> = set.split_whitespace().chain(["advertised.listeners=PLAINTEXT://a:1"]).collect();
        let bound = |listener| BindAddresses::of(listener).unwrap().bind(Ok).unwrap().ip().to_string();
        let config = read(&[], &set).unwrap();
        assert_eq!(config.listeners.iter().map(bound).collect::<Vec<_>>().join(" "), expected, "{set:?}");
    }
    let moved = read(&["KAFKA_LISTENERS=SSL://:1"], &["listen=:2"]).unwrap();
    assert!(BindAddresses::of(&moved.listeners[0]).unwrap().bind(Ok).unwrap().is_ipv4());
}

#[test]
fn bitnamis_listener_with_ssl_needs_a_choice_about_client_certificates() {
    const MAP: &str = "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=APPS:SSL,CONTROLLER:PLAINTEXT";
    const SSL: &str = "KAFKA_CFG_LISTENERS=SSL://:1";
    for refused in [
        read(&[SSL], &[]),
        read(&[SSL], &["listen=:2"]),
        read(&[SSL, "KAFKA_TLS_OTHER_CLIENT_AUTH=none"], &[]),
        read(&["KAFKA_CFG_ADVERTISED_LISTENERS=SSL://a:1"], &[]),
        read(&[MAP, "KAFKA_LISTENERS=APPS://:1"], &[]),
    ] {
        assert!(refused.unwrap_err().contains("set KAFKA_CFG_SSL_CLIENT_AUTH"));
    }
    for choice in [
        "KAFKA_CFG_SSL_CLIENT_AUTH=required",
        "KAFKA_LISTENER_NAME_SSL_SSL_CLIENT_AUTH=none",
        "KAFKA_TLS_CLIENT_AUTH=none",
        "KAFKA_TLS_SSL_CLIENT_AUTH=none",
    ] {
        read(&[SSL, choice], &[]).unwrap();
    }
    read(&[SSL, "KAFKA_LISTENERS=SSL://:1"], &[OLD]).unwrap();
}
