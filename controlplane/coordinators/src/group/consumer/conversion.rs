//! Converts a running classic group into a consumer group, and back. One batch deletes the old group and stores the new
//! one. The generation becomes the group epoch, and the reverse.

use super::embedded::{assigned_partitions, classic_metadata, decode, encode_assignment, owned_partitions, rack_of};
use super::subscriptions::ConsumerEditor;
use crate::group::classic::rebalance::{restart_session, start_rebalance};
use crate::group::modern::refusal::Refusal;
use crate::group::modern::sessions::forget_member;
use crate::group::operation::GroupContext;
use crate::group::state::any_group::Group;
use crate::group::state::classic_group::ClassicGroup;
use crate::group::state::group_state::GroupState;
use crate::group::state::groups::Groups;
use crate::group::state::member::{Member, Protocol};
use crate::group::state::modern::{
    Change, Consumer, ConsumerProfile, CurrentAssignment, Held, MemberState, ModernGroup, ModernMember, TargetEpoch,
    Unset, sorted_set,
};
use crate::group::state::records::GroupRecord;
use crate::messages::TopicLookup;
use crate::runtime::batch_bytes;
use base::{PartitionId, SortedSet};
use settings::ConsumerGroupSettings;
use std::sync::Arc;
use wire::messages::{ConsumerGroupMetadataValue, ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use wire::{ErrorCode, KafkaString};

const MALFORMED: &str = "the embedded consumer protocol is malformed.";

/// A classic member on its way into a consumer group.
struct Migrant {
    id: KafkaString,
    profile: ConsumerProfile,
    assigned: Vec<PartitionId>,
    /// What the member owned when it last joined.
    owned: Vec<PartitionId>,
}

/// The caller answers the members that wait for a response, when the upgrade can no longer be taken back.
pub(super) fn upgrade<'a>(
    context: &mut GroupContext<'_>,
    groups: &'a mut Groups,
    id: &KafkaString,
    settings: &ConsumerGroupSettings,
) -> Result<ConsumerEditor<'a>, Refusal> {
    let classic = groups.classic(id).expect("the caller has found a classic group");
    let migrants = read_members(context, classic, settings).map_err(|why| {
        let text = format!("Cannot upgrade classic group {id} to consumer group because {why}");
        Refusal::new(ErrorCode::GroupIdNotFound, text)
    })?;
    let generation = classic.generation().max(0);
    let was_stable = classic.state() == GroupState::Stable && migrants.iter().all(|it| it.owned.is_empty());
    let mut editor = ConsumerEditor::create(groups, id);
    for Migrant { id, profile, assigned, owned } in migrants {
        let held = assigned.iter().chain(&owned).map(|&item| Held { item, since: generation });
        let current = CurrentAssignment {
            epoch: generation,
            previous_epoch: generation,
            state: MemberState::Stable,
            assigned: sorted_set(held),
            revoking: Vec::new(),
        };
        editor.write(Change::Profile(id.clone(), Some(Arc::new(profile))));
        editor.write(Change::Target(id.clone(), Some(current.assigned_items().copied().collect())));
        editor.write(Change::Current(id, Some(Arc::new(current))));
    }
    let epoch = generation.max(editor.group().epoch());
    // A group in a rebalance has no complete assignment. Without a hash, its epoch rises with this heartbeat.
    let hash = editor.group_mut().kind_mut().topics_hash(context.topics);
    let metadata_hash = if was_stable { hash } else { 0 };
    editor.write(Change::Metadata(Some(ConsumerGroupMetadataValue { epoch, metadata_hash, ..Default::default() })));
    editor.write(Change::TargetEpoch(Some(TargetEpoch::without_time(epoch))));
    Ok(editor)
}

/// Each partition ends up with one member, whatever the leader has assigned. During a rebalance, a cooperative
/// consumer owns partitions that are in no assignment. An error completes "Cannot upgrade ... because".
fn read_members(
    context: &GroupContext<'_>,
    classic: &ClassicGroup,
    settings: &ConsumerGroupSettings,
) -> Result<Vec<Migrant>, &'static str> {
    if !context.settings.protocols.allows_upgrade() {
        return Err("online upgrade is disabled.");
    }
    if !classic.has_consumers() {
        return Err("the group does not use the consumer embedded protocol.");
    }
    if classic.members_count() > settings.members_max {
        return Err("the group size exceeds the consumer group maximum size.");
    }
    let migrants = classic.members().map(|member| read_member(context.topics, member, classic.protocol()));
    let mut migrants = migrants.collect::<Result<Vec<Migrant>, _>>()?;
    let mut taken = SortedSet::new();
    migrants.iter_mut().for_each(|migrant| migrant.assigned.retain(|partition| taken.insert(*partition)));
    migrants.iter_mut().for_each(|migrant| migrant.owned.retain(|partition| taken.insert(*partition)));
    Ok(migrants)
}

