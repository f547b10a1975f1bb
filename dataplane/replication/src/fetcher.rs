//! The rounds with one leader: send a Fetch, append its answers, wait until they are durable, and send the next.

use crate::connection::{Connection, ConnectionError};
use crate::followed_partitions::{Applied, FollowedPartitions};
use crate::options::Options;
use crate::requests::{
    EPOCH_ENDS_VERSION, FetchLists, QuestionsRequest, QuestionsResponse, fetch_request, fetch_version,
};
use crate::response_budget::{ResponseBudget, ResponseShare};
use crate::turn::{Budget, FollowerTurn};
use crate::withdrawn::WITHDRAWN_EPOCH;
use base::{Monotonic, NodeId, PartitionId, PartitionIndex, TopicId, Uuid};
use counters::Counter;
use net::Streams;
use partition::{FollowError, FollowedLog};
use std::rc::Rc;
use std::time::Duration;
use view::View;
use wire::messages::fetch_response::PartitionData;
use wire::messages::{ApiVersionsRequest, ApiVersionsResponse};
use wire::{ApiKey, ErrorCode, FetchResponseHead, read_fetch_response};

/// How long a new partition waits for a Fetch that the leader holds back. The protocol cannot cancel a request, so the
/// follower then opens a new connection.
const NEW_PARTITION_WAITS: Duration = Duration::from_millis(5);
/// New partitions come in bursts. For this long after one, a Fetch waits so briefly that it need not be given up.
const BURST_TIME: Duration = Duration::from_millis(100);
const BURST_TIME_MAX: Duration = Duration::from_secs(5);
/// A new connection begins with a full Fetch, which costs time for each partition of the session. So each group of
/// this many partitions adds one `NEW_PARTITION_WAITS` to the wait, and one `BURST_TIME` to the burst.
const PARTITIONS_PER_WAIT: u32 = 500;
/// After a failure, a fetcher of so many partitions builds its full Fetch only when the leader has answered ApiVersions.
/// Otherwise each attempt to reach a dead leader would cost time for each partition.
const PROBES_FROM_PARTITIONS: usize = 500;
/// Every broker has this version of ApiVersions.
const PROBE_VERSION: i16 = 0;
/// A partition for which the store has no room holds up the rest of a response for this long.
const PRESSURE_WAIT_MAX: Duration = Duration::from_millis(100);
/// The longest wait of a Fetch while another partition waits for tiered storage, and may soon need the connection.
const WAIT_DURING_LOAD: Duration = Duration::from_millis(50);
/// The list of answers keeps room for so many between two responses.
const ANSWERS_KEPT: usize = 256;

/// The answers of a Fetch response, each with the id of its topic.
type AnswerList = Vec<(Uuid, PartitionData)>;

enum Round {
    /// No request is in flight. The next one leaves when the logs are durable.
    Settling,
    /// ApiVersions is in flight, to find out whether the leader runs.
    Probing,
    Fetching {
        wait: Duration,
        gives_up_at: Option<Monotonic>,
    },
    Asking {
        for_epochs: bool,
        asked: Vec<PartitionId>,
    },
    Applying(Answers),
}

/// What is left of a Fetch response.
struct Answers {
    list: AnswerList,
    /// The index of the next answer.
    next: usize,
    /// The store has refused the next batch. At this time its partition is paused.
    gives_up_at: Option<Monotonic>,
    waits_for_room: bool,
}

impl Answers {
    fn new(list: AnswerList) -> Answers {
        Answers { list, next: 0, gives_up_at: None, waits_for_room: false }
    }

    fn first(&mut self) -> Option<(PartitionId, &mut PartitionData)> {
        let (topic, answer) = self.list.get_mut(self.next)?;
        Some((PartitionId { topic: TopicId(*topic), index: PartitionIndex(answer.partition_index) }, answer))
    }

    /// The empty list, for the next response.
    fn recycle(&mut self) -> AnswerList {
        self.list.clear();
        self.list.shrink_to(ANSWERS_KEPT);
        std::mem::take(&mut self.list)
    }

