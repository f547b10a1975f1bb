//! The records of a connection after its handshake. rustls would allocate and copy each one. Here a record is
//! decrypted straight into its destination, and encrypted straight from its source. rustls still derives all keys.

use super::direction::Direction;
use super::{ALERT, APPLICATION_DATA, HANDSHAKE};
use rustls::client::ClientConnectionData;
use rustls::kernel::KernelConnection;
use rustls::server::ServerConnectionData;
use rustls::{AlertDescription, Error, ExtractedSecrets, InvalidMessage, PeerMisbehaved, ProtocolVersion};
use std::ops::Range;

/// TLS 1.3 takes a new key after this many bytes, as the JDK does. RFC 8446, section 5.5, allows 2^38.5.
const TLS13_KEY_BYTES: u64 = 1 << 37;
/// TLS 1.2 cannot change its key, so the connection ends after 16 TiB, and the client opens another.
const TLS12_KEY_BYTES: u64 = 1 << 44;

const NEW_SESSION_TICKET: u8 = 4;
const KEY_UPDATE: u8 = 24;
/// A type, three bytes of length, and one more byte. That is all of a KeyUpdate.
const MESSAGE_START_LEN: usize = 5;
const WARNING: u8 = 1;
const FATAL: u8 = 2;

pub enum KeySchedule {
    Server(KernelConnection<ServerConnectionData>),
    Client(KernelConnection<ClientConnectionData>),
}

/// What a record has brought.
#[derive(Debug, PartialEq, Eq)]
pub enum RecordContent {
    /// This many bytes are at the beginning of the destination.
    Delivered(usize),
    /// The destination was too short. The bytes lie here in the record.
    InRecord(Range<usize>),
    /// The record was for TLS itself.
    Control,
    /// The peer sends no more.
    Finished,
}

pub struct RecordLayer {
    sending: Direction,
    receiving: Direction,
    schedule: KeySchedule,
    is_tls13: bool,
    /// What the key may still send. A peer that asks for a new key sets it to 0.
    key_bytes_left: u64,
    /// The first bytes of a handshake message. Messages may span records.
    message: Vec<u8>,
    /// The rest of a session ticket. This side never resumes.
    ticket_bytes_left: usize,
}

impl RecordLayer {
    pub fn new(secrets: ExtractedSecrets, schedule: KeySchedule) -> Result<RecordLayer, Error> {
        let version = match &schedule {
            KeySchedule::Server(schedule) => schedule.protocol_version(),
            KeySchedule::Client(schedule) => schedule.protocol_version(),
        };
        let is_tls13 = version == ProtocolVersion::TLSv1_3;
        Ok(RecordLayer {
            sending: Direction::new(secrets.tx, is_tls13)?,
            receiving: Direction::new(secrets.rx, is_tls13)?,
            schedule,
            is_tls13,
            key_bytes_left: if is_tls13 { TLS13_KEY_BYTES } else { TLS12_KEY_BYTES },
            message: Vec::new(),
            ticket_bytes_left: 0,
        })
    }

    /// Lowers what the present key may still send.
    pub fn limit_key(&mut self, bytes: u64) {
        self.key_bytes_left = self.key_bytes_left.min(bytes);
    }

    /// Encrypts at most `CONTENT_MAX` bytes into `out`, which has room for `OVERHEAD_MAX` more. Returns the length.
    #[inline]
    pub fn seal(&mut self, content: &[u8], out: &mut [u8]) -> Result<usize, Error> {
        let start = if self.key_bytes_left == 0 { self.change_sending_key(out)? } else { 0 };
        let len = self.sending.seal(APPLICATION_DATA, content, &mut out[start..]);
        self.key_bytes_left = self.key_bytes_left.saturating_sub(len as u64);
        Ok(start + len)
    }

    /// Writes the last record of the connection: close_notify, or the alert for an error of `open`.
    pub fn seal_end(&mut self, error: Option<&Error>, out: &mut [u8]) -> usize {
        let (level, alert) = match error {
            None => (WARNING, AlertDescription::CloseNotify),
            Some(Error::AlertReceived(_)) => return 0,
            Some(Error::DecryptError) => (FATAL, AlertDescription::BadRecordMac),
            Some(Error::PeerSentOversizedRecord) => (FATAL, AlertDescription::RecordOverflow),
            Some(_) => (FATAL, AlertDescription::UnexpectedMessage),
        };
        self.sending.seal(ALERT, &[level, alert.into()], out)
    }

