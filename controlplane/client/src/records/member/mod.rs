//! A member of a consumer group.
//!
//! It uses the classic protocol, which every broker has, and which also joins groups of the consumer protocol
//! (KIP-848). Rebalances are eager: the caller stops reading and commits before it joins again.

mod assignment;

use super::background::call_in_background;
use crate::cluster::metadata::TopicPartition;
use crate::cluster::{Cluster, CoordinatorType, Target};
use crate::config::properties::Properties;
use crate::error::{ClientError, ErrorKind, Result, Subject, check, check_in_group};
use assignment::{ASSIGNORS, PartitionCounts, Topics};
use base::{ColdSort, SortedMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use wire::messages::join_group_request::JoinGroupRequestProtocol;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::offset_fetch_request::OffsetFetchRequestTopic;
use wire::messages::sync_group_request::SyncGroupRequestAssignment;
use wire::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, OffsetCommitRequest, OffsetFetchRequest,
    SyncGroupRequest,
};
use wire::{ApiKey, ErrorCode, KafkaString, Request};

const SESSION_TIMEOUT: Duration = Duration::from_secs(45);
/// A member hears of a rebalance at its next heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Kafka's default. A coordinator holds a join for so long if another member does not come.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(300);
/// How often the leader of the group looks for new partitions.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);
/// While a coordinator holds a request, the member asks so often whether it has a successor, and for so long.
const SILENCE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The first version of OffsetFetch that can wait for open transactions.
const STABLE_OFFSETS_VERSION: i16 = 7;

pub struct GroupMember {
    group: KafkaString,
    topics: Topics,
    session_timeout: Duration,
    heartbeat_interval: Duration,
    /// Empty until the coordinator has given one.
    member_id: KafkaString,
    generation: i32,
    last_heartbeat: Instant,
    /// What this member has shared out, if it leads the group.
    shared_out: PartitionCounts,
    last_watch: Instant,
}

impl GroupMember {
    /// Reads `session.timeout.ms` and `heartbeat.interval.ms`.
    pub fn new(group: &str, topics: &[String], mut properties: Properties) -> Result<GroupMember> {
        let session_timeout = properties.take_millis("session.timeout.ms", SESSION_TIMEOUT)?;
        let heartbeat_interval = properties.take_millis("heartbeat.interval.ms", HEARTBEAT_INTERVAL)?;
        if heartbeat_interval >= session_timeout {
            return Err(ClientError::usage("set heartbeat.interval.ms below session.timeout.ms"));
        }
        Ok(GroupMember {
            group: group.into(),
            topics: topics.iter().cloned().collect(),
            session_timeout,
            heartbeat_interval,
            member_id: KafkaString::default(),
            generation: -1,
            last_heartbeat: Instant::now(),
            shared_out: PartitionCounts::new(),
            last_watch: Instant::now(),
        })
    }

    /// Takes part in a rebalance, and returns this member's sorted partitions. Returns none when `stop` is set.
    pub fn join(&mut self, cluster: &mut Cluster, stop: &AtomicBool) -> Result<Vec<TopicPartition>> {
        while !stop.load(Ordering::Relaxed) {
            // The timeout begins with the first failure, because a healthy rebalance may take longer.
            let joined = match self.join_once(cluster, stop) {
                Err(error) if error.is_retriable() => cluster.retry(|cluster| self.join_once(cluster, stop)),
                joined => joined,
            };
            if let Some(partitions) = self.unless_rebalancing(joined)? {
                return Ok(partitions);
            }
        }
        Ok(Vec::new())
    }

