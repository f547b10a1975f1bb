//! Passes the requests about groups to their shards, after the checks that need no group. If this node has no active
//! shard for a group, the response is an error.

use crate::combined_responses::{
    FETCHES_GROUPS_SINCE, FetchedGroup, LEAVES_SEVERAL_SINCE, Parts, TOPIC_IDS_SINCE, refused_topic,
};
use crate::group::{
    CommitRequest, GroupFilter, JoinAttempt, commit_offsets, delete_groups, delete_offsets, describe_groups,
    fetch_offsets, heartbeat, is_share_group, join, join_error, leave, list_groups, sync, sync_error,
};
use crate::mentions::Mentions;
use crate::messages::{Client, CoordinatorRequest, TopicLookup};
use crate::response::{Reply, ResponsePart, WaitingClient};
use crate::share::flows::ShareFlows;
use crate::share::life_cycle::delete_share_group;
use crate::stepped_requests::SteppedRequests;
use crate::turn::CoordinatorTurn;
use access::{AclOperation, AclResource, Rights};
use base::{PartitionIndex, SortedMap, SortedSet, TopicId};
use wire::messages::delete_groups_response::DeletableGroupResult;
use wire::messages::describe_groups_response::DescribedGroup;
use wire::messages::leave_group_request::MemberIdentity;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use wire::messages::offset_delete_request::OffsetDeleteRequestPartition;
use wire::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use wire::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use wire::messages::offset_fetch_response::OffsetFetchResponseGroup;
use wire::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest,
    LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest, OffsetCommitRequest, OffsetCommitResponse,
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest, SyncGroupRequest,
};
use wire::{ApiKey, ErrorCode, KafkaString, RequestKind, ResponseKind};

/// From this version on, SyncGroup names the protocol type and the protocol.
const SYNC_NAMES_PROTOCOL_SINCE: i16 = 5;
/// The limit for the committed metadata in one OffsetFetch response. Only requests that repeat partitions exceed it.
const FETCHED_METADATA_MAX: usize = 256 << 20;

pub(crate) const GROUP_APIS: [ApiKey; 10] = [
    ApiKey::OffsetCommit,
    ApiKey::OffsetFetch,
    ApiKey::OffsetDelete,
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::Heartbeat,
    ApiKey::LeaveGroup,
    ApiKey::DescribeGroups,
    ApiKey::ListGroups,
    ApiKey::DeleteGroups,
];

pub(crate) fn handle_request(
    turn: &mut CoordinatorTurn<'_>,
    stepped: &mut SteppedRequests,
    flows: &mut ShareFlows,
    request: CoordinatorRequest,
) {
    let client = WaitingClient { token: request.token, version: request.version };
    let mut handler = RequestHandler { turn, client, rights: &request.rights };
    match request.body {
        RequestKind::OffsetCommit(body) => handler.commit_offsets(body),
        RequestKind::OffsetFetch(body) => handler.fetch_offsets(body),
        RequestKind::OffsetDelete(body) => handler.delete_offsets(body),
        RequestKind::JoinGroup(body) => handler.join(&request.client, body),
        RequestKind::SyncGroup(body) => handler.sync(&body),
        RequestKind::Heartbeat(body) => handler.heartbeat(&body),
        RequestKind::LeaveGroup(body) => handler.leave(&body),
        RequestKind::DescribeGroups(body) => handler.describe_groups(&body),
        RequestKind::DeleteGroups(body) => handler.delete_groups(flows, body),
        RequestKind::ListGroups(body) => handler.list_groups(stepped, body),
        other => unreachable!("Coordinators::serves returns false for {:?}", other.api()),
    }
}

/// One request, and what is needed to answer it.
struct RequestHandler<'a, 'c> {
    turn: &'a mut CoordinatorTurn<'c>,
    client: WaitingClient,
    rights: &'a Rights,
}

/// Groups with their positions in the request.
type PositionedGroups = Vec<(usize, KafkaString)>;

impl RequestHandler<'_, '_> {
    fn respond(&mut self, response: impl Into<ResponseKind>) {
        self.turn.respond(self.client, response);
    }

    fn check_right(&self, operation: AclOperation, group: &str) -> Result<(), ErrorCode> {
        let is_allowed = self.rights.allows(operation, AclResource::Group(group));
        if is_allowed { Ok(()) } else { Err(ErrorCode::GroupAuthorizationFailed) }
    }

    /// The shard of a group whose id must not be empty, if the client has this right on the group.
    fn shard_of(&self, operation: AclOperation, group: &str) -> Result<PartitionIndex, ErrorCode> {
        self.check_right(operation, group)?;
        if group.is_empty() { Err(ErrorCode::InvalidGroupId) } else { self.turn.groups.of_key(group) }
    }

