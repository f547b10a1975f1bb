//! Claims one address of the port: asks whether another host has it, announces it, and defends it (RFC 5227 for IPv4,
//! RFC 4862 and RFC 4429 for IPv6).
//!
//! The RFCs probe for seconds. A restarted node must serve at once, so this probes for a tenth of a second, and answers
//! for the address meanwhile.

use crate::report::StackEvent;
use base::Monotonic;
use packet::Mac;
use std::net::IpAddr;
use std::time::Duration;

/// How long another host has to answer a probe.
const PROBE_WAIT: Duration = Duration::from_millis(100);
/// ANNOUNCE_NUM, ANNOUNCE_INTERVAL and DEFEND_INTERVAL of RFC 5227.
const ANNOUNCEMENTS: u8 = 2;
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(2);
const DEFEND_INTERVAL: Duration = Duration::from_secs(10);
/// While another host has the address, it is probed this often. That host must miss so many probes to count as gone.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBES_UNANSWERED: u8 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClaimMessage {
    Probe,
    Announcement,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Probing { probes_left: u8, is_taken: bool },
    Claimed { announcements_left: u8, next_defense: Monotonic },
}

#[derive(Debug)]
pub(crate) struct AddressClaim {
    address: IpAddr,
    stage: Stage,
    next_step: Option<Monotonic>,
}

impl AddressClaim {
    pub(crate) fn new(now: Monotonic, address: IpAddr) -> AddressClaim {
        AddressClaim { address, stage: Stage::Probing { probes_left: 1, is_taken: false }, next_step: Some(now) }
    }

    pub(crate) fn address(&self) -> IpAddr {
        self.address
    }

    /// Whether this host answers neighbors that ask for the address.
    pub(crate) fn is_answered(&self) -> bool {
        !matches!(self.stage, Stage::Probing { is_taken: true, .. })
    }

    /// The link was down, so neighbors may have missed the announcements, and the network may be another one.
    pub(crate) fn restart(&mut self, now: Monotonic) {
        if self.is_answered() {
            *self = AddressClaim::new(now, self.address);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        self.next_step
    }

    pub(crate) fn on_time(&mut self, now: Monotonic, report: impl FnOnce(StackEvent)) -> Option<ClaimMessage> {
        self.next_step.take_if(|at| *at <= now)?;
        let (announcements_left, next_defense) = match self.stage {
            Stage::Probing { probes_left: left @ 1.., is_taken } => {
                self.stage = Stage::Probing { probes_left: left - 1, is_taken };
                self.next_step = Some(now + if is_taken { PROBE_INTERVAL } else { PROBE_WAIT });
                return Some(ClaimMessage::Probe);
            }
            Stage::Probing { is_taken, .. } => {
                if is_taken {
                    report(StackEvent::AddressClaimed(self.address));
                }
                (ANNOUNCEMENTS - 1, now)
            }
            Stage::Claimed { announcements_left, next_defense } => (announcements_left - 1, next_defense),
        };
        self.stage = Stage::Claimed { announcements_left, next_defense };
        self.next_step = (announcements_left > 0).then(|| now + ANNOUNCE_INTERVAL);
        Some(ClaimMessage::Announcement)
    }

    /// The host with this MAC address has said that the address is its own.
    pub(crate) fn on_conflict(
        &mut self,
        now: Monotonic,
        other: Mac,
        report: impl FnOnce(StackEvent),
    ) -> Option<ClaimMessage> {
        let conflict = |is_given_up| StackEvent::AddressConflict { address: self.address, other, is_given_up };
        match &mut self.stage {
            Stage::Probing { probes_left, is_taken } => {
                if !std::mem::replace(is_taken, true) {
                    report(conflict(true));
                }
                *probes_left = PROBES_UNANSWERED;
                None
            }
            Stage::Claimed { next_defense, .. } if now >= *next_defense => {
                *next_defense = now + DEFEND_INTERVAL;
                report(conflict(false));
                Some(ClaimMessage::Announcement)
            }
            Stage::Claimed { .. } => None,
        }
    }
}
