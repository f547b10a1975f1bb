//! Chooses brokers for new replicas, as Kafka's StripedReplicaPlacer does: in turn over the racks, then over the
//! brokers of a rack, with a leader that is not fenced. The order starts at random, and is shuffled again once every
//! unfenced broker has led one partition. Random numbers are drawn in Kafka's order, so that tests can compare the
//! results.

use crate::error::ApiError;
use base::{NodeId, Random, SortedMap, Uuid};
use wire::{ErrorCode, KafkaString};

/// The random choices of an event. Tests repeat those that Kafka's controller made.
pub trait Choices {
    /// A number from 0 to `bound - 1`.
    fn below(&mut self, bound: usize) -> usize;
    fn topic_id(&mut self) -> Uuid;

    fn acl_id(&mut self) -> Uuid {
        self.topic_id()
    }
}

impl Choices for Random {
    fn below(&mut self, bound: usize) -> usize {
        Random::below(self, bound as u64) as usize
    }

    fn topic_id(&mut self) -> Uuid {
        Uuid::random(self)
    }
}

/// A broker that may get new replicas.
#[derive(Clone, Debug)]
pub struct UsableBroker {
    pub id: NodeId,
    pub rack: Option<KafkaString>,
    pub fenced: bool,
}

/// Either the fenced or the unfenced brokers of a rack. Each round returns every broker once, and begins one broker
/// later than the round before.
#[derive(Default)]
struct BrokerList {
    brokers: Vec<NodeId>,
    /// How many brokers this round has returned.
    index: usize,
    /// The position of this round's first broker.
    offset: usize,
    round: usize,
}

impl BrokerList {
    fn initialize(&mut self, choices: &mut dyn Choices) {
        if !self.brokers.is_empty() {
            self.brokers.sort_unstable();
            self.offset = choices.below(self.brokers.len());
        }
    }

    fn next(&mut self, round: usize) -> Option<NodeId> {
        let count = self.brokers.len();
        if count == 0 {
            return None;
        }
        if self.round != round {
            self.round = round;
            self.index = 0;
            self.offset = (self.offset + 1) % count;
        }
        if self.index >= count {
            return None;
        }
        let broker = self.brokers[(self.index + self.offset) % count];
        self.index += 1;
        Some(broker)
    }
}

#[derive(Default)]
struct Rack {
    fenced: BrokerList,
    unfenced: BrokerList,
}

struct Racks {
    racks: SortedMap<Option<KafkaString>, Rack>,
    names: Vec<Option<KafkaString>>,
    brokers: usize,
    unfenced: usize,
    round: usize,
    /// The position in `names` where the next partition begins.
    offset: usize,
}

fn shuffle<T>(items: &mut [T], choices: &mut dyn Choices) {
    for size in (2..=items.len()).rev() {
        items.swap(size - 1, choices.below(size));
    }
}

impl Racks {
    fn new(brokers: &[UsableBroker], choices: &mut dyn Choices) -> Racks {
        let mut racks: SortedMap<Option<KafkaString>, Rack> = SortedMap::new();
        for broker in brokers {
            let rack = racks.entry(broker.rack.clone()).or_default();
            let list = if broker.fenced { &mut rack.fenced } else { &mut rack.unfenced };
            list.brokers.push(broker.id);
        }
        for rack in racks.values_mut() {
            rack.fenced.initialize(choices);
            rack.unfenced.initialize(choices);
        }
        let names: Vec<Option<KafkaString>> = racks.keys().cloned().collect();
        let unfenced = brokers.iter().filter(|broker| !broker.fenced).count();
        let offset = if names.is_empty() { 0 } else { choices.below(names.len()) };
        Racks { racks, names, brokers: brokers.len(), unfenced, round: 0, offset }
    }

    fn rack(&mut self, at: usize) -> &mut Rack {
        self.racks.get_mut(&self.names[at]).expect("names lists the keys of racks")
    }

