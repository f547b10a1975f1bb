//! What waits for jobs: the requests of members that need the next target assignment, and patterns.

use super::modern::Task;
use crate::response::WaitingClient;
use base::{Monotonic, PartitionId, SortedMap, SortedSet};
use wire::KafkaString;

/// The patterns of a shard that are resolved at the same time. Others start with a later heartbeat.
const PATTERN_JOBS_MAX: usize = 64;

/// A heartbeat or a JoinGroup whose member has been admitted. It remains to reconcile the member and to answer.
#[derive(Debug)]
pub(crate) struct AdmittedRequest {
    pub client: WaitingClient,
    pub member: KafkaString,
    /// The group epoch after the admission. The request waits for the target assignment of this epoch.
    pub group_epoch: i32,
    /// At this time, the request stops waiting and gets an error.
    pub deadline: Monotonic,
    pub input: ReplyInput,
}

#[derive(Debug)]
pub(crate) enum ReplyInput {
    Consumer(ConsumerInput),
    ClassicJoin(ConsumerInput),
    Streams(StreamsInput),
    Share { has_raised_epoch: bool, wants_assignment: bool },
}

/// What a member believes to have.
#[derive(Debug)]
pub(crate) struct Claim<I> {
    /// `None` for a member of the classic protocol.
    pub epoch: Option<i32>,
    /// Sorted. `None` if the request does not list the items.
    pub owned: Option<Vec<I>>,
}

#[derive(Debug)]
pub(crate) struct ConsumerInput {
    pub claim: Claim<PartitionId>,
    pub has_new_subscription: bool,
    /// The response has the assignment even if that has not changed.
    pub wants_assignment: bool,
}

#[derive(Debug)]
pub(crate) struct StreamsInput {
    pub claim: Claim<Task>,
    pub endpoints_epoch: i32,
    pub has_created_group: bool,
}

/// Each key begins with the group id.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    /// A member has at most one.
    requests: SortedMap<(KafkaString, KafkaString), AdmittedRequest>,
    patterns: SortedSet<(KafkaString, KafkaString)>,
}

impl Waiting {
    pub fn add(&mut self, group: &KafkaString, request: AdmittedRequest) {
        let earlier = self.requests.insert((group.clone(), request.member.clone()), request);
        assert!(earlier.is_none(), "the earlier request of a member is answered when a later one is admitted");
    }

    pub fn take(&mut self, group: &KafkaString, member: &KafkaString) -> Option<AdmittedRequest> {
        self.requests.remove(&(group.clone(), member.clone()))
    }

    pub fn take_all(&mut self) -> impl Iterator<Item = AdmittedRequest> {
        std::mem::take(&mut self.requests).into_values()
    }

    pub fn members_of(&self, group: &KafkaString) -> Vec<KafkaString> {
        let keys = self.requests.range((group.clone(), KafkaString::default())..).map(|(key, _)| key);
        keys.take_while(|(found, _)| found == group).map(|(_, member)| member.clone()).collect()
    }

    /// Returns true if the caller is to start a job for this pattern.
    pub fn begin_pattern(&mut self, group: &KafkaString, pattern: &KafkaString) -> bool {
        self.patterns.len() < PATTERN_JOBS_MAX && self.patterns.insert((group.clone(), pattern.clone()))
    }

    pub fn end_pattern(&mut self, group: &KafkaString, pattern: &KafkaString) {
        self.patterns.remove(&(group.clone(), pattern.clone()));
    }
}
