//! Whether other brokers may have taken over this node's groups without its knowledge. Its coordinator would then name
//! old offsets, and a consumer would process records twice. A write needs no such care, because its followers refuse it.

use super::patience::TICK;
use std::time::Duration;

/// A running node gets the metadata of its handover within this time.
const CATCH_UP_TIME: Duration = Duration::from_secs(1);
/// Without a controller, the data plane sees by its followers whether it is cut off. That takes twice the limit, and this.
const CUT_OFF_MARGIN: Duration = Duration::from_secs(2);

/// What happens to an OffsetFetch that has had to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Wait,
    Answer,
    /// Only the data plane can tell. It decides when the client asks again.
    Close,
}

#[derive(Debug, Default)]
pub(super) struct Doubt {
    /// What is left of the `CATCH_UP_TIME`.
    catch_up: Duration,
    without_contact_for: Duration,
    is_listed: bool,
}

impl Doubt {
    /// The shortest gap, beyond the usual time between two ticks, that may have cost a handover.
    pub fn gap_min(patience: Duration) -> Duration {
        patience.saturating_sub(TICK * 2)
    }

    pub fn on_tick(&mut self, has_stood_still: bool, has_contact: bool) {
        self.catch_up = if has_stood_still { CATCH_UP_TIME } else { self.catch_up.saturating_sub(TICK) };
        self.without_contact_for = if has_contact { Duration::ZERO } else { self.without_contact_for + TICK };
    }

    /// Takes whether the last bulletin has this node as ill.
    pub fn set_listed(&mut self, is_listed: bool) {
        if !std::mem::replace(&mut self.is_listed, is_listed) && is_listed {
            self.catch_up = CATCH_UP_TIME;
        }
    }

    /// No count of ticks is running.
    pub fn is_settled(&self) -> bool {
        self.catch_up.is_zero() && self.without_contact_for.is_zero()
    }

    pub fn verdict(&self, patience: Duration) -> Verdict {
        let awaits_cut_off = (TICK..patience * 2 + CUT_OFF_MARGIN).contains(&self.without_contact_for);
        if awaits_cut_off || !self.catch_up.is_zero() {
            Verdict::Wait
        } else if self.is_listed || !self.without_contact_for.is_zero() {
            Verdict::Close
        } else {
            Verdict::Answer
        }
    }
}
