//! A client's connections, the addresses of its brokers, and the responses to its current requests.

use super::connection::Connection;
use super::splitting::Part;
use super::transport::{Address, CarrierOptions, Surroundings};
use crate::Checked;
use crate::dialect::{Dialect, Purpose};
use base::{Monotonic, NodeId, SortedMap};
use wire::{ApiKey, ResponseKind};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    broker: NodeId,
    purpose: Purpose,
}

#[derive(Debug)]
pub struct Connections {
    dialect: Dialect,
    options: CarrierOptions,
    advertised: SortedMap<NodeId, Address>,
    open: SortedMap<Key, Connection>,
    responses: Vec<Option<ResponseKind>>,
    /// The requests of closed connections that may still arrive, each with the latest time for that.
    strays: Vec<(ApiKey, Monotonic)>,
}

impl Connections {
    pub fn new(dialect: Dialect, options: CarrierOptions) -> Connections {
        Connections {
            dialect,
            options,
            advertised: SortedMap::new(),
            open: SortedMap::new(),
            responses: Vec::new(),
            strays: Vec::new(),
        }
    }

    pub fn find(&mut self, id: u64) -> Option<&mut Connection> {
        self.open.values_mut().find(|connection| connection.id() == id)
    }

    /// Returns the node that the request goes to. With `is_pinned`, that is never another node than the part names.
    /// A request that goes nowhere gets no response.
    pub fn send(&mut self, part: &Part, is_pinned: bool, around: &mut Surroundings<'_>) -> Option<NodeId> {
        tracing::trace!(?part, "a client sends");
        self.responses.push(None);
        let key = Key { broker: part.broker?, purpose: self.dialect.purpose_of(&part.request.body) };
        let now = around.time;
        if self.close_if(around, |_, connection| connection.is_idle_too_long(now)) {
            around.history.count("idle connections closed");
        }
        if !self.open.contains_key(&key) {
            if self.dialect.follows_coordinator(key.purpose)
                && self.close_if(around, |other, connection| other.purpose == key.purpose && !connection.is_waiting())
            {
                around.history.count("connections closed because the coordinator moved");
            }
            let address = self.advertised.get(&key.broker).or(self.options.bootstrap.get(&key.broker))?;
            around.history.count(&format!("connections of {:?}: {:?}", self.dialect, key.purpose));
            self.open.insert(key, Connection::open(address, self.dialect, &self.options, around));
        }
        let connection = self.open.get_mut(&key)?;
        let reached = around.transport.peer(connection.id()).unwrap_or(key.broker);
        if reached == key.broker || !is_pinned {
            connection.send(self.responses.len() - 1, part.request.clone(), around);
        }
        Some(reached)
    }

    /// Reads what has arrived, and sends what has waited.
    pub fn poll(&mut self, around: &mut Surroundings<'_>) -> Checked<()> {
        for connection in self.open.values_mut() {
            while let Some((place, response)) = connection.next_response(around)? {
                self.advertised.extend(addresses_in(&response).into_iter().filter(|_| !self.options.is_direct));
                self.responses[place] = Some(response);
            }
            connection.flush(around);
        }
        self.close_if(around, |_, connection| connection.is_closed());
        Ok(())
    }

    fn waiting(&self) -> impl Iterator<Item = &Connection> {
        self.open.values().filter(|connection| connection.is_waiting())
    }

    /// When the timeout of the open requests begins, if there are any. A throttle puts it off.
    pub fn waits_since(&self, sent_at: Monotonic) -> Option<Monotonic> {
        self.waiting().map(|connection| connection.muted_until().max(sent_at)).max()
    }

    pub fn next_unmuting(&self, now: Monotonic) -> Option<Monotonic> {
        self.waiting().map(Connection::muted_until).filter(|until| *until > now).min()
    }

    /// Gives up the connections that still owe a response. Returns an entry for each request since the last call.
    pub fn take_responses(&mut self, around: &mut Surroundings<'_>) -> Vec<Option<ResponseKind>> {
        if self.close_if(around, |_, connection| connection.is_waiting()) {
            around.history.count("connections closed after a timeout");
        }
        let is_misled = |key: &Key| around.transport.peer(self.open[key].id()).is_some_and(|peer| peer != key.broker);
        for key in self.open.keys().copied().filter(is_misled).collect::<Vec<_>>() {
            around.history.count("connections that reached another broker");
            self.advertised.remove(&key.broker);
            self.close_if(around, |other, _| other == key);
        }
        tracing::trace!(responses = ?self.responses, "a client receives");
        std::mem::take(&mut self.responses)
    }

    pub fn take_strays(&mut self) -> Vec<(ApiKey, Monotonic)> {
        std::mem::take(&mut self.strays)
    }

    pub fn close_all(&mut self, around: &mut Surroundings<'_>) {
        self.close_if(around, |_, _| true);
    }

    /// Returns whether it has closed a connection.
    fn close_if(&mut self, around: &mut Surroundings<'_>, closes: impl Fn(Key, &Connection) -> bool) -> bool {
        let before = self.open.len();
        for (key, connection) in self.open.extract_if(.., |key, connection| closes(*key, connection)) {
            if connection.is_waiting() {
                // The broker may have moved. Unless a lookup names it again, the client starts from the bootstrap address.
                self.advertised.remove(&key.broker);
            }
            if let Some(lateness) = around.transport.lateness(connection.id()) {
                self.strays.extend(connection.unanswered().map(|api| (api, around.time + lateness)));
            }
            around.transport.close(connection.id());
        }
        self.open.len() < before
    }
}

fn addresses_in(response: &ResponseKind) -> Vec<(NodeId, Address)> {
    let entry = |id: i32, host: &str, port: i32| (NodeId(id), (host.to_owned(), port as u16));
    match response {
        ResponseKind::Metadata(response) => {
            response.brokers.iter().map(|one| entry(one.node_id, &one.host, one.port)).collect()
        }
        ResponseKind::FindCoordinator(one) if one.error_code == 0 => vec![entry(one.node_id, &one.host, one.port)],
        _ => Vec::new(),
    }
}
