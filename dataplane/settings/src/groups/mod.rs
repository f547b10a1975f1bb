//! The settings of consumer groups (KIP-848) and streams groups (KIP-1071).

pub(crate) mod assignors;
mod group_number;
pub(crate) mod protocols;
