//! Which certificates get in.

use crate::common::{connect_to, expect, golden, properties};
use pollux_tls::rustls::crypto::CryptoProvider;
use pollux_tls::rustls::pki_types::{CertificateDer, UnixTime, pem::PemObject};
use pollux_tls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use pollux_tls::rustls::{ClientConfig, ClientConnection, NamedGroup, RootCertStore};
use pollux_tls::{ClientTls, Handshake, Side, date_warnings, private_key_from_pem, server_name};
use std::sync::Arc;
use std::time::Duration;

const VERSIONS: [&str; 2] = ["enabled.protocols=TLSv1.2", "enabled.protocols=TLSv1.3"];

#[test]
fn both_sides_accept_only_trusted_certificates() {
    for (certificate, trusted, text) in [
        ("node", "ca", "User:"),
        ("chained", "ca", "User:"),
        ("version-1", "ca", "User:"),
        ("pinned", "pinned", "User:"),
        ("marked-as-authority", "ca", "User:"),
        ("marked-as-authority", "pinned", "the peer's certificate is"),
        ("by-unfit", "ca", "is no authority"),
        ("by-constrained", "ca", "name constraints"),
        ("pinned", "ca", "not signed by a trusted"),
        ("stranger", "ca", "not signed by a trusted"),
        ("by-pinned", "pinned", "is no authority"),
        ("version-1-by-pinned", "pinned", "is no authority"),
        ("version-1-stranger", "ca", "not signed by a trusted"),
        ("expired", "ca", "has expired"),
        ("expired", "expired", "has expired"),
    ] {
        for version in VERSIONS {
            let shown = format!("key={certificate}.pem|trust=ca.pem|{version}");
            let checking = format!("key=node-renewed.pem|trust={trusted}.pem|client.auth=required");
            expect(&shown, &checking, text);
            expect(&checking, &shown, text);
        }
    }
    expect("key=self-signed.jks|keystore.password=store-secret", "trust=self-signed.jks", "User:");
    expect("key=alice.pem", "trust=ca.pem|endpoint.identification.algorithm=", "another purpose");
}

#[test]
fn a_trusted_certificate_is_useless_without_its_key() {
    for (name, version) in ["alice.pem", "version-1.pem"].into_iter().flat_map(|name| VERSIONS.map(|it| (name, it))) {
        let mut config = ClientConfig::clone(&ClientTls::new(&properties("trust=ca.pem")).unwrap().config());
        let key = private_key_from_pem(&std::fs::read_to_string(golden("stranger.pem")).unwrap(), None).unwrap();
        let key = config.crypto_provider().key_provider.load_private_key(key).unwrap();
        let stolen = CertifiedKey::new(vec![CertificateDer::from_pem_file(golden(name)).unwrap()], key);
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(stolen));
        let mut client = ClientConnection::new(Arc::new(config), server_name("localhost").unwrap()).unwrap();
        let server = properties(&format!("key=node.pem|trust=ca.pem|client.auth=required|{version}"));
        let error = crate::records::meet(Handshake::new(Side::server(server).unwrap()), &mut client).err().unwrap();
        assert!(error.to_string().contains("does not belong to the key"), "{name}, {version}: {error}");
    }
}

#[test]
fn ssl_client_auth_decides_whether_a_client_needs_a_certificate() {
    for (mode, client, text) in [
        ("none", "|key=alice.pem", "User:ANONYMOUS"),
        ("requested", "", "User:ANONYMOUS"),
        ("requested", "|key=alice.pem", "User:CN=alice,O=Pollux"),
        ("requested", "|key=stranger.pem", "not signed by a trusted"),
        ("required", "", "has sent no certificate"),
        ("required|principal.mapping.rules=RULE:CN=(.*),O=Pollux/$1/U", "|key=alice.pem", "User:ALICE"),
        ("required|principal.mapping.rules=RULE:CN=bob/bob/", "|key=alice.pem", "no rule applies"),
    ] {
        expect(&format!("key=node.pem|trust=ca.pem|client.auth={mode}"), &format!("trust=ca.pem{client}"), text);
    }
}

#[test]
fn a_server_must_have_the_name_of_its_host() {
    for (certificate, host, is_named) in [
        ("node", "127.0.0.1", true),
        ("node", "[::1]", true),
        ("node", "127.0.0.2", false),
        ("node", "node", false),
        ("version-1", "LocalHost", true),
        ("version-1", "other", false),
        ("version-1", "127.0.0.1", false),
    ] {
        let server = Side::server(properties(&format!("key={certificate}.pem"))).unwrap();
        assert_eq!(connect_to(server.clone(), "trust=ca.pem", host).is_ok(), is_named, "{certificate} as {host}");
        assert!(connect_to(server, "trust=ca.pem|endpoint.identification.algorithm=", host).is_ok());
    }
}

#[test]
fn versions_and_cipher_suites_can_be_restricted() {
    expect("key=node.pem|enabled.protocols=TLSv1.3", "trust=ca.pem|enabled.protocols=TLSv1.2", "ssl.enabled.protocols");
    let client = "trust=ca.pem|cipher.suites=TLS_AES_256_GCM_SHA384";
    expect("key=node.pem|cipher.suites=TLS_AES_128_GCM_SHA256", client, "ssl.cipher.suites");
}

#[test]
fn a_client_may_offer_only_p521_for_the_key_exchange() {
    for version in VERSIONS {
        let mut provider =
            CryptoProvider::clone(ClientTls::new(&properties("trust=ca.pem")).unwrap().config().crypto_provider());
        provider.kx_groups.retain(|group| group.name() == NamedGroup::secp521r1);
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(golden("ca.pem")).unwrap()).unwrap();
        let builder =
            ClientConfig::builder_with_provider(provider.into()).with_safe_default_protocol_versions().unwrap();
        let config = builder.with_root_certificates(roots).with_no_client_auth();
        let mut client = ClientConnection::new(Arc::new(config), server_name("localhost").unwrap()).unwrap();
        let server = Side::server(properties(&format!("key=node.pem|{version}"))).unwrap();
        crate::records::meet(Handshake::new(server), &mut client).unwrap();
    }
}

#[test]
fn certificates_outside_of_their_dates_get_a_warning() {
    let in_year = |year: u64, stores| {
        let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 86_400));
        date_warnings(&properties(stores), now).join("\n")
    };
    assert_eq!(in_year(2030, "key=chained.pem|trust=ca.pem"), "");
    assert!(in_year(2030, "key=node.pem|trust=expired.pem").contains("trust store has expired at 2021-01-01"));
    assert!(in_year(2010, "key=node.pem").contains("key store is not valid before 2020-01-01"));
    assert!(in_year(2130, "key=chained.pem").contains("intermediate\" in the key store has expired"));
}
