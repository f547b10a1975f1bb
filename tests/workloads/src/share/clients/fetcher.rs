//! The work of a consumer with one broker. It asks that broker which partitions it leads. So a deposed leader keeps its
//! consumers, while they also work with its successor.

use super::hand::{Hand, Verdicts};
use super::member::Member;
use super::session::Session;
use crate::dialect::Dialect;
use crate::requests::metadata_of;
use crate::share::checks::{Exchange, Ledger, SharedLedger};
use crate::share::scenario::GroupRules;
use crate::share::terms::{PARTITIONS, QueueId, TOPIC, Tick, Verdict};
use crate::{Checked, ClientAction, ClientProgress, Excuse, History, Shared, Violation, all_succeed, pick, some_time};
use base::{Monotonic, NodeId, Random, SortedMap, SortedSet, Uuid};
use std::time::Duration;
use wire::messages::share_fetch_response::PartitionData;
use wire::messages::{MetadataResponse, ShareFetchResponse};
use wire::{ApiKey, ErrorCode, ResponseKind};

const METADATA_AGE_MAX: Duration = Duration::from_millis(1500);
const IDLE_TIME: Duration = Duration::from_millis(200);
/// The member has lost its locks. After a load, the offsets may also be beyond all that were acquired.
const NOT_ACQUIRED: [ErrorCode; 2] = [ErrorCode::InvalidRecordState, ErrorCode::InvalidRequest];

/// The first connection opens and closes the sessions. A second one only continues them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    First,
    Second,
}

/// It keeps what its checks need, because the other connection may change the session before the response comes.
#[derive(Debug)]
struct OpenRequest {
    role: Role,
    /// The partitions in which the request may acquire records.
    fetched: SortedSet<i32>,
    record_limit: Option<usize>,
    leader_epochs: [i32; PARTITIONS as usize],
    api: ApiKey,
    sent: Tick,
    /// The verdicts of the request that the broker has not answered yet.
    verdicts: Verdicts,
}

#[derive(Debug)]
pub struct Fetcher {
    node: NodeId,
    rules: GroupRules,
    dialect: Dialect,
    member: Shared<Member>,
    ledger: SharedLedger,
    random: Random,
    topic_id: Uuid,
    /// The partitions that the node leads.
    led: SortedSet<i32>,
    /// For each partition, the last leader epoch in which the node has led it.
    leader_epochs: [i32; PARTITIONS as usize],
    metadata_expires_at: Monotonic,
    session: Session,
    hand: Hand,
    /// For each partition, the count of the last delivery of each offset. Only an exact consumer notes them.
    counts: [SortedMap<i64, i16>; PARTITIONS as usize],
    has_processed: bool,
    /// For each `Role`.
    open: [Option<OpenRequest>; 2],
}

impl Fetcher {
    pub fn new(
        node: NodeId,
        rules: GroupRules,
        dialect: Dialect,
        member: Shared<Member>,
        ledger: SharedLedger,
        mut random: Random,
    ) -> Fetcher {
        let mut session = Session::some(rules.name, dialect, member.lock().id.clone(), &mut random);
        if rules.is_exact {
            session.take_few();
        }
        Fetcher {
            node,
            rules,
            dialect,
            member,
            ledger,
            random,
            topic_id: Uuid::ZERO,
            led: SortedSet::new(),
            leader_epochs: Default::default(),
            metadata_expires_at: Monotonic::ZERO,
            session,
            hand: Hand::default(),
            counts: Default::default(),
            has_processed: false,
            open: [None, None],
        }
    }

    fn queue_id(&self, partition: i32) -> QueueId {
        QueueId { group: self.rules.name, partition }
    }

    fn exchange(&self, partition: i32, open: &OpenRequest, ledger: &mut Ledger) -> Exchange {
        let leader_epoch = open.leader_epochs[partition as usize];
        Exchange { node: self.node, leader_epoch, sent: open.sent, ended: ledger.tick() }
    }

