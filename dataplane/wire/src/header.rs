//! Frames of requests and responses: an int32 size, a header and a body.

use crate::messages::ResponseHeader;
use crate::{ApiKey, Request, Response};
use bytes::{BufMut, BytesMut};
use codec::{DecodeError, Decoder, EncodeError, Message, TextView, UnknownTags, put_string};
use thiserror::Error;

pub(crate) const SIZE_BYTES: usize = 4;

/// The header of a request. The client id points into the frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestHeaderView<'a> {
    pub api: ApiKey,
    /// The API may not have this version. An ApiVersions request gets a response even then.
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: Option<TextView<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum HeaderError {
    /// The length of the header depends on the API, so the rest cannot be read.
    #[error("unknown API key {code} (version {version})")]
    UnknownApi { code: i16, version: i16 },
    #[error("the header of a request is malformed: {0}")]
    Malformed(#[from] DecodeError),
}

impl<'a> RequestHeaderView<'a> {
    /// After this, the decoder is at the body of the request.
    #[inline]
    pub fn decode(d: &mut Decoder<'a>) -> Result<RequestHeaderView<'a>, HeaderError> {
        let (code, version, correlation_id) = (d.i16()?, d.i16()?, d.i32()?);
        let api = ApiKey::from_code(code).ok_or(HeaderError::UnknownApi { code, version })?;
        // The length of the client id has the old encoding in flexible headers too.
        let client_id = d.unbounded_text(false)?;
        d.end_struct(api.request_header_version(version) >= 2)?;
        Ok(RequestHeaderView { api, version, correlation_id, client_id })
    }
}

/// Appends a whole request frame: size, header, body.
pub fn encode_request<R: Request>(
    out: &mut BytesMut,
    version: i16,
    correlation_id: i32,
    client_id: Option<&str>,
    body: &R,
) -> Result<(), EncodeError> {
    sized(out, |out| {
        put_request_header(out, R::API, version, correlation_id, client_id)?;
        body.encode(out, version)
    })
}

/// Appends a whole response frame: size, header, body.
pub fn encode_response<R: Response>(
    out: &mut BytesMut,
    version: i16,
    correlation_id: i32,
    body: &R,
) -> Result<(), EncodeError> {
    sized(out, |out| {
        put_response_header(out, R::API, version, correlation_id)?;
        body.encode(out, version)
    })
}

/// Appends a frame whose content `write` appends. After an error, `out` is unchanged.
fn sized(out: &mut BytesMut, write: impl FnOnce(&mut BytesMut) -> Result<(), EncodeError>) -> Result<(), EncodeError> {
    let start = out.len();
    out.put_i32(0);
    let written = write(out).and_then(|()| put_size(out, start, 0));
    if written.is_err() {
        out.truncate(start);
    }
    written
}

/// Writes the size of the frame that begins at `start`, of which `more` bytes are not in `out`.
#[inline]
pub(crate) fn put_size(out: &mut BytesMut, start: usize, more: usize) -> Result<(), EncodeError> {
    let size = out.len() - start - SIZE_BYTES + more;
    let size = i32::try_from(size).map_err(|_| EncodeError::TooLong(size))?;
    out[start..start + SIZE_BYTES].copy_from_slice(&size.to_be_bytes());
    Ok(())
}

pub fn put_request_header(
    out: &mut BytesMut,
    api: ApiKey,
    version: i16,
    correlation_id: i32,
    client_id: Option<&str>,
) -> Result<(), EncodeError> {
    out.put_i16(api.code());
    out.put_i16(version);
    out.put_i32(correlation_id);
    // The length of the client id has the old encoding in flexible headers too.
    put_string(out, client_id, false)?;
    if api.request_header_version(version) >= 2 {
        UnknownTags::NONE.write(out)?;
    }
    Ok(())
}

#[inline]
pub fn put_response_header(
    out: &mut BytesMut,
    api: ApiKey,
    version: i16,
    correlation_id: i32,
) -> Result<(), EncodeError> {
    let header = ResponseHeader { correlation_id, ..ResponseHeader::default() };
    header.encode(out, api.response_header_version(version))
}

/// Reads the header of a response. Returns the correlation id. After this, the decoder is at the body.
pub fn read_response_header(d: &mut Decoder<'_>, api: ApiKey, version: i16) -> Result<i32, DecodeError> {
    let correlation_id = d.i32()?;
    d.end_struct(api.response_header_version(version) >= 1)?;
    Ok(correlation_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{ApiVersionsRequest, MetadataResponse};

    #[test]
    fn a_request_is_the_same_after_encoding_and_decoding() {
        let mut out = BytesMut::new();
        encode_request(&mut out, 3, 77, Some("client"), &ApiVersionsRequest::default()).unwrap();
        assert_eq!(out[..SIZE_BYTES], (out.len() as i32 - 4).to_be_bytes());
        let mut d = Decoder::new(&out[SIZE_BYTES..]);
        let header = RequestHeaderView::decode(&mut d).unwrap();
        let (api, client_id) = (ApiKey::ApiVersions, Some(TextView::Valid("client")));
        assert_eq!(header, RequestHeaderView { api, version: 3, correlation_id: 77, client_id });
        assert_eq!(ApiVersionsRequest::decode(&mut d, 3), Ok(ApiVersionsRequest::default()));
        d.finish().unwrap();
    }

    #[test]
    fn a_response_is_the_same_after_encoding_and_decoding() {
        for version in [1, 12] {
            let mut out = BytesMut::new();
            encode_response(&mut out, version, -5, &MetadataResponse::default()).unwrap();
            assert_eq!(out[..SIZE_BYTES], (out.len() as i32 - 4).to_be_bytes());
            let mut d = Decoder::new(&out[SIZE_BYTES..]);
            assert_eq!(read_response_header(&mut d, ApiKey::Metadata, version), Ok(-5));
            assert_eq!(MetadataResponse::decode(&mut d, version), Ok(MetadataResponse::default()));
            d.finish().unwrap();
        }
    }

    #[test]
    fn a_frame_that_fails_is_removed() {
        let mut out = BytesMut::from(&b"before"[..]);
        let result = sized(&mut out, |out| {
            out.put_u8(1);
            Err(EncodeError::TooLong(1))
        });
        assert!(result.is_err());
        assert_eq!(&out[..], b"before");
    }

    #[test]
    fn an_unknown_api_and_a_malformed_header_are_different_errors() {
        let mut out = BytesMut::new();
        out.put_slice(&[0, 99, 0, 1, 0, 0, 0, 9]);
        let unknown = Err(HeaderError::UnknownApi { code: 99, version: 1 });
        assert_eq!(RequestHeaderView::decode(&mut Decoder::new(&out)), unknown);
        let short = HeaderError::Malformed(DecodeError::Truncated { needed: 4, remaining: 2 });
        assert_eq!(RequestHeaderView::decode(&mut Decoder::new(&out[..6])), Err(short));
    }
}
