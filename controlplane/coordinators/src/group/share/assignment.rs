//! The epoch of a share group, the job of its assignor, and the reconciliation of its members.

use crate::group::modern::editor::GroupEditor;
use crate::group::modern::reconcile::store;
use crate::group::modern::target::OldTarget;
use crate::group::operation::{GroupContext, GroupJobResult};
use crate::group::state::modern::{CurrentAssignment, GroupKind, Held, MemberState, ModernGroup, Share, sorted_set};
use crate::job::{JobId, JobKind};
use crate::messages::TopicLookup;
use crate::share::terms::partition_id;
use assignors::{Subscriber, assign_shares};
use base::{PartitionId, TopicId};
use settings::ShareGroupSettings;
use wire::KafkaString;
use wire::messages::ShareGroupMetadataValue;

pub(crate) type ShareEditor<'a> = GroupEditor<'a, Share>;

pub(crate) fn share_settings(context: &GroupContext<'_>, group: &str) -> ShareGroupSettings {
    context.settings.protocols.share(&|name| context.topics.group_setting(group, name))
}

pub(super) fn raise_epoch(context: &mut GroupContext<'_>, editor: &mut ShareEditor<'_>) {
    let metadata_hash = editor.group_mut().kind_mut().topics_hash(context.topics);
    editor.raise_epoch(|epoch| ShareGroupMetadataValue { epoch, metadata_hash, ..Default::default() });
    context.shared.rebalances.share += 1;
}

/// The sorted initialized partitions of the topics that exist and are wanted.
pub(super) fn initialized(
    topics: &dyn TopicLookup,
    share: &Share,
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<PartitionId> {
    let shared = share.shared().into_iter().flatten();
    let wanted = shared.filter(|(id, _)| topics.name(**id).is_some_and(|name| is_wanted(&name)));
    wanted.flat_map(|(id, topic)| topic.initialized.iter().map(|index| partition_id(id.0, *index))).collect()
}

fn assignable(topics: &dyn TopicLookup, share: &Share) -> Vec<PartitionId> {
    initialized(topics, share, |name| share.reads(name))
}

/// Whether the subscribed topics have changed, or partitions were initialized that the target lacks.
pub(super) fn needs_rebalance(topics: &dyn TopicLookup, group: &mut ModernGroup<Share>) -> bool {
    if group.kind_mut().topics_hash(topics) != group.metadata().metadata_hash {
        return true;
    }
    let epoch = group.target_epoch().epoch;
    if epoch < group.epoch() || group.kind().is_target_complete(epoch) {
        return false;
    }
    let assigned = sorted_set(group.members().flat_map(|member| member.target.iter().copied()));
    let is_complete = assignable(topics, group.kind()).iter().all(|it| assigned.binary_search(it).is_ok());
    if is_complete {
        group.kind_mut().note_complete_target(epoch);
    }
    !is_complete
}

pub(super) fn start_assignor(context: &mut GroupContext<'_>, group: &ModernGroup<Share>) -> JobId {
    let profiles: Vec<_> = group.members().map(|member| member.profile.clone()).collect();
    let partitions = assignable(context.topics, group.kind());
    let old = OldTarget::of(context, group);
    let topics = context.topics.snapshot();
    context.start_job(JobKind::Assignor, move || {
        let id_of = |name: &KafkaString| topics.topic(name).map(|(id, _)| id);
        let members = profiles.iter().zip(&old.members).map(|(profile, old)| Subscriber {
            id: old.member.clone(),
            instance: None,
            topics: sorted_set(profile.subscribed_topic_names.iter().filter_map(id_of)).into(),
            previous: old.items.to_vec(),
        });
        let lists = assign_shares(&partitions, &members.collect::<Vec<_>>());
        GroupJobResult::Partitions(old.group.clone(), old.changes_to(lists))
    })
}

/// Gives a member its target in one step, without the topics that it has given up. Returns true if its partitions
/// have changed.
pub(super) fn reconcile(context: &mut GroupContext<'_>, editor: &mut ShareEditor<'_>, id: &KafkaString) -> bool {
    let member = editor.member(id);
    let epoch = editor.group().target_epoch().epoch;
    let names = &member.profile.subscribed_topic_names;
    let is_subscribed = |id: TopicId| context.topics.name(id).is_some_and(|name| names.binary_search(&name).is_ok());
    let runs = member.target.chunk_by(|a, b| a.topic == b.topic).filter(|run| is_subscribed(run[0].topic));
    let next = CurrentAssignment {
        epoch,
        previous_epoch: if epoch == member.current.epoch {
            member.current.previous_epoch
        } else {
            member.current.epoch
        },
        state: MemberState::Stable,
        assigned: runs.flatten().map(|item| Held { item: *item, since: epoch }).collect(),
        revoking: Vec::new(),
    };
    store(context, editor, id, next)
}
