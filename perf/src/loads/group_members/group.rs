//! The members of one group, without I/O: their requests, and the checks of what the broker answers.

use super::subscription::{Partition, SubscribedTopics, by_topic, flatten};
use base::{SortedMap, SortedSet, Uuid};
use harness::{Result, succeeded};
use std::rc::Rc;
use std::time::Duration;
use wire::messages::consumer_group_describe_response::DescribedGroup;
use wire::messages::consumer_group_heartbeat_request::TopicPartitions;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::offset_fetch_response::OffsetFetchResponseGroup;
use wire::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, OffsetCommitRequest};
use wire::{ErrorCode, KafkaString};

/// The Java client's default of `max.poll.interval.ms`.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
/// The Java client's default of `retry.backoff.ms`.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// What the next heartbeat of a member carries besides its id and its epoch.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Unreported {
    Everything,
    OwnedPartitions,
    Nothing,
}

#[derive(Debug)]
struct Member {
    id: KafkaString,
    epoch: i32,
    /// Sorted.
    owned: Vec<Partition>,
    unreported: Unreported,
    /// The offset of the last commit, for all owned partitions. It is 0 before the first one.
    offset: i64,
    /// The error of the last heartbeat.
    error: Option<ErrorCode>,
}

pub(super) struct Group {
    id: KafkaString,
    topics: Rc<SubscribedTopics>,
    members: Vec<Member>,
    /// The partitions that have an owner.
    owned: SortedSet<Partition>,
    /// The highest epoch of a member.
    epoch: i32,
    revocations: usize,
}

impl Group {
    pub fn new(id: KafkaString, topics: Rc<SubscribedTopics>) -> Group {
        Group { id, topics, members: Vec::new(), owned: SortedSet::new(), epoch: 0, revocations: 0 }
    }

    pub fn id(&self) -> &KafkaString {
        &self.id
    }

    /// How often a member has given up a partition.
    pub fn revocations(&self) -> usize {
        self.revocations
    }

    /// Returns the index of the new member.
    pub fn add_member(&mut self, id: Uuid) -> Result<usize> {
        // A member without a partition could not tell whether the assignor has seen it.
        if self.members.len() == self.topics.partitions() {
            return Err("a group needs at least as many partitions as members".into());
        }
        let id = id.to_string().into();
        let unreported = Unreported::Everything;
        self.members.push(Member { id, epoch: 0, owned: Vec::new(), unreported, offset: 0, error: None });
        Ok(self.members.len() - 1)
    }

    /// After a lost connection, the Java client sends all fields again.
    pub fn on_disconnect(&mut self) {
        self.members.iter_mut().for_each(|member| member.unreported = Unreported::Everything);
    }

