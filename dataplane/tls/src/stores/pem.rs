//! PEM as Kafka reads it. A value in a properties file has lost its line ends, so no line end is needed anywhere.

use crate::error::TlsError;
use crate::identity::certificate::Certificate;
use crate::stores::ciphers;
use crate::stores::contents::{KeyEntry, KeyStore, damaged_list, key_without_certificate};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use der::asn1::{AnyRef, ObjectIdentifier};
use der::oid::db::rfc5280::{ANY_EXTENDED_KEY_USAGE, ID_KP_CLIENT_AUTH, ID_KP_SERVER_AUTH};
use der::{Decode, Reader, SliceReader, Tag, TagNumber, Tagged};
use rustls::pki_types::PrivateKeyDer;

const CERTIFICATE_LABELS: [&str; 3] = ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"];
const DASHES: &str = "-----";

struct Block<'a> {
    label: &'a str,
    base64: &'a str,
}

/// Leaves the key out if there is no `key_password`. A key that is not encrypted takes any password.
pub(super) fn read(text: &str, key_password: Option<&str>) -> Result<KeyStore, TlsError> {
    let blocks = blocks(text)?;
    let mut chain = Vec::new();
    let mut trusted = Vec::new();
    for block in blocks.iter().filter(|block| CERTIFICATE_LABELS.contains(&block.label)) {
        let bytes = block.bytes()?;
        let der = SliceReader::new(&bytes)?.tlv_bytes()?;
        let certificate = Certificate::parse(der)?;
        if rejects_tls(&bytes[der.len()..])? {
            tracing::warn!(subject = ?certificate.subject(), "a certificate is marked as rejected for TLS or as trusted only for other purposes, so it gives no trust");
        } else {
            trusted.push(certificate.clone());
        }
        chain.push(certificate);
    }
    let keys = match key_password.map(|password| only_key(&blocks, password)).transpose()?.flatten() {
        Some(_) if chain.is_empty() => return Err(key_without_certificate()),
        Some(key) => vec![KeyEntry { key, chain }],
        None => Vec::new(),
    };
    Ok(KeyStore { keys, trusted })
}

/// `marks` follow the certificate in OpenSSL's TRUSTED CERTIFICATE. They may list trusted and rejected purposes.
fn rejects_tls(marks: &[u8]) -> der::Result<bool> {
    const TRUSTED: Tag = Tag::Sequence;
    const REJECTED: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(0) };
    if marks.is_empty() {
        return Ok(false);
    }
    let fields = Vec::<AnyRef<'_>>::from_der(marks)?;
    let has_tls = |tag: Tag| fields.iter().find(|field| field.tag() == tag).map(lists_tls).transpose();
    Ok(has_tls(TRUSTED)? == Some(false) || has_tls(REJECTED)? == Some(true))
}

fn lists_tls(list: &AnyRef<'_>) -> der::Result<bool> {
    let purposes: Vec<ObjectIdentifier> = AnyRef::new(Tag::Sequence, list.value())?.decode_as()?;
    Ok(purposes.iter().any(|it| [ANY_EXTENDED_KEY_USAGE, ID_KP_CLIENT_AUTH, ID_KP_SERVER_AUTH].contains(it)))
}

pub(super) fn revocation_lists(text: &str) -> Result<Vec<Vec<u8>>, TlsError> {
    let blocks = blocks(text).map_err(|_| damaged_list())?;
    let lists: Vec<_> =
        blocks.iter().filter(|block| block.label == "X509 CRL").map(Block::bytes).collect::<Result<_, _>>()?;
    if lists.is_empty() { Err(damaged_list()) } else { Ok(lists) }
}

pub fn private_key_from_pem(text: &str, password: Option<&str>) -> Result<PrivateKeyDer<'static>, TlsError> {
    only_key(&blocks(text)?, password.unwrap_or(""))?
        .ok_or_else(|| TlsError::new("it has no private key; give a PEM text with BEGIN PRIVATE KEY"))
}

fn only_key(blocks: &[Block<'_>], password: &str) -> Result<Option<PrivateKeyDer<'static>>, TlsError> {
    let mut keys = blocks.iter().filter(|block| block.label.ends_with("PRIVATE KEY"));
    let Some(block) = keys.next() else { return Ok(None) };
    if keys.next().is_some() {
        return Err(TlsError::new("it has several private keys; keep only one"));
    }
    let has_old_encryption = block.base64.contains("Proc-Type:");
    Ok(Some(match block.label {
        "PRIVATE KEY" => PrivateKeyDer::Pkcs8(block.bytes()?.into()),
        "ENCRYPTED PRIVATE KEY" => ciphers::decrypt_key(&block.bytes()?, password)?,
        "RSA PRIVATE KEY" if !has_old_encryption => PrivateKeyDer::Pkcs1(block.bytes()?.into()),
        "EC PRIVATE KEY" if !has_old_encryption => PrivateKeyDer::Sec1(block.bytes()?.into()),
        _ => return Err(TlsError::new("the private key is not PKCS #8; convert it with `openssl pkcs8 -topk8`")),
    }))
}

fn blocks(text: &str) -> Result<Vec<Block<'_>>, TlsError> {
    let mut blocks = Vec::new();
    for begun in text.split("-----BEGIN").skip(1) {
        let parts = begun.split_once("-----END").and_then(|(block, _)| block.split_once(DASHES));
        let (label, base64) = parts.ok_or_else(|| TlsError::new("a PEM block has no END line; copy all of it"))?;
        blocks.push(Block { label: label.trim(), base64 });
    }
    if blocks.is_empty() {
        return Err(TlsError::new("it is not JKS, PKCS12, or PEM in ASCII or UTF-8; give one of these formats"));
    }
    Ok(blocks)
}

impl Block<'_> {
    fn bytes(&self) -> Result<Vec<u8>, TlsError> {
        // The error of the decoder would show a character of a key.
        STANDARD
            .decode(self.base64.split_whitespace().collect::<String>())
            .map_err(|_| TlsError::new("a PEM block is not valid Base64; copy it again"))
    }
}
