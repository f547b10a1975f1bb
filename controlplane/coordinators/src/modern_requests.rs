//! Passes the requests of the consumer protocol and the streams protocol to their shards, after the checks that need
//! no group.

use crate::combined_responses::Parts;
use crate::group::{
    GroupContext, GroupOutcome, Groups, Refusal, Sender, check_consumer_heartbeat, check_streams_heartbeat,
    consumer_heartbeat, describe_consumer_group, describe_streams_group, streams_heartbeat,
};
use crate::messages::CoordinatorRequest;
use crate::response::{ModernDescription, Reply, WaitingClient};
use crate::turn::CoordinatorTurn;
use access::{AclOperation, AclResource};
use base::PartitionIndex;
use std::collections::{BTreeMap, BTreeSet};
use wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, StreamsGroupDescribeRequest,
    StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use wire::{ApiKey, ErrorCode, KafkaString, RequestKind};

/// The status of a topology description that no plugin stores.
const DESCRIPTION_NOT_STORED: i8 = 1;

pub(crate) const MODERN_APIS: [ApiKey; 5] = [
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::StreamsGroupHeartbeat,
    ApiKey::StreamsGroupDescribe,
    ApiKey::StreamsGroupTopologyDescriptionUpdate,
];

pub(crate) fn handle_modern_request(turn: &mut CoordinatorTurn<'_>, request: &CoordinatorRequest) {
    let protocols = &turn.groups.settings().protocols;
    let is_enabled = match request.body.api() {
        ApiKey::ConsumerGroupHeartbeat | ApiKey::ConsumerGroupDescribe => {
            protocols.serves_consumer() && turn.topics.feature_level("group.version") > 0
        }
        _ => protocols.serves_streams() && turn.topics.feature_level("streams.version") > 0,
    };
    let waiting = WaitingClient { token: request.token, version: request.version };
    let sender = Sender { waiting, client: &request.client, rights: &request.rights };
    let mut handler = ModernHandler { turn, sender, is_enabled };
    match &request.body {
        RequestKind::ConsumerGroupHeartbeat(body) => handler.consumer_heartbeat(body),
        RequestKind::ConsumerGroupDescribe(body) => handler.describe_consumer_groups(body),
        RequestKind::StreamsGroupHeartbeat(body) => handler.streams_heartbeat(body),
        RequestKind::StreamsGroupDescribe(body) => handler.describe_streams_groups(body),
        RequestKind::StreamsGroupTopologyDescriptionUpdate(body) => handler.refuse_description(&body.group_id),
        other => unreachable!("MODERN_APIS does not contain {:?}", other.api()),
    }
}

/// One request, and what is needed to answer it.
struct ModernHandler<'a, 'c> {
    turn: &'a mut CoordinatorTurn<'c>,
    sender: Sender<'a>,
    /// The settings and the feature level allow the protocol of the request.
    is_enabled: bool,
}

