//! What a share consumer gets, and what it answers.

use crate::Result;
use std::fmt::Debug;

/// The numbers are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acknowledgement {
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Delivery {
    pub offset: i64,
    pub count: i16,
}

pub(crate) fn deliveries(offsets: impl IntoIterator<Item = i64>, count: i16) -> Vec<Delivery> {
    offsets.into_iter().map(|offset| Delivery { offset, count }).collect()
}

/// The value of the record at this offset.
pub(crate) fn value_at(offset: i64) -> String {
    format!("record {offset}")
}

pub(crate) fn ensure_equal<T: Debug + PartialEq>(what: &str, found: T, expected: T) -> Result<()> {
    if found == expected { Ok(()) } else { Err(format!("{what}: {found:?} instead of {expected:?}").into()) }
}
