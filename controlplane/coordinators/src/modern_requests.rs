//! Passes the requests of consumer, streams and share groups to their shards, after the checks that need no group.

use crate::combined_responses::Parts;
use crate::group::{
    GroupContext, GroupOutcome, Groups, Refusal, Sender, check_consumer_heartbeat, check_share_heartbeat,
    check_streams_heartbeat, consumer_heartbeat, describe_consumer_group, describe_share_group, describe_streams_group,
    share_heartbeat, streams_heartbeat,
};
use crate::mentions::Mentions;
use crate::messages::CoordinatorRequest;
use crate::response::{ModernDescription, Reply, WaitingClient};
use crate::stepped_requests::SteppedRequests;
use crate::turn::CoordinatorTurn;
use access::{AclOperation, AclResource, Rights};
use base::{PartitionIndex, SortedMap};
use wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use wire::{ApiKey, ErrorCode, KafkaString, RequestKind};

/// The status of a topology description that no plugin stores.
const DESCRIPTION_NOT_STORED: i8 = 1;
/// The groups in one request for descriptions. Beyond that, the response has only an error for the first one.
const DESCRIBED_GROUPS_MAX: usize = 100_000;

pub(crate) const MODERN_APIS: [ApiKey; 7] = [
    ApiKey::ShareGroupHeartbeat,
    ApiKey::ShareGroupDescribe,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::StreamsGroupHeartbeat,
    ApiKey::StreamsGroupDescribe,
    ApiKey::StreamsGroupTopologyDescriptionUpdate,
];

pub(crate) fn handle_modern_request(
    turn: &mut CoordinatorTurn<'_>,
    stepped: &mut SteppedRequests,
    request: CoordinatorRequest,
) {
    let waiting = WaitingClient { token: request.token, version: request.version };
    let access = Access::new(turn, request.body.api(), request.rights);
    let sender = Sender { waiting, client: &request.client, rights: &access.rights };
    let mut handler = ModernHandler { turn, stepped, sender, access: &access };
    match request.body {
        RequestKind::ConsumerGroupHeartbeat(body) => handler.consumer_heartbeat(&body),
        RequestKind::ConsumerGroupDescribe(body) => handler.describe_consumer_groups(body),
        RequestKind::StreamsGroupHeartbeat(body) => handler.streams_heartbeat(&body),
        RequestKind::StreamsGroupDescribe(body) => handler.describe_streams_groups(body),
        RequestKind::StreamsGroupTopologyDescriptionUpdate(body) => handler.refuse_description(&body.group_id),
        RequestKind::ShareGroupHeartbeat(body) => handler.share_heartbeat(&body),
        RequestKind::ShareGroupDescribe(body) => handler.describe_share_groups(body),
        other => unreachable!("MODERN_APIS does not contain {:?}", other.api()),
    }
}

#[derive(Clone)]
pub(crate) struct Access {
    rights: Rights,
    /// The settings and the feature level allow the protocol of the request.
    is_enabled: bool,
}

impl Access {
    pub fn new(turn: &CoordinatorTurn<'_>, api: ApiKey, rights: Rights) -> Access {
        let protocols = &turn.groups.settings().protocols;
        let has_feature = |name| turn.context.topics.feature_level(name) > 0;
        let is_enabled = match api {
            ApiKey::ConsumerGroupHeartbeat | ApiKey::ConsumerGroupDescribe => {
                protocols.serves_consumer() && has_feature("group.version")
            }
            ApiKey::StreamsGroupHeartbeat
            | ApiKey::StreamsGroupDescribe
            | ApiKey::StreamsGroupTopologyDescriptionUpdate => {
                protocols.serves_streams() && has_feature("streams.version")
            }
            _ => has_feature("share.version"),
        };
        Access { rights, is_enabled }
    }

    pub fn rights(&self) -> &Rights {
        &self.rights
    }

    pub fn check(&self, operation: AclOperation, group: &str) -> Result<(), ErrorCode> {
        if !self.is_enabled {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let is_allowed = self.rights.allows(operation, AclResource::Group(group));
        if is_allowed { Ok(()) } else { Err(ErrorCode::GroupAuthorizationFailed) }
    }
}

/// One request, and what is needed to answer it.
struct ModernHandler<'a, 'c> {
    turn: &'a mut CoordinatorTurn<'c>,
    sender: Sender<'a>,
    stepped: &'a mut SteppedRequests,
    access: &'a Access,
}

impl ModernHandler<'_, '_> {
    fn consumer_heartbeat(&mut self, body: &ConsumerGroupHeartbeatRequest) {
        let sender = &self.sender;
        match self.consumer_shard(body) {
            Ok(at) => self.turn.run_groups(at, |groups, context| consumer_heartbeat(context, groups, sender, body)),
            Err(refusal) => self.turn.respond(sender.waiting, refusal.to_consumer()),
        }
    }

    fn consumer_shard(&self, body: &ConsumerGroupHeartbeatRequest) -> Result<PartitionIndex, Refusal> {
        self.access.check(AclOperation::Read, &body.group_id)?;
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
        self.access.check(AclOperation::Read, &body.group_id)?;
        check_streams_heartbeat(body, self.sender.rights)?;
        Ok(self.turn.groups.of_key(&body.group_id)?)
    }

