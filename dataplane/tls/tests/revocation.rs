//! Revocation lists from a file.

use crate::common::{connect_to, expect, golden, outcome, properties};
use pollux_tls::rustls::pki_types::pem::PemObject;
use pollux_tls::rustls::pki_types::{CertificateRevocationListDer, UnixTime};
use pollux_tls::{ListExpiry, ServerTls, Side, date_warnings};
use std::path::Path;

/// Writes the files of the folder `revocation` into one, and returns its path.
fn join(names: &str, path: &Path) -> String {
    let read = |name| std::fs::read(golden(&format!("revocation/{name}"))).unwrap();
    let written = path.with_extension("new");
    std::fs::write(&written, names.split(' ').flat_map(read).collect::<Vec<u8>>()).unwrap();
    std::fs::rename(written, path).unwrap();
    path.display().to_string()
}

#[test]
fn both_sides_refuse_what_the_lists_do_not_vouch_for() {
    let folder = tempfile::tempdir().unwrap();
    for (peer, trusted, lists, text) in [
        ("kept", "root.crt", "root.crl", "User:"),
        ("dismissed", "root.crt", "earlier.crl", "User:"),
        ("dismissed", "root.crt", "earlier.der", "User:"),
        ("dismissed", "root.crt", "root.crl", r#""CN=dismissed" in the peer's chain is revoked"#),
        ("dismissed", "root.crt", "earlier.der root.der", "is revoked"),
        ("dismissed", "root.crt", "earlier.crl expired.crl", "is revoked"),
        ("kept", "root.crt", "expired.crl", "list has expired at 2021-01-01"),
        ("kept", "root.crt", "expired.crl root.crl", "User:"),
        ("kept", "root.crt", "middle.crl", r#"its issuer "CN=root" has signed no revocation list"#),
        ("dismissed", "root.crt", "impostor.crl", "has signed no revocation list"),
        // Intermediate authorities.
        ("kept-below", "root.crt", "root.crl middle.crl", "User:"),
        ("kept-below", "root.crt", "middle.crl", r#"its issuer "CN=root" has signed no"#),
        ("kept-below", "root.crt", "root.crl", r#"its issuer "CN=middle" has signed no"#),
        ("dismissed-below", "root.crt", "root.crl middle.crl", "is revoked"),
        ("by-fallen", "root.crt", "root.crl fallen.crl", r#""CN=fallen" in the peer's chain is revoked"#),
        ("by-unfit", "root.crt", "root.crl unfit.crl", r#"its issuer "CN=unfit" has signed no"#),
        // Certificates in the trust store.
        ("by-fallen", "fallen.crt", "fallen.crl", "User:"),
        ("by-fallen", "fallen.crt root.crt", "root.crl fallen.crl", "is revoked"),
        ("kept", "kept.pem", "middle.crl", "User:"),
        ("dismissed", "dismissed.pem root.crt", "root.crl", "is revoked"),
        // Lists for a part of an authority's certificates.
        ("kept", "root.crt", "part-1.crl", "User:"),
        ("kept", "root.crt", "part-2.crl authorities.crl", "has signed no revocation list"),
        ("kept-below", "root.crt", "part-1.crl middle.crl", "has signed no revocation list"),
        ("kept-below", "root.crt", "authorities.crl middle.crl", "User:"),
    ] {
        let trusted = join(trusted, &folder.path().join("trusted"));
        let lists = join(lists, &folder.path().join("lists"));
        let checking = format!("key=node.pem|trust={trusted}|crl.location={lists}|client.auth=required");
        let shown = format!("key=revocation/{peer}.pem|trust=ca.pem");
        expect(&checking, &shown, text);
        expect(&shown, &checking, text);
    }
}

#[test]
fn a_file_that_cannot_tell_is_refused() {
    for (file, text) in [
        ("absent", "check the path"),
        ("README.md", "no revocation list"),
        ("ca.pem", "no revocation list"),
        ("trust.p12", "no revocation list"),
        ("revocation/sha1.crl", "weak or unknown signature"),
        ("revocation/delta.crl", "is a delta list"),
        ("revocation/indirect.crl", "is indirect"),
        ("revocation/critical.crl", "has a critical extension"),
    ] {
        let outcome = outcome(&format!("key=node.pem|crl.location={}", golden(file).display()), "trust=ca.pem");
        assert!(outcome.starts_with("ssl.crl.location") && outcome.contains(text), "{file}: {outcome}");
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    let whole = std::fs::read(golden("revocation/root.der")).unwrap();
    let server = properties(&format!("key=node-renewed.pem|crl.location={}", file.path().display()));
    for len in 0..=whole.len() {
        std::fs::write(&file, &whole[..len]).unwrap();
        assert_eq!(ServerTls::new(&server).is_ok(), len == whole.len(), "{len}");
    }
}

#[test]
fn a_list_in_der_behind_one_in_pem_is_not_overlooked() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("lists");
    let pem = std::fs::read(golden("revocation/root.crl")).unwrap();
    let der = CertificateRevocationListDer::from_pem_slice(&pem).unwrap();
    std::fs::write(&path, [&pem[..], &der[..]].concat()).unwrap();
    let outcome = outcome(&format!("key=node.pem|crl.location={}", path.display()), "trust=ca.pem");
    assert!(outcome.contains("or a damaged one"), "{outcome}");
}

#[test]
fn the_next_handshake_uses_new_lists_unless_they_are_bad() {
    let folder = tempfile::tempdir().unwrap();
    let [key, lists] = ["key", "lists"].map(|name| folder.path().join(name));
    let words = format!("key={}|crl.location={}", join("kept.pem", &key), join("earlier.crl", &lists));
    let server = Side::server(properties(&format!("{words}|trust=revocation/root.crt|client.auth=required"))).unwrap();
    let admits = |name: &str| {
        connect_to(server.clone(), &format!("key=revocation/{name}.pem|trust=revocation/root.crt"), "localhost").is_ok()
    };
    assert!(admits("dismissed"));
    // A key store that cannot be used does not hold the lists back.
    join("make", &key);
    for written in ["root.crl", "make"] {
        join(written, &lists);
        assert!(admits("kept") && !admits("dismissed"), "{written}");
    }
    std::fs::remove_file(&lists).unwrap();
    assert!(admits("kept") && !admits("dismissed"));
    join("earlier.crl", &lists);
    assert!(admits("dismissed"));
}

#[test]
fn an_operator_learns_when_the_lists_expire() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("lists");
    let properties = properties(&format!("key=node.pem|crl.location={}", join("root.crl", &path)));
    let tls = ServerTls::new(&properties).unwrap();
    let of_root = |expires_at| [ListExpiry { issuer: "CN=root".to_owned(), expires_at }];
    assert_eq!(tls.list_expiries(), of_root(4_733_510_400));
    assert_eq!(date_warnings(&properties, UnixTime::now()), [""; 0]);
    join("root.crl expired.crl", &path);
    assert_eq!(tls.list_expiries(), of_root(1_609_459_200));
    assert!(date_warnings(&properties, UnixTime::now())[0].contains("has expired at 2021-01-01"));
}
