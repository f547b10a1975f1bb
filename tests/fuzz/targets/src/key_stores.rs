//! What TLS reads: key stores, certificates, the rules for principals, and a stranger's first bytes.

use crate::{depth, golden, memory};
use settings::SecurityProperties;
use std::sync::LazyLock;
use tls::rustls::pki_types::{CertificateDer, pem::PemObject};
use tls::{Certificate, Handshake, Passwords, PrincipalRules, Side, read_key_store};

const PASSWORD: &str = "store-secret";
const WIDE_PASSWORD: &str = "pässwörd-密码";

fn files(names: &[&str]) -> Vec<Vec<u8>> {
    names.iter().map(|name| golden::file(&format!("tls/{name}"))).collect()
}

/// Without the store's password, no digest stops a changed file early. A store that opens with its keys also opens
/// without them.
fn read_store(data: &[u8], password: &str) {
    for store in [None, Some(password)] {
        let read = |key| memory::bounded(data, 200, 1 << 16, || read_key_store(data, Passwords { store, key }).is_ok());
        let as_trust_store = read(None);
        assert!(as_trust_store >= read(Some(password)));
        if as_trust_store {
            depth::reached();
        }
    }
}

pub fn jks_store(data: &[u8]) {
    read_store(data, PASSWORD);
}

pub fn jks_store_seeds() -> Vec<Vec<u8>> {
    files(&["self-signed.jks", "trust.jks"])
}

pub fn pkcs12_store(data: &[u8]) {
    read_store(data, PASSWORD);
    read_store(data, WIDE_PASSWORD);
}

/// These files take one iteration for a password.
pub fn pkcs12_store_seeds() -> Vec<Vec<u8>> {
    files(&["chained.p12", "node-legacy-wide.p12", "node-open.p12", "node-ber.p12"])
}

pub fn pem_store(data: &[u8]) {
    read_store(data, WIDE_PASSWORD);
}

pub fn pem_store_seeds() -> Vec<Vec<u8>> {
    files(&["chained.pem", "node-aes-wide.pem", "node-pkcs1.pem", "node-des.pem", "node-rc4.pem"])
}

pub fn certificate(data: &[u8]) {
    if let Ok(subject) = memory::bounded(data, 200, 1 << 16, || Certificate::parse(data).map(|it| it.subject())) {
        depth::reached();
        assert!(!subject.contains('\0'));
    }
}

pub fn certificate_seeds() -> Vec<Vec<u8>> {
    let der = |pem: Vec<u8>| CertificateDer::from_pem_slice(&pem).expect("a certificate").to_vec();
    files(&["odd.pem", "version-1.pem", "node.pem"]).into_iter().map(der).collect()
}

pub fn principal_rules(data: &[u8]) {
    if let Ok(rules) = PrincipalRules::parse(&format!("{},DEFAULT", String::from_utf8_lossy(data))) {
        depth::reached();
        for refusal in ["CN=alice,O=Pollux", "CN=ü密", ""].iter().filter_map(|subject| rules.name(subject).err()) {
            assert!(
                refusal.to_string().contains("rewrite the pattern"),
                "only a search that gives up ends before DEFAULT"
            );
        }
    }
}

pub fn principal_rules_seeds() -> Vec<Vec<u8>> {
    let table = String::from_utf8(golden::file("tls/principals.tsv")).expect("text");
    table.lines().filter_map(|line| line.split('\t').nth(1)).map(Into::into).collect()
}

fn properties(version: &str) -> SecurityProperties {
    let file = |name| golden::path(name).display().to_string();
    let pairs = [
        ("ssl.keystore.location", file("tls/node-renewed.pem")),
        ("ssl.truststore.location", file("tls/ca.pem")),
        ("ssl.enabled.protocols", version.to_owned()),
    ];
    SecurityProperties::of_client(pairs.map(|(name, value)| (name.to_owned(), value))).expect("valid properties")
}

/// Bytes that do not depend on the server's answer never complete a handshake.
pub fn tls_handshake(data: &[u8]) {
    static SERVER: LazyLock<Side> = LazyLock::new(|| Side::server(properties("TLSv1.2,TLSv1.3")).expect("a key"));
    let mut handshake = Handshake::new(SERVER.clone());
    let mut answer = Vec::new();
    for part in data.chunks(61) {
        handshake.receive(part);
        let Ok(established) = handshake.step(&mut answer) else { return };
        assert!(established.is_none() && !handshake.is_due());
        if !answer.is_empty() {
            depth::reached();
        }
    }
}

pub fn tls_handshake_seeds() -> Vec<Vec<u8>> {
    let hello = |version| {
        let mut hello = Vec::new();
        let client = Side::client(properties(version), "localhost").expect("a trust store");
        Handshake::new(client).step(&mut hello).expect("a client begins");
        hello
    };
    ["TLSv1.2", "TLSv1.3"].map(hello).into()
}