    fn some_processing_time(&mut self) -> Duration {
        let usual = Duration::from_millis(pick(&mut self.random, &[0, 50, 500]));
        let most = if self.random.chance(1, 15) { 2 * self.rules.lock_duration } else { usual };
        some_time(&mut self.random, most)
    }

    fn send(&mut self, role: Role, wanted: SortedSet<i32>, is_calm: bool) -> ClientAction {
        let verdicts = match self.session.is_open() {
            false => Verdicts::new(),
            true if self.rules.is_exact => self.hand.judge_exactly(&mut self.random),
            true if is_calm => self.hand.accept_all(),
            true => self.hand.judge(self.session.can_renew(), &mut self.random),
        };
        let has_work_left = self.rules.is_exact && !self.hand.is_empty();
        let request = if has_work_left || ((!verdicts.is_empty() || wanted.is_empty()) && self.random.chance(1, 2)) {
            self.session.acknowledge(self.topic_id, &verdicts)
        } else {
            self.session.fetch(self.topic_id, wanted, &verdicts)
        };
        let ledger = &mut *self.ledger.lock();
        for (partition, some) in &verdicts {
            let id = self.queue_id(*partition);
            tracing::debug!(node = self.node.0, "SHARE {id} is told {some:?}");
            some.iter().for_each(|(offset, verdict)| ledger.queue(id).on_verdict(*offset, *verdict));
        }
        let api = request.body.api();
        let acquires = api == ApiKey::ShareFetch && self.session.is_open();
        self.open[role as usize] = Some(OpenRequest {
            role,
            fetched: if acquires { self.session.partitions().clone() } else { SortedSet::new() },
            record_limit: self.session.record_limit(),
            leader_epochs: self.leader_epochs,
            api,
            sent: ledger.tick(),
            verdicts,
        });
        self.has_processed = false;
        ClientAction::Send(vec![request])
    }

    fn close(&mut self, history: &mut History) -> ClientAction {
        history.count("sessions closed");
        self.session.close_with_next_request();
        let action = self.send(Role::First, SortedSet::new(), history.is_ending());
        self.session.reset();
        self.hand.clear();
        action
    }

    fn on_metadata(&mut self, response: &MetadataResponse, now: Monotonic) {
        self.led.clear();
        for partition in response.topics[0].partitions.iter().filter(|partition| partition.leader_id == self.node.0) {
            self.topic_id = response.topics[0].topic_id;
            self.led.insert(partition.partition_index);
            self.leader_epochs[partition.partition_index as usize] = partition.leader_epoch;
        }
        // A node that leads everything can only lose partitions, and an error shows that.
        let leads_all = self.led.len() == PARTITIONS as usize;
        self.metadata_expires_at = if leads_all { Monotonic(u64::MAX) } else { now + METADATA_AGE_MAX };
    }

    fn succeeds(&self, what: &str, code: i16, ledger: &mut Ledger) -> Checked<bool> {
        if code == ErrorCode::UnknownServerError.code() && ledger.kafka_brokers.contains(&self.node) {
            ledger.situations.excuse(Excuse::FAILED_SHARE_REQUEST);
            return Ok(false);
        }
        all_succeed(what, [code])
    }