    fn join(&mut self, client: &Client, mut body: JoinGroupRequest) {
        let waiting = self.client;
        if let Err(error) = self.check_right(AclOperation::Read, &body.group_id) {
            return self.respond(join_error("", error));
        }
        if waiting.version == 0 {
            // This version has one timeout for both purposes.
            body.rebalance_timeout_ms = body.session_timeout_ms;
        }
        if body.group_id.is_empty() {
            return self.respond(join_error(&body.member_id, ErrorCode::InvalidGroupId));
        }
        if !self.turn.groups.settings().session_timeouts_ms().contains(&body.session_timeout_ms) {
            return self.respond(join_error(&body.member_id, ErrorCode::InvalidSessionTimeout));
        }
        match self.turn.groups.of_key(&body.group_id) {
            Ok(at) => self.turn.run_groups(at, |groups, context| {
                join(context, groups, &JoinAttempt { waiting, client, request: &body })
            }),
            Err(error) => self.respond(join_error("", error)),
        }
    }

    fn sync(&mut self, body: &SyncGroupRequest) {
        let client = self.client;
        let has_protocol = body.protocol_type.is_some() && body.protocol_name.is_some();
        let shard = if client.version >= SYNC_NAMES_PROTOCOL_SINCE && !has_protocol {
            Err(ErrorCode::InconsistentGroupProtocol)
        } else {
            self.shard_of(AclOperation::Read, &body.group_id)
        };
        match shard {
            Ok(at) => self.turn.run_groups(at, |groups, context| sync(context, groups, client, body)),
            Err(error) => self.respond(sync_error(error)),
        }
    }

    fn heartbeat(&mut self, body: &HeartbeatRequest) {
        let client = self.client;
        match self.shard_of(AclOperation::Read, &body.group_id) {
            Ok(at) => self.turn.run_groups(at, |groups, context| heartbeat(context, groups, client, body)),
            // The member's session starts anew when the group is loaded, so nothing is wrong.
            Err(ErrorCode::CoordinatorLoadInProgress) => self.respond(HeartbeatResponse::default()),
            Err(error) => self.respond(HeartbeatResponse { error_code: error.code(), ..Default::default() }),
        }
    }

    fn leave(&mut self, body: &LeaveGroupRequest) {
        let client = self.client;
        let only = [MemberIdentity { member_id: body.member_id.clone(), ..Default::default() }];
        let members = if client.version < LEAVES_SEVERAL_SINCE { &only[..] } else { &body.members[..] };
        match self.shard_of(AclOperation::Read, &body.group_id) {
            Ok(at) => {
                self.turn.run_groups(at, |groups, context| leave(context, groups, client, &body.group_id, members))
            }
            Err(error) => self.respond(LeaveGroupResponse { error_code: error.code(), ..Default::default() }),
        }
    }

    fn commit_offsets(&mut self, mut body: OffsetCommitRequest) {
        let client = self.client;
        if let Err(error) = self.check_right(AclOperation::Read, &body.group_id) {
            let topics = body.topics.iter().map(|topic| commit_error(topic, &topic.partitions, error)).collect();
            return self.respond(OffsetCommitResponse { topics, ..Default::default() });
        }
        let mut refused = Vec::new();
        for topic in std::mem::take(&mut body.topics) {
            body.topics.extend(check_commit(
                topic,
                client.version,
                self.turn.context.topics,
                self.rights,
                &mut refused,
            ));
        }
        if !body.topics.is_empty() {
            match self.turn.groups.of_key(&body.group_id) {
                Ok(at) => {
                    let commit = CommitRequest { client, request: body, refused };
                    return self.turn.run_groups(at, |groups, context| commit_offsets(context, groups, commit));
                }
                Err(error) => {
                    refused.extend(body.topics.iter().map(|topic| commit_error(topic, &topic.partitions, error)));
                }
            }
        }
        self.respond(OffsetCommitResponse { topics: refused, ..Default::default() });
    }

