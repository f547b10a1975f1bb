//! Requests whose bodies are too large for one message. The data plane announces them and keeps the bodies. The control
//! plane asks for the bodies in the order of the announcements, as far as it has memory for them. Small requests can
//! overtake them.

use base::SortedMap;
use bytes::Bytes;
use link::{ForwardedRequest, LARGE_REQUESTS_BYTES_MAX};
use std::collections::VecDeque;

#[derive(Debug)]
struct LargeRequest {
    /// The first announcement on a connection has number 1.
    number: u64,
    request: Box<ForwardedRequest>,
    length: usize,
    /// The bytes that have arrived.
    body: Vec<u8>,
}

/// The large requests of one connection to the data plane.
#[derive(Debug, Default)]
pub(crate) struct LargeRequests {
    /// Announcements so far.
    count: u64,
    waiting: VecDeque<LargeRequest>,
    /// Requests whose bodies were asked for.
    incoming: SortedMap<u64, LargeRequest>,
    /// Total length of the bodies in `incoming`.
    bytes: usize,
}

impl LargeRequests {
    pub fn announce(&mut self, request: Box<ForwardedRequest>, body_bytes: u32) {
        self.count += 1;
        let (number, length) = (self.count, body_bytes as usize);
        self.waiting.push_back(LargeRequest { number, request, length, body: Vec::new() });
    }

    /// How many requests were announced so far.
    pub fn announced(&self) -> u64 {
        self.count
    }

    /// The first `count` requests have arrived or were cancelled.
    pub fn have_ended(&self, count: u64) -> bool {
        self.incoming.values().chain(self.waiting.front()).all(|request| request.number > count)
    }

    /// Returns the id of the next request if there is memory for its body. A single request may have any length.
    pub fn start_next(&mut self) -> Option<u64> {
        let fits = |next: &mut LargeRequest| self.bytes == 0 || self.bytes + next.length <= LARGE_REQUESTS_BYTES_MAX;
        let next = self.waiting.pop_front_if(fits)?;
        let id = next.request.id;
        self.bytes += next.length;
        self.incoming.insert(id, next);
        Some(id)
    }

    /// Adds a part of a body, and returns the request when the body is complete. An unknown id belongs to an earlier
    /// connection and is ignored.
    pub fn take_part(&mut self, id: u64, part: &[u8]) -> Result<Option<ForwardedRequest>, String> {
        let Some(incoming) = self.incoming.get_mut(&id) else { return Ok(None) };
        let (have, length) = (incoming.body.len() + part.len(), incoming.length);
        if have > length {
            return Err(format!("a request was announced with {length} bytes and has at least {have}"));
        }
        incoming.body.extend_from_slice(part);
        if have < length {
            return Ok(None);
        }
        let LargeRequest { request, body, .. } = self.remove(id).expect("the request was just found");
        Ok(Some(ForwardedRequest { body: Bytes::from(body), ..*request }))
    }

    /// The body will not come.
    pub fn cancel(&mut self, id: u64) {
        self.remove(id);
    }

    fn remove(&mut self, id: u64) -> Option<LargeRequest> {
        self.incoming.remove(&id).inspect(|request| self.bytes -= request.length)
    }
}
