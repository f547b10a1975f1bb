//! A group of the classic protocol: its members and its state. `rebalance.rs` sets timers and sends responses.

use super::group_state::{GroupState, JoinPhase};
use super::member::{Member, PENDING_BYTES, Protocol};
use super::member_totals::MemberTotals;
use super::members_memory::MembersMemory;
use crate::response::WaitingClient;
use base::{ColdSort, SortedMap, SortedSet, WallMillis, java_hash_bucket};
use bytes::Bytes;
use wire::messages::join_group_request::JoinGroupRequestProtocol;
use wire::messages::join_group_response::JoinGroupResponseMember;
use wire::messages::{ConsumerProtocolSubscription, GroupMetadataValue};
use wire::{Decoder, ErrorCode, KafkaString, Message};

/// The protocol type of consumers. The coordinator reads the topics in their metadata.
pub(crate) const CONSUMER: &str = "consumer";

/// The estimated memory of a subscribed topic without its name.
const TOPIC_BYTES: usize = 128;

#[derive(Debug)]
pub(crate) struct ClassicGroup {
    id: KafkaString,
    state: GroupState,
    state_since: Option<WallMillis>,
    protocol_type: Option<KafkaString>,
    protocol: Option<KafkaString>,
    generation: i32,
    leader: Option<KafkaString>,
    members: SortedMap<KafkaString, Member>,
    /// The member ids of static members by group.instance.id.
    instances: SortedMap<KafkaString, KafkaString>,
    /// Member ids that were given out, and with which no member has joined yet (KIP-394).
    pending_joins: SortedSet<KafkaString>,
    /// Members of this generation that have not sent SyncGroup yet.
    pending_syncs: SortedSet<KafkaString>,
    totals: MemberTotals,
    /// The topics of all members. `None` if the group has no consumers, if their metadata cannot be read, or if there
    /// is no memory for the topics.
    subscribed: Option<SortedSet<KafkaString>>,
    needs_rebalance: bool,
}

impl ClassicGroup {
    pub fn new(id: KafkaString, now: WallMillis, memory: &MembersMemory) -> ClassicGroup {
        ClassicGroup {
            id,
            state: GroupState::Empty,
            state_since: Some(now),
            protocol_type: None,
            protocol: None,
            generation: 0,
            leader: None,
            members: SortedMap::new(),
            instances: SortedMap::new(),
            pending_joins: SortedSet::new(),
            pending_syncs: SortedSet::new(),
            totals: MemberTotals::new(memory),
            subscribed: None,
            needs_rebalance: false,
        }
    }

    pub fn from_record(id: KafkaString, value: GroupMetadataValue, memory: &MembersMemory) -> ClassicGroup {
        let mut group = ClassicGroup::new(id, WallMillis(value.current_state_timestamp), memory);
        group.state = if value.members.is_empty() { GroupState::Empty } else { GroupState::Stable };
        group.state_since = group.state_since.filter(|since| since.0 != -1);
        group.protocol_type = Some(value.protocol_type).filter(|name| !name.is_empty());
        group.protocol = value.protocol;
        group.generation = value.generation;
        group.needs_rebalance = value.leader.is_none();
        group.leader = value.leader;
        for member in value.members {
            let member = Member::from_record(member, group.protocol.as_ref());
            group.insert(member);
        }
        group.read_subscriptions();
        group
    }

    /// Makes a new group stable with the members of a consumer group.
    pub fn take_over(&mut self, members: impl Iterator<Item = Member>, generation: i32) {
        assert!(self.is_unused());
        members.for_each(|member| self.insert(member));
        self.state = GroupState::Stable;
        self.generation = generation;
        self.protocol_type = Some(KafkaString::from_static(CONSUMER));
        self.protocol = self.select_protocol();
        self.read_subscriptions();
    }

    /// The group was loaded from a record without a leader. A conversion writes one if a rebalance has to follow.
    pub fn needs_rebalance(&self) -> bool {
        self.needs_rebalance
    }

