//! The fields of an X.509 certificate that rustls does not show.

use super::java_name::java_name;
use crate::error::TlsError;
use der::asn1::{Any, AnyRef, BmpString};
use der::oid::AssociatedOid;
use der::oid::db::rfc4519::COMMON_NAME;
use der::{Decode, Encode, Reader, SliceReader, Tag, Tagged};
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use rustls::{CertificateError, DistinguishedName, OtherError};
use std::fmt::Display;
use std::sync::Arc;
use x509_cert::certificate::{CertificateInner, Raw, TbsCertificateInner, Version};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage, SubjectAltName};
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};

/// Characters of a subject in an error. A stranger chooses that text.
const SHOWN_SUBJECT_MAX: usize = 256;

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
    pub fn expires_at(&self) -> u64 {
        self.fields().validity().not_after.to_unix_duration().as_secs()
    }

    pub(crate) fn check_dates(&self, now: UnixTime) -> Result<(), CertificateError> {
        if now.as_secs() < self.fields().validity().not_before.to_unix_duration().as_secs() {
            return Err(CertificateError::NotValidYet);
        }
        if now.as_secs() > self.expires_at() { Err(CertificateError::Expired) } else { Ok(()) }
    }

    /// Completes a sentence about this certificate, if it is not valid now.
    pub(crate) fn date_fault(&self, now: UnixTime) -> Option<String> {
        let validity = self.fields().validity();
        Some(match self.check_dates(now).err()? {
            CertificateError::Expired => format!("has expired at {}; renew it", validity.not_after),
            _ => format!("is not valid before {}; check the clock of this host", validity.not_before),
        })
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

    pub(crate) fn extensions(&self) -> impl Iterator<Item = &Extension> {
        self.fields().extensions().into_iter().flatten()
    }

    pub(crate) fn extension<'a, T: Decode<'a> + AssociatedOid>(&'a self) -> Result<Option<T>, CertificateError> {
        match self.fields().get_extension::<T>() {
            Ok(found) => Ok(found.map(|(_is_critical, value)| value)),
            Err(_) => Err(self.refusal(format_args!("has a damaged or repeated extension {}; issue it again", T::OID))),
        }
    }

    /// `fault` completes a sentence about this certificate, and names the cure.
    pub(crate) fn refusal(&self, fault: impl Display) -> CertificateError {
        let subject: String = self.subject().chars().take(SHOWN_SUBJECT_MAX).collect();
        let error = TlsError::new(format!("the certificate {subject:?} in the peer's chain {fault}"));
        CertificateError::Other(OtherError(Arc::new(error)))
    }

    pub(crate) fn demand(&self, holds: bool, fault: &str) -> Result<(), CertificateError> {
        if holds { Ok(()) } else { Err(self.refusal(fault)) }
    }

    /// `names` are in DER.
    pub(crate) fn has_issuer_among(&self, names: &[&[u8]]) -> bool {
        !names.is_empty() && self.fields().issuer().to_der().is_ok_and(|issuer| names.contains(&issuer.as_slice()))
    }

    /// `None` if the extension is damaged.
    pub(crate) fn alternative_names(&self) -> Option<Vec<GeneralName>> {
        Some(self.fields().get_extension::<SubjectAltName>().ok()?.map_or_else(Vec::new, |(_, names)| names.0))
    }

    /// The most specific one.
    pub(crate) fn common_name(&self) -> Option<String> {
        let parts = self.fields().subject().iter_rdn();
        let name = &parts.filter_map(|part| part.iter().find(|attribute| attribute.oid == COMMON_NAME)).last()?.value;
        let bytes = name.value();
        // `java_name` reads every string type as UTF-8. So the constraints must see that text, if it can be a host.
        if name.tag() == Tag::BmpString && bytes.contains(&0) {
            return name.decode_as::<BmpString>().ok().map(|text| text.to_string());
        }
        Some(String::from_utf8_lossy(bytes).into_owned())
    }

    pub(crate) fn signature_algorithm(&self) -> &AlgorithmIdentifierOwned {
        self.fields().signature()
    }

    pub(crate) fn key_info(&self) -> &SubjectPublicKeyInfoOwned {
        self.fields().subject_public_key_info()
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
