//! The quotas of a cluster, and which of them applies to a client.

use crate::shared_map::SharedMap;
use base::SortedMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::net::IpAddr;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum QuotaKind {
    /// Bytes of Produce requests.
    Produce,
    /// Bytes of Fetch responses.
    Fetch,
    /// Hundredths of a second that a thread works.
    Request,
    /// Partitions that are created or deleted.
    ControllerMutation,
}

/// By `QuotaKind`.
const NAMES: [&str; 4] = ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
const CONNECTION_RATE: &str = "connection_creation_rate";

type Rates = [Option<f64>; NAMES.len()];

/// Clients with the same key share a quota. It consists of hashes, so a long client id takes no memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaKey {
    /// `None` for connections.
    kind: Option<u8>,
    user: u64,
    client: u64,
}

impl QuotaKey {
    pub(crate) fn is_of(self, kind: QuotaKind) -> bool {
        self.kind == Some(kind as u8)
    }

    pub(crate) fn of_all_users(self) -> QuotaKey {
        QuotaKey { user: 0, client: 0, ..self }
    }
}

/// The quota that applies to a client.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Quota {
    pub key: QuotaKey,
    pub per_second: f64,
    /// The hash of the client's user, also if the quota is not one of a user.
    user: u64,
}

impl Quota {
    /// A key for all clients of the user that have this rate.
    pub(crate) fn key_of_all_clients(self) -> QuotaKey {
        QuotaKey { user: self.user, client: self.per_second.to_bits(), ..self.key }
    }
}

/// A clone is cheap, and does not see later changes.
#[derive(Clone, Debug, Default)]
pub struct Quotas(Arc<Entities>);

#[derive(Clone, Debug, Default)]
struct Entities {
    users: SharedMap<Arc<str>, Arc<UserRates>>,
    default_user: Arc<UserRates>,
    /// Entities that name only a client id.
    without_user: Arc<UserRates>,
    /// `None` is the default.
    addresses: Arc<SortedMap<Option<IpAddr>, f64>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct UserRates {
    clients: SortedMap<Arc<str>, Rates>,
    default_client: Rates,
    /// For all clients of the user together.
    whole: Rates,
}

impl UserRates {
    fn is_empty(&self) -> bool {
        *self == UserRates::default()
    }
}

impl PartialEq for Quotas {
    fn eq(&self, other: &Quotas) -> bool {
        let Entities { users, default_user, without_user, addresses } = &*other.0;
        self.0.users.len() == users.len()
            && self.0.users.iter().all(|(name, rates)| users.get(name) == Some(rates))
            && self.0.default_user == *default_user
            && self.0.without_user == *without_user
            && self.0.addresses == *addresses
    }
}

impl Quotas {
    /// Replaces all quotas of an entity, which `link::SecurityChange::Quotas` describes. Ignores unknown types of
    /// entities and quotas, and host names.
    pub fn apply(&mut self, entity: &[(String, Option<String>)], values: &[(String, f64)]) {
        let part = |kind: &str| entity.iter().find(|(own, _)| own == kind).map(|(_, name)| name.as_deref());
        let value = |name: &str| values.iter().find(|(own, rate)| own == name && *rate >= 0.0).map(|(_, rate)| *rate);
        if let Some(address) = part("ip") {
            return self.set_connection_rate(address, value(CONNECTION_RATE));
        }
        let user = part("user");
        let client = part("client-id");
        if entity.is_empty() || user.iter().chain(&client).count() != entity.len() {
            return;
        }
        let entities = Arc::make_mut(&mut self.0);
        let of_user = Arc::make_mut(match user {
            Some(Some(name)) => entities.users.get_or_default(name.into()),
            Some(None) => &mut entities.default_user,
            None => &mut entities.without_user,
        });
        let rates = NAMES.map(value);
        match client {
            Some(Some(id)) if rates == Rates::default() => _ = of_user.clients.remove(id),
            Some(Some(id)) => _ = of_user.clients.insert(id.into(), rates),
            Some(None) => of_user.default_client = rates,
            None => of_user.whole = rates,
        }
        if let Some(name) = user.flatten().filter(|_| of_user.is_empty()) {
            entities.users.remove(name);
        }
    }

    fn set_connection_rate(&mut self, address: Option<&str>, rate: Option<f64>) {
        let parse = |text: &str| text.trim_matches(['[', ']']).parse().map(|address: IpAddr| address.to_canonical());
        let Ok(address) = address.map(parse).transpose() else {
            return tracing::warn!(host = address, "ignored a quota on connections: name an IP address, not a host");
        };
        let addresses = Arc::make_mut(&mut Arc::make_mut(&mut self.0).addresses);
        match rate {
            Some(rate) => addresses.insert(address, rate),
            None => addresses.remove(&address),
        };
    }

    /// Whether some user or client id has a quota.
    pub fn limits_clients(&self) -> bool {
        !(self.0.users.is_empty() && self.0.default_user.is_empty() && self.0.without_user.is_empty())
    }

    /// Whether one is an unchanged clone of the other.
    pub fn is_same(&self, other: &Quotas) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// `user` is the name of a principal, without its type. The user's own entries come first, then those of the default
    /// user, then those without a user. Within each, the client id comes first, then the default client id, then the
    /// entry without one. As in Kafka, an empty client id matches only the last.
    pub fn find(&self, kind: QuotaKind, user: &str, client_id: &str) -> Option<Quota> {
        let at = kind as usize;
        let among = |rates: &UserRates, owner: Option<&str>| {
            let of_client = rates.clients.get(client_id).and_then(|rates| rates[at]).or(rates.default_client[at]);
            let of_client = of_client.filter(|_| !client_id.is_empty());
            let per_second = of_client.or(rates.whole[at])?;
            let key =
                QuotaKey { kind: Some(kind as u8), user: hash(owner), client: hash(of_client.map(|_| client_id)) };
            Some(Quota { key, per_second, user: hash(user) })
        };
        let own = self.0.users.get(user).and_then(|rates| among(rates, Some(user)));
        own.or_else(|| among(&self.0.default_user, Some(user))).or_else(|| among(&self.0.without_user, None))
    }

    /// The quota on new connections from an address.
    pub fn of_address(&self, address: IpAddr) -> Option<Quota> {
        let address = address.to_canonical();
        let per_second = *self.0.addresses.get(&Some(address)).or(self.0.addresses.get(&None))?;
        Some(Quota { key: QuotaKey { kind: None, user: 0, client: hash(address) }, per_second, user: 0 })
    }
}

/// The same on all cores.
fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
