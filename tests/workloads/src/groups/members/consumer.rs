//! The messages of the consumer protocol (KIP-848).

use super::heartbeats::{Answer, Messages};
use super::member::{Member, Turn};
use crate::groups::checks::Claim;
use crate::groups::terms::{Holdings, Role, by_topic, holdings_of};
use crate::{Checked, VersionedRequest, pick};
use wire::ResponseKind;
use wire::messages::ConsumerGroupHeartbeatRequest;
use wire::messages::consumer_group_heartbeat_request::TopicPartitions;

#[derive(Debug)]
pub struct Consumer {
    assignor: Option<&'static str>,
}

impl Consumer {
    pub fn some(turn: &mut Turn<'_>) -> Consumer {
        let assignor = pick(turn.random, &[None, Some("uniform"), Some("range")]);
        if let Some(name) = assignor {
            turn.ledger.situations.count(&format!("members with the assignor {name}"));
        }
        Consumer { assignor }
    }
}

impl Messages for Consumer {
    fn heartbeat(&self, member: &Member, epoch: i32, known: Option<&Claim>, turn: &Turn<'_>) -> VersionedRequest {
        let Claim { subscription, owned, .. } = member.claim();
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: member.group_id(),
            member_id: member.id(),
            member_epoch: epoch,
            instance_id: member.instance_id(),
            ..Default::default()
        };
        if known.is_none() {
            request.rebalance_timeout_ms = turn.habits.rebalance_timeout.as_millis() as i32;
            request.server_assignor = self.assignor.map(Into::into);
        }
        if known.is_none_or(|known| known.subscription.names != subscription.names) {
            request.subscribed_topic_names = Some(subscription.names.iter().copied().map(Into::into).collect());
        }
        if known.is_none_or(|known| known.subscription.pattern != subscription.pattern) {
            request.subscribed_topic_regex = Some(subscription.pattern.into());
        }
        if known.is_none_or(|known| known.owned != *owned) {
            let topics = by_topic(owned, Role::Active).map(|(topic, partitions)| TopicPartitions {
                topic_id: turn.ledger.catalog.id(topic),
                partitions,
                ..Default::default()
            });
            request.topic_partitions = Some(topics.collect());
        }
        VersionedRequest::new(1, request)
    }

    fn read(&self, response: &ResponseKind, turn: &Turn<'_>) -> Checked<Answer> {
        let ResponseKind::ConsumerGroupHeartbeat(response) = response else { unreachable!("a heartbeat was sent") };
        let mut holdings = Holdings::new();
        for one in response.assignment.iter().flat_map(|assignment| &assignment.topic_partitions) {
            holdings.extend(holdings_of(turn.ledger.catalog.name(one.topic_id)?, &one.partitions, Role::Active));
        }
        let assignment = response.assignment.is_some().then_some(holdings);
        Ok(Answer { error_code: response.error_code, epoch: response.member_epoch, assignment })
    }
}
