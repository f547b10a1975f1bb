//! When the certificates and the revocation lists of a listener expire.

use crate::identity::certificate::Certificate;
use crate::identity::revocation::RevocationFile;
use crate::stores;
use crate::stores::contents::KeyEntry;
use base::SortedMap;
use rustls::pki_types::UnixTime;
use settings::SecurityProperties;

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

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListExpiry {
    pub issuer: String,
    /// In seconds since 1970.
    pub expires_at: u64,
}

/// Has each issuer once, with its revocation list that expires first. May read the file.
pub(crate) fn list_expiries(file: &RevocationFile) -> Vec<ListExpiry> {
    let lists = file.newest();
    let mut first = SortedMap::new();
    for (issuer, expires_at) in lists.expiries() {
        first.entry(issuer).and_modify(|known: &mut u64| *known = expires_at.min(*known)).or_insert(expires_at);
    }
    first.into_iter().map(|(issuer, expires_at)| ListExpiry { issuer: issuer.to_owned(), expires_at }).collect()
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

/// Names the certificates and the revocation lists that are not valid now. Skips a file that cannot be read.
pub fn date_warnings(properties: &SecurityProperties, now: UnixTime) -> Vec<String> {
    let describe = |store, certificate: &Certificate| {
        let fault = certificate.date_fault(now)?;
        Some(format!("the certificate {:?} in the {store} store {fault}", certificate.subject()))
    };
    let keys = stores::own_keys(properties).unwrap_or_default();
    let mut warnings: Vec<_> =
        keys.iter().flat_map(|entry| &entry.chain).filter_map(|it| describe("key", it)).collect();
    // A bundle of public authorities may have dozens.
    let trusted = stores::trusted(properties).ok().flatten().unwrap_or_default();
    let mut outdated = trusted.iter().filter_map(|it| describe("trust", it));
    warnings.extend(outdated.next().map(|first| match outdated.count() {
        0 => first,
        more => format!("{first}. The same store has {more} more outside of their dates"),
    }));
    if let Ok(Some(file)) = RevocationFile::open(properties) {
        warnings.extend(file.newest().date_warnings(now));
    }
    warnings
}
