//! Connections between a port and the kernel's TCP, whose end of the link is the interface `kernel`.

use crate::frames::{burst, envelope, pattern, segment};
use crate::namespace::{shell, wait_for};
use arena::Arena;
use base::Monotonic;
use packet::{Envelope, Flow, Mac, PayloadPiece, Seq, TcpFlags, TcpHeader, TcpOptions, ip_header_len};
use pollux_port::{Port, PortOptions};
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::time::{Duration, Instant};

pub(crate) const KERNEL_MAC: Mac = Mac([2, 0, 0, 0, 0, 1]);
/// The addresses of the kernel and of the port, for each version of IP.
pub(crate) const ADDRESSES: [(&str, &str); 2] = [("10.0.0.1", "10.0.0.2"), ("fd00::1", "fd00::2")];
pub(crate) const NOW: Monotonic = Monotonic::ZERO;
/// The kernel listens on this TCP port. So a connection has the same owner in each run.
const KERNEL_PORT: u16 = 9092;

pub(crate) fn options(device: &str, mtu: u16) -> PortOptions {
    PortOptions {
        device: device.to_owned(),
        mtu,
        addresses: ADDRESSES.map(|(_, ours)| ours.parse().unwrap()).to_vec(),
        large_receive_offload: false,
        bond: None,
    }
}

pub(crate) fn wait_for_link(ports: &mut [Box<dyn Port>], is_up: bool) {
    wait_for("the state of the link", || ports.iter_mut().all(|port| port.is_link_up() == is_up).then_some(()));
}

/// Gives the interface `kernel` its addresses, and the kernel's sockets room for the longest frames.
pub(crate) fn configure_kernel(ports: &mut [Box<dyn Port>]) {
    let mac = ports[0].facts().mac;
    shell(&format!(
        "ip link set kernel address {KERNEL_MAC} up; ip address add 10.0.0.1/24 dev kernel
         ip address add fd00::1/64 dev kernel nodad
         for ours in 10.0.0.2 fd00::2; do ip neighbor add $ours lladdr {mac} dev kernel; done
         for memory in rmem wmem; do echo 4096 1048576 4194304 >/proc/sys/net/ipv4/tcp_$memory; done"
    ));
    wait_for_link(ports, true);
}

/// Just enough of TCP for a link that loses nothing.
pub(crate) struct Connection<'a> {
    ports: &'a mut [Box<dyn Port>],
    owner: usize,
    envelope: Envelope,
    header: TcpHeader,
    pub(crate) mss: usize,
    /// The time that the port is told.
    pub(crate) now: Monotonic,
    /// The kernel's end, after the handshake.
    stream: Option<TcpStream>,
}

impl<'a> Connection<'a> {
    pub(crate) fn open(ports: &'a mut [Box<dyn Port>], (kernel, ours): (&str, &str), source_port: u16) -> Self {
        let facts = ports[0].facts();
        let listener = TcpListener::bind((kernel, KERNEL_PORT)).unwrap();
        let envelope = envelope((facts.mac, ours), (KERNEL_MAC, kernel));
        let flow = Flow { local: (envelope.source, source_port).into(), remote: listener.local_addr().unwrap() };
        let owner = ports.iter().position(|port| port.owns(&flow)).unwrap();
        let mss = facts.mtu - ip_header_len(envelope.source) as u16 - 20;
        let plain = TcpHeader { source_port, destination_port: KERNEL_PORT, window: u16::MAX, ..TcpHeader::default() };
        let options = TcpOptions { mss: Some(mss), ..TcpOptions::default() };
        let header = TcpHeader { flags: TcpFlags::SYN, options, ..plain };
        let mut connection = Connection { ports, owner, envelope, header, mss: mss.into(), now: NOW, stream: None };
        // The kernel may not have finished bringing the link up, so the SYN is repeated.
        let mut repeat_at = Instant::now();
        let (answer, _) = wait_for("the SYN-ACK", || {
            if Instant::now() >= repeat_at {
                connection.send_frame(&[]);
                repeat_at += Duration::from_millis(200);
            }
            connection.receive().pop()
        });
        connection.header =
            TcpHeader { flags: TcpFlags::ACK, seq: Seq(1), ack: Seq(answer.seq.0.wrapping_add(1)), ..plain };
        connection.send_frame(&[]);
        listener.set_nonblocking(true).unwrap();
        let (stream, _) = wait_for("the connection", || {
            connection.receive();
            listener.accept().ok()
        });
        stream.set_nonblocking(true).unwrap();
        connection.stream = Some(stream);
        connection
    }

    pub(crate) fn port(&mut self) -> &mut dyn Port {
        &mut *self.ports[self.owner]
    }

