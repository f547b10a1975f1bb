//! LACP on one link (IEEE 802.1AX, clause 6.4): the machines Receive, Periodic Transmission, Mux and Transmit.
//!
//! Messages and the time go in, and messages come out. `selection` decides which links form the group. The actor is
//! always active, and controls collecting and distributing independently.

use crate::interface::LacpRate;
use base::Monotonic;
use packet::{LacpEnd, LacpState, Lacpdu, Mac};
use std::time::Duration;

const FAST_PERIOD: Duration = Duration::from_secs(1);
const SLOW_PERIOD: Duration = Duration::from_secs(30);
pub(super) const SHORT_TIMEOUT: Duration = Duration::from_secs(3);
const LONG_TIMEOUT: Duration = Duration::from_secs(90);
/// LACPDUs that may leave within `FAST_PERIOD`.
const BURST_MAX: usize = 3;
/// The lowest priority. So the switch decides if it cannot take all links.
const PRIORITY: u16 = u16::MAX;
/// All links of a bond may aggregate, so they have one key.
const KEY: u16 = 1;

/// The state of the Receive machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reception {
    /// The link is down.
    Disabled,
    /// The link is new, or the partner's LACPDU is overdue.
    Expired {
        until: Monotonic,
    },
    /// There is no partner.
    Defaulted,
    Current {
        heard_at: Monotonic,
        until: Monotonic,
    },
}

/// Links may aggregate if this is the same for their partners. Two switches that act as one give the same answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartnerGroup {
    system_priority: u16,
    system: Mac,
    key: u16,
    /// Our port, if the partner lets this link join no other.
    individual: Option<u16>,
}

#[derive(Debug)]
pub(super) struct LacpLink {
    system: Mac,
    port: u16,
    rate: LacpRate,
    reception: Reception,
    /// What the partner has last said about itself.
    partner: LacpEnd,
    /// The partner's last LACPDU has named this very link.
    is_known_to_partner: bool,
    is_selected: bool,
    /// The actor's state in the last LACPDU. None if the partner needs another one in any case.
    told: Option<LacpState>,
    /// When the last LACPDUs have left, the newest first.
    sent_at: [Option<Monotonic>; BURST_MAX],
}

impl LacpLink {
    /// The link is down at first. Ports are numbered from 1.
    pub(super) fn new(system: Mac, port: u16, rate: LacpRate) -> LacpLink {
        LacpLink {
            system,
            port,
            rate,
            reception: Reception::Disabled,
            partner: LacpEnd::default(),
            is_known_to_partner: false,
            is_selected: false,
            told: None,
            sent_at: [None; BURST_MAX],
        }
    }

    pub(super) fn set_link(&mut self, now: Monotonic, is_up: bool) {
        if !is_up {
            // The cable may lead elsewhere when it returns.
            *self = LacpLink { sent_at: self.sent_at, ..LacpLink::new(self.system, self.port, self.rate) };
        } else if self.reception == Reception::Disabled {
            self.reception = Reception::Expired { until: now + SHORT_TIMEOUT };
        }
    }

    pub(super) fn on_lacpdu(&mut self, now: Monotonic, Lacpdu { actor: partner, partner: echo }: Lacpdu) {
        // An LACPDU of our own system has come back through a loop.
        if self.reception == Reception::Disabled || partner.system == self.system {
            return;
        }
        let actor = self.actor();
        let compared = LacpState::ACTIVE | LacpState::SHORT_TIMEOUT | LacpState::SYNCHRONIZATION;
        self.is_known_to_partner = identity(echo) == identity(actor);
        let is_echo_right = self.is_known_to_partner && echo.state & compared == actor.state & compared;
        // A partner sets its own flags by the echo, so a new one needs an answer too.
        if !is_echo_right || identity(partner) != identity(self.partner) {
            self.told = None;
        }
        self.partner = partner;
        self.reception = Reception::Current { heard_at: now, until: now + self.timeout() };
    }

    fn timeout(&self) -> Duration {
        match self.rate {
            LacpRate::Slow => LONG_TIMEOUT,
            LacpRate::Fast => SHORT_TIMEOUT,
        }
    }

    /// The card has dropped frames for want of room, and the partner's LACPDUs may be among them. A link that brings
    /// too many frames is not dead, so it gets up to the long timeout.
    pub(super) fn on_overflow(&mut self, now: Monotonic) {
        let timeout = self.timeout();
        if let Reception::Current { heard_at, until } = &mut self.reception {
            *until = (now + timeout).min(*heard_at + LONG_TIMEOUT);
        }
    }

