//! Decides whether one path is valid. AWS-LC applies RFC 5280, and this file adds where the JDK differs from it
//! (dataplane/TLS.md#certificates).

use super::certificate::Certificate;
use super::host_names::{allows_common_name, allows_host};
use super::purpose::Purpose;
use super::web_rules;
use crate::algorithms::signatures::is_strong;
use der::oid::AssociatedOid;
use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use x509_cert::ext::pkix::{
    BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints, PolicyConstraints, SubjectAltName,
};
use x509_sys::{PathFault, PathRule, PublicKeyKind, X509, validate_path};

/// A certificate in the forms of both libraries.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) fields: Certificate,
    pub(super) native: X509,
}

impl PartialEq for Link {
    fn eq(&self, other: &Link) -> bool {
        self.fields.der() == other.fields.der()
    }
}

impl Link {
    pub(super) fn new(fields: Certificate) -> Option<Link> {
        Some(Link { native: X509::parse(fields.der())?, fields })
    }

    /// Other kinds of keys have a fixed size, or no signature algorithm that is accepted.
    pub(super) fn check_key(&self) -> Result<(), CertificateError> {
        use PublicKeyKind::{EllipticCurve, Other, Rsa};
        self.fields.demand(
            matches!(self.native.key_kind(), Some(Rsa { bits: 2048..=8192 } | EllipticCurve { bits: 256.. } | Other)),
            "has a key that is not supported; use RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519",
        )
    }

    pub(super) fn check_signature_algorithm(&self) -> Result<(), CertificateError> {
        self.fields.demand(
            is_strong(self.fields.signature_algorithm()),
            "has a weak or unknown signature algorithm; sign it with RSA or ECDSA and SHA-256 or better, or with Ed25519",
        )
    }

    fn is_self_issued(&self) -> bool {
        self.native.names_as_issuer(&self.native)
    }
}

/// `path` begins with the peer. Each of its certificates is signed by the next one, and the last one by the anchor.
pub(super) fn check_path(
    path: &[&Link],
    anchor: &Link,
    purpose: Purpose<'_>,
    now: UnixTime,
) -> Result<(), CertificateError> {
    // Otherwise a client whose own certificate is trusted could issue any name.
    anchor.fields.demand(anchor.fields.is_authority(), NO_AUTHORITY)?;
    for depth in 1..path.len() {
        check_intermediate(&path[depth].fields, &path[..depth], now)?;
    }
    if !allows_common_name(&anchor.fields, &path[0].fields) {
        // rustls refuses a wrong purpose too, which needs another cure.
        purpose.check(&path[0].fields)?;
        // The JDK skips an anchor's constraints, and clusters rely on that for clients such as `CN=alice`.
        let is_exempt = web_rules::accept(path.iter().map(|link| &link.fields), &anchor.fields, purpose, now);
        path[0].fields.demand(is_exempt, COMMON_NAME_OUTSIDE)?;
    }
    let issuers = || path[1..].iter().copied().chain([anchor]);
    // A wildcard or a common name may match a host for which the authority must not speak.
    let is_allowed = purpose.host().is_none_or(|host| issuers().all(|issuer| allows_host(&issuer.fields, host)));
    path[0]
        .fields
        .demand(is_allowed, "is shown by a host outside of its authority's name constraints; use another authority")?;

    let intermediates: Vec<&X509> = path[1..].iter().map(|link| &link.native).collect();
    let Err(fault) = validate_path(&path[0].native, &intermediates, &anchor.native) else { return Ok(()) };
    // AWS-LC cannot link some hand-made certificates, such as one that has the subject of its authority.
    if fault.rule == PathRule::Linking && is_plain(path[0]) && issuers().all(is_plain) {
        return Ok(());
    }
    Err(refusal(&path.get(fault.depth).unwrap_or(&anchor).fields, fault))
}

const COMMON_NAME_OUTSIDE: &str =
    "has a common name outside of its authority's name constraints; give it a permitted name";
const NO_AUTHORITY: &str =
    "has signed another one, but is no authority; it needs CA:TRUE, and keyCertSign if it has a keyUsage";

fn check_intermediate(issuer: &Certificate, below: &[&Link], now: UnixTime) -> Result<(), CertificateError> {
    issuer.demand(issuer.is_authority() && !issuer.is_version_1(), NO_AUTHORITY)?;
    if let Some(fault) = issuer.date_fault(now) {
        return Err(issuer.refusal(fault));
    }
    // A certificate with which an authority changes its own key does not count.
    let authorities = || below[1..].iter().filter(|link| !link.is_self_issued());
    let limit = issuer.extension::<BasicConstraints>()?.and_then(|constraints| constraints.path_len_constraint);
    issuer.demand(
        limit.is_none_or(|limit| authorities().count() <= usize::from(limit)),
        "has more authorities below it than its pathlen allows; use a higher authority",
    )?;
    below[..1]
        .iter()
        .chain(authorities())
        .try_for_each(|link| link.fields.demand(allows_common_name(issuer, &link.fields), COMMON_NAME_OUTSIDE))
}

/// Whether the certificate has no constraint and no critical extension that only AWS-LC would apply.
fn is_plain(link: &Link) -> bool {
    const CHECKED: [der::oid::ObjectIdentifier; 4] =
        [BasicConstraints::OID, KeyUsage::OID, ExtendedKeyUsage::OID, SubjectAltName::OID];
    link.fields.alternative_names().is_some()
        && link.fields.extensions().all(|extension| match extension.critical {
            true => CHECKED.contains(&extension.extn_id),
            false => ![NameConstraints::OID, PolicyConstraints::OID].contains(&extension.extn_id),
        })
}

fn refusal(certificate: &Certificate, PathFault { rule, text, .. }: PathFault) -> CertificateError {
    match rule {
        PathRule::NameConstraints => {
            certificate.refusal("has a name outside of its authority's name constraints; give it only permitted names")
        }
        PathRule::Policies => certificate.refusal("lacks a policy that an authority requires; add it to certificatePolicies"),
        PathRule::CriticalExtensions => {
            certificate.refusal("has a critical extension that is not supported; issue it again without that mark")
        }
        PathRule::Linking => certificate.refusal(format_args!(
            "cannot be checked against the constraints of its chain ({text}); issue it again with a subject of its own, \
             valid extensions, and authorityKeyIdentifier=keyid"
        )),
        PathRule::Other => certificate.refusal(format_args!("is refused ({text}); issue it again")),
    }
}