    fn delete_offsets(&mut self, mut body: OffsetDeleteRequest) {
        let client = self.client;
        let mut refused = Vec::new();
        for topic in &mut body.topics {
            let may_read = self.rights.allows(AclOperation::Read, AclResource::Topic(&topic.name));
            let error = if may_read { ErrorCode::UnknownTopicOrPartition } else { ErrorCode::TopicAuthorizationFailed };
            let count = self.turn.context.topics.partitions(&topic.name).filter(|_| may_read).unwrap_or(0);
            let unknown: Vec<_> = topic.partitions.extract_if(.., |one| !exists(one.partition_index, count)).collect();
            if !unknown.is_empty() {
                let refuse = |partition: OffsetDeleteRequestPartition| OffsetDeleteResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error.code(),
                };
                let partitions = unknown.into_iter().map(refuse).collect();
                refused.push(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions });
            }
        }
        body.topics.retain(|topic| !topic.partitions.is_empty());
        match self.shard_of(AclOperation::Delete, &body.group_id) {
            Ok(at) => self.turn.run_groups(at, |groups, _| delete_offsets(groups, client, &body, refused)),
            Err(error) => self.respond(OffsetDeleteResponse { error_code: error.code(), ..Default::default() }),
        }
    }

    fn fetch_offsets(&mut self, body: OffsetFetchRequest) {
        let (require_stable, version) = (body.require_stable, self.client.version);
        let mut groups = fetched_groups(body, version);
        let mut served = Vec::new();
        let mut mentions = Mentions::default();
        for (position, group) in groups.iter_mut().enumerate() {
            name_topics(group, version, self.turn.context.topics);
            let group_id = &group.request.group_id;
            match self.shard_of_listed(&mut mentions, AclOperation::Describe, group_id) {
                Ok(at) => {
                    refuse_hidden_topics(group, self.rights);
                    served.push((at, position, group.request.clone()));
                }
                Err(error) => {
                    let (group_id, error_code) = (group_id.clone(), error.code());
                    group.response = Some(OffsetFetchResponseGroup { group_id, error_code, ..Default::default() });
                }
            }
        }
        let id = self.turn.combine(self.client, served.len(), Parts::Fetch(groups, self.rights.clone()));
        let mut metadata_left = FETCHED_METADATA_MAX;
        for (at, position, request) in served {
            self.turn.run_groups(at, |groups, _| {
                fetch_offsets(groups, id, (position, &request), require_stable, &mut metadata_left)
            });
        }
    }

    /// The shard of one of the groups that a request lists.
    fn shard_of_listed(
        &self,
        mentions: &mut Mentions,
        operation: AclOperation,
        group: &KafkaString,
    ) -> Result<PartitionIndex, ErrorCode> {
        self.check_right(operation, group)?;
        let at = self.turn.groups.of_key(group)?;
        mentions.admit(group).map(|()| at)
    }

    /// Sorts groups by their shards. The second list has an item for each group: the result from `refuse` if the group
    /// is denied, has no active shard on this node or is named too often, otherwise `None`.
    fn by_shard<T>(
        &self,
        operation: AclOperation,
        groups: &[KafkaString],
        refuse: impl Fn(KafkaString, i16) -> T,
    ) -> (SortedMap<PartitionIndex, PositionedGroups>, Vec<Option<T>>) {
        let mut served: SortedMap<PartitionIndex, PositionedGroups> = SortedMap::new();
        let mut mentions = Mentions::default();
        let refusal =
            |(position, group): (usize, &KafkaString)| match self.shard_of_listed(&mut mentions, operation, group) {
                Ok(at) => {
                    served.entry(at).or_default().push((position, group.clone()));
                    None
                }
                Err(error) => Some(refuse(group.clone(), error.code())),
            };
        let refused = groups.iter().enumerate().map(refusal).collect();
        (served, refused)
    }

    fn describe_groups(&mut self, body: &DescribeGroupsRequest) {
        let version = self.client.version;
        let refuse = |group_id, error_code| DescribedGroup { group_id, error_code, ..Default::default() };
        let (served, groups) = self.by_shard(AclOperation::Describe, &body.groups, refuse);
        let parts = Parts::Describe { groups, rights: body.include_authorized_operations.then(|| self.rights.clone()) };
        let id = self.turn.combine(self.client, served.len(), parts);
        for (at, requested) in served {
            self.turn.run_groups(at, |groups, _| describe_groups(groups, id, &requested, version));
        }
    }

    fn delete_groups(&mut self, flows: &mut ShareFlows, body: DeleteGroupsRequest) {
        let mut groups = body.groups_names;
        let mut seen = SortedSet::new();
        groups.retain(|group| seen.insert(group.clone()));
        let refuse = |group_id, error_code| DeletableGroupResult { group_id, error_code, ..Default::default() };
        let (served, results) = self.by_shard(AclOperation::Delete, &groups, refuse);
        let id = self.turn.combine(self.client, served.len(), Parts::Delete(results));
        for (at, mut requested) in served {
            let mut share_groups = Vec::new();
            self.turn.run_groups(at, |groups, _| {
                share_groups.extend(requested.extract_if(.., |(_, group)| is_share_group(groups, group)));
                delete_groups(groups, id, &requested)
            });
            for (position, group) in share_groups {
                self.turn.combined.expect_part(id);
                delete_share_group(&mut flows.during(self.turn), id, position, &group);
            }
        }
    }

    fn list_groups(&mut self, stepped: &mut SteppedRequests, body: ListGroupsRequest) {
        let filter = GroupFilter { states: body.states_filter, types: body.types_filter };
        let rights = self.rights.clone();
        let shards = self.turn.groups.to_list();
        let id = self.turn.combine(self.client, shards.len(), Parts::List(Ok(Vec::new())));
        stepped.begin(self.turn, shards.into_iter(), move |turn, (at, _)| {
            // The shard is loading, or has moved since the request came. The client repeats its request.
            let Some(shard) = turn.groups.active(at) else {
                let part = ResponsePart::Listed(Err(ErrorCode::CoordinatorLoadInProgress));
                return turn.context.replies.push(Reply::Part(id, part));
            };
            let may_describe = |resource: AclResource<'_>| rights.allows_quietly(AclOperation::Describe, resource);
            let sees_all = may_describe(AclResource::Cluster);
            let may_see = |group: &str| sees_all || may_describe(AclResource::Group(group));
            shard.run(&mut turn.context, |groups, context| list_groups(context, groups, id, &filter, may_see));
        });
    }
}