    pub fn heartbeat(&self, index: usize) -> ConsumerGroupHeartbeatRequest {
        let member = &self.members[index];
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: self.id.clone(),
            member_id: member.id.clone(),
            member_epoch: member.epoch,
            ..Default::default()
        };
        if member.unreported == Unreported::Everything {
            request.rebalance_timeout_ms = REBALANCE_TIMEOUT_MS;
            request.subscribed_topic_names = Some(self.topics.names().to_vec());
        }
        if member.unreported != Unreported::Nothing {
            let owned = by_topic(&member.owned).map(|(topic_id, indexes)| TopicPartitions {
                topic_id,
                partitions: indexes.collect(),
                ..Default::default()
            });
            request.topic_partitions = Some(owned.collect());
        }
        request
    }

    /// Returns the pause before the member's next heartbeat. Fails if the member is fenced.
    pub fn on_heartbeat(&mut self, index: usize, response: &ConsumerGroupHeartbeatResponse) -> Result<Duration> {
        let member = &mut self.members[index];
        member.error = ErrorCode::from_code(response.error_code).filter(|code| code.is_retriable());
        if member.error.is_some() {
            member.unreported = Unreported::Everything;
            return Ok(RETRY_BACKOFF);
        }
        succeeded("ConsumerGroupHeartbeat", Some(response.error_code))
            .map_err(|fault| format!("{fault}: {}", response.error_message.as_deref().unwrap_or("no message")))?;
        let is_joining = member.epoch == 0;
        member.epoch = response.member_epoch;
        member.unreported = Unreported::Nothing;
        self.epoch = self.epoch.max(member.epoch);
        if let Some(assignment) = &response.assignment {
            let assigned = flatten(assignment.topic_partitions.iter().map(|topic| (topic.topic_id, &topic.partitions)));
            if is_joining || assigned != member.owned {
                self.assign(index, assigned)?;
                return Ok(Duration::ZERO);
            }
        }
        Ok(Duration::from_millis(response.heartbeat_interval_ms.try_into()?))
    }

    fn assign(&mut self, index: usize, assigned: Vec<Partition>) -> Result<()> {
        let member = &mut self.members[index];
        for partition in &member.owned {
            let had_owner = self.owned.remove(partition);
            debug_assert!(had_owner);
            self.revocations += usize::from(assigned.binary_search(partition).is_err());
        }
        for partition in &assigned {
            if !self.topics.contains(*partition) {
                return Err(format!("the assigned partition {partition:?} does not exist").into());
            }
            if !self.owned.insert(*partition) {
                return Err(format!("the partition {partition:?} has two owners").into());
            }
        }
        member.owned = assigned;
        member.unreported = Unreported::OwnedPartitions;
        Ok(())
    }

    /// The group is stable if this holds for all its members.
    pub fn is_settled(&self, index: usize) -> bool {
        let member = &self.members[index];
        let partitions = self.topics.partitions();
        let even_share = partitions / self.members.len()..=partitions.div_ceil(self.members.len());
        self.owned.len() == partitions
            && even_share.contains(&member.owned.len())
            && member.epoch == self.epoch
            && member.unreported == Unreported::Nothing
    }

    /// The state of a member, for error messages.
    pub fn state_of(&self, index: usize) -> String {
        let Member { id, epoch, owned, error, .. } = &self.members[index];
        let error = error.map_or_else(String::new, |error| format!(", last error {error:?}"));
        let partitions = format!("{} of {} owned partitions", owned.len(), self.owned.len());
        format!("member {id} of {} (epoch {epoch} of {}, {partitions}{error})", self.id, self.epoch)
    }

    /// A request that commits the next offset for all partitions of the member.
    pub fn next_commit(&mut self, index: usize) -> OffsetCommitRequest {
        let member = &mut self.members[index];
        member.offset += 1;
        let partition = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_offset: member.offset,
            ..Default::default()
        };
        let topics = by_topic(&member.owned).map(|(topic_id, indexes)| OffsetCommitRequestTopic {
            topic_id,
            partitions: indexes.map(partition).collect(),
            ..Default::default()
        });
        OffsetCommitRequest {
            group_id: self.id.clone(),
            generation_id_or_member_epoch: member.epoch,
            member_id: member.id.clone(),
            topics: topics.collect(),
            ..Default::default()
        }
    }

    /// Fails unless the broker describes a stable group with exactly these members, epochs and partitions.
    pub fn check_description(&self, described: &DescribedGroup) -> Result<()> {
        succeeded("ConsumerGroupDescribe", Some(described.error_code))?;
        let count = described.members.len();
        if &*described.group_state != "Stable" || count != self.members.len() {
            return Err(format!("{} is described as {} with {count} members", self.id, described.group_state).into());
        }
        let by_id: SortedMap<_, _> = described.members.iter().map(|member| (&member.member_id, member)).collect();
        for (index, member) in self.members.iter().enumerate() {
            let found = by_id.get(&member.id);
            let agrees = found.is_some_and(|found| {
                let topics = found.assignment.topic_partitions.iter().map(|topic| (topic.topic_id, &topic.partitions));
                found.member_epoch == member.epoch && flatten(topics) == member.owned
            });
            if !agrees {
                return Err(format!("{} is described as {found:?}", self.state_of(index)).into());
            }
        }
        Ok(())
    }

    /// Fails unless the broker has exactly the offsets of the last commits. No partition may have moved since then.
    pub fn check_offsets(&self, fetched: &OffsetFetchResponseGroup) -> Result<()> {
        succeeded("OffsetFetch", Some(fetched.error_code))?;
        let mut found = SortedMap::new();
        for topic in &fetched.topics {
            found.extend(topic.partitions.iter().map(|it| ((topic.topic_id, it.partition_index), it.committed_offset)));
        }
        let mut committed = SortedMap::new();
        for member in self.members.iter().filter(|member| member.offset > 0) {
            committed.extend(member.owned.iter().map(|partition| (*partition, member.offset)));
        }
        if found != committed {
            return Err(format!("{} has committed {committed:?}, but the broker has {found:?}", self.id).into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};

    const INTERVAL: Duration = Duration::from_secs(5);

    fn two_members_on_three_partitions() -> Group {
        let mut topics = SubscribedTopics::default();
        topics.add("t".into(), Uuid::ONE, 3);
        let mut group = Group::new("g".into(), Rc::new(topics));
        group.add_member(Uuid(7)).unwrap();
        group.add_member(Uuid(8)).unwrap();
        group
    }

    fn assigning(member_epoch: i32, partitions: &[i32]) -> ConsumerGroupHeartbeatResponse {
        let topic = TopicPartitions { topic_id: Uuid::ONE, partitions: partitions.to_vec(), ..Default::default() };
        ConsumerGroupHeartbeatResponse {
            member_epoch,
            heartbeat_interval_ms: INTERVAL.as_millis() as i32,
            assignment: Some(Assignment { topic_partitions: vec![topic], ..Default::default() }),
            ..Default::default()
        }
    }

    #[test]
    fn a_member_acknowledges_a_new_assignment_at_once_and_then_keeps_the_interval() {
        let mut group = two_members_on_three_partitions();
        assert_eq!(group.on_heartbeat(0, &assigning(2, &[1, 0])).unwrap(), Duration::ZERO);
        assert_eq!(group.heartbeat(0).topic_partitions.unwrap()[0].partitions, [0, 1]);
        assert_eq!(group.on_heartbeat(0, &assigning(2, &[0, 1])).unwrap(), INTERVAL);
        assert!(group.heartbeat(0).topic_partitions.is_none());
    }

    #[test]
    fn a_stable_group_has_all_partitions_spread_evenly_in_one_epoch() {
        let is_stable_with = |responses: [ConsumerGroupHeartbeatResponse; 2]| {
            let mut group = two_members_on_three_partitions();
            for index in [0, 1, 0, 1] {
                assert!(!group.is_settled(index), "the acknowledgement is missing");
                group.on_heartbeat(index, &responses[index]).unwrap();
            }
            group.is_settled(0) && group.is_settled(1)
        };
        assert!(is_stable_with([assigning(2, &[0, 1]), assigning(2, &[2])]));
        assert!(!is_stable_with([assigning(2, &[0, 1]), assigning(3, &[2])]));
        assert!(!is_stable_with([assigning(2, &[0]), assigning(2, &[2])]));
        assert!(!is_stable_with([assigning(2, &[0, 1, 2]), assigning(2, &[])]));
    }

    #[test]
    fn the_mistakes_of_a_broker_are_found() {
        let mut group = two_members_on_three_partitions();
        group.on_heartbeat(0, &assigning(2, &[0, 1])).unwrap();
        let mut fault_of = |response| group.on_heartbeat(1, &response).unwrap_err().to_string();
        assert!(fault_of(assigning(2, &[1])).contains("two owners"));
        assert!(fault_of(assigning(2, &[3])).contains("does not exist"));
        let error_code = ErrorCode::FencedMemberEpoch.code();
        assert!(fault_of(ConsumerGroupHeartbeatResponse { error_code, ..Default::default() }).contains("FENCED"));

        let members = vec![Default::default(); 2];
        let strangers = DescribedGroup { group_state: "Stable".into(), members, ..Default::default() };
        assert!(group.check_description(&strangers).is_err());

        assert!(group.check_offsets(&Default::default()).is_ok());
        group.next_commit(0);
        assert!(group.check_offsets(&Default::default()).is_err());
    }
}
