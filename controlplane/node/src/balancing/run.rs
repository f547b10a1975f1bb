//! Carries out moves with requests to this node's controller.
//!
//! Nothing waits for a commit. The log keeps each throttle before its move, and the next controller reads from the
//! throttles which moves it has to follow.

use super::inquiry::Subject;
use super::plan_job::replica_state;
use super::survey::BrokerSurvey;
use crate::metadata::pipeline::requests;
use crate::surroundings::Surroundings;
use balancer::{
    Initiator, Move, Mover, Observation, PartitionName, ReplicaState, StoredThrottles, ThrottleEdit, ThrottleHolder,
    Throttler, election_request, reassignment_request, throttle_request,
};
use base::{Monotonic, NodeId, PartitionIndex};
use image::{MetadataImage, Resource, resource_type};
use settings::BalanceSettings;
use std::time::Duration;
use wire::{RequestKind, ResponseKind};

/// The log warns if no move ends for this long, plus twice the time that the throttle imposes on the running ones.
const SLOW_AFTER: Duration = Duration::from_secs(300);
const BETWEEN_MEASUREMENTS: Duration = Duration::from_secs(60);

pub(super) struct Run {
    pub mover: Mover,
    throttler: Throttler,
    progressed_at: Monotonic,
    measured_at: Monotonic,
}

impl Run {
    pub fn new(moves: Vec<Move>, settings: &BalanceSettings, now: Monotonic) -> Run {
        Run {
            mover: Mover::new(moves, settings.throttle, settings.absence),
            throttler: Throttler::new(Initiator::Controller, settings.throttle),
            progressed_at: now,
            measured_at: now,
        }
    }

    /// Follows the moves that earlier controllers have begun.
    pub fn inherited(image: &MetadataImage, settings: &BalanceSettings, now: Monotonic) -> Run {
        let mut run = Run::new(Vec::new(), settings, now);
        for (name, brokers) in Initiator::Controller.marked_replicas(&all_throttles(image)) {
            if let Some(state) = state_of(image, &name).filter(|state| state.adds_only(&brokers)) {
                run.mover.adopt(Move::running(name, &state, 0), now);
            }
        }
        run
    }

    /// Tells the mover the sizes of the replicas while no move ends, so that it gives up stalled ones.
    pub fn measure(&mut self, survey: &mut BrokerSurvey, node: &Surroundings<'_>) {
        let now = node.now.monotonic;
        if let Some(answers) = survey.take_answers() {
            self.mover.on_measured(&answers.sizes(), now);
        }
        if survey.is_idle() && now >= self.measured_at.max(self.progressed_at) + BETWEEN_MEASUREMENTS {
            self.measured_at = now;
            survey.begin(&[Subject::Sizes], node);
        }
    }

    /// The last step removes the throttles.
    pub fn step(&mut self, rate: u64, node: &mut Surroundings<'_>) {
        let now = node.now.monotonic;
        let image = &node.metadata.controller().image().clone();
        let seen = Observation {
            partitions: self.mover.watched().filter_map(|name| Some((name.clone(), state_of(image, name)?))).collect(),
            up: image.cluster.brokers.values().filter(|broker| broker.is_active()).map(|broker| broker.id.0).collect(),
            in_maintenance: node.metadata.controller().state().nodes_in_maintenance().iter().map(|id| id.0).collect(),
            may_lag: false,
        };
        let moves_before = self.mover.moves_left();
        let mut step = self.mover.advance(&seen, now);
        self.watch_progress(moves_before, rate, now);
        self.throttler.set_rate(rate);
        let holders = self.throttler.cover(&mut self.mover.running());
        let stored = match self.mover.moves_left() {
            0 => all_throttles(image),
            _ => throttles_of(image, &mut holders.into_iter()),
        };
        let removals = self.throttler.removals(&stored, &|name| state_of(image, name).is_some_and(|it| it.is_moving()));
        if let Err(reason) = edit(&removals, node).and(edit(&self.throttler.additions(&stored), node)) {
            self.mover.postpone_starts(&mut step, &reason);
        }
        if let Some(request) = reassignment_request(&step)
            && let ResponseKind::AlterPartitionReassignments(response) = decide(request.into(), node)
        {
            self.mover.on_response(&response, now);
        }
        if let Some(request) = election_request(&step) {
            decide(request.into(), node);
        }
    }

    fn watch_progress(&mut self, moves_before: usize, rate: u64, now: Monotonic) {
        let bytes: u64 = self.mover.running().map(Move::copied_bytes).sum();
        let left = self.mover.moves_left();
        if left < moves_before {
            self.progressed_at = now;
        } else if now.since(self.progressed_at) >= SLOW_AFTER + Duration::from_secs(bytes / rate * 2) {
            self.progressed_at = now;
            tracing::warn!(
                left,
                "balancing is slow; if `pollux cluster moves` shows slow copies, raise balance.throttle.bytes"
            );
        }
    }
}

pub(super) fn decide(request: RequestKind, node: &mut Surroundings<'_>) -> ResponseKind {
    requests::decide(node.metadata, request.api().stable_versions().max, &request, None, node.now).into_response()
}

fn edit(edits: &[ThrottleEdit], node: &mut Surroundings<'_>) -> Result<(), String> {
    if !edits.is_empty()
        && let ResponseKind::IncrementalAlterConfigs(response) = decide(throttle_request(edits).into(), node)
        && let Some(refused) = response.responses.iter().find(|result| result.error_code != 0)
    {
        return Err(format!("{}: {}", refused.resource_name, refused.error_message.as_deref().unwrap_or_default()));
    }
    Ok(())
}

fn state_of(image: &MetadataImage, name: &PartitionName) -> Option<ReplicaState> {
    let topic = image.topics.named(&name.topic)?;
    Some(replica_state(topic, topic.partition(PartitionIndex(name.index))?))
}

/// Leaves out deleted topics and unregistered brokers, whose settings cannot be changed.
fn throttles_of(image: &MetadataImage, holders: &mut dyn Iterator<Item = ThrottleHolder>) -> StoredThrottles {
    let exists = |holder: &ThrottleHolder| match holder {
        ThrottleHolder::Node(id) => image.cluster.broker(NodeId(*id)).is_some(),
        ThrottleHolder::Topic(name) => image.topics.id(name).is_some(),
    };
    let read = |holder: ThrottleHolder| {
        let (resource_type, name) = holder.resource();
        let overrides = image.overrides(&Resource { resource_type, name });
        let of_all = image.overrides(&Resource { resource_type, name: "".into() });
        let values =
            holder.settings().map(|setting| [overrides, of_all].into_iter().find_map(|it| it?.get(setting).cloned()));
        (holder, values)
    };
    holders.filter(exists).map(read).collect()
}

fn all_throttles(image: &MetadataImage) -> StoredThrottles {
    let mut holders = image.configs.iter().filter_map(|(resource, overrides)| {
        let holder = match resource.resource_type {
            resource_type::TOPIC => ThrottleHolder::Topic(resource.name.clone()),
            resource_type::BROKER => ThrottleHolder::Node(resource.name.parse().ok()?),
            _ => return None,
        };
        holder.settings().iter().any(|setting| overrides.contains_key(*setting)).then_some(holder)
    });
    throttles_of(image, &mut holders)
}