    /// The group's record, with these assignments.
    pub fn to_record(&self, mut assignment: impl FnMut(&Member) -> Bytes) -> GroupMetadataValue {
        let protocol = self.protocol.clone().unwrap_or_default();
        GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            current_state_timestamp: self.state_since.map_or(-1, |since| since.0),
            members: self.members().map(|member| member.to_record(&protocol, assignment(member))).collect(),
            ..Default::default()
        }
    }

    pub fn id(&self) -> &KafkaString {
        &self.id
    }

    pub fn state(&self) -> GroupState {
        self.state
    }

    /// The time of the last change of state. `None` if the group was loaded from a record before version 2.
    pub fn state_since(&self) -> Option<WallMillis> {
        self.state_since
    }

    pub fn generation(&self) -> i32 {
        self.generation
    }

    pub fn leader(&self) -> Option<&KafkaString> {
        self.leader.as_ref()
    }

    /// The type of the members, such as "consumer".
    pub fn protocol_type(&self) -> Option<&KafkaString> {
        self.protocol_type.as_ref()
    }

    /// The partition assignor that the group has chosen.
    pub fn protocol(&self) -> Option<&KafkaString> {
        self.protocol.as_ref()
    }

    pub fn transition_to(&mut self, state: GroupState, now: WallMillis) {
        assert!(state.may_follow(self.state), "{:?} does not follow {:?}", state, self.state);
        tracing::debug!(
            group = %self.id,
            generation = self.generation,
            from = self.state.name(),
            to = state.name(),
            "a group changed its state"
        );
        self.state = state;
        self.needs_rebalance = false;
        self.state_since = Some(now);
    }

    /// Changes the phase within the state PreparingRebalance.
    pub fn set_join_phase(&mut self, phase: JoinPhase) {
        assert!(self.is_preparing());
        self.state = GroupState::PreparingRebalance(phase);
    }

    pub fn is_preparing(&self) -> bool {
        matches!(self.state, GroupState::PreparingRebalance(_))
    }

    pub fn has_consumers(&self) -> bool {
        self.protocol_type.as_ref().is_some_and(|name| *name == CONSUMER)
    }

    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    pub fn member_ids(&self) -> Vec<KafkaString> {
        self.members.keys().cloned().collect()
    }

    pub fn member(&self, id: &str) -> Option<&Member> {
        self.members.get(id)
    }

    pub fn members_count(&self) -> usize {
        self.members.len()
    }

    pub fn awaiting_join_count(&self) -> usize {
        self.totals.awaiting_join()
    }

    /// The least metadata in the group's record if this member joins with so many bytes. Of the other members, only
    /// those that wait to join count, because the others may leave the group.
    pub fn metadata_with(&self, member: &str, metadata: usize) -> usize {
        let before = self.member(member).filter(|member| member.awaiting_join.is_some());
        self.totals.awaiting_metadata() - before.map_or(0, Member::least_metadata) + metadata
    }

    /// Whether there is memory for a member of this size, which does not include its assignment.
    pub fn has_memory_for(&self, member: &str, bytes: usize) -> bool {
        let before = self.member(member).map_or(0, |member| member.bytes() - member.assignment.len());
        bytes <= before || bytes - before <= self.memory().available()
    }

    pub fn memory(&self) -> &MembersMemory {
        self.totals.memory()
    }

    pub fn pending_joins(&self) -> &SortedSet<KafkaString> {
        &self.pending_joins
    }

    /// Notes a member id that was given out.
    pub fn add_pending_join(&mut self, id: KafkaString) {
        self.totals.reservation().grow(PENDING_BYTES + id.len());
        self.pending_joins.insert(id);
    }

    fn remove_pending_join(&mut self, id: &str) {
        if self.pending_joins.remove(id) {
            self.totals.reservation().shrink(PENDING_BYTES + id.len());
        }
    }

    /// Notes that a member has sent SyncGroup. Returns true if it was the last one.
    pub fn remove_pending_sync(&mut self, member: &str) -> bool {
        self.pending_syncs.remove(member);
        self.pending_syncs.is_empty()
    }

    /// Removes and returns the members that have not sent SyncGroup yet.
    pub fn take_pending_syncs(&mut self) -> SortedSet<KafkaString> {
        std::mem::take(&mut self.pending_syncs)
    }

    pub fn is_leader(&self, id: &str) -> bool {
        self.leader.as_ref().is_some_and(|leader| *leader == *id)
    }

    pub fn member_of_instance(&self, instance: &str) -> Option<&KafkaString> {
        self.instances.get(instance)
    }

    /// Whether the group has no members and no record.
    pub fn is_unused(&self) -> bool {
        self.state == GroupState::Empty
            && self.generation == 0
            && self.protocol_type.is_none()
            && self.pending_joins.is_empty()
            && self.members.is_empty()
    }

    /// Adds a new member. The first one decides the protocol type.
    pub fn add(&mut self, member: Member, protocol_type: &KafkaString) {
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.detached());
        }
        self.insert(member);
    }

    fn insert(&mut self, member: Member) {
        if let Some(instance) = &member.instance {
            let before = self.instances.insert(instance.clone(), member.id.clone());
            assert!(before.is_none(), "a group.instance.id has one member");
        }
        self.leader.get_or_insert_with(|| member.id.clone());
        self.totals.add(&member);
        self.remove_pending_join(&member.id);
        let before = self.members.insert(member.id.clone(), member);
        assert!(before.is_none(), "the member id is new");
    }

    pub fn remove(&mut self, id: &str) -> Option<Member> {
        let removed = self.members.remove(id);
        if let Some(member) = &removed {
            self.totals.subtract(member);
            if let Some(instance) = &member.instance {
                self.instances.remove(instance);
            }
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.remove_pending_join(id);
        self.pending_syncs.remove(id);
        removed
    }

    /// Updates what a member says about itself in JoinGroup.
    pub fn update(&mut self, id: &str, protocols: Vec<Protocol>, rebalance_timeout_ms: i32, session_timeout_ms: i32) {
        let Some(member) = self.members.get_mut(id) else { return };
        self.totals.subtract(member);
        member.protocols = protocols;
        member.rebalance_timeout_ms = rebalance_timeout_ms;
        member.session_timeout_ms = session_timeout_ms;
        self.totals.add(member);
    }

    pub fn set_assignments(&mut self, mut assignment: impl FnMut(&str) -> Bytes) {
        for member in self.members.values_mut() {
            self.totals.reservation().shrink(member.assignment.len());
            member.assignment = assignment(&member.id);
            self.totals.reservation().grow(member.assignment.len());
        }
    }

    /// Sets or removes the client that waits for this member's JoinGroup response. Returns the client that waited
    /// before.
    pub fn set_awaiting_join(&mut self, id: &str, client: Option<WaitingClient>) -> Option<WaitingClient> {
        let member = self.members.get_mut(id)?;
        self.totals.subtract(member);
        let before = std::mem::replace(&mut member.awaiting_join, client);
        self.totals.add(member);
        before
    }

    /// As `set_awaiting_join`, for the SyncGroup response.
    pub fn set_awaiting_sync(&mut self, id: &str, client: Option<WaitingClient>) -> Option<WaitingClient> {
        std::mem::replace(&mut self.members.get_mut(id)?.awaiting_sync, client)
    }

    /// Gives a static member a new member id.
    pub fn rename_static_member(&mut self, instance: &KafkaString, old: &str, new: &KafkaString) {
        let mut member = self.members.remove(old).expect("the group has this static member");
        assert!(member.awaiting_join.is_none() && member.awaiting_sync.is_none(), "no client waits for the old id");
        self.totals.subtract(&member);
        member.id = new.clone();
        // As in Kafka, its session counts at once.
        member.is_new = false;
        self.totals.add(&member);
        self.members.insert(new.clone(), member);
        if self.is_leader(old) {
            self.leader = Some(new.clone());
        }
        if self.pending_syncs.remove(old) {
            self.pending_syncs.insert(new.clone());
        }
        self.instances.insert(instance.clone(), new.clone());
    }

    pub fn all_have_joined(&self) -> bool {
        self.members.len() == self.totals.awaiting_join() && self.pending_joins.is_empty()
    }

    /// The longest timeout of all members.
    pub fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0)
    }

    /// If the leader has not joined again, another member that has becomes leader. False if no member has joined.
    pub fn elect_joined_leader(&mut self) -> bool {
        let Some(leader) = self.leader.as_ref().and_then(|leader| self.members.get(leader)) else { return false };
        if leader.awaiting_join.is_some() {
            return true;
        }
        match self.members.values().find(|member| member.awaiting_join.is_some()) {
            Some(joined) => {
                self.leader = Some(joined.id.clone());
                true
            }
            None => false,
        }
    }

    /// Whether a member with these protocols can join.
    pub fn supports(&self, protocol_type: &str, offered: &[JoinGroupRequestProtocol]) -> bool {
        if self.state == GroupState::Empty {
            return !protocol_type.is_empty() && !offered.is_empty();
        }
        let everyone = self.members.len();
        self.protocol_type.as_ref().is_some_and(|own| *own == *protocol_type)
            && offered.iter().any(|offer| self.totals.supporting(&offer.name) == everyone)
    }

    /// Each member votes for the first of its protocols that all members support. If two protocols have the same number
    /// of votes, Kafka takes the one that comes first in a Java hash table.
    pub fn select_protocol(&self) -> Option<KafkaString> {
        let everyone = self.members.len();
        let is_supported_by_all = |name: &KafkaString| self.totals.supporting(name) == everyone;
        let mut votes: Vec<(&KafkaString, usize)> = Vec::new();
        for member in self.members.values() {
            let vote = member.protocols.iter().map(|protocol| &protocol.name).find(|name| is_supported_by_all(name))?;
            match votes.iter_mut().find(|(name, _)| *name == vote) {
                Some((_, count)) => *count += 1,
                None => votes.push((vote, 1)),
            }
        }
        let count = votes.len();
        votes.cold_sort_by_key(|(name, _)| java_hash_bucket(name, count));
        let most = votes.iter().map(|(_, count)| *count).max()?;
        votes.iter().find(|(_, count)| *count == most).map(|(name, _)| (*name).clone())
    }

    /// Begins the next generation. Its members have to send SyncGroup.
    pub fn begin_generation(&mut self, now: WallMillis) {
        self.generation = self.generation.wrapping_add(1);
        self.protocol = self.select_protocol();
        self.read_subscriptions();
        self.transition_to(
            if self.members.is_empty() { GroupState::Empty } else { GroupState::CompletingRebalance },
            now,
        );
        self.pending_syncs = self.members.keys().cloned().collect();
        self.members.values_mut().for_each(|member| member.is_new = false);
    }

    /// Reads the topics in the members' metadata. All versions begin with the fields of version 0.
    fn subscriptions(&self) -> Option<SortedSet<KafkaString>> {
        if !self.has_consumers() {
            return None;
        }
        if self.members.is_empty() {
            return Some(SortedSet::new());
        }
        let protocol = self.protocol.as_ref()?;
        let mut topics = SortedSet::new();
        for member in self.members.values() {
            let metadata = member.metadata(protocol)?;
            let mut decoder = Decoder::new(metadata);
            if decoder.i16().ok()? < 0 {
                return None;
            }
            let subscription = ConsumerProtocolSubscription::decode(&mut decoder, 0).ok()?;
            topics.extend(subscription.topics);
        }
        Some(topics)
    }

    fn read_subscriptions(&mut self) {
        let bytes = |topics: &SortedSet<KafkaString>| topics.iter().map(|topic| TOPIC_BYTES + topic.len()).sum();
        self.totals.reservation().shrink(self.subscribed.take().as_ref().map_or(0, bytes));
        self.subscribed = self.subscriptions().filter(|topics| bytes(topics) <= self.memory().available());
        self.totals.reservation().grow(self.subscribed.as_ref().map_or(0, bytes));
    }

    /// Whether the coordinator knows the topics of the members.
    pub fn knows_subscriptions(&self) -> bool {
        self.subscribed.is_some()
    }

    /// If the topics are not known, a group of consumers counts as subscribed to all topics.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribed.as_ref().map_or(self.has_consumers(), |topics| topics.contains(topic))
    }

    /// The members with their metadata, from which the leader makes the assignment.
    pub fn members_for_leader(&self) -> Vec<JoinGroupResponseMember> {
        let protocol = self.protocol.as_deref().unwrap_or("");
        let response = |member: &Member| JoinGroupResponseMember {
            member_id: member.id.clone(),
            group_instance_id: member.instance.clone(),
            metadata: member.metadata(protocol).cloned().unwrap_or_default(),
            ..Default::default()
        };
        self.members.values().map(response).collect()
    }

    /// As `validate_member`, and checks the generation of the request.
    pub fn validate(&self, id: &str, instance: Option<&KafkaString>, generation: i32) -> Result<(), ErrorCode> {
        self.validate_member(id, instance)?;
        if generation == self.generation { Ok(()) } else { Err(ErrorCode::IllegalGeneration) }
    }

    /// Checks the member id and group.instance.id of a request.
    pub fn validate_member(&self, id: &str, instance: Option<&KafkaString>) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            match self.instances.get(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(known) if *known != *id => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(id) { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::RequestToken;

    fn member(id: &str, protocols: &[&str]) -> Member {
        Member {
            id: id.into(),
            instance: None,
            client_id: "c".into(),
            client_host: "/h".into(),
            rebalance_timeout_ms: 1,
            session_timeout_ms: 1,
            protocols: protocols.iter().map(|name| Protocol { name: (*name).into(), metadata: Bytes::new() }).collect(),
            assignment: Bytes::new(),
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
        }
    }

    fn group_of(members: &[(&str, &[&str])]) -> ClassicGroup {
        let mut group = ClassicGroup::new("g".into(), WallMillis(0), &MembersMemory::new(1 << 20));
        for (id, protocols) in members {
            group.insert(member(id, protocols));
        }
        group
    }

    #[test]
    fn the_protocol_with_most_votes_wins_if_all_members_support_it() {
        let select = |members: &[(&str, &[&str])]| group_of(members).select_protocol().map(|name| name.to_string());
        assert_eq!(select(&[("a", &["x", "y"]), ("b", &["y", "x"]), ("c", &["y", "x"])]).as_deref(), Some("y"));
        assert_eq!(select(&[("a", &["x", "y"]), ("b", &["y"])]).as_deref(), Some("y"));
        assert_eq!(select(&[("a", &["x"]), ("b", &["y"])]), None);
        assert_eq!(select(&[]), None);
        // Each protocol has one vote. Kafka chooses the one that comes first in its hash table.
        assert_eq!(
            select(&[("a", &["roundrobin", "range"]), ("b", &["range", "roundrobin"])]).as_deref(),
            Some("range")
        );
        let sticky: &[&str] = &["sticky", "cooperative-sticky"];
        assert_eq!(select(&[("a", &["cooperative-sticky", "sticky"]), ("b", sticky)]).as_deref(), Some("sticky"));
    }

    #[test]
    fn totals_follow_members_that_join_change_and_leave() {
        let mut group = group_of(&[("a", &["x", "y"]), ("b", &["y"])]);
        assert_eq!(group.leader.as_deref(), Some("a"));
        group.update("b", vec![Protocol { name: "x".into(), metadata: Bytes::new() }], 1, 1);
        assert_eq!(group.select_protocol().as_deref(), Some("x"));
        let client = WaitingClient { token: RequestToken(1), version: 9 };
        assert_eq!((group.set_awaiting_join("b", Some(client)), group.awaiting_join_count()), (None, 1));
        assert_eq!((group.set_awaiting_join("b", Some(client)), group.awaiting_join_count()), (Some(client), 1));
        assert!(group.elect_joined_leader() && group.is_leader("b"));
        group.remove("b");
        assert_eq!((group.awaiting_join_count(), group.leader.as_deref()), (0, Some("a")));
        assert_eq!(group.select_protocol().as_deref(), Some("x"));
        assert!(!group.elect_joined_leader());
        group.remove("a");
        assert_eq!((group.leader.clone(), group.is_unused()), (None, true));
    }

    #[test]
    fn topics_are_known_only_if_all_metadata_can_be_read() {
        let mut group = group_of(&[("a", &["x"])]);
        assert_eq!(group.subscriptions(), None);
        group.protocol_type = Some(CONSUMER.into());
        group.protocol = Some("x".into());
        assert_eq!(group.subscriptions(), None, "no metadata at all");
        assert!(!group.is_unused());
        let metadata =
            Bytes::from_static(b"\x00\x05\x00\x00\x00\x01\x00\x01t\xff\xff\xff\xff and what is new in version 5");
        group.update("a", vec![Protocol { name: "x".into(), metadata }], 1, 1);
        assert_eq!(group.subscriptions(), Some(SortedSet::from(["t".into()])));
        group.subscribed = None;
        assert!(group.is_subscribed_to("anything"), "the consumers may read any topic");
    }
}
