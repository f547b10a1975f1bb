//! Stores from keytool and openssl.

use crate::common::{connect_to, expect, golden, outcome, properties};
use pollux_tls::{Passwords, ServerTls, Side, read_key_store};

#[test]
fn key_stores_of_each_format_serve_a_client() {
    for store in [
        "key=node.pem",
        "key=node-pkcs1.pem",
        "key=node-3des.pem|key.password=key-secret",
        "key=node-aes-wide.pem|key.password=pässwörd-密码",
        "key=node.jks|keystore.password=store-secret|keystore.type=PKCS12",
        "key=node-wide.jks|keystore.password=pässwörd-密码|key.password=key-pässwörd-密码",
        "key=node.p12|keystore.password=store-secret|keystore.type=JKS",
        "key=node-wide.p12|keystore.password=pässwörd-密码",
        "key=node-legacy-wide.p12|keystore.password=pässwörd-密码",
        "key=node-pbmac1-wide.p12|keystore.password=pässwörd-密码",
        "key=node-open.p12",
        "key=node-ber.p12|keystore.password=store-secret",
        "key=node.jceks|keystore.password=store-secret",
        "key=node-des.pem|key.password=key-secret",
        "key=node-rc4.pem|key.password=key-secret",
        "key=chained.pem",
        "key=chained.p12|keystore.password=store-secret",
        "key=chained-keytool.p12|keystore.password=store-secret",
    ] {
        expect(store, "trust=ca.pem", "User:ANONYMOUS");
    }
}

#[test]
fn trust_stores_of_each_format_admit_a_server() {
    for file in ["trust.jks", "trust.p12", "trust-openssl.p12"] {
        expect("key=node.pem", &format!("trust={file}|truststore.password=store-secret"), "User:ANONYMOUS");
        expect("key=node.pem", &format!("trust={file}|truststore.password=wrong"), "the password is wrong");
    }
    expect("key=node.pem", "trust=trust.jks", "User:ANONYMOUS");
    expect("key=node.pem", "trust=trust-marked.pem", "User:ANONYMOUS");
    expect("key=node.pem", "trust=trust-rejected.pem", "not signed by a trusted");
    expect("key=node.pem|trust=trust-any.pem|client.auth=required", "key=alice.pem|trust=ca.pem", "User:CN=alice");
    expect("key=node.pem|trust=trust-email.pem|client.auth=required", "key=alice.pem|trust=ca.pem", "is empty");
    expect("key=node.pem", "trust=trust-email.pem", "not signed by a trusted");
    // As in the JDK, the chain of a key gives no trust.
    expect("key=node.pem", "trust=alice.p12|truststore.password=store-secret", "not signed by a trusted");
}

#[test]
fn pbmac1_notices_a_changed_store() {
    let mut bytes = std::fs::read(golden("node-pbmac1-wide.p12")).unwrap();
    let passwords = Passwords { store: Some("pässwörd-密码"), key: None };
    assert!(read_key_store(&bytes, passwords).is_ok());
    // A trust store does not decrypt the key, so only the MAC covers this byte.
    let within_key = bytes.len() - 600;
    bytes[within_key] ^= 1;
    assert!(read_key_store(&bytes, passwords).is_err());
}

#[test]
fn pem_in_a_setting_needs_no_line_ends() {
    let [key, chain, authority] = ["node.key", "node.crt", "ca.pem"]
        .map(|name| std::fs::read_to_string(golden(name)).unwrap().replace('\n', " "));
    let server = format!("keystore.key={key}|keystore.certificate.chain={chain}");
    expect(&server, &format!("truststore.certificates={}", authority.replace("- ", "-")), "User:ANONYMOUS");
    expect(&format!("keystore.key={key}|keystore.certificate.chain={authority}"), "trust=ca.pem", "does not belong");
    expect(&format!("keystore.key={key}"), "trust=ca.pem", "or both");
}