impl ModernHandler<'_, '_> {
    fn check_access(&self, operation: AclOperation, group: &str) -> Result<(), ErrorCode> {
        if !self.is_enabled {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let is_allowed = self.sender.rights.allows(operation, AclResource::Group(group));
        if is_allowed { Ok(()) } else { Err(ErrorCode::GroupAuthorizationFailed) }
    }

    fn consumer_heartbeat(&mut self, body: &ConsumerGroupHeartbeatRequest) {
        let sender = &self.sender;
        match self.consumer_shard(body) {
            Ok(at) => self.turn.run_groups(at, |groups, context| consumer_heartbeat(context, groups, sender, body)),
            Err(refusal) => self.turn.respond(sender.waiting, refusal.to_consumer()),
        }
    }

    fn consumer_shard(&self, body: &ConsumerGroupHeartbeatRequest) -> Result<PartitionIndex, Refusal> {
        self.check_access(AclOperation::Read, &body.group_id)?;
        let assignors = self.turn.groups.settings().protocols.consumer_assignors();
        check_consumer_heartbeat(body, self.sender.waiting.version, assignors, self.sender.rights)?;
        Ok(self.turn.groups.of_key(&body.group_id)?)
    }

    fn streams_heartbeat(&mut self, body: &StreamsGroupHeartbeatRequest) {
        let sender = &self.sender;
        match self.streams_shard(body) {
            Ok(at) => self.turn.run_groups(at, |groups, context| streams_heartbeat(context, groups, sender, body)),
            Err(refusal) => self.turn.respond(sender.waiting, refusal.to_streams()),
        }
    }

    fn streams_shard(&self, body: &StreamsGroupHeartbeatRequest) -> Result<PartitionIndex, Refusal> {
        self.check_access(AclOperation::Read, &body.group_id)?;
        check_streams_heartbeat(body, self.sender.rights)?;
        Ok(self.turn.groups.of_key(&body.group_id)?)
    }

    /// Kafka stores topology descriptions only with a plugin in Java. Without one, no heartbeat asks for them.
    fn refuse_description(&mut self, group: &str) {
        let text = "The broker has no streams group topology description plugin configured.";
        let access = self.check_access(AclOperation::Read, group);
        let refusal = access.map_or_else(Refusal::from, |()| Refusal::new(ErrorCode::UnsupportedVersion, text));
        let response = StreamsGroupTopologyDescriptionUpdateResponse {
            error_code: refusal.error.code(),
            error_message: refusal.message,
            ..Default::default()
        };
        self.turn.respond(self.sender.waiting, response);
    }

    fn describe_consumer_groups(&mut self, body: &ConsumerGroupDescribeRequest) {
        let rights = self.sender.rights;
        let parts = Parts::DescribeConsumers(BTreeMap::new());
        self.describe(&body.group_ids, parts, |context, groups, id| {
            let mut group = describe_consumer_group(context, groups, id, rights)?;
            if body.include_authorized_operations {
                group.authorized_operations = rights.authorized_operations(AclResource::Group(id));
            }
            Ok(group)
        });
    }

    fn describe_streams_groups(&mut self, body: &StreamsGroupDescribeRequest) {
        let rights = self.sender.rights;
        let parts = Parts::DescribeStreams(BTreeMap::new());
        self.describe(&body.group_ids, parts, |_, groups, id| {
            let mut group = describe_streams_group(groups, id, rights)?;
            if body.include_authorized_operations {
                group.authorized_operations = rights.authorized_operations(AclResource::Group(id));
            }
            if body.include_topology_description {
                group.topology_description_status = DESCRIPTION_NOT_STORED;
            }
            Ok(group)
        });
    }

    /// Each group is a part of the response.
    fn describe<D: ModernDescription>(
        &mut self,
        ids: &[KafkaString],
        parts: Parts,
        describe: impl Fn(&GroupContext<'_>, &Groups, &str) -> Result<D, Refusal>,
    ) {
        let combined = self.turn.combine(self.sender.waiting, ids.len(), parts);
        let mut seen = BTreeSet::new();
        for (position, id) in ids.iter().enumerate() {
            let reply = |result: Result<D, Refusal>| {
                let group = result.unwrap_or_else(|refusal| D::refused(id.clone(), refusal.error, refusal.message));
                Reply::Part(combined, group.into_part(position))
            };
            match self.described_shard(id, seen.insert(id)) {
                Ok(at) => self
                    .turn
                    .run_groups(at, |groups, context| GroupOutcome::reply(reply(describe(context, groups, id)))),
                Err(error) => self.turn.context.replies.push(reply(Err(error.into()))),
            }
        }
    }

    /// A request may name a group only once. Otherwise a short request could ask for a response that fills the memory.
    fn described_shard(&self, id: &str, is_first: bool) -> Result<PartitionIndex, ErrorCode> {
        self.check_access(AclOperation::Describe, id)?;
        if id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        let at = self.turn.groups.of_key(id)?;
        if is_first { Ok(at) } else { Err(ErrorCode::InvalidRequest) }
    }
}
