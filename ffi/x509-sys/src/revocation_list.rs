//! A certificate revocation list that AWS-LC has parsed.

use crate::bindings as c;
use crate::certificate::X509;
use crate::owned::{ErrorScope, Owned};

#[derive(Debug)]
pub struct X509Crl(Owned<aws_lc_sys::X509_CRL>);

// SAFETY: the object belongs to no thread, and its reference count is atomic.
unsafe impl Send for X509Crl {}
// SAFETY: only the first search changes a list: it sorts the entries, under a lock that each search takes. The check of
// the signature reads the bytes that were parsed, and not the entries.
unsafe impl Sync for X509Crl {}

impl X509Crl {
    /// `None` unless the bytes are exactly one list.
    pub fn parse(der: &[u8]) -> Option<X509Crl> {
        let _errors = ErrorScope;
        let len = der.len().try_into().ok()?;
        let mut cursor = der.as_ptr();
        // SAFETY: AWS-LC may be initialised repeatedly. It reads at most `len` bytes, and copies them into a new object.
        let parsed = unsafe {
            aws_lc_sys::CRYPTO_library_init();
            Owned::new(c::d2i_X509_CRL(std::ptr::null_mut(), &mut cursor, len), c::X509_CRL_free)?
        };
        (cursor == der.as_ptr_range().end).then_some(X509Crl(parsed))
    }

    /// Ignores the case and the string types of the names.
    pub fn names_as_issuer(&self, issuer: &X509) -> bool {
        let _errors = ErrorScope;
        // SAFETY: a parsed list and a parsed certificate have these names, which live as long as they do.
        unsafe {
            c::X509_NAME_cmp(c::X509_CRL_get_issuer(self.0.pointer()), c::X509_get_subject_name(issuer.pointer())) == 0
        }
    }

    /// Hashes the whole list.
    pub fn is_signed_by(&self, issuer: &X509) -> bool {
        let _errors = ErrorScope;
        // SAFETY: the list and the certificate are alive, and the key lives as long as its certificate.
        unsafe {
            let key = c::X509_get0_pubkey(issuer.pointer());
            !key.is_null() && c::X509_CRL_verify(self.0.pointer(), key) == 1
        }
    }

    /// Whether the list has the issuer's name and the serial number of the certificate.
    pub fn contains(&self, certificate: &X509) -> bool {
        let _errors = ErrorScope;
        // SAFETY: the list and the certificate are alive, and the place for the entry is optional.
        unsafe { c::X509_CRL_get0_by_cert(self.0.pointer(), std::ptr::null_mut(), certificate.pointer()) != 0 }
    }
}
