//! A certificate that AWS-LC has parsed.

use crate::bindings as c;
use crate::owned::{ErrorScope, Owned};
use aws_lc_sys::{EVP_PKEY_EC, EVP_PKEY_RSA, EVP_PKEY_RSA_PSS, EVP_PKEY_bits, EVP_PKEY_id};

#[derive(Debug)]
pub struct X509(Owned<aws_lc_sys::X509>);

// SAFETY: the object belongs to no thread, and its reference count is atomic.
unsafe impl Send for X509 {}
// SAFETY: this crate calls no function that changes a certificate. AWS-LC fills its caches under a lock.
unsafe impl Sync for X509 {}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublicKeyKind {
    Rsa { bits: i32 },
    EllipticCurve { bits: i32 },
    Other,
}

impl X509 {
    /// `None` unless the bytes are exactly one certificate.
    pub fn parse(der: &[u8]) -> Option<X509> {
        let _errors = ErrorScope;
        let len = der.len().try_into().ok()?;
        let mut cursor = der.as_ptr();
        // SAFETY: AWS-LC may be initialised repeatedly. It reads at most `len` bytes, and copies them into a new object.
        let parsed = unsafe {
            aws_lc_sys::CRYPTO_library_init();
            Owned::new(c::d2i_X509(std::ptr::null_mut(), &mut cursor, len), c::X509_free)?
        };
        (cursor == der.as_ptr_range().end).then_some(X509(parsed))
    }

    /// Ignores the case and the string types of the names.
    pub fn names_as_issuer(&self, other: &X509) -> bool {
        let _errors = ErrorScope;
        // SAFETY: a parsed certificate has both names, which live as long as it does.
        unsafe {
            c::X509_NAME_cmp(c::X509_get_issuer_name(self.pointer()), c::X509_get_subject_name(other.pointer())) == 0
        }
    }

    pub fn is_signed_by(&self, issuer: &X509) -> bool {
        let _errors = ErrorScope;
        // SAFETY: both certificates are alive, and the key lives as long as its certificate.
        unsafe {
            let key = c::X509_get0_pubkey(issuer.pointer());
            !key.is_null() && c::X509_verify(self.pointer(), key) == 1
        }
    }

    /// `None` if AWS-LC cannot read the key.
    pub fn key_kind(&self) -> Option<PublicKeyKind> {
        let _errors = ErrorScope;
        // SAFETY: the key lives as long as its certificate, and is used only if it is there.
        unsafe {
            let key = c::X509_get0_pubkey(self.pointer());
            (!key.is_null()).then(|| match EVP_PKEY_id(key) {
                EVP_PKEY_RSA | EVP_PKEY_RSA_PSS => PublicKeyKind::Rsa { bits: EVP_PKEY_bits(key) },
                EVP_PKEY_EC => PublicKeyKind::EllipticCurve { bits: EVP_PKEY_bits(key) },
                _ => PublicKeyKind::Other,
            })
        }
    }

    pub(crate) fn pointer(&self) -> *mut aws_lc_sys::X509 {
        self.0.pointer()
    }
}
