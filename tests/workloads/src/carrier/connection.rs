//! One connection of a client: ApiVersions, the login and its renewals, and the throttle.

use super::conversation::Conversation;
use super::transport::{Address, CarrierOptions, Surroundings};
use crate::dialect::Dialect;
use crate::{Checked, VersionedRequest, Violation, all_succeed};
use base::Monotonic;
use sasl::ClientLogin;
use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;
use wire::messages::ApiVersionsRequest;
use wire::{ApiKey, ResponseKind};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    AwaitsVersions,
    LogsIn,
    Ready,
}

pub struct Connection {
    id: u64,
    dialect: Dialect,
    conversation: Conversation,
    login: Option<ClientLogin>,
    stage: Stage,
    is_closed: bool,
    /// Each request with the place of its response.
    unsent: VecDeque<(usize, VersionedRequest)>,
    unanswered: VecDeque<(usize, ApiKey)>,
    muted_until: Monotonic,
    used_at: Monotonic,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}, {} unsent, {:?}", self.stage, self.unsent.len(), self.conversation)
    }
}

impl Connection {
    pub fn open(
        (host, port): &Address,
        dialect: Dialect,
        options: &CarrierOptions,
        around: &mut Surroundings<'_>,
    ) -> Connection {
        let mut connection = Connection {
            id: around.transport.connect(host, *port),
            dialect,
            conversation: Conversation::new(options.client_id.unwrap_or(dialect.client_id())),
            login: options.login.clone().map(ClientLogin::new),
            stage: Stage::Ready,
            is_closed: false,
            unsent: VecDeque::new(),
            unanswered: VecDeque::new(),
            muted_until: Monotonic::ZERO,
            used_at: around.time,
        };
        if dialect != Dialect::Plain {
            let request = ApiVersionsRequest {
                client_software_name: dialect.client_id().into(),
                client_software_version: "model".into(),
                ..Default::default()
            };
            connection.write(&VersionedRequest::new(3, request), false, around);
            connection.stage = Stage::AwaitsVersions;
        }
        connection
    }

    pub fn id(&self) -> u64 {
        self.id
    }

    pub fn receive(&mut self, bytes: &[u8]) {
        self.conversation.receive(bytes);
    }

    pub fn on_closed(&mut self) {
        self.is_closed = true;
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub fn is_waiting(&self) -> bool {
        !self.unsent.is_empty() || !self.unanswered.is_empty()
    }

    pub fn is_idle_too_long(&self, now: Monotonic) -> bool {
        !self.is_waiting() && now.since(self.used_at) > self.dialect.idle_max()
    }

    pub fn muted_until(&self) -> Monotonic {
        self.muted_until
    }

    pub fn unanswered(&self) -> impl Iterator<Item = ApiKey> {
        self.unanswered.iter().map(|(_, api)| *api)
    }

    pub fn send(&mut self, place: usize, request: VersionedRequest, around: &mut Surroundings<'_>) {
        if around.time < self.muted_until {
            let waits = self.dialect.waits_when_throttled();
            around.history.count(if waits {
                "requests kept back by a throttle"
            } else {
                "requests sent despite a throttle"
            });
        }
        self.unsent.push_back((place, request));
        self.flush(around);
    }

    /// Sends the requests that need not wait any longer.
    pub fn flush(&mut self, around: &mut Surroundings<'_>) {
        let is_muted = around.time < self.muted_until && self.dialect.waits_when_throttled();
        if self.unsent.is_empty() || self.stage != Stage::Ready || self.is_closed || is_muted {
            return;
        }
        if let Some(login) = &mut self.login {
            let situation = if login.is_complete() { "re-authentications of clients" } else { "logins of clients" };
            if let Some(frame) = login.begin_if_due(around.time) {
                around.history.count(situation);
                self.stage = Stage::LogsIn;
                return around.transport.send(self.id, frame.into(), false);
            }
        }
        while let Some((place, request)) = self.unsent.pop_front() {
            self.unanswered.push_back((place, request.body.api()));
            self.write(&request, self.dialect != Dialect::Plain, around);
        }
    }

    fn write(&mut self, request: &VersionedRequest, may_be_late: bool, around: &mut Surroundings<'_>) {
        let VersionedRequest { version, body } = request;
        let (_, frame) =
            self.conversation.request(body.api(), *version, Some(around.time), |out| body.encode(out, *version));
        self.used_at = around.time;
        around.transport.send(self.id, frame.freeze(), may_be_late);
    }

    /// Returns the next response to a request of the client, with its place.
    pub fn next_response(&mut self, around: &mut Surroundings<'_>) -> Checked<Option<(usize, ResponseKind)>> {
        while let Some(frame) = self.conversation.next_frame()? {
            if let Some(login) = self.login.as_mut().filter(|login| self.stage == Stage::LogsIn && login.awaits(&frame))
            {
                match login.on_frame_blocking(around.time, &frame).map_err(|error| Violation(error.to_string()))? {
                    Some(frame) => around.transport.send(self.id, frame.into(), false),
                    None => self.stage = Stage::Ready,
                }
                continue;
            }
            let (_, response) = self.conversation.decode(&frame)?;
            if let millis @ 1.. = throttle_time_ms(&response) {
                around.history.count("throttled responses");
                self.muted_until = self.muted_until.max(around.time + Duration::from_millis(millis as u64));
            }
            match &response {
                ResponseKind::ApiVersions(versions) if self.stage == Stage::AwaitsVersions => {
                    all_succeed("ApiVersions", [versions.error_code])?;
                    self.stage = Stage::Ready;
                }
                _ => return Ok(self.unanswered.pop_front().map(|(place, _)| (place, response))),
            }
        }
        Ok(None)
    }
}

fn throttle_time_ms(response: &ResponseKind) -> i32 {
    macro_rules! field_of {
        ($($api:ident)*) => {
            match response {
                $(ResponseKind::$api(response) => response.throttle_time_ms,)*
                _ => 0,
            }
        };
    }
    field_of! {
        ApiVersions Metadata FindCoordinator Produce Fetch ListOffsets OffsetForLeaderEpoch OffsetCommit OffsetFetch
        JoinGroup SyncGroup Heartbeat LeaveGroup ConsumerGroupHeartbeat StreamsGroupHeartbeat ShareGroupHeartbeat
        ShareFetch ShareAcknowledge InitProducerId AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit EndTxn
        CreateTopics CreatePartitions DeleteTopics DeleteRecords IncrementalAlterConfigs AlterPartitionReassignments
        ElectLeaders UpdateFeatures AddRaftVoter RemoveRaftVoter DescribeGroups ConsumerGroupDescribe
        StreamsGroupDescribe DescribeShareGroupOffsets DescribeProducers ListTransactions
    }
}
