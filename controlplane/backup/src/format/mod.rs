//! The objects of a backup (controlplane/backup/README.md#the-format). No code here does I/O.

pub(crate) mod encoding;
mod envelope;
pub(crate) mod finding;
pub(crate) mod keys;
pub(crate) mod log;
pub(crate) mod marks;
pub(crate) mod pack;
pub(crate) mod point;
pub(crate) mod series;
