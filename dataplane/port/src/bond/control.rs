//! Decides which members of a bond carry frames, and what the bond itself sends. It does no I/O.

use crate::bond::lacp::LacpLink;
use crate::bond::selection::Selection;
use crate::bond::teaching::Teaching;
use crate::interface::{BondMode, MEMBERS_MAX, MemberState, PortLoss};
use base::Monotonic;
use packet::{Mac, MarkerId, SlowMessage};
use std::net::IpAddr;
use std::time::Duration;

/// A longer pause of the caller counts as this much. So it does not make the partner's LACPDUs overdue.
const STEP_MAX: Duration = Duration::from_secs(1);
/// After so long without a member that carries, only a restart is likely to help. A negotiation of LACP is shorter.
const OUTAGE_MAX: Duration = Duration::from_secs(5);

/// What a member's device says.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Observation {
    pub(super) is_link_up: bool,
    pub(super) loss: Option<PortLoss>,
    /// As in `PortCounts`.
    pub(super) missed: u64,
}

impl Observation {
    fn is_usable(&self) -> bool {
        self.is_link_up && self.loss.is_none()
    }
}

#[derive(Debug)]
struct MemberRecord {
    seen: Observation,
    state: MemberState,
    /// A marker that waits for its response.
    marker: Option<MarkerId>,
}

#[derive(Debug)]
enum Policy {
    /// A member stays active while it works, because each change loses frames.
    ActiveBackup {
        active: Option<usize>,
    },
    Lacp {
        links: Vec<LacpLink>,
        selection: Selection,
    },
}

#[derive(Debug)]
pub(crate) struct BondControl {
    mac: Mac,
    /// The sum of all steps. So threads with different clocks can drive the bond one after the other.
    now: Monotonic,
    members: Vec<MemberRecord>,
    policy: Policy,
    teaching: Teaching,
    losses: u64,
    /// When a member has last carried frames.
    carried_at: Monotonic,
}

impl BondControl {
    pub(crate) fn new(
        mode: BondMode,
        members: usize,
        mac: Mac,
        vlan: Option<u16>,
        addresses: &[IpAddr],
    ) -> BondControl {
        assert!((1..=MEMBERS_MAX).contains(&members));
        let policy = match mode {
            BondMode::ActiveBackup => Policy::ActiveBackup { active: None },
            BondMode::Lacp(rate) => {
                let links = (1..=members as u16).map(|port| LacpLink::new(mac, port, rate)).collect();
                Policy::Lacp { links, selection: Selection::default() }
            }
        };
        let member = |_| MemberRecord { seen: Observation::default(), state: MemberState::NoLink, marker: None };
        let members = (0..members).map(member).collect();
        let teaching = Teaching::new(mac, vlan, addresses);
        BondControl { mac, now: Monotonic::ZERO, members, policy, teaching, losses: 0, carried_at: Monotonic::ZERO }
    }

    /// A step begins with this call. `observe` and `on_message` follow, and `decide` ends it.
    pub(super) fn advance(&mut self, elapsed: Duration) {
        self.now = self.now + elapsed.min(STEP_MAX);
    }

    pub(super) fn observe(&mut self, member: usize, seen: Observation) {
        let before = std::mem::replace(&mut self.members[member].seen, seen);
        if let Policy::Lacp { links, .. } = &mut self.policy {
            links[member].set_link(self.now, seen.is_usable());
            if seen.missed > before.missed {
                links[member].on_overflow(self.now);
            }
        }
    }

    pub(super) fn on_message(&mut self, member: usize, message: SlowMessage) {
        let Policy::Lacp { links, .. } = &mut self.policy else { return };
        match message {
            SlowMessage::Lacp(lacpdu) => links[member].on_lacpdu(self.now, lacpdu),
            SlowMessage::Marker(id) => self.members[member].marker = Some(id),
            SlowMessage::MarkerResponse(_) => {}
        }
    }

    pub(super) fn decide(&mut self) {
        match &mut self.policy {
            Policy::ActiveBackup { active } => {
                let is_usable = |member: &usize| self.members[*member].seen.is_usable();
                *active = active.filter(is_usable).or_else(|| (0..self.members.len()).find(is_usable));
            }
            Policy::Lacp { links, selection } => {
                links.iter_mut().for_each(|link| link.on_time(self.now));
                selection.select(self.now, links);
            }
        }
        for member in 0..self.members.len() {
            let state = self.state_of(member);
            let before = std::mem::replace(&mut self.members[member].state, state);
            if state != before {
                self.losses += u64::from(before.is_up() && !state.is_up());
                self.teaching.begin(self.now);
            }
        }
        if self.states().any(|state| state == MemberState::Carrying) {
            self.carried_at = self.now;
        }
    }

    /// Whether the bond carries nothing, and a restart would bring a member back. A removed member does not count:
    /// the start would fail without its device, while the link of the other member may return.
    pub(super) fn needs_restart(&self) -> bool {
        let can_return = |state| matches!(state, MemberState::Lost(PortLoss::Reset | PortLoss::Stalled));
        self.now.since(self.carried_at) >= OUTAGE_MAX && self.states().any(can_return)
    }

    fn state_of(&self, member: usize) -> MemberState {
        let seen = self.members[member].seen;
        match (&self.policy, seen.loss) {
            (_, Some(loss)) => MemberState::Lost(loss),
            _ if !seen.is_link_up => MemberState::NoLink,
            (Policy::ActiveBackup { active }, _) if *active == Some(member) => MemberState::Carrying,
            (Policy::ActiveBackup { .. }, _) => MemberState::Backup,
            (Policy::Lacp { links, .. }, _) => match &links[member] {
                link if link.is_distributing() => MemberState::Carrying,
                link if link.lacks_partner() => MemberState::NoPartner,
                link if link.group().is_some() && !link.is_selected() => MemberState::OtherPartner,
                _ => MemberState::Negotiating,
            },
        }
    }

    /// Gives `send` the bond's own frames that are due on this member. Returns false if `send` has refused one.
    pub(super) fn transmit(&mut self, member: usize, mut send: impl FnMut(&[u8]) -> bool) -> bool {
        if !self.members[member].seen.is_usable() {
            return true;
        }
        if let Policy::Lacp { links, .. } = &mut self.policy
            && let Some(lacpdu) = links[member].due(self.now)
        {
            if !send(&SlowMessage::Lacp(lacpdu).frame(self.mac)) {
                return false;
            }
            links[member].on_sent(self.now);
        }
        if let Some(id) = self.members[member].marker {
            if !send(&SlowMessage::MarkerResponse(id).frame(self.mac)) {
                return false;
            }
            self.members[member].marker = None;
        }
        let teacher = self.states().position(|state| state == MemberState::Carrying);
        teacher != Some(member) || self.teaching.transmit(self.now, send)
    }

    pub(super) fn states(&self) -> impl Iterator<Item = MemberState> {
        self.members.iter().map(|member| member.state)
    }

    /// How often a member that was up has gone down.
    pub(super) fn losses(&self) -> u64 {
        self.losses
    }
}
