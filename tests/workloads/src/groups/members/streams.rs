//! The messages of the streams protocol (KIP-1071).

use super::heartbeats::{Answer, JOINING_EPOCH, Messages};
use super::member::{Member, Turn};
use crate::groups::checks::Claim;
use crate::groups::terms::{Holdings, Role, by_topic, holdings_of};
use crate::{Checked, VersionedRequest, Violation};
use wire::ResponseKind;
use wire::messages::StreamsGroupHeartbeatRequest;
use wire::messages::streams_group_heartbeat_request::{Endpoint, TaskIds};

const QUERY_PORT: u16 = 8080;

#[derive(Debug)]
pub struct StreamThread;

impl Messages for StreamThread {
    fn heartbeat(&self, member: &Member, epoch: i32, known: Option<&Claim>, turn: &Turn<'_>) -> VersionedRequest {
        let application = turn.habits.application;
        let owned = &member.claim().owned;
        let mut request = StreamsGroupHeartbeatRequest {
            group_id: member.group_id(),
            member_id: member.id(),
            member_epoch: epoch,
            instance_id: member.instance_id(),
            ..Default::default()
        };
        if epoch == JOINING_EPOCH {
            let process = format!("process-{}", member.seat().process());
            request.rebalance_timeout_ms = turn.habits.rebalance_timeout.as_millis() as i32;
            request.topology = Some(application.topology());
            request.process_id = Some(process.as_str().into());
            request.user_endpoint = Some(Endpoint { host: process.into(), port: QUERY_PORT, ..Default::default() });
            request.client_tags = Some(Vec::new());
        }
        if turn.habits.repeats_tasks || known.is_none_or(|known| known.owned != *owned) {
            let tasks = |role| {
                by_topic(owned, role).map(|(topic, partitions)| TaskIds {
                    subtopology_id: application.subtopology_of(topic).into(),
                    partitions,
                    ..Default::default()
                })
            };
            request.active_tasks = Some(tasks(Role::Active).collect());
            request.standby_tasks = Some(tasks(Role::Standby).collect());
            request.warmup_tasks = Some(Vec::new());
        }
        VersionedRequest::new(0, request)
    }

    fn read(&self, response: &ResponseKind, turn: &Turn<'_>) -> Checked<Answer> {
        let ResponseKind::StreamsGroupHeartbeat(response) = response else { unreachable!("a heartbeat was sent") };
        let active = response.active_tasks.iter().flatten().map(|tasks| (tasks, Role::Active));
        let standby = response.standby_tasks.iter().flatten().map(|tasks| (tasks, Role::Standby));
        let mut holdings = Holdings::new();
        for (tasks, role) in active.chain(standby) {
            let topic = turn.habits.application.input_of(&tasks.subtopology_id)?;
            for (task, role) in holdings_of(topic, &tasks.partitions, role) {
                if holdings.insert(task, role).is_some() {
                    return Err(Violation(format!("{} gets the task of {task:?} twice", response.member_id)));
                }
            }
        }
        let assignment = response.active_tasks.is_some().then_some(holdings);
        Ok(Answer { error_code: response.error_code, epoch: response.member_epoch, assignment })
    }
}
