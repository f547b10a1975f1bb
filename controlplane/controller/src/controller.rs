//! The controller: runs events on its state, and keeps the state in step with the metadata log.

use crate::broker_sessions::BrokerSessions;
use crate::cluster_state::ClusterState;
use crate::error::ApiError;
use crate::first_records::first_records;
use crate::indexed_image::IndexedImage;
use crate::options::{ControllerOptions, RECORDS_MAX};
use crate::request_context::{ActiveController, Decision, RequestContext};
use crate::requests::{decide, refusal};
use crate::schedule::Schedule;
use crate::security::mutation_quota::MutationBuckets;
use crate::security::requester::Requester;
use crate::security::token_hmacs::TokenHmacs;
use crate::state_history::StateHistory;
use base::health::IllNode;
use base::{Monotonic, NodeId, Now, PartitionId, PartitionIndex, TopicId};
use image::{MetadataImage, MetadataRecord, ReplayError};
use wire::{ErrorCode, MetadataRecordKind, RequestKind, ResponseKind};

/// Records to append to the metadata log at `base_offset`. The controller's state already includes them.
#[derive(Clone, Debug, PartialEq)]
pub struct MetadataAppend {
    pub base_offset: i64,
    /// The log must take each batch as a whole.
    pub batches: Vec<Vec<MetadataRecord>>,
}

impl MetadataAppend {
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub fn records(&self) -> impl Iterator<Item = &MetadataRecord> {
        self.batches.iter().flatten()
    }
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "nearly all outcomes are of the large variant")]
pub enum ControllerOutcome {
    /// Append the records, and send the response once everything up to offset `answer_at` is committed.
    Done { append: MetadataAppend, answer_at: i64, response: ResponseKind },
    /// Append the records, then call `handle` again with the same request: one event did not finish the work.
    Again { append: MetadataAppend },
}

impl ControllerOutcome {
    pub fn append(&self) -> &MetadataAppend {
        match self {
            ControllerOutcome::Done { append, .. } | ControllerOutcome::Again { append } => append,
        }
    }
}

pub struct Controller {
    options: ControllerOptions,
    history: StateHistory,
    leadership: Option<Leadership>,
    /// Empty unless this controller is active.
    ill_nodes: Vec<IllNode>,
    unclean_elections: u64,
}

/// What only the active controller keeps.
struct Leadership {
    sessions: BrokerSessions,
    schedule: Schedule,
    mutations: MutationBuckets,
    token_hmacs: Option<TokenHmacs>,
}

impl Controller {
    pub fn new(options: ControllerOptions) -> Controller {
        let metadata = IndexedImage::new(options.node, options.settings.clone());
        Controller {
            history: StateHistory::new(metadata),
            leadership: None,
            ill_nodes: Vec::new(),
            unclean_elections: 0,
            options,
        }
    }

    /// Runs a request of one of the `CONTROLLER_APIS`.
    pub fn handle(&mut self, context: RequestContext<'_>, request: &RequestKind) -> ControllerOutcome {
        let RequestContext { now, version, choices, kraft_version, requester } = context;
        let api = request.api();
        let requester = &requester.cloned().unwrap_or_else(|| Requester::own(api));
        let leaving = self.leadership.as_ref().map_or_else(Vec::new, |leadership| leadership.sessions.leaving());
        let state = ClusterState::new(&self.options, &self.history, &self.ill_nodes, &leaving);
        let decision = match &mut self.leadership {
            Some(Leadership { sessions, schedule, mutations, token_hmacs }) => {
                let controller = &mut ActiveController {
                    state,
                    sessions,
                    schedule,
                    requester,
                    mutations: mutations.account(requester, api, version, now.monotonic),
                    token_hmacs: token_hmacs.as_ref(),
                    now: now.monotonic,
                    wall: now.wall,
                    version,
                    choices,
                    kraft_version,
                };
                decide(controller, request)
            }
            None => Err(ApiError::with_default_message(ErrorCode::NotController)),
        };
        let decision =
            decision.unwrap_or_else(|error| Decision::divisible(Vec::new(), refusal(version, request, &error)));
        let append = self.append(decision.records);
        match decision.response {
            // A response without records of its own may depend on earlier records that are not committed yet.
            Some(response) => ControllerOutcome::Done { append, answer_at: self.next_offset() - 1, response },
            None => ControllerOutcome::Again { append },
        }
    }

    /// Does one event of periodic work, which may make no record. `None` if nothing is due.
    pub fn poll(&mut self, now: Now) -> Option<MetadataAppend> {
        let Leadership { sessions, schedule, .. } = self.leadership.as_mut()?;
        let leaving = sessions.leaving();
        let state = ClusterState::new(&self.options, &self.history, &self.ill_nodes, &leaving);
        let records = schedule.run(state, sessions, now)?;
        Some(self.append(records))
    }

    /// Call this before `poll`. If that comes late, the process has stood still, and the sessions last so much longer.
    pub fn discount_pause(&mut self, now: Monotonic) {
        if let Some(Leadership { sessions, schedule, .. }) = &mut self.leadership {
            sessions.prolong(schedule.take_delay(now), now);
        }
    }

    /// These brokers hand their partitions over, and join no ISR that is large enough without them.
    pub fn set_ill_nodes(&mut self, ill: &[IllNode]) {
        if let Some(leadership) = self.leadership.as_mut().filter(|_| self.ill_nodes != ill) {
            leadership.schedule.set_ill_nodes(ill);
            self.ill_nodes = ill.to_vec();
        }
    }

