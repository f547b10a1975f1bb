//! What the readers of all formats share.

use crate::error::TlsError;
use crate::identity::certificate::Certificate;
use rustls::pki_types::PrivateKeyDer;

#[derive(Clone, Copy, Default)]
pub struct Passwords<'a> {
    /// Without it, the integrity of the store is not checked, as in the JDK.
    pub store: Option<&'a str>,
    /// `None` leaves the keys out. A trust store needs none.
    pub key: Option<&'a str>,
}

/// A private key with its certificate, and after that the certificates of the issuers.
pub(crate) struct KeyEntry {
    pub(crate) key: PrivateKeyDer<'static>,
    pub(crate) chain: Vec<Certificate>,
}

#[derive(Default)]
pub struct KeyStore {
    pub(super) keys: Vec<KeyEntry>,
    /// What the JDK trusts in this store: the trusted entries, and the first certificate of each key.
    pub(super) trusted: Vec<Certificate>,
}

pub(super) fn wrong_store_password() -> TlsError {
    TlsError::new(
        "the password is wrong, or the file is damaged; correct ssl.keystore.password or ssl.truststore.password",
    )
}

pub(super) fn wrong_key_password() -> TlsError {
    TlsError::new("the password of the private key is wrong or missing; correct ssl.key.password")
}

pub(super) fn key_without_certificate() -> TlsError {
    TlsError::new("the private key has no certificate; add the certificate and its chain")
}

pub(crate) fn damaged_list() -> TlsError {
    TlsError::new(
        "it has no revocation list in PEM or DER, or a damaged one; get the lists from their authorities again",
    )
}

/// A password as Java keeps it: UTF-16, with the high byte first.
pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
