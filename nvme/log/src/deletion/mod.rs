//! Removes records from the start of a log (retention) and from its end (truncation), and forgets idle producers.

mod first_segment;
pub(crate) mod producer_expiry;
pub(crate) mod retention;
pub(crate) mod truncation;
pub(crate) mod truncation_search;
pub(crate) mod truncations;
