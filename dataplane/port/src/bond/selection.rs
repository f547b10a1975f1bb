//! Chooses the links that form the group of LACP: all those that lead to one partner.

use crate::bond::lacp::{LacpLink, PartnerGroup, SHORT_TIMEOUT};
use base::Monotonic;

#[derive(Debug, Default)]
pub(super) struct Selection {
    chosen: Option<PartnerGroup>,
    /// When the group was chosen, or when one of its links has last carried frames.
    worked_at: Monotonic,
}

impl Selection {
    /// A group stays while it works. If the links lead to two partners, one that does not agree in time loses its turn.
    pub(super) fn select(&mut self, now: Monotonic, links: &mut [LacpLink]) {
        let groups = || links.iter().filter_map(LacpLink::group);
        if links.iter().any(|link| link.group() == self.chosen && link.is_distributing()) {
            self.worked_at = now;
        }
        let is_gone = groups().all(|group| Some(group) != self.chosen);
        let other = groups().find(|group| Some(*group) != self.chosen);
        if is_gone || (other.is_some() && now.since(self.worked_at) >= SHORT_TIMEOUT) {
            self.chosen = other;
            self.worked_at = now;
        }
        for link in links {
            link.set_selected(self.chosen.is_some() && link.group() == self.chosen);
        }
    }
}