    /// Returns whether the broker has served all partitions.
    fn on_response(
        &mut self,
        mut open: OpenRequest,
        response: Option<&ResponseKind>,
        ledger: &mut Ledger,
    ) -> Checked<bool> {
        let mut is_served = true;
        match response {
            Some(ResponseKind::ShareFetch(response)) if self.succeeds("ShareFetch", response.error_code, ledger)? => {
                is_served = self.on_fetched(&mut open, response, ledger)?;
            }
            Some(ResponseKind::ShareAcknowledge(response))
                if self.succeeds("ShareAcknowledge", response.error_code, ledger)? =>
            {
                for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
                    is_served &= self.on_acknowledged(&mut open, data.partition_index, data.error_code, ledger)?;
                }
            }
            _ => {
                tracing::debug!(node = self.node.0, ?response, "MEMBER {} loses its session", self.session.member());
                if response.is_none() {
                    for partition in &open.fetched {
                        let exchange = self.exchange(*partition, &open, ledger);
                        ledger.queue(self.queue_id(*partition)).on_fetch_lost(exchange);
                    }
                }
                ledger.failed_acknowledgements += open.verdicts.len() as u64;
                self.session.reset();
                // Otherwise the consumer acknowledges these records in its next session.
                if self.rules.is_exact || self.random.chance(2, 3) {
                    self.hand.clear();
                }
                return Ok(false);
            }
        }
        if !open.verdicts.is_empty() {
            return Err(Violation(format!("{response:?} has no answer to {:?}", open.verdicts)));
        }
        Ok(is_served)
    }

    fn on_fetched(
        &mut self,
        open: &mut OpenRequest,
        response: &ShareFetchResponse,
        ledger: &mut Ledger,
    ) -> Checked<bool> {
        let mut is_served = true;
        let mut delivered = 0;
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            is_served &= self.on_acknowledged(open, data.partition_index, data.acknowledge_error_code, ledger)?;
            is_served &= self.succeeds("a partition in ShareFetch", data.error_code, ledger)?;
            delivered += self.on_acquired(data, open, ledger)?;
        }
        match open.record_limit {
            Some(limit) if delivered > limit => {
                return Err(Violation(format!("a ShareFetch with a limit of {limit} records gets {delivered}")));
            }
            Some(_) => ledger.situations.raise("deliveries in the mode record_limit", delivered as u64),
            None => ledger.situations.raise("deliveries in the mode batch_optimized", delivered as u64),
        }
        Ok(is_served)
    }

    /// Returns the number of delivered records.
    fn on_acquired(&mut self, data: &PartitionData, open: &OpenRequest, ledger: &mut Ledger) -> Checked<usize> {
        let id = self.queue_id(data.partition_index);
        let ranges =
            || data.acquired_records.iter().map(|one| (one.first_offset..=one.last_offset, one.delivery_count));
        tracing::debug!(node = self.node.0, data.error_code, "SHARE {id} delivers {:?}", Vec::from_iter(ranges()));
        let exchange = self.exchange(id.partition, open, ledger);
        let present = ledger.records.read(id.partition, &data.records)?;
        let mut delivered = 0;
        for (offset, count) in ranges().flat_map(|(offsets, count)| offsets.map(move |offset| (offset, count))) {
            let has_record = present.contains(&offset);
            if has_record && self.rules.reads_committed && !ledger.records.batch_at(id.partition, offset).is_committed {
                return Err(ledger.queue(id).violation(offset, "is delivered, but its transaction has not committed"));
            }
            if let Some(excuse) = ledger.queue(id).on_delivered(offset, count, exchange)? {
                ledger.situations.excuse(excuse);
            }
            if self.rules.is_exact {
                if !has_record {
                    return Err(ledger.queue(id).violation(offset, "is acquired, but missing in the response"));
                }
                self.counts[id.partition as usize].insert(offset, count);
            }
            ledger.has_delivered = true;
            self.hand.insert(id.partition, offset, has_record);
            delivered += usize::from(has_record);
        }
        Ok(delivered)
    }

    /// Returns whether the broker has served the partition.
    fn on_acknowledged(&self, open: &mut OpenRequest, partition: i32, code: i16, ledger: &mut Ledger) -> Checked<bool> {
        let Some(verdicts) = open.verdicts.remove(&partition) else { return Ok(true) };
        let id = self.queue_id(partition);
        tracing::debug!(node = self.node.0, "SHARE {id} answers the verdicts with {}", ErrorCode::name_of(code));
        if code != 0 {
            ledger.situations.count(&format!("refused acknowledgements: {}", ErrorCode::name_of(code)));
            if NOT_ACQUIRED.map(ErrorCode::code).contains(&code) {
                ledger.situations.excuse(Excuse::LOST_LOCK);
                return Ok(true);
            }
            ledger.failed_acknowledgements += 1;
            return self.succeeds("an acknowledgement", code, ledger);
        }
        let exchange = self.exchange(partition, open, ledger);
        *ledger.confirmations.entry(self.node).or_default() += 1;
        if open.role == Role::Second {
            ledger.situations.count(&format!("confirmed in {} on a second connection", open.api.name()));
        }
        let overtakes = self.open.iter().flatten().any(|other| other.sent < open.sent && !other.fetched.is_empty());
        ledger.situations.count_if(overtakes, "confirmed while an earlier ShareFetch waits");
        for (offset, verdict) in verdicts {
            ledger.situations.count(&format!("confirmed in {}: {verdict:?}", open.api.name()));
            if matches!(verdict, Verdict::Accept | Verdict::Reject) {
                ledger.queue(id).on_confirmed(offset, exchange);
                ledger.moments.confirms = Some(self.node);
            } else if self.rules.is_exact {
                ledger.queue(id).on_released(offset, self.counts[partition as usize][&offset], exchange);
            }
        }
        Ok(true)
    }

    /// The request may fit into a later session, and acquire later records of any partition.
    pub fn on_stray_fetch(&mut self, role: Role) {
        let ledger = &mut *self.ledger.lock();
        let open = self.open[role as usize].as_mut().expect("the request is open");
        open.fetched.clear();
        for (partition, leader_epoch) in (0..).zip(open.leader_epochs) {
            let exchange = Exchange { node: self.node, leader_epoch, sent: open.sent, ended: Tick(u64::MAX) };
            ledger.queue(QueueId { group: self.rules.name, partition }).on_fetch_lost(exchange);
        }
    }

    pub fn next_of_second(&mut self, history: &History) -> ClientAction {
        if history.is_ending() {
            ClientAction::Done
        } else if self.session.is_open() && !self.hand.is_empty() && self.random.chance(1, 3) {
            self.send(Role::Second, self.session.partitions().clone(), false)
        } else {
            ClientAction::Wait(some_time(&mut self.random, 2 * IDLE_TIME))
        }
    }

    pub fn next_of_first(&mut self, history: &mut History) -> ClientAction {
        if self.ledger.lock().are_consumers_held {
            return ClientAction::Idle;
        }
        let member = self.member.clone();
        let member = member.lock();
        if member.id != *self.session.member() {
            if member.predecessor_leaves && self.session.is_open() {
                return self.close(history);
            }
            self.ledger.lock().situations.count_if(!self.hand.is_empty(), "consumers that died with records");
            self.hand.clear();
            self.session = Session::some(self.rules.name, self.dialect, member.id.clone(), &mut self.random);
        }
        if history.true_time() >= self.metadata_expires_at {
            return ClientAction::Send(vec![metadata_of(&[TOPIC])]);
        }
        let takes_time = !self.hand.is_empty() && !history.is_ending() && !self.rules.is_exact;
        if takes_time && !std::mem::replace(&mut self.has_processed, true) {
            return ClientAction::Wait(self.some_processing_time());
        }
        match &member.assignment & &self.led {
            wanted if !wanted.is_empty() => self.send(Role::First, wanted, history.is_ending()),
            _ if self.session.is_open() => self.close(history),
            _ => ClientAction::Wait(IDLE_TIME),
        }
    }

    pub fn on_responses(
        &mut self,
        role: Role,
        responses: &[ResponseKind],
        history: &mut History,
    ) -> Checked<ClientProgress> {
        let Some(open) = self.open[role as usize].take() else {
            let [ResponseKind::Metadata(response)] = responses else { return Ok(ClientProgress::Retry) };
            let has_failed = self.metadata_expires_at == Monotonic::ZERO;
            self.on_metadata(response, history.true_time());
            // The pauses between failures grow until a request of the session succeeds.
            return Ok(if has_failed { ClientProgress::Retry } else { ClientProgress::Made });
        };
        if self.on_response(open, responses.first(), &mut self.ledger.clone().lock())? {
            return Ok(ClientProgress::Made);
        }
        self.metadata_expires_at = Monotonic::ZERO;
        Ok(ClientProgress::Retry)
    }
}
