//! The settings of consumer groups (KIP-848), streams groups (KIP-1071) and share groups (KIP-932).

pub(crate) mod assignors;
mod group_number;
pub(crate) mod protocols;
pub(crate) mod share;