    /// Chooses the replicas of one partition. The caller has checked that there are enough brokers, one of them
    /// unfenced.
    fn place(&mut self, replicas: usize, choices: &mut dyn Choices) -> Vec<NodeId> {
        if self.round == self.unfenced && self.unfenced > 1 {
            shuffle(&mut self.names, choices);
            for rack in self.racks.values_mut() {
                shuffle(&mut rack.fenced.brokers, choices);
                shuffle(&mut rack.unfenced.brokers, choices);
            }
            self.round = 0;
        }
        let (round, racks) = (self.round, self.names.len());
        if self.offset == racks {
            self.offset = 0;
        }
        let mut chosen = Vec::with_capacity(replicas);
        let mut first = self.offset;
        let leader = loop {
            if let Some(broker) = self.rack(first).unfenced.next(round) {
                break broker;
            }
            first = (first + 1) % racks;
        };
        chosen.push(leader);
        // The leader's rack already has a replica, so it is skipped in the first turn.
        let (mut at, mut skip) = (self.offset, Some(first));
        while chosen.len() < replicas {
            if skip == Some(at) {
                skip = None;
            } else {
                let rack = self.rack(at);
                let broker = rack.unfenced.next(round).or_else(|| rack.fenced.next(round));
                chosen.extend(broker);
            }
            at = (at + 1) % racks;
        }
        self.round += 1;
        self.offset += 1;
        chosen
    }
}

/// The replicas of new partitions. The first replica of each partition is its leader.
pub fn place_replicas(
    brokers: &[UsableBroker],
    partitions: usize,
    replicas: usize,
    choices: &mut dyn Choices,
) -> Result<Vec<Vec<NodeId>>, ApiError> {
    let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    let mut racks = Racks::new(brokers, choices);
    if replicas == 0 {
        return refuse("Invalid replication factor 0: the replication factor must be positive.".to_owned());
    }
    if racks.unfenced == 0 {
        return refuse("All brokers are currently fenced, or have all their log directories cordoned.".to_owned());
    }
    if replicas > racks.brokers {
        return refuse(format!(
            "The target replication factor of {replicas} cannot be reached because only {} broker(s) are registered or \
             some brokers have all their log directories cordoned.",
            racks.brokers
        ));
    }
    Ok((0..partitions).map(|_| racks.place(replicas, choices)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker(id: i32, rack: &str, fenced: bool) -> UsableBroker {
        UsableBroker { id: NodeId(id), rack: (!rack.is_empty()).then(|| rack.into()), fenced }
    }

    #[test]
    fn replicas_are_distinct_spread_over_racks_and_led_by_unfenced_brokers() {
        let mut random = Random::from_seed(9);
        let brokers: Vec<UsableBroker> =
            (0..9).map(|id| broker(id, ["a", "b", "c"][id as usize % 3], id == 4)).collect();
        let mut leads = [0; 9];
        for placed in place_replicas(&brokers, 900, 3, &mut random).unwrap() {
            let racks: base::SortedSet<i32> = placed.iter().map(|node| node.0 % 3).collect();
            assert_eq!((placed.len(), racks.len()), (3, 3), "{placed:?}");
            leads[placed[0].0 as usize] += 1;
        }
        assert_eq!(leads[4], 0);
        assert!(leads.iter().enumerate().all(|(id, count)| id == 4 || (70..=180).contains(count)), "{leads:?}");
    }

    #[test]
    fn replicas_differ_if_there_are_fewer_racks() {
        let mut random = Random::from_seed(2);
        let brokers: Vec<UsableBroker> = (0..5).map(|id| broker(id, if id < 4 { "a" } else { "b" }, id == 0)).collect();
        for mut placed in place_replicas(&brokers, 200, 5, &mut random).unwrap() {
            assert_ne!(placed[0], NodeId(0));
            placed.sort_unstable();
            assert_eq!(placed, (0..5).map(NodeId).collect::<Vec<_>>());
        }
    }

    #[test]
    fn the_error_says_why_replicas_cannot_be_placed() {
        let mut random = Random::from_seed(2);
        let mut message = |brokers: &[UsableBroker], replicas| {
            place_replicas(brokers, 1, replicas, &mut random).unwrap_err().message.unwrap()
        };
        assert!(message(&[broker(1, "", true)], 1).starts_with("All brokers are currently fenced"));
        assert!(message(&[], 1).starts_with("All brokers are currently fenced"));
        assert!(message(&[broker(1, "", false)], 2).contains("only 1 broker(s) are registered"));
    }
}
