//! A request as a client sent it: its header is read, its body is not.

pub(crate) mod entry_queue;
pub(crate) mod errors;
pub(crate) mod helper_tasks;
mod log_dirs_query;
pub(crate) mod partition_request;
mod pending_request;
pub(crate) mod pending_requests;
pub(crate) mod producers_query;
pub(crate) mod questions;
pub(crate) mod response;

use crate::connection::end_reason::EndReason;
use crate::route;
use arena::BufferRef;
use base::ListenerId;
use link::WHOLE_REQUEST_BYTES_MAX;
use wire::{ApiKey, Decoder, RequestHeaderView, TextView};

/// From this version on, a Produce request names topics by id (KIP-516).
pub const PRODUCE_TOPIC_IDS_SINCE: i16 = 13;

/// What a response needs to know of its request: it decides the header and the encoding of the response, and which
/// addresses of brokers the response has.
#[derive(Clone, Copy, Debug)]
pub struct RequestInfo {
    pub listener: ListenerId,
    pub api: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
    /// The client has exceeded a quota, and has to pause for so long.
    pub throttle_ms: u32,
    /// For how many requests a sampled Produce stands. 0 for all other requests.
    pub sample_weight: u16,
}

impl RequestInfo {
    pub fn new(listener: ListenerId, api: ApiKey, version: i16, correlation_id: i32) -> RequestInfo {
        RequestInfo { listener, api, version, correlation_id, throttle_ms: 0, sample_weight: 0 }
    }

    pub fn is_sampled(&self) -> bool {
        self.sample_weight > 0
    }
}

#[derive(Clone, Debug)]
pub struct Request {
    pub info: RequestInfo,
    /// Header and body.
    pub frame: BufferRef,
    /// The position of the body in the frame.
    body: usize,
}

impl Request {
    /// Reads the header. Fails if this node does not serve the API in this version, unless the request is an
    /// ApiVersions, which is answered in every version.
    #[inline]
    pub fn parse(listener: ListenerId, frame: BufferRef) -> Result<Request, EndReason> {
        let mut decoder = Decoder::new(&frame);
        let info = match RequestHeaderView::decode(&mut decoder) {
            Ok(RequestHeaderView { api, version, correlation_id, .. }) => {
                RequestInfo::new(listener, api, version, correlation_id)
            }
            Err(error) => {
                unknown_api_versions(listener, &frame).ok_or(EndReason::MalformedRequest(error.to_string()))?
            }
        };
        if info.api != ApiKey::ApiVersions && !route::supports(info.api, info.version) {
            return Err(EndReason::UnsupportedVersion { api: info.api, version: info.version });
        }
        let body = decoder.position();
        Ok(Request { info, frame, body })
    }

    /// A decoder at the body. Its positions are those in the frame.
    pub fn body(&self) -> Decoder<'_> {
        let mut decoder = Decoder::new(&self.frame);
        decoder.take(self.body).expect("the frame begins with its header");
        decoder
    }

    /// Whether the request goes to the control plane in parts, when the control plane asks for it.
    pub fn is_large_forward(&self) -> bool {
        self.frame.len() > WHOLE_REQUEST_BYTES_MAX && route::may_go_up(self.info.api)
    }
}

/// The client id of a request whose header was read before, and a decoder at the body.
pub fn open_frame(frame: &[u8]) -> (Option<TextView<'_>>, Decoder<'_>) {
    let mut decoder = Decoder::new(frame);
    let header = RequestHeaderView::decode(&mut decoder).expect("the header was read before");
    (header.client_id, decoder)
}

/// The header of an unknown version of ApiVersions may be longer than we know. Its first eight bytes suffice for the
/// response.
fn unknown_api_versions(listener: ListenerId, frame: &[u8]) -> Option<RequestInfo> {
    let mut decoder = Decoder::new(frame);
    let (code, version, correlation_id) = (decoder.i16().ok()?, decoder.i16().ok()?, decoder.i32().ok()?);
    let api = ApiKey::from_code(code).filter(|api| *api == ApiKey::ApiVersions && !api.supports(version))?;
    Some(RequestInfo::new(listener, api, version, correlation_id))
}
