//! Counts the payload that the senders of a stack hold. Once a broker fetches, half of its budget is kept for brokers.

use crate::connection::Connection;

#[derive(Debug, Default)]
pub(crate) struct Unacknowledged {
    by_clients: u64,
    by_brokers: u64,
    /// Bytes that the port still refers to.
    held_by_port: u64,
    has_followers: bool,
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
        self.has_followers = true;
        self.by_clients -= connection.held();
        self.by_brokers += connection.held();
    }

    pub(crate) fn set_held_by_port(&mut self, bytes: u64) {
        self.held_by_port = bytes;
    }

    /// The bytes of the budget that this connection may still take.
    #[inline]
    pub(crate) fn room_for(&self, connection: &Connection, budget: u64) -> u64 {
        let free = budget.saturating_sub(self.total());
        let kept = if self.has_followers { (budget / 2).saturating_sub(self.by_brokers) } else { 0 };
        if connection.is_to_broker() { free.max(kept) } else { free.saturating_sub(kept) }
    }

    pub(crate) fn total(&self) -> u64 {
        self.by_clients + self.by_brokers + self.held_by_port
    }
}
