//! A socket with or without TLS. The socket may block or not. One system call moves many TLS records.

use std::io::{self, ErrorKind, Read, Write};
use std::ops::Range;
use tls::rustls::{self, ClientConnection};

/// The most ciphertext in one system call.
const CALL_BYTES_MAX: usize = 256 << 10;
/// The buffer for received ciphertext begins so small, and grows while reads fill it.
const RECEIVED_BYTES_MIN: usize = 4 << 10;

pub struct Transport<S> {
    socket: S,
    tls: Option<Box<Tls>>,
}

struct Tls {
    connection: ClientConnection,
    received: Vec<u8>,
    /// The part of `received` that rustls has not seen yet.
    unread: Range<usize>,
}

impl<S: Read + Write> Transport<S> {
    pub fn new(socket: S, tls: Option<ClientConnection>) -> Transport<S> {
        let tls = tls.map(|mut connection| {
            connection.set_buffer_limit(Some(CALL_BYTES_MAX));
            Box::new(Tls { connection, received: vec![0; RECEIVED_BYTES_MIN], unread: 0..0 })
        });
        Transport { socket, tls }
    }

    pub fn socket(&self) -> &S {
        &self.socket
    }

    pub fn into_socket(self) -> S {
        self.socket
    }

    /// The certificates that the server has shown, in DER. Empty without TLS.
    pub fn peer_certificates(&self) -> impl Iterator<Item = &[u8]> {
        self.tls.iter().filter_map(|tls| tls.connection.peer_certificates()).flatten().map(|der| der.as_ref())
    }

    /// During the handshake, `write` takes nothing. Calls of `flush` and `read` carry it on.
    pub fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.connection.is_handshaking())
    }

    /// For a socket that blocks.
    pub fn finish_handshake(&mut self) -> io::Result<()> {
        while let Some(tls) = self.tls.as_mut().filter(|tls| tls.connection.is_handshaking()) {
            tls.send(&mut self.socket)?;
            tls.advance(&mut self.socket)?;
        }
        self.flush()
    }

    /// Whether the socket may have more bytes, although the last `read` has not filled its buffer.
    pub fn may_have_more(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.unread.end == tls.received.len())
    }

    /// Tells the peer's TLS that nothing more will be sent.
    pub fn finish_sending(&mut self) -> io::Result<()> {
        self.tls.iter_mut().for_each(|tls| tls.connection.send_close_notify());
        self.flush()
    }
}

impl Tls {
    fn send(&mut self, socket: &mut impl Write) -> io::Result<()> {
        while self.connection.wants_write() {
            self.connection.write_tls(socket)?;
        }
        Ok(())
    }

    /// Gives rustls more ciphertext. Reads from the socket only if none is left.
    fn advance(&mut self, socket: &mut (impl Read + Write)) -> io::Result<()> {
        if self.unread.is_empty() {
            if self.unread.end == self.received.len() {
                self.received.resize(CALL_BYTES_MAX.min(self.received.len() * 4), 0);
            }
            self.unread = 0..socket.read(&mut self.received)?;
        }
        match self.connection.read_tls(&mut &self.received[self.unread.clone()])? {
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            count => self.unread.start += count,
        }
        self.connection.process_new_packets().map(drop).map_err(|error| self.fail(socket, &error))
    }

    fn fail(&mut self, socket: &mut impl Write, error: &rustls::Error) -> io::Error {
        // The alert only helps the server's log.
        let _result = self.send(socket);
        io::Error::other(format!("TLS has failed: {}", tls::explain(error)))
    }
}

impl<S: Read + Write> Read for Transport<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.socket.read(into) };
        let mut filled = 0;
        while filled < into.len() {
            match tls.connection.reader().read(&mut into[filled..]) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(_) if filled > 0 && tls.unread.is_empty() => break,
                Err(error) if error.kind() == ErrorKind::WouldBlock => tls.advance(&mut self.socket)?,
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }
}

impl<S: Read + Write> Write for Transport<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.socket.write(bytes) };
        tls.send(&mut self.socket)?;
        if tls.connection.is_handshaking() {
            return Err(ErrorKind::WouldBlock.into());
        }
        tls.connection.writer().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.tls.as_mut().map_or(Ok(()), |tls| tls.send(&mut self.socket))
    }
}
