//! Chooses the links that form the group of LACP: all those that lead to one partner.

use crate::bond::lacp::{LacpLink, PartnerGroup, SHORT_TIMEOUT};
use base::Monotonic;

/// The turn of a partner grows from 3 s to at most 48 s, which outlasts the slow period of LACP.
const DOUBLINGS_MAX: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Selection {
    chosen: Option<PartnerGroup>,
    /// When the group was chosen, or when one of its links has last carried frames.
    worked_at: Monotonic,
    /// How often a partner has lost its turn since a link has last carried frames, up to `DOUBLINGS_MAX`.
    doublings: u32,
}

impl Selection {
    /// A group stays while it works. If the links lead to two partners, one that does not agree in time loses its turn.
    /// The next turn is twice as long, so two slow partners do not alternate for ever.
    pub(super) fn select(&mut self, now: Monotonic, links: &mut [LacpLink]) {
        let groups = || links.iter().filter_map(LacpLink::group);
        if links.iter().any(|link| link.group() == self.chosen && link.is_distributing()) {
            self.worked_at = now;
            self.doublings = 0;
        }
        let is_gone = groups().all(|group| Some(group) != self.chosen);
        let other = groups().find(|group| Some(*group) != self.chosen);
        let turn = SHORT_TIMEOUT * (1 << self.doublings);
        if is_gone || (other.is_some() && now.since(self.worked_at) >= turn) {
            self.doublings = DOUBLINGS_MAX.min(self.doublings + u32::from(!is_gone));
            self.chosen = other;
            self.worked_at = now;
        }
        for link in links {
            link.set_selected(self.chosen.is_some() && link.group() == self.chosen);
        }
    }
}
