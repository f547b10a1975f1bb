//! A request that changes the voters, from its arrival at this controller to its response.
//!
//! The request waits until the quorum allows the change, and then until the change is committed. It holds nothing while
//! it waits, so other requests can pass it.

use super::messages::{current_leader, decode_change, encode_error};
use super::version_probe::VersionProbe;
use crate::metadata::pipeline::{Fate, MetadataPipeline, Uncommitted, requests};
use crate::network::sockets::Sockets;
use access::audit;
use base::{LeaderEpoch, Monotonic, Now, Offset};
use controller::{ApiError, Requester};
use image::FEATURE_KRAFT;
use quorum::{DYNAMIC_KRAFT_VERSION, StateName, VoterChange, VoterChangeError};
use std::time::Duration;
use wire::messages::UpdateFeaturesRequest;
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

pub(crate) const VOTER_APIS: [ApiKey; 3] = [ApiKey::AddRaftVoter, ApiKey::RemoveRaftVoter, ApiKey::UpdateRaftVoter];
/// How long a request waits until its change is possible, and how long it then waits for the commit.
pub(super) const VOTER_WAIT_MAX: Duration = Duration::from_secs(5);

enum Stage {
    Arrived,
    Waiting(VoterChange),
    Appended {
        epoch: LeaderEpoch,
        offset: Offset,
    },
    /// The quorum has appended the new kraft.version, and the controller the rest of UpdateFeatures.
    Decided(Box<Uncommitted>),
}

/// The response, or `None` while the request waits.
type Progress = Result<Option<ResponseKind>, ApiError>;

pub(crate) struct VoterRequest {
    version: i16,
    request: RequestKind,
    requester: Requester,
    stage: Stage,
    probe: Option<VersionProbe>,
    deadline: Monotonic,
}

impl VoterRequest {
    /// Whether a request has to become a `VoterRequest`, instead of going straight to the controller.
    pub fn is_needed(request: &RequestKind, metadata: &MetadataPipeline) -> bool {
        let RequestKind::UpdateFeatures(request) = request else { return VOTER_APIS.contains(&request.api()) };
        let mut updates = request.feature_updates.iter();
        metadata.quorum().kraft_version() < DYNAMIC_KRAFT_VERSION
            && updates.any(|it| it.feature == FEATURE_KRAFT && it.max_version_level == DYNAMIC_KRAFT_VERSION)
    }

    pub fn new(version: i16, request: RequestKind, requester: Requester, now: Monotonic) -> VoterRequest {
        VoterRequest { version, request, requester, stage: Stage::Arrived, probe: None, deadline: now + VOTER_WAIT_MAX }
    }

    pub fn deadline(&self) -> Monotonic {
        self.deadline
    }

    /// Returns the response when the request has ended.
    pub fn advance(
        &mut self,
        metadata: &mut MetadataPipeline,
        sockets: &mut Sockets,
        now: Now,
    ) -> Option<ResponseKind> {
        let outcome = self.step(metadata, sockets, now).transpose()?;
        self.abandon(sockets);
        Some(outcome.unwrap_or_else(|error| {
            let response = self.refusal(error);
            metadata.audit_refusal(self.requester.rights.caller(), &response, now.monotonic);
            response
        }))
    }

    /// A change that is in the log still takes effect.
    pub fn abandon(&mut self, sockets: &mut Sockets) {
        if let Some(probe) = self.probe.take() {
            probe.close(sockets);
        }
    }

    fn step(&mut self, metadata: &mut MetadataPipeline, sockets: &mut Sockets, now: Now) -> Progress {
        let quorum = metadata.quorum();
        let is_leader = match &self.stage {
            Stage::Arrived => {
                self.requester.check_cluster(self.request.api())?;
                self.stage = Stage::Waiting(decode_change(&self.request, metadata.cluster_id(), quorum.epoch())?);
                return self.step(metadata, sockets, now);
            }
            Stage::Waiting(change) => return self.try_change(change.clone(), metadata, sockets, now),
            Stage::Appended { epoch, .. } if *epoch != quorum.epoch() => false,
            // A leader that has removed itself has resigned by now, but it is still in its epoch.
            Stage::Appended { offset, .. } if quorum.high_watermark() > Some(*offset) => {
                return Ok(Some(self.success()));
            }
            Stage::Appended { .. } => quorum.state() == StateName::Leader,
            Stage::Decided(decided) => match metadata.fate(decided) {
                Some(Fate::Published) => return Ok(Some(decided.response().clone())),
                fate => fate.is_none(),
            },
        };
        if !is_leader {
            return Err(encode_error(&VoterChangeError::NotLeader));
        }
        let message = "The change is not committed yet. It may still take effect.";
        self.wait(ApiError::new(ErrorCode::RequestTimedOut, message), now)
    }

