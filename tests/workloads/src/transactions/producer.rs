//! A transactional producer. It retries what Kafka's Java producer retries. It also commits too late, dies, and loses
//! its transactional id to a second producer. An error that it cannot retry must have such a cause.

use crate::client::{ClientAction, ClientProgress, ModelClient};
use crate::excuses::Excuse;
use crate::history::History;
use crate::transactions::layout::{OUTPUTS, TransactionProtocol, TransactionalIdOptions, WorkloadOptions};
use crate::transactions::ledger::TransactionNumber;
use crate::transactions::producer_requests::{BuiltBatch, ProducerRequests};
use crate::transactions::transaction_plan::{Step, plan_impatient_transactions, plan_transaction};
use crate::vocabulary::{Checked, VersionedRequest, Violation, some_time};
use base::{Monotonic, Random};
use std::collections::VecDeque;
use std::time::Duration;
use wire::messages::ProduceResponse;
use wire::{ApiKey, ErrorCode, ResponseKind};

/// The errors of a producer whose epoch or transaction has ended.
const FENCING_ERRORS: [ErrorCode; 5] = [
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidTxnState,
    ErrorCode::TransactionAbortable,
    ErrorCode::InvalidProducerIdMapping,
];
/// Clients do not expect these from Produce.
const COORDINATOR_ERRORS: [ErrorCode; 3] =
    [ErrorCode::CoordinatorNotAvailable, ErrorCode::CoordinatorLoadInProgress, ErrorCode::NotCoordinator];
/// The broker's clock counts whole milliseconds.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(2);

#[derive(Debug)]
struct UnacknowledgedBatch {
    batch: BuiltBatch,
    /// The position of its request among those of the step.
    request: u64,
    /// The partition has refused it without looking at its sequence, so the partition may have taken a later batch.
    may_be_overtaken: bool,
}

#[derive(Debug)]
pub(crate) struct Producer {
    id: usize,
    instance: usize,
    options: TransactionalIdOptions,
    pause_max: Duration,
    takeover_max: Duration,
    id_expiration: Option<Duration>,
    stores_last_epoch: bool,
    random: Random,
    requests: ProducerRequests,
    steps: VecDeque<Step>,
    /// How often the first step was sent.
    attempts: u32,
    /// When the first step was sent first.
    step_began: Monotonic,
    has_epoch: bool,
    /// The last transaction and its beginning, until the producer knows that it has ended.
    transaction: Option<(TransactionNumber, Monotonic)>,
    unacknowledged: Vec<UnacknowledgedBatch>,
    /// The coordinator has updated the transactional id at this time or later.
    updated: Monotonic,
    /// An attempt of the last InitProducerId has got no answer. The coordinator may handle it after a later one.
    has_stray_initialization: bool,
    /// The producer has waited since it lost the transactional id, and takes it back now.
    has_waited: bool,
    /// No request that arrived before this true time has fenced the producer. A new start or a commit has shown that.
    unfenced_at: Monotonic,
    /// The true time of the first attempt of the last EndTxn.
    end_sent_at: Monotonic,
    /// A request of the old protocol may arrive late. Only a new epoch keeps it out of the next transaction.
    needs_new_epoch: bool,
}

impl Producer {
    pub fn new(workload: &WorkloadOptions, id: usize, instance: usize, mut random: Random) -> Producer {
        let options = workload.ids[id];
        Producer {
            id,
            instance,
            options,
            pause_max: workload.pause_max,
            takeover_max: workload.takeover_max,
            id_expiration: workload.id_expiration,
            stores_last_epoch: workload.stores_last_epoch,
            requests: ProducerRequests::new(id, options, Random::from_seed(random.next_u64())),
            random,
            steps: VecDeque::new(),
            attempts: 0,
            step_began: Monotonic::ZERO,
            has_epoch: false,
            transaction: None,
            unacknowledged: Vec::new(),
            updated: Monotonic::ZERO,
            has_stray_initialization: false,
            has_waited: false,
            unfenced_at: Monotonic::ZERO,
            end_sent_at: Monotonic::ZERO,
            needs_new_epoch: false,
        }
    }

    /// The producer begins with `plan_impatient_transactions`.
    pub fn impatient(self, patience: Duration, open_time: Duration) -> Producer {
        Producer { steps: plan_impatient_transactions(self.id, patience, open_time), ..self }
    }