    fn continues_at(&self) -> Monotonic {
        self.gives_up_at.filter(|_| self.waits_for_room).unwrap_or(Monotonic::ZERO)
    }

    /// Returns whether all answers are applied.
    fn apply<S>(
        &mut self,
        turn: &mut FollowerTurn<'_, S>,
        partitions: &mut FollowedPartitions,
        budget: &mut Budget,
    ) -> bool {
        let now = turn.now.monotonic;
        while !budget.is_spent() && self.continues_at() <= now {
            let Some((id, answer)) = self.first() else { return true };
            let before = budget.items();
            let applied = partitions.apply(turn, id, answer, budget);
            if budget.items() > before {
                self.gives_up_at = None;
            }
            match applied {
                Applied::All => {}
                Applied::Partly => break,
                Applied::UntilPressure if now < *self.gives_up_at.get_or_insert(now + PRESSURE_WAIT_MAX) => {
                    self.waits_for_room = true;
                    break;
                }
                Applied::UntilPressure => partitions.pause(now, id, FollowError::Pressure.into()),
            }
            budget.spend(0);
            self.gives_up_at = None;
            self.next += 1;
        }
        false
    }
}

pub(crate) struct Fetcher {
    leader: NodeId,
    /// Withdrawn replicas have a fetcher of their own, because their requests name another broker epoch.
    is_withdrawn: bool,
    options: Rc<Options>,
    connection: Connection,
    share: ResponseShare,
    partitions: FollowedPartitions,
    round: Round,
    lists: FetchLists,
    /// It is empty.
    spare_answers: AnswerList,
    burst_ends_at: Monotonic,
}

impl Fetcher {
    pub(crate) fn new(
        leader: NodeId,
        is_withdrawn: bool,
        options: &Rc<Options>,
        budget: &Rc<ResponseBudget>,
    ) -> Fetcher {
        Fetcher {
            leader,
            is_withdrawn,
            options: Rc::clone(options),
            connection: Connection::new(leader, Rc::clone(options)),
            partitions: FollowedPartitions::new(leader, Rc::clone(options)),
            share: ResponseShare::new(budget),
            round: Round::Settling,
            lists: FetchLists::default(),
            spare_answers: Vec::new(),
            burst_ends_at: Monotonic::ZERO,
        }
    }

    pub(crate) fn is_for(&self, leader: NodeId, is_withdrawn: bool) -> bool {
        self.leader == leader && self.is_withdrawn == is_withdrawn
    }

    pub(crate) fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    pub(crate) fn partitions(&self) -> &FollowedPartitions {
        &self.partitions
    }

    pub(crate) fn partitions_mut(&mut self) -> &mut FollowedPartitions {
        &mut self.partitions
    }

    pub(crate) fn is_unreachable(&self) -> bool {
        self.partitions.count() > 0 && self.connection.has_trouble()
    }

    /// Whether the leader has failed, and has not answered the ApiVersions request or the login that came next.
    fn waits_for_sign_of_life(&self) -> bool {
        matches!(self.round, Round::Probing) || (self.connection.is_in_doubt() && !self.connection.is_logged_in())
    }

    pub(crate) fn follow(&mut self, now: Monotonic, net: &mut impl Streams, log: FollowedLog) {
        if self.waits_for_sign_of_life() {
            // The broker most likely runs again, because it leads a new partition. It may have another address now.
            self.disconnect(net);
            self.connection.forget_addresses();
        }
        if self.partitions.count() == 0 {
            self.connection.forget_addresses();
        }
        self.partitions.add(log);
        self.share.set_following(true);
        self.connection.forget_trouble();
        let factor = 1 + self.partitions.count() as u32 / PARTITIONS_PER_WAIT;
        self.burst_ends_at = now + (BURST_TIME * factor).min(BURST_TIME_MAX);
        if let Round::Fetching { wait, gives_up_at } = &mut self.round
            && *wait > NEW_PARTITION_WAITS * factor
        {
            gives_up_at.get_or_insert(now + NEW_PARTITION_WAITS * factor);
        }
    }

