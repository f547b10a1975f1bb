//! Which settings stop the start, and where the login modules come from.

use crate::common::*;
use pollux_sasl::*;
use settings::NodeConfig;

const SCRAM: &str = "sasl.enabled.mechanisms=SCRAM-SHA-256";
const OAUTH: &str = "sasl.enabled.mechanisms=OAUTHBEARER";

fn error(set: &[&str]) -> String {
    check_settings(&settings(set)).unwrap_err()
}

#[test]
fn missing_keytabs_and_unknown_classes_stop_the_start_only_where_they_would_be_used() {
    assert_eq!(check_settings(&NodeConfig::laptop(&[]).unwrap().broker), Ok(()));
    assert_has(error(&[]), "the listener SASL_PLAINTEXT: sasl.enabled.mechanisms names GSSAPI");
    assert_has(
        broker_client(&settings(&[SCRAM])).unwrap_err(),
        "is GSSAPI (Kerberos, the default): credentials are missing",
    );
    for setting in [
        "sasl.server.callback.handler.class=com.example.Own",
        "sasl.login.callback.handler.class=com.example.Own",
        "sasl.login.class=com.example.Own",
        "sasl.jaas.config=com.example.Own required;",
    ] {
        assert_has(error(&[SCRAM, &format!("{PREFIX}.scram-sha-256.{setting}")]), "com.example.Own");
        assert_eq!(check_settings(&settings(&[SCRAM, &format!("{PREFIX}.plain.{setting}")])), Ok(()));
    }
    assert_has(error(&[OAUTH, "sasl.oauthbearer.jwt.validator.class=com.example.Own"]), "com.example.Own");
    for setting in ["sasl.client.callback.handler.class", "sasl.oauthbearer.jwt.retriever.class"] {
        assert_has(client(&["sasl.mechanism=OAUTHBEARER", &format!("{setting}=a.Own")]).unwrap_err(), "a.Own");
    }
}

#[test]
fn a_client_of_kerberos_needs_its_own_module_and_one_service() {
    let kerberos =
        |options| format!("sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required {options};");
    let error = |set: &[&str]| client(set).unwrap_err();
    assert_has(error(&[]), "is GSSAPI (Kerberos, the default): credentials are missing");
    assert_has(error(&["sasl.mechanism=GSSAPI", &kerberos("principal=a")]), "credentials are missing");
    assert_has(
        error(&[&format!("sasl.jaas.config={PACKAGE}.scram.ScramLoginModule required;")]),
        "set another mechanism",
    );
    assert_has(error(&["sasl.mechanism=PLAIN", &kerberos("")]), "is for GSSAPI, but the mechanism is PLAIN");
    let two_services = [&kerberos("useTicketCache=true serviceName=a"), "sasl.kerberos.service.name=b"];
    assert_has(error(&two_services), "has serviceName=a, but sasl.kerberos.service.name is b");
}

#[test]
fn oauth_needs_keys_an_audience_and_an_issuer() {
    assert_has(error(&[OAUTH]), "refuses unsigned tokens");
    let mut set = vec![OAUTH, "sasl.oauthbearer.jwks.endpoint.url=file:///no/such/keys"];
    assert_has(error(&set), "needs sasl.oauthbearer.expected.audience");
    set.push("sasl.oauthbearer.allow.unverified.audience=true");
    assert_has(error(&set), "needs sasl.oauthbearer.expected.issuer");
    set.push("sasl.oauthbearer.allow.unverified.issuer=true");
    assert_has(error(&set), "cannot read /no/such/keys");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, r#"{"keys": [{"kty": "oct", "k": "AA"}]}"#).unwrap();
    let url = format!("sasl.oauthbearer.jwks.endpoint.url=file:{}", file.path().display());
    set[1] = &url;
    assert_eq!(check_settings(&settings(&set)), Ok(()), "a node restarts after all keys were withdrawn");
}

#[test]
fn a_node_with_peers_has_to_offer_the_mechanism_that_it_uses() {
    let jaas =
        format!("{PREFIX}.plain.sasl.jaas.config={PACKAGE}.plain.PlainLoginModule required username=a password=b;");
    let voters = "controller.quorum.voters=2@127.0.0.1:2";
    let map = "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
    let mut set = [SCRAM, "sasl.mechanism.inter.broker.protocol=PLAIN", &jaas, voters, map, "process.roles=broker"];
    assert_has(error(&set), "is PLAIN; add that to sasl.enabled.mechanisms");
    set[0] = "sasl.enabled.mechanisms=PLAIN";
    assert_eq!(check_settings(&settings(&set)), Ok(()));
}

#[test]
fn the_setting_overrides_the_section_of_the_listener_and_that_the_general_one() {
    let module = |name| format!("{PACKAGE}.plain.PlainLoginModule required username={name} password=p user_{name}=p;");
    let file = tempfile::NamedTempFile::new().unwrap();
    let jaas_file = format!("jaas_file={}", file.path().display());
    let base = ["sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN", &jaas_file];
    let who = |content: &str, set: &[&str]| {
        std::fs::write(&file, content).unwrap();
        let set = [&base, set].concat();
        let client = broker_client(&settings(&set)).unwrap().unwrap();
        Peer::new(&server(&set)).log_in(&client).unwrap().principal.name().to_owned()
    };
    let kerberos = "com.sun.security.auth.module.Krb5LoginModule required;";
    let general = format!("Client {{ org.Other required; }}; KafkaServer {{ {kerberos} {} }};", module("general"));
    let both = format!("{general} sasl_plaintext.KafkaServer {{ {} }};", module("listener"));
    assert_eq!(who(&general, &[]), "general");
    assert_eq!(who(&both, &[&format!("sasl.jaas.config={}", module("unprefixed"))]), "listener");
    assert_eq!(who(&both, &[&format!("{PREFIX}.plain.sasl.jaas.config={}", module("setting"))]), "setting");
    assert_has(error(&base[..1]), "credentials are missing");
}

#[test]
fn debug_output_shows_no_secret() {
    let jaas = format!("{PREFIX}.plain.sasl.jaas.config={PACKAGE}.plain.PlainLoginModule required user_a=hunter2;");
    let server = server(&["sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", &jaas, "delegation.token.secret.key=hunter2"]);
    assert!(!format!("{server:?} {:?}", user("PLAIN", "username=a password=hunter2")).contains("hunter2"));
}

#[test]
fn a_jaas_file_takes_system_properties() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let server_with = |value: &str| {
        std::fs::write(
            &file,
            format!("KafkaServer {{ {PACKAGE}.plain.PlainLoginModule required user_a='{value}'; }};"),
        )
        .unwrap();
        let options =
            format!("-Djava.security.auth.login.config={} -Dp=old -Dp=x=${{p}} -Dempty", file.path().display());
        listener_server(&settings_with_java(&["sasl.enabled.mechanisms=PLAIN"], &options), LISTENER)
    };
    for (value, password) in [("${p}", "x=${p}"), ("a${/}${empty}b${p", "a/b${p"), ("${{p}}${/}", "${{p}}/")] {
        let server = server_with(value).unwrap().unwrap();
        let log_in = |password| Peer::new(&server).log_in(&user("PLAIN", &format!("username=a password='{password}'")));
        assert!(log_in(password).is_ok() && log_in(value).is_err(), "{value}");
    }
    for value in ["${canary}", "${empty}"] {
        let error = server_with(value).unwrap_err().to_string();
        assert!(error.contains("KAFKA_OPTS") && !error.contains("canary"), "{error}");
    }
}