    fn begin(&mut self, history: &mut History) {
        self.transaction = Some((history.transactions.begin(self.id), history.now().monotonic));
    }

    fn is_zombie(&self, history: &mut History) -> bool {
        history.transactions.ownership(self.id).instance != self.instance
    }

    fn number(&self) -> TransactionNumber {
        self.transaction.expect("this step belongs to a transaction").0
    }

    /// Plans the next steps. Plans none if the producer ends.
    fn plan(&mut self, history: &mut History) {
        let initialize = Step::Initialize { keeps_identity: false };
        let is_zombie = self.is_zombie(history);
        if std::mem::take(&mut self.needs_new_epoch) {
            history.excuse(Excuse::LATE_OLD_PROTOCOL);
            self.steps.push_back(initialize);
        } else if history.is_ending() {
            // A transaction with a long timeout would outlast the run.
            let must_abort = self.transaction.is_some() && !is_zombie && !self.options.lets_time_out;
            self.steps.extend(must_abort.then_some(initialize));
        } else if self.has_epoch {
            self.begin(history);
            self.steps = plan_transaction(self.id, self.options, &mut self.random);
            let idle_max = self.id_expiration.filter(|_| self.random.chance(1, 30)).map(|time| time * 2);
            self.steps.push_back(Step::Wait(some_time(&mut self.random, idle_max.unwrap_or(self.pause_max))));
        } else if !is_zombie {
            self.steps.push_back(initialize);
        } else if std::mem::take(&mut self.has_waited) && history.transactions.ownership(self.id).is_initialized {
            history.transactions.ownership(self.id).instance = self.instance;
            history.transactions.ownership(self.id).is_initialized = false;
            self.steps.push_back(initialize);
        } else {
            self.has_waited = true;
            self.steps.push_back(Step::Wait(some_time(&mut self.random, self.takeover_max)));
        }
    }

    fn requests_of(&mut self, step: &Step, history: &mut History) -> Vec<VersionedRequest> {
        let request = match step {
            Step::Initialize { keeps_identity } => {
                history.transactions.ownership(self.id).is_initialized = false;
                if *keeps_identity {
                    history.count("InitProducerId requests that name the last epoch");
                } else {
                    self.unfenced_at = history.true_time();
                }
                self.requests.initialize(*keeps_identity)
            }
            Step::AddPartitions(outputs) => self.requests.add_partitions(outputs),
            Step::Produce { outputs, requests } => return self.produce(outputs, *requests, history),
            Step::AddOffsets => self.requests.add_offsets(),
            Step::CommitOffsets(inputs) => self.requests.commit_offsets(self.number(), inputs, history),
            Step::End { commits } => {
                // If the other producer has got its epoch before the first attempt, the commit must fail.
                let is_fenced = self.is_zombie(history) && history.transactions.ownership(self.id).is_initialized;
                if *commits && !is_fenced {
                    history.transactions.on_commit_asked(self.number());
                }
                if self.attempts == 0 {
                    self.end_sent_at = history.true_time();
                }
                self.requests.end(*commits)
            }
            Step::Begin | Step::Delayed(_) | Step::Wait(_) | Step::Abandon => unreachable!("{step:?} has no request"),
        };
        vec![request]
    }

    fn produce(&mut self, outputs: &[usize], requests: u64, history: &mut History) -> Vec<VersionedRequest> {
        if self.attempts == 0 {
            self.unacknowledged.clear();
            for (request, output) in (0..requests).flat_map(|request| outputs.iter().map(move |one| (request, *one))) {
                let batch = self.requests.batch(self.number(), output, history);
                self.unacknowledged.push(UnacknowledgedBatch { batch, request, may_be_overtaken: false });
            }
        }
        let by_request = self.unacknowledged.chunk_by(|one, next| one.request == next.request);
        let request = |batches: &[UnacknowledgedBatch]| {
            self.requests.produce(&batches.iter().map(|one| &one.batch).collect::<Vec<_>>(), history)
        };
        by_request.map(request).collect()
    }

    fn finish_step(&mut self) {
        self.steps.pop_front();
        self.attempts = 0;
    }

