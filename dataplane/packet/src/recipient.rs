//! Which cores have to see a received frame.

use crate::ethernet::{EthernetFrame, EthernetPayload};
use crate::flow::Flow;
use crate::icmp::Icmp;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipient {
    /// The core that owns this connection.
    Owner(Flow),
    /// ARP and Neighbor Discovery. Each core has its own table of neighbors.
    EveryCore,
    /// The core on which the frame has arrived answers it or drops it.
    AnyCore,
}

impl Recipient {
    #[inline]
    pub fn of(frame: &[u8]) -> Recipient {
        let packet = match EthernetFrame::decode(frame).map(|frame| frame.payload) {
            Some(EthernetPayload::Ip(packet)) => packet,
            Some(EthernetPayload::Arp(_)) => return Recipient::EveryCore,
            Some(EthernetPayload::Other) | None => return Recipient::AnyCore,
        };
        if let Some(flow) = Flow::of_received(&packet) {
            return Recipient::Owner(flow);
        }
        match Icmp::decode(&packet) {
            Some(Icmp::NeighborSolicitation { .. } | Icmp::NeighborAdvertisement { .. } | Icmp::ListenerQuery) => {
                Recipient::EveryCore
            }
            other => {
                let quoted = other.and_then(|message| message.quoted_segment());
                quoted.map_or(Recipient::AnyCore, |(flow, _)| Recipient::Owner(flow))
            }
        }
    }
}
