//! The JDK's own formats, JKS and JCEKS: a count, the entries, and a SHA-1 digest of the password and all bytes before.

use crate::error::TlsError;
use crate::identity::certificate::Certificate;
use crate::stores::ciphers::decrypt_key;
use crate::stores::contents::{
    KeyEntry, KeyStore, Passwords, key_without_certificate, utf16, wrong_key_password, wrong_store_password,
};
use der::Decode;
use der::asn1::ObjectIdentifier;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use rustls::pki_types::PrivateKeyDer;
use sha1::{Digest, Sha1};

const KEY_ENTRY: u32 = 1;
const TRUSTED_ENTRY: u32 = 2;
/// Only JCEKS has it. It is a serialized object of Java, without a length.
const SECRET_ENTRY: u32 = 3;
/// How JKS protects a key. JCEKS uses a cipher.
const KEY_PROTECTOR: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.42.2.17.1.1");
const DIGEST_LEN: usize = 20;
/// The format hashes these words between the password and the entries.
const DIGEST_WORDS: &[u8] = b"Mighty Aphrodite";

pub(super) fn read(bytes: &[u8], passwords: Passwords<'_>) -> Result<KeyStore, TlsError> {
    let mut reader = Reader { rest: bytes };
    let _magic = reader.number()?;
    let version = reader.number()?;
    let mut trusted = Vec::new();
    let mut protected = Vec::new();
    for _ in 0..reader.number()? {
        let kind = reader.number()?;
        let _alias = reader.text()?;
        let _date = reader.take(8)?;
        match kind {
            TRUSTED_ENTRY => trusted.push(reader.certificate(version)?),
            KEY_ENTRY => {
                let key = reader.counted()?;
                let chain =
                    (0..reader.number()?).map(|_| reader.certificate(version)).collect::<Result<Vec<_>, _>>()?;
                trusted.push(chain.first().ok_or_else(key_without_certificate)?.clone());
                protected.push((key, chain));
            }
            SECRET_ENTRY => {
                let cure = "convert it with `keytool -importkeystore -deststoretype PKCS12`";
                return Err(TlsError::new(format!("a JCEKS file with a secret key is not supported; {cure}")));
            }
            _ => return Err(damaged()),
        }
    }
    let entries = &bytes[..bytes.len() - reader.rest.len()];
    let digest = reader.take(DIGEST_LEN)?;
    if passwords.store.is_some_and(|password| sha1(&[&utf16(password), DIGEST_WORDS, entries]) != digest) {
        return Err(wrong_store_password());
    }
    let mut keys = Vec::new();
    if let Some(password) = passwords.key {
        for (key, chain) in protected {
            keys.push(KeyEntry { key: recover_key(key, password)?, chain });
        }
    }
    Ok(KeyStore { keys, trusted })
}

/// In JKS, a protected key is a salt, the key XOR a chain of digests, and a digest of the key.
fn recover_key(protected: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, TlsError> {
    let info = EncryptedPrivateKeyInfo::from_der(protected)?;
    if info.encryption_algorithm.oid != KEY_PROTECTOR {
        return decrypt_key(protected, password);
    }
    let password = &utf16(password);
    let (salt, rest) = info.encrypted_data.as_bytes().split_first_chunk::<DIGEST_LEN>().ok_or_else(damaged)?;
    let (encrypted, check) = rest.split_last_chunk::<DIGEST_LEN>().ok_or_else(damaged)?;
    let masks = std::iter::successors(Some(*salt), |last| Some(sha1(&[password, last]))).skip(1);
    let key: Vec<u8> = encrypted.iter().zip(masks.flatten()).map(|(byte, mask)| byte ^ mask).collect();
    if sha1(&[password, &key]) != *check {
        return Err(wrong_key_password());
    }
    Ok(PrivateKeyDer::Pkcs8(key.into()))
}

fn sha1(parts: &[&[u8]]) -> [u8; DIGEST_LEN] {
    parts.iter().fold(Sha1::new(), |digest, part| digest.chain_update(part)).finalize().into()
}

fn damaged() -> TlsError {
    TlsError::new("the JKS file is cut off or damaged; copy it again, as a binary file")
}

struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], TlsError> {
        self.rest.split_off(..len).ok_or_else(damaged)
    }

    fn number(&mut self) -> Result<u32, TlsError> {
        Ok(u32::from_be_bytes(self.take(4)?.try_into().expect("four bytes")))
    }

    fn text(&mut self) -> Result<&'a [u8], TlsError> {
        let len = u16::from_be_bytes(self.take(2)?.try_into().expect("two bytes"));
        self.take(len.into())
    }

    fn counted(&mut self) -> Result<&'a [u8], TlsError> {
        let len = self.number()?;
        self.take(len as usize)
    }

    fn certificate(&mut self, version: u32) -> Result<Certificate, TlsError> {
        if version >= 2 {
            let _type = self.text()?;
        }
        Certificate::parse(self.counted()?)
    }
}