    /// Notes the acknowledged batches. Returns the errors of the others.
    fn on_produced(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<Vec<i16>> {
        let sent = std::mem::take(&mut self.unacknowledged);
        let mut requests: Vec<u64> = sent.iter().map(|one| one.request).collect();
        requests.dedup();
        let mut codes = Vec::new();
        for mut one in sent {
            let position = requests.iter().position(|request| *request == one.request);
            let Some(ResponseKind::Produce(response)) = position.and_then(|position| responses.get(position)) else {
                codes.push(ErrorCode::NetworkException.code());
                self.unacknowledged.push(one);
                continue;
            };
            let (code, offset) = partition_result(response, one.batch.output, history)?;
            let follows_failure = self.unacknowledged.iter().any(|other| other.batch.output == one.batch.output);
            match ErrorCode::from_code(code) {
                Some(ErrorCode::None) => {
                    history.transactions.on_batch_stored(one.batch.number, offset)?;
                    continue;
                }
                Some(ErrorCode::OutOfOrderSequenceNumber) if follows_failure => {}
                Some(error) if COORDINATOR_ERRORS.contains(&error) => {
                    return Err(Violation(format!("Produce is answered with {error}, an error of the coordinator")));
                }
                Some(ErrorCode::NotEnoughReplicas) => {
                    history.count("batches refused while the coordinator was away");
                    codes.push(code);
                }
                error => {
                    one.may_be_overtaken |= error.is_some_and(ErrorCode::is_retriable);
                    codes.push(code);
                }
            }
            self.unacknowledged.push(one);
        }
        Ok(codes)
    }

    fn on_success(&mut self, step: &Step, response: &ResponseKind, history: &mut History) -> Checked<()> {
        match (step, response) {
            (_, ResponseKind::InitProducerId(response)) => {
                self.set_identity(response.producer_id, response.producer_epoch, "InitProducerId", history);
                (self.has_epoch, self.transaction, self.updated) = (true, None, self.step_began);
                history.transactions.ownership(self.id).is_initialized = true;
            }
            (Step::End { commits }, ResponseKind::EndTxn(response)) => {
                let (number, began) = self.transaction.take().expect("EndTxn belongs to a transaction");
                match commits {
                    true => history.transactions.on_commit_acknowledged(number)?,
                    false => history.transactions.on_result(number, false, "its producer has aborted it")?,
                }
                if *commits {
                    self.unfenced_at = self.end_sent_at;
                }
                (self.updated, self.has_stray_initialization) = (began, false);
                let (result, protocol) = (if *commits { "commits" } else { "aborts" }, self.options.protocol);
                history.count(&format!("{result} with the {} protocol", format!("{protocol:?}").to_lowercase()));
                if *commits && self.step_began.since(began) > self.options.timeout {
                    history.count("commits that were late and succeeded");
                }
                if self.attempts > 1 {
                    history.count("EndTxn requests that succeeded when they were repeated");
                }
                let renews = matches!(self.steps.get(1), Some(Step::Initialize { .. })) || self.needs_new_epoch;
                if protocol == TransactionProtocol::Old && !*commits && !renews {
                    history.count("epochs kept after an abort");
                }
                if protocol == TransactionProtocol::New {
                    // Under the old protocol, a late copy would end the next transaction.
                    if self.random.chance(1, 10) {
                        history.delay(self.requests.end(*commits));
                    }
                    self.set_identity(response.producer_id, response.producer_epoch, "EndTxn", history);
                }
            }
            _ => {}
        }
        self.finish_step();
        Ok(())
    }

    fn set_identity(&mut self, producer_id: i64, epoch: i16, api: &str, history: &mut History) {
        if self.requests.has_last_epoch() && epoch == 0 {
            history.count(&format!("new producer ids from {api} after the last epoch"));
        }
        self.requests.set_identity(producer_id, epoch);
    }

    /// Why the producer may get this error, as the name of a situation.
    fn cause_of(&self, error: ErrorCode, step: &Step, history: &mut History) -> Option<&'static str> {
        let now = history.now().monotonic + CLOCK_TOLERANCE;
        if error == ErrorCode::OutOfOrderSequenceNumber {
            // A partition takes any sequence from an unknown producer, but only 0 under the new protocol.
            let is_overtaken = |one: &UnacknowledgedBatch| one.may_be_overtaken && one.batch.sequence == 0;
            let is_old = self.options.protocol == TransactionProtocol::Old;
            return (is_old && self.unacknowledged.iter().any(is_overtaken)).then_some(Excuse::OVERTAKEN_BATCH.name);
        }
        let has_timed_out = self.transaction.is_some_and(|(_, began)| now.since(began) >= self.options.timeout);
        let has_expired = self.id_expiration.is_some_and(|time| now.since(self.updated) >= time);
        // The coordinator replaces a producer id only when its epochs are used up.
        let fits_new_epoch = error != ErrorCode::InvalidProducerIdMapping || self.requests.has_last_epoch();
        let is_initialization = matches!(step, Step::Initialize { .. });
        let is_unknown_retry = is_initialization && self.attempts > 1 && !self.stores_last_epoch;
        let is_overtaken = (self.has_stray_initialization && !is_initialization)
            || self.unfenced_at < history.transactions.ownership(self.id).strays_until;
        // This error would end the producer. A commit that comes too late gets PRODUCER_FENCED (KAFKA-20785).
        let ends_late_commit = error == ErrorCode::InvalidTxnState
            && *step == (Step::End { commits: true })
            && self.options.protocol == TransactionProtocol::New;
        let causes = [
            (self.is_zombie(history), "errors because another producer took the id"),
            (has_timed_out && fits_new_epoch && !ends_late_commit, "errors because the transaction timed out"),
            (has_expired, "errors because the id expired"),
            (is_unknown_retry && fits_new_epoch, Excuse::REPEATED_INITIALIZATION.name),
            (is_overtaken && fits_new_epoch, Excuse::LATE_INITIALIZATION.name),
        ];
        let can_be_fenced = FENCING_ERRORS.contains(&error) && *step != Step::Initialize { keeps_identity: false };
        causes.into_iter().find(|(holds, _)| *holds && can_be_fenced).map(|(_, cause)| cause)
    }

