//! RSA keys that are only for PSS. They sign as other RSA keys do, but TLS has other numbers for their signatures
//! (RFC 8446, section 4.2.3). rustls passes these numbers on only in TLS 1.3.

use super::signatures::pss_hash;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{self, KeyPair, RsaKeyPair, RsaParameters, RsaSignatureEncoding, UnparsedPublicKey};
use der::Decode;
use der::asn1::{AnyRef, ObjectIdentifier};
use der::oid::db::rfc5912::{ID_RSASSA_PSS, ID_SHA_256, ID_SHA_384, ID_SHA_512};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{Signer, SigningKey};
use rustls::{DigitallySignedStruct, Error, SignatureAlgorithm, SignatureScheme};
use std::sync::Arc;
use x509_cert::spki::SubjectPublicKeyInfoOwned as PublicKey;

#[derive(Debug)]
struct Scheme {
    number: u16,
    hash: ObjectIdentifier,
    signing: &'static RsaSignatureEncoding,
    verifying: &'static RsaParameters,
}

static SCHEMES: [Scheme; 3] = [
    Scheme {
        number: 0x0809,
        hash: ID_SHA_256,
        signing: &signature::RSA_PSS_SHA256,
        verifying: &signature::RSA_PSS_2048_8192_SHA256,
    },
    Scheme {
        number: 0x080a,
        hash: ID_SHA_384,
        signing: &signature::RSA_PSS_SHA384,
        verifying: &signature::RSA_PSS_2048_8192_SHA384,
    },
    Scheme {
        number: 0x080b,
        hash: ID_SHA_512,
        signing: &signature::RSA_PSS_SHA512,
        verifying: &signature::RSA_PSS_2048_8192_SHA512,
    },
];

pub(crate) fn schemes() -> impl Iterator<Item = SignatureScheme> {
    SCHEMES.iter().map(|scheme| scheme.number.into())
}

/// None for a key of another kind. A key may be bound to one hash.
fn schemes_of(key: &PublicKey) -> impl Iterator<Item = &'static Scheme> {
    let algorithm = &key.algorithm;
    SCHEMES.iter().filter(move |scheme| {
        algorithm.oid == ID_RSASSA_PSS && (algorithm.parameters.is_none() || pss_hash(algorithm) == Some(scheme.hash))
    })
}

pub(crate) fn has_signed(key: &PublicKey, message: &[u8], signed: &DigitallySignedStruct) -> bool {
    schemes_of(key).filter(|scheme| scheme.number == u16::from(signed.scheme)).any(|scheme| {
        UnparsedPublicKey::new(scheme.verifying, key.subject_public_key.raw_bytes())
            .verify(message, signed.signature())
            .is_ok()
    })
}

/// `None` unless the public key is only for PSS, and belongs to the private key.
pub(crate) fn load(private: &PrivateKeyDer<'_>, public: &PublicKey) -> Option<Arc<dyn SigningKey>> {
    schemes_of(public).next()?;
    let fields = Vec::<AnyRef<'_>>::from_der(private.secret_der()).ok()?;
    let [_version, _algorithm, pkcs1, ..] = fields.as_slice() else { return None };
    let pair = RsaKeyPair::from_der(pkcs1.value()).ok();
    let pair = Arc::new(pair.filter(|pair| pair.public_key().as_ref() == public.subject_public_key.raw_bytes())?);
    Some(Arc::new(PssKey(schemes_of(public).map(|scheme| PssSigner { pair: pair.clone(), scheme }).collect())))
}

#[derive(Debug)]
struct PssKey(Vec<PssSigner>);

#[derive(Clone, Debug)]
struct PssSigner {
    pair: Arc<RsaKeyPair>,
    scheme: &'static Scheme,
}

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        Some(Box::new(self.0.iter().find(|signer| offered.contains(&signer.scheme()))?.clone()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let mut signature = vec![0; self.pair.public_modulus_len()];
        self.pair
            .sign(self.scheme.signing, &SystemRandom::new(), message, &mut signature)
            .map_err(|_| Error::General("signing with RSA-PSS has failed".into()))?;
        Ok(signature)
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme.number.into()
    }
}
