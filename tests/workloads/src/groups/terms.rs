//! The words that members and checks share.

use base::SortedMap;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ModelGroup {
    /// All members use the consumer protocol.
    Consumers,
    /// The members move between the classic and the consumer protocol.
    Migrating,
    Streams,
}

impl ModelGroup {
    pub const ALL: [ModelGroup; 3] = [ModelGroup::Consumers, ModelGroup::Migrating, ModelGroup::Streams];

    pub fn id(self) -> &'static str {
        match self {
            ModelGroup::Consumers => "consumers",
            ModelGroup::Migrating => "migrating",
            ModelGroup::Streams => "streams",
        }
    }
}

/// A place in a group, in which one member runs after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Seat {
    pub group: ModelGroup,
    pub index: u16,
}

impl Seat {
    /// The process of a streams member. From the fourth seat on, members share a process with an earlier seat.
    pub fn process(self) -> u16 {
        self.index % 3
    }
}

impl fmt::Display for Seat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.group.id(), self.index)
    }
}

/// A partition, or the streams task that reads it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub topic: &'static str,
    pub index: i32,
}

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// The partitions of consumers are always active.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Active,
    Standby,
}

pub type Holdings = SortedMap<Partition, Role>;

pub fn holdings_of(topic: &'static str, indexes: &[i32], role: Role) -> impl Iterator<Item = (Partition, Role)> {
    indexes.iter().map(move |index| (Partition { topic, index: *index }, role))
}

/// The indexes of the partitions that have this role.
pub fn by_topic(holdings: &Holdings, role: Role) -> impl Iterator<Item = (&'static str, Vec<i32>)> {
    let mut topics: SortedMap<&str, Vec<i32>> = SortedMap::new();
    for (partition, _) in holdings.iter().filter(|(_, held_as)| **held_as == role) {
        topics.entry(partition.topic).or_default().push(partition.index);
    }
    topics.into_iter()
}
