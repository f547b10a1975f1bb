//! What a streams group has besides its members: its topology, and tallies of the tasks that processes run.

use super::assignment::CurrentAssignment;
use super::kind::{FIRST_EPOCH, GroupKind, ModernMember, NAME_BYTES};
use super::slot::Unset;
use super::tally::{Direction, Tally};
use super::task_offsets::TaskOffsets;
use crate::messages::TopicLookup;
use assignors::{ConfiguredTopology, TaskId, TopologyError, configure_topology, group_hash, required_topics};
use base::{PartitionId, SortedMap};
use std::sync::Arc;
use wire::KafkaString;
use wire::messages::streams_group_topology_value::{Subtopology, TopicInfo};
use wire::messages::{StreamsGroupMemberMetadataValue, StreamsGroupMetadataValue, StreamsGroupTopologyValue};

/// Its client tags are sorted.
pub(crate) type StreamsProfile = StreamsGroupMemberMetadataValue;
pub(crate) type Topology = StreamsGroupTopologyValue;

/// A topology is in memory as its record, and again with the numbers of partitions and with the topics to create.
const TOPOLOGY_COPIES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Active,
    Standby,
    /// No assignor gives this role. Members may report it, and records of a later Kafka may have it.
    Warmup,
}

impl Role {
    /// In the order of the fields in messages.
    pub const ALL: [Role; 3] = [Role::Active, Role::Standby, Role::Warmup];
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Task {
    pub role: Role,
    pub id: TaskId,
}

impl Task {
    pub fn in_role(&self, role: Role) -> Task {
        Task { role, id: self.id.clone() }
    }
}

/// The topology, checked against one revision of the cluster's topics.
#[derive(Clone, Debug, PartialEq)]
struct CheckedTopology {
    revision: i64,
    hash: i64,
    configured: Result<Arc<ConfiguredTopology>, TopologyError>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Streams {
    topology: Option<Arc<Topology>>,
    /// Each topic that the topology reads, with its subtopology.
    sources: SortedMap<KafkaString, KafkaString>,
    checked: Option<CheckedTopology>,
    active: Tally<TaskId>,
    /// Held tasks in any role, with the process of the member.
    copies: Tally<(TaskId, KafkaString)>,
    /// As in Kafka, no record stores the following fields.
    endpoints_epoch: i32,
    has_new_endpoints: bool,
    shutdown_requester: Option<KafkaString>,
}

impl Streams {
    pub fn topology(&self) -> Option<&Arc<Topology>> {
        self.topology.as_ref()
    }

    /// The result of the last `configure`.
    pub fn configured(&self) -> Option<&Arc<ConfiguredTopology>> {
        self.checked.as_ref()?.configured.as_ref().ok()
    }

    /// Checks the topology again if its topics have changed. Returns the hash of the topics, and the result.
    pub fn configure(&mut self, topics: &dyn TopicLookup) -> Result<(i64, Arc<ConfiguredTopology>), TopologyError> {
        let topology = self.topology.as_ref().expect("the caller has checked that the group has a topology");
        let revision = topics.revision();
        let hash = match &self.checked {
            Some(checked) if checked.revision == revision => checked.hash,
            _ => group_hash(required_topics(topology).iter().filter_map(|name| topics.hash(name))),
        };
        let configured = match &self.checked {
            Some(checked) if checked.hash == hash => checked.configured.clone(),
            _ => configure_topology(topology, &|name| topics.partitions(name)).map(Arc::new),
        };
        self.checked = Some(CheckedTopology { revision, hash, configured: configured.clone() });
        Ok((hash, configured?))
    }

    /// An active task runs once in a group. The threads of a process share the files of a task, so a process runs a
    /// task in only one role.
    pub fn is_free_for(&self, member: &ModernMember<Streams>, task: &Task) -> bool {
        let own = |role: Role| usize::from(member.current.held(&task.in_role(role)).is_some());
        let copies = self.copies.of(&(task.id.clone(), member.profile.process_id.clone()));
        let is_active_elsewhere = self.active.of(&task.id) > own(Role::Active);
        copies <= Role::ALL.into_iter().map(own).sum() && !(task.role == Role::Active && is_active_elsewhere)
    }

    /// Members get the endpoints of all members again when this number changes.
    pub fn endpoints_epoch(&self) -> i32 {
        self.endpoints_epoch
    }

    pub fn on_endpoints_changed(&mut self) {
        self.has_new_endpoints = true;
    }

    /// Raises the epoch once for all changes since the last response. Returns true if there were any. As in Kafka, the
    /// first response of a group leaves the epoch at 0.
    pub fn publish_endpoints(&mut self, is_first_response: bool) -> bool {
        let has_changed = std::mem::take(&mut self.has_new_endpoints);
        self.endpoints_epoch = self.endpoints_epoch.wrapping_add(i32::from(has_changed && !is_first_response));
        has_changed
    }

    /// The first member that has asked all members to shut down.
    pub fn shutdown_requester(&self) -> Option<&KafkaString> {
        self.shutdown_requester.as_ref()
    }

    pub fn request_shutdown(&mut self, member: &KafkaString) {
        self.shutdown_requester.get_or_insert_with(|| member.clone());
    }

    pub fn end_shutdown(&mut self) {
        self.shutdown_requester = None;
    }
}

impl GroupKind for Streams {
    const NAME: &'static str = "streams";
    const ITEMS: &'static str = "tasks";

    type Item = Task;
    type Metadata = StreamsGroupMetadataValue;
    type Profile = StreamsProfile;
    type OwnChange = Option<Arc<Topology>>;
    type Report = TaskOffsets;

    fn epoch(metadata: &StreamsGroupMetadataValue) -> i32 {
        metadata.epoch
    }