fn read_member(
    topics: &dyn TopicLookup,
    member: &Member,
    protocol: Option<&KafkaString>,
) -> Result<Migrant, &'static str> {
    let assignment = if member.assignment.is_empty() { Some(Default::default()) } else { decode(&member.assignment) };
    let assignment: ConsumerProtocolAssignment = assignment.ok_or(MALFORMED)?;
    if assignment.user_data.as_ref().is_some_and(|data| !data.is_empty()) {
        return Err(
            "an unsupported custom assignor is in use. Please refer to the documentation or switch to a default \
                    assignor before re-attempting the upgrade.",
        );
    }
    // Before its first generation, a group has no protocol.
    let metadata = protocol.and_then(|name| member.metadata(name)).or(member.protocols.first().map(|it| &it.metadata));
    let subscription: ConsumerProtocolSubscription = metadata.and_then(|bytes| decode(bytes)).ok_or(MALFORMED)?;
    Ok(Migrant {
        id: member.id.clone(),
        assigned: assigned_partitions(topics, &assignment),
        owned: owned_partitions(topics, &subscription),
        profile: ConsumerProfile {
            instance_id: member.instance.clone(),
            rack_id: rack_of(&subscription),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscribed_topic_names: sorted_set(subscription.topics),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            classic_member_metadata: Some(classic_metadata(member.session_timeout_ms, member.protocols.clone())),
            ..Unset::unset()
        },
    })
}

pub(super) fn may_downgrade(context: &GroupContext<'_>, group: &ModernGroup<Consumer>) -> bool {
    let count = group.members().len();
    group.kind().classic_members() == count
        && (1..=context.settings.members_max).contains(&count)
        && context.settings.protocols.allows_downgrade()
}

/// Returns false if the group stays a consumer group. It also does if the records would not fit into one batch.
pub(super) fn downgrade(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    id: &KafkaString,
    needs_rebalance: bool,
) -> bool {
    let Some(group) = groups.modern::<Consumer>(id).filter(|group| may_downgrade(context, group)) else { return false };
    let mut classic = ClassicGroup::new(id.clone(), context.now.wall, groups.memory());
    let members = group.members().filter_map(|member| classic_member(context.topics, member));
    classic.take_over(members, group.epoch());
    let mut record = classic.to_record(|member| member.assignment.clone());
    // The next coordinator learns from this that the assignment is incomplete.
    record.leader.take_if(|_| needs_rebalance);
    let record = GroupRecord::Group(id.clone(), Some(record));
    if classic.protocol().is_none() || !fits_into_batch(context, groups, id, &record) {
        return false;
    }
    for member in classic.member_ids() {
        forget_member(context, groups, id, &member);
        restart_session(context, &classic, &member);
    }
    if needs_rebalance {
        let outcome = start_rebalance(context, &mut classic);
        assert!(outcome.records.is_empty(), "the rebalance waits for the members");
    }
    groups.write_tombstones(id);
    groups.write_classic(classic, &record);
    true
}

/// A downgrade must not fail later, because that would also undo the removal of a member. So compression does not count.
fn fits_into_batch(context: &mut GroupContext<'_>, groups: &Groups, id: &str, record: &GroupRecord) -> bool {
    let tombstones = groups.get(id).map(Group::tombstones).unwrap_or_default();
    let encoded: Result<Vec<_>, _> = tombstones.iter().chain([record]).map(GroupRecord::encode).collect();
    let Ok(encoded) = encoded else { return false };
    encoded.iter().for_each(|record| context.budget.spend_record(record.bytes()));
    batch_bytes(groups.written().chain(&encoded)) <= context.stored_bytes_max
}

/// The assignment is what the member holds, and not its target. So the group can be converted again at any time.
fn classic_member(topics: &dyn TopicLookup, member: &ModernMember<Consumer>) -> Option<Member> {
    let profile = &member.profile;
    let classic = profile.classic_member_metadata.as_ref()?;
    let protocols = classic.supported_protocols.iter();
    Some(Member {
        id: member.id.clone(),
        instance: profile.instance_id.clone(),
        client_id: profile.client_id.clone(),
        client_host: profile.client_host.clone(),
        rebalance_timeout_ms: profile.rebalance_timeout_ms,
        session_timeout_ms: classic.session_timeout_ms,
        protocols: protocols.map(|it| Protocol { name: it.name.clone(), metadata: it.metadata.clone() }).collect(),
        assignment: encode_assignment(topics, classic, sorted_set(member.current.held_items()).into_iter()),
        awaiting_join: None,
        awaiting_sync: None,
        is_new: false,
    })
}
