//! Judges whether a node was right to admit or to refuse somebody.
//!
//! A permit changes at most once. So a repeated or late admin request cannot undo its change, and a node that has shown
//! the change must show it for ever, also after a restart.

use crate::multi_node::fabric::BROKER_PORT;
use crate::multi_node::probe::Outcome;
use base::{NodeId, SortedSet};
use sasl::SaslClient;
use wire::{ApiKey, ErrorCode};
use workloads::{Checked, VersionedRequest, Violation};

const DENIALS: [ErrorCode; 4] = [
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Admitted,
    Refused,
}

/// One thing that one user tries.
pub struct Permit {
    who: String,
    pub login: SaslClient,
    pub request: VersionedRequest,
    pub port: u16,
    at_first: Verdict,
    is_changed: bool,
    /// The nodes that have shown the change.
    informed: SortedSet<NodeId>,
}

impl Permit {
    pub fn new(who: &str, login: SaslClient, request: VersionedRequest, at_first: Verdict) -> Permit {
        Permit {
            who: who.to_owned(),
            login,
            request,
            port: BROKER_PORT,
            at_first,
            is_changed: false,
            informed: SortedSet::new(),
        }
    }

    pub fn at_port(self, port: u16) -> Permit {
        Permit { port, ..self }
    }

    /// ApiVersions needs no right, so only the login decides.
    pub fn is_about_login(&self) -> bool {
        self.request.body.api() == ApiKey::ApiVersions
    }

    /// The operator begins to change it.
    pub fn change(&mut self) {
        self.is_changed = true;
    }

    pub fn is_changed(&self) -> bool {
        self.is_changed
    }

    pub fn is_current(&self, verdict: Verdict) -> bool {
        (verdict != self.at_first) == self.is_changed
    }

    /// `None` if the outcome does not show what the node has decided.
    pub fn judge(&mut self, node: NodeId, outcome: &Outcome) -> Checked<Option<Verdict>> {
        let wrong = |what: &str| {
            Violation(format!("node {} {what}: {} gets {outcome:?} for {}", node.0, self.who, self.request.body.api()))
        };
        let verdict = match outcome {
            Outcome::LoginRefused if self.is_about_login() => Verdict::Refused,
            Outcome::LoginRefused => return Err(wrong("refuses a right password")),
            Outcome::Failed(error) if DENIALS.contains(error) => Verdict::Refused,
            // The right comes before the leadership.
            Outcome::Failed(ErrorCode::NotLeaderOrFollower) => Verdict::Admitted,
            Outcome::Failed(error) if error.is_retriable() => return Ok(None),
            Outcome::Lost => return Ok(None),
            Outcome::Served(_) | Outcome::Failed(_) => Verdict::Admitted,
        };
        match verdict {
            _ if verdict == self.at_first && self.informed.contains(&node) => return Err(wrong("forgets a change")),
            _ if verdict == self.at_first => {}
            _ if self.is_changed => drop(self.informed.insert(node)),
            Verdict::Admitted => return Err(wrong("lets somebody in")),
            Verdict::Refused => return Err(wrong("refuses a permitted client")),
        }
        Ok(Some(verdict))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conditions::requests::fetch;
    use crate::multi_node::security::{STRANGER, plain_account};
    use wire::ResponseKind;
    use wire::messages::ApiVersionsRequest;

    #[test]
    fn a_wrong_verdict_on_a_login_or_a_right_is_a_violation() {
        let served = Outcome::Served(Box::new(ResponseKind::ApiVersions(Default::default())));
        let [one, other] = [1, 2].map(NodeId);
        for (request, refused) in [
            (VersionedRequest::new(0, ApiVersionsRequest::default()), Outcome::LoginRefused),
            (fetch("topic", 0), Outcome::Failed(ErrorCode::TopicAuthorizationFailed)),
        ] {
            let permit = |at_first| Permit::new(STRANGER, plain_account(STRANGER), request.clone(), at_first);
            assert!(permit(Verdict::Refused).judge(one, &served).unwrap_err().0.contains("lets somebody in"));
            let mut revoked = permit(Verdict::Admitted);
            assert!(revoked.judge(one, &refused).unwrap_err().0.contains("refuses a permitted client"));
            revoked.change();
            assert_eq!(revoked.judge(one, &refused), Ok(Some(Verdict::Refused)));
            assert_eq!(revoked.judge(other, &served), Ok(Some(Verdict::Admitted)), "another node may lag");
            assert!(!revoked.is_current(Verdict::Admitted));
            assert!(revoked.judge(one, &served).unwrap_err().0.contains("forgets a change"));
        }
    }
}