    pub(super) fn on_time(&mut self, now: Monotonic) {
        match self.reception {
            Reception::Current { until, .. } if now >= until => {
                self.reception = Reception::Expired { until: now + SHORT_TIMEOUT };
            }
            Reception::Expired { until } if now >= until => {
                self.reception = Reception::Defaulted;
                self.partner = LacpEnd::default();
            }
            _ => {}
        }
    }

    /// None unless the link has a partner that still speaks.
    pub(super) fn group(&self) -> Option<PartnerGroup> {
        let LacpEnd { system_priority, system, key, state, .. } = self.partner;
        let individual = (!state.has(LacpState::AGGREGATION)).then_some(self.port);
        let group = PartnerGroup { system_priority, system, key, individual };
        matches!(self.reception, Reception::Current { .. }).then_some(group)
    }

    /// A selected link is attached at once. The standard's wait of 2 s only saves changes of hardware.
    pub(super) fn set_selected(&mut self, is_selected: bool) {
        assert!(!is_selected || self.group().is_some(), "only a link with a partner is selected");
        self.is_selected = is_selected;
    }

    pub(super) fn is_selected(&self) -> bool {
        self.is_selected
    }

    /// The link is up, and nobody has answered on it in time.
    pub(super) fn lacks_partner(&self) -> bool {
        match self.reception {
            Reception::Defaulted => true,
            Reception::Expired { .. } => self.partner != LacpEnd::default(),
            Reception::Disabled | Reception::Current { .. } => false,
        }
    }

    fn is_partner_in_sync(&self) -> bool {
        let is_agreed = |group: PartnerGroup| self.is_known_to_partner || group.individual.is_some();
        self.group().is_some_and(is_agreed) && self.partner.state.has(LacpState::SYNCHRONIZATION)
    }

    fn is_collecting(&self) -> bool {
        self.is_selected && self.is_partner_in_sync()
    }

    /// The partner has said that it accepts frames from this link.
    pub(super) fn is_distributing(&self) -> bool {
        self.is_collecting() && self.partner.state.has(LacpState::COLLECTING)
    }

    fn actor(&self) -> LacpEnd {
        let state = LacpState::ACTIVE
            | LacpState::SHORT_TIMEOUT.when(self.rate == LacpRate::Fast)
            | LacpState::AGGREGATION
            | LacpState::SYNCHRONIZATION.when(self.is_selected)
            | LacpState::COLLECTING.when(self.is_collecting())
            | LacpState::DISTRIBUTING.when(self.is_distributing())
            | LacpState::DEFAULTED.when(self.partner == LacpEnd::default())
            | LacpState::EXPIRED.when(matches!(self.reception, Reception::Expired { .. }));
        let LacpLink { system, port, .. } = *self;
        LacpEnd { system_priority: PRIORITY, system, key: KEY, port_priority: PRIORITY, port, state }
    }

    /// The LACPDU that has to leave now. `on_sent` follows if it does.
    pub(super) fn due(&self, now: Monotonic) -> Option<Lacpdu> {
        let actor = self.actor();
        let is_slow = self.group().is_some() && !self.partner.state.has(LacpState::SHORT_TIMEOUT);
        let period = if is_slow { SLOW_PERIOD } else { FAST_PERIOD };
        let is_older = |sent_at: Option<Monotonic>, age| sent_at.is_none_or(|at| now.since(at) >= age);
        let is_wanted = self.told != Some(actor.state) || is_older(self.sent_at[0], period);
        let is_allowed = self.reception != Reception::Disabled && is_older(self.sent_at[BURST_MAX - 1], FAST_PERIOD);
        (is_wanted && is_allowed).then(|| Lacpdu { actor, partner: self.echo() })
    }

    /// The partner as we see it. It answers at once if it sees itself otherwise.
    fn echo(&self) -> LacpEnd {
        let state = (self.partner.state & LacpState(!LacpState::SYNCHRONIZATION.0))
            | LacpState::SYNCHRONIZATION.when(self.is_partner_in_sync())
            | LacpState::SHORT_TIMEOUT.when(self.group().is_none());
        LacpEnd { state, ..self.partner }
    }

    pub(super) fn on_sent(&mut self, now: Monotonic) {
        self.told = Some(self.actor().state);
        self.sent_at.rotate_right(1);
        self.sent_at[0] = Some(now);
    }
}

/// All that names an end of a link, without what changes while it negotiates.
fn identity(end: LacpEnd) -> LacpEnd {
    LacpEnd { state: end.state & LacpState::AGGREGATION, ..end }
}
