//! The differential driver. For each advertised API and version it sends the same requests to both brokers: one that
//! succeeds, some that fail, and malformed ones. It compares the decoded responses field by field, except for a
//! printed list of fields.
//!
//! A script is a function for one API. It sends its requests through a `Script`, which notes each response under a
//! label. The first request must succeed, and malformed bodies are made from it.

pub(crate) mod encoder;
mod malformed;
pub mod mask;
pub(crate) mod scenarios;
mod script;
pub mod scripts;
pub(crate) mod secured;
pub(crate) mod tier;

use crate::Result;
use crate::raw::RawConnection;
use base::SortedMap;
use perf::client::{Connection, api_versions_request};
pub(crate) use script::Script;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::Duration;
use wire::{ApiKey, ErrorCode, VersionRange};

/// Marks a response for which a broker may close the connection instead.
pub const MAY_CLOSE: &str = "may close";
const PATIENCE: Duration = Duration::from_secs(30);

/// The settings of the nodes that most cases use.
pub fn broker_settings() -> SortedMap<String, String> {
    let settings = [
        ("share.coordinator.state.topic.num.partitions", "8"),
        // Cases wait for the cleaner, and for the end of acquisition locks.
        ("log.cleaner.backoff.ms", "100"),
        ("group.share.min.record.lock.duration.ms", "1000"),
    ];
    settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

/// Runs the script of one API in one version, and masks the result.
pub fn run(api: ApiKey, version: i16, address: SocketAddr, prefix: &str, served: &[ApiKey]) -> Result<Value> {
    let (script, edit) = scripts::find(api).ok_or_else(|| format!("{api} is advertised and has no script"))?;
    let mut raw = RawConnection::new(address);
    crate::transactional::wait_for_coordinators(&mut raw)?;
    let mut run = Script::new(version, &mut raw, prefix, served);
    script(&mut run)?;
    scripts::add_transactions(api, &mut run)?;
    let (sampled, body) = run.sample().ok_or_else(|| format!("the script of {api} sends nothing"))?;
    assert_eq!(sampled, api, "a script begins with a request of its API");
    for malformed in malformed::bodies(&body, prefix) {
        run.raw.reconnect();
        let mut answer = run.raw.exchange(api, version, &malformed.body)?;
        if let (Some((_, Some(edit))), true) = (scripts::find(api), answer.is_object()) {
            edit(&run, &mut answer);
        }
        let answer = if malformed.may_close { json!({ MAY_CLOSE: answer }) } else { answer };
        run.note(&format!("malformed: {}", malformed.label), answer);
    }
    if let Some(edit) = edit {
        run.edit_answers(edit);
    }
    let mut value = Value::Object(run.into_answers());
    mask::apply(&mut value);
    Ok(value)
}

/// Runs a script that names the version of each request itself, and masks the result.
pub(crate) fn transcript(
    address: SocketAddr,
    prefix: &str,
    script: impl FnOnce(&mut Script<'_>) -> Result<()>,
) -> Result<Value> {
    let mut raw = RawConnection::new(address);
    let mut run = Script::new(0, &mut raw, prefix, &[]);
    script(&mut run)?;
    let mut value = Value::Object(run.into_answers());
    mask::apply(&mut value);
    Ok(value)
}

/// Asks a broker for its APIs and versions.
pub fn advertised_apis(address: SocketAddr) -> Result<SortedMap<ApiKey, VersionRange>> {
    let mut connection = Connection::open(address, PATIENCE)?;
    let answer = connection.call(3, &api_versions_request())?;
    if answer.error_code != ErrorCode::None.code() {
        return Err(format!("ApiVersions answers error {}", answer.error_code).into());
    }
    let entries = answer.api_keys.iter().map(|entry| {
        let api = ApiKey::from_code(entry.api_key).ok_or_else(|| format!("unknown API key {}", entry.api_key))?;
        if entry.min_version > entry.max_version {
            return Err(format!("{api} is advertised from {} to {}", entry.min_version, entry.max_version));
        }
        Ok((api, VersionRange { min: entry.min_version, max: entry.max_version }))
    });
    let found: std::result::Result<SortedMap<_, _>, String> = entries.collect();
    Ok(found?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_served_api_has_a_script() {
        let without: Vec<ApiKey> = session::route::served().filter(|api| scripts::find(*api).is_none()).collect();
        assert_eq!(without, []);
    }

    /// An API without a script must fail the run. No request is sent for it.
    #[test]
    fn an_advertised_api_without_a_script_fails() {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let without: Vec<ApiKey> = ApiKey::ALL.iter().copied().filter(|api| scripts::find(*api).is_none()).collect();
        assert!(!without.is_empty(), "the APIs of the controller listener have none");
        for api in without {
            let fault = run(api, 0, address, "p-", &[]).expect_err("there is no script");
            assert!(fault.to_string().contains("has no script"), "{fault}");
        }
    }
}
