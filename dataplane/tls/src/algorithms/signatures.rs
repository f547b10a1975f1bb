//! The algorithms with which an authority may sign a certificate.

use der::asn1::{Any, ObjectIdentifier};
use der::oid::db::{fips204, rfc5912, rfc8410};
use der::{Decode, Tag, TagNumber, Tagged};
use x509_cert::spki::AlgorithmIdentifierOwned as Algorithm;

const SIGNATURES: [ObjectIdentifier; 10] = [
    rfc5912::SHA_256_WITH_RSA_ENCRYPTION,
    rfc5912::SHA_384_WITH_RSA_ENCRYPTION,
    rfc5912::SHA_512_WITH_RSA_ENCRYPTION,
    rfc5912::ECDSA_WITH_SHA_256,
    rfc5912::ECDSA_WITH_SHA_384,
    rfc5912::ECDSA_WITH_SHA_512,
    rfc8410::ID_ED_25519,
    fips204::ID_ML_DSA_44,
    fips204::ID_ML_DSA_65,
    fips204::ID_ML_DSA_87,
];
const PSS_HASHES: [ObjectIdentifier; 3] = [rfc5912::ID_SHA_256, rfc5912::ID_SHA_384, rfc5912::ID_SHA_512];

pub(crate) fn is_strong(algorithm: &Algorithm) -> bool {
    match algorithm.oid == rfc5912::ID_RSASSA_PSS {
        true => pss_hash(algorithm).is_some_and(|hash| PSS_HASHES.contains(&hash)),
        false => SIGNATURES.contains(&algorithm.oid),
    }
}

/// The hash that the parameters of RSA-PSS name (RFC 4055, section 3.1). `None` for the default, which is SHA-1.
pub(super) fn pss_hash(algorithm: &Algorithm) -> Option<ObjectIdentifier> {
    let fields: Vec<Any> = algorithm.parameters.as_ref()?.decode_as().ok()?;
    let hash =
        fields.first().filter(|it| it.tag() == Tag::ContextSpecific { constructed: true, number: TagNumber(0) })?;
    Some(Algorithm::from_der(hash.value()).ok()?.oid)
}
