//! When the certificates of a listener expire.

use crate::identity::certificate::Certificate;
use crate::stores::contents::KeyEntry;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateExpiry {
    /// `key` or `trust`.
    pub store: &'static str,
    pub subject: String,
    /// In hexadecimal digits.
    pub serial: String,
    /// In seconds since 1970.
    pub expires_at: u64,
}

/// Has each certificate once, also if several chains share it.
pub(crate) fn expiries(keys: &[KeyEntry], trusted: &[Certificate]) -> Vec<CertificateExpiry> {
    let describe = |store, certificate: &Certificate| CertificateExpiry {
        store,
        subject: certificate.subject(),
        serial: certificate.serial_number(),
        expires_at: certificate.expires_at(),
    };
    let own = keys.iter().flat_map(|entry| &entry.chain).map(|it| describe("key", it));
    let mut all: Vec<_> = own.chain(trusted.iter().map(|it| describe("trust", it))).collect();
    all.sort();
    all.dedup_by(|one, other| (one.store, &one.subject, &one.serial) == (other.store, &other.subject, &other.serial));
    all
}
