//! The commands that manage a cluster. Each module is one subcommand of `pollux`, or is shared by them.

pub(crate) mod acl;
pub(crate) mod cluster;
pub(crate) mod context;
pub(crate) mod group;
pub(crate) mod migration;
pub(crate) mod quota;
mod settings;
pub(crate) mod topic;
pub(crate) mod transaction;
pub(crate) mod user;
mod user_file;

pub use settings::without_unit;
