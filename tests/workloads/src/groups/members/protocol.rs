//! What the three group protocols have in common.

use super::member::{Member, Turn};
use crate::{Checked, VersionedRequest};
use wire::ResponseKind;

/// When the next request of the protocol is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    AtOnce,
    AfterInterval,
    /// The request has failed. The member also looks for its coordinator again.
    AfterBackoff,
}

pub trait Protocol: Send + std::fmt::Debug {
    /// The next request that joins the group or stays in it.
    fn request(&mut self, member: &mut Member, turn: &mut Turn<'_>) -> VersionedRequest;

    /// `None` stands for a response that was lost.
    fn on_response(
        &mut self,
        response: Option<&ResponseKind>,
        member: &mut Member,
        turn: &mut Turn<'_>,
    ) -> Checked<Next>;

    /// The request of a member that closes, if it sends one.
    fn farewell(&self, member: &Member, turn: &mut Turn<'_>) -> Option<VersionedRequest>;
}
