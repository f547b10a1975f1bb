//! Encryption by a password, as `keytool` and `openssl` use it: PBES2 (RFC 8018), and older schemes.

use crate::error::TlsError;
use crate::stores::contents::{utf16, wrong_key_password};
use aws_lc_rs::cipher::{self, DecryptionContext, PaddedBlockDecryptingKey, UnboundCipherKey};
use aws_lc_rs::{hmac, pbkdf2};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit, StreamCipher};
use der::asn1::{Any, ObjectIdentifier, OctetString};
use der::{Decode, Sequence};
use md5::{Digest, Md5};
use pkcs12::MacData;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use rustls::pki_types::PrivateKeyDer;
use sha1::Sha1;
use sha2::{Sha256, Sha384, Sha512};
use std::num::NonZeroU32;
use x509_cert::spki::AlgorithmIdentifierOwned as Algorithm;

/// The JDK has the same limit.
const ITERATIONS_MAX: i32 = 5_000_000;
const PBKDF2: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.5.12");
const HMAC_SHA1: &str = "1.2.840.113549.2.7";
const HMAC_SHA256: &str = "1.2.840.113549.2.9";
const HMAC_SHA384: &str = "1.2.840.113549.2.10";
const HMAC_SHA512: &str = "1.2.840.113549.2.11";
/// The bytes of a key for PBMAC1. A shorter key could be guessed, and HMAC would hash a longer one.
const MAC_KEY_LENS: std::ops::RangeInclusive<u16> = 20..=128;

#[derive(Sequence)]
struct Pbes2Parameters {
    derivation: Algorithm,
    encryption: Algorithm,
}

#[derive(Sequence)]
struct Pbkdf2Parameters {
    salt: OctetString,
    iterations: i32,
    key_len: Option<u16>,
    function: Option<Algorithm>,
}

#[derive(Sequence)]
struct Pbmac1Parameters {
    derivation: Algorithm,
    authentication: Algorithm,
}

impl Pbkdf2Parameters {
    fn of(derivation: &Algorithm) -> Result<Pbkdf2Parameters, TlsError> {
        if derivation.oid != PBKDF2 {
            return Err(unsupported(&derivation.oid.to_string()));
        }
        Ok(parameters(derivation)?.decode_as()?)
    }

    fn derive(&self, password: &str, len: usize) -> Result<Vec<u8>, TlsError> {
        let function = match self.function.as_ref().map(|function| function.oid.to_string()).as_deref() {
            None | Some(HMAC_SHA1) => pbkdf2::PBKDF2_HMAC_SHA1,
            Some(HMAC_SHA256) => pbkdf2::PBKDF2_HMAC_SHA256,
            Some(HMAC_SHA384) => pbkdf2::PBKDF2_HMAC_SHA384,
            Some(HMAC_SHA512) => pbkdf2::PBKDF2_HMAC_SHA512,
            Some(other) => return Err(unsupported(other)),
        };
        let mut key = vec![0; len];
        pbkdf2::derive(function, checked(self.iterations)?, self.salt.as_bytes(), password.as_bytes(), &mut key);
        Ok(key)
    }
}

