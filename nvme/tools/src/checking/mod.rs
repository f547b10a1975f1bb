//! Checks a namespace without changing it.

pub(crate) mod check;
pub(crate) mod copies;
pub(crate) mod ownership;
pub(crate) mod partition_check;