    fn share_heartbeat(&mut self, body: &ShareGroupHeartbeatRequest) {
        let sender = &self.sender;
        match self.share_shard(body) {
            Ok(at) => self.turn.run_groups(at, |groups, context| share_heartbeat(context, groups, sender, body)),
            Err(refusal) => self.turn.respond(sender.waiting, refusal.to_share()),
        }
    }

    fn share_shard(&self, body: &ShareGroupHeartbeatRequest) -> Result<PartitionIndex, Refusal> {
        self.access.check(AclOperation::Read, &body.group_id)?;
        check_share_heartbeat(body, self.sender.rights)?;
        Ok(self.turn.groups.of_key(&body.group_id)?)
    }

    /// Kafka stores topology descriptions only with a plugin in Java. Without one, no heartbeat asks for them.
    fn refuse_description(&mut self, group: &str) {
        let text = "The broker has no streams group topology description plugin configured.";
        let access = self.access.check(AclOperation::Read, group);
        let refusal = access.map_or_else(Refusal::from, |()| Refusal::new(ErrorCode::UnsupportedVersion, text));
        let response = StreamsGroupTopologyDescriptionUpdateResponse {
            error_code: refusal.error.code(),
            error_message: refusal.message,
            ..Default::default()
        };
        self.turn.respond(self.sender.waiting, response);
    }

    fn describe_consumer_groups(&mut self, body: ConsumerGroupDescribeRequest) {
        let parts = Parts::DescribeConsumers(SortedMap::new());
        self.describe(body.group_ids, parts, move |context, groups, id, rights| {
            let mut group = describe_consumer_group(context, groups, id, rights)?;
            group.members.iter().for_each(|_| context.budget.spend_step());
            if body.include_authorized_operations {
                group.authorized_operations = rights.authorized_operations(AclResource::Group(id));
            }
            Ok(group)
        });
    }

    fn describe_streams_groups(&mut self, body: StreamsGroupDescribeRequest) {
        let parts = Parts::DescribeStreams(SortedMap::new());
        self.describe(body.group_ids, parts, move |context, groups, id, rights| {
            let mut group = describe_streams_group(groups, id, rights)?;
            group.members.iter().for_each(|_| context.budget.spend_step());
            if body.include_authorized_operations {
                group.authorized_operations = rights.authorized_operations(AclResource::Group(id));
            }
            if body.include_topology_description {
                group.topology_description_status = DESCRIPTION_NOT_STORED;
            }
            Ok(group)
        });
    }

    fn describe_share_groups(&mut self, body: ShareGroupDescribeRequest) {
        self.describe(body.group_ids, Parts::DescribeShare(SortedMap::new()), move |context, groups, id, rights| {
            let mut group = describe_share_group(context, groups, id, rights)?;
            group.members.iter().for_each(|_| context.budget.spend_step());
            if body.include_authorized_operations {
                group.authorized_operations = rights.authorized_operations(AclResource::Group(id));
            }
            Ok(group)
        });
    }

    /// Each group is a step, and a part of the response.
    fn describe<D: ModernDescription>(
        &mut self,
        ids: Vec<KafkaString>,
        parts: Parts,
        describe: impl Fn(&mut GroupContext<'_>, &Groups, &str, &Rights) -> Result<D, Refusal> + Send + 'static,
    ) {
        let is_too_long = ids.len() > DESCRIBED_GROUPS_MAX;
        let combined = self.turn.combine(self.sender.waiting, if is_too_long { 1 } else { ids.len() }, parts);
        let reply = move |position: usize, id: &KafkaString, result: Result<D, Refusal>| {
            let group = result.unwrap_or_else(|refusal| D::refused(id.clone(), refusal.error, refusal.message));
            Reply::Part(combined, group.into_part(position))
        };
        if is_too_long {
            let text = format!("A request may name {DESCRIBED_GROUPS_MAX} groups. Describe them in several requests.");
            return self.turn.context.replies.push(reply(0, &ids[0], Err(Refusal::invalid(text))));
        }
        let access = self.access.clone();
        let mut mentions = Mentions::default();
        self.stepped.begin(self.turn, ids.into_iter().enumerate(), move |turn, (position, id)| {
            match described_shard(turn, &access, &id, &mut mentions) {
                Ok(at) => turn.run_groups(at, |groups, context| {
                    GroupOutcome::reply(reply(position, &id, describe(context, groups, &id, &access.rights)))
                }),
                Err(error) => turn.context.replies.push(reply(position, &id, Err(error.into()))),
            }
        });
    }
}

fn described_shard(
    turn: &CoordinatorTurn<'_>,
    access: &Access,
    id: &KafkaString,
    mentions: &mut Mentions,
) -> Result<PartitionIndex, ErrorCode> {
    access.check(AclOperation::Describe, id)?;
    if id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let at = turn.groups.of_key(id)?;
    mentions.admit(id).map(|()| at)
}
