//! The network of one core: the table of all its streams, and the host's part, which brings their sockets.

use crate::host::Host;
use crate::stream_table::{MovingStream, StreamTable};
use crate::{StreamEvent, StreamId, Streams};
use arena::Arena;
use base::{ListenerId, Monotonic, Now};
use std::io;
use std::net::SocketAddr;
use std::path::Path;

/// Clients that one poll accepts.
const ACCEPTS_PER_POLL: usize = 16;

pub struct Net<H: Host> {
    table: StreamTable<H::Socket>,
    host: H,
}

impl<H: Host> Net<H> {
    /// `arena` is the core's memory for received bytes.
    pub(crate) fn with_host(host: H, arena: Arena, now: Now) -> Net<H> {
        Net { table: StreamTable::new(arena, now.monotonic), host }
    }

    /// For calls that only one kind of host has. They report ready sockets to the table.
    pub(crate) fn host_and_table(&mut self) -> (&mut H, &mut StreamTable<<Self as Streams>::Socket>) {
        (&mut self.host, &mut self.table)
    }

    /// Lets the host report when the new stream is ready. Drops the stream if that fails.
    fn register(&mut self, stream: StreamId) -> io::Result<StreamId> {
        let socket = self.table.socket(stream).expect("it was just opened");
        self.host.register(stream, socket).inspect_err(|_| drop(self.table.detach(stream)))?;
        Ok(stream)
    }

    fn accept(&mut self, now: Now, budget: usize, events: &mut Vec<StreamEvent>) -> usize {
        let mut done = 0;
        while done < budget.min(ACCEPTS_PER_POLL)
            && let Some((listener, accepted)) = self.host.accept(now)
        {
            done += 1;
            let opened = accepted.and_then(|(socket, peer)| {
                let stream = self.table.open(socket);
                Ok(StreamEvent::Opened { stream: self.register(stream)?, listener, peer })
            });
            events.push(opened.unwrap_or_else(|error| StreamEvent::AcceptFailed { listener, error }));
        }
        done
    }
}

impl<H: Host> Streams for Net<H> {
    type Socket = H::Socket;
    type Detached = MovingStream<H::MovingSocket>;

    fn table(&self) -> &StreamTable<Self::Socket> {
        &self.table
    }

    fn table_mut(&mut self) -> &mut StreamTable<Self::Socket> {
        &mut self.table
    }

    fn listen(&mut self, listener: ListenerId, address: SocketAddr) -> io::Result<SocketAddr> {
        self.host.listen(listener, address)
    }

    fn listen_local(&mut self, listener: ListenerId, path: &Path) -> io::Result<()> {
        self.host.listen_local(listener, path)
    }

    fn set_listener_paused(&mut self, listener: ListenerId, paused: bool) {
        self.host.set_listener_paused(listener, paused);
    }

    fn look(&mut self) -> bool {
        self.host.look(|stream, readiness| self.table.on_ready(stream, readiness)) || self.table.has_work()
    }

    fn poll(&mut self, now: Now, budget: usize, events: &mut Vec<StreamEvent>) -> usize {
        let knows_all = self.host.poll(|stream, readiness| self.table.on_ready(stream, readiness));
        let done = self.table.poll(now, budget, knows_all, events);
        // Accept last: nothing may be read from a new client before it is admitted.
        done + self.accept(now, budget - done, events)
    }

    fn flush(&mut self, now: Now) {
        self.table.flush(now);
    }

    fn detach(&mut self, stream: StreamId) -> Option<Self::Detached> {
        if !self.is_movable(stream) {
            return None;
        }
        Some(self.table.detach(stream)?.map_socket(|socket| self.host.detach(stream, socket)))
    }

    fn attach(&mut self, detached: Self::Detached) -> Option<StreamId> {
        let stream = self.table.attach(detached.map_socket(|socket| self.host.attach(socket)));
        self.register(stream).ok()
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        let streams = self.table.next_deadline();
        self.host.next_deadline().map_or(streams, |host| Some(streams.map_or(host, |streams| streams.min(host))))
    }
}
