//! The client's end of a connection. It logs in whenever that is due, and its requests wait for that.

use crate::multi_node::fabric::{End, Fabric, Packet};
use base::Monotonic;
use bytes::{Buf, Bytes, BytesMut};
use sasl::{ClientLogin, SaslClient, SaslError};

/// The next whole frame, without its size.
pub fn take_frame(inbound: &mut BytesMut) -> Option<Bytes> {
    let (size, rest) = inbound.split_first_chunk()?;
    (rest.len() >= u32::from_be_bytes(*size) as usize).then(|| {
        let size = inbound.get_u32() as usize;
        inbound.split_to(size).freeze()
    })
}

/// Takes what a socket sends.
pub trait Outlet {
    fn send(&mut self, end: End, packet: Packet);
}

impl Outlet for Fabric {
    fn send(&mut self, end: End, packet: Packet) {
        Fabric::send(self, end, packet);
    }
}

pub struct DialedSocket {
    end: End,
    login: Option<ClientLogin>,
    waiting: Vec<Bytes>,
}

impl DialedSocket {
    pub fn new(end: End, account: Option<SaslClient>) -> DialedSocket {
        DialedSocket { end, login: account.map(ClientLogin::new), waiting: Vec::new() }
    }

    pub fn end(&self) -> End {
        self.end
    }

    /// Takes a frame with its size.
    pub fn send(&mut self, request: Bytes, now: Monotonic, outlet: &mut impl Outlet) {
        self.waiting.push(request);
        let handshake = self.login.as_mut().and_then(|login| login.begin_if_due(now));
        self.go_on(handshake, outlet);
    }

    /// Returns the frame, unless it belongs to the login.
    pub fn on_frame(
        &mut self,
        frame: Bytes,
        now: Monotonic,
        outlet: &mut impl Outlet,
    ) -> Result<Option<Bytes>, SaslError> {
        let Some(login) = self.login.as_mut().filter(|login| login.awaits(&frame)) else { return Ok(Some(frame)) };
        let next = login.on_frame_blocking(now, &frame)?;
        self.go_on(next, outlet);
        Ok(None)
    }

    fn go_on(&mut self, login_frame: Option<Vec<u8>>, outlet: &mut impl Outlet) {
        if let Some(frame) = login_frame {
            outlet.send(self.end, Packet::Data(frame.into()));
        } else if self.login.as_ref().is_none_or(ClientLogin::is_complete) {
            self.waiting.drain(..).for_each(|request| outlet.send(self.end, Packet::Data(request)));
        }
    }
}
