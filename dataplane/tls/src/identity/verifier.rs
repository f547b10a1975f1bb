//! Decides whether a peer's certificate is trusted. rustls checks chains by the rules of the web. The JDK accepts three
//! further cases, which many Kafka clusters rely on (dataplane/TLS.md#certificates).

use super::certificate::Certificate;
use crate::error::TlsError;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use std::sync::Arc;

/// A server names its authorities to clients only if the names fit into this many bytes. The JDK refuses handshake
/// messages above 32 KiB.
const HINT_BYTES_MAX: usize = 30_000;

#[derive(Debug)]
struct Trust {
    certificates: Vec<Certificate>,
    /// Only the authorities among them. Otherwise a client whose own certificate is trusted could issue any name.
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    fn new(certificates: Vec<Certificate>, provider: &CryptoProvider) -> Trust {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().filter(|it| it.is_authority()).map(|it| it.der().clone()));
        Trust { certificates, roots: Arc::new(roots), algorithms: provider.signature_verification_algorithms }
    }

    /// Whether the certificate is in the trust store, or has a form that rustls refuses and is signed by an authority
    /// there.
    fn needs_no_chain(&self, peer: &Certificate, now: UnixTime) -> Result<bool, Error> {
        peer.check_dates(now)?;
        let is_stored = self.certificates.iter().any(|it| it.der() == peer.der());
        let has_refused_form = peer.is_version_1() || (peer.is_authority() && peer.is_for_any_purpose());
        // This path does not apply name constraints.
        let is_issuer = |it: &Certificate| {
            peer.names_as_issuer(it) && it.is_authority() && !it.has_name_constraints() && peer.is_signed_by(it)
        };
        Ok(is_stored || (has_refused_form && self.certificates.iter().any(is_issuer)))
    }

    /// Whether an authority that may be in the peer's chain limits names. rustls does not apply that to a common name.
    fn constrains_names(&self, peer: &Certificate, intermediates: &[CertificateDer<'_>]) -> bool {
        let sent: Vec<Certificate> = intermediates.iter().filter_map(|der| parse(der).ok()).collect();
        let mut constraining = self.certificates.iter().chain(&sent).filter(|it| it.has_name_constraints());
        constraining.any(|authority| sent.iter().chain([peer]).any(|it| it.names_as_issuer(authority)))
    }

    fn verify_tls12(
        &self,
        message: &[u8],
        peer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let parsed = parse(peer)?;
        if !parsed.is_version_1() {
            return rustls::crypto::verify_tls12_signature(message, peer, signed, &self.algorithms);
        }
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| algorithms.iter());
        match algorithms.any(|algorithm| parsed.has_signed(*algorithm, message, signed.signature())) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13(
        &self,
        message: &[u8],
        peer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = parse(peer)?.public_key().into();
        rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }
}

fn parse(der: &CertificateDer<'_>) -> Result<Certificate, Error> {
    Certificate::parse(der).map_err(|_| CertificateError::BadEncoding.into())
}

/// rustls does not check whether the key usage of an intermediate certificate allows it to sign others.
fn only_authorities<'a>(intermediates: &[CertificateDer<'a>]) -> Vec<CertificateDer<'a>> {
    intermediates.iter().filter(|der| parse(der).is_ok_and(|it| it.is_authority())).cloned().collect()
}

/// Both traits of rustls have these methods.
macro_rules! verifies_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            peer: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust.verify_tls12(message, peer, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            peer: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust.verify_tls13(message, peer, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trust.algorithms.supported_schemes()
        }
    };
}

/// Checks the certificates of clients.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    trust: Trust,
    /// `None` if the trust store has no authority.
    chains: Option<Arc<dyn ClientCertVerifier>>,
    hints: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    pub(crate) fn new(
        trusted: Vec<Certificate>,
        provider: &Arc<CryptoProvider>,
        is_required: bool,
    ) -> Result<ClientVerifier, TlsError> {
        if trusted.is_empty() && is_required {
            return Err(TlsError::new("ssl.client.auth is required, but the trust store is empty; add an authority"));
        }
        let mut hints: Vec<_> = trusted.iter().filter_map(Certificate::encoded_subject).collect();
        if hints.iter().map(|name| 2 + name.as_ref().len()).sum::<usize>() > HINT_BYTES_MAX {
            hints.clear();
        }
        let trust = Trust::new(trusted, provider);
        let chains = WebPkiClientVerifier::builder_with_provider(trust.roots.clone(), provider.clone()).build().ok();
        Ok(ClientVerifier { trust, chains, hints, is_required })
    }
}

impl ClientCertVerifier for ClientVerifier {
    verifies_signatures!();

    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        peer: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.trust.needs_no_chain(&parse(peer)?, now)? {
            return Ok(ClientCertVerified::assertion());
        }
        self.chains.as_ref().ok_or(CertificateError::UnknownIssuer)?.verify_client_cert(
            peer,
            &only_authorities(intermediates),
            now,
        )
    }
}

/// Checks the certificates of servers.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    trust: Trust,
    checks_host: bool,
}

impl ServerVerifier {
    pub(crate) fn new(trusted: Vec<Certificate>, provider: &CryptoProvider, checks_host: bool) -> ServerVerifier {
        ServerVerifier { trust: Trust::new(trusted, provider), checks_host }
    }
}

impl ServerCertVerifier for ServerVerifier {
    verifies_signatures!();

    fn verify_server_cert(
        &self,
        peer: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = parse(peer)?;
        let intermediates = &only_authorities(intermediates);
        let Trust { roots, algorithms, .. } = &self.trust;
        if !self.trust.needs_no_chain(&certificate, now)? {
            verify_server_cert_signed_by_trust_anchor(&peer.try_into()?, roots, intermediates, now, algorithms.all)?;
        }
        let common_name =
            certificate.common_name_as_host().filter(|_| !self.trust.constrains_names(&certificate, intermediates));
        if self.checks_host && !common_name.is_some_and(|name| is_name_of(name, host)) {
            let parsed = ParsedCertificate::try_from(peer).map_err(|_| CertificateError::NotValidForName)?;
            verify_server_name(&parsed, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }
}

/// A common name never stands for an IP address. `*` stands for the first label.
fn is_name_of(name: &str, host: &ServerName<'_>) -> bool {
    let ServerName::DnsName(host) = host else { return false };
    match name.strip_prefix("*.") {
        Some(domain) => host.as_ref().split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
        None => name.eq_ignore_ascii_case(host.as_ref()),
    }
}
