//! The place for the value of one record key.

use std::ops::Deref;
use std::sync::Arc;

/// The value that Kafka assumes while the log has no record for a key.
pub(crate) trait Unset {
    fn unset() -> Self;
}

impl<T: Unset> Unset for Arc<T> {
    fn unset() -> Self {
        Arc::new(T::unset())
    }
}

impl<T> Unset for Arc<[T]> {
    fn unset() -> Self {
        Arc::default()
    }
}

#[derive(Debug)]
pub(crate) struct Slot<T> {
    value: T,
    has_record: bool,
}

impl<T: Unset> Slot<T> {
    pub fn empty() -> Slot<T> {
        Slot { value: T::unset(), has_record: false }
    }

    pub fn has_record(&self) -> bool {
        self.has_record
    }

    /// `None` stands for a tombstone.
    pub fn swap(&mut self, value: Option<T>) -> Option<T> {
        let new = value.map_or_else(Slot::empty, |value| Slot { value, has_record: true });
        let old = std::mem::replace(self, new);
        old.has_record.then_some(old.value)
    }
}

impl<T> Deref for Slot<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}