    pub(crate) fn unfollow(&mut self, net: &mut impl Streams, partition: PartitionId) {
        self.partitions.remove(partition);
        if self.partitions.count() == 0 {
            self.disconnect(net);
            self.share.set_following(false);
        }
    }

    pub(crate) fn on_room(&mut self) {
        if let Round::Applying(answers) = &mut self.round {
            answers.waits_for_room = false;
        }
    }

    /// Appends what the leader has sent. Called before the turn's journal commit is submitted.
    pub(crate) fn apply_response(&mut self, turn: &mut FollowerTurn<'_, impl Streams>, budget: &mut Budget) {
        if let Err(error) = self.take_response(turn) {
            self.fail(turn, &error);
        }
        if let Round::Applying(answers) = &mut self.round
            && answers.apply(turn, &mut self.partitions, budget)
        {
            self.spare_answers = answers.recycle();
            self.round = Round::Settling;
        }
    }

    fn take_response(&mut self, turn: &mut FollowerTurn<'_, impl Streams>) -> Result<(), ConnectionError> {
        match &mut self.round {
            Round::Fetching { gives_up_at, .. } => {
                let fetched = self.connection.take_response_with(ApiKey::Fetch, |body, version| {
                    let mut list = std::mem::take(&mut self.spare_answers);
                    Ok((read_fetch_response(body, version, &mut list)?, list))
                })?;
                if let Some((head, list)) = fetched {
                    self.on_fetched(turn.now.monotonic, turn.view, head, list)?;
                } else if gives_up_at.take_if(|at| *at <= turn.now.monotonic).is_some()
                    && self.connection.is_unanswered()
                {
                    self.disconnect(turn.net);
                }
            }
            Round::Asking { for_epochs, asked } => {
                let response = match for_epochs {
                    true => self.connection.take_response()?.map(QuestionsResponse::EpochEnds),
                    false => self.connection.take_response()?.map(QuestionsResponse::Offsets),
                };
                if let Some(response) = response {
                    self.partitions.on_answers(turn, asked, &response);
                    self.round = Round::Settling;
                }
            }
            Round::Probing => {
                if self.connection.take_response::<ApiVersionsResponse>()?.is_some() {
                    self.round = Round::Settling;
                }
            }
            Round::Settling => self.connection.take_login_response(turn.now.monotonic, turn.net)?,
            Round::Applying(_) => {}
        }
        self.connection.check(turn.now.monotonic, turn.net)
    }

    fn on_fetched(
        &mut self,
        now: Monotonic,
        view: &View,
        head: FetchResponseHead,
        list: AnswerList,
    ) -> Result<(), ConnectionError> {
        let session = self.partitions.session();
        self.round = Round::Settling;
        match ErrorCode::from_code(head.error_code) {
            Some(ErrorCode::None) => {
                session.on_response(head.session_id);
                self.connection.on_fetched(now, view, list.iter().map(|(_, answer)| answer.error_code))?;
                self.round = Round::Applying(Answers::new(list));
            }
            // The same request would fail again, so it has to pause.
            _ if session.is_full() => return Err(ConnectionError::Refused(head.error_code)),
            Some(ErrorCode::FetchSessionIdNotFound) => session.on_evicted(),
            _ => session.restart(),
        }
        Ok(())
    }

    /// Sends the next request if the logs are durable. Called after the turn has taken the device's completions.
    pub(crate) fn send_request(&mut self, turn: &mut FollowerTurn<'_, impl Streams>, budget: &mut Budget) {
        if !matches!(self.round, Round::Settling) {
            return;
        }
        self.partitions.settle(turn, budget);
        if self.partitions.has_request()
            && let Err(error) = self.connect_and_send(turn)
        {
            self.fail(turn, &error);
        }
    }

