//! The options that restrict the TLS of a JVM.

use crate::common::{expect, golden};
use pollux_tls::{ClientTls, ServerTls};
use settings::{ConfigSources, NodeConfig, SecurityProperties};

fn with_java(variable: &str, options: &str, set: &[&str]) -> SecurityProperties {
    let mut overrides = vec![format!("ssl.keystore.location={}", golden("node-renewed.pem").display())];
    overrides.push(format!("ssl.truststore.location={}", golden("ca.pem").display()));
    overrides.extend(set.iter().map(|text| (*text).to_owned()));
    let variables = [(variable.to_owned(), options.to_owned())].into();
    let sources = ConfigSources { variables, overrides: &overrides, ..Default::default() };
    NodeConfig::from_sources(&sources).unwrap().broker.security_properties("SSL")
}

/// The error of both sides. Empty if there is none.
fn refusal(variable: &str, options: &str) -> String {
    let properties = with_java(variable, options, &["ssl.client.auth=required"]);
    let errors = [ServerTls::new(&properties).err(), ClientTls::new(&properties).err()];
    assert_eq!(errors[0], errors[1], "{options}");
    errors[0].as_ref().map(ToString::to_string).unwrap_or_default()
}

#[test]
fn a_demand_that_cannot_be_met_is_refused_by_name() {
    for (options, text) in [
        ("-Dcom.sun.net.ssl.checkRevocation=\"TRUE\"", "name a file with the lists in ssl.crl.location"),
        ("-Docsp.enable=true", "-Docsp.enable"),
        ("-Djdk.tls.server.SignatureSchemes=ed25519", "-Djdk.tls.server.SignatureSchemes"),
        ("-Djdk.tls.maxCertificateChainLength=2", "-Djdk.tls.maxCertificateChainLength"),
        ("-Djdk.tls.disabledAlgorithms=SSLv3,TLSv1.2", "-Djdk.tls.disabledAlgorithms"),
        ("-Djdk.tls.namedGroups=ffdhe2048", "-Djdk.tls.namedGroups"),
        ("-Djava.security.properties=absent", "-Djava.security.properties"),
        ("-Xmx1g @more-options", "@more-options"),
    ] {
        for variable in ["KAFKA_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS", "_JAVA_OPTIONS"] {
            assert!(refusal(variable, options).contains(text), "{options} in {variable}");
        }
    }
    let met = "-Dcom.sun.security.enableCRLDP=true -Docsp.enable=false -Djdk.tls.maxCertificateChainLength=15 \
               -Djdk.tls.ephemeralDHKeySize=2048 -Djdk.tls.rejectClientInitiatedRenegotiation=true -Djdk.tls.keyLimits=";
    assert_eq!(refusal("KAFKA_OPTS", met), "");
    expect("key=node.pem", "trust=ca.pem|sigalgs.list=ed25519", "cannot apply ssl.sigalgs.list");
}

#[test]
fn a_file_of_security_properties_may_forbid_only_what_pollux_lacks() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (line, is_met) in [
        ("networkaddress.cache.ttl=5", true),
        ("jdk.tls.disabledAlgorithms=SSLv3, TLSv1.1, RC4, DH keySize < 2048, \\\n 3DES_EDE_CBC, TLS_RSA_*", true),
        ("jdk.certpath.disabledAlgorithms=MD5, SHA1 usage TLSServer, RSA keySize < 2048, EC keySize < 224", true),
        ("jdk.certpath.disabledAlgorithms=MD5, RSA keySize < 3072", false),
        ("jdk.tls.disabledAlgorithms=TLS_AES_128_GCM_SHA256", false),
        ("security.provider.1=com.example.Fips", false),
        ("ocsp.enable=true", false),
    ] {
        std::fs::write(&file, line).unwrap();
        let refusal = refusal("KAFKA_OPTS", &format!("-Djava.security.properties=={}", file.path().display()));
        assert_eq!(refusal.is_empty(), is_met, "{line}: {refusal}");
    }
}

#[test]
fn the_options_choose_suites_versions_and_groups_unless_a_setting_does() {
    let options = "-Djdk.tls.server.cipherSuites=TLS_AES_256_GCM_SHA384 -Djdk.tls.namedGroups=secp384r1,x448 \
                   -Djdk.tls.allowLegacyMasterSecret=false -Djdk.tls.client.protocols=TLSv1.1";
    let server = |set| ServerTls::new(&with_java("KAFKA_OPTS", options, set)).unwrap().config();
    let chosen = |set| {
        let provider = server(set).crypto_provider().clone();
        format!("{:?} {:?}", provider.cipher_suites, provider.kx_groups.iter().map(|it| it.name()).collect::<Vec<_>>())
    };
    assert_eq!(chosen(&[]), "[TLS13_AES_256_GCM_SHA384] [secp384r1]");
    assert_eq!(chosen(&["ssl.cipher.suites=TLS_AES_128_GCM_SHA256"]), "[TLS13_AES_128_GCM_SHA256] [secp384r1]");
    assert!(server(&[]).require_ems);
    let client = |set| ClientTls::new(&with_java("KAFKA_OPTS", options, set));
    assert!(client(&[]).unwrap().config().require_ems);
    assert!(client(&["ssl.enabled.protocols="]).unwrap_err().to_string().contains("leave nothing to use"));
}
