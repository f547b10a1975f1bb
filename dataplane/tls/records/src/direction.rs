//! Encrypts or decrypts the records of one direction with one key.

use super::{APPLICATION_DATA, CONTENT_MAX, HEADER_LEN};
use aws_lc_rs::aead::{self, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustls::{ConnectionTrafficSecrets, Error, PeerMisbehaved};
use std::ops::Range;

const TAG_LEN: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    /// RFC 8446, section 5.2: the type is encrypted after the content, and the header is authenticated.
    Tls13,
    /// RFC 5288: the last 8 bytes of the nonce come before the content.
    Tls12Gcm,
    /// RFC 7905.
    Tls12ChaCha,
}

pub(super) struct Direction {
    key: LessSafeKey,
    iv: [u8; NONCE_LEN],
    layout: Layout,
    /// The number of the next record. It only grows, so no nonce is used twice.
    sequence: u64,
}

/// A decrypted record.
pub(super) struct Plain {
    pub(super) kind: u8,
    /// Where the content lies: in the record itself, or in the other buffer.
    pub(super) content: Range<usize>,
    pub(super) is_in_record: bool,
}

impl Direction {
    pub(super) fn new(
        (sequence, secrets): (u64, ConnectionTrafficSecrets),
        is_tls13: bool,
    ) -> Result<Direction, Error> {
        let (algorithm, key, iv, layout) = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv, Layout::Tls12Gcm),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv, Layout::Tls12Gcm),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => {
                (&aead::CHACHA20_POLY1305, key, iv, Layout::Tls12ChaCha)
            }
            _ => return Err(Error::General("the cipher suite is not supported".into())),
        };
        Ok(Direction {
            key: LessSafeKey::new(UnboundKey::new(algorithm, key.as_ref()).map_err(|_| Error::EncryptError)?),
            iv: iv.as_ref().try_into().map_err(|_| Error::EncryptError)?,
            layout: if is_tls13 { Layout::Tls13 } else { layout },
            sequence,
        })
    }

    /// Writes a record with this content to the beginning of `out`, and returns its length.
    #[inline]
    pub(super) fn seal(&mut self, kind: u8, content: &[u8], out: &mut [u8]) -> usize {
        assert!(content.len() <= CONTENT_MAX);
        let (outer_kind, trailer) =
            if self.layout == Layout::Tls13 { (APPLICATION_DATA, &[kind][..]) } else { (kind, &[][..]) };
        let start = self.content_start();
        let len = start + content.len() + trailer.len() + TAG_LEN;
        let header = header(outer_kind, len - HEADER_LEN);
        let nonce = self.nonce();
        let (head, body) = out[..len].split_at_mut(start);
        head[..HEADER_LEN].copy_from_slice(&header);
        if self.layout == Layout::Tls12Gcm {
            head[HEADER_LEN..].copy_from_slice(&nonce[4..]);
        }
        let (encrypted, tail) = body.split_at_mut(content.len());
        let mut room = [0; 13];
        let aad = self.additional_data(header, content.len(), &mut room);
        self.key
            .seal_out_of_place_scatter(Nonce::assume_unique_for_key(nonce), aad, content, encrypted, trailer, tail)
            .expect("the lengths fit");
        self.sequence += 1;
        len
    }

    /// Decrypts a whole record into the beginning of `into`. If that is too short, it decrypts the record in place.
    pub(super) fn open(&mut self, record: &mut [u8], into: &mut [u8]) -> Result<Plain, Error> {
        let start = self.content_start();
        let len = record.len().checked_sub(start + TAG_LEN).ok_or(Error::DecryptError)?;
        let (head, body) = record.split_at_mut(start);
        let header = *head.first_chunk().expect("the head begins with the header");
        let mut nonce = self.nonce();
        if self.layout == Layout::Tls12Gcm {
            nonce[4..].copy_from_slice(&head[HEADER_LEN..]);
        }
        let nonce = Nonce::assume_unique_for_key(nonce);
        let mut room = [0; 13];
        let aad = self.additional_data(header, len, &mut room);
        let is_in_record = into.len() < len;
        let plain = match into.get_mut(..len) {
            Some(into) => self.key.open_separate_gather(nonce, aad, &body[..len], &body[len..], into).map(|()| into),
            None => self.key.open_in_place(nonce, aad, body),
        };
        let (kind, len) = self.kind_and_len(header[0], plain.map_err(|_| Error::DecryptError)?)?;
        if len > CONTENT_MAX {
            return Err(Error::PeerSentOversizedRecord);
        }
        self.sequence += 1;
        Ok(Plain { kind, content: if is_in_record { start..start + len } else { 0..len }, is_in_record })
    }

    fn kind_and_len(&self, outer_kind: u8, plain: &[u8]) -> Result<(u8, usize), Error> {
        if self.layout != Layout::Tls13 {
            return Ok((outer_kind, plain.len()));
        }
        // Zeroes may pad the record after its type.
        let len = plain.iter().rposition(|byte| *byte != 0).filter(|_| outer_kind == APPLICATION_DATA);
        len.map(|len| (plain[len], len)).ok_or_else(|| PeerMisbehaved::IllegalTlsInnerPlaintext.into())
    }

    fn content_start(&self) -> usize {
        HEADER_LEN + if self.layout == Layout::Tls12Gcm { 8 } else { 0 }
    }

    fn nonce(&self) -> [u8; NONCE_LEN] {
        let mut nonce = self.iv;
        let end = nonce.last_chunk_mut().expect("a nonce has 12 bytes");
        *end = (u64::from_be_bytes(*end) ^ self.sequence).to_be_bytes();
        nonce
    }

    /// TLS 1.2 authenticates the sequence number, and the header with the length of the content (RFC 5246, 6.2.3.3).
    fn additional_data<'a>(&self, header: [u8; HEADER_LEN], len: usize, room: &'a mut [u8; 13]) -> Aad<&'a [u8]> {
        room[8..].copy_from_slice(&header);
        if self.layout == Layout::Tls13 {
            return Aad::from(&room[8..]);
        }
        room[..8].copy_from_slice(&self.sequence.to_be_bytes());
        room[11..].copy_from_slice(&(len as u16).to_be_bytes());
        Aad::from(&room[..])
    }
}

fn header(kind: u8, len: usize) -> [u8; HEADER_LEN] {
    let [high, low] = (len as u16).to_be_bytes();
    [kind, 3, 3, high, low]
}