    fn connect_and_send(&mut self, turn: &mut FollowerTurn<'_, impl Streams>) -> Result<(), ConnectionError> {
        if !self.connection.open(turn)? {
            return Ok(());
        }
        if self.connection.is_in_doubt() && self.partitions.count() >= PROBES_FROM_PARTITIONS {
            self.connection.send(turn, PROBE_VERSION, &ApiVersionsRequest::default(), Duration::ZERO);
            self.round = Round::Probing;
            return Ok(());
        }
        if let Some((request, asked)) = self.partitions.questions_request() {
            match &request {
                QuestionsRequest::Offsets { version, request } => {
                    self.connection.send(turn, *version, request, Duration::ZERO)
                }
                QuestionsRequest::EpochEnds(request) => {
                    self.connection.send(turn, EPOCH_ENDS_VERSION, request, Duration::ZERO)
                }
            }
            self.round = Round::Asking { for_epochs: matches!(request, QuestionsRequest::EpochEnds(_)), asked };
            return Ok(());
        }
        let node = self.options.node;
        let broker_epoch = turn.view.broker(node).ok_or(ConnectionError::Unregistered(node))?.epoch;
        let broker_epoch = if self.is_withdrawn { WITHDRAWN_EPOCH } else { broker_epoch };
        let version = fetch_version(turn.view);
        let session = self.partitions.next_fetch(turn.store);
        let wait = self.longest_wait(turn.now.monotonic);
        let bytes_max = self.share.next_limit(self.connection.buffer().last_response_bytes());
        self.connection.buffer().set_limit(bytes_max);
        let request = fetch_request(&self.options, version, broker_epoch, wait, bytes_max, &session, &mut self.lists);
        self.connection.send(turn, version, &request, wait);
        self.lists.recycle(request);
        self.partitions.session().recycle(session);
        turn.counters.add(Counter::FollowerFetches, 1);
        self.round = Round::Fetching { wait, gives_up_at: None };
        Ok(())
    }

    /// How long the leader may hold back a Fetch without delaying a partition that is not in it.
    fn longest_wait(&mut self, now: Monotonic) -> Duration {
        if self.partitions.session().has_changes() {
            return Duration::ZERO;
        }
        if self.partitions.take_awaits_high_watermark() {
            // A leader of Apache Kafka does not end a wait for a new high watermark.
            self.burst_ends_at = self.burst_ends_at.max(now + BURST_TIME);
        }
        let until_retry = self.partitions.next_retry().map_or(Duration::MAX, |at| at.since(now));
        let in_burst = if now < self.burst_ends_at { NEW_PARTITION_WAITS } else { Duration::MAX };
        let wait = self.options.wait_max.min(until_retry).min(in_burst);
        if self.partitions.tier_requests().is_waiting() { wait.min(WAIT_DURING_LOAD) } else { wait }
    }

    fn fail(&mut self, turn: &mut FollowerTurn<'_, impl Streams>, error: &ConnectionError) {
        self.disconnect(turn.net);
        self.connection.fail(turn.now.monotonic, turn.net, error);
    }

    /// Gives up the request in flight. A response that has arrived is still applied.
    pub(crate) fn disconnect(&mut self, net: &mut impl Streams) {
        self.connection.close(net);
        self.share.give_back();
        self.partitions.session().restart();
        if !matches!(self.round, Round::Applying(_)) {
            self.round = Round::Settling;
        }
    }

    /// Whether nothing is to do before an event of the connection, a change of the partitions, or `next_deadline`.
    pub(crate) fn only_waits(&self) -> bool {
        match self.round {
            Round::Probing | Round::Fetching { .. } | Round::Asking { .. } => true,
            Round::Settling => self.partitions.count() == 0 && self.connection.stream().is_none(),
            Round::Applying(_) => false,
        }
    }

    /// When there is work though neither the leader nor the device answers.
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        match &self.round {
            Round::Settling => {
                let sends_at = self.connection.usable_at().filter(|_| self.partitions.has_request());
                Monotonic::earliest([sends_at, self.partitions.next_retry(), self.connection.times_out_at()])
            }
            Round::Fetching { gives_up_at, .. } => Monotonic::earliest([*gives_up_at, self.connection.times_out_at()]),
            Round::Probing | Round::Asking { .. } => self.connection.times_out_at(),
            Round::Applying(answers) => Some(answers.continues_at()),
        }
    }
}