    fn instance(profile: &StreamsProfile) -> Option<&KafkaString> {
        profile.instance_id.as_ref()
    }

    fn rebalance_timeout_ms(profile: &StreamsProfile) -> i32 {
        profile.rebalance_timeout_ms
    }

    fn classic_session_timeout_ms(_: &StreamsProfile) -> Option<i32> {
        None
    }

    fn profile_bytes(profile: &StreamsProfile) -> usize {
        let host = profile.user_endpoint.as_ref().map(|endpoint| &endpoint.host);
        let optional = [profile.instance_id.as_ref(), profile.rack_id.as_ref(), host];
        let strings =
            optional.into_iter().flatten().chain([&profile.client_id, &profile.client_host, &profile.process_id]);
        let tags = profile.client_tags.iter().map(|tag| 2 * NAME_BYTES + tag.key.len() + tag.value.len());
        strings.map(|text| text.len()).chain(tags).sum()
    }

    /// Tasks are counted by process id, and a new profile may change that id.
    fn count_profile(&mut self, member: &ModernMember<Streams>, direction: Direction) {
        self.count_held(member, direction);
    }

    fn count_held(&mut self, member: &ModernMember<Streams>, direction: Direction) {
        for task in member.current.held_items() {
            self.copies.count(&(task.id.clone(), member.profile.process_id.clone()), direction);
            if task.role == Role::Active {
                self.active.count(&task.id, direction);
            }
        }
    }

    fn apply_own(&mut self, topology: Option<Arc<Topology>>) -> Option<Arc<Topology>> {
        self.checked = None;
        self.sources.clear();
        for part in topology.iter().flat_map(|topology| &topology.subtopologies) {
            let names = part.source_topics.iter().chain(part.repartition_source_topics.iter().map(|topic| &topic.name));
            self.sources.extend(names.map(|name| (name.clone(), part.subtopology_id.clone())));
        }
        std::mem::replace(&mut self.topology, topology)
    }

    fn own_bytes(topology: &Option<Arc<Topology>>) -> Option<usize> {
        let parts = topology.as_ref()?.subtopologies.iter();
        Some(TOPOLOGY_COPIES * parts.map(subtopology_bytes).sum::<usize>())
    }

    fn own_tombstones(&self) -> impl Iterator<Item = Option<Arc<Topology>>> {
        self.topology.iter().map(|_| None)
    }

    fn covers(current: &CurrentAssignment<Task>, task: &Task) -> bool {
        held_as(current, task).is_some()
    }

    fn is_ready(&self, metadata: &StreamsGroupMetadataValue) -> bool {
        self.topology.as_ref().is_some_and(|topology| topology.epoch == metadata.validated_topology_epoch)
    }

    fn reads(&self, topic: &str) -> bool {
        self.sources.contains_key(topic)
    }

    fn item_of(&self, topic: &str, partition: PartitionId) -> Option<Task> {
        let id = TaskId { subtopology: self.sources.get(topic)?.clone(), partition: partition.index.0 };
        Some(Task { role: Role::Active, id })
    }
}

/// Finds a reported task in the member's assignment. A member that has missed a response may report an active task as
/// a standby.
pub(crate) fn held_as<'a>(current: &'a CurrentAssignment<Task>, reported: &Task) -> Option<&'a Task> {
    current.held(reported).or_else(|| current.held(&reported.in_role(Role::Active))).map(|held| &held.item)
}

fn subtopology_bytes(part: &Subtopology) -> usize {
    fn strings_of(topic: &TopicInfo) -> impl Iterator<Item = &KafkaString> {
        topic.topic_configs.iter().flat_map(|config| [&config.key, &config.value]).chain([&topic.name])
    }
    let internal = part.state_changelog_topics.iter().chain(&part.repartition_source_topics).flat_map(strings_of);
    let strings =
        internal.chain(&part.source_topics).chain(&part.repartition_sink_topics).chain([&part.subtopology_id]);
    let copartitions = part.copartition_groups.iter().map(|group| {
        let indexes =
            group.source_topics.len() + group.source_topic_regex.len() + group.repartition_source_topics.len();
        size_of_val(group) + indexes * size_of::<i16>()
    });
    size_of_val(part) + strings.map(|text| NAME_BYTES + text.len()).chain(copartitions).sum::<usize>()
}

impl Unset for StreamsGroupMetadataValue {
    fn unset() -> Self {
        StreamsGroupMetadataValue { epoch: FIRST_EPOCH, ..Default::default() }
    }
}

impl Unset for StreamsProfile {
    fn unset() -> Self {
        StreamsProfile { instance_id: None, rack_id: None, topology_epoch: -1, ..Default::default() }
    }
}

pub(crate) fn tasks_of(
    role: Role,
    subtopology: &KafkaString,
    partitions: &[i32],
) -> impl ExactSizeIterator<Item = Task> {
    partitions.iter().map(move |&partition| Task { role, id: TaskId { subtopology: subtopology.clone(), partition } })
}

/// Those of the sorted tasks that have this role, in the form that messages have.
pub(crate) fn by_subtopology<'a>(
    tasks: impl Iterator<Item = &'a Task>,
    role: Role,
) -> impl Iterator<Item = (KafkaString, Vec<i32>)> {
    let mut parts: Vec<(KafkaString, Vec<i32>)> = Vec::new();
    for Task { id, .. } in tasks.filter(|task| task.role == role) {
        match parts.last_mut().filter(|(subtopology, _)| *subtopology == id.subtopology) {
            Some((_, partitions)) => partitions.push(id.partition),
            None => parts.push((id.subtopology.clone(), vec![id.partition])),
        }
    }
    parts.into_iter()
}
