//! Security settings as operators of Kafka have them.

use settings::{
    AlterOperation, BrokerSettings, ConfigChange, ConfigFile, ConfigSources, NodeConfig, SecurityProperties,
    SecurityProtocol, SettingTexts, check_broker_change, describe_broker,
};
use tempfile::TempDir;

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const CANARY: &str = "canary";

fn texts(pairs: &[(&str, &str)]) -> SettingTexts {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn read_with(text: &str, variables: &[(&str, &str)]) -> Result<NodeConfig, String> {
    let file = Some(ConfigFile { name: "s.properties", text });
    let sources = ConfigSources { file, variables: texts(variables), uses_variables: true, ..Default::default() };
    NodeConfig::from_sources(&sources).map_err(|error| error.reason)
}

fn read(text: &str) -> Result<NodeConfig, String> {
    read_with(text, &[("MY_WORD", CANARY), ("NOT_MY_WORD", CANARY)])
}

fn key_password(broker: &BrokerSettings) -> String {
    broker.security_properties("SSL").text("ssl.key.password").unwrap().to_owned()
}

/// A directory with secrets, and the lines for providers that may read its folder `in`.
fn providers() -> (TempDir, String) {
    let root = tempfile::tempdir().unwrap();
    for folder in ["in", "inner"].map(|name| root.path().join(name)) {
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(folder.join("all"), format!("word=old\nword={CANARY}\nagain=${{env:MY_WORD}}\n")).unwrap();
        std::fs::write(folder.join("word"), format!("{CANARY}\n")).unwrap();
    }
    std::os::unix::fs::symlink("../inner/all", root.path().join("in/link")).unwrap();
    let package = "org.apache.kafka.common.config.provider";
    let lines = format!(
        "listeners=SSL://:1\nconfig.providers=file,dir,env\n\
         config.providers.file.class={package}.FileConfigProvider\nconfig.providers.file.param.allowed.paths={0}/in\n\
         config.providers.dir.class={package}.DirectoryConfigProvider\nconfig.providers.dir.param.allowed.paths={0}/in\n\
         config.providers.env.class={package}.EnvVarConfigProvider\nconfig.providers.env.param.allowlist.pattern=MY_.*\n",
        root.path().display()
    );
    (root, lines)
}

#[test]
fn prefixes_follow_the_rules_of_kafka() {
    let config = read(
        "listeners=A://:1,B://:2,C://:3\nlistener.security.protocol.map=A:SSL,b:sasl_ssl,C:SASL_SSL\n\
         ssl.client.auth=required\nlistener.name.c.ssl.client.auth=requested\nlistener.name.A.ssl.client.auth=none\n\
         sasl.jaas.config=all\nlistener.name.b.scram-sha-256.sasl.jaas.config=own\nconnections.max.reauth.ms=5\n\
         listener.name.b.plain.connections.max.reauth.ms=6\nlistener.name.b.oauthbearer.sasl.oauthbearer.scope=s\n",
    )
    .unwrap();
    let [a, b, c] = ["A", "B", "C"].map(|name| config.broker.security_properties(name));
    assert_eq!([a.protocol(), b.protocol()], [SecurityProtocol::Ssl, SecurityProtocol::SaslSsl]);
    assert_eq!([&a, &b, &c].map(|one| one.text("ssl.client.auth").unwrap()), ["required", "none", "requested"]);
    assert_eq!(a.list("ssl.enabled.protocols"), ["TLSv1.2", "TLSv1.3"]);
    let [plain, scram, bearer] = ["PLAIN", "SCRAM-SHA-256", "OAUTHBEARER"].map(|name| b.for_mechanism(name));
    assert_eq!([&plain, &scram].map(|one| one.text("sasl.jaas.config")), [None, Some("own")]);
    assert_eq!([&plain, &scram].map(|one| one.integer("connections.max.reauth.ms")), [Some(6), Some(5)]);
    assert_eq!(bearer.text("sasl.oauthbearer.scope"), Some("s"));
    let lines: Vec<_> = config.warnings.iter().map(|warning| warning.split(':').nth(1).unwrap()).collect();
    assert_eq!(lines, ["3", "5", "6"], "{:?}", config.warnings);
}

#[test]
fn a_secured_node_gets_no_plain_listener_by_accident() {
    let reason = read("listeners=SSL://:1,CONTROLLER://:2").unwrap_err();
    assert!(reason.contains("no protocol for the listener CONTROLLER"), "{reason}");
    let moved = NodeConfig::read("s.properties", "listeners=SASL_SSL://:1,SSL://:2", &["listen=7".into()]).unwrap();
    let listeners: Vec<_> = moved.listeners.iter().map(|one| (one.name.as_str(), one.port)).collect();
    assert_eq!(listeners, [("SASL_SSL", 7)]);
    let mistyped =
        "listeners=C://:1\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,C:TLS\nssl.client.auth=required";
    assert!(NodeConfig::read("s.properties", mistyped, &["listen=7".into()]).unwrap_err().reason.contains("TLS is no"));
    let stored = texts(&[("listener.security.protocol.map", "SSL:PLAINTEXT")]);
    assert!(moved.broker.with_dynamic(&texts(&[]), &stored).0.security_protocol("SSL").has_tls());
}

#[test]
fn only_the_file_configures_the_authorizer() {
    assert_eq!(read("super.users=User:a").unwrap().broker.authorizer(), None);
    let broker = read(&format!("{AUTHORIZER}\nsuper.users=User:CN=a,O=b; User:c;")).unwrap().broker;
    let stored = texts(&[("super.users", "User:d"), ("allow.everyone.if.no.acl.found", "true")]);
    let authorizer = broker.with_dynamic(&stored, &stored).0.authorizer().unwrap();
    assert_eq!(authorizer.super_users, ["User:CN=a,O=b", "User:c"]);
    assert!(!authorizer.allow_everyone_if_no_acl_found);
    let toml = format!("[kafka]\n{AUTHORIZER}\nsuper.users=['User:a', 'User:b']\nallow.everyone.if.no.acl.found=true");
    let authorizer = NodeConfig::read("f.toml", &toml, &[]).unwrap().broker.authorizer().unwrap();
    assert_eq!(authorizer.super_users, ["User:a", "User:b"]);
    assert!(authorizer.allow_everyone_if_no_acl_found);
    assert!(read(&format!("{AUTHORIZER}\nsuper.users=admin")).unwrap_err().ends_with("write User:admin"));
}

#[test]
fn a_class_is_refused_by_name_where_it_would_be_used() {
    for unused in ["ssl.engine.factory.class=x.Y", "listener.name.ssl.principal.builder.class=x.Y"] {
        read(unused).unwrap();
        assert!(read(&format!("{unused}\nlisteners=SSL://:1")).unwrap_err().contains("cannot load x.Y"), "{unused}");
    }
    for used in ["principal.builder.class=x.Y", "config.providers.a.class=x.Y\nconfig.providers=a"] {
        let reason = read(used).unwrap_err();
        assert!(reason.starts_with("s.properties:1: ") && reason.contains("cannot load x.Y"), "{reason}");
    }
}

#[test]
fn providers_give_what_their_allow_lists_permit() {
    let (root, lines) = providers();
    let with = |line: &str| read(&format!("{lines}{}", line.replace('@', root.path().to_str().unwrap())));
    for (written, meant) in [
        ("a${file:@/in/all:word}b${env:MY_WORD}${x}", "acanarybcanary${x}"),
        ("${dir:@/in:word}", CANARY),
        ("${file:@/in/all:again}", "${env:MY_WORD}"),
    ] {
        assert_eq!(key_password(&with(&format!("ssl.key.password={written}")).unwrap().broker), meant);
    }
    for (written, expected) in [
        ("${file:@/inner/all:word}", "outside of"),
        ("${file:@/in/../inner/all:word}", "outside of"),
        ("${file:@/in/link:word}", "outside of"),
        ("${dir:@/in:link}", "outside of"),
        ("${dir:@/in:../inner/word}", "name alone"),
        ("${file:@/in:word}", "not a regular file"),
        ("${file:@/in/all:none}", "has no line none="),
        ("${env:NOT_MY_WORD}", "allowlist.pattern"),
        ("${env:MY_WORD}", "not valid"),
    ] {
        let reason = with(&format!("num.partitions={written}")).unwrap_err();
        assert!(reason.contains(expected) && !reason.contains(CANARY), "{reason}");
    }
}

#[test]
fn dynamic_placeholders_reveal_no_file() {
    let (root, lines) = providers();
    let broker = read(&lines).unwrap().broker;
    let word_in = |file: &str| format!("${{file:{}/{file}:word}}", root.path().display());
    let refusal = |name: &str, value: &str| {
        let set = |name, value| ConfigChange { name, operation: AlterOperation::Set, value: Some(value) };
        let changes = [set(name, value), set("config.providers.file.param.allowed.paths", "/")];
        check_broker_change(&broker, true, &changes).unwrap_err().message
    };
    let password = "listener.name.ssl.ssl.key.password";
    for value in [word_in("inner/all"), "${other:a:b}".to_owned()] {
        assert_eq!(refusal(password, &value), refusal(password, &word_in("missing")));
    }
    let mut stored = texts(&[(password, &word_in("in/all"))]);
    for name in ["log.retention.ms", "sasl.enabled.mechanisms", "listener.name.ssl.ssl.keystore.location"] {
        assert!(!refusal(name, &word_in("in/all")).contains(CANARY));
        stored.insert(name.to_owned(), word_in("in/all"));
    }
    let (dynamic, ignored) = broker.with_dynamic(&texts(&[]), &stored);
    assert_eq!(key_password(&dynamic), CANARY);
    assert!(!format!("{:?} {ignored:?} {dynamic:?}", describe_broker(&dynamic)).contains(CANARY));
    assert!(refusal(password, &word_in("in/all").repeat(33)).contains("more than 32"));
    std::fs::remove_file(root.path().join("in/all")).unwrap();
    assert_eq!(key_password(&broker.with_dynamic(&texts(&[]), &stored).0), word_in("in/all"), "no older value returns");
    let url = "listener.name.ssl.oauthbearer.sasl.oauthbearer.token.endpoint.url";
    assert!(refusal(url, "file:/a").contains("only when the node starts"));
}

#[test]
fn a_password_is_taken_as_written_and_never_shown() {
    for word in ["1e3", "0x10", "[a", "'a", "1 #a"] {
        assert_eq!(key_password(&NodeConfig::laptop(&[format!("ssl.key.password={word}")]).unwrap().broker), word);
    }
    assert_eq!(key_password(&read("ssl.key.password='a'").unwrap().broker), "'a'");
    let set = ["ssl.key.password=canary", "ssl.key.password=canary2", "ssl.key.pasword=canary", "password:canary"];
    let told = [
        read("ssl.client.auth=required \\\nssl.key.password=canary").unwrap_err(),
        NodeConfig::laptop(&set.map(str::to_owned)).unwrap_err().reason,
        format!("{:?}", read("ssl.keystore.key=-----BEGIN PRIVATE KEY-----\ncanary1\ncanary2==\n").unwrap()),
        NodeConfig::read("f.toml", "[kafka]\nssl.key.password = 77777777777777777777", &[]).unwrap_err().reason,
    ];
    assert!(told.iter().all(|text| !text.contains(CANARY) && !text.contains("77777")), "{told:#?}");
}

#[test]
fn the_variables_of_the_image_name_stores_and_the_jaas_file() {
    let (root, _) = providers();
    let credentials = root.path().join("in/word");
    let variables = [
        ("KAFKA_ADVERTISED_LISTENERS", "SSL://a:1"),
        ("KAFKA_SSL_KEYSTORE_FILENAME", "node.jks"),
        ("KAFKA_SSL_KEY_PASSWORD", "replaced"),
        ("KAFKA_SSL_KEY_CREDENTIALS", credentials.to_str().unwrap()),
        ("KAFKA_OPTS", "-Xmx1G -Djava.security.auth.login.config=/a/jaas.conf -Db=c"),
    ];
    let config = read_with("", &variables).unwrap();
    assert_eq!(config.warnings, [""; 0]);
    assert!(config.secret_files.contains(&credentials));
    assert_eq!(key_password(&config.broker), CANARY);
    let properties = config.broker.security_properties("SSL");
    assert_eq!(properties.text("ssl.keystore.location"), Some("/etc/kafka/secrets/node.jks"));
    assert_eq!(properties.java_options().jaas_file(), Some("/a/jaas.conf".as_ref()));
    let (named, _) = read_with("jaas_file=/b", &variables).unwrap().broker.with_dynamic(&texts(&[]), &texts(&[]));
    assert_eq!(named.security_properties("SSL").java_options().jaas_file(), Some("/b".as_ref()));
}

#[test]
fn a_missing_file_with_a_password_stops_only_a_node_with_tls() {
    let read = |listeners| {
        read_with("", &[("KAFKA_ADVERTISED_LISTENERS", listeners), ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", CANARY)])
    };
    let refusal = read("SSL://a:1").unwrap_err().to_string();
    assert!(refusal.contains("names no readable file") && !refusal.contains(CANARY), "{refusal}");
    assert_eq!(read("PLAINTEXT://a:1").unwrap().warnings.len(), 1);
}

#[test]
fn a_client_needs_no_prefixes() {
    let pairs = [("security.protocol", "sasl_ssl"), ("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", CANARY)];
    let client = SecurityProperties::of_client(texts(&pairs)).unwrap();
    assert_eq!(client.protocol(), SecurityProtocol::SaslSsl);
    assert_eq!(client.for_mechanism("PLAIN").text("sasl.jaas.config"), Some(CANARY));
    assert!(!format!("{client:?}").contains(CANARY));
    assert!(SecurityProperties::of_client(texts(&[("security.protocol", "TLS")])).is_err());
}

#[test]
fn a_running_listener_refuses_other_sasl_settings() {
    let name = "listener.name.sasl_ssl.plain.sasl.jaas.config";
    let change = [ConfigChange { name, operation: AlterOperation::Set, value: Some(CANARY) }];
    let outcome = |text: &str| check_broker_change(&read(text).unwrap().broker, true, &change);
    assert!(outcome("listeners=SASL_SSL://:1").unwrap_err().message.contains("only when the node starts"));
    assert_eq!(outcome(""), Ok(()));
}

#[test]
fn the_text_of_a_placeholder_never_becomes_a_secret_for_logins() {
    let secret = "delegation.token.secret.key=${env:MY_WORD}";
    assert!(read(secret).unwrap().warnings[0].contains("missing in config.providers"));
    assert!(read(&format!("{secret}\nlisteners=SASL_SSL://:1")).unwrap_err().contains("missing in config.providers"));
}

#[test]
fn a_file_is_secret_if_it_has_a_literal_password() {
    let (_root, lines) = providers();
    for (more, files) in [("", 0), ("user_b=\"b\"", 1)] {
        let jaas = format!("sasl.jaas.config=Module required username=\"a\" password=\"${{env:MY_WORD}}\" {more};");
        assert_eq!(read(&format!("{lines}{jaas}")).unwrap().secret_files.len(), files);
    }
}

#[test]
fn the_trust_store_of_the_jvm_counts_where_no_setting_gives_one() {
    let variables = [
        ("JAVA_TOOL_OPTIONS", "-Djavax.net.ssl.trustStore=/jvm"),
        ("KAFKA_OPTS", "'-Xmx1g -Djavax.net.ssl.trustStorePassword=p'"),
    ];
    let broker = read_with("listener.name.own.ssl.truststore.certificates=PEM", &variables).unwrap().broker;
    assert_eq!(broker.security_properties("SSL").trust_source(), [Some("/jvm"), None]);
    assert_eq!(broker.security_properties("SSL").text("ssl.truststore.password"), Some("p"));
    assert_eq!(broker.security_properties("OWN").trust_source(), [None, Some("PEM")]);
}

#[test]
fn a_broken_placeholder_is_reported_without_its_text() {
    let (_root, lines) = providers();
    for value in ["${env:canary", "${canary}"] {
        let warnings = read(&format!("{lines}ssl.key.password={value}")).unwrap().warnings.concat();
        assert!(warnings.contains("part of the secret") && !warnings.contains(CANARY), "{warnings}");
    }
    for options in [r#"a="${env:A" b="canary" c="${env:C}""#, "a='${env:A' b='canary' c='}'"] {
        let error = read(&format!("{lines}sasl.jaas.config=M required {options};")).unwrap_err();
        assert!(error.contains("closing brace") && !error.contains(CANARY), "{error}");
    }
}

#[test]
fn twenty_thousand_passwords_come_from_one_file() {
    let (root, lines) = providers();
    let path = root.path().join("in/many");
    let all = |text: &dyn Fn(u32) -> String| (0..20_000).map(text).collect::<String>();
    std::fs::write(&path, all(&|user| format!("u{user}={user}\n"))).unwrap();
    let placeholders = all(&|user| format!("${{file:{}:u{user}}}", path.display()));
    assert_eq!(read(&lines).unwrap().broker.providers().resolve(&placeholders), Ok(all(&|user| user.to_string())));
}

#[test]
fn a_provider_that_is_not_the_jdks_own_is_refused() {
    for (line, is_refused) in [
        ("ssl.provider=SunJSSE", false),
        ("ssl.provider=BCJSSE", true),
        ("ssl.secure.random.implementation=SHA1PRNG", false),
        ("listener.name.ssl.ssl.secure.random.implementation=PKCS11", true),
        ("security.providers=com.example.FipsProviderCreator", true),
    ] {
        assert_eq!(read(&format!("listeners=SSL://:1\n{line}")).is_err(), is_refused, "{line}");
    }
}

#[test]
fn revocation_lists_are_set_for_each_listener_and_only_at_the_start() {
    let text = "listeners=SSL://:1,SASL_SSL://:2\nlistener.name.ssl.ssl.crl.location=";
    let config = read_with(text, &[("KAFKA_SSL_CRL_LOCATION", "/lists")]).unwrap();
    assert_eq!(config.warnings, [""; 0]);
    assert_eq!(config.broker.security_properties("SASL_SSL").text("ssl.crl.location"), Some("/lists"));
    assert_eq!(config.broker.security_properties("SSL").text("ssl.crl.location"), Some(""));
    for name in ["ssl.crl.location", "listener.name.sasl_ssl.ssl.crl.location"] {
        let change = [ConfigChange { name, operation: AlterOperation::Set, value: Some("") }];
        assert!(check_broker_change(&config.broker, true, &change).is_err(), "{name}");
        let (stored, _) = config.broker.with_dynamic(&texts(&[(name, "")]), &texts(&[(name, "")]));
        assert_eq!(stored.security_properties("SASL_SSL").text("ssl.crl.location"), Some("/lists"), "{name}");
    }
}

#[test]
fn the_metrics_name_topics_only_if_a_stranger_could_list_them() {
    for (text, shows_names) in [
        ("", true),
        ("listeners=SSL://:1", true),
        ("listeners=SASL_SSL://:1,PLAINTEXT://:2", true),
        ("listeners=SASL_SSL://:1,PLAINTEXT://127.0.0.1:2", true),
        ("listeners=SASL_SSL://:1,PLAINTEXT://127.0.0.1:2\nmetrics=0.0.0.0:3", false),
        ("metrics=0.0.0.0:3", true),
        ("listeners=SASL_SSL://:1", false),
        ("listeners=SSL://:1\nssl.client.auth=required", false),
        (AUTHORIZER, false),
        (&format!("{AUTHORIZER}\nmetrics_names=true"), true),
        ("metrics_names=false", false),
    ] {
        assert_eq!(read(text).unwrap().shows_names_in_metrics(), shows_names, "{text}");
    }
}