    fn join_once(&mut self, cluster: &mut Cluster, stop: &AtomicBool) -> Result<Vec<TopicPartition>> {
        let metadata = assignment::encode_subscription(&self.topics)?;
        let protocol = |name: &str| JoinGroupRequestProtocol {
            name: name.into(),
            metadata: metadata.clone(),
            ..Default::default()
        };
        let request = JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: self.session_timeout.as_millis().try_into().unwrap_or(i32::MAX),
            rebalance_timeout_ms: REBALANCE_TIMEOUT.as_millis() as i32,
            member_id: self.member_id.clone(),
            protocol_type: "consumer".into(),
            protocols: ASSIGNORS.map(protocol).into(),
            ..Default::default()
        };
        let Some(joined) = self.call_until(stop, cluster, 7, request)? else { return Ok(Vec::new()) };
        if !joined.member_id.is_empty() {
            self.member_id = joined.member_id.detached();
        }
        self.check(joined.error_code)?;
        self.generation = joined.generation_id;
        let request = SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            assignments: self.share_out(cluster, joined)?,
            ..Default::default()
        };
        let Some(synced) = self.call_until(stop, cluster, 4, request)? else { return Ok(Vec::new()) };
        self.check(synced.error_code)?;
        self.last_heartbeat = Instant::now();
        assignment::decode_assignment(&synced.assignment)
    }

    /// Only the leader of the group is told the members.
    fn share_out(
        &mut self,
        cluster: &mut Cluster,
        joined: JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>> {
        let mut members = joined.members;
        // A static member keeps its place in this order when it restarts.
        members.cold_sort_by_key(|it| {
            (it.group_instance_id.is_none(), it.group_instance_id.clone(), it.member_id.clone())
        });
        let subscriptions = members.iter().map(|member| assignment::decode_subscription(&member.metadata));
        let subscriptions: Vec<Topics> = subscriptions.collect::<Result<_>>()?;
        self.shared_out = count_partitions(cluster, subscriptions.iter().flatten().map(String::as_str).collect())?;
        let assignor = joined.protocol_name.unwrap_or_default();
        let mut assignments = Vec::new();
        for (member, share) in members.into_iter().zip(assignment::assign(&assignor, &subscriptions, &self.shared_out))
        {
            let assignment = assignment::encode_assignment(&share)?;
            assignments.push(SyncGroupRequestAssignment {
                member_id: member.member_id,
                assignment,
                ..Default::default()
            });
        }
        Ok(assignments)
    }

    /// Sends a request that the coordinator may hold for a whole rebalance. Returns `None` when `stop` is set.
    fn call_until<R>(
        &self,
        stop: &AtomicBool,
        cluster: &mut Cluster,
        newest: i16,
        request: R,
    ) -> Result<Option<R::Response>>
    where
        R: Request<Response: Send> + Send + 'static,
    {
        let time = self.call_time(cluster);
        let node = cluster.within(time, |cluster| cluster.coordinator(CoordinatorType::Group, &self.group))?;
        let mut session = cluster.within(time, |cluster| cluster.take_session(Target::Node(node)))?;
        session.set_patience(REBALANCE_TIMEOUT + cluster.config().timeout());
        let (sender, answers) = mpsc::channel();
        call_in_background(sender, move || (session.call(newest, &request), session))?;
        let mut last_check = Instant::now();
        let mut last_found = last_check;
        while !stop.load(Ordering::Relaxed) {
            match answers.recv_timeout(STOP_CHECK_INTERVAL) {
                Ok((response, session)) => {
                    cluster.keep(session);
                    return response.map(Some);
                }
                Err(error) => assert_eq!(error, RecvTimeoutError::Timeout, "the thread always answers"),
            }
            if last_check.elapsed() >= SILENCE_CHECK_INTERVAL {
                cluster.forget_routes();
                let find = |cluster: &mut Cluster| cluster.coordinator(CoordinatorType::Group, &self.group);
                match cluster.within(SILENCE_CHECK_INTERVAL, find) {
                    Ok(found) if found == node => last_found = Instant::now(),
                    Ok(_) => {
                        return Err(ClientError::of_code(ErrorCode::NotCoordinator, None, Subject::Group(&self.group)));
                    }
                    Err(error) if last_found.elapsed() >= cluster.config().timeout() => {
                        return Err(error.retriable(false));
                    }
                    Err(_) => {}
                }
                last_check = Instant::now();
            }
        }
        Ok(None)
    }

    /// Sends a heartbeat if one is due, so call it often. Returns false if the member has to join again.
    pub fn keep_alive(&mut self, cluster: &mut Cluster) -> Result<bool> {
        if self.last_heartbeat.elapsed() < self.heartbeat_interval {
            return Ok(true);
        }
        let request = HeartbeatRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            ..Default::default()
        };
        let beat = cluster.retry(|cluster| self.check(self.call(cluster, 4, &request)?.error_code));
        self.last_heartbeat = Instant::now();
        Ok(self.unless_rebalancing(beat)?.is_some() && !self.have_topics_changed(cluster)?)
    }

    fn have_topics_changed(&mut self, cluster: &mut Cluster) -> Result<bool> {
        if self.last_watch.elapsed() < WATCH_INTERVAL {
            return Ok(false);
        }
        self.last_watch = Instant::now();
        Ok(count_partitions(cluster, self.shared_out.keys().map(String::as_str).collect())? != self.shared_out)
    }

    /// The committed offsets of sorted partitions. Waits for transactions that are about to change them.
    pub fn committed(
        &self,
        cluster: &mut Cluster,
        partitions: &[TopicPartition],
    ) -> Result<SortedMap<TopicPartition, i64>> {
        let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|run| OffsetFetchRequestTopic {
            name: run[0].topic.as_str().into(),
            partition_indexes: run.iter().map(|it| it.partition).collect(),
            ..Default::default()
        });
        let mut request =
            OffsetFetchRequest { group_id: self.group.clone(), topics: Some(topics.collect()), ..Default::default() };
        cluster.retry(|cluster| {
            let version = cluster.version(self.coordinator(), ApiKey::OffsetFetch, STABLE_OFFSETS_VERSION)?;
            request.require_stable = version == STABLE_OFFSETS_VERSION;
            let response = self.call(cluster, version, &request)?;
            self.check(response.error_code)?;
            let mut offsets = SortedMap::new();
            for topic in &response.topics {
                for found in &topic.partitions {
                    check_in_group(found.error_code, None, &self.group, &topic.name)?;
                    offsets.insert(TopicPartition::new(&topic.name, found.partition_index), found.committed_offset);
                }
            }
            offsets.retain(|_, offset| *offset >= 0);
            Ok(offsets)
        })
    }

    /// Returns false if the group has gone on without this member, and has refused the offsets.
    pub fn commit(&mut self, cluster: &mut Cluster, offsets: &SortedMap<TopicPartition, i64>) -> Result<bool> {
        let offsets = Vec::from_iter(offsets);
        let partition = |(key, offset): &(&TopicPartition, &i64)| OffsetCommitRequestPartition {
            partition_index: key.partition,
            committed_offset: **offset,
            ..Default::default()
        };
        let topics = offsets.chunk_by(|a, b| a.0.topic == b.0.topic).map(|run| OffsetCommitRequestTopic {
            name: run[0].0.topic.as_str().into(),
            partitions: run.iter().map(partition).collect(),
            ..Default::default()
        });
        let request = OffsetCommitRequest {
            group_id: self.group.clone(),
            generation_id_or_member_epoch: self.generation,
            member_id: self.member_id.clone(),
            topics: topics.collect(),
            ..Default::default()
        };
        let committed = cluster.retry(|cluster| {
            self.call(cluster, 8, &request)?.topics.iter().try_for_each(|topic| {
                topic
                    .partitions
                    .iter()
                    .try_for_each(|found| check_in_group(found.error_code, None, &self.group, &topic.name))
            })
        });
        Ok(self.unless_rebalancing(committed)?.is_some())
    }

    /// Lets the others take over at once. If it fails, they wait for the session timeout, and nothing is lost.
    pub fn leave(self, cluster: &mut Cluster) {
        const LEAVE_TIME_MAX: Duration = Duration::from_secs(5);
        let request =
            LeaveGroupRequest { group_id: self.group.clone(), member_id: self.member_id.clone(), ..Default::default() };
        if !self.member_id.is_empty() {
            let attempt = |cluster: &mut Cluster| self.check(self.call(cluster, 2, &request)?.error_code);
            let _ = cluster.within(LEAVE_TIME_MAX, |cluster| cluster.retry(attempt));
        }
    }

    /// A coordinator that hangs must leave time for its successor.
    fn call_time(&self, cluster: &Cluster) -> Duration {
        self.session_timeout.min(cluster.config().timeout() / 2)
    }

    fn call<R: Request>(&self, cluster: &mut Cluster, newest: i16, request: &R) -> Result<R::Response> {
        cluster.within(self.call_time(cluster), |cluster| cluster.call(self.coordinator(), newest, request))
    }

    fn coordinator(&self) -> Target<'_> {
        Target::Coordinator(CoordinatorType::Group, &self.group)
    }

    fn check(&self, code: i16) -> Result<()> {
        let message = match ErrorCode::from_code(code) {
            Some(ErrorCode::InconsistentGroupProtocol) => {
                Some("it takes no classic consumer with the assignor range or roundrobin; choose another group")
            }
            Some(ErrorCode::InvalidSessionTimeout) => Some("set session.timeout.ms to a time that the broker allows"),
            _ => None,
        };
        check(code, message, Subject::Group(&self.group))
    }

    /// Turns the errors that ask the member to join again into `None`.
    fn unless_rebalancing<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        match result.as_ref().err().and_then(ClientError::code) {
            Some(ErrorCode::UnknownMemberId) => self.member_id = KafkaString::default(),
            Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration | ErrorCode::MemberIdRequired) => {}
            _ => return result.map(Some),
        }
        Ok(None)
    }
}

/// Another member may subscribe to a topic that does not exist yet. It counts as having no partitions.
fn count_partitions(cluster: &mut Cluster, mut topics: Vec<&str>) -> Result<PartitionCounts> {
    if topics.is_empty() {
        return Ok(PartitionCounts::new());
    }
    topics.sort_unstable();
    topics.dedup();
    let counts = cluster.metadata(Some(&topics))?.topics.into_iter().map(|(name, topic)| match topic {
        // A leader that cannot see a topic would keep it from the members that can.
        Err(error) if error.kind() == ErrorKind::Denied => Err(error),
        topic => Ok((name, topic.map_or(0, |topic| topic.partitions.len()))),
    });
    counts.collect()
}
