//! The frames of link aggregation (IEEE 802.1AX): LACP, and the marker protocol. Both are "slow protocols". Their
//! frames have no VLAN tag, and no switch forwards them.

use crate::address::Mac;
use crate::ethernet::ETHERNET_HEADER;
use crate::parts::joined;
use std::ops::{BitAnd, BitOr};

/// The destination of all frames of the slow protocols.
pub const SLOW_PROTOCOLS: Mac = Mac([0x01, 0x80, 0xc2, 0, 0, 2]);
const ETHERTYPE_SLOW: [u8; 2] = [0x88, 0x09];
/// Bytes of a frame of either protocol.
const FRAME_LEN: usize = 124;

const SUBTYPE_LACP: u8 = 1;
const SUBTYPE_MARKER: u8 = 2;
const VERSION: u8 = 1;
/// The type and the length with which each part of a frame begins. The length counts these two bytes too.
const ACTOR: [u8; 2] = [1, 20];
const PARTNER: [u8; 2] = [2, 20];
const COLLECTOR: [u8; 2] = [3, 16];
const MARKER: [u8; 2] = [1, 16];
const MARKER_RESPONSE: [u8; 2] = [2, 16];

/// The state of one end of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LacpState(pub u8);

impl LacpState {
    /// It sends LACPDUs without being asked.
    pub const ACTIVE: LacpState = LacpState(1);
    /// It wants an LACPDU each second, and not only every 30 s.
    pub const SHORT_TIMEOUT: LacpState = LacpState(2);
    /// The link may join others.
    pub const AGGREGATION: LacpState = LacpState(4);
    /// It has put the link into the right group.
    pub const SYNCHRONIZATION: LacpState = LacpState(8);
    /// It accepts frames from the link.
    pub const COLLECTING: LacpState = LacpState(16);
    /// It sends frames on the link.
    pub const DISTRIBUTING: LacpState = LacpState(32);
    /// It knows no partner.
    pub const DEFAULTED: LacpState = LacpState(64);
    /// Its partner's LACPDU is overdue.
    pub const EXPIRED: LacpState = LacpState(128);

    pub fn has(self, flags: LacpState) -> bool {
        self & flags == flags
    }

    /// These flags if the condition holds, and otherwise none.
    pub fn when(self, condition: bool) -> LacpState {
        if condition { self } else { LacpState::default() }
    }
}

impl BitOr for LacpState {
    type Output = LacpState;

    fn bitor(self, other: LacpState) -> LacpState {
        LacpState(self.0 | other.0)
    }
}

impl BitAnd for LacpState {
    type Output = LacpState;

    fn bitand(self, other: LacpState) -> LacpState {
        LacpState(self.0 & other.0)
    }
}

/// One end of a link. Links may form a group if each of their ends has one system and one key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LacpEnd {
    pub system_priority: u16,
    pub system: Mac,
    pub key: u16,
    pub port_priority: u16,
    pub port: u16,
    pub state: LacpState,
}

impl LacpEnd {
    fn decode(bytes: &[u8; 20]) -> LacpEnd {
        let number = |at: usize| u16::from_be_bytes([bytes[at], bytes[at + 1]]);
        LacpEnd {
            system_priority: number(2),
            system: Mac(std::array::from_fn(|index| bytes[4 + index])),
            key: number(10),
            port_priority: number(12),
            port: number(14),
            state: LacpState(bytes[16]),
        }
    }

    fn encode(&self, start: [u8; 2]) -> [u8; 20] {
        joined(&[
            &start,
            &self.system_priority.to_be_bytes(),
            &self.system.0,
            &self.key.to_be_bytes(),
            &self.port_priority.to_be_bytes(),
            &self.port.to_be_bytes(),
            &[self.state.0],
        ])
    }
}

/// What one end of a link says about itself, and what it knows of the other end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lacpdu {
    pub actor: LacpEnd,
    pub partner: LacpEnd,
}

/// The port, the system and the transaction of the end that has sent a marker.
pub type MarkerId = [u8; 12];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowMessage {
    Lacp(Lacpdu),
    /// The sender wants to know when its earlier frames on this link have arrived.
    Marker(MarkerId),
    MarkerResponse(MarkerId),
}

impl SlowMessage {
    /// Whether the frame belongs to a slow protocol. It may still be malformed.
    #[inline]
    pub fn is_in(frame: &[u8]) -> bool {
        frame.get(ETHERNET_HEADER - 2..ETHERNET_HEADER) == Some(&ETHERTYPE_SLOW)
    }