    fn try_change(
        &mut self,
        mut change: VoterChange,
        metadata: &mut MetadataPipeline,
        sockets: &mut Sockets,
        now: Now,
    ) -> Progress {
        if let Err(error) = metadata.check_voter_change(&change, now).map_err(|error| encode_error(&error)) {
            let may_pass = error.code == ErrorCode::RequestTimedOut;
            return if may_pass && self.sender_can_wait() { self.wait(error, now) } else { Err(error) };
        }
        if let VoterChange::Add(voter) = &mut change {
            let probe = self.probe.get_or_insert_with(|| {
                let own = metadata.quorum().local_voter();
                let endpoint = own.endpoints.first().and_then(|own| voter.endpoint(&own.listener));
                VersionProbe::send(endpoint.expect("the quorum has checked the listeners").clone().into(), sockets)
            });
            let Some(levels) = probe.levels(sockets)? else {
                let error = probe.failure("no response came in time");
                return self.wait(error, now);
            };
            voter.versions = levels;
        }
        if let Some(response) = self.validate_features(metadata, now) {
            return Ok(Some(response));
        }
        let end = metadata.quorum().next_offset();
        let offset = metadata.change_voters(&change, now).map_err(|error| encode_error(&error))?;
        if offset >= end {
            audit::admin_change(self.requester.rights.caller(), self.request.api(), &describe(&change));
        }
        self.deadline = now.monotonic + VOTER_WAIT_MAX;
        self.stage = match change {
            VoterChange::RaiseVersion => Stage::Decided(Box::new(requests::decide(
                metadata,
                self.version,
                &self.request,
                Some(&self.requester),
                now,
            ))),
            _ => Stage::Appended { epoch: metadata.quorum().epoch(), offset },
        };
        Ok((!self.sender_can_wait()).then(|| self.success()))
    }

    /// All updates of an UpdateFeatures succeed, or none. Returns the response if the request must change nothing.
    fn validate_features(&self, metadata: &mut MetadataPipeline, now: Now) -> Option<ResponseKind> {
        let RequestKind::UpdateFeatures(request) = &self.request else { return None };
        let trial = UpdateFeaturesRequest { validate_only: true, ..request.clone() };
        let response =
            requests::decide(metadata, self.version, &trial.into(), Some(&self.requester), now).into_response();
        let is_valid = matches!(&response, ResponseKind::UpdateFeatures(response) if response.error_code == 0);
        (request.validate_only || !is_valid).then_some(response)
    }

    /// A controller of Kafka does not fetch while its own request is open, and a commit may need that fetch.
    fn sender_can_wait(&self) -> bool {
        match &self.request {
            RequestKind::AddRaftVoter(request) => request.ack_when_committed,
            request => request.api() != ApiKey::UpdateRaftVoter,
        }
    }

    fn wait(&self, error_if_late: ApiError, now: Now) -> Progress {
        if now.monotonic < self.deadline { Ok(None) } else { Err(error_if_late) }
    }

    fn success(&self) -> ResponseKind {
        controller::error_response(self.version, &self.request, ErrorCode::None)
    }

    fn refusal(&self, mut error: ApiError) -> ResponseKind {
        if self.request.api() == ApiKey::UpdateFeatures {
            error.code = match (error.code, &self.stage) {
                (ErrorCode::NotLeaderOrFollower, _) => ErrorCode::NotController,
                (_, Stage::Waiting(_)) => ErrorCode::InvalidUpdateVersion,
                (code, _) => code,
            };
        }
        controller::refusal(self.version, &self.request, &error)
    }
}

/// Whether the response to a change of voters says that another node has to be asked.
pub(crate) fn says_not_leader(response: &ResponseKind) -> bool {
    match response {
        ResponseKind::AddRaftVoter(response) => response.error_code == ErrorCode::NotLeaderOrFollower.code(),
        ResponseKind::RemoveRaftVoter(response) => response.error_code == ErrorCode::NotLeaderOrFollower.code(),
        ResponseKind::UpdateFeatures(response) => response.error_code == ErrorCode::NotController.code(),
        _ => false,
    }
}

/// Completes a response to UpdateRaftVoter, unless its receiver may not know the leader.
pub(crate) fn name_leader(response: &mut ResponseKind, metadata: &MetadataPipeline, listener: &str) {
    if let ResponseKind::UpdateRaftVoter(response) = response
        && response.error_code != ErrorCode::ClusterAuthorizationFailed.code()
    {
        response.current_leader = current_leader(metadata.quorum(), listener);
    }
}

fn describe(change: &VoterChange) -> String {
    match change {
        VoterChange::Add(voter) => format!("added voter {}", voter.key),
        VoterChange::Remove(key) => format!("removed voter {key}"),
        VoterChange::Update(voter) => format!("updated the listeners and levels of voter {}", voter.key),
        VoterChange::RaiseVersion => format!("set feature {FEATURE_KRAFT} to {DYNAMIC_KRAFT_VERSION}"),
    }
}