    fn on_error(&mut self, code: i16, step: &Step, history: &mut History) -> Checked<()> {
        let Some(cause) = ErrorCode::from_code(code).and_then(|error| self.cause_of(error, step, history)) else {
            let (error, now) = (ErrorCode::name_of(code), history.now().monotonic);
            return Err(Violation(format!("{step:?} is answered with {error} without a cause, at {now:?}: {self:?}")));
        };
        history.count(cause);
        if *step == (Step::End { commits: true }) && self.attempts == 1 {
            history.transactions.on_result(self.number(), false, "its only EndTxn has failed")?;
        }
        self.attempts = 0;
        self.steps.clear();
        let renew = Step::Initialize { keeps_identity: true };
        match step {
            _ if self.is_zombie(history) => self.has_epoch = false,
            Step::Initialize { .. } => self.steps.push_back(Step::Initialize { keeps_identity: false }),
            Step::End { .. } => self.steps.push_back(renew),
            _ if self.options.protocol == TransactionProtocol::New => {
                self.steps.push_back(Step::End { commits: false })
            }
            Step::Produce { .. } | Step::CommitOffsets(_) => self.steps.extend([Step::End { commits: false }, renew]),
            // The old protocol cannot abort a transaction that has not begun.
            _ => self.steps.push_back(renew),
        }
        Ok(())
    }
}

impl ModelClient for Producer {
    fn on_stray(&mut self, api: ApiKey, until: Monotonic, history: &mut History) {
        let ownership = history.transactions.ownership(self.id);
        match api {
            ApiKey::InitProducerId => ownership.strays_until = ownership.strays_until.max(until),
            // The producer repeats the batch, so its sequence shows that the stray is a duplicate.
            ApiKey::Produce => {}
            _ => self.needs_new_epoch |= self.options.protocol == TransactionProtocol::Old,
        }
    }

