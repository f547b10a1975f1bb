//! One certificate revocation list (RFC 5280, section 5).

use super::certificate::Certificate;
use super::java_name::java_name;
use super::path_rules::Link;
use crate::algorithms::signatures::is_strong;
use crate::error::TlsError;
use crate::stores::contents::damaged_list;
use der::asn1::{AnyRef, BitStringRef};
use der::oid::AssociatedOid;
use der::{Decode, Sequence};
use rustls::pki_types::UnixTime;
use std::sync::OnceLock;
use x509_cert::ext::Extensions;
use x509_cert::ext::pkix::crl::BaseCrlNumber;
use x509_cert::ext::pkix::crl::dp::IssuingDistributionPoint;
use x509_cert::ext::pkix::name::DistributionPointName::{self, FullName};
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, CrlDistributionPoints, KeyUsage};
use x509_cert::name::Name;
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_cert::time::Time;
use x509_sys::X509Crl;

/// A list counts for so long after its nextUpdate, as in the JDK.
const CLOCK_SKEW_SECONDS: u64 = 15 * 60;

/// The type in `x509_cert` cannot read version 1, which `openssl ca` writes unless it numbers its lists.
#[derive(Sequence)]
struct CertificateList<'a> {
    signed: SignedFields<'a>,
    algorithm: AlgorithmIdentifierOwned,
    signature: BitStringRef<'a>,
}

#[derive(Sequence)]
struct SignedFields<'a> {
    version: Option<u8>,
    algorithm: AlgorithmIdentifierOwned,
    issuer: Name,
    this_update: Time,
    next_update: Option<Time>,
    entries: Option<Vec<Entry<'a>>>,
    #[asn1(context_specific = "0", optional = "true")]
    extensions: Option<Extensions>,
}

#[derive(Sequence)]
struct Entry<'a> {
    serial_number: AnyRef<'a>,
    revoked_at: AnyRef<'a>,
    extensions: Option<Extensions>,
}

#[derive(Debug)]
pub(super) struct RevocationList {
    native: X509Crl,
    issuer: String,
    next_update: Option<Time>,
    /// `None` if the list is about all certificates of its issuer.
    scope: Option<IssuingDistributionPoint>,
    /// The public key that has signed the list, once that is known. So a long list is not hashed for each peer.
    signer: OnceLock<Vec<u8>>,
}

impl RevocationList {
    /// Refuses a list that cannot tell alone whether a certificate is revoked.
    pub(super) fn parse(der: &[u8]) -> Result<RevocationList, TlsError> {
        let fields = CertificateList::from_der(der).map_err(|_| damaged_list())?.signed;
        let issuer = java_name(&fields.issuer);
        let refuse = |fault: &str| Err(TlsError::new(format!("the revocation list of {issuer:?} {fault}")));
        let extensions = fields.extensions.unwrap_or_default();
        let find = |oid| extensions.iter().find(|extension| extension.extn_id == oid);
        let scope = find(IssuingDistributionPoint::OID).map(|it| Decode::from_der(it.extn_value.as_bytes()));
        let scope: Option<IssuingDistributionPoint> = scope.transpose().map_err(|_| damaged_list())?;
        if !is_strong(&fields.algorithm) {
            return refuse("has a weak or unknown signature algorithm; sign it with SHA-256 or better");
        }
        if find(BaseCrlNumber::OID).is_some() {
            return refuse("is a delta list; give only complete lists");
        }
        if scope.as_ref().is_some_and(|scope| scope.indirect_crl || scope.only_some_reasons.is_some()) {
            return refuse("is indirect, or only for some reasons; give a complete list from each authority");
        }
        let known = [IssuingDistributionPoint::OID, AuthorityKeyIdentifier::OID];
        let of_entries = fields.entries.iter().flatten().flat_map(|entry| entry.extensions.iter().flatten());
        if extensions.iter().chain(of_entries).any(|it| it.critical && !known.contains(&it.extn_id)) {
            return refuse("has a critical extension that is not supported; issue it again without that mark");
        }
        let native = X509Crl::parse(der).ok_or_else(damaged_list)?;
        Ok(RevocationList { native, issuer, next_update: fields.next_update, scope, signer: OnceLock::new() })
    }

    pub(super) fn issuer(&self) -> &str {
        &self.issuer
    }

    /// In seconds since 1970. `None` if the list never expires.
    pub(super) fn expires_at(&self) -> Option<u64> {
        self.next_update.map(|time| time.to_unix_duration().as_secs())
    }

    /// The list's nextUpdate, if that has passed.
    pub(super) fn expired_at(&self, now: UnixTime) -> Option<Time> {
        self.next_update.filter(|time| now.as_secs() > time.to_unix_duration().as_secs() + CLOCK_SKEW_SECONDS)
    }

    /// Whether this authority may sign lists, and has signed this one.
    pub(super) fn is_from(&self, issuer: &Link) -> bool {
        let may_sign = || issuer.fields.extension::<KeyUsage>().is_ok_and(|usage| usage.is_none_or(|it| it.crl_sign()));
        if !self.native.names_as_issuer(&issuer.native) || !may_sign() {
            return false;
        }
        let key = issuer.fields.public_key();
        if self.signer.get() == Some(&key) {
            return true;
        }
        let is_signed = self.native.is_signed_by(&issuer.native);
        if is_signed {
            self.signer.get_or_init(|| key);
        }
        is_signed
    }

    pub(super) fn revokes(&self, link: &Link) -> bool {
        self.native.contains(&link.native)
    }

    /// Whether the list would have this certificate of its issuer, if that were revoked. An authority may divide its
    /// certificates among several lists (RFC 5280, section 6.3.3).
    pub(super) fn covers(&self, certificate: &Certificate) -> bool {
        let Some(scope) = &self.scope else { return true };
        let is_for_others =
            if certificate.is_authority() { scope.only_contains_user_certs } else { scope.only_contains_ca_certs };
        !is_for_others
            && !scope.only_contains_attribute_certs
            && scope.distribution_point.as_ref().is_none_or(|point| has_distribution_point(certificate, point))
    }
}

fn has_distribution_point(certificate: &Certificate, of_list: &DistributionPointName) -> bool {
    let Ok(Some(CrlDistributionPoints(points))) = certificate.extension() else { return false };
    points.iter().filter_map(|point| point.distribution_point.as_ref()).any(|own| match (own, of_list) {
        (FullName(own), FullName(of_list)) => own.iter().any(|name| of_list.contains(name)),
        _ => own == of_list,
    })
}