    /// Decrypts one whole record. It may overwrite any byte of `into`. After an error, the connection must end.
    pub fn open(&mut self, record: &mut [u8], into: &mut [u8]) -> Result<RecordContent, Error> {
        let plain = self.receiving.open(record, into)?;
        if plain.kind != HANDSHAKE && (!self.message.is_empty() || self.ticket_bytes_left > 0) {
            return Err(PeerMisbehaved::MessageInterleavedWithHandshakeMessage.into());
        }
        match (plain.kind, plain.is_in_record) {
            (APPLICATION_DATA, false) => Ok(RecordContent::Delivered(plain.content.len())),
            (APPLICATION_DATA, true) => Ok(RecordContent::InRecord(plain.content)),
            (kind, false) => self.on_control(kind, &into[plain.content]),
            (kind, true) => self.on_control(kind, &record[plain.content]),
        }
    }

    #[cold]
    fn on_control(&mut self, kind: u8, content: &[u8]) -> Result<RecordContent, Error> {
        match (kind, content) {
            (ALERT, &[level, alert]) => match AlertDescription::from(alert) {
                AlertDescription::CloseNotify => Ok(RecordContent::Finished),
                // The JDK sends this before close_notify.
                AlertDescription::UserCanceled => Ok(RecordContent::Control),
                _ if level == WARNING && !self.is_tls13 => Ok(RecordContent::Control),
                alert => Err(Error::AlertReceived(alert)),
            },
            (HANDSHAKE, [_, ..]) if self.is_tls13 => self.on_messages(content).map(|()| RecordContent::Control),
            (HANDSHAKE, _) => Err(InvalidMessage::UnexpectedMessage("renegotiation").into()),
            _ => Err(InvalidMessage::UnexpectedMessage("record after the handshake").into()),
        }
    }

    /// RFC 8446, section 4.6.
    fn on_messages(&mut self, mut content: &[u8]) -> Result<(), Error> {
        while !content.is_empty() {
            let skipped = self.ticket_bytes_left.min(content.len());
            self.ticket_bytes_left -= skipped;
            let taken = (MESSAGE_START_LEN - self.message.len()).min(content.len() - skipped);
            self.message.extend_from_slice(&content[skipped..skipped + taken]);
            content = &content[skipped + taken..];
            let is_client = matches!(self.schedule, KeySchedule::Client(_));
            match self.message[..] {
                [NEW_SESSION_TICKET, high, middle, low, _] if is_client && [high, middle, low] != [0; 3] => {
                    self.ticket_bytes_left = u32::from_be_bytes([0, high, middle, low]) as usize - 1;
                }
                // Nothing may follow under the old key.
                [KEY_UPDATE, 0, 0, 1, request @ (0 | 1)] if content.is_empty() => {
                    self.change_receiving_key(request == 1)?
                }
                [_, _, _, _, _] => return Err(InvalidMessage::UnexpectedMessage("message after the handshake").into()),
                _ => continue,
            }
            self.message.clear();
        }
        Ok(())
    }

    fn change_receiving_key(&mut self, is_answer_wanted: bool) -> Result<(), Error> {
        let secrets = match &mut self.schedule {
            KeySchedule::Server(schedule) => schedule.update_rx_secret(),
            KeySchedule::Client(schedule) => schedule.update_rx_secret(),
        };
        self.receiving = Direction::new(secrets?, true)?;
        if is_answer_wanted {
            // The answer leaves before the next data, so a peer that does not read cannot pile up answers.
            self.limit_key(0);
        }
        Ok(())
    }

    #[cold]
    fn change_sending_key(&mut self, out: &mut [u8]) -> Result<usize, Error> {
        if !self.is_tls13 {
            return Err(Error::General("the key of this TLS 1.2 connection is used up".into()));
        }
        let len = self.sending.seal(HANDSHAKE, &[KEY_UPDATE, 0, 0, 1, 0], out);
        let secrets = match &mut self.schedule {
            KeySchedule::Server(schedule) => schedule.update_tx_secret(),
            KeySchedule::Client(schedule) => schedule.update_tx_secret(),
        };
        self.sending = Direction::new(secrets?, true)?;
        self.key_bytes_left = TLS13_KEY_BYTES;
        Ok(len)
    }
}
