//! When a loaded share partition compares its window with the stored state, which an operator may have changed.

#[derive(Debug, Default)]
pub(crate) struct StateCheck {
    is_wanted: bool,
    /// Nothing is delivered until a check has passed.
    is_required: bool,
}

impl StateCheck {
    /// Asks for one attempt. Deliveries go on.
    pub(crate) fn want(&mut self) {
        self.is_wanted = true;
    }

    pub(crate) fn require(&mut self) {
        self.is_wanted = true;
        self.is_required = true;
    }

    pub(crate) fn is_required(&self) -> bool {
        self.is_required
    }

    pub(crate) fn is_due(&self) -> bool {
        self.is_wanted || self.is_required
    }

    /// Returns whether the call that begins now has to be a check.
    pub(crate) fn begin_call(&mut self) -> bool {
        std::mem::take(&mut self.is_wanted) || self.is_required
    }

    /// A check that began before the latest request for one proves nothing.
    pub(crate) fn on_passed(&mut self) {
        self.is_required &= self.is_wanted;
    }
}
