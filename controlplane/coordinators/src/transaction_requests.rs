//! The requests about transactions: who may send them, and the checks that need no coordinator.

use crate::combined_responses::{BATCHED_ADD_SINCE, Parts};
use crate::group::{TransactionalCommit, commit_transactional_offsets};
use crate::marker_writes::MarkerWrites;
use crate::mentions::Mentions;
use crate::messages::{CoordinatorKind, CoordinatorRequest};
use crate::response::{CombinedId, WaitingClient};
use crate::transaction::{TransactionCall, describe_transactions};
use crate::transaction_calls::{TransactionCaller, TransactionCalls, add_result, answer_caller};
use crate::transaction_listings::TransactionListings;
use crate::transaction_terms::{CallAnswer, PartitionName, PartitionNames, ProducerIdentity, TRANSACTION_VERSION_2};
use crate::turn::CoordinatorTurn;
use access::{AclOperation, AclResource, Rights};
use base::{
    PartitionIndex, ProducerEpoch, ProducerId, SortedMap, SortedSet, TopicId, coordinator_partition, is_internal_topic,
};
use link::TransactionMarker;
use wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use wire::messages::describe_transactions_response::TransactionState;
use wire::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, DescribeTransactionsRequest,
    EndTxnRequest, InitProducerIdRequest, TxnOffsetCommitRequest, WriteTxnMarkersRequest,
};
use wire::{ApiKey, ErrorCode, KafkaString, RequestKind, refused_markers};

pub(crate) const TRANSACTION_APIS: [ApiKey; 8] = [
    ApiKey::InitProducerId,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AddOffsetsToTxn,
    ApiKey::EndTxn,
    ApiKey::WriteTxnMarkers,
    ApiKey::TxnOffsetCommit,
    ApiKey::DescribeTransactions,
    ApiKey::ListTransactions,
];

/// From this version on, EndTxn raises the epoch (KIP-890).
const END_RAISES_EPOCH_SINCE: i16 = 5;
/// From this version on, TxnOffsetCommit adds its partition of `__consumer_offsets` to the transaction (KIP-890).
const COMMIT_ADDS_SINCE: i16 = 5;
/// The limit for the partitions that one request names. Each counts as the name of its topic and `PARTITION_BYTES`,
/// because the time to sort them grows with both. That allows 200,000 partitions of topics with usual names.
const NAMED_BYTES_MAX: usize = 16 << 20;
const PARTITION_BYTES: usize = 64;

/// Whether a request may name these topics, each with its partitions.
fn is_within_limit<'a, P: 'a>(topics: impl Iterator<Item = (&'a KafkaString, &'a Vec<P>)>) -> bool {
    topics.map(|(name, partitions)| (name.len() + PARTITION_BYTES) * partitions.len()).sum::<usize>() <= NAMED_BYTES_MAX
}

pub(crate) fn handle_transaction_request(
    turn: &mut CoordinatorTurn<'_>,
    calls: &mut TransactionCalls,
    markers: &mut MarkerWrites,
    listings: &mut TransactionListings,
    request: CoordinatorRequest,
) {
    let client = WaitingClient { token: request.token, version: request.version };
    let mut handler = TransactionHandler { turn, calls, client, rights: &request.rights };
    match request.body {
        RequestKind::InitProducerId(body) => handler.init_producer_id(&body),
        RequestKind::AddPartitionsToTxn(body) => handler.add_partitions(body),
        RequestKind::AddOffsetsToTxn(body) => handler.add_offsets(&body),
        RequestKind::EndTxn(body) => handler.end(&body),
        RequestKind::WriteTxnMarkers(body) => handler.write_markers(markers, &body),
        RequestKind::TxnOffsetCommit(body) => handler.commit_offsets(body),
        RequestKind::DescribeTransactions(body) => handler.describe(body),
        RequestKind::ListTransactions(body) => listings.begin(handler.turn, client, &request.rights, body),
        other => unreachable!("{:?} is none of TRANSACTION_APIS", other.api()),
    }
}

/// One request, and what is needed to answer it.
struct TransactionHandler<'a, 't> {
    turn: &'a mut CoordinatorTurn<'t>,
    calls: &'a mut TransactionCalls,
    client: WaitingClient,
    rights: &'a Rights,
}

impl TransactionHandler<'_, '_> {
    fn may(&self, operation: AclOperation, resource: AclResource<'_>) -> bool {
        self.rights.allows(operation, resource)
    }

