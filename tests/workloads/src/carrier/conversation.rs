//! The frames on a client's connection. It checks that responses come in the order of the requests.

use crate::{Checked, Violation};
use base::Monotonic;
use bytes::{BufMut, Bytes, BytesMut};
use std::collections::VecDeque;
use wire::{ApiKey, Decoder, EncodeError, ResponseKind};

/// Each frame begins with its size, an int32.
const SIZE_BYTES: usize = 4;

#[derive(Debug)]
struct OpenRequest {
    id: i32,
    api: ApiKey,
    version: i16,
    at: Monotonic,
}

pub struct Conversation {
    client_id: &'static str,
    inbound: Vec<u8>,
    asked: VecDeque<OpenRequest>,
    next_id: i32,
}

impl std::fmt::Debug for Conversation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}, {} bytes in", self.asked.front(), self.inbound.len())
    }
}

impl Conversation {
    pub fn new(client_id: &'static str) -> Conversation {
        Conversation { client_id, inbound: Vec::new(), asked: VecDeque::new(), next_id: 0 }
    }

    /// Returns the correlation id and the frame of a request. `sent` is `None` if the request has no response.
    pub fn request(
        &mut self,
        api: ApiKey,
        version: i16,
        sent: Option<Monotonic>,
        put_body: impl FnOnce(&mut BytesMut) -> Result<(), EncodeError>,
    ) -> (i32, BytesMut) {
        self.next_id += 1;
        let (id, mut frame) = (self.next_id, BytesMut::new());
        frame.put_i32(0);
        wire::put_request_header(&mut frame, api, version, id, Some(self.client_id))
            .and_then(|()| put_body(&mut frame))
            .unwrap_or_else(|error| panic!("{api} v{version} cannot carry the request: {error}"));
        let size = (frame.len() - SIZE_BYTES) as i32;
        frame[..SIZE_BYTES].copy_from_slice(&size.to_be_bytes());
        self.asked.extend(sent.map(|at| OpenRequest { id, api, version, at }));
        (id, frame)
    }

    pub fn receive(&mut self, bytes: &[u8]) {
        self.inbound.extend_from_slice(bytes);
    }

    /// The next response with its correlation id, if it has arrived. `client` is for the message of a panic.
    pub fn next_response(&mut self, client: &str) -> Option<(i32, ResponseKind)> {
        let response = self.next_frame().transpose()?.and_then(|frame| self.decode(&frame));
        Some(response.unwrap_or_else(|violation| panic!("{client}: {violation}")))
    }

    /// The next frame without its size, if it has arrived.
    pub fn next_frame(&mut self) -> Checked<Option<Bytes>> {
        let Some(size) = self.inbound.first_chunk().copied().map(i32::from_be_bytes) else { return Ok(None) };
        let size = usize::try_from(size).map_err(|_| Violation(format!("an answer of {size} bytes")))?;
        let Some(frame) = self.inbound.get(SIZE_BYTES..SIZE_BYTES + size).map(Bytes::copy_from_slice) else {
            return Ok(None);
        };
        self.inbound.drain(..SIZE_BYTES + size);
        Ok(Some(frame))
    }

    /// Reads a frame as the response to the oldest open request.
    pub fn decode(&mut self, frame: &Bytes) -> Checked<(i32, ResponseKind)> {
        let asked = self.asked.pop_front().ok_or_else(|| Violation("an answer nobody asked for".into()))?;
        let bad = |error| Violation(format!("{asked:?} has a bad answer: {error}"));
        let mut decoder = Decoder::shared(frame);
        let id = wire::read_response_header(&mut decoder, asked.api, asked.version).map_err(bad)?;
        if id != asked.id {
            return Err(Violation(format!(
                "answers leave in the order of the requests, but {asked:?} gets answer {id}"
            )));
        }
        let answer = ResponseKind::decode(asked.api, asked.version, &mut decoder).map_err(bad)?;
        decoder.finish().map_err(bad)?;
        Ok((id, answer))
    }

    /// The number of requests without a response.
    pub fn waiting(&self) -> usize {
        self.asked.len()
    }

    /// When the oldest of them was sent.
    pub fn waiting_since(&self) -> Option<Monotonic> {
        self.asked.front().map(|asked| asked.at)
    }

    /// The connection has ended.
    pub fn forget(&mut self) {
        self.inbound.clear();
        self.asked.clear();
    }
}
