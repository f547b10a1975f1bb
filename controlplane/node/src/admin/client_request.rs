//! Decodes the requests that the data plane forwards.

use crate::dataplane::link_end::Caller;
use link::ForwardedRequest;
use wire::{ApiKey, Decoder, RequestKind};

/// Fails if the bytes are not a request in a version that Pollux supports.
pub(crate) fn decode(forwarded: &ForwardedRequest) -> Result<(Caller, RequestKind), String> {
    let version = forwarded.api_version;
    let api = ApiKey::from_code(forwarded.api_key).ok_or_else(|| format!("unknown API key {}", forwarded.api_key))?;
    if !api.stable_versions().contains(version) {
        return Err(format!("{api} has no version {version}"));
    }
    let mut decoder = Decoder::shared(&forwarded.body);
    let request = RequestKind::decode(api, version, &mut decoder).map_err(|error| format!("{api}: {error}"))?;
    Ok((Caller { id: forwarded.id, api, version, correlation_id: forwarded.correlation_id }, request))
}
