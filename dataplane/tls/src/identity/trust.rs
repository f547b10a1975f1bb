//! Searches a valid path from a peer's certificate to the trust store. AWS-LC alone would try only the first issuer
//! with the right name, but an authority that was renewed or cross-signed has several certificates.

use super::certificate::Certificate;
use super::path_rules::{Link, check_path};
use super::purpose::Purpose;
use super::revocation::{RevocationFile, RevocationLists};
use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::sync::Arc;

/// Certificates of a path, without the one in the trust store. The JDK has the same limit.
const PATH_LEN_MAX: usize = 10;
/// Issuers that the search tries for one peer.
const ATTEMPTS_MAX: usize = 100;
/// Signatures that the search checks for one peer, over all paths.
const SIGNATURES_MAX: usize = 100;

#[derive(Debug)]
pub(super) struct Trust {
    anchors: Vec<Link>,
    revocation: Option<Arc<RevocationFile>>,
}

impl Trust {
    pub(super) fn new(certificates: Vec<Certificate>, revocation: Option<Arc<RevocationFile>>) -> Trust {
        Trust { anchors: certificates.into_iter().filter_map(Link::new).collect(), revocation }
    }

    /// Returns the peer's certificate if it is trusted.
    pub(super) fn check(
        &self,
        peer: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        purpose: Purpose<'_>,
        now: UnixTime,
    ) -> Result<Certificate, CertificateError> {
        let parse = |der: &CertificateDer<'_>| Link::new(Certificate::parse(der).ok()?);
        let peer = parse(peer).ok_or(CertificateError::BadEncoding)?;
        peer.fields.check_dates(now)?;
        peer.check_key()?;
        let lists = self.revocation.as_deref().map(RevocationFile::newest);
        if self.anchors.contains(&peer) {
            lists.map_or(Ok(()), |lists| lists.check_anchor(&peer, &self.anchors))?;
            return Ok(peer.fields);
        }
        let sent: Vec<Link> = sent.iter().filter_map(parse).collect();
        let mut search = Search {
            trusted: &self.anchors,
            lists: lists.as_deref(),
            sent: &sent,
            purpose,
            now,
            attempts: 0,
            signatures: 0,
            fault: None,
            obstacle: None,
        };
        if !search.completes(&[&peer]) {
            return Err(search.fault.or(search.obstacle).unwrap_or(CertificateError::UnknownIssuer));
        }
        purpose.check(&peer.fields)?;
        Ok(peer.fields)
    }
}

struct Search<'a> {
    trusted: &'a [Link],
    lists: Option<&'a RevocationLists>,
    sent: &'a [Link],
    purpose: Purpose<'a>,
    now: UnixTime,
    attempts: usize,
    signatures: usize,
    /// Why the first path that reaches the trust store is not valid.
    fault: Option<CertificateError>,
    /// Why the search could not try an issuer.
    obstacle: Option<CertificateError>,
}

impl Search<'_> {
    /// Whether a valid path begins with these certificates.
    fn completes(&mut self, path: &[&Link]) -> bool {
        for anchor in self.trusted {
            if self.continues(path, anchor) && self.is_signed(path, anchor) {
                let Err(fault) = self.check(path, anchor) else { return true };
                self.fault.get_or_insert(fault);
            }
        }
        self.sent.iter().any(|issuer| self.continues(path, issuer) && self.completes(&[path, &[issuer]].concat()))
    }

    fn check(&self, path: &[&Link], anchor: &Link) -> Result<(), CertificateError> {
        check_path(path, anchor, self.purpose, self.now)?;
        let Some(lists) = self.lists else { return Ok(()) };
        lists.check_anchor(anchor, self.trusted)?;
        lists.check_path(path, anchor, self.now)
    }

    /// Whether the last certificate of the path names this issuer.
    fn continues(&mut self, path: &[&Link], issuer: &Link) -> bool {
        let last = path.last().expect("a path begins with the peer");
        if !last.native.names_as_issuer(&issuer.native) || path.contains(&issuer) {
            return false;
        }
        self.attempts += 1;
        if self.attempts > ATTEMPTS_MAX || path.len() > PATH_LEN_MAX {
            self.obstacle.get_or_insert_with(|| {
                path[0].fields.refusal(format_args!(
                    "has a chain of more than {PATH_LEN_MAX} certificates, or more than {ATTEMPTS_MAX} possible \
                     issuers; shorten the chain"
                ))
            });
            return false;
        }
        true
    }

    /// Goes from the anchor downwards, so that a stranger cannot make the node compute with costly keys of its choice.
    fn is_signed(&mut self, path: &[&Link], anchor: &Link) -> bool {
        let downwards = || path.iter().rev().copied();
        [anchor].into_iter().chain(downwards()).zip(downwards()).all(|(issuer, link)| self.has_signed(issuer, link))
    }

    fn has_signed(&mut self, issuer: &Link, link: &Link) -> bool {
        self.signatures += 1;
        if self.signatures > SIGNATURES_MAX {
            self.obstacle.get_or_insert_with(|| {
                link.fields.refusal(format_args!(
                    "is beyond the limit of {SIGNATURES_MAX} signature checks; shorten the chain"
                ))
            });
            return false;
        }
        if let Err(obstacle) = link.check_signature_algorithm().and_then(|()| issuer.check_key()) {
            self.obstacle.get_or_insert(obstacle);
            return false;
        }
        link.native.is_signed_by(&issuer.native)
    }
}
