//! Who belongs to a cluster: the voters and observers of the metadata log (KIP-853), and the registered nodes.

mod changes;
mod members;
mod registrations;

pub use changes::{NewVoter, add_voter, remove_voter, upgrade_quorum};
pub(crate) use members::following_voters;
pub use members::{ControllerEndpoint, QuorumMember, QuorumMembers, fetching_nodes, quorum_members};
pub use registrations::{unregister_broker, unregister_controller};
