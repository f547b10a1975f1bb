//! Reads the link of one broker, and notes the steps of transactions at which faults aim.

use crate::processes::LinkWatcher;
use base::{NodeId, SortedMap, TRANSACTION_TOPIC, TopicId};
use batch::{BatchView, Batches};
use link::{ToControlPlane, ToDataplane};
use workloads::{Checked, Shared, StateRecord, StoredState};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    VerificationAsked,
    OngoingSent,
    OffsetsSent,
    PrepareSent,
    MarkersSent,
    MarkerWritten,
    CompleteSent,
    LoadBegun,
}

impl Step {
    pub const ALL: [Step; 8] = [
        Step::VerificationAsked,
        Step::OngoingSent,
        Step::OffsetsSent,
        Step::PrepareSent,
        Step::MarkersSent,
        Step::MarkerWritten,
        Step::CompleteSent,
        Step::LoadBegun,
    ];
}

/// The last node that has had each step.
pub type Sightings = Shared<SortedMap<Step, NodeId>>;

#[derive(Debug)]
pub struct StepWatcher {
    node: NodeId,
    sightings: Sightings,
    state_topic: Option<TopicId>,
    /// The id of the last append of a marker to `__consumer_offsets`.
    marker_append: Option<u64>,
}

impl StepWatcher {
    pub fn new(node: NodeId, sightings: Sightings) -> StepWatcher {
        StepWatcher { node, sightings, state_topic: None, marker_append: None }
    }

    fn note(&self, step: Step) {
        self.sightings.lock().insert(step, self.node);
    }

    fn on_append(&mut self, id: u64, topic: TopicId, batch: &BatchView<'_>) -> Checked<()> {
        if batch.is_control() {
            self.marker_append = Some(id);
            self.note(Step::MarkersSent);
        } else if batch.is_transactional() {
            self.note(Step::OffsetsSent);
        } else if self.state_topic == Some(topic) {
            for record in StateRecord::all_of(batch)? {
                match record.state {
                    StoredState::Ongoing => self.note(Step::OngoingSent),
                    StoredState::Prepare { .. } => self.note(Step::PrepareSent),
                    StoredState::Complete => self.note(Step::CompleteSent),
                    StoredState::Idle => {}
                }
            }
        }
        Ok(())
    }
}

impl LinkWatcher for StepWatcher {
    fn on_received(&mut self, message: &ToControlPlane) -> Checked<()> {
        match message {
            ToControlPlane::VerifyTransaction(_) => self.note(Step::VerificationAsked),
            ToControlPlane::MarkersWritten { .. } => self.note(Step::MarkerWritten),
            ToControlPlane::InternalAppended { id, .. } if self.marker_append == Some(*id) => {
                self.note(Step::MarkerWritten);
            }
            _ => {}
        }
        Ok(())
    }

    fn on_sent(&mut self, message: &ToDataplane) -> Checked<()> {
        match message {
            ToDataplane::Assignments(part) => {
                let state = part.assignments.iter().find(|one| one.topic_name == TRANSACTION_TOPIC);
                self.state_topic = self.state_topic.or(state.map(|one| one.partition.topic));
            }
            ToDataplane::InternalAppend(append) => {
                for batch in Batches::new(&append.batches).flatten() {
                    self.on_append(append.id, append.partition.topic, &batch)?;
                }
            }
            ToDataplane::InternalRead(_) => self.note(Step::LoadBegun),
            ToDataplane::WriteMarkers(_) => self.note(Step::MarkersSent),
            _ => {}
        }
        Ok(())
    }

    fn on_link_ended(&mut self) {
        self.marker_append = None;
    }
}