#[test]
fn a_bad_store_gets_a_cure_and_shows_no_password() {
    for (store, text) in [
        ("trust=ca.pem", "set ssl.keystore.location"),
        ("key=absent", "check the path"),
        ("key=/dev/zero", "no regular file"),
        ("key=README.md", "not JKS, PKCS12"),
        ("key=ca.pem", "no private key"),
        ("key=node.key", "has no certificate"),
        ("key=node.jks|keystore.password=canary", "correct ssl.keystore.password"),
        ("key=node.p12|keystore.password=canary", "correct ssl.keystore.password"),
        ("key=node.p12", "correct ssl.keystore.password"),
        ("key=node.jks|keystore.password=store-secret|key.password=canary", "correct ssl.key.password"),
        ("key=chained.p12|keystore.password=store-secret|key.password=canary", "correct ssl.key.password"),
        ("key=node.jceks|keystore.password=store-secret|key.password=canary", "correct ssl.key.password"),
        ("key=node-rc4.pem|key.password=canary", "correct ssl.key.password"),
        ("key=node-aes-wide.pem", "correct ssl.key.password"),
        ("key=node.pem|enabled.protocols=TLSv1.1", "enable TLSv1.2"),
        ("key=node.pem|cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA", "TLS_AES_256_GCM_SHA384"),
    ] {
        let outcome = outcome(store, "trust=ca.pem");
        assert!(outcome.contains(text) && !outcome.contains("canary"), "{store}: {outcome}");
    }
}

#[test]
fn a_store_that_is_cut_off_is_refused() {
    for name in ["self-signed.jks", "node-open.p12"] {
        let bytes = std::fs::read(golden(name)).unwrap();
        assert!(read_key_store(&bytes, Passwords::default()).is_ok());
        assert!((0..bytes.len()).all(|len| read_key_store(&bytes[..len], Passwords::default()).is_err()));
    }
    assert!(read_key_store(&[0x30, 0x80].repeat(1 << 20), Passwords::default()).is_err(), "nesting has a limit");
}

#[test]
fn the_next_handshake_uses_a_new_file_unless_it_is_bad() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("store");
    std::fs::copy(golden("node.pem"), &path).unwrap();
    let server = Side::server(properties(&format!("key={}", path.display()))).unwrap();
    for (written, served) in [("node.key", "node.pem"), ("pinned.pem", "pinned.pem"), ("README.md", "pinned.pem")] {
        std::fs::copy(golden(written), &path).unwrap();
        assert!(connect_to(server.clone(), &format!("trust={served}"), "localhost").is_ok(), "{written}");
    }
    assert!(connect_to(server, "trust=node.pem", "localhost").is_err());
}

#[test]
fn a_renewal_keeps_the_names_unless_a_setting_allows_others() {
    let server = |words| ServerTls::new(&properties(words)).unwrap();
    let refusal = |words| server("key=node.pem").check_renewal(&server(words)).err().map(|error| error.to_string());
    assert_eq!(refusal("key=node-renewed.pem"), None);
    assert!(refusal("key=alice.pem").unwrap().contains("ssl.allow.dn.changes"));
    assert!(refusal("key=alice.pem|allow.dn.changes=true").unwrap().contains("ssl.allow.san.changes"));
    assert_eq!(refusal("key=alice.pem|allow.dn.changes=true|allow.san.changes=true"), None);
}

#[test]
fn each_certificate_has_its_expiry() {
    let tls = ServerTls::new(&properties("key=expired.pem|trust=ca.pem")).unwrap();
    let all: Vec<_> = tls.expiries().iter().map(|one| (one.store, one.subject.as_str(), one.expires_at)).collect();
    assert_eq!(all, [("key", "CN=expired", 1_609_459_200), ("trust", "CN=Pollux test authority", 4_733_510_400)]);
}

#[test]
fn a_replaced_trust_store_never_comes_back() {
    let settings = |trusted| {
        let texts = [
            "listeners=SSL://127.0.0.1:0".to_owned(),
            "security.inter.broker.protocol=SSL".to_owned(),
            "ssl.client.auth=required".to_owned(),
            format!("ssl.keystore.location={}", golden("node.pem").display()),
            format!("ssl.truststore.location={}", golden(trusted).display()),
        ];
        settings::NodeConfig::laptop(&texts).unwrap().broker
    };
    for replacement in ["pinned.pem", "absent"] {
        let mut node = pollux_tls::NodeTls::new(&settings("ca.pem"), &["SSL".to_owned()]).unwrap();
        let admits_alice = |side| connect_to(side, "key=alice.pem|trust=ca.pem", "localhost").is_ok();
        let accepted_before = node.of_listener(base::ListenerId(0)).unwrap();
        assert!(admits_alice(accepted_before.clone()));
        node.on_settings(&settings(replacement));
        assert!(!admits_alice(node.of_listener(base::ListenerId(0)).unwrap()));
        assert!(!admits_alice(accepted_before));
    }
}
