//! Counts the payload that the senders of a stack hold. Clients and other brokers each have a budget for it.

use crate::connection::Connection;

#[derive(Debug, Default)]
pub(crate) struct Unacknowledged {
    by_clients: u64,
    by_brokers: u64,
    /// Bytes that the port still refers to. They count for the clients.
    held_by_port: u64,
}

impl Unacknowledged {
    /// Changes a connection, and counts the bytes that it takes or frees by that.
    #[inline]
    pub(crate) fn change<T>(&mut self, connection: &mut Connection, change: impl FnOnce(&mut Connection) -> T) -> T {
        let before = connection.held();
        let result = change(connection);
        let sum = if connection.is_to_broker() { &mut self.by_brokers } else { &mut self.by_clients };
        *sum = *sum + connection.held() - before;
        result
    }

    /// The peer of this connection has turned out to be a broker.
    pub(crate) fn move_to_brokers(&mut self, connection: &Connection) {
        self.by_clients -= connection.held();
        self.by_brokers += connection.held();
    }

    pub(crate) fn set_held_by_port(&mut self, bytes: u64) {
        self.held_by_port = bytes;
    }

    /// What counts towards the budget of this connection.
    #[inline]
    pub(crate) fn beside(&self, connection: &Connection) -> u64 {
        if connection.is_to_broker() { self.by_brokers } else { self.by_clients + self.held_by_port }
    }

    pub(crate) fn total(&self) -> u64 {
        self.by_clients + self.by_brokers + self.held_by_port
    }
}
