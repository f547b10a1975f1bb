//! The integration tests of `controlplane/coordinators`. They are one executable, because linking takes long.

mod commits;
mod common;
mod compacted;
mod golden;
mod limits;
mod rebalance;
mod replay;
mod runtime;
mod script;
mod statics;