/// Decrypts an EncryptedPrivateKeyInfo of PKCS #8.
pub(super) fn decrypt_key(der: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, TlsError> {
    let info = EncryptedPrivateKeyInfo::from_der(der)?;
    let plain = decrypt(&info.encryption_algorithm, info.encrypted_data.as_bytes(), password)?;
    // One wrong password in 256 gives a valid padding.
    let key = plain.filter(|plain| Vec::<Any>::from_der(plain).is_ok()).ok_or_else(wrong_key_password)?;
    Ok(PrivateKeyDer::Pkcs8(key.into()))
}

/// `None` if the padding shows that the password is wrong.
pub(super) fn decrypt(algorithm: &Algorithm, data: &[u8], password: &str) -> Result<Option<Vec<u8>>, TlsError> {
    let parameters = parameters(algorithm)?;
    match algorithm.oid.to_string().as_str() {
        "1.2.840.113549.1.5.13" => decrypt_pbes2(&parameters.decode_as()?, data, password),
        "1.2.840.113549.1.5.3" => decrypt_pbes1(parameters, data, password),
        "1.3.6.1.4.1.42.2.19.1" => decrypt_jceks(parameters, data, password),
        "1.2.840.113549.1.12.1.1" => decrypt_rc4(parameters, 16, data, password),
        "1.2.840.113549.1.12.1.2" => decrypt_rc4(parameters, 5, data, password),
        "1.2.840.113549.1.12.1.3" => decrypt_older::<des::TdesEde3>(parameters, 24, data, password),
        "1.2.840.113549.1.12.1.5" => decrypt_older::<rc2::Rc2>(parameters, 16, data, password),
        "1.2.840.113549.1.12.1.6" => decrypt_older::<rc2::Rc2>(parameters, 5, data, password),
        other => Err(unsupported(other)),
    }
}

fn decrypt_pbes2(scheme: &Pbes2Parameters, data: &[u8], password: &str) -> Result<Option<Vec<u8>>, TlsError> {
    // A shorter key is the beginning of a longer one.
    let key = Pbkdf2Parameters::of(&scheme.derivation)?.derive(password, 32)?;
    let iv = parameters(&scheme.encryption)?.value();
    match scheme.encryption.oid.to_string().as_str() {
        "2.16.840.1.101.3.4.1.2" => Ok(aes_cbc(&cipher::AES_128, &key[..16], iv, data)),
        "2.16.840.1.101.3.4.1.22" => Ok(aes_cbc(&cipher::AES_192, &key[..24], iv, data)),
        "2.16.840.1.101.3.4.1.42" => Ok(aes_cbc(&cipher::AES_256, &key, iv, data)),
        "1.2.840.113549.3.7" => Ok(other_cbc::<des::TdesEde3>(&key[..24], iv, data)),
        other => Err(unsupported(other)),
    }
}

fn decrypt_older<C: KeyInit + BlockCipherDecrypt>(
    parameters: &Any,
    key_len: usize,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, TlsError> {
    let key = older_key(parameters, password, Pkcs12KeyType::EncryptionKey, key_len)?;
    Ok(other_cbc::<C>(&key, &older_key(parameters, password, Pkcs12KeyType::Iv, 8)?, data))
}

fn decrypt_rc4(parameters: &Any, key_len: usize, data: &[u8], password: &str) -> Result<Option<Vec<u8>>, TlsError> {
    let key = older_key(parameters, password, Pkcs12KeyType::EncryptionKey, key_len)?;
    let mut plain = data.to_vec();
    rc4::Rc4::new_from_slice(&key).expect("RC4 takes 1 to 256 bytes").apply_keystream(&mut plain);
    Ok(Some(plain))
}

/// RFC 7292, appendix B.2.
fn older_key(parameters: &Any, password: &str, purpose: Pkcs12KeyType, len: usize) -> Result<Vec<u8>, TlsError> {
    let Pkcs12PbeParams { salt, iterations } = parameters.decode_as()?;
    checked(iterations)?;
    Ok(derive_key::<Sha1>(&terminated(password), salt.as_bytes(), purpose, iterations, len)?)
}

/// MD5 with DES (RFC 8018, section 6.1), the default of OpenSSL 1.0.
fn decrypt_pbes1(parameters: &Any, data: &[u8], password: &str) -> Result<Option<Vec<u8>>, TlsError> {
    let Pkcs12PbeParams { salt, iterations } = parameters.decode_as()?;
    let derived = repeated_md5(&[password.as_bytes(), salt.as_bytes()].concat(), "", checked(iterations)?);
    Ok(other_cbc::<des::Des>(&derived[..8], &derived[8..], data))
}

/// The JDK's PBEWithMD5AndTripleDES. Each half of the salt gives half of the bytes for the key and the IV.
fn decrypt_jceks(parameters: &Any, data: &[u8], password: &str) -> Result<Option<Vec<u8>>, TlsError> {
    let Pkcs12PbeParams { salt, iterations } = parameters.decode_as()?;
    let iterations = checked(iterations)?;
    let (first, second) = salt.as_bytes().split_at(salt.as_bytes().len() / 2);
    let mut first = first.to_vec();
    if first == second {
        first.reverse();
    }
    let derived = [&first, second].map(|half| repeated_md5(half, password, iterations)).concat();
    Ok(other_cbc::<des::TdesEde3>(&derived[..24], &derived[24..], data))
}

/// Each round hashes the result of the last one, and then the suffix.
fn repeated_md5(start: &[u8], suffix: &str, rounds: NonZeroU32) -> [u8; 16] {
    let hash = |bytes: &[u8]| Md5::new().chain_update(bytes).chain_update(suffix).finalize().into();
    (1..rounds.get()).fold(hash(start), |last, _| hash(&last))
}

fn aes_cbc(algorithm: &'static cipher::Algorithm, key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let key = PaddedBlockDecryptingKey::cbc_pkcs7(UnboundCipherKey::new(algorithm, key).ok()?).ok()?;
    Some(key.decrypt(&mut data.to_vec(), DecryptionContext::Iv128(iv.try_into().ok()?)).ok()?.to_vec())
}

fn other_cbc<C: KeyInit + BlockCipherDecrypt>(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?.decrypt_padded_vec::<Pkcs7>(data).ok()
}

/// Whether the password and the bytes give the MAC of a PKCS12 file.
pub(super) fn has_mac(data: &[u8], mac: &MacData, password: &str) -> Result<bool, TlsError> {
    type Derive = fn(&[u8], &[u8], Pkcs12KeyType, i32, usize) -> der::Result<Vec<u8>>;
    let (derive, algorithm): (Derive, _) = match mac.mac.algorithm.oid.to_string().as_str() {
        "1.2.840.113549.1.5.14" => return has_pbmac1(data, mac, password),
        "1.3.14.3.2.26" => (derive_key::<Sha1>, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
        "2.16.840.1.101.3.4.2.1" => (derive_key::<Sha256>, hmac::HMAC_SHA256),
        "2.16.840.1.101.3.4.2.2" => (derive_key::<Sha384>, hmac::HMAC_SHA384),
        "2.16.840.1.101.3.4.2.3" => (derive_key::<Sha512>, hmac::HMAC_SHA512),
        other => return Err(unsupported(other)),
    };
    checked(mac.iterations)?;
    let len = algorithm.digest_algorithm().output_len();
    let key = derive(&terminated(password), mac.mac_salt.as_bytes(), Pkcs12KeyType::Mac, mac.iterations, len)?;
    Ok(hmac::verify(&hmac::Key::new(algorithm, &key), data, mac.mac.digest.as_bytes()).is_ok())
}

/// RFC 9579. The salt and the iterations beside the MAC do not count.
fn has_pbmac1(data: &[u8], mac: &MacData, password: &str) -> Result<bool, TlsError> {
    let scheme: Pbmac1Parameters = parameters(&mac.mac.algorithm)?.decode_as()?;
    let algorithm = match scheme.authentication.oid.to_string().as_str() {
        HMAC_SHA1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        HMAC_SHA256 => hmac::HMAC_SHA256,
        HMAC_SHA384 => hmac::HMAC_SHA384,
        HMAC_SHA512 => hmac::HMAC_SHA512,
        other => return Err(unsupported(other)),
    };
    let derivation = Pbkdf2Parameters::of(&scheme.derivation)?;
    let len = derivation.key_len.filter(|len| MAC_KEY_LENS.contains(len));
    let key = derivation.derive(password, len.ok_or_else(|| unsupported("PBMAC1 with this key length"))?.into())?;
    Ok(hmac::verify(&hmac::Key::new(algorithm, &key), data, mac.mac.digest.as_bytes()).is_ok())
}

/// RFC 7292, appendix B.1.
fn terminated(password: &str) -> Vec<u8> {
    [utf16(password), vec![0, 0]].concat()
}

fn parameters(algorithm: &Algorithm) -> Result<&Any, TlsError> {
    algorithm.parameters.as_ref().ok_or_else(|| unsupported(&algorithm.oid.to_string()))
}

fn checked(iterations: i32) -> Result<NonZeroU32, TlsError> {
    let allowed = u32::try_from(iterations).ok().filter(|_| iterations <= ITERATIONS_MAX).and_then(NonZeroU32::new);
    allowed.ok_or_else(|| {
        TlsError::new(format!("it asks for {iterations} iterations; export it again with 1 to {ITERATIONS_MAX}"))
    })
}

fn unsupported(oid: &str) -> TlsError {
    TlsError::new(format!(
        "it is protected with the algorithm {oid}, which is not supported; export it again with the defaults of \
         keytool or openssl"
    ))
}
