//! The history of one share partition: what was delivered, what the consumers have answered, and what was confirmed.

use crate::share::scenario::GroupRules;
use crate::share::terms::{QueueId, Tick, Verdict};
use crate::{Checked, Excuse, Violation};
use base::{NodeId, SortedMap};
use link::ShareState;

/// The stored state of a record that waits for its dead letter.
pub const ARCHIVING: i8 = 3;
const ARCHIVED: i8 = 4;
/// The stored states "acknowledged" and "archived".
const FINISHED: [i8; 2] = [2, ARCHIVED];

/// A request of a consumer, from the time when it was sent until its response arrived or was given up.
#[derive(Clone, Copy, Debug)]
pub struct Exchange {
    pub node: NodeId,
    /// The last leader epoch in which the node has told the consumer that it leads the partition.
    pub leader_epoch: i32,
    pub sent: Tick,
    pub ended: Tick,
}

#[derive(Clone, Copy, Debug, Default)]
struct Load {
    leader_epoch: i32,
    at: Tick,
    /// The first offset that the loaded state does not show as finished.
    start: i64,
}

#[derive(Clone, Copy, Debug)]
struct Delivery {
    count: i16,
    exchange: Exchange,
}

/// What has happened to one record.
#[derive(Debug, Default)]
struct Fate {
    deliveries: Vec<Delivery>,
    /// All verdicts that consumers have sent, also those that no broker has confirmed.
    verdicts: Vec<Verdict>,
    /// The first confirmed accept or reject.
    confirmation: Option<Exchange>,
    /// The confirmed releases of exact consumers, each with the count of the delivery that it has ended.
    releases: Vec<Delivery>,
    /// The coordinator has stored the state `ARCHIVING`, and after it no state but `ARCHIVED`.
    was_archiving: bool,
}

pub struct Queue {
    id: QueueId,
    rules: GroupRules,
    fates: SortedMap<i64, Fate>,
    /// A watcher reports each load and each write.
    is_watched: bool,
    /// The last load of each node.
    loads: SortedMap<NodeId, Load>,
    /// Each of these may have acquired records that no consumer has seen.
    lost_fetches: Vec<Exchange>,
    /// When each start offset was first stored.
    starts: SortedMap<i64, Tick>,
}

impl Queue {
    pub fn new(id: QueueId, rules: GroupRules) -> Queue {
        Queue {
            id,
            rules,
            fates: SortedMap::new(),
            is_watched: false,
            loads: SortedMap::new(),
            lost_fetches: Vec::new(),
            starts: SortedMap::new(),
        }
    }

    pub fn watch(&mut self) {
        self.is_watched = true;
    }

    pub fn rules(&self) -> GroupRules {
        self.rules
    }

    /// Returns whether the previous load was on another node.
    pub fn on_loaded(&mut self, node: NodeId, leader_epoch: i32, state: &ShareState, at: Tick) -> bool {
        let has_moved = self.loads.iter().max_by_key(|(_, load)| load.at).is_some_and(|(last, _)| *last != node);
        // As in Kafka, a write has the start offset from before its changes.
        let finished = state.batches.iter().filter(|batch| FINISHED.contains(&batch.delivery_state));
        let stored_start = state.start.map_or(0, |start| start.0);
        let start =
            finished.fold(stored_start, |start, batch| if batch.first.0 == start { batch.last.0 + 1 } else { start });
        self.loads.insert(node, Load { leader_epoch, at, start });
        self.on_stored(state, at);
        has_moved
    }

    /// The start offset after the last load.
    pub fn loaded_start(&self) -> i64 {
        self.loads.values().max_by_key(|load| load.at).map_or(0, |load| load.start)
    }

    pub fn has_loaded_since(&self, tick: Tick) -> bool {
        self.loads.values().any(|load| load.at > tick)
    }

    pub fn on_stored(&mut self, state: &ShareState, at: Tick) {
        if let Some(start) = state.start {
            self.starts.entry(start.0).or_insert(at);
        }
        // A leader that misses the answer to its write takes a reject back. Its next write has another state.
        for batch in state.batches.iter().filter(|batch| batch.delivery_state != ARCHIVED) {
            for offset in batch.first.0..=batch.last.0 {
                self.fates.entry(offset).or_default().was_archiving = batch.delivery_state == ARCHIVING;
            }
        }
    }

    pub fn on_fetch_lost(&mut self, exchange: Exchange) {
        self.lost_fetches.push(exchange);
    }

    pub fn on_verdict(&mut self, offset: i64, verdict: Verdict) {
        self.fates.entry(offset).or_default().verdicts.push(verdict);
    }

    /// An accept or a reject is confirmed.
    pub fn on_confirmed(&mut self, offset: i64, exchange: Exchange) {
        let leader_epoch = self.load_of(exchange).leader_epoch;
        self.fates.entry(offset).or_default().confirmation.get_or_insert(Exchange { leader_epoch, ..exchange });
    }

    pub fn on_released(&mut self, offset: i64, count: i16, exchange: Exchange) {
        self.fates.entry(offset).or_default().releases.push(Delivery { count, exchange });
    }

