//! Whether a peer may use its key for its side of TLS. As in the JDK, the purposes of its issuers do not count.

use super::certificate::Certificate;
use der::Decode;
use der::asn1::{BitStringRef, ObjectIdentifier};
use der::oid::db::rfc5280::{ANY_EXTENDED_KEY_USAGE, ID_KP_CLIENT_AUTH, ID_KP_SERVER_AUTH};
use rustls::CertificateError;
use x509_cert::ext::pkix::{ExtendedKeyUsage, KeyUsage};

const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");
/// The JDK takes the two purposes for server-gated cryptography as serverAuth.
const NETSCAPE_SGC: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.4.1");
const MICROSOFT_SGC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.311.10.3.3");

#[derive(Clone, Copy)]
pub(super) enum Purpose<'a> {
    Client,
    Server {
        /// The DNS name that the server must have, if any.
        host: Option<&'a str>,
    },
}

impl<'a> Purpose<'a> {
    pub(super) fn host(self) -> Option<&'a str> {
        match self {
            Purpose::Client => None,
            Purpose::Server { host } => host,
        }
    }

    pub(super) fn check(self, peer: &Certificate) -> Result<(), CertificateError> {
        peer.demand(
            peer.extension::<KeyUsage>()?.is_none_or(|usage| usage.digital_signature()),
            "is for another purpose; its keyUsage needs digitalSignature",
        )?;
        if peer
            .extension::<ExtendedKeyUsage>()?
            .is_some_and(|usages| !usages.0.iter().any(|it| self.usages().contains(it)))
        {
            return Err(CertificateError::InvalidPurpose);
        }
        let mut types = peer.extensions().filter(|extension| extension.extn_id == NETSCAPE_TYPE);
        peer.demand(
            types.all(|extension| self.is_in_netscape_type(extension.extn_value.as_bytes())),
            "is for another purpose; its nsCertType needs client for a client, and also server for a node",
        )
    }

    fn usages(self) -> &'static [ObjectIdentifier] {
        match self {
            Purpose::Client => &[ANY_EXTENDED_KEY_USAGE, ID_KP_CLIENT_AUTH],
            Purpose::Server { .. } => &[ANY_EXTENDED_KEY_USAGE, ID_KP_SERVER_AUTH, NETSCAPE_SGC, MICROSOFT_SGC],
        }
    }

    fn is_in_netscape_type(self, der: &[u8]) -> bool {
        let bit = match self {
            Purpose::Client => 0,
            Purpose::Server { .. } => 1,
        };
        BitStringRef::from_der(der).is_ok_and(|types| types.bits().nth(bit) == Some(true))
    }
}