    fn check_id(&self, id: &str) -> Result<(), ErrorCode> {
        let is_allowed = self.may(AclOperation::Write, AclResource::TransactionalId(id));
        if is_allowed { Ok(()) } else { Err(ErrorCode::TransactionalIdAuthorizationFailed) }
    }

    fn check_id_and_group(&self, id: &str, group: &str) -> Result<(), ErrorCode> {
        self.check_id(id)?;
        if self.may(AclOperation::Read, AclResource::Group(group)) {
            Ok(())
        } else {
            Err(ErrorCode::GroupAuthorizationFailed)
        }
    }

    fn call(&mut self, caller: TransactionCaller, id: &str, call: Result<TransactionCall, ErrorCode>) {
        match call {
            Ok(call) => self.calls.call(self.turn, caller, id, &call),
            Err(error) => answer_caller(self.turn, caller, &CallAnswer::Refused(error)),
        }
    }

    /// The data plane answers this request itself if it has no transactional id.
    fn init_producer_id(&mut self, body: &InitProducerIdRequest) {
        let (id, timeout_ms) = (body.transactional_id.as_deref().unwrap_or_default(), body.transaction_timeout_ms);
        let call = self.check_id(id).and_then(|()| {
            if id.is_empty() || (body.producer_id == -1) != (body.producer_epoch == -1) {
                return Err(ErrorCode::InvalidRequest);
            }
            if !(1..=self.turn.transactions.settings().timeout_max_ms).contains(&timeout_ms) {
                return Err(ErrorCode::InvalidTransactionTimeout);
            }
            let expected =
                (body.producer_id != -1).then(|| ProducerIdentity::new(body.producer_id, body.producer_epoch));
            Ok(TransactionCall::Init { expected, timeout_ms })
        });
        self.call(TransactionCaller::Init(self.client), id, call);
    }

    fn end(&mut self, body: &EndTxnRequest) {
        let producer = ProducerIdentity::new(body.producer_id, body.producer_epoch);
        let is_version_2 = self.client.version >= END_RAISES_EPOCH_SINCE;
        let call = TransactionCall::End { producer, commits: body.committed, is_version_2 };
        let call = self.check_id(&body.transactional_id).map(|()| call);
        self.call(TransactionCaller::End(self.client), &body.transactional_id, call);
    }

    /// The partition of `__consumer_offsets` that has the offsets of a group, or will have them.
    fn offsets_partition(&self, group: &str) -> PartitionNames {
        let planned = || coordinator_partition(group, self.turn.transactions.settings().offsets_partitions);
        let index = self.turn.groups.partition_of(group).unwrap_or_else(planned);
        PartitionNames::from([PartitionName { topic: KafkaString::from_static(CoordinatorKind::Group.topic()), index }])
    }

    fn add_offsets(&mut self, body: &AddOffsetsToTxnRequest) {
        let producer = ProducerIdentity::new(body.producer_id, body.producer_epoch);
        let partitions = self.offsets_partition(&body.group_id);
        let call = TransactionCall::Add { producer, partitions, is_version_2: false };
        let call = self.check_id_and_group(&body.transactional_id, &body.group_id).map(|()| call);
        self.call(TransactionCaller::AddOffsets(self.client), &body.transactional_id, call);
    }

    fn add_partitions(&mut self, body: AddPartitionsToTxnRequest) {
        let transactions = if self.client.version < BATCHED_ADD_SINCE {
            vec![AddPartitionsToTxnTransaction {
                transactional_id: body.v3_and_below_transactional_id,
                producer_id: body.v3_and_below_producer_id,
                producer_epoch: body.v3_and_below_producer_epoch,
                topics: body.v3_and_below_topics,
                ..Default::default()
            }]
        } else if self.may(AclOperation::ClusterAction, AclResource::Cluster) {
            body.transactions
        } else {
            let error_code = ErrorCode::ClusterAuthorizationFailed.code();
            return self.turn.respond(self.client, AddPartitionsToTxnResponse { error_code, ..Default::default() });
        };
        let count = transactions.len();
        let response = self.turn.combine(self.client, count, Parts::Add(vec![None; count]));
        let topics = transactions.iter().flat_map(|request| &request.topics);
        let is_valid = is_within_limit(topics.map(|topic| (&topic.name, &topic.partitions)));
        let mut added = SortedSet::new();
        for (position, request) in transactions.into_iter().enumerate() {
            // Each addition writes all partitions of its transaction, so a request may have one for each id.
            if is_valid && (request.verify_only || added.insert(request.transactional_id.clone())) {
                self.add_to_transaction(response, position, request);
            } else {
                add_result(&mut self.turn.context, (response, position), &request, |_| ErrorCode::InvalidRequest);
            }
        }
    }

