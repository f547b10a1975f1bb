//! Passes timers and the results of jobs to their groups. A group may have changed its kind meanwhile, or be gone.

use super::classic::leave::expire_member;
use super::classic::rebalance::{on_join_timer, on_sync_timer};
use super::clean_up::clean_up;
use super::consumer::assignment::consumer_settings;
use super::consumer::classic_members::answer_join;
use super::consumer::heartbeat::answer_heartbeat;
use super::consumer::leave::remove_consumers;
use super::consumer::subscriptions::{ConsumerEditor, on_pattern_resolved};
use super::modern::target::{on_target_computed, write_target_part};
use super::operation::{GroupContext, GroupJobResult, GroupOutcome, GroupTimer};
use super::restore::start_sessions;
use super::share::assignment::{ShareEditor, share_settings};
use super::share::heartbeat::{answer_share_heartbeat, remove_share_member};
use super::state::groups::Groups;
use super::state::waiting::ReplyInput;
use super::streams::assignment::{StreamsEditor, end_initial_delay, streams_settings};
use super::streams::heartbeat::remove_streams_member;
use super::streams::response::answer_streams_heartbeat;
use crate::job::JobResult;
use wire::KafkaString;

pub(super) fn on_timer(context: &mut GroupContext<'_>, groups: &mut Groups, timer: GroupTimer) -> GroupOutcome {
    match timer {
        GroupTimer::Session(group, member) if groups.classic(&group).is_some() => {
            return expire_member(context, groups, &group, &member);
        }
        GroupTimer::Session(group, member) => {
            remove_late_member(context, groups, &group, member, "it sent no heartbeat within its session timeout");
        }
        GroupTimer::Rebalance(group, member) => {
            remove_late_member(context, groups, &group, member, "it did not follow a rebalance within its timeout");
        }
        GroupTimer::Join(group) => {
            return groups
                .classic_mut(&group)
                .map_or_else(GroupOutcome::nothing, |group| on_join_timer(context, group));
        }
        GroupTimer::Sync(group) => {
            return groups
                .classic_mut(&group)
                .map_or_else(GroupOutcome::nothing, |group| on_sync_timer(context, group));
        }
        GroupTimer::Resume(group, member) => return resume(context, groups, &group, &member),
        GroupTimer::WriteTarget(group) => {
            if let Some(mut editor) = ConsumerEditor::find(groups, &group) {
                write_target_part(context, &mut editor);
            } else if let Some(mut editor) = ShareEditor::find(groups, &group) {
                write_target_part(context, &mut editor);
            } else if let Some(mut editor) = StreamsEditor::find(groups, &group) {
                write_target_part(context, &mut editor);
            }
        }
        GroupTimer::InitialDelay(group) => {
            if let Some(mut editor) = StreamsEditor::find(groups, &group) {
                end_initial_delay(context, &mut editor);
            }
        }
        GroupTimer::StartSessions(group, member) => start_sessions(context, groups, &group, &member),
        GroupTimer::Cleanup { from } => return clean_up(context, groups, from),
    }
    GroupOutcome::nothing()
}

fn remove_late_member(context: &mut GroupContext<'_>, groups: &mut Groups, group: &str, id: KafkaString, why: &str) {
    if let Some(editor) = ConsumerEditor::find(groups, group).filter(|it| it.group().member(&id).is_some()) {
        remove_consumers(context, editor, std::slice::from_ref(&id));
    } else if let Some(mut editor) = StreamsEditor::find(groups, group).filter(|it| it.group().member(&id).is_some()) {
        remove_streams_member(context, &mut editor, &id);
    } else if let Some(mut editor) = ShareEditor::find(groups, group).filter(|it| it.group().member(&id).is_some()) {
        remove_share_member(context, &mut editor, &id);
    } else {
        return;
    }
    tracing::info!(group, member = &*id, "removed a member: {why}");
}

fn resume(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    group: &KafkaString,
    member: &KafkaString,
) -> GroupOutcome {
    const EXISTS: &str = "the request of a removed member is answered at once";
    let request = groups.waiting().take(group, member).expect("the timer ends with its request");
    let answer = match request.input {
        ReplyInput::Consumer(_) => answer_heartbeat,
        ReplyInput::ClassicJoin(_) => answer_join,
        ReplyInput::Share { .. } => {
            let settings = share_settings(context, group);
            let mut editor = ShareEditor::find(groups, group).expect(EXISTS);
            return answer_share_heartbeat(context, &mut editor, request, &settings);
        }
        ReplyInput::Streams(_) => {
            let settings = streams_settings(context, group);
            let mut editor = StreamsEditor::find(groups, group).expect(EXISTS);
            return answer_streams_heartbeat(context, &mut editor, request, &settings);
        }
    };
    let settings = consumer_settings(context, group);
    answer(context, &mut ConsumerEditor::find(groups, group).expect(EXISTS), request, &settings)
}

pub(crate) fn on_job_done(context: &mut GroupContext<'_>, groups: &mut Groups, result: JobResult) -> GroupOutcome {
    let job = result.id();
    match result.into_value() {
        GroupJobResult::Partitions(group, target) => {
            if let Some(mut editor) = ConsumerEditor::find(groups, &group) {
                on_target_computed(context, &mut editor, job, target);
            } else if let Some(mut editor) = ShareEditor::find(groups, &group) {
                on_target_computed(context, &mut editor, job, target);
            }
        }
        GroupJobResult::Tasks(group, target) => {
            if let Some(mut editor) = StreamsEditor::find(groups, &group) {
                on_target_computed(context, &mut editor, job, target);
            }
        }
        GroupJobResult::Pattern { group, pattern, resolution } => {
            on_pattern_resolved(context, groups, &group, &pattern, resolution);
        }
    }
    GroupOutcome::nothing()
}
