//! When a loaded share partition compares its window with the stored state, which an operator may have changed.

#[derive(Debug, Default)]
pub(crate) struct StateCheck {
    /// The next call is a check.
    is_wanted: bool,
    /// Nothing is delivered until this check has passed.
    required: Option<Required>,
}

#[derive(Debug, PartialEq, Eq)]
enum Required {
    /// An older check may still be under way. Its result does not count.
    NotBegun,
    Begun,
}

impl StateCheck {
    /// Asks for one attempt. Deliveries go on.
    pub(crate) fn want(&mut self) {
        self.is_wanted = true;
    }

    pub(crate) fn require(&mut self) {
        self.is_wanted = true;
        self.required = Some(Required::NotBegun);
    }

    pub(crate) fn is_required(&self) -> bool {
        self.required.is_some()
    }

    pub(crate) fn is_due(&self) -> bool {
        self.is_wanted || self.is_required()
    }

    /// Returns whether the call that begins now is a check. A repeated check gives way to a write that a client awaits.
    pub(crate) fn begin_call(&mut self, is_write_awaited: bool) -> bool {
        if let Some(required) = &mut self.required {
            *required = Required::Begun;
        }
        std::mem::take(&mut self.is_wanted) || self.is_required() && !is_write_awaited
    }

    pub(crate) fn on_passed(&mut self) {
        self.required.take_if(|required| *required == Required::Begun);
    }
}
