//! A node that is only a controller may have no route to the brokers. So it lets a broker, the *relay*, ask for it.
//! controlplane/CLUSTER.md describes the design.

pub(super) mod courier;
pub(crate) mod messages;
pub(crate) mod orders;
