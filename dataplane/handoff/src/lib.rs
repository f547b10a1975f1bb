//! What one core asks another, and the rings that carry it: commands, outcomes, and the errors in them.
//!
//! The core of a connection sends a `Command` to each core that owns partitions of the request, and gets one `Outcome`
//! for it. Produce requests for partitions of the connection's own core need no command (`direct_append.rs`). This
//! crate knows neither sockets nor logs. Invariant: a ring keeps the order of its messages. A push can fail when the
//! ring is full. `Mesh` in `dataplane/core` then keeps the message and holds its client back, so that no message is
//! lost (dataplane/README.md rule 4). Tests: `ring.rs`, and the simulator for whole requests.

pub mod command;
pub mod direct_append;
pub mod division;
pub mod entry;
pub mod error;
pub mod fetched;
pub mod follower_round;
pub mod leading;
pub mod outcome;
pub mod partition_notice;
pub mod published_offsets;
pub mod refused_batch;
pub mod ring;
pub mod share;
pub mod spare_lists;

pub use command::*;
pub use direct_append::*;
pub use division::*;
pub use entry::*;
pub use error::*;
pub use fetched::*;
pub use follower_round::*;
pub use leading::*;
pub use outcome::*;
pub use partition_notice::*;
pub use published_offsets::*;
pub use refused_batch::*;
pub use share::*;
pub use spare_lists::*;
