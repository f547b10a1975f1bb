//! A member of a share group, made of raw heartbeats.

use crate::Result;
use crate::applications::share::place::Place;
use crate::node::succeeded;
use base::{Random, Uuid};
use harness::cluster::eventually;
use std::sync::atomic::{AtomicU64, Ordering};
use wire::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use wire::{ErrorCode, KafkaString};

const LEAVE_EPOCH: i32 = -1;

pub(super) struct Membership {
    place: Place,
    id: KafkaString,
    epoch: i32,
}

impl Membership {
    /// Waits until the member has the partition. By then, the group coordinator has initialized its state.
    pub(super) fn join(place: &Place) -> Result<Membership> {
        static JOINED: AtomicU64 = AtomicU64::new(1);
        let id = Uuid::random(&mut Random::from_seed(JOINED.fetch_add(1, Ordering::Relaxed)));
        let mut member = Membership { place: place.clone(), id: id.to_string().into(), epoch: 0 };
        eventually(|| {
            let mut topics = member.heartbeat()?.assignment.into_iter().flat_map(|all| all.topic_partitions);
            let is_assigned = topics.any(|topic| topic.topic_id == place.topic_id && topic.partitions == [0]);
            if is_assigned { Ok(()) } else { Err(format!("a member of {} has no partition", place.group).into()) }
        })?;
        Ok(member)
    }

    pub(super) fn id(&self) -> &KafkaString {
        &self.id
    }

    fn send(&self, member_epoch: i32) -> Result<ShareGroupHeartbeatResponse> {
        let request = ShareGroupHeartbeatRequest {
            group_id: self.place.group.as_str().into(),
            member_id: self.id.clone(),
            member_epoch,
            subscribed_topic_names: (member_epoch == 0).then(|| vec![self.place.topic.as_str().into()]),
            ..Default::default()
        };
        Ok(self.place.group_coordinator()?.call(1, &request)?)
    }

    /// The member never joins again. If a coordinator has lost it, all its further heartbeats fail.
    pub(super) fn heartbeat(&mut self) -> Result<ShareGroupHeartbeatResponse> {
        let response = self.send(self.epoch)?;
        succeeded("ShareGroupHeartbeat", Some(response.error_code))?;
        self.epoch = response.member_epoch;
        Ok(response)
    }

    /// Fails if the group has lost the member.
    pub(super) fn leave(mut self) -> Result<()> {
        eventually(|| self.heartbeat())?;
        eventually(|| match self.send(LEAVE_EPOCH)?.error_code {
            // An earlier attempt has succeeded.
            code if code == ErrorCode::UnknownMemberId.code() => Ok(()),
            code => succeeded("ShareGroupHeartbeat", Some(code)),
        })
    }
}
