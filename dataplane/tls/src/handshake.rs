//! A handshake in steps. The loop collects the peer's bytes, and a handshake thread calls `step`.

use crate::config::{ServerTls, server_name};
use crate::error::TlsError;
use crate::node_tls::Side;
use base::Principal;
use rustls::client::UnbufferedClientConnection;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedStatus};
use rustls::{CommonState, Error};
use tls_records::{ALERT, KeySchedule, RecordLayer, record_len};

/// All bytes of a peer's handshake. A chain of ten large certificates takes 30 KiB.
const PEER_BYTES_MAX: usize = 128 << 10;
/// About what rustls keeps between two steps, beside what it has received.
const STATE_BYTES: usize = 8 << 10;

pub struct Handshake {
    side: Side,
    /// The first step makes it, so a peer that says nothing costs little.
    connection: Option<Box<Connection>>,
    input: Vec<u8>,
    /// rustls has seen this many bytes of the input. It leaves the parts of an incomplete message there.
    shown: usize,
    received: usize,
}

/// The result of a successful handshake.
pub struct Established {
    pub records: RecordLayer,
    /// Records that the peer has sent after its handshake.
    pub unread: Vec<u8>,
    /// `None` on the side of the client.
    pub principal: Option<Principal>,
}

enum Connection {
    Server(UnbufferedServerConnection, ServerTls),
    Client(UnbufferedClientConnection),
}

impl Handshake {
    pub fn new(side: Side) -> Handshake {
        Handshake { side, connection: None, input: Vec::new(), shown: 0, received: 0 }
    }

    pub fn receive(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
        self.received += bytes.len();
    }

    /// Whether the peer has sent nothing, as a health check does.
    pub fn is_silent(&self) -> bool {
        self.received == 0
    }

    /// An estimate of the memory that the handshake holds.
    pub fn held_bytes(&self) -> usize {
        self.input.capacity() + self.connection.as_ref().map_or(0, |_| STATE_BYTES + 2 * self.received)
    }

    /// Whether `step` has something to do.
    pub fn is_due(&self) -> bool {
        let speaks_first = self.connection.is_none() && matches!(self.side, Side::Client { .. });
        speaks_first || !matches!(self.next_record(), Ok(None))
    }

    /// Works through the received records, and appends the answer to `output`. After an error, that may be an alert.
    pub fn step(&mut self, output: &mut Vec<u8>) -> Result<Option<Established>, TlsError> {
        if self.received > PEER_BYTES_MAX {
            let text = format!("the handshake exceeds {} KiB; shorten the peer's chain", PEER_BYTES_MAX >> 10);
            return Err(TlsError::new(text));
        }
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Box::new(Connection::new(&self.side)?),
        };
        loop {
            if let Err(error) = self.process(&mut connection, output) {
                while connection.state().wants_write() && self.process_once(&mut connection, output).is_ok() {}
                return Err(error.into());
            }
            if !connection.state().is_handshaking() {
                return self.finish(*connection).map(Some);
            }
            // rustls gets one record at a time, so that it never decrypts a request.
            match self.next_record() {
                Ok(Some(len)) => self.shown += len,
                Ok(None) => break,
                Err(error) => {
                    // Clients without TLS recognise this answer, and tell their users.
                    output.extend_from_slice(&UNEXPECTED_MESSAGE_ALERT);
                    return Err(error.into());
                }
            }
        }
        self.connection = Some(connection);
        self.input.shrink_to_fit();
        Ok(None)
    }

    /// The length of the next record, if it has arrived whole.
    fn next_record(&self) -> Result<Option<usize>, Error> {
        let unseen = &self.input[self.shown..];
        Ok(Some(record_len(unseen)?).filter(|len| *len <= unseen.len()))
    }

    fn process(&mut self, connection: &mut Connection, output: &mut Vec<u8>) -> Result<(), Error> {
        while self.process_once(connection, output)? {}
        Ok(())
    }

    /// Returns whether rustls has more to do without further input.
    fn process_once(&mut self, connection: &mut Connection, output: &mut Vec<u8>) -> Result<bool, Error> {
        let shown = &mut self.input[..self.shown];
        let (used, goes_on) = match connection {
            Connection::Server(server, _) => follow(server.process_tls_records(shown), output),
            Connection::Client(client) => follow(client.process_tls_records(shown), output),
        };
        self.input.drain(..used);
        self.shown -= used;
        goes_on
    }

    fn finish(&mut self, connection: Connection) -> Result<Established, TlsError> {
        if self.shown > 0 {
            return Err(Error::from(rustls::PeerMisbehaved::KeyEpochWithPendingFragment).into());
        }
        let unread = std::mem::take(&mut self.input);
        match connection {
            Connection::Server(server, tls) => {
                let principal = Some(tls.principal(server.peer_certificates())?);
                let (secrets, schedule) = server.dangerous_into_kernel_connection()?;
                Ok(Established {
                    records: RecordLayer::new(secrets, KeySchedule::Server(schedule))?,
                    unread,
                    principal,
                })
            }
            Connection::Client(client) => {
                let (secrets, schedule) = client.dangerous_into_kernel_connection()?;
                let records = RecordLayer::new(secrets, KeySchedule::Client(schedule))?;
                Ok(Established { records, unread, principal: None })
            }
        }
    }
}

const UNEXPECTED_MESSAGE_ALERT: [u8; 7] = [ALERT, 3, 3, 0, 2, 2, 10];

/// Does what rustls asks for. Returns the bytes of input that it has used up, and whether it has more to do.
fn follow<Data>(status: UnbufferedStatus<'_, '_, Data>, output: &mut Vec<u8>) -> (usize, Result<bool, Error>) {
    let goes_on = status.state.and_then(|state| match state {
        ConnectionState::EncodeTlsData(mut data) => {
            if let Err(EncodeError::InsufficientSize(needed)) = data.encode(&mut []) {
                let start = output.len();
                output.resize(start + needed.required_size, 0);
                data.encode(&mut output[start..]).expect("the room has the size that rustls has named");
            }
            Ok(true)
        }
        ConnectionState::TransmitTlsData(data) => {
            data.done();
            Ok(true)
        }
        ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => Ok(false),
        _ => Err(Error::HandshakeNotComplete),
    });
    (status.discard, goes_on)
}

impl Connection {
    fn new(side: &Side) -> Result<Connection, TlsError> {
        Ok(match side {
            Side::Server(stores) => {
                let tls = stores.newest()?;
                Connection::Server(UnbufferedServerConnection::new(tls.config())?, tls)
            }
            Side::Client { stores, host } => {
                Connection::Client(UnbufferedClientConnection::new(stores.newest()?.config(), server_name(host)?)?)
            }
        })
    }

    fn state(&self) -> &CommonState {
        match self {
            Connection::Server(server, _) => server,
            Connection::Client(client) => client,
        }
    }
}
