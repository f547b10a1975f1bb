//! Decides whether a path has a revoked certificate, by the lists in `ssl.crl.location`
//! (dataplane/TLS.md#revocation).

use super::path_rules::Link;
use super::revocation_list::RevocationList;
use crate::error::TlsError;
use crate::stores::file_version::FileVersion;
use crate::stores::{self, CRL_LOCATION};
use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use settings::SecurityProperties;
use std::sync::{Arc, Mutex};

const REVOKED: &str = "is revoked; its owner needs a new one";

/// Follows its file on its own. So a key store that cannot be read does not hold a revocation back, and a command that
/// runs for months gets new lists too.
#[derive(Debug)]
pub(crate) struct RevocationFile {
    path: String,
    reading: Mutex<Reading>,
}

#[derive(Debug)]
struct Reading {
    /// Of the last attempt, also if it has failed.
    version: Option<FileVersion>,
    /// Of the last attempt that has succeeded.
    lists: Arc<RevocationLists>,
}

impl RevocationFile {
    /// Reads the file. `None` if the settings name none.
    pub(crate) fn open(properties: &SecurityProperties) -> Result<Option<Arc<RevocationFile>>, TlsError> {
        let Some(path) = stores::given(properties, CRL_LOCATION) else { return Ok(None) };
        let version = FileVersion::of(path);
        let reading = Mutex::new(Reading { version, lists: RevocationLists::read(path)? });
        Ok(Some(Arc::new(RevocationFile { path: path.to_owned(), reading })))
    }

    /// Reads the file again if it has changed. After a failure, which is logged once, the earlier lists stay.
    pub(crate) fn newest(&self) -> Arc<RevocationLists> {
        let mut reading = self.reading.lock().expect("reading a file does not panic");
        let version = FileVersion::of(&self.path);
        if version != reading.version {
            reading.version = version;
            match RevocationLists::read(&self.path) {
                Ok(lists) => {
                    reading.lists = lists;
                    tracing::info!(path = self.path, "read the revocation lists again");
                }
                Err(error) => tracing::warn!(%error, "cannot use the new revocation lists, so the old ones stay"),
            }
        }
        Arc::clone(&reading.lists)
    }
}

#[derive(Debug)]
pub(crate) struct RevocationLists(Vec<RevocationList>);

impl RevocationLists {
    fn read(path: &str) -> Result<Arc<RevocationLists>, TlsError> {
        let parse = |all: Vec<Vec<u8>>| all.iter().map(|der| RevocationList::parse(der)).collect();
        let lists = stores::revocation_lists(path).and_then(parse);
        Ok(Arc::new(RevocationLists(lists.map_err(|error| error.within(format_args!("{CRL_LOCATION} {path:?}")))?)))
    }

    /// The issuer and the nextUpdate of each list that has one, in seconds since 1970.
    pub(crate) fn expiries(&self) -> impl Iterator<Item = (&str, u64)> {
        self.0.iter().filter_map(|list| Some((list.issuer(), list.expires_at()?)))
    }

    pub(crate) fn date_warnings(&self, now: UnixTime) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(move |list| {
            let time = list.expired_at(now)?;
            Some(format!("the revocation list of {:?} has expired at {time}; renew it", list.issuer()))
        })
    }

    /// Each certificate of a valid path needs a current list from its issuer that does not have it.
    pub(super) fn check_path(&self, path: &[&Link], anchor: &Link, now: UnixTime) -> Result<(), CertificateError> {
        let issuers = path[1..].iter().copied().chain([anchor]);
        path.iter().zip(issuers).try_for_each(|(link, issuer)| self.check(link, issuer, now))
    }

    /// A certificate in the trust store needs no list. But its issuer may be there too, and may have revoked it.
    pub(super) fn check_anchor(&self, anchor: &Link, trusted: &[Link]) -> Result<(), CertificateError> {
        let mut naming = self.0.iter().filter(|list| list.revokes(anchor));
        let is_revoked = naming.any(|list| {
            trusted.iter().any(|issuer| list.is_from(issuer) && anchor.native.is_signed_by(&issuer.native))
        });
        anchor.fields.demand(!is_revoked, REVOKED)
    }

    fn check(&self, link: &Link, issuer: &Link, now: UnixTime) -> Result<(), CertificateError> {
        let mut lists: Vec<_> = self.0.iter().filter(|list| list.is_from(issuer)).collect();
        link.fields.demand(!lists.iter().any(|list| list.revokes(link)), REVOKED)?;
        lists.retain(|list| list.covers(&link.fields));
        if lists.iter().any(|list| list.expired_at(now).is_none()) {
            return Ok(());
        }
        Err(link.fields.refusal(match lists.first().and_then(|list| list.expired_at(now)) {
            Some(time) => {
                format!(
                    "cannot be checked: its revocation list has expired at {time}; renew the list in {CRL_LOCATION}"
                )
            }
            None => format!(
                "cannot be checked: its issuer {:?} has signed no revocation list for it; add one to {CRL_LOCATION}",
                issuer.fields.subject()
            ),
        }))
    }
}
