//! Key stores and trust stores. The content decides the format, because the JDK loads JKS and PKCS12 under either name.

mod ber;
mod ciphers;
pub(crate) mod contents;
pub(crate) mod file_version;
mod jks;
mod p12;
pub(crate) mod pem;

use crate::error::TlsError;
use crate::identity::certificate::Certificate;
use contents::{KeyEntry, KeyStore, Passwords, damaged_list};
use der::{Reader, SliceReader};
use settings::{JavaOptions, SecurityProperties};
use std::io::{self, Read};

/// The largest store. The authorities of a whole operating system take 200 KiB.
const STORE_BYTES_MAX: u64 = 64 << 20;

pub(crate) const KEY_STORE_LOCATION: &str = "ssl.keystore.location";
const OF_JAVA: &str = "-Djavax.net.ssl.trustStore";
pub(crate) const TRUST_STORE_LOCATION: &str = "ssl.truststore.location";
pub(crate) const CRL_LOCATION: &str = "ssl.crl.location";

pub fn read_key_store(bytes: &[u8], passwords: Passwords<'_>) -> Result<KeyStore, TlsError> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => jks::read(bytes, passwords),
        [0x30, 0x80..=0x84, ..] => p12::read(bytes, passwords),
        _ => pem::read(&String::from_utf8_lossy(bytes), passwords.key),
    }
}

/// An empty value counts as not set.
pub(crate) fn given<'a>(properties: &'a SecurityProperties, name: &str) -> Option<&'a str> {
    properties.text(name).filter(|text| !text.is_empty())
}

/// The entries of the key store. Empty if none is set.
pub(crate) fn own_keys(properties: &SecurityProperties) -> Result<Vec<KeyEntry>, TlsError> {
    let store = given(properties, "ssl.keystore.password");
    let passwords = Passwords { store, key: given(properties, "ssl.key.password").or(store).or(Some("")) };
    let keys_of = |store: KeyStore| match store.keys.is_empty() {
        true => Err(TlsError::new("it has no private key; a key store needs the key and its certificate")),
        false => Ok(store.keys),
    };
    let key = given(properties, "ssl.keystore.key");
    let chain = given(properties, "ssl.keystore.certificate.chain");
    match (given(properties, KEY_STORE_LOCATION), key, chain) {
        (None, None, None) => Ok(Vec::new()),
        (Some(path), None, None) => from_file(path, passwords)
            .and_then(keys_of)
            .map_err(|error| error.within(format_args!("{KEY_STORE_LOCATION} {path:?}"))),
        (None, Some(key), Some(chain)) => pem::read(&format!("{key}\n{chain}"), passwords.key)
            .and_then(keys_of)
            .map_err(|error| error.within("ssl.keystore.key or ssl.keystore.certificate.chain")),
        _ => Err(TlsError::new(
            "set either ssl.keystore.location, or both ssl.keystore.key and ssl.keystore.certificate.chain",
        )),
    }
}

/// The certificates of the trust store. `None` if none is set.
pub(crate) fn trusted(properties: &SecurityProperties) -> Result<Option<Vec<Certificate>>, TlsError> {
    let passwords = Passwords { store: given(properties, "ssl.truststore.password"), key: None };
    let store = match properties.trust_source() {
        [None, None] => return Ok(None),
        [Some(path), None] => {
            let is_of_java = properties.java_options().trust_store() == Some(path);
            let source = if is_of_java { OF_JAVA } else { TRUST_STORE_LOCATION };
            from_file(path, passwords).map_err(|error| error.within(format_args!("{source} {path:?}")))
        }
        [None, Some(text)] => pem::read(text, None).map_err(|error| error.within("ssl.truststore.certificates")),
        [Some(_), Some(_)] => Err(TlsError::new("set either ssl.truststore.location or ssl.truststore.certificates")),
    };
    Ok(Some(store?.trusted))
}

/// The encoded certificates of `-Djavax.net.ssl.trustStore`, for connections that do not use `ClientTls`.
pub fn trusted_by_java(java: &JavaOptions) -> Result<Option<Vec<Vec<u8>>>, TlsError> {
    let Some(path) = java.trust_store() else { return Ok(None) };
    let passwords = Passwords { store: java.trust_store_password(), key: None };
    let store = from_file(path, passwords).map_err(|error| error.within(format_args!("{OF_JAVA} {path:?}")))?;
    Ok(Some(store.trusted.iter().map(|certificate| certificate.der().to_vec()).collect()))
}

/// The authorities of the operating system, which stand in for the JDK's `cacerts`.
pub(crate) fn trusted_by_host() -> Vec<Certificate> {
    rustls_native_certs::load_native_certs().certs.iter().filter_map(|der| Certificate::parse(der).ok()).collect()
}

/// The encodings of the revocation lists in a file with PEM or DER.
pub(crate) fn revocation_lists(path: &str) -> Result<Vec<Vec<u8>>, TlsError> {
    let bytes = bytes_of(path)?;
    if !matches!(bytes[..], [0x30, 0x80..=0x84, ..] | [0x30, _, 0x30, ..]) {
        // Text around the blocks is ignored, and so would be a list in DER or UTF-16.
        let is_text = bytes.iter().all(|byte| !byte.is_ascii_control() || byte.is_ascii_whitespace());
        return if is_text { pem::revocation_lists(&String::from_utf8_lossy(&bytes)) } else { Err(damaged_list()) };
    }
    let mut reader = SliceReader::new(&bytes)?;
    let mut lists = Vec::new();
    while !reader.is_finished() {
        lists.push(reader.tlv_bytes().map_err(|_| damaged_list())?.to_vec());
    }
    Ok(lists)
}

fn from_file(path: &str, passwords: Passwords<'_>) -> Result<KeyStore, TlsError> {
    read_key_store(&bytes_of(path)?, passwords)
}

fn bytes_of(path: &str) -> Result<Vec<u8>, TlsError> {
    let cure = "check the path, and that this process may read the file";
    read_file(path).map_err(|error| TlsError::new(format!("{error}; {cure}")))
}

fn read_file(path: &str) -> io::Result<Vec<u8>> {
    // Opening a pipe could wait for ever.
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > STORE_BYTES_MAX {
        return Err(io::Error::other(format!("it is no regular file of at most {} MiB", STORE_BYTES_MAX >> 20)));
    }
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(metadata.len()).read_to_end(&mut bytes)?;
    Ok(bytes)
}
