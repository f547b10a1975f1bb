//! The job of the assignor, and the reconciliation of consumers.

use super::subscriptions::{ConsumerEditor, assignor_of};
use crate::group::modern::reconcile::{Step, known_epoch, may_own_any, store};
use crate::group::modern::target::{OldTarget, TargetState, request_target};
use crate::group::operation::{GroupContext, GroupJobResult};
use crate::group::state::modern::{
    Consumer, ConsumerProfile, CurrentAssignment, MemberState, ModernGroup, ModernMember, Resolution, pattern_of,
    sorted_set,
};
use crate::group::state::waiting::ConsumerInput;
use crate::job::{JobId, JobKind};
use crate::messages::{TopicLookup, TopicSnapshot};
use assignors::{PartitionAssignor, Subscriber};
use base::{PartitionId, SortedMap, TopicId};
use settings::ConsumerGroupSettings;
use std::sync::Arc;
use wire::KafkaString;

pub(crate) fn consumer_settings(context: &GroupContext<'_>, group: &str) -> ConsumerGroupSettings {
    context.settings.protocols.consumer(&|name| context.topics.group_setting(group, name))
}

/// See `request_target`.
pub(super) fn request_partitions(
    context: &mut GroupContext<'_>,
    editor: &mut ConsumerEditor<'_>,
    epoch: i32,
    settings: &ConsumerGroupSettings,
) -> TargetState {
    request_target(context, editor.group_mut(), epoch, settings.assignment_interval, start_assignor)
}

struct Subscription {
    profile: Arc<ConsumerProfile>,
    matched: Option<Arc<Resolution>>,
}

fn start_assignor(context: &mut GroupContext<'_>, group: &ModernGroup<Consumer>) -> JobId {
    let subscription = |member: &ModernMember<Consumer>| Subscription {
        profile: member.profile.clone(),
        matched: group.kind().resolution_for(&member.profile).cloned(),
    };
    let subscriptions: Vec<Subscription> = group.members().map(subscription).collect();
    let assignor = assignor_of(context, group);
    let old = OldTarget::of(context, group);
    let topics = context.topics.snapshot();
    context.start_job(JobKind::Assignor, move || {
        let lists = assign(assignor, &*topics, &subscriptions, &old);
        GroupJobResult::Partitions(old.group.clone(), old.changes_to(lists))
    })
}

fn assign(
    assignor: PartitionAssignor,
    topics: &dyn TopicSnapshot,
    subscriptions: &[Subscription],
    old: &OldTarget<PartitionId>,
) -> Vec<Vec<PartitionId>> {
    let mut counts = SortedMap::new();
    // Most members have the same subscription, so its topics are looked up once.
    let mut known: SortedMap<_, Arc<[TopicId]>> = SortedMap::new();
    let mut subscribers = Vec::with_capacity(subscriptions.len());
    for (Subscription { profile, matched }, old) in subscriptions.iter().zip(&old.members) {
        let ids = known.entry((&profile.subscribed_topic_names, pattern_of(profile))).or_insert_with(|| {
            let names = profile.subscribed_topic_names.iter().chain(matched.iter().flat_map(|it| &it.topics));
            let found: SortedMap<TopicId, u32> = names.filter_map(|name| topics.topic(name)).collect();
            counts.extend(&found);
            found.into_keys().collect()
        });
        subscribers.push(Subscriber {
            id: old.member.clone(),
            instance: old.instance.clone(),
            topics: ids.clone(),
            previous: old.items.to_vec(),
        });
    }
    assignor.assign(&counts, &subscribers)
}

/// Returns true if the assigned partitions of the member have changed.
pub(super) fn reconcile(
    context: &mut GroupContext<'_>,
    editor: &mut ConsumerEditor<'_>,
    id: &KafkaString,
    request: &ConsumerInput,
) -> bool {
    let next = next_assignment(context.topics, editor.group(), editor.member(id), request);
    next.is_some_and(|next| store(context, editor, id, next))
}

fn next_assignment(
    topics: &dyn TopicLookup,
    group: &ModernGroup<Consumer>,
    member: &ModernMember<Consumer>,
    ConsumerInput { claim, has_new_subscription, .. }: &ConsumerInput,
) -> Option<CurrentAssignment<PartitionId>> {
    let current = &member.current;
    let is_subscribed =
        |id: TopicId| topics.name(id).is_some_and(|name| group.kind().subscribes(&member.profile, &name));
    if !group.is_reconciled(member) && !may_own_any(claim, &current.revoking) {
        let runs = member.target.chunk_by(|a, b| a.topic == b.topic);
        let target: Vec<PartitionId> = runs.filter(|run| is_subscribed(run[0].topic)).flatten().copied().collect();
        let is_free = |it: &PartitionId| group.kind().holders(it) == usize::from(current.held(it).is_some());
        let step = Step::towards(current, &target, group.target_epoch().epoch, is_free);
        return Some(step.take(current, claim, current.epoch));
    }
    if !has_new_subscription {
        return None;
    }
    // The member gives up the topics that it no longer subscribes to, without waiting for the next target.
    let (assigned, lost): (Vec<_>, Vec<_>) =
        current.assigned.iter().cloned().partition(|it| is_subscribed(it.item.topic));
    let revoking = sorted_set(lost.into_iter().chain(current.revoking.iter().cloned()));
    let must_revoke = may_own_any(claim, &revoking);
    Some(CurrentAssignment {
        epoch: current.epoch,
        previous_epoch: known_epoch(current, claim),
        state: if must_revoke { MemberState::Unrevoked } else { current.state },
        assigned,
        revoking: if must_revoke { revoking } else { Vec::new() },
    })
}
