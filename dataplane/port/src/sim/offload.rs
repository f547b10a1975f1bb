//! Does what a card does for checksum and segmentation offload. A request that no card could serve fails an assertion.

use packet::{
    Envelope, EthernetFrame, EthernetPayload, InternetChecksum, Offloads, OutgoingFrame, PayloadPiece, Seq, TcpFlags,
    TcpHeader, TcpSegment,
};

/// Where the checksum is in a TCP header.
const CHECKSUM_AT: usize = 16;

/// The frames that leave the card.
pub(super) fn complete(frame: &OutgoingFrame<'_>, offloads: Offloads) -> Vec<Vec<u8>> {
    assert!(frame.payload.len() <= OutgoingFrame::PIECES_MAX && frame.parts().all(|part| !part.is_empty()));
    let mut bytes = frame.to_vec();
    let Some(offload) = frame.offload else { return vec![bytes] };
    assert!(offloads.checksum && (offloads.segmentation || offload.segment_size.is_none()), "the card has the offload");
    let tcp = &mut bytes[offload.tcp_at.into()..];
    let field = InternetChecksum::default().with(tcp).field();
    tcp[CHECKSUM_AT..][..2].copy_from_slice(&field);
    match offload.segment_size {
        Some(size) => cut(&bytes, size.into()),
        None => vec![bytes],
    }
}

fn cut(bytes: &[u8], size: usize) -> Vec<Vec<u8>> {
    let frame = EthernetFrame::decode(bytes).expect("the headers are valid");
    let EthernetPayload::Ip(packet) = frame.payload else { panic!("only an IP packet can be cut") };
    let TcpSegment { header, payload, .. } = TcpSegment::decode(&packet).expect("only a TCP segment can be cut");
    let (source, destination) = (packet.source, packet.destination);
    let sum = InternetChecksum::of_pseudo_header(source, destination, packet.protocol.0, packet.payload.len());
    assert!(sum.with(packet.payload).is_valid(), "the checksum field had the sum of the pseudo-header");
    assert!(!payload.is_empty(), "a segment to cut has payload");
    let envelope = Envelope {
        source_mac: frame.source,
        destination_mac: frame.destination,
        vlan: frame.vlan,
        source,
        destination,
    };
    let not_last = TcpFlags(header.flags.0 & !(TcpFlags::FIN | TcpFlags::PSH).0);
    let frames = payload.chunks(size).enumerate().map(|(index, part)| {
        let flags = if (index + 1) * size < payload.len() { not_last } else { header.flags };
        let header = TcpHeader { seq: Seq(header.seq.0.wrapping_add((index * size) as u32)), flags, ..header };
        let part = [PayloadPiece::Borrowed(part)];
        envelope.tcp(&header, &part).frame(&part).to_vec()
    });
    frames.collect()
}
