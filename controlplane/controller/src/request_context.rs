//! What the handler of a request gets, and what it returns.

use crate::broker_sessions::BrokerSessions;
use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::options::{BATCH_BYTES_MAX, RECORDS_MAX};
use crate::placement::Choices;
use crate::schedule::Schedule;
use crate::security::mutation_quota::MutationAccount;
use crate::security::requester::Requester;
use crate::security::token_hmacs::TokenHmacs;
use base::{Monotonic, Now, WallMillis};
use image::{FEATURE_KRAFT, MetadataRecord, MetadataVersion};
use wire::{ErrorCode, ResponseKind};

/// What a decision depends on besides the request and the controller's state.
pub struct RequestContext<'a> {
    pub now: Now,
    /// The version of the request.
    pub version: i16,
    pub choices: &'a mut dyn Choices,
    /// The finalized level of kraft.version, which the quorum keeps.
    pub kraft_version: i16,
    /// `None` if this process asks for itself, and not for a client.
    pub requester: Option<&'a Requester>,
}

/// The parts of the active controller that requests may read and change, and the context of the request. Changes to the
/// metadata are returned as records.
pub(crate) struct ActiveController<'a> {
    pub state: ClusterState<'a>,
    pub sessions: &'a mut BrokerSessions,
    pub schedule: &'a mut Schedule,
    pub requester: &'a Requester,
    pub mutations: MutationAccount<'a>,
    pub token_hmacs: Option<&'a TokenHmacs>,
    pub now: Monotonic,
    pub wall: WallMillis,
    pub version: i16,
    pub choices: &'a mut dyn Choices,
    pub kraft_version: i16,
}

impl ActiveController<'_> {
    pub fn finalized_level(&self, feature: &str) -> i16 {
        match feature {
            MetadataVersion::FEATURE => self.state.level().0,
            FEATURE_KRAFT => self.kraft_version,
            _ => self.state.image.features.level(feature),
        }
    }
}

/// The records of a request, before they are applied, and its response.
pub(crate) struct Decision {
    pub records: Vec<MetadataRecord>,
    /// `None` if the event did as much as one event may. Then the request has to run again.
    pub response: Option<ResponseKind>,
}

impl Decision {
    /// For records that take effect together or not at all, so all of them must fit into one batch.
    pub fn atomic(records: Vec<MetadataRecord>, response: impl Into<ResponseKind>) -> ApiResult<Decision> {
        if records.len() > RECORDS_MAX {
            return Err(too_many_records());
        }
        Ok(Decision::divisible(records, response))
    }

    /// As `atomic`, for records with texts whose length nothing has checked. A batch that the log refuses would also
    /// fail the requests of other clients.
    pub fn bounded(records: Vec<MetadataRecord>, response: impl Into<ResponseKind>) -> ApiResult<Decision> {
        let bytes: Option<usize> = records.iter().map(MetadataRecord::encoded_size).sum();
        bytes.filter(|bytes| *bytes <= BATCH_BYTES_MAX).ok_or_else(too_many_records)?;
        Decision::atomic(records, response)
    }

    /// For records that are correct one by one: they may be spread over several batches.
    pub fn divisible(records: Vec<MetadataRecord>, response: impl Into<ResponseKind>) -> Decision {
        Decision { records, response: Some(response.into()) }
    }

    /// Drops the records if the client only asks whether the request is valid.
    pub fn validate_only(self, validate_only: bool) -> Decision {
        if validate_only { Decision { records: Vec::new(), ..self } } else { self }
    }
}

pub(crate) fn too_many_records() -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, "Unable to perform excessively large batch operation.")
}