    /// Adds all partitions of one transaction, or none.
    fn add_to_transaction(&mut self, response: CombinedId, position: usize, request: AddPartitionsToTxnTransaction) {
        let version = self.client.version;
        // The batched versions come from brokers, which have checked their clients.
        let is_of_client = version < BATCHED_ADD_SINCE;
        if is_of_client && let Err(error) = self.check_id(&request.transactional_id) {
            return add_result(&mut self.turn.context, (response, position), &request, |_| error);
        }
        let (mut partitions, mut refused) = (PartitionNames::new(), SortedMap::new());
        for topic in &request.topics {
            let name = topic.name.detached();
            let may_write = || !is_internal_topic(&name) && self.may(AclOperation::Write, AclResource::Topic(&name));
            let is_allowed = !is_of_client || may_write();
            for partition in topic.partitions.iter().map(|index| PartitionName::new(&name, *index)) {
                if !is_allowed {
                    refused.insert(partition, ErrorCode::TopicAuthorizationFailed);
                } else if !self.turn.context.topics.has_partition(&name, partition.index.0) {
                    refused.insert(partition, ErrorCode::UnknownTopicOrPartition);
                } else {
                    partitions.insert(partition);
                }
            }
        }
        if !refused.is_empty() {
            let error = |one: &PartitionName| refused.get(one).copied().unwrap_or(ErrorCode::OperationNotAttempted);
            return add_result(&mut self.turn.context, (response, position), &request, error);
        }
        let producer = ProducerIdentity::new(request.producer_id, request.producer_epoch);
        let call = if request.verify_only {
            TransactionCall::Verify { producer, partitions }
        } else {
            TransactionCall::Add { producer, partitions, is_version_2: !is_of_client }
        };
        let id = request.transactional_id.clone();
        self.call(TransactionCaller::AddPartitions { response, position, version, request }, &id, Ok(call));
    }

    fn commit_offsets(&mut self, request: TxnOffsetCommitRequest) {
        let (id, group) = (request.transactional_id.clone(), request.group_id.clone());
        let producer = ProducerIdentity::new(request.producer_id, request.producer_epoch);
        let mut commit = TransactionalCommit { client: self.client, request, refused: Vec::new() };
        let shard = self.check_id_and_group(&id, &group).and_then(|()| {
            if !is_within_limit(commit.request.topics.iter().map(|topic| (&topic.name, &topic.partitions))) {
                return Err(ErrorCode::InvalidRequest);
            }
            for topic in std::mem::take(&mut commit.request.topics) {
                self.check_committed_topic(&mut commit, topic);
            }
            // Without topics there is nothing that the error could be about.
            let is_valid = !group.is_empty() && !commit.request.topics.is_empty();
            if is_valid { self.turn.groups.of_key(&group) } else { Err(ErrorCode::InvalidGroupId) }
        });
        let at = match shard {
            Ok(at) => at,
            Err(error) => return self.turn.context.replies.push(commit.refused_with(error)),
        };
        let partitions = self.offsets_partition(&group);
        let call = if self.client.version >= COMMIT_ADDS_SINCE {
            TransactionCall::Add { producer, partitions, is_version_2: true }
        } else if self.turn.transactions.settings().verifies {
            TransactionCall::Verify { producer, partitions }
        } else if producer.id.0 < 0 || producer.epoch.0 < 0 {
            return self.turn.context.replies.push(commit.refused_with(ErrorCode::InvalidProducerIdMapping));
        } else {
            return self
                .turn
                .run_groups(at, |groups, context| commit_transactional_offsets(context, groups, commit, false));
        };
        self.calls.verify_offsets(self.turn, commit, at, &call);
    }

