//! Which brokers are there, and which have stayed away.

use balancer::BrokerRole;
use base::{BrokerEpoch, Monotonic, NodeId, SortedMap, SortedSet};
use controller::IndexedImage;
use image::Resource;
use settings::BalanceSettings;

/// A new controller counts each absence from zero, so it never acts too early.
#[derive(Default)]
pub(super) struct Roster {
    /// `Kept` is a broker that may be restarting or is in maintenance, and `Emptied` one that has stayed away.
    roles: SortedMap<i32, BrokerRole>,
    /// Since when each run of a broker is away. An unregistered broker has no epoch.
    away: SortedMap<(i32, Option<BrokerEpoch>), Monotonic>,
}

impl Roster {
    /// Returns true if a role has changed.
    pub fn update(&mut self, state: &IndexedImage, settings: &BalanceSettings, now: Monotonic) -> bool {
        let image = state.image();
        let before = std::mem::take(self);
        for id in image.cluster.brokers.keys().map(|id| id.0).chain(settings.balanced_brokers.iter().copied()) {
            let broker = image.cluster.broker(NodeId(id));
            let stored = image.overrides(&Resource::broker(NodeId(id))).and_then(|it| it.get("cordoned.log.dirs"));
            let is_cordoned =
                stored.is_some_and(|it| it == "*") || broker.is_some_and(|it| !it.has_uncordoned_directory());
            let run = (id, broker.map(|broker| broker.epoch));
            let since = before.away.get(&run).copied().unwrap_or(now);
            let is_away = !image.cluster.is_active(NodeId(id));
            // A planned absence does not count. An unregistered broker will not return from it.
            let is_in_maintenance = broker.is_some() && state.nodes_in_maintenance().contains(&NodeId(id));
            let is_missed = is_away && !is_in_maintenance;
            self.away.extend(is_missed.then_some((run, since)));
            let role = match is_missed {
                true if now >= since + settings.absence => BrokerRole::Emptied,
                _ if is_cordoned => BrokerRole::Cordoned,
                _ if is_away || is_in_maintenance => BrokerRole::Kept,
                _ => BrokerRole::Open,
            };
            self.roles.insert(id, role);
        }
        self.roles != before.roles
    }

    pub fn roles(&self) -> &SortedMap<i32, BrokerRole> {
        &self.roles
    }

    pub fn with_role(&self, role: BrokerRole) -> SortedSet<i32> {
        self.roles.iter().filter(|(_, other)| **other == role).map(|(id, _)| *id).collect()
    }
}
