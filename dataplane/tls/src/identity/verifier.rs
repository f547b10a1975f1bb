//! Answers the questions of rustls about a peer: whether its certificate is trusted, and whether it has the key.

use super::certificate::Certificate;
use super::host_names::names_host;
use super::purpose::Purpose;
use super::revocation::RevocationFile;
use super::trust::Trust;
use crate::algorithms::pss_keys;
use crate::error::TlsError;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;

/// A server names its authorities to clients only if the names fit into this many bytes. The JDK refuses handshake
/// messages above 32 KiB.
const HINT_BYTES_MAX: usize = 30_000;

/// Checks the signature of a handshake. rustls gets only the key, because it cannot parse all valid certificates.
#[derive(Debug)]
struct Signatures(WebPkiSupportedAlgorithms);

impl Signatures {
    fn verify_tls12(
        &self,
        message: &[u8],
        peer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let parsed = parse(peer)?;
        let of_scheme = self.0.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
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
        let parsed = parse(peer)?;
        if pss_keys::has_signed(parsed.key_info(), message, signed) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        let key = parsed.public_key().into();
        rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.0)
    }
}

fn parse(der: &CertificateDer<'_>) -> Result<Certificate, Error> {
    Certificate::parse(der).map_err(|_| CertificateError::BadEncoding.into())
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
            self.signatures.verify_tls12(message, peer, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            peer: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.signatures.verify_tls13(message, peer, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.signatures.0.supported_schemes().into_iter().chain(pss_keys::schemes()).collect()
        }
    };
}

/// Checks the certificates of clients.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    trust: Trust,
    signatures: Signatures,
    hints: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    pub(crate) fn new(
        trusted: Vec<Certificate>,
        revocation: Option<Arc<RevocationFile>>,
        provider: &CryptoProvider,
        is_required: bool,
    ) -> Result<ClientVerifier, TlsError> {
        if trusted.is_empty() && is_required {
            return Err(TlsError::new("ssl.client.auth is required, but the trust store is empty; add an authority"));
        }
        let mut hints: Vec<_> = trusted.iter().filter_map(Certificate::encoded_subject).collect();
        if hints.iter().map(|name| 2 + name.as_ref().len()).sum::<usize>() > HINT_BYTES_MAX {
            hints.clear();
        }
        let signatures = Signatures(provider.signature_verification_algorithms);
        Ok(ClientVerifier { trust: Trust::new(trusted, revocation), signatures, hints, is_required })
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
        self.trust.check(peer, intermediates, Purpose::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }
}

/// Checks the certificates of servers.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    trust: Trust,
    signatures: Signatures,
    checks_host: bool,
}

impl ServerVerifier {
    pub(crate) fn new(
        trusted: Vec<Certificate>,
        revocation: Option<Arc<RevocationFile>>,
        provider: &CryptoProvider,
        checks_host: bool,
    ) -> ServerVerifier {
        let signatures = Signatures(provider.signature_verification_algorithms);
        ServerVerifier { trust: Trust::new(trusted, revocation), signatures, checks_host }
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
        let dns_name = match host {
            ServerName::DnsName(name) if self.checks_host => Some(name.as_ref()),
            _ => None,
        };
        let certificate = self.trust.check(peer, intermediates, Purpose::Server { host: dns_name }, now)?;
        if self.checks_host && !names_host(&certificate, host) {
            return Err(CertificateError::NotValidForName.into());
        }
        Ok(ServerCertVerified::assertion())
    }
}
