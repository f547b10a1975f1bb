//! Asks the validator of rustls about a path. Only a path that it accepts may have a common name outside of the name
//! constraints of its anchor (dataplane/TLS.md#name-constraints-of-an-anchor).

use super::certificate::Certificate;
use super::purpose::Purpose;
use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::UnixTime;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};

/// `path` begins with the peer, and lacks the anchor.
pub(super) fn accept<'a>(
    path: impl Iterator<Item = &'a Certificate>,
    anchor: &Certificate,
    purpose: Purpose<'_>,
    now: UnixTime,
) -> bool {
    let path: Vec<_> = path.map(|certificate| certificate.der().clone()).collect();
    let (peer, intermediates) = path.split_first().expect("a path begins with the peer");
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates([anchor.der().clone()]);
    let provider = default_provider();
    if matches!(purpose, Purpose::Client) {
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.into()).build();
        return verifier.is_ok_and(|verifier| verifier.verify_client_cert(peer, intermediates, now).is_ok());
    }
    let algorithms = provider.signature_verification_algorithms.all;
    ParsedCertificate::try_from(peer)
        .and_then(|peer| verify_server_cert_signed_by_trust_anchor(&peer, &roots, intermediates, now, algorithms))
        .is_ok()
}
