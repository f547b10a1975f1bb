//! PKCS #12 (RFC 7292): lists of bags with keys and certificates. Each list and each key may be encrypted.

use crate::error::TlsError;
use crate::identity::certificate::Certificate;
use crate::stores::contents::{KeyEntry, KeyStore, Passwords, key_without_certificate, wrong_store_password};
use crate::stores::{ber, ciphers};
use cms::content_info::ContentInfo;
use der::asn1::{Any, AnyRef, ObjectIdentifier};
use der::oid::db::rfc5911::ID_ENCRYPTED_DATA;
use der::{Decode, DecodeOwned, Sequence, Tagged};
use pkcs12::CertBag;
use pkcs12::pfx::Pfx;
use pkcs12::safe_bag::{SafeBag, SafeContents};
use pkcs12::{PKCS_12_CERT_BAG_OID, PKCS_12_KEY_BAG_OID, PKCS_12_PKCS8_KEY_BAG_OID};
use rustls::pki_types::PrivateKeyDer;
use x509_cert::spki::AlgorithmIdentifierOwned;

/// A key and its certificate have the same value in this attribute.
const LOCAL_KEY_ID: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.21");
/// `keytool -importcert` marks a trusted entry with this attribute.
const TRUSTED_BY_JDK: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113894.746875.1.1");

/// RFC 5652, section 8. The type of the crate `cms` cannot hold a content in parts.
#[derive(Sequence)]
struct EncryptedList {
    version: u8,
    info: EncryptedInfo,
}

#[derive(Sequence)]
struct EncryptedInfo {
    kind: ObjectIdentifier,
    algorithm: AlgorithmIdentifierOwned,
    content: Option<Any>,
}

pub(super) fn read(bytes: &[u8], passwords: Passwords<'_>) -> Result<KeyStore, TlsError> {
    let bags = bags(bytes, passwords.store)?;
    let mut certificates = Vec::new();
    for bag in bags.iter().filter(|bag| bag.bag_id == PKCS_12_CERT_BAG_OID) {
        certificates.push((bag, Certificate::parse(CertBag::from_der(value(bag)?)?.cert_value.as_bytes())?));
    }
    let mut store = KeyStore::default();
    for bag in bags.iter().filter(|bag| [PKCS_12_KEY_BAG_OID, PKCS_12_PKCS8_KEY_BAG_OID].contains(&bag.bag_id)) {
        let id = attribute(bag, LOCAL_KEY_ID);
        let own = certificates.iter().find(|(bag, _)| attribute(bag, LOCAL_KEY_ID) == id).or(certificates.first());
        let (_, own) = own.ok_or_else(key_without_certificate)?;
        store.trusted.push(own.clone());
        if let Some(password) = passwords.key {
            let key = match bag.bag_id == PKCS_12_KEY_BAG_OID {
                true => PrivateKeyDer::Pkcs8(value(bag)?.to_vec().into()),
                false => ciphers::decrypt_key(value(bag)?, password)?,
            };
            store.keys.push(KeyEntry { key, chain: chain_of(own, &certificates) });
        }
    }
    let marked = certificates.iter().filter(|(bag, _)| attribute(bag, TRUSTED_BY_JDK).is_some());
    store.trusted.extend(marked.map(|(_, certificate)| certificate.clone()));
    if store.trusted.is_empty() {
        // `openssl pkcs12 -nokeys` marks nothing. Such a file has no other use than as a trust store.
        store.trusted.extend(certificates.into_iter().map(|(_, certificate)| certificate));
    }
    Ok(store)
}

fn bags(bytes: &[u8], password: Option<&str>) -> Result<Vec<SafeBag>, TlsError> {
    let damaged = || TlsError::new("it is no whole PKCS12 file; copy it again, as a binary file");
    let file: Pfx = from_ber(bytes).ok_or_else(damaged)?;
    let lists = file.auth_safe.content.value();
    if let (Some(mac), Some(password)) = (&file.mac_data, password)
        && !ciphers::has_mac(lists, mac, password)?
    {
        return Err(wrong_store_password());
    }
    let mut bags = Vec::new();
    for list in from_ber::<Vec<ContentInfo>>(lists).ok_or_else(damaged)? {
        if list.content_type != ID_ENCRYPTED_DATA {
            bags.extend(from_ber::<SafeContents>(list.content.value()).ok_or_else(damaged)?);
            continue;
        }
        let info = list.content.decode_as::<EncryptedList>()?.info;
        let encrypted = match info.content {
            Some(parts) if parts.tag().is_constructed() => ber::joined(parts.value()).ok_or_else(damaged)?,
            Some(whole) => whole.value().to_vec(),
            None => continue,
        };
        let plain = ciphers::decrypt(&info.algorithm, &encrypted, password.unwrap_or(""))?;
        bags.extend(plain.and_then(|plain| from_ber::<SafeContents>(&plain)).ok_or_else(wrong_store_password)?);
    }
    Ok(bags)
}

fn from_ber<T: DecodeOwned>(bytes: &[u8]) -> Option<T> {
    T::from_der(&ber::to_der(bytes)?).ok()
}

/// The value of a bag, without the explicit tag around it.
fn value(bag: &SafeBag) -> Result<&[u8], der::Error> {
    Ok(AnyRef::from_der(&bag.bag_value)?.value())
}

fn attribute(bag: &SafeBag, oid: ObjectIdentifier) -> Option<&Any> {
    bag.bag_attributes.as_ref()?.iter().find(|attribute| attribute.oid == oid)?.values.get(0)
}

/// The file does not say which certificates form a chain.
fn chain_of(own: &Certificate, all: &[(&SafeBag, Certificate)]) -> Vec<Certificate> {
    let mut chain = vec![own.clone()];
    let mut last = own;
    while !last.names_as_issuer(last) {
        let unused = all.iter().map(|(_, other)| other).filter(|other| chain.iter().all(|it| it.der() != other.der()));
        // A renewed authority has the name of the old one, so the signature decides between them.
        let issuers = unused.filter(|other| last.names_as_issuer(other));
        let Some(issuer) = issuers.max_by_key(|other| (last.is_signed_by(other), other.expires_at())) else { break };
        chain.push(issuer.clone());
        last = issuer;
    }
    chain
}
