//! The loop of the minimal broker. A turn has one read for each ready socket, one write to the file, and the responses.

use super::connection::Connection;
use super::log_file::LogFile;
use super::topic::Topic;
use base::SortedMap;
use harness::Result;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use std::io::{self, IoSlice};
use std::net::TcpListener;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;

const EVENTS_A_TURN: usize = 64;

pub(super) struct Server {
    epoll: OwnedFd,
    listener: TcpListener,
    lifeline: UnixStream,
    connections: SortedMap<RawFd, Connection>,
    topic: Topic,
    log: LogFile,
}

impl Server {
    pub fn new(listener: TcpListener, lifeline: UnixStream, topic: Topic, log: LogFile) -> io::Result<Server> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        watch(&epoll, &listener)?;
        watch(&epoll, &lifeline)?;
        Ok(Server { epoll, listener, lifeline, connections: SortedMap::new(), topic, log })
    }

    /// Serves until the lifeline closes. A bad request ends the broker, because the measurement would be wrong.
    pub fn run(mut self) -> Result<()> {
        let mut events = Vec::with_capacity(EVENTS_A_TURN);
        loop {
            rustix::io::retry_on_intr(|| epoll::wait(&self.epoll, spare_capacity(&mut events), None))?;
            for descriptor in events.drain(..).map(|event| event.data.u64() as RawFd) {
                if descriptor == self.lifeline.as_raw_fd() {
                    return Ok(());
                }
                self.on_readable(descriptor)?;
            }
            let produced = self.connections.values().filter_map(Connection::produced);
            self.log.append(&mut produced.map(IoSlice::new).collect::<Vec<_>>())?;
            for connection in self.connections.values_mut() {
                connection.answer(&self.topic)?;
            }
        }
    }

    fn on_readable(&mut self, descriptor: RawFd) -> Result<()> {
        if let Some(connection) = self.connections.get_mut(&descriptor) {
            if !connection.receive(&mut self.topic)? {
                self.connections.remove(&descriptor);
            }
            return Ok(());
        }
        if descriptor == self.listener.as_raw_fd() {
            let (stream, _) = self.listener.accept()?;
            stream.set_nodelay(true)?;
            watch(&self.epoll, &stream)?;
            self.connections.insert(stream.as_raw_fd(), Connection::new(stream));
        }
        Ok(())
    }
}

fn watch(epoll: &OwnedFd, socket: impl AsFd) -> io::Result<()> {
    let data = EventData::new_u64(socket.as_fd().as_raw_fd() as u64);
    Ok(epoll::add(epoll, socket, data, EventFlags::IN)?)
}
