//! The errors of rustls in an operator's words.

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible, PeerMisbehaved};

/// The cause of a failed connection, and its cure.
pub fn explain(error: &Error) -> String {
    let text = match error {
        Error::InvalidCertificate(error) => return of_certificate(error),
        Error::AlertReceived(alert) => return format!("the peer has sent the alert {alert:?}; {}", cure_for(*alert)),
        Error::InvalidMessage(InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion) => {
            "the peer does not speak TLS; use the security protocol SSL or SASL_SSL on both sides"
        }
        Error::NoCertificatesPresented => {
            "the peer has sent no certificate; give it a key store whose issuer is in this side's trust store"
        }
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "the peer has no cipher suite in common with this side; enable ECDHE with AES-GCM or ChaCha20 in \
             ssl.cipher.suites on both sides"
        }
        Error::PeerIncompatible(reason) => {
            return format!(
                "the peer has no TLS version or algorithm in common with this side ({reason:?}); enable TLSv1.2 or \
                 TLSv1.3 in ssl.enabled.protocols on both sides"
            );
        }
        Error::PeerMisbehaved(PeerMisbehaved::ServerNameMustContainOneHostName) => {
            "the peer asks for a server name (SNI) that is no valid host name; use a name whose last label is not a number"
        }
        Error::DecryptError => "a record was changed on its way; check the network and any proxy in it",
        error => return format!("{error}; check the peer's TLS library and any proxy before it"),
    };
    text.to_owned()
}

fn of_certificate(error: &CertificateError) -> String {
    let text = match error {
        CertificateError::Other(refusal) => return refusal.to_string(),
        CertificateError::BadEncoding => "is not valid DER; issue it again",
        CertificateError::BadSignature => "does not belong to the key that the peer uses; correct the peer's key store",
        CertificateError::UnknownIssuer => {
            "is not signed by a trusted authority; add its authority to this side's trust store, and let the peer send \
             its whole chain"
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "has expired; renew it",
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet; check the clocks of both hosts"
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "does not name its host; add the advertised host to the certificate's subjectAltName"
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "is for another purpose; its extendedKeyUsage needs clientAuth for a client, and also serverAuth for a node"
        }
        error => {
            return format!(
                "the peer's certificate is refused ({error}); give it a key of RSA, P-256, P-384, P-521 or Ed25519"
            );
        }
    };
    format!("the peer's certificate {text}")
}

fn cure_for(alert: AlertDescription) -> &'static str {
    match alert {
        AlertDescription::UnknownCA | AlertDescription::CertificateUnknown | AlertDescription::BadCertificate => {
            "add the authority of this side's certificate to the peer's trust store, and check the host names and the \
             dates in the certificate, and that it is not revoked"
        }
        AlertDescription::CertificateExpired => "renew this side's certificate",
        AlertDescription::CertificateRequired => "give this side a key store",
        AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure => {
            "compare ssl.enabled.protocols and ssl.cipher.suites of both sides"
        }
        _ => "the peer's log has the cause",
    }
}
