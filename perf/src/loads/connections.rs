//! Many connections to one broker on one thread. Each has at most one request in flight.

use crate::client::{Connection, api_versions_request};
use bytes::BytesMut;
use harness::{NODE_PATIENCE, Result};
use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};
use rustix::io::retry_on_intr;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::time::Duration;
use wire::{Decoder, Message, Request, encode_request, read_response_header};

const CLIENT_ID: &str = "group-member";
const API_VERSIONS_VERSION: i16 = 3;
/// The most bytes of one read.
const READ_BYTES: usize = 64 << 10;
/// Each frame begins with its size, an int32.
const SIZE_BYTES: usize = 4;

struct Socket {
    stream: TcpStream,
    received: Vec<u8>,
    correlation: i32,
}

pub(super) struct Connections {
    epoll: OwnedFd,
    events: Vec<epoll::Event>,
    sockets: Vec<Socket>,
    out: BytesMut,
    read_buffer: Vec<u8>,
}

impl Connections {
    /// Returns when the broker has answered on every connection.
    pub fn open(broker: SocketAddr, count: usize) -> Result<Connections> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let mut sockets = Vec::new();
        for index in 0..count {
            let mut connection = Connection::open(broker, NODE_PATIENCE)?;
            connection.call(API_VERSIONS_VERSION, &api_versions_request())?;
            let stream = connection.into_stream();
            epoll::add(&epoll, &stream, epoll::EventData::new_u64(index as u64), epoll::EventFlags::IN)?;
            sockets.push(Socket { stream, received: Vec::new(), correlation: 0 });
        }
        let events = Vec::with_capacity(count);
        Ok(Connections { epoll, events, sockets, out: BytesMut::new(), read_buffer: vec![0; READ_BYTES] })
    }

    pub fn send<R: Request>(&mut self, index: usize, version: i16, request: &R) -> Result<()> {
        let socket = &mut self.sockets[index];
        socket.correlation = socket.correlation.wrapping_add(1);
        self.out.clear();
        encode_request(&mut self.out, version, socket.correlation, Some(CLIENT_ID), request)?;
        Ok(socket.stream.write_all(&self.out)?)
    }

    /// Waits at most `time_max` for bytes. Returns the connections that have a whole response.
    pub fn wait(&mut self, time_max: Duration) -> Result<Vec<usize>> {
        // `epoll_wait` rounds a timeout up to milliseconds, which would delay the requests of a fixed rate.
        let timeout = Timespec::try_from(time_max)?;
        if retry_on_intr(|| poll(&mut [PollFd::new(&self.epoll, PollFlags::IN)], Some(&timeout)))? == 0 {
            return Ok(Vec::new());
        }
        self.events.clear();
        epoll::wait(&self.epoll, spare_capacity(&mut self.events), Some(&Timespec::default()))?;
        let mut answered = Vec::new();
        for event in &self.events {
            let index = { event.data }.u64() as usize;
            let socket = &mut self.sockets[index];
            let count = socket.stream.read(&mut self.read_buffer)?;
            if count == 0 {
                return Err("the broker closed the connection of a member".into());
            }
            socket.received.extend_from_slice(&self.read_buffer[..count]);
            if let Some((size, frame)) = socket.received.split_first_chunk::<SIZE_BYTES>()
                && frame.len() >= u32::from_be_bytes(*size) as usize
            {
                answered.push(index);
            }
        }
        Ok(answered)
    }

    /// Takes the response of a connection that `wait` has returned.
    pub fn take<R: Request>(&mut self, index: usize, version: i16) -> Result<R::Response> {
        let socket = &mut self.sockets[index];
        let mut decoder = Decoder::new(&socket.received[SIZE_BYTES..]);
        if read_response_header(&mut decoder, R::API, version)? != socket.correlation {
            return Err("a member got the response to another request".into());
        }
        let response = R::Response::decode(&mut decoder, version)?;
        decoder.finish()?;
        socket.received.clear();
        Ok(response)
    }
}