    fn next_action(&mut self, history: &mut History) -> ClientAction {
        loop {
            if self.steps.is_empty() {
                self.plan(history);
            }
            let Some(step) = self.steps.front().cloned() else { return ClientAction::Done };
            match step {
                Step::Wait(time) => {
                    self.finish_step();
                    return ClientAction::Wait(time);
                }
                Step::Begin => self.begin(history),
                Step::Abandon => {
                    history.count("transactions abandoned");
                    self.has_epoch = false;
                }
                Step::Delayed(step) => self.requests_of(&step, history).into_iter().for_each(|one| history.delay(one)),
                // A zombie that asked for an epoch could fence the other producer.
                Step::Initialize { .. } if self.is_zombie(history) => self.has_epoch = false,
                step => {
                    let requests = self.requests_of(&step, history);
                    if self.attempts == 0 {
                        self.step_began = history.now().monotonic;
                    }
                    self.attempts += 1;
                    return ClientAction::Send(requests);
                }
            }
            self.finish_step();
        }
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let step = self.steps.front().cloned().expect("the requests belong to the first step");
        let Some(response) = responses.first() else {
            self.has_stray_initialization |= matches!(step, Step::Initialize { .. });
            return Ok(ClientProgress::Retry);
        };
        let mut codes = match response {
            ResponseKind::Produce(_) => self.on_produced(responses, history)?,
            response => error_codes(response),
        };
        codes.retain(|code| *code != 0);
        let is_fatal = |code: &&i16| match ErrorCode::from_code(**code) {
            // Another partition of the request has the error that counts.
            Some(ErrorCode::OperationNotAttempted) => false,
            error => !error.is_some_and(ErrorCode::is_retriable),
        };
        match codes.iter().find(is_fatal) {
            Some(code) => self.on_error(*code, &step, history)?,
            None if codes.is_empty() => self.on_success(&step, response, history)?,
            None => return Ok(ClientProgress::Retry),
        }
        Ok(ClientProgress::Made)
    }
}

/// The error code and the base offset of an output.
fn partition_result(response: &ProduceResponse, output: usize, history: &History) -> Checked<(i16, i64)> {
    let (name, index) = OUTPUTS[output];
    let topics =
        response.responses.iter().filter(|one| one.name == name || one.topic_id == history.transactions.topic_id(name));
    let found = topics.flat_map(|topic| &topic.partition_responses).find(|partition| partition.index == index);
    let found = found.ok_or_else(|| Violation(format!("a Produce response lacks {name}-{index}")))?;
    Ok((found.error_code, found.base_offset))
}

/// Returns whether a response has OUT_OF_ORDER_SEQUENCE_NUMBER.
pub(crate) fn reports_gap(response: &ResponseKind) -> bool {
    error_codes(response).contains(&ErrorCode::OutOfOrderSequenceNumber.code())
}

/// The error codes in a response to a producer.
pub fn error_codes(response: &ResponseKind) -> Vec<i16> {
    match response {
        ResponseKind::Produce(response) => {
            let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            partitions.map(|partition| partition.error_code).collect()
        }
        ResponseKind::InitProducerId(response) => vec![response.error_code],
        ResponseKind::AddOffsetsToTxn(response) => vec![response.error_code],
        ResponseKind::EndTxn(response) => vec![response.error_code],
        ResponseKind::AddPartitionsToTxn(response) => {
            let partitions = response.results_by_topic_v3_and_below.iter().flat_map(|one| &one.results_by_partition);
            partitions.map(|partition| partition.partition_error_code).collect()
        }
        ResponseKind::TxnOffsetCommit(response) => {
            response.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code).collect()
        }
        other => unreachable!("a producer sends no {}", other.api()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transactions::ledger::tests::options;
    use base::Now;
    use wire::messages::{EndTxnResponse, InitProducerIdResponse};

    /// Answers a commit with an error, so long after the beginning of its transaction.
    fn commit_fails(error: ErrorCode, after: Duration) -> Checked<ClientProgress> {
        let mut history = History::new(&options());
        let mut producer = Producer::new(&options(), 0, 0, Random::from_seed(1));
        producer.next_action(&mut history);
        producer.on_responses(&[InitProducerIdResponse::default().into()], &mut history)?;
        producer.plan(&mut history);
        producer.steps = VecDeque::from([Step::End { commits: true }]);
        producer.next_action(&mut history);
        history.set_time(Now { monotonic: Monotonic::ZERO + after, ..Now::default() });
        producer.on_responses(&[EndTxnResponse { error_code: error.code(), ..Default::default() }.into()], &mut history)
    }

    #[test]
    fn a_fatal_error_needs_a_cause() {
        let timeout = options().ids[0].timeout;
        assert_eq!(commit_fails(ErrorCode::ConcurrentTransactions, timeout / 2), Ok(ClientProgress::Retry));
        assert!(commit_fails(ErrorCode::ProducerFenced, timeout / 2).is_err());
        assert_eq!(commit_fails(ErrorCode::ProducerFenced, timeout), Ok(ClientProgress::Made));
        assert!(commit_fails(ErrorCode::UnknownServerError, timeout).is_err());
        assert!(commit_fails(ErrorCode::InvalidTxnState, timeout).is_err());
    }
}
