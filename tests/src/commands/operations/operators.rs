//! Two users who run commands on one node.

use crate::commands::invocation::{Invocation, PATIENCE};
use crate::{Result, wait};
use std::net::SocketAddr;

pub(crate) struct Operators<'a> {
    /// Everybody is a super user here.
    pub open: SocketAddr,
    /// A command of a user who may describe the cluster, use the topic `orders` and the group `billing`, and no more.
    pub alice: &'a dyn Fn(&str) -> Invocation,
}

impl Operators<'_> {
    pub(super) fn admin(&self, line: &str) -> Invocation {
        Invocation::at(self.open, line)
    }

    pub(super) fn alice(&self, line: &str) -> Invocation {
        (self.alice)(line)
    }

    /// A new right may need a moment.
    pub(super) fn await_refusal(&self, line: &str, reason: &str) -> Result<()> {
        wait::until_success(line, PATIENCE, || self.alice(line).fails(1, reason).map(drop))
    }
}
