//! Framing of messages on the socket: a 4-byte big-endian length, then the message.

use crate::MESSAGE_BYTES_MAX;
use serde::Serialize;
use serde::de::DeserializeOwned;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkFrameError {
    #[error("a link message has {0} bytes, more than the {MESSAGE_BYTES_MAX} allowed")]
    TooLong(usize),
    /// The bytes are not a message of this protocol version.
    #[error("a link message cannot be decoded: {0}")]
    Malformed(String),
}

/// Appends a message with its length to `out`.
pub fn encode<M: Serialize>(message: &M, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    *out = postcard::to_extend(message, std::mem::take(out)).expect("messages can always be serialised");
    let length = out.len() - start - 4;
    assert!(length <= MESSAGE_BYTES_MAX, "senders split long messages, but this one has {length} bytes");
    out[start..start + 4].copy_from_slice(&(length as u32).to_be_bytes());
}

/// Decodes a message without its length.
pub fn decode<M: DeserializeOwned>(body: &[u8]) -> Result<M, LinkFrameError> {
    let (message, left) =
        postcard::take_from_bytes::<M>(body).map_err(|error| LinkFrameError::Malformed(error.to_string()))?;
    if !left.is_empty() {
        return Err(LinkFrameError::Malformed(format!("{} bytes follow the message", left.len())));
    }
    Ok(message)
}

/// Cuts the bytes that arrive from a socket into messages.
#[derive(Debug, Default)]
pub struct Framer {
    pending: Vec<u8>,
    /// Bytes of `pending` that were already returned as messages. `push` drops them when they are half of `pending`, so
    /// each byte moves at most twice.
    consumed: usize,
}

impl Framer {
    pub fn push(&mut self, bytes: &[u8]) {
        if self.consumed > 0 && self.consumed * 2 >= self.pending.len() {
            self.pending.drain(..self.consumed);
            self.consumed = 0;
        }
        self.pending.extend_from_slice(bytes);
    }

    /// The next message, if all its bytes have arrived.
    pub fn poll_message<M: DeserializeOwned>(&mut self) -> Result<Option<M>, LinkFrameError> {
        let rest = &self.pending[self.consumed..];
        let Some(head) = rest.first_chunk::<4>() else { return Ok(None) };
        let length = u32::from_be_bytes(*head) as usize;
        if length > MESSAGE_BYTES_MAX {
            return Err(LinkFrameError::TooLong(length));
        }
        let Some(body) = rest.get(4..4 + length) else { return Ok(None) };
        let message = decode(body)?;
        self.consumed += 4 + length;
        Ok(Some(message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ControlPlaneHello, PROTOCOL_VERSION, ToControlPlane, ToDataplane};
    use base::{NodeId, Uuid};

    #[test]
    fn messages_are_read_however_the_stream_is_split() {
        let hello = ToDataplane::Hello(ControlPlaneHello {
            protocol_version: PROTOCOL_VERSION,
            cluster_id: "c".into(),
            node_id: NodeId(1),
            incarnation: Uuid(5),
        });
        let mut stream = Vec::new();
        for _ in 0..3 {
            encode(&hello, &mut stream);
        }
        encode(&ToDataplane::Ping(9), &mut stream);
        for piece in 1..stream.len() {
            let mut framer = Framer::default();
            let mut got = Vec::new();
            for chunk in stream.chunks(piece) {
                framer.push(chunk);
                while let Some(message) = framer.poll_message::<ToDataplane>().unwrap() {
                    got.push(message);
                }
            }
            assert_eq!(got, vec![hello.clone(), hello.clone(), hello.clone(), ToDataplane::Ping(9)]);
        }
    }

    #[test]
    fn invalid_bytes_give_an_error_and_no_panic() {
        let mut random = base::Random::from_seed(3);
        for _ in 0..2000 {
            let mut body = vec![0; random.below(60) as usize];
            random.fill(&mut body);
            let mut framer = Framer::default();
            framer.push(&(body.len() as u32).to_be_bytes());
            framer.push(&body);
            let _ = framer.poll_message::<ToControlPlane>();
        }
        let mut framer = Framer::default();
        framer.push(&u32::MAX.to_be_bytes());
        assert_eq!(framer.poll_message::<ToControlPlane>(), Err(LinkFrameError::TooLong(u32::MAX as usize)));
    }
}
