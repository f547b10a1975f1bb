//! The features that a seed can have, and the proof that one was at work.

use base::SortedSet;
use clap::ValueEnum;
use workloads::Situations;

pub type FeatureSet = SortedSet<Feature>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Feature {
    Records,
    Compaction,
    TransactionsV1,
    TransactionsV2,
    ClassicGroups,
    ConsumerGroups,
    StreamsGroups,
    ShareGroups,
    Tiering,
    VoterChanges,
    Damage,
    LostDevices,
    OlderCopies,
    SeparateControllers,
    Logins,
    Acls,
    Quotas,
    FullNamespaces,
    ChangingAddresses,
    LateRequests,
    Ports,
    Drives,
    Maintenance,
    Librdkafka,
    FranzGo,
}

impl Feature {
    pub fn all() -> impl Iterator<Item = Feature> {
        Feature::value_variants().iter().copied()
    }

    /// Each pair once. No feature excludes another.
    pub fn pairs() -> impl Iterator<Item = [Feature; 2]> {
        Feature::all().flat_map(|one| Feature::all().filter(move |other| one < *other).map(move |other| [one, other]))
    }

    /// The feature whose draw decides on this one. `None` for a dialect, which each client draws for itself.
    pub fn drawn_as(self) -> Option<Feature> {
        match self {
            Feature::ClassicGroups | Feature::StreamsGroups => Some(Feature::ConsumerGroups),
            Feature::Librdkafka | Feature::FranzGo => None,
            _ => Some(self),
        }
    }

    /// A seed with this feature has that one, too.
    pub fn needs(self) -> Option<Feature> {
        match self {
            Feature::Damage | Feature::LostDevices | Feature::OlderCopies | Feature::Drives => Some(Feature::Records),
            Feature::Acls => Some(Feature::Logins),
            _ => None,
        }
    }

    pub fn is_workload(self) -> bool {
        (Feature::Records..=Feature::Tiering).contains(&self)
    }

    pub fn was_active(self, situations: &Situations) -> bool {
        self.evidence().iter().any(|name| situations.get(name) > 0)
    }

    /// Each of these situations shows that the nodes have done work for the feature.
    fn evidence(self) -> &'static [&'static str] {
        match self {
            Feature::Records => &["batches acknowledged with acks=all"],
            Feature::Compaction => &["records removed by the cleaner", "records removed in seeds with tombstones"],
            Feature::TransactionsV1 => &["commits with the old protocol"],
            Feature::TransactionsV2 => &["commits with the new protocol"],
            Feature::ClassicGroups => &["generations of a classic group with members"],
            Feature::ConsumerGroups => &["hand-overs in the group consumers"],
            Feature::StreamsGroups => &["hand-overs in the group streams"],
            Feature::ShareGroups => &["confirmed in ShareAcknowledge: Accept", "confirmed in ShareFetch: Accept"],
            Feature::Tiering => &["remote offsets read at the end"],
            Feature::VoterChanges => &["voters added", "voters removed", "active controllers removed"],
            Feature::Damage => &["bytes patched", "logs cut for a repair", "suspect replicas"],
            Feature::LostDevices => &["devices replaced"],
            Feature::OlderCopies => &["older copies of drives put back"],
            Feature::SeparateControllers => &["active controllers that are no brokers"],
            Feature::Logins => &["wrong passwords refused"],
            Feature::Acls => &["requests without a right refused"],
            Feature::Quotas => &["throttled responses"],
            Feature::FullNamespaces => &["full namespaces"],
            Feature::ChangingAddresses => &["starts at another address"],
            Feature::LateRequests => &[
                "requests that arrived after their client had given up",
                "requests that arrived after their node had given up",
            ],
            Feature::Ports => &["frames between the ports of brokers"],
            Feature::Drives => &["replicas moved to another drive"],
            Feature::Maintenance => &["restarts in maintenance"],
            Feature::Librdkafka => &["requests in the older version of librdkafka"],
            Feature::FranzGo => &[
                "connections of FranzGo: Produce",
                "connections of FranzGo: Fetch",
                "connections of FranzGo: Rebalance",
            ],
        }
    }
}
