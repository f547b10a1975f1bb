//! The options of Java's `Krb5LoginModule`.

use super::library;
use crate::SaslError;
use crate::jaas::{Jaas, KERBEROS_MODULE};
use gssapi_sys::Keytab;
use std::fs::File;

pub(super) const KEYTAB_OPTIONS: &str = "useKeyTab=true keyTab=\"FILE\" principal=\"NAME\"";
/// The keytab of `useKeyTab=true` without `keyTab`.
const DEFAULT_KEYTAB: &str = "/etc/krb5.keytab";

/// A cache that `kinit` has filled. The defaults are those of the user.
#[derive(Debug, Default)]
pub(super) struct TicketCache {
    pub name: Option<String>,
    pub principal: Option<String>,
}

pub(super) fn option<'a>(jaas: &'a Jaas, name: &str) -> Option<&'a str> {
    jaas.option(&[KERBEROS_MODULE], name).filter(|value| !value.is_empty())
}

fn is_on(jaas: &Jaas, name: &str) -> bool {
    option(jaas, name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

pub(super) fn ticket_cache(jaas: &Jaas) -> Option<TicketCache> {
    is_on(jaas, "useTicketCache").then(|| TicketCache {
        name: option(jaas, "ticketCache").map(str::to_owned),
        principal: option(jaas, "principal").map(str::to_owned),
    })
}

pub(crate) fn keytab(jaas: &Jaas) -> Option<Keytab> {
    let name = option(jaas, "keyTab").unwrap_or(DEFAULT_KEYTAB);
    let path = ["file:", "FILE:", "WRFILE:"].iter().find_map(|kind| name.strip_prefix(kind)).unwrap_or(name);
    let principal = option(jaas, "principal").map(str::to_owned);
    is_on(jaas, "useKeyTab").then(|| Keytab { path: path.to_owned(), principal })
}

/// Fails if the library, the file or the principal is missing. Only a KDC could tell whether the keys are current.
pub(super) fn check_keytab(keytab: &Keytab) -> Result<(), SaslError> {
    let library = library()?;
    let path = &keytab.path;
    File::open(path).map_err(|error| SaslError::new(format!("cannot read the keytab {path}: {error}")))?;
    library.server_credentials(keytab).map(drop).map_err(|error| {
        let principal = keytab.principal.as_deref().unwrap_or("any principal");
        SaslError::new(format!(
            "cannot find a key of {principal} in the keytab {path} ({error}); list its principals with `klist -k`"
        ))
    })
}