    /// None if the frame is malformed, or of another protocol. As the standard demands, this checks neither the version
    /// nor the types of an LACPDU's parts. Later versions only add parts.
    pub fn decode(frame: &[u8]) -> Option<SlowMessage> {
        // A switch would forward a frame with another destination, so that one need not come from the partner.
        if !SlowMessage::is_in(frame) || !frame.starts_with(&SLOW_PROTOCOLS.0) {
            return None;
        }
        let ([subtype, _version], parts) = frame[ETHERNET_HEADER..].split_first_chunk()?;
        match *subtype {
            SUBTYPE_LACP => {
                let (actor, rest) = parts.split_first_chunk()?;
                let partner = rest.first_chunk()?;
                let lacpdu = Lacpdu { actor: LacpEnd::decode(actor), partner: LacpEnd::decode(partner) };
                (actor[1] == ACTOR[1] && partner[1] == PARTNER[1]).then_some(SlowMessage::Lacp(lacpdu))
            }
            SUBTYPE_MARKER => {
                let (start, rest) = parts.split_first_chunk()?;
                let id = *rest.first_chunk()?;
                match *start {
                    MARKER => Some(SlowMessage::Marker(id)),
                    MARKER_RESPONSE => Some(SlowMessage::MarkerResponse(id)),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    /// The whole frame.
    pub fn frame(&self, source: Mac) -> [u8; FRAME_LEN] {
        let header: [u8; ETHERNET_HEADER] = joined(&[&SLOW_PROTOCOLS.0, &source.0, &ETHERTYPE_SLOW]);
        match self {
            SlowMessage::Lacp(Lacpdu { actor, partner }) => {
                joined(&[&header, &[SUBTYPE_LACP, VERSION], &actor.encode(ACTOR), &partner.encode(PARTNER), &COLLECTOR])
            }
            SlowMessage::Marker(id) => joined(&[&header, &[SUBTYPE_MARKER, VERSION], &MARKER, id]),
            SlowMessage::MarkerResponse(id) => joined(&[&header, &[SUBTYPE_MARKER, VERSION], &MARKER_RESPONSE, id]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SENDER: Mac = Mac([2, 0, 0, 0, 0, 1]);

    /// Written out from the standard's figure of an LACPDU.
    fn example() -> Vec<u8> {
        let parts: [&[u8]; 6] = [
            &[1, 0x80, 0xc2, 0, 0, 2, 2, 0, 0, 0, 0, 1, 0x88, 9, 1, 1],
            &[1, 20, 0x80, 0, 2, 0, 0, 0, 0, 7, 0, 13, 0, 255, 1, 2, 0x3d, 0, 0, 0],
            &[2, 20, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9, 0x42, 0, 0, 0],
            &[3, 16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
            &[0, 0],
            &[0; 50],
        ];
        parts.concat()
    }

    #[test]
    fn an_lacpdu_has_the_layout_of_the_standard() {
        let system = Mac([2, 0, 0, 0, 0, 7]);
        let state = LacpState(0x3d);
        let actor = LacpEnd { system_priority: 0x8000, system, key: 13, port_priority: 255, port: 258, state };
        let partner = LacpEnd { port: 9, state: LacpState::DEFAULTED | LacpState::SHORT_TIMEOUT, ..LacpEnd::default() };
        let message = SlowMessage::Lacp(Lacpdu { actor, partner });
        assert_eq!(SlowMessage::decode(&example()), Some(message));
        assert_eq!(message.frame(SENDER).to_vec(), example());
    }

    #[test]
    fn a_malformed_frame_is_refused_and_a_later_version_is_not() {
        let with = |at: usize, byte: u8| {
            let mut frame = example();
            frame[at] = byte;
            SlowMessage::decode(&frame)
        };
        // The destination, the ethertype, the subtype, and the two lengths.
        for at in [5, 13, 14, 17, 37] {
            assert_eq!(with(at, 3), None, "byte {at}");
        }
        assert_eq!(with(15, 2), SlowMessage::decode(&example()));
        assert!((0..56).all(|len| SlowMessage::decode(&example()[..len]).is_none()));
    }

    #[test]
    fn a_marker_and_its_response_differ_in_one_byte() {
        let id = std::array::from_fn(|index| index as u8 + 1);
        let mut frame = SlowMessage::Marker(id).frame(SENDER);
        assert_eq!(frame[14..20], [2, 1, 1, 16, 1, 2]);
        assert_eq!(SlowMessage::decode(&frame), Some(SlowMessage::Marker(id)));
        frame[16] = 2;
        assert_eq!(frame, SlowMessage::MarkerResponse(id).frame(SENDER));
        frame[16] = 3;
        assert_eq!(SlowMessage::decode(&frame), None);
    }
}
