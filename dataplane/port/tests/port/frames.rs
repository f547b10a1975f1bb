//! Builds and reads the frames of the tests.

use base::Monotonic;
use packet::{Envelope, EthernetFrame, EthernetPayload, InternetChecksum, Mac, TcpHeader, TcpSegment};
use pollux_port::Port;

pub(crate) fn pattern(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at % 251) as u8).collect()
}

pub(crate) fn envelope(from: (Mac, &str), to: (Mac, &str)) -> Envelope {
    let (source, destination) = (from.1.parse().unwrap(), to.1.parse().unwrap());
    Envelope { source_mac: from.0, destination_mac: to.0, vlan: None, source, destination }
}

/// Receives one burst. Returns each frame, and whether the port vouches for its checksum.
pub(crate) fn burst(port: &mut dyn Port, now: Monotonic) -> Vec<(Vec<u8>, bool)> {
    let frames = (0..port.receive(now, 32)).map(|index| port.frame(index));
    let frames = frames.map(|frame| (frame.bytes.to_vec(), frame.is_checked)).collect();
    port.release();
    frames
}

/// None unless the frame has a TCP segment whose checksum is right, or need not be.
pub(crate) fn segment((bytes, is_checked): &(Vec<u8>, bool)) -> Option<(TcpHeader, &[u8])> {
    let EthernetPayload::Ip(packet) = EthernetFrame::decode(bytes)?.payload else { return None };
    let sum = InternetChecksum::of_pseudo_header(packet.source, packet.destination, 6, packet.payload.len());
    let segment = TcpSegment::decode(&packet).filter(|_| *is_checked || sum.with(packet.payload).is_valid())?;
    Some((segment.header, segment.payload))
}
