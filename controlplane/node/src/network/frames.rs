//! Encodes and decodes the frames between nodes: a header and a body. Each error is a sentence for the log.

use bytes::{Bytes, BytesMut};
use wire::{ApiKey, Decoder, RequestHeaderView, RequestKind, ResponseKind};

/// The part of a request's header that its response depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameHead {
    pub api: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
}

impl FrameHead {
    pub fn encode_request(self, client_id: Option<&str>, request: &RequestKind) -> Result<Bytes, String> {
        assert_eq!(request.api(), self.api);
        let mut out = BytesMut::new();
        wire::put_request_header(&mut out, self.api, self.version, self.correlation_id, client_id)
            .and_then(|()| request.encode(&mut out, self.version))
            .map_err(|error| format!("a request does not fit version {} of {}: {error}", self.version, self.api))?;
        Ok(out.freeze())
    }

    pub fn encode_response(self, response: &ResponseKind) -> Result<Bytes, String> {
        assert_eq!(response.api(), self.api);
        let mut out = BytesMut::new();
        wire::put_response_header(&mut out, self.api, self.version, self.correlation_id)
            .and_then(|()| response.encode(&mut out, self.version))
            .map_err(|error| format!("a response does not fit version {} of {}: {error}", self.version, self.api))?;
        Ok(out.freeze())
    }

    pub fn decode_response(self, frame: &Bytes) -> Result<ResponseKind, String> {
        let malformed = |error| format!("the response to {} is malformed: {error}", self.api);
        let mut decoder = Decoder::shared(frame);
        if wire::read_response_header(&mut decoder, self.api, self.version).map_err(malformed)? != self.correlation_id {
            return Err(format!("the response to {} has the correlation id of another request", self.api));
        }
        ResponseKind::decode(self.api, self.version, &mut decoder).map_err(malformed)
    }
}

pub(crate) struct RequestFrame {
    pub head: FrameHead,
    pub client_id: Option<String>,
    /// `None` if its API is not served, or not in this version.
    pub request: Option<RequestKind>,
}

pub(crate) fn decode_request(frame: &Bytes, is_served: impl Fn(ApiKey) -> bool) -> Result<RequestFrame, String> {
    let mut decoder = Decoder::shared(frame);
    let header = RequestHeaderView::decode(&mut decoder).map_err(|error| error.to_string())?;
    let head = FrameHead { api: header.api, version: header.version, correlation_id: header.correlation_id };
    let is_known = is_served(head.api) && head.api.stable_versions().contains(head.version);
    Ok(RequestFrame {
        head,
        client_id: header.client_id.map(|id| id.lossy().into_owned()),
        request: is_known.then(|| decode_body(head.api, head.version, &mut decoder)).transpose()?,
    })
}

pub(crate) fn decode_body(api: ApiKey, version: i16, decoder: &mut Decoder<'_>) -> Result<RequestKind, String> {
    match RequestKind::decode(api, version, decoder) {
        Ok(request) if controller::is_malformed(&request) => Err(format!("a request of {api} has the value UNKNOWN")),
        Ok(request) => Ok(request),
        Err(error) => Err(format!("a request of {api} is malformed: {error}")),
    }
}
