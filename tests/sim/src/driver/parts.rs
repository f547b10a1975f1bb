//! Which part brings each feature into a seed.

use crate::feature::{Feature, FeatureSet};
use crate::multi_node::ClusterScenario;
use crate::part::{Part, Required};
use base::Random;

pub struct PartKind {
    /// Names its stream of random numbers.
    pub name: &'static str,
    /// It joins each seed that has one of these.
    pub features: &'static [Feature],
    pub join: fn(&mut ClusterScenario, Random) -> Box<dyn Part>,
    pub required: Required,
}

impl PartKind {
    pub fn is_among(&self, features: &FeatureSet) -> bool {
        self.features.iter().any(|feature| features.contains(feature))
    }
}

macro_rules! part {
    ($folder:ident::$module:ident: $($feature:ident),*) => {
        PartKind {
            name: stringify!($module),
            features: &[$(Feature::$feature),*],
            join: crate::$folder::$module::join,
            required: crate::$folder::$module::REQUIRED,
        }
    };
}

/// Only `Preset::LostMajority` has this part, because the disaster needs a special cluster. It acts before `PARTS`.
pub const LOST_MAJORITY: PartKind = part!(features::lost_majority:);

/// In each phase, the parts act in this order.
pub const PARTS: &[PartKind] = &[
    part!(conditions::logins: Logins),
    part!(conditions::acls: Acls),
    part!(conditions::quotas: Quotas),
    part!(conditions::full_namespaces: FullNamespaces),
    part!(conditions::addresses: ChangingAddresses),
    part!(conditions::late_requests: LateRequests),
    part!(conditions::ports: Ports),
    part!(features::records: Records),
    part!(features::compaction: Compaction),
    part!(features::transactions: TransactionsV1, TransactionsV2),
    part!(features::groups: ClassicGroups, ConsumerGroups, StreamsGroups),
    part!(features::share: ShareGroups),
    part!(features::voters: VoterChanges),
    part!(features::older_copies: OlderCopies),
    part!(features::damage: Damage, LostDevices),
    part!(features::drives: Drives),
    part!(features::tier: Tiering),
    part!(conditions::maintenance: Maintenance),
];
