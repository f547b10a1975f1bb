//! The client instances of a node. An instance ends with the connection of its last request, or after a silence.

use crate::client::TelemetryClient;
use crate::instance::Instance;
use crate::limits::{CONNECTION_INSTANCES_MAX, EXPIRY_MIN, INSTANCES_MAX, SILENT_INTERVALS_MAX};
use crate::values::SeriesUsage;
use base::{ConnectionId, Monotonic, SortedMap, SortedSet, Uuid};

struct Entry {
    instance: Instance,
    principal: String,
    connection: ConnectionId,
    expiry: Monotonic,
}

#[derive(Default)]
pub(crate) struct Instances {
    by_id: SortedMap<Uuid, Entry>,
    by_connection: SortedSet<(ConnectionId, Uuid)>,
    by_expiry: SortedSet<(Monotonic, Uuid)>,
    usage: SeriesUsage,
}

impl Instances {
    /// Adds an instance after a request of its client. Beyond a limit, it replaces another one.
    pub fn insert(&mut self, instance: Instance, client: &TelemetryClient<'_>, now: Monotonic) {
        let connection = client.connection;
        if let Some(replaced) = self.to_replace(connection) {
            self.remove(replaced);
        }
        let id = instance.id();
        let expiry = now + EXPIRY_MIN.max(instance.subscription().interval() * SILENT_INTERVALS_MAX);
        self.usage = self.usage.plus(instance.values().usage());
        self.by_connection.insert((connection, id));
        self.by_expiry.insert((expiry, id));
        self.by_id.insert(id, Entry { instance, principal: client.principal.to_owned(), connection, expiry });
        debug_assert!(self.usage.fits_node());
        debug_assert_eq!(self.by_id.len(), self.by_connection.len());
        debug_assert_eq!(self.by_id.len(), self.by_expiry.len());
    }

    pub fn remove(&mut self, id: Uuid) -> Option<Instance> {
        let entry = self.by_id.remove(&id)?;
        self.by_connection.remove(&(entry.connection, id));
        self.by_expiry.remove(&(entry.expiry, id));
        self.usage = self.usage.minus(entry.instance.values().usage());
        Some(entry.instance)
    }

    pub fn remove_connection(&mut self, connection: ConnectionId) {
        for id in self.of_connection(connection) {
            self.remove(id);
        }
    }

    pub fn remove_expired(&mut self, now: Monotonic) {
        while let Some(&(_, id)) = self.by_expiry.first().filter(|(expiry, _)| *expiry <= now) {
            self.remove(id);
        }
    }

    pub fn next_expiry(&self) -> Option<Monotonic> {
        self.by_expiry.first().map(|(expiry, _)| *expiry)
    }

    pub fn principal_of(&self, id: Uuid) -> Option<&str> {
        self.by_id.get(&id).map(|entry| entry.principal.as_str())
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Instance> {
        self.by_id.values().map(|entry| &entry.instance)
    }

    pub fn usage(&self) -> SeriesUsage {
        self.usage
    }

    fn to_replace(&self, connection: ConnectionId) -> Option<Uuid> {
        let own = self.of_connection(connection);
        if own.len() >= CONNECTION_INSTANCES_MAX {
            return own.into_iter().min_by_key(|id| self.by_id[id].expiry);
        }
        self.by_expiry.first().filter(|_| self.by_id.len() >= INSTANCES_MAX).map(|(_, id)| *id)
    }

    fn of_connection(&self, connection: ConnectionId) -> Vec<Uuid> {
        self.by_connection.range((connection, Uuid::ZERO)..=(connection, Uuid(u128::MAX))).map(|(_, id)| *id).collect()
    }
}
