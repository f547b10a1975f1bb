//! What a partition demands of idempotent producers, and when it forgets them.

pub(crate) mod producer_checks;
pub(crate) mod producer_expiry;
pub(crate) mod refused_batches;
pub(crate) mod sequence;
