//! The decisions about one replica. They are functions of its role, its survey and the catalog, and keep no state.

pub(crate) mod copy;
pub(crate) mod expiry;
pub(crate) mod recovery;
pub(crate) mod remote_log;
pub(crate) mod role;
