//! What the tier process does, without I/O of its own: copies, deletes and reads remote segments.
#![forbid(unsafe_code)]

pub mod bucket;
pub mod copy;
pub mod delete;
