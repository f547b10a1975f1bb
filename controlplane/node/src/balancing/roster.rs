//! Which brokers are there, and which have stayed away.

use balancer::BrokerRole;
use base::{BrokerEpoch, Monotonic, NodeId};
use image::{MetadataImage, Resource};
use settings::BalanceSettings;
use std::collections::{BTreeMap, BTreeSet};

/// A new controller counts each absence from zero, so it never acts too early.
#[derive(Default)]
pub(super) struct Roster {
    /// `Kept` is a broker that may be restarting, and `Emptied` one that has stayed away.
    roles: BTreeMap<i32, BrokerRole>,
    /// Since when each run of a broker is away. An unregistered broker has no epoch.
    away: BTreeMap<(i32, Option<BrokerEpoch>), Monotonic>,
}

impl Roster {
    /// Returns true if a role has changed.
    pub fn update(&mut self, image: &MetadataImage, settings: &BalanceSettings, now: Monotonic) -> bool {
        let before = std::mem::take(self);
        for id in image.cluster.brokers.keys().map(|id| id.0).chain(settings.balanced_brokers.iter().copied()) {
            let broker = image.cluster.broker(NodeId(id));
            let stored = image.overrides(&Resource::broker(NodeId(id))).and_then(|it| it.get("cordoned.log.dirs"));
            let is_cordoned =
                stored.is_some_and(|it| it == "*") || broker.is_some_and(|it| !it.has_uncordoned_directory());
            let run = (id, broker.map(|broker| broker.epoch));
            let since = before.away.get(&run).copied().unwrap_or(now);
            let is_away = !image.cluster.is_active(NodeId(id));
            self.away.extend(is_away.then_some((run, since)));
            let role = match is_away {
                true if now >= since + settings.absence => BrokerRole::Emptied,
                _ if is_cordoned => BrokerRole::Cordoned,
                true => BrokerRole::Kept,
                false => BrokerRole::Open,
            };
            self.roles.insert(id, role);
        }
        self.roles != before.roles
    }

    pub fn roles(&self) -> &BTreeMap<i32, BrokerRole> {
        &self.roles
    }

    pub fn with_role(&self, role: BrokerRole) -> BTreeSet<i32> {
        self.roles.iter().filter(|(_, other)| **other == role).map(|(id, _)| *id).collect()
    }
}