fn exists(partition: i32, count: u32) -> bool {
    u32::try_from(partition).is_ok_and(|partition| partition < count)
}

/// Removes partitions that are denied or do not exist, and adds their results to `refused`. The rest gets both the name
/// and the id of the topic. `None` if nothing remains.
fn check_commit(
    mut topic: OffsetCommitRequestTopic,
    version: i16,
    topics: &dyn TopicLookup,
    rights: &Rights,
    refused: &mut Vec<OffsetCommitResponseTopic>,
) -> Option<OffsetCommitRequestTopic> {
    if version >= TOPIC_IDS_SINCE {
        match topics.name(TopicId(topic.topic_id)).filter(|_| !topic.topic_id.is_zero()) {
            Some(name) => topic.name = name,
            None => {
                refused.push(commit_error(&topic, &topic.partitions, ErrorCode::UnknownTopicId));
                return None;
            }
        }
    }
    if !rights.allows(AclOperation::Read, AclResource::Topic(&topic.name)) {
        refused.push(commit_error(&topic, &topic.partitions, ErrorCode::TopicAuthorizationFailed));
        return None;
    }
    let count = topics.partitions(&topic.name).unwrap_or(0);
    topic.topic_id = topics.id(&topic.name).map_or(topic.topic_id, |id| id.0);
    let unknown: Vec<_> = topic.partitions.extract_if(.., |one| !exists(one.partition_index, count)).collect();
    if count == 0 || !unknown.is_empty() {
        refused.push(commit_error(&topic, &unknown, ErrorCode::UnknownTopicOrPartition));
    }
    (!topic.partitions.is_empty()).then_some(topic)
}

/// The result with this error for some of the topic's partitions.
fn commit_error(
    topic: &OffsetCommitRequestTopic,
    partitions: &[OffsetCommitRequestPartition],
    error: ErrorCode,
) -> OffsetCommitResponseTopic {
    let refuse = |partition: &OffsetCommitRequestPartition| OffsetCommitResponsePartition {
        partition_index: partition.partition_index,
        error_code: error.code(),
        ..Default::default()
    };
    OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: partitions.iter().map(refuse).collect(),
        ..Default::default()
    }
}

/// The requested groups. Old versions name one group in other fields.
fn fetched_groups(body: OffsetFetchRequest, version: i16) -> Vec<FetchedGroup> {
    let requests = if version >= FETCHES_GROUPS_SINCE {
        body.groups
    } else {
        let topics = body.topics.map(|topics| {
            let named = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
                name: topic.name,
                partition_indexes: topic.partition_indexes,
                ..Default::default()
            });
            named.collect()
        });
        vec![OffsetFetchRequestGroup { group_id: body.group_id, topics, ..Default::default() }]
    };
    requests.into_iter().map(|request| FetchedGroup { request, refused: Vec::new(), response: None }).collect()
}

/// Looks up the names of a group's topics. Unknown topics are removed, and get their results here.
fn name_topics(group: &mut FetchedGroup, version: i16, topics: &dyn TopicLookup) {
    let Some(requested) = group.request.topics.as_mut().filter(|_| version >= TOPIC_IDS_SINCE) else { return };
    for topic in requested.iter_mut() {
        topic.name = topics.name(TopicId(topic.topic_id)).filter(|_| !topic.topic_id.is_zero()).unwrap_or_default();
    }
    let unknown = requested.iter().filter(|topic| topic.name.is_empty());
    group.refused = unknown.map(|topic| refused_topic(topic, ErrorCode::UnknownTopicId)).collect();
    requested.retain(|topic| !topic.name.is_empty());
}

/// Removes the named topics that the client may not see. They get their results here.
fn refuse_hidden_topics(group: &mut FetchedGroup, rights: &Rights) {
    let Some(requested) = &mut group.request.topics else { return };
    let hidden = requested.extract_if(.., |it| !rights.allows(AclOperation::Describe, AclResource::Topic(&it.name)));
    group.refused.extend(hidden.map(|topic| refused_topic(&topic, ErrorCode::TopicAuthorizationFailed)));
}