    /// Returns the excuse that the delivery needs, if any.
    pub fn on_delivered(&mut self, offset: i64, count: i16, exchange: Exchange) -> Checked<Option<Excuse>> {
        let load = self.load_of(exchange);
        let fate = self.fates.entry(offset).or_default();
        let confirmation =
            fate.confirmation.filter(|confirmed| exchange.sent > confirmed.ended || exchange.sent == confirmed.sent);
        let is_deposed = confirmation.is_some_and(|confirmed| {
            exchange.node != confirmed.node && exchange.leader_epoch.min(load.leader_epoch) < confirmed.leader_epoch
        });
        // An acquisition is not stored, so only a load can take a delivery count back.
        let repeats_count = fate.deliveries.iter().any(|earlier| {
            let has_same_load =
                earlier.exchange.node == exchange.node && load.at < earlier.exchange.sent.min(exchange.sent);
            has_same_load && earlier.count == count
        });
        fate.deliveries.push(Delivery { count, exchange });
        if fate.releases.iter().any(|release| release.exchange.ended < exchange.sent && release.count >= count) {
            Err(self.violation(offset, "is delivered again after its release, without a higher count"))
        } else if confirmation.is_some() && (self.rules.is_exact || !is_deposed) {
            Err(self.violation(offset, "is delivered again after its confirmation"))
        } else if !(1..=self.rules.delivery_limit).contains(&count) {
            Err(self.violation(offset, &format!("has the delivery count {count}")))
        } else if repeats_count && self.is_watched {
            Err(self.violation(offset, "is delivered twice with one delivery count"))
        } else {
            Ok(is_deposed.then_some(Excuse::DEPOSED_SHARE_LEADER).or(repeats_count.then_some(Excuse::UNSEEN_LOAD)))
        }
    }

    fn load_of(&self, exchange: Exchange) -> Load {
        let unseen = Load { leader_epoch: exchange.leader_epoch, ..Load::default() };
        self.loads.get(&exchange.node).copied().unwrap_or(unseen)
    }

    pub fn has_verdict(&self, offset: i64, verdict: Verdict) -> bool {
        self.fates.get(&offset).is_some_and(|fate| fate.verdicts.contains(&verdict))
    }

    /// The write of an unconfirmed reject may be stored after the accept that has replaced it. That accept stands.
    /// So does a gap that a consumer names for a further delivery, which is stored as `ARCHIVED`.
    pub fn was_archiving(&self, offset: i64) -> bool {
        let is_replaced =
            |fate: &Fate| fate.confirmation.is_some() && fate.verdicts.ends_with(&[Verdict::Reject, Verdict::Accept]);
        let is_gap = |fate: &Fate| fate.verdicts.len() > 1 && fate.verdicts.ends_with(&[Verdict::Gap]);
        self.fates.get(&offset).is_some_and(|fate| fate.was_archiving && !is_replaced(fate) && !is_gap(fate))
    }

    /// Returns whether a consumer has seen the last delivery that the limit allows.
    pub fn has_reached_limit(&self, offset: i64) -> bool {
        self.deliveries(offset).any(|delivery| delivery.count == self.rules.delivery_limit)
    }

    /// Returns whether the record may have reached its delivery limit. Each lost fetch counts as a delivery, unless it
    /// was sent after the start offset had passed the record.
    pub fn may_have_reached_limit(&self, offset: i64, produced: Tick) -> bool {
        let passed = self.starts.range(offset + 1..).map(|(_, at)| *at).min().unwrap_or(Tick(u64::MAX));
        let lost_since = |tick| self.lost_fetches.iter().filter(|lost| lost.ended > tick && lost.sent < passed).count();
        let counts =
            self.deliveries(offset).map(|delivery| delivery.count as usize + lost_since(delivery.exchange.sent));
        counts.chain([lost_since(produced)]).any(|count| count >= self.rules.delivery_limit as usize)
    }

    fn deliveries(&self, offset: i64) -> impl Iterator<Item = &Delivery> {
        self.fates.get(&offset).into_iter().flat_map(|fate| &fate.deliveries)
    }

    pub fn violation(&self, offset: i64, what: &str) -> Violation {
        Violation(format!("offset {offset} of {} {what}\n  {:?}\n  {:?}", self.id, self.rules, self.fates.get(&offset)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::share::scenario::ShareScenario;
    use base::Offset;
    use link::ShareStateBatch;

    #[test]
    fn an_unconfirmed_reject_may_be_taken_back() {
        const AVAILABLE: i8 = 0;
        let needs_letter = |stored: [i8; 2]| {
            let rules = ShareScenario::exact().groups[0];
            let mut queue = Queue::new(QueueId { group: rules.name, partition: 0 }, rules);
            for delivery_state in stored {
                let batch = ShareStateBatch { first: Offset(0), last: Offset(0), delivery_state, delivery_count: 1 };
                queue.on_stored(&ShareState { state_epoch: 0, start: None, batches: vec![batch] }, Tick(0));
            }
            queue.was_archiving(0)
        };
        assert!(needs_letter([ARCHIVING, ARCHIVED]));
        assert!(!needs_letter([ARCHIVING, AVAILABLE]));
    }

    #[test]
    fn a_confirmation_binds_the_fetches_after_it() {
        let at = |tick| Exchange { node: NodeId(1), leader_epoch: 0, sent: Tick(tick), ended: Tick(tick + 1) };
        let rules = ShareScenario::exact().groups[0];
        let mut queue = Queue::new(QueueId { group: rules.name, partition: 0 }, rules);
        let [accepted, released] = [0, 1];
        queue.on_confirmed(accepted, at(10));
        queue.on_released(released, 1, at(10));
        let mut allows = |offset, count, tick| queue.on_delivered(offset, count, at(tick)).is_ok();
        assert!(allows(accepted, 2, 5) && !allows(accepted, 2, 20));
        assert!(allows(released, 1, 5) && !allows(released, 1, 20));
        assert!(allows(released, 2, 20) && !allows(released, rules.delivery_limit + 1, 20));
    }
}
