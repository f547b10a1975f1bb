//! Finds the brokers on which a partition would obey stricter settings than on one of its running replicas.
//!
//! Such a broker must neither gain the partition nor become its leader, because followers delete what their leader has
//! deleted.

use crate::model::{BrokerFacts, Inventory, Move, PartitionFacts};
use crate::rules::{Hazard, RecordRules, expiry_setting};
use base::{SortedMap, SortedSet};
use wire::KafkaString;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicRisk {
    pub topic: KafkaString,
    /// The broker that would gain a replica or a leadership.
    pub node: i32,
    pub hazard: Hazard,
}

/// By the position of the target. Safe targets have no entry.
type HazardsByTarget = SortedMap<usize, Vec<Hazard>>;

pub(super) struct Risks<'a> {
    brokers: &'a [BrokerFacts],
    partitions: &'a [PartitionFacts],
    /// One for each source and each set of a topic's own settings.
    comparisons: Vec<HazardsByTarget>,
    /// For each partition, the positions of its comparisons that have found a hazard.
    of_partitions: Vec<Vec<usize>>,
}

impl<'a> Risks<'a> {
    /// `brokers` are sorted by id.
    pub fn assess(brokers: &'a [BrokerFacts], inventory: &'a Inventory) -> Risks<'a> {
        let partitions = &inventory.partitions;
        let mut risks = Risks { brokers, partitions, comparisons: Vec::new(), of_partitions: Vec::new() };
        let sets_nothing = RecordRules::default();
        let mut known = SortedMap::new();
        for PartitionFacts { name, state, .. } in partitions {
            let own = inventory.topic_rules.get(&name.topic).unwrap_or(&sets_nothing);
            let expiry = expiry_setting(&name.topic);
            let mut found = Vec::new();
            for id in &state.replicas {
                let source = &brokers[risks.position(*id)];
                // A broker that is down tells no settings, so the surviving replicas stand for it.
                if source.defaults.is_none() && state.leader != Some(*id) {
                    continue;
                }
                let at = *known.entry((*id, own, expiry)).or_insert_with(|| risks.compare(own, expiry, source));
                found.extend((!risks.comparisons[at].is_empty()).then_some(at));
            }
            risks.of_partitions.push(found);
        }
        risks
    }

    fn position(&self, id: i32) -> usize {
        self.brokers.binary_search_by_key(&id, |broker| broker.id).expect("the list has every broker")
    }

    /// Returns the position of the new comparison.
    fn compare(&mut self, own: &RecordRules, expiry: Option<&'static str>, source: &BrokerFacts) -> usize {
        let hazards = self.brokers.iter().map(|target| match (&source.defaults, &target.defaults) {
            (Some(source), Some(target)) if source == target => Vec::new(),
            (Some(source), Some(target)) => own.hazards(expiry, source, target),
            _ => vec![Hazard::Unknown],
        });
        self.comparisons.push(hazards.enumerate().filter(|(_, found)| !found.is_empty()).collect());
        self.comparisons.len() - 1
    }

    /// The settings of the present leader are in force already.
    fn hazards(&self, partition: usize, broker: usize) -> impl Iterator<Item = &Hazard> {
        let leads = self.partitions[partition].state.leader == Some(self.brokers[broker].id);
        let comparisons = self.of_partitions[partition].iter().filter(move |_| !leads);
        comparisons.filter_map(move |at| self.comparisons[*at].get(&broker)).flatten()
    }

    pub fn is_risky(&self, partition: usize, broker: usize) -> bool {
        self.hazards(partition, broker).next().is_some()
    }

    pub fn of_moves(&self, moves: &[Move]) -> SortedSet<TopicRisk> {
        let mut found = SortedSet::new();
        let mut moves = moves.iter().peekable();
        for (partition, facts) in self.partitions.iter().enumerate() {
            let Some(planned) = moves.next_if(|planned| planned.name == facts.name) else { continue };
            let leader = planned.to.iter().copied().find(|id| facts.state.is_in_sync_or_new(*id));
            for node in planned.added().chain(leader) {
                let risk =
                    |hazard: &Hazard| TopicRisk { topic: facts.name.topic.clone(), node, hazard: hazard.clone() };
                found.extend(self.hazards(partition, self.position(node)).map(risk));
            }
        }
        debug_assert!(moves.next().is_none(), "the moves have the order of the partitions");
        found
    }
}
