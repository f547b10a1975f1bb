//! Deliberate mistakes, which prove that the simulation in `nvme/log/tests` finds them. Only a build with the feature
//! `mistakes` can make one, and only tests ask for that feature.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// A pass does not flush its new extents before the journal names them.
    SwapWithoutFlush,
    /// A delete horizon counts as passed 1 ms too early.
    EarlyTombstoneRemoval,
    /// The record that finds the map full counts as superseded.
    NewestRecordLost,
}

#[cfg(feature = "mistakes")]
thread_local! {
    static MADE: std::cell::Cell<Option<Mistake>> = const { std::cell::Cell::new(None) };
}

#[cfg(feature = "mistakes")]
impl Mistake {
    pub fn make_on_this_thread(self) {
        MADE.set(Some(self));
    }

    pub fn is_made(self) -> bool {
        MADE.get() == Some(self)
    }
}

#[cfg(not(feature = "mistakes"))]
impl Mistake {
    #[inline(always)]
    pub const fn is_made(self) -> bool {
        false
    }
}