    /// Refuses the partitions that the client may not read or that do not exist. The rest gets both the name and the id
    /// of the topic, and returns to the request.
    fn check_committed_topic(&self, commit: &mut TransactionalCommit, mut topic: TxnOffsetCommitRequestTopic) {
        let topics = self.turn.context.topics;
        if commit.names_topics_by_id() {
            match topics.name(TopicId(topic.topic_id)).filter(|_| !topic.topic_id.is_zero()) {
                Some(name) => topic.name = name,
                None => return commit.refuse(&topic, &topic.partitions, ErrorCode::UnknownTopicId),
            }
        }
        if !self.may(AclOperation::Read, AclResource::Topic(&topic.name)) {
            return commit.refuse(&topic, &topic.partitions, ErrorCode::TopicAuthorizationFailed);
        }
        let Some(id) = topics.id(&topic.name) else {
            return commit.refuse(&topic, &topic.partitions, ErrorCode::UnknownTopicOrPartition);
        };
        // The records of all its partitions share this copy of the name.
        (topic.topic_id, topic.name) = (id.0, topic.name.detached());
        let name = topic.name.clone();
        let unknown = topic.partitions.extract_if(.., |one| !topics.has_partition(&name, one.partition_index));
        let unknown: Vec<_> = unknown.collect();
        if !unknown.is_empty() {
            commit.refuse(&topic, &unknown, ErrorCode::UnknownTopicOrPartition);
        }
        commit.request.topics.extend(Some(topic).filter(|topic| !topic.partitions.is_empty()));
    }

    /// Other brokers send this request, and so do operators who abort a hanging transaction (KIP-664).
    fn write_markers(&mut self, markers: &mut MarkerWrites, body: &WriteTxnMarkersRequest) {
        let is_allowed = self.rights.allows_quietly(AclOperation::Alter, AclResource::Cluster)
            || self.may(AclOperation::ClusterAction, AclResource::Cluster);
        let topics = body.markers.iter().flat_map(|entry| &entry.topics);
        if !is_allowed {
            return self.turn.respond(self.client, refused_markers(body, ErrorCode::ClusterAuthorizationFailed));
        } else if !is_within_limit(topics.map(|topic| (&topic.name, &topic.partition_indexes))) {
            return self.turn.respond(self.client, refused_markers(body, ErrorCode::InvalidRequest));
        }
        // As in Kafka, the response does not name a marker without partitions.
        let entries =
            || body.markers.iter().filter(|entry| entry.topics.iter().any(|one| !one.partition_indexes.is_empty()));
        let response = self.turn.combine(self.client, entries().count(), Parts::Markers(SortedMap::new()));
        for entry in entries() {
            let topics = entry.topics.iter();
            let names =
                topics.flat_map(|one| one.partition_indexes.iter().map(|at| PartitionName::new(&one.name, *at)));
            let names: PartitionNames = names.collect();
            let marker = TransactionMarker {
                producer_id: ProducerId(entry.producer_id),
                producer_epoch: ProducerEpoch(entry.producer_epoch),
                commits: entry.transaction_result,
                coordinator_epoch: entry.coordinator_epoch,
                raises_epoch: i16::from(entry.transaction_version) >= TRANSACTION_VERSION_2,
            };
            let producer = ProducerIdentity::new(entry.producer_id, entry.producer_epoch);
            self.calls.on_marker(producer, marker.raises_epoch, &names);
            markers.write_for_request(self.turn, response, marker, names);
        }
    }

    fn describe(&mut self, body: DescribeTransactionsRequest) {
        let mut served: SortedMap<PartitionIndex, Vec<(usize, KafkaString)>> = SortedMap::new();
        let mut refused = Vec::new();
        let mut mentions = Mentions::default();
        for (position, id) in body.transactional_ids.into_iter().enumerate() {
            let shard = if !self.may(AclOperation::Describe, AclResource::TransactionalId(&id)) {
                Err(ErrorCode::TransactionalIdAuthorizationFailed)
            } else if id.is_empty() {
                Err(ErrorCode::InvalidRequest)
            } else {
                mentions.admit(&id).and_then(|()| self.turn.transactions.of_key(&id))
            };
            refused.push(shard.err().map(|error| TransactionState {
                transactional_id: id.clone(),
                error_code: error.code(),
                ..Default::default()
            }));
            if let Ok(at) = shard {
                served.entry(at).or_default().push((position, id));
            }
        }
        let response = self.turn.combine(self.client, served.len(), Parts::DescribeTransactions(refused));
        let may_describe = |topic: &str| self.rights.allows_quietly(AclOperation::Describe, AclResource::Topic(topic));
        for (at, requested) in served {
            self.turn.run_transactions(at, |ids, _| describe_transactions(ids, response, &requested, may_describe));
        }
    }
}