    fn send_frame(&mut self, payload: &[PayloadPiece<'_>]) {
        let port = &mut self.ports[self.owner];
        let len = len_of(payload);
        let headers = match port.facts().offloads.checksum {
            true => self.envelope.tcp_offloaded(&self.header, payload, (len > self.mss).then_some(self.mss as u16)),
            false => self.envelope.tcp(&self.header, payload),
        };
        assert!(port.send(&headers.frame(payload)));
        port.flush(self.now);
        self.header.seq.0 += len as u32;
    }

    /// Sends the payload as one frame if the port cuts segments, and otherwise as several.
    pub(crate) fn send(&mut self, payload: &[PayloadPiece<'_>]) {
        let len = len_of(payload);
        let step = if self.port().facts().offloads.segmentation { len } else { self.mss };
        for at in (0..len).step_by(step) {
            self.send_frame(&part_of(payload, at..at + step));
        }
    }

    /// The segments of this connection that have arrived. Only its owner may see them.
    fn receive(&mut self) -> Vec<(TcpHeader, Vec<u8>)> {
        let mut segments = Vec::new();
        for (index, port) in self.ports.iter_mut().enumerate() {
            for (header, payload) in burst(&mut **port, self.now).iter().filter_map(segment) {
                if header.destination_port == self.header.source_port {
                    assert_eq!(index, self.owner);
                    segments.push((header, payload.to_vec()));
                }
            }
            port.flush(self.now);
        }
        segments
    }

    /// Waits until the kernel's socket has these bytes.
    pub(crate) fn expect(&mut self, expected: &[u8]) {
        let mut bytes = Vec::new();
        wait_for("the payload", || {
            self.receive();
            let error = self.stream.as_ref().unwrap().read_to_end(&mut bytes).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::WouldBlock);
            (bytes.len() >= expected.len()).then_some(())
        });
        assert!(bytes == expected, "the kernel has received other bytes");
    }

    pub(crate) fn deliver(&mut self, payload: &[PayloadPiece<'_>]) {
        self.send(payload);
        self.expect(&payload.iter().map(PayloadPiece::bytes).collect::<Vec<_>>().concat());
    }

    /// Lets the kernel send these bytes. Returns the longest payload that arrived.
    pub(crate) fn hear(&mut self, bytes: &[u8]) -> usize {
        self.stream.as_ref().unwrap().write_all(bytes).unwrap();
        let mut heard = Vec::new();
        let mut longest = 0;
        wait_for("the kernel's bytes", || {
            for (header, payload) in self.receive() {
                // A repeated segment may begin with bytes that have arrived before.
                let known = self.header.ack.0.wrapping_sub(header.seq.0) as usize;
                if known < payload.len() {
                    self.header.ack.0 = header.seq.0.wrapping_add(payload.len() as u32);
                    self.send_frame(&[]);
                    longest = longest.max(payload.len());
                    heard.extend_from_slice(&payload[known..]);
                }
            }
            (heard.len() >= bytes.len()).then_some(())
        });
        assert!(heard == bytes, "the port has received other bytes");
        longest
    }
}

fn len_of(payload: &[PayloadPiece<'_>]) -> usize {
    payload.iter().map(|piece| piece.bytes().len()).sum()
}

fn part_of<'a>(payload: &[PayloadPiece<'a>], positions: Range<usize>) -> Vec<PayloadPiece<'a>> {
    let mut part = Vec::new();
    let mut at = 0;
    for piece in payload {
        let len = piece.bytes().len();
        let [start, end] = [positions.start, positions.end].map(|position| position.saturating_sub(at).min(len));
        at += len;
        part.push(match piece {
            _ if start == end => continue,
            PayloadPiece::Borrowed(bytes) => PayloadPiece::Borrowed(&bytes[start..end]),
            PayloadPiece::Shared(buffer, range) => PayloadPiece::Shared(buffer, range.start + start..range.start + end),
        });
    }
    part
}

/// Runs enough connections for each queue to own one. Each sends four frames of payload each way. Returns the longest
/// payload that arrived.
pub(crate) fn converse_on_all(ports: &mut [Box<dyn Port>], arena: &Arena, addresses: &[(&str, &str)]) -> usize {
    let mut longest = 0;
    for (index, addresses) in (1..=24).zip(addresses.iter().cycle()) {
        let mut connection = Connection::open(ports, *addresses, 1021 * index);
        let buffer = arena.copy(&pattern(4 * connection.mss)).unwrap();
        connection.deliver(&[PayloadPiece::Borrowed(&buffer[..7]), PayloadPiece::Shared(&buffer, 7..buffer.len())]);
        longest = longest.max(connection.hear(&buffer));
    }
    assert!(ports.iter().all(|port| port.counts().sent > 0 && port.counts().send_errors == 0));
    longest
}
