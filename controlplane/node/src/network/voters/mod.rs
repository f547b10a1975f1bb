//! Changes of the quorum's voters over the network (KIP-853). controlplane/CLUSTER.md#changes-of-voters has the rules.

mod messages;
pub(crate) mod own_voter;
pub(crate) mod request;
mod version_probe;
