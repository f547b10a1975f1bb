//! A frame is a prefix with two lengths, a message, and a payload. The payload lies outside the encoded message, so that
//! both ends can send and receive record batches without a copy.

use link::{LinkFrameError, MESSAGE_BYTES_MAX};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The lengths of the payload and of the message, each in 4 bytes, big endian.
pub const PREFIX_BYTES: usize = 8;
pub const PAYLOAD_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameLengths {
    pub message: usize,
    pub payload: usize,
}

/// Appends the prefix and the message to `out`. The caller sends `payload` bytes after them.
pub fn encode_head<M: Serialize>(message: &M, payload: usize, out: &mut Vec<u8>) {
    assert!(payload <= PAYLOAD_BYTES_MAX, "senders split long payloads, but this one has {payload} bytes");
    out.extend_from_slice(&(payload as u32).to_be_bytes());
    link::frame::encode(message, out);
}

pub fn decode_prefix(prefix: [u8; PREFIX_BYTES]) -> Result<FrameLengths, LinkFrameError> {
    let both = u64::from_be_bytes(prefix);
    let lengths = FrameLengths { payload: (both >> 32) as usize, message: both as u32 as usize };
    if lengths.message > MESSAGE_BYTES_MAX {
        return Err(LinkFrameError::TooLong(lengths.message));
    }
    if lengths.payload > PAYLOAD_BYTES_MAX {
        return Err(LinkFrameError::Malformed(format!("its payload has {} bytes", lengths.payload)));
    }
    Ok(lengths)
}

pub fn decode_message<M: DeserializeOwned>(bytes: &[u8]) -> Result<M, LinkFrameError> {
    link::frame::decode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CoreToTier;

    #[test]
    fn a_head_names_its_message_and_its_payload() {
        let message = CoreToTier::Abandon { id: 7 };
        let mut head = Vec::new();
        encode_head(&message, 1000, &mut head);
        let (prefix, body) = head.split_first_chunk().unwrap();
        assert_eq!(decode_prefix(*prefix), Ok(FrameLengths { message: body.len(), payload: 1000 }));
        assert_eq!(decode_message(body), Ok(message));
    }

    #[test]
    fn lengths_above_the_limits_are_refused() {
        assert!(decode_prefix([0, 0, 0, 0, 1, 0, 0, 0]).is_err());
        assert!(decode_prefix([1, 0, 0, 0, 0, 0, 0, 0]).is_err());
    }
}
