//! Who has sent a request, what that sender may do, and the record of what it has done (controlplane/SECURITY.md).

pub(crate) mod audit;
pub(crate) mod rules;
pub(crate) mod sender;
