//! Finds out that another node has a peer's address (dataplane/NETWORK.md rule 13). It does no I/O.

use base::{Monotonic, NodeId};
use std::time::Duration;
use wire::messages::ApiVersionsRequest;
use wire::messages::api_versions_response::ApiVersion;
use wire::{ApiKey, ErrorCode, ErrorSet, KafkaString};

/// The right node disowns requests too, but only until both sides have the same metadata.
const DISOWNING_TIME_MAX: Duration = Duration::from_secs(1);

/// For errors and the log.
pub const WRONG_PEER: &str = "another node answers at its address; check DNS and advertised.listeners";

/// The broker that a connection is meant for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedBroker {
    pub cluster_id: KafkaString,
    pub node: NodeId,
}

impl ExpectedBroker {
    /// From this version on, ApiVersions can name a broker (KIP-1242).
    pub const VERSION: i16 = 5;

    /// Whether a broker with these versions understands `request`.
    pub fn can_ask(versions: &[ApiVersion]) -> bool {
        versions.iter().any(|api| api.api_key == ApiKey::ApiVersions.code() && api.max_version >= Self::VERSION)
    }

    pub fn request(&self) -> ApiVersionsRequest {
        ApiVersionsRequest {
            client_software_name: "pollux".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            cluster_id: Some(self.cluster_id.clone()),
            node_id: self.node.0,
            ..Default::default()
        }
    }

    /// Whether the answer to `request` comes from another broker.
    pub fn is_denied_by(error_code: i16) -> bool {
        error_code == ErrorCode::RebootstrapRequired.code()
    }
}

/// Judges the peer of one connection by its responses.
#[derive(Clone, Copy, Debug, Default)]
pub struct PeerSuspicion {
    /// Since then, each response has disowned its request.
    since: Option<Monotonic>,
}

impl PeerSuspicion {
    /// Whether a node may give this error to a request that is meant for another one.
    pub fn disowns(error_code: i16) -> bool {
        matches!(
            ErrorCode::from_code(error_code),
            Some(
                ErrorCode::NotLeaderOrFollower
                    | ErrorCode::NotController
                    | ErrorCode::NotCoordinator
                    | ErrorCode::UnknownTopicOrPartition
                    | ErrorCode::UnknownTopicId
                    | ErrorCode::UnknownLeaderEpoch
                    | ErrorCode::FencedLeaderEpoch
                    | ErrorCode::InvalidVoterKey
                    | ErrorCode::InconsistentClusterId
            )
        )
    }

    /// Takes the errors of a response. Returns whether the address counts as failed.
    pub fn condemns(&mut self, now: Monotonic, errors: ErrorSet) -> bool {
        self.since = errors.codes().any(PeerSuspicion::disowns).then_some(self.since.unwrap_or(now));
        self.since.is_some_and(|since| now.since(since) >= DISOWNING_TIME_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unbroken_second_of_disowning_condemns_an_address() {
        let mut suspicion = PeerSuspicion::default();
        for (millis, error, condemns) in [
            (0, ErrorCode::NotController, false),
            (999, ErrorCode::NotController, false),
            (1000, ErrorCode::RequestTimedOut, false),
            (2000, ErrorCode::InvalidVoterKey, false),
            (3000, ErrorCode::NotLeaderOrFollower, true),
        ] {
            let now = Monotonic::ZERO + Duration::from_millis(millis);
            assert_eq!(suspicion.condemns(now, ErrorSet::of(error.code())), condemns, "{millis}");
        }
    }
}
