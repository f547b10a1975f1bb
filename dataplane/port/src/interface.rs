//! What every kind of port offers to a core.

use base::Monotonic;
use packet::{Burst, Flow, Mac, Offloads, Transmit};
use std::net::IpAddr;
use std::time::Duration;

/// A queue whose driver takes no frame for this long, while the link is up, has stalled. Linux waits as long.
pub(crate) const STALL_TIME: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct PortOptions {
    /// A PCI address, `af_packet:INTERFACE`, `af_xdp:INTERFACE`, or `tap:INTERFACE`.
    pub device: String,
    /// Bytes of the longest IP packet.
    pub mtu: u16,
    /// The first one gives a TAP port its MAC address, which therefore is the same after a restart.
    pub addresses: Vec<IpAddr>,
    /// The card joins received segments, if it can.
    pub large_receive_offload: bool,
    pub bond: Option<BondOptions>,
}

impl PortOptions {
    pub(crate) fn devices(&self) -> impl Iterator<Item = &str> {
        let second = self.bond.as_ref().and_then(|bond| bond.second_device.as_deref());
        std::iter::once(self.device.as_str()).chain(second)
    }

    pub(crate) fn speaks_lacp(&self) -> bool {
        self.bond.as_ref().is_some_and(|bond| matches!(bond.mode, BondMode::Lacp(_)))
    }
}

/// The devices of a bond, which are called its members.
pub const MEMBERS_MAX: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BondMode {
    /// One member carries all frames.
    ActiveBackup,
    /// All members carry frames on which the switch has agreed (IEEE 802.1AX).
    Lacp(LacpRate),
}

/// How often a bond asks the switch to send an LACPDU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LacpRate {
    /// Every 30 s, with the long timeout.
    Slow,
    /// Each second, with the short timeout.
    Fast,
}

#[derive(Clone, Debug)]
pub struct BondOptions {
    pub mode: BondMode,
    /// Of the same kind as the first device. It gets the MAC address of that.
    pub second_device: Option<String>,
    /// The VLAN in which the switches have to find the port.
    pub vlan: Option<u16>,
}

/// What a member of a bond does, or why it does nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    Carrying,
    /// It takes over when the active member fails.
    Backup,
    NoLink,
    /// It stays out until the process ends.
    Lost(PortLoss),
    /// The switch has not agreed yet to use the link.
    Negotiating,
    /// The link is up, and no LACPDU arrives.
    NoPartner,
    /// The link leads to another switch or another group than the member that was chosen.
    OtherPartner,
}

impl MemberState {
    /// Whether the member can carry frames.
    pub fn is_up(self) -> bool {
        matches!(self, MemberState::Carrying | MemberState::Backup)
    }
}

/// Why a port is of no more use to this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PortLoss {
    #[error("its device was reset, or needs a reset")]
    Reset,
    #[error("its device was removed")]
    Removed,
    #[error(
        "its device has accepted no frame for {STALL_TIME:?} while the link was up; if that happens again, check the \
         card's firmware and the switch's pause frames, or that the other end of a veth pair has the port's MTU"
    )]
    Stalled,
}

/// What does not change while a port is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortFacts {
    pub mac: Mac,
    /// Bytes of the longest IP packet.
    pub mtu: u16,
    pub offloads: Offloads,
}

/// What one core's queue pair has done since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PortCounts {
    /// Frames that the device gave to this queue.
    pub received: u64,
    /// Frames that the device dropped, for example because a receive ring was full. One queue may count for all.
    pub missed: u64,
    /// TCP segments that arrived here and belong to another core.
    pub passed: u64,
    /// Frames that were dropped because the ring to another core was full.
    pub ring_drops: u64,
    /// Frames that `send` took.
    pub sent: u64,
    /// Frames that `send` took and the device refused.
    pub send_errors: u64,
    /// Frames that the device had to cut.
    pub segmented: u64,
    /// Bytes of payload that the device read in place.
    pub external_bytes: u64,
    /// The members of a bond, in the order of its devices. Only the first queue tells them.
    pub members: [Option<MemberState>; MEMBERS_MAX],
    /// Times that a member has stopped being up. Only the first queue counts them.
    pub member_losses: u64,
}

/// One core's queue pair of a port. No method blocks.
pub trait Port: Burst + Transmit {
    fn facts(&self) -> PortFacts;

    /// Takes a burst of at most `budget` frames, which `Burst` then shows. Returns how many. The last burst must have
    /// been released, unless it was empty.
    fn receive(&mut self, now: Monotonic, budget: usize) -> usize;

    /// Gives the buffers of the burst back to the port.
    fn release(&mut self);

    /// Hands the frames that `send` has taken to the card, and drops the references to payload that the card has sent.
    fn flush(&mut self, now: Monotonic);

    /// When `receive` or `flush` has work though no frame arrives.
    fn next_deadline(&self) -> Option<Monotonic>;

    /// Bytes of shared payload that the port still refers to. A bond counts only the members that carry frames.
    fn held_bytes(&self) -> usize;

    /// Whether the link is up. This may be slow, so ask only a few times a second.
    fn is_link_up(&mut self) -> bool;

    fn counts(&self) -> PortCounts;

    /// All queues of a port report its loss, and never take that back.
    fn loss(&self) -> Option<PortLoss> {
        None
    }

    /// Whether the segments of this connection arrive on this core. The only queue of a port owns every connection.
    fn owns(&self, _flow: &Flow) -> bool {
        true
    }
}
