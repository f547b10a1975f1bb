//! The requests that a server reads during a login, and its replies. A request is without its size, a reply has it.

use bytes::{Bytes, BytesMut};
use std::time::Duration;
use wire::messages::{
    ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use wire::{ApiKey, Decoder, ErrorCode, KafkaString, Message, RequestHeaderView, Response};

/// What a reply has to know of its request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub api: ApiKey,
    pub version: i16,
    correlation_id: i32,
}

impl Header {
    /// Reads only the fields that all versions of the header have.
    pub fn read(frame: &[u8]) -> Option<Header> {
        let mut decoder = Decoder::new(frame);
        let api = ApiKey::from_code(decoder.i16().ok()?)?;
        Some(Header { api, version: decoder.i16().ok()?, correlation_id: decoder.i32().ok()? })
    }

    pub fn reply(self, body: &impl Response) -> Vec<u8> {
        let mut out = BytesMut::new();
        wire::encode_response(&mut out, self.version, self.correlation_id, body)
            .expect("the version is supported, and the texts are short");
        out.into()
    }

    /// ILLEGAL_SASL_STATE, for the requests that a login has.
    pub fn illegal_state(self) -> Option<Vec<u8>> {
        let error_code = ErrorCode::IllegalSaslState.code();
        match self.api {
            api if !api.supports(self.version) => None,
            ApiKey::ApiVersions => Some(self.reply(&ApiVersionsResponse { error_code, ..Default::default() })),
            ApiKey::SaslHandshake => Some(self.reply(&SaslHandshakeResponse { error_code, ..Default::default() })),
            ApiKey::SaslAuthenticate => {
                let error_message = Some("SaslAuthenticate request received after successful authentication".into());
                Some(self.reply(&SaslAuthenticateResponse { error_code, error_message, ..Default::default() }))
            }
            _ => None,
        }
    }
}

fn body<M: Message>(frame: &[u8]) -> Option<M> {
    let mut decoder = Decoder::new(frame);
    let header = RequestHeaderView::decode(&mut decoder).ok()?;
    M::decode(&mut decoder, header.version).ok()
}

pub(super) fn wanted_mechanism(frame: &[u8]) -> Option<KafkaString> {
    body::<SaslHandshakeRequest>(frame).map(|request| request.mechanism)
}

pub(super) fn sasl_message(frame: &[u8]) -> Option<Bytes> {
    body::<SaslAuthenticateRequest>(frame).map(|request| request.auth_bytes)
}

/// Kafka's reply to a SASL request on a listener without SASL, or after the login. The connection goes on. `None` if
/// the header is not that of such a request. The body may be large, and is not read.
pub fn misplaced_request_reply(frame: &[u8]) -> Option<Vec<u8>> {
    Header::read(frame).filter(|header| header.api != ApiKey::ApiVersions)?.illegal_state()
}

/// How the message of a mechanism has come, and so how it is answered.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wrapping {
    /// After SaslHandshake version 0, a frame has nothing but the message.
    Bare,
    Request(Header),
}

impl Wrapping {
    pub fn reply(self, message: Vec<u8>, session: Option<Duration>) -> Vec<u8> {
        match self {
            Wrapping::Bare => [&(message.len() as i32).to_be_bytes(), &message[..]].concat(),
            Wrapping::Request(header) => header.reply(&SaslAuthenticateResponse {
                auth_bytes: message.into(),
                session_lifetime_ms: session.unwrap_or_default().as_millis() as i64,
                ..Default::default()
            }),
        }
    }

    pub fn failure(self, message: &str) -> Option<Vec<u8>> {
        let Wrapping::Request(header) = self else { return None };
        let error_code = ErrorCode::SaslAuthenticationFailed.code();
        let error_message = Some(message.into());
        Some(header.reply(&SaslAuthenticateResponse { error_code, error_message, ..Default::default() }))
    }
}
