//! Client quotas (KIP-13, KIP-55, KIP-124, KIP-599, KIP-612): which one applies, and how much of it is used.

mod debt;
pub(crate) mod ledger;
pub(crate) mod quotas;
pub(crate) mod sampled_rate;
