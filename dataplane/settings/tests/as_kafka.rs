//! A node reads variables and binds listeners as Kafka and its images do.

use crate::sources::environment;
use settings::{BindAddresses, ConfigSources, NodeConfig};

/// A node in a container.
fn read(variables: &[&str], set: &[&str]) -> Result<NodeConfig, String> {
    let overrides: Vec<String> = set.iter().map(ToString::to_string).collect();
    let sources = ConfigSources { overrides: &overrides, is_container: true, ..environment(variables) };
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
    assert!(config.variables.contains("KAFKA_BROKER_ID") && !config.variables.contains("KAFKA_CFG_NODE_ID"));
    assert_eq!(config.listeners[0].name, "SASL_SSL");
    assert_eq!(config.broker.security_properties("SASL_SSL").text("ssl.client.auth"), Some("required"));
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
}

#[test]
fn security_that_is_not_set_up_is_refused() {
    for variable in [
        "KAFKA_CLIENT_PASSWORDS=hunter",
        "KAFKA_CONTROLLER_PASSWORD_FILE=/a",
        "KAFKA_TLS_CLIENT_AUTH=required",
        "KAFKA_TLS_APPS_CLIENT_AUTH=required",
        "KAFKA_CFG_AUTHORIZER_CLASS_NAME=a.B",
    ] {
        let told = read(&[variable], &[]).unwrap_err();
        assert!(told.starts_with(variable.split('=').next().unwrap()) && !told.contains("hunter"), "{told}");
    }
    assert!(read(&["KAFKA_TLS_CLIENT_AUTH=none", "KAFKA_CLIENT_USERS="], &[]).is_ok());
}

#[test]
fn no_source_can_ask_for_another_reading() {
    assert!(read(&[], &["reading=legacy"]).unwrap_err().contains("unknown setting reading"));
    for (name, text) in [("f.properties", "reading=legacy"), ("f.toml", "[node]\nreading = 'legacy'")] {
        assert!(NodeConfig::read(name, text, &[]).unwrap_err().reason.contains("setting reading"), "{name}");
    }
}

#[test]
fn kafkas_wildcards_take_both_families() {
    for (set, expected) in [
        ("", "::"),
        ("listeners=PLAINTEXT://:1,CONTROLLER://0.0.0.0:2", ":: ::"),
        ("listeners=PLAINTEXT://0.0.0.0:1,SSL://[::1]:1", "0.0.0.0 ::1"),
        ("listen=:1", "0.0.0.0"),
        ("listen=0.0.0.0:1", "0.0.0.0"),
        ("listeners=PLAINTEXT://[::]:1", "::"),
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
}
