//! Creates the state of a group's share partitions, and deletes it with the group.

use super::calls::router::Attempts;
use super::flows::Flow;
use super::terms::{GROUP_CALL_TIMEOUT, Initialization, ShareError, TaskResults};
use crate::group::{begin_group_deletion, end_group_deletion, end_initialization};
use crate::response::{CombinedId, Reply, ResponsePart};
use base::{SortedMap, TopicId};
use wire::messages::delete_groups_response::DeletableGroupResult;
use wire::{ErrorCode, KafkaString};

/// The next step gets the results when the group has stored what follows from them.
pub(super) fn initialize(
    flow: &mut Flow<'_, '_>,
    Initialization { group, tasks, expires }: Initialization,
    next: impl FnOnce(&mut Flow<'_, '_>, Result<TaskResults, ShareError>) + Send + 'static,
) {
    let deadline = expires.min(flow.turn().context.now.monotonic + GROUP_CALL_TIMEOUT);
    flow.call_with(Attempts::Until(deadline), &group.clone(), tasks, move |flow, results| {
        if flow.turn().context.now.monotonic >= expires {
            return next(flow, Err(ErrorCode::CoordinatorNotAvailable.into()));
        }
        flow.in_group(&group, |context, groups| Ok(end_initialization(context, groups, &group, results)), next);
    });
}

/// Deletes the state of a share group, and then the group. `position` is its place in the DeleteGroups request.
pub(crate) fn delete_share_group(flow: &mut Flow<'_, '_>, response: CombinedId, position: usize, id: &KafkaString) {
    let group_id = id.clone();
    let respond = move |flow: &mut Flow<'_, '_>, result: Result<(), ShareError>| {
        let error_code = result.err().map_or(0, |error| error.code());
        let result = DeletableGroupResult { group_id, error_code, ..Default::default() };
        flow.turn().context.replies.push(Reply::Part(response, ResponsePart::Deleted(vec![(position, result)])));
    };
    let group = id.clone();
    flow.in_group(
        id,
        |context, groups| begin_group_deletion(context, groups, id),
        |flow, tasks| match tasks {
            Err(error) => respond(flow, Err(error)),
            Ok(tasks) => flow.call(&group.clone(), tasks, move |flow, results| match undeleted(results).pop_first() {
                Some((_, error)) => respond(flow, Err(error)),
                None => flow.in_group(&group, |_, groups| end_group_deletion(groups, &group), respond),
            }),
        },
    );
}

/// The topics that may still have state. The share coordinator removes that of a deleted topic by itself.
pub(super) fn undeleted(results: TaskResults) -> SortedMap<TopicId, ShareError> {
    let failures = results.into_iter().filter_map(|(partition, result)| Some((partition.topic, result.err()?)));
    failures.filter(|(_, failure)| failure.error != ErrorCode::UnknownTopicOrPartition).collect()
}
