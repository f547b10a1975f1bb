//! Decodes the requests that the data plane forwards.

use crate::dataplane::link_end::Caller;
use crate::network::frames::decode_body;
use crate::security::sender::Sender;
use link::ForwardedRequest;
use wire::{ApiKey, Decoder, RequestKind};

pub(crate) struct ClientRequest {
    pub caller: Caller,
    pub sender: Sender,
    pub body: RequestKind,
}

/// Fails if the bytes are not a request in a version that Pollux supports.
pub(crate) fn decode(forwarded: &ForwardedRequest) -> Result<ClientRequest, String> {
    let version = forwarded.api_version;
    let api = ApiKey::from_code(forwarded.api_key).ok_or_else(|| format!("unknown API key {}", forwarded.api_key))?;
    if !api.stable_versions().contains(version) {
        return Err(format!("{api} has no version {version}"));
    }
    Ok(ClientRequest {
        caller: Caller { id: forwarded.id, api, version, correlation_id: forwarded.correlation_id },
        sender: Sender::of(forwarded)?,
        body: decode_body(api, version, &mut Decoder::shared(&forwarded.body))?,
    })
}
