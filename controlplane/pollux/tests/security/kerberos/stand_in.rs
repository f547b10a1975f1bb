//! Takes the place of a broker for a command, so that a test gets the messages of a login without the library.

use crate::common::PATIENCE;
use bytes::{Bytes, BytesMut};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use wire::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeResponse};
use wire::{Decoder, Message, RequestHeaderView, Response};

/// The broker's end of a command's connection.
pub struct StandIn {
    command: Child,
    stream: TcpStream,
    /// Of the last request.
    correlation_id: i32,
}

impl StandIn {
    /// Also returns the client's first message, which has its ticket. `None` if the client has sent none.
    pub fn take_ticket(mut command: Command) -> Option<(StandIn, Bytes)> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address: SocketAddr = listener.local_addr().unwrap();
        let command = command.arg(format!("--bootstrap-server={address}")).stderr(Stdio::null()).spawn().unwrap();
        let stream = crate::common::until("the command to connect", || listener.accept().ok()).0;
        stream.set_nonblocking(false).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut stand_in = StandIn { command, stream, correlation_id: 0 };
        stand_in.next_body()?;
        stand_in.respond(&SaslHandshakeResponse::default());
        let ticket = stand_in.next_message()?;
        Some((stand_in, ticket))
    }

    /// Passes a message of a real broker on, and returns the client's answer.
    pub fn challenge(&mut self, message: Bytes) -> Option<Bytes> {
        self.respond(&SaslAuthenticateResponse { auth_bytes: message, ..Default::default() });
        self.next_message()
    }

    fn next_message(&mut self) -> Option<Bytes> {
        Some(SaslAuthenticateRequest::decode(&mut Decoder::new(&self.next_body()?), 1).unwrap().auth_bytes)
    }

    fn next_body(&mut self) -> Option<Vec<u8>> {
        let mut size = [0; 4];
        self.stream.read_exact(&mut size).ok()?;
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        self.stream.read_exact(&mut frame).unwrap();
        let mut decoder = Decoder::new(&frame);
        self.correlation_id = RequestHeaderView::decode(&mut decoder).unwrap().correlation_id;
        Some(frame[frame.len() - decoder.remaining()..].to_vec())
    }

    fn respond(&mut self, body: &impl Response) {
        let mut frame = BytesMut::new();
        wire::encode_response(&mut frame, 1, self.correlation_id, body).unwrap();
        self.stream.write_all(&frame).unwrap();
    }
}

impl Drop for StandIn {
    fn drop(&mut self) {
        let _ = self.command.kill();
        let _ = self.command.wait();
    }
}