    pub fn ill_nodes(&self) -> &[IllNode] {
        &self.ill_nodes
    }

    /// How often this controller has elected a leader that may lack committed records.
    pub fn unclean_elections(&self) -> u64 {
        self.unclean_elections
    }

    /// When `poll` has work to do at the earliest.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.leadership.as_ref().map(|leadership| leadership.schedule.next_deadline())
    }

    /// Becomes the active controller. All records up to `log_end` must have been loaded.
    pub fn claim(&mut self, log_end: i64, now: Now) -> Result<MetadataAppend, ApiError> {
        assert!(self.leadership.is_none(), "the controller is active already");
        self.history.skip_to(log_end);
        let image = self.image();
        let before_transaction = self.history.before_transaction().map(IndexedImage::image);
        let records = first_records(&self.options, image, before_transaction)?;
        let mut schedule = Schedule::new(&self.options, now.monotonic);
        // The last controller may have ended in the middle of a fence or an unfence.
        schedule.elect_leaderless_from(self.state().index().leaderless().keys().next().copied());
        self.leadership = Some(Leadership {
            sessions: BrokerSessions::new(self.options.session_timeout, &image.cluster, now.monotonic),
            schedule,
            mutations: MutationBuckets::new(&self.options.settings),
            token_hmacs: TokenHmacs::of(&self.options.settings, image),
        });
        Ok(self.append(records))
    }

    /// Another node leads the quorum. Uncommitted records are undone. If some of them commit later, `load_batch` gets
    /// them.
    pub fn renounce(&mut self) {
        self.leadership = None;
        self.ill_nodes.clear();
        self.history.roll_back();
    }

    /// The quorum has appended control records of its own, and the log now ends at `log_end`.
    pub fn skip_to(&mut self, log_end: i64) {
        self.history.skip_to(log_end);
    }

    pub fn set_voters(&mut self, voters: Vec<NodeId>, now: Monotonic) {
        self.options.quorum_nodes = voters;
        if let Some(leadership) = &mut self.leadership {
            leadership.schedule.on_voters_changed(&self.options, now);
        }
    }

    /// The active controller's records up to `offset` are committed.
    pub fn on_committed(&mut self, offset: i64) {
        self.history.on_committed(offset);
    }

    /// Applies a snapshot, while this node is not the active controller.
    pub fn load_snapshot(&mut self, image: MetadataImage) {
        assert!(self.leadership.is_none(), "the active controller has all records already");
        self.history.load_snapshot(image);
    }

    /// Applies a committed batch, while this node is not the active controller.
    pub fn load_batch(&mut self, base_offset: i64, records: &[MetadataRecord]) -> Result<(), ReplayError> {
        assert!(self.leadership.is_none(), "the active controller has applied its own records already");
        self.history.load_batch(base_offset, records)
    }

    pub fn is_active(&self) -> bool {
        self.leadership.is_some()
    }

    /// The state at the end of the log, uncommitted records included.
    pub fn state(&self) -> &IndexedImage {
        self.history.latest()
    }

    /// The image at the end of the log, uncommitted records included.
    pub fn image(&self) -> &MetadataImage {
        self.state().image()
    }

    pub fn committed_image(&self) -> &MetadataImage {
        self.history.committed().image()
    }

    /// The offset of the next record in the log.
    pub fn next_offset(&self) -> i64 {
        self.history.next_offset()
    }

    fn append(&mut self, records: Vec<MetadataRecord>) -> MetadataAppend {
        let base_offset = self.next_offset();
        let mut batches: Vec<Vec<MetadataRecord>> = Vec::new();
        let mut rest = records.into_iter().peekable();
        while rest.peek().is_some() {
            let batch: Vec<MetadataRecord> = rest.by_ref().take(RECORDS_MAX).collect();
            for record in &batch {
                self.unclean_elections += u64::from(is_unclean_election(self.image(), &record.kind));
                // If this record cannot be applied, no node could read the log. Stopping is better than writing it.
                let applied = self.history.append(record);
                // The content of a record may be a password.
                applied
                    .unwrap_or_else(|error| panic!("the controller made an invalid {}: {error}", record.kind.name()));
                if let Some(leadership) = &mut self.leadership {
                    leadership.sessions.on_record(&record.kind, &self.history.latest().image().cluster);
                    leadership.token_hmacs.iter_mut().for_each(|hmacs| hmacs.on_record(&record.kind));
                }
            }
            self.history.end_batch();
            batches.push(batch);
        }
        if let Some(leadership) = &mut self.leadership {
            leadership.schedule.set_maintenance(self.history.latest().nodes_in_maintenance());
        }
        MetadataAppend { base_offset, batches }
    }
}

/// As in Kafka's metric, the new leader is neither in the ISR nor an eligible leader replica. `image` lacks the record.
fn is_unclean_election(image: &MetadataImage, record: &MetadataRecordKind) -> bool {
    let MetadataRecordKind::PartitionChange(change) = record else { return false };
    let id = PartitionId { topic: TopicId(change.topic_id), index: PartitionIndex(change.partition_id) };
    let leader = NodeId(change.leader);
    change.leader >= 0
        && image
            .topics
            .partition(id)
            .is_some_and(|before| !before.isr.contains(&leader) && !before.eligible_leader_replicas.contains(&leader))
}
