//! What core 0 keeps track of on a node with several drives (dataplane/DRIVES.md).

pub(super) mod moves;
pub(super) mod spare_copies;
pub(super) mod states;
