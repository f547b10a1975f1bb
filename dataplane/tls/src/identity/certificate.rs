//! The fields of an X.509 certificate that rustls does not show.

use super::java_name::java_name;
use crate::error::TlsError;
use der::asn1::{Any, AnyRef};
use der::oid::AssociatedOid;
use der::oid::db::rfc4519::COMMON_NAME;
use der::{Decode, Encode, Reader, SliceReader};
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use rustls::{CertificateError, DistinguishedName};
use x509_cert::certificate::{CertificateInner, Raw, TbsCertificateInner, Version};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName};
use x509_cert::spki::AlgorithmIdentifierOwned;

#[derive(Clone, Debug)]
pub struct Certificate {
    der: CertificateDer<'static>,
    parsed: CertificateInner<Raw>,
}

impl Certificate {
    pub fn parse(der: &[u8]) -> Result<Certificate, TlsError> {
        Ok(Certificate { parsed: CertificateInner::from_der(der)?, der: der.to_vec().into() })
    }

    /// The subject as Java writes it, for example `CN=alice,O=Example`.
    pub fn subject(&self) -> String {
        java_name(self.fields().subject())
    }

    pub(crate) fn der(&self) -> &CertificateDer<'static> {
        &self.der
    }

    pub(crate) fn encoded_subject(&self) -> Option<DistinguishedName> {
        self.fields().subject().to_der().ok().map(Into::into)
    }

    pub(crate) fn serial_number(&self) -> String {
        self.fields().serial_number().as_bytes().iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// In seconds since 1970.
    pub(crate) fn expires_at(&self) -> u64 {
        self.fields().validity().not_after.to_unix_duration().as_secs()
    }

    pub(crate) fn check_dates(&self, now: UnixTime) -> Result<(), CertificateError> {
        if now.as_secs() < self.fields().validity().not_before.to_unix_duration().as_secs() {
            return Err(CertificateError::NotValidYet);
        }
        if now.as_secs() > self.expires_at() { Err(CertificateError::Expired) } else { Ok(()) }
    }

    pub(crate) fn is_version_1(&self) -> bool {
        self.fields().version() == Version::V1 && self.fields().extensions().is_none()
    }

    /// Whether the certificate may sign others. Version 1 cannot say so, and the JDK allows it if it signs itself.
    pub(crate) fn is_authority(&self) -> bool {
        match self.fields().get_extension::<BasicConstraints>() {
            Ok(Some((_, constraints))) => {
                let usage = self.fields().get_extension::<KeyUsage>();
                constraints.ca && usage.is_ok_and(|usage| usage.is_none_or(|(_, usage)| usage.key_cert_sign()))
            }
            _ => self.is_version_1() && self.names_as_issuer(self),
        }
    }

    /// Whether the certificate limits the names in those that it signs.
    pub(crate) fn has_name_constraints(&self) -> bool {
        self.fields().extensions().into_iter().flatten().any(|extension| extension.extn_id == NameConstraints::OID)
    }

    /// Whether no extension restricts the use of the key.
    pub(crate) fn is_for_any_purpose(&self) -> bool {
        self.fields().extensions().into_iter().flatten().all(|extension| match extension.extn_id {
            id if id == KeyUsage::OID || id == ExtendedKeyUsage::OID => false,
            id => id == BasicConstraints::OID || !extension.critical,
        })
    }

    /// `names` are in DER.
    pub(crate) fn has_issuer_among(&self, names: &[&[u8]]) -> bool {
        !names.is_empty() && self.fields().issuer().to_der().is_ok_and(|issuer| names.contains(&issuer.as_slice()))
    }

    /// `None` if the extension is damaged.
    pub(crate) fn alternative_names(&self) -> Option<Vec<GeneralName>> {
        Some(self.fields().get_extension::<SubjectAltName>().ok()?.map_or_else(Vec::new, |(_, names)| names.0))
    }

    /// The most specific common name, which the JDK takes as the host if no alternative name has one.
    pub(crate) fn common_name_as_host(&self) -> Option<&str> {
        if self.alternative_names()?.iter().any(|name| matches!(name, GeneralName::DnsName(_))) {
            return None;
        }
        let name = self.fields().subject().iter().filter(|attribute| attribute.oid == COMMON_NAME).last()?;
        std::str::from_utf8(name.value.value()).ok()
    }

    /// The SubjectPublicKeyInfo in DER.
    pub(crate) fn public_key(&self) -> Vec<u8> {
        self.fields().subject_public_key_info().to_der().unwrap_or_default()
    }

    pub(crate) fn names_as_issuer(&self, other: &Certificate) -> bool {
        self.fields().issuer() == other.fields().subject()
    }

    pub(crate) fn is_signed_by(&self, issuer: &Certificate) -> bool {
        let signed = AnyRef::from_der(&self.der).and_then(|whole| SliceReader::new(whole.value())?.tlv_bytes());
        let (Ok(signed), Some(signature)) = (signed, self.parsed.signature().as_bytes()) else { return false };
        let all = rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms.all;
        let mut named = all.iter().filter(|one| is_encoded_as(self.fields().signature(), &one.signature_alg_id()));
        self.names_as_issuer(issuer) && named.any(|algorithm| issuer.has_signed(*algorithm, signed, signature))
    }

    /// Whether the key of this certificate has made the signature.
    pub(crate) fn has_signed(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let key = self.fields().subject_public_key_info();
        is_encoded_as(&key.algorithm, &algorithm.public_key_alg_id())
            && algorithm.verify_signature(key.subject_public_key.raw_bytes(), message, signature).is_ok()
    }

    fn fields(&self) -> &TbsCertificateInner<Raw> {
        self.parsed.tbs_certificate()
    }
}

/// rustls names an algorithm by the content of its DER sequence.
fn is_encoded_as(algorithm: &AlgorithmIdentifierOwned, content: &[u8]) -> bool {
    Any::encode_from(algorithm).is_ok_and(|encoded| encoded.value() == content)
}
