//! Reads the structures of a namespace as they are on the medium.

pub(crate) mod batch_stream;
pub(crate) mod checkpoint_image;
pub(crate) mod image;
pub(crate) mod journal_walk;
pub(crate) mod log_part;
pub(crate) mod stored_topics;
