//! Passes the requests of the classic protocol to a classic group, or to the consumer group that has its id.

use super::classic::join::JoinAttempt;
use super::classic::{join as classic_join, leave as classic_leave, sync as classic_sync};
use super::consumer::classic_members;
use super::consumer::subscriptions::ConsumerEditor;
use super::operation::{GroupContext, GroupOutcome, join_error, sync_error};
use super::state::groups::Groups;
use crate::response::{Reply, WaitingClient};
use wire::ErrorCode;
use wire::messages::leave_group_request::MemberIdentity;
use wire::messages::{HeartbeatRequest, HeartbeatResponse, SyncGroupRequest};

pub(crate) fn join(context: &mut GroupContext<'_>, groups: &mut Groups, attempt: &JoinAttempt<'_>) -> GroupOutcome {
    match ConsumerEditor::find(groups, &attempt.request.group_id).filter(|editor| !editor.group().is_empty()) {
        Some(editor) => classic_members::join(context, editor, attempt).unwrap_or_else(|refusal| {
            GroupOutcome::reply(Reply::whole(attempt.waiting, join_error("", refusal.error)))
        }),
        None => classic_join::join(context, groups, attempt),
    }
}

pub(crate) fn sync(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    client: WaitingClient,
    request: &SyncGroupRequest,
) -> GroupOutcome {
    let Some(group) = groups.modern(&request.group_id) else {
        return classic_sync::sync(context, groups, client, request);
    };
    let response = classic_members::sync(context, group, request).unwrap_or_else(|refusal| sync_error(refusal.error));
    GroupOutcome::reply(Reply::whole(client, response))
}

pub(crate) fn heartbeat(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    client: WaitingClient,
    request: &HeartbeatRequest,
) -> GroupOutcome {
    let result = match ConsumerEditor::find(groups, &request.group_id) {
        Some(mut editor) => classic_members::heartbeat(context, &mut editor, request).map_err(|refusal| refusal.error),
        None => classic_leave::heartbeat(context, groups, request),
    };
    let error_code = result.err().unwrap_or(ErrorCode::None).code();
    GroupOutcome::reply(Reply::whole(client, HeartbeatResponse { error_code, ..Default::default() }))
}

pub(crate) fn leave(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    client: WaitingClient,
    group: &str,
    members: &[MemberIdentity],
) -> GroupOutcome {
    match ConsumerEditor::find(groups, group) {
        Some(editor) => GroupOutcome::reply(Reply::whole(client, classic_members::leave(context, editor, members))),
        None => classic_leave::leave(context, groups, client, group, members),
    }
}
