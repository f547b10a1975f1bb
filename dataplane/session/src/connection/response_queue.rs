//! The responses of one connection, in the order of its requests (dataplane/README.md rule 2).
//!
//! Records of a fetch response are read from the log while the client takes them. If the client does not read, the
//! records in memory are dropped, and read again when the socket has room. So a slow client does not keep memory of the
//! log.

use crate::connection::response_part::ResponsePart;
use crate::connection::window_read::{PartsBetween, RecordsToRead, WindowLists, take_ranges};
use crate::limits::{SEND_AHEAD_BYTES, WINDOW_BYTES, WINDOW_BYTES_SLOW};
use crate::produce::ordinary_produce::{Expiry, OrdinaryProduce};
use arena::{Arena, BufferRef};
use base::{Monotonic, PartitionId};
use handoff::{Produced, WindowRead};
use net::StreamId;
use std::collections::VecDeque;

/// Numbers the requests of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResponseNumber(pub u64);

/// Where a response belongs.
#[derive(Clone, Copy, Debug)]
pub struct ResponseSlot {
    pub stream: StreamId,
    pub number: ResponseNumber,
}

/// How a request is answered.
#[derive(Debug)]
pub enum Reply {
    Response(VecDeque<ResponsePart>),
    /// The request has written its response itself.
    Produced(Box<OrdinaryProduce>),
    /// Not at all: a Produce with acks=0 has succeeded.
    Nothing,
    /// By closing the connection, once all responses before have been sent: a Produce with acks=0 has failed.
    Close,
}

/// What the connection has to do next to send its responses.
#[derive(Debug)]
pub enum SendStep {
    Send(BufferRef),
    /// Send a copy of the response that the request has written.
    SendCopy(Box<OrdinaryProduce>),
    /// The network has all of a response. This was the list of its parts.
    Sent(VecDeque<ResponsePart>),
    /// Read these records, and pass them to `on_read`.
    Read(RecordsToRead),
    Close,
    /// Ask again when the network has sent what it has.
    AwaitNetwork,
    Nothing,
}

/// The list to which records belong that are being read.
#[derive(Clone, Copy, Debug)]
enum ReadFor {
    Returned,
    FirstResponse,
}

/// The place of one response.
#[derive(Debug)]
struct Place {
    state: PlaceState,
    is_produce: bool,
}

#[derive(Debug)]
enum PlaceState {
    /// The request has no reply yet.
    Waiting,
    /// Partitions of this core append the batches of the request.
    Direct(Box<OrdinaryProduce>),
    Ready(Reply),
}

#[derive(Debug)]
pub struct ResponseQueue {
    queue: VecDeque<Place>,
    /// The number of the first request in the queue.
    first: u64,
    produces: usize,
    /// No request begins before those below this number have left the queue.
    awaited: u64,
    /// Parts that the network gave back unsent. They go before everything else.
    returned: VecDeque<ResponsePart>,
    /// Parts that the network got since it had last sent everything.
    in_network: VecDeque<ResponsePart>,
    /// Set while records are being read.
    reading: Option<(ReadFor, PartsBetween)>,
    /// The size of the next read. It is small after the socket was full, since most of the records would be dropped
    /// again.
    read_bytes_max: u32,
}

impl Default for ResponseQueue {
    fn default() -> ResponseQueue {
        ResponseQueue {
            queue: VecDeque::new(),
            first: 0,
            produces: 0,
            awaited: 0,
            returned: VecDeque::new(),
            in_network: VecDeque::new(),
            reading: None,
            read_bytes_max: WINDOW_BYTES,
        }
    }
}

impl ResponseQueue {
    /// A request begins. Its response will be sent after those of all requests before.
    #[inline]
    pub fn push(&mut self, is_produce: bool) -> ResponseNumber {
        self.queue.push_back(Place { state: PlaceState::Waiting, is_produce });
        self.produces += usize::from(is_produce);
        ResponseNumber(self.first + self.queue.len() as u64 - 1)
    }

    /// The number of requests that have begun.
    pub fn begun(&self) -> u64 {
        self.first + self.queue.len() as u64
    }

    pub fn await_all(&mut self) {
        self.awaited = self.begun();
    }

    #[inline]
    pub fn has_awaited(&self) -> bool {
        self.first < self.awaited
    }

    /// Counts the newest request as another API than Produce, so that no further Produce may begin beside it.
    pub fn make_exclusive(&mut self, number: ResponseNumber) {
        assert_eq!(number.0 + 1, self.first + self.queue.len() as u64, "it is the newest request");
        if let Some(place) = self.queue.back_mut() {
            self.produces -= usize::from(std::mem::take(&mut place.is_produce));
        }
    }

    /// Whether the newest Produce may take the direct path. It may not overtake one that takes the general path,
    /// because the batches of a connection have to be appended in their order.
    #[inline]
    pub fn may_take_direct_path(&self) -> bool {
        let takes_general_path = |place: &&Place| place.is_produce && matches!(place.state, PlaceState::Waiting);
        self.queue.iter().filter(takes_general_path).count() == 1
    }

    /// The newest request takes the direct path.
    #[inline]
    pub fn begin_direct(&mut self, number: ResponseNumber, produce: Box<OrdinaryProduce>) {
        assert_eq!(number.0 + 1, self.first + self.queue.len() as u64, "it is the newest request");
        if let Some(place) = self.queue.back_mut() {
            place.state = PlaceState::Direct(produce);
        }
    }

    /// A batch on the direct path is acknowledged or refused. With the last one, `reply` makes the reply. Returns
    /// whether it did.
    pub fn on_appended(
        &mut self,
        number: ResponseNumber,
        produced: Produced,
        reply: impl FnOnce(Box<OrdinaryProduce>) -> Reply,
    ) -> bool {
        let place = self.place(number);
        let PlaceState::Direct(produce) = &mut place.state else { panic!("each batch is answered once") };
        if !produce.on_answer(produced) {
            return false;
        }
        if let PlaceState::Direct(produce) = std::mem::replace(&mut place.state, PlaceState::Waiting) {
            place.state = PlaceState::Ready(reply(produce));
        }
        true
    }

    /// When the first request on the direct path stops waiting for replicas.
    pub fn next_produce_deadline(&self) -> Option<Monotonic> {
        let deadline = |place: &Place| match &place.state {
            PlaceState::Direct(produce) => produce.deadline(),
            _ => None,
        };
        self.queue.iter().filter_map(deadline).min()
    }

    /// Returns the requests on the direct path that stop waiting now, each with its partitions.
    pub fn expire_produces(&mut self, expiry: Expiry) -> impl Iterator<Item = (ResponseNumber, PartitionId)> {
        let numbers = (self.first..).map(ResponseNumber);
        self.queue.iter_mut().zip(numbers).flat_map(move |(place, number)| {
            let produce = match &mut place.state {
                PlaceState::Direct(produce) => Some(produce),
                _ => None,
            };
            produce
                .into_iter()
                .flat_map(move |produce| produce.expire(expiry))
                .map(move |partition| (number, partition))
        })
    }

    #[inline]
    fn place(&mut self, number: ResponseNumber) -> &mut Place {
        let index = number.0.checked_sub(self.first).expect("a request gets one reply") as usize;
        self.queue.get_mut(index).expect("the request is in the queue")
    }

    /// How many requests among the pending ones are Produce requests.
    pub fn produces(&self) -> usize {
        self.produces
    }

    /// Requests whose response the network does not have yet.
    pub fn pending(&self) -> usize {
        let reads_returned = matches!(self.reading, Some((ReadFor::Returned, _)));
        self.queue.len() + usize::from(reads_returned || !self.returned.is_empty())
    }

    /// The reply to a request is ready.
    pub fn complete(&mut self, number: ResponseNumber, reply: Reply) {
        let place = self.place(number);
        assert!(matches!(place.state, PlaceState::Waiting), "a request gets one reply");
        place.state = PlaceState::Ready(reply);
    }

    /// Whether the first request has a reply that is not sent completely.
    pub fn has_more_to_send(&self) -> bool {
        !self.returned.is_empty() || self.queue.front().is_some_and(|place| matches!(place.state, PlaceState::Ready(_)))
    }

    /// What to do next. `queued` is the number of bytes that the network has not sent yet.
    pub fn next_step(&mut self, queued: usize, lists: &mut WindowLists) -> SendStep {
        loop {
            // The records that are being read go first.
            if self.reading.is_some() {
                return SendStep::Nothing;
            }
            let first = match self.queue.front_mut() {
                Some(Place { state: PlaceState::Ready(reply), .. }) => Some(reply),
                _ => None,
            };
            let (parts, read_for) = match (self.returned.is_empty(), first) {
                (false, _) => (&mut self.returned, ReadFor::Returned),
                (true, Some(Reply::Response(parts))) => (parts, ReadFor::FirstResponse),
                (true, Some(Reply::Produced(_))) if queued >= SEND_AHEAD_BYTES => return SendStep::AwaitNetwork,
                (true, Some(Reply::Produced(_))) => return self.send_produced(),
                (true, Some(Reply::Nothing)) => {
                    self.pop();
                    continue;
                }
                (true, Some(Reply::Close)) => return SendStep::Close,
                (true, None) => return SendStep::Nothing,
            };
            match parts.pop_front() {
                None => {
                    let parts = std::mem::take(parts);
                    self.pop();
                    return SendStep::Sent(parts);
                }
                // Records are read only when everything before them has left the node. Otherwise parts that the network
                // gives back would have to go in front of records that are being read.
                Some(ResponsePart::Stored(range)) => {
                    parts.push_front(ResponsePart::Stored(range));
                    if queued > 0 {
                        return SendStep::AwaitNetwork;
                    }
                    let (read, between) = take_ranges(parts, self.read_bytes_max, lists);
                    self.reading = Some((read_for, between));
                    return SendStep::Read(read);
                }
                Some(part) if queued >= SEND_AHEAD_BYTES => {
                    parts.push_front(part);
                    return SendStep::AwaitNetwork;
                }
                Some(part) => {
                    let (now, later) = part.split(SEND_AHEAD_BYTES - queued);
                    later.into_iter().for_each(|later| parts.push_front(later));
                    let (ResponsePart::Bytes(bytes) | ResponsePart::Cached(bytes, _)) = &now else {
                        unreachable!("stored records were handled above")
                    };
                    let bytes = bytes.clone();
                    self.in_network.push_back(now);
                    return SendStep::Send(bytes);
                }
            }
        }
    }

    fn send_produced(&mut self) -> SendStep {
        let Some(Place { state: PlaceState::Ready(Reply::Produced(produce)), .. }) = self.pop() else {
            unreachable!("the first response was written by its request")
        };
        if !self.in_network.iter().any(ResponsePart::is_cached) {
            return SendStep::SendCopy(produce);
        }
        // If the network has to give back the records before this response, it gives back the response as well.
        let bytes = BufferRef::from_vec(produce.frame().to_vec());
        self.in_network.push_back(ResponsePart::Bytes(bytes.clone()));
        SendStep::Send(bytes)
    }

    /// The records that `SendStep::Read` asked for, and the ranges that are still to be read after them.
    pub fn on_read(&mut self, arena: &Arena, window: WindowRead, lists: &mut WindowLists) {
        let (read_for, between) = self.reading.take().expect("records were asked for");
        let parts = match read_for {
            ReadFor::Returned => &mut self.returned,
            ReadFor::FirstResponse => match self.queue.front_mut() {
                Some(Place { state: PlaceState::Ready(Reply::Response(parts)), .. }) => parts,
                _ => panic!("a response stays first until it has been sent"),
            },
        };
        between.put_back(parts, arena, window, lists);
    }

    /// The network has sent everything that it had.
    #[inline]
    pub fn on_all_sent(&mut self) {
        self.in_network.clear();
        self.read_bytes_max = WINDOW_BYTES.min(self.read_bytes_max * 2);
    }

    /// How many of the unsent bytes the network may give back. None if no records are among them, since only records
    /// take memory of the log.
    pub fn returnable_bytes(&mut self) -> usize {
        if !self.in_network.iter().any(ResponsePart::is_cached) {
            self.in_network.clear();
        }
        self.in_network.iter().map(ResponsePart::len).sum()
    }

    /// The socket is full. The network has given back the last `returned_bytes` bytes, and has copied those before. All
    /// records in memory are dropped. They are read again when the socket has room.
    pub fn on_socket_full(&mut self, mut returned_bytes: usize) {
        while returned_bytes > 0 {
            let part = self.in_network.pop_back().expect("the network gives back only what it got");
            let sent = part.len().saturating_sub(returned_bytes);
            returned_bytes -= part.len() - sent;
            let unsent = if sent == 0 { Some(part) } else { part.split(sent).1 };
            unsent.into_iter().for_each(|unsent| self.returned.push_front(unsent));
        }
        self.in_network.clear();
        self.read_bytes_max = WINDOW_BYTES_SLOW;
        drop_cached(&mut self.returned);
        if let Some(Place { state: PlaceState::Ready(Reply::Response(parts)), .. }) = self.queue.front_mut() {
            drop_cached(parts);
        }
    }

    fn pop(&mut self) -> Option<Place> {
        let popped = self.queue.pop_front();
        self.produces -= usize::from(popped.as_ref().is_some_and(|place| place.is_produce));
        self.first += 1;
        popped
    }
}

/// Replaces records in memory by the ranges where they are stored, and joins ranges that follow one another.
fn drop_cached(parts: &mut VecDeque<ResponsePart>) {
    if !parts.iter().any(ResponsePart::is_cached) {
        return;
    }
    for number in 0..parts.len() {
        let part = match parts.pop_front().expect("each part moves to the back once") {
            ResponsePart::Cached(_, stored) => ResponsePart::Stored(stored),
            other => other,
        };
        let joined = match (parts.back_mut().filter(|_| number > 0), &part) {
            (Some(ResponsePart::Stored(before)), ResponsePart::Stored(next)) => before.join(next),
            _ => false,
        };
        if !joined {
            parts.push_back(part);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{CoreId, PartitionId};
    use handoff::StoredRange;

    fn bytes(text: &'static str) -> ResponsePart {
        ResponsePart::Bytes(BufferRef::from_vec(text.as_bytes().to_vec()))
    }

    fn stored(length: u32, owner: u16) -> ResponsePart {
        ResponsePart::Stored(StoredRange {
            owner: CoreId(owner),
            partition: PartitionId::default(),
            length,
            location: [0; 6],
        })
    }

    /// A window of one part with this text.
    fn records(text: &str) -> Vec<(BufferRef, StoredRange)> {
        let ResponsePart::Stored(again) = stored(text.len() as u32, 0) else { unreachable!("it is stored") };
        vec![(BufferRef::from_vec(text.as_bytes().to_vec()), again)]
    }

    fn step(queue: &mut ResponseQueue, queued: usize) -> SendStep {
        queue.next_step(queued, &mut WindowLists::default())
    }

    fn on_read(queue: &mut ResponseQueue, records: Vec<(BufferRef, StoredRange)>, rest: Vec<StoredRange>) {
        let pieces = records.into_iter().map(|(bytes, range)| (bytes.into_parcel(), range)).collect();
        queue.on_read(&Arena::heap(CoreId(0), 1 << 20), WindowRead { pieces, rest }, &mut WindowLists::default());
    }

    /// The next step that is more than the end of a response.
    fn next_step(queue: &mut ResponseQueue, queued: usize) -> SendStep {
        std::iter::repeat_with(|| step(queue, queued)).find(|step| !matches!(step, SendStep::Sent(_))).unwrap()
    }

    fn sent(queue: &mut ResponseQueue) -> String {
        let mut all = String::new();
        while let SendStep::Send(part) = next_step(queue, 0) {
            all.push_str(std::str::from_utf8(&part).unwrap());
        }
        all
    }

    #[test]
    fn responses_are_sent_in_the_order_of_the_requests() {
        let mut queue = ResponseQueue::default();
        let numbers: Vec<_> = (0..4).map(|i| queue.push(i % 2 == 0)).collect();
        queue.complete(numbers[2], Reply::Response(VecDeque::from([bytes("c")])));
        assert_eq!(sent(&mut queue), "");
        queue.complete(numbers[0], Reply::Response(VecDeque::from([bytes("a"), bytes("a")])));
        assert_eq!(sent(&mut queue), "aa");
        queue.complete(numbers[1], Reply::Nothing);
        assert_eq!(sent(&mut queue), "c");
        assert_eq!((queue.pending(), queue.produces()), (1, 0));
        queue.complete(numbers[3], Reply::Close);
        assert!(matches!(step(&mut queue, 0), SendStep::Close));
    }

    #[test]
    fn records_are_read_in_windows_as_the_socket_drains() {
        let mut queue = ResponseQueue::default();
        let number = queue.push(false);
        let parts = VecDeque::from([bytes("h"), stored(WINDOW_BYTES, 0), stored(10, 0), stored(10, 1), bytes("t")]);
        queue.complete(number, Reply::Response(parts));
        assert!(matches!(step(&mut queue, 0), SendStep::Send(_)));
        assert!(matches!(step(&mut queue, 1), SendStep::AwaitNetwork), "the network has unsent bytes");
        let SendStep::Read(RecordsToRead { ranges, .. }) = step(&mut queue, 0) else { panic!("records are read") };
        assert_eq!(ranges.len(), 1);
        assert!(matches!(step(&mut queue, 0), SendStep::Nothing), "one read at a time");
        on_read(&mut queue, records("w"), vec![]);
        assert_eq!(sent_until_read(&mut queue), ("w".into(), 1), "a read stops at the records of another core");
        on_read(&mut queue, records("x"), vec![]);
        assert_eq!(sent_until_read(&mut queue), ("x".into(), 1));
        on_read(&mut queue, records("y"), vec![]);
        assert_eq!(sent(&mut queue), "yt");
        assert_eq!(queue.pending(), 0);
    }

    #[test]
    fn nothing_overtakes_records_that_are_being_read() {
        let mut queue = ResponseQueue::default();
        let numbers = [queue.push(false), queue.push(false)];
        queue.complete(
            numbers[0],
            Reply::Response(VecDeque::from([bytes("h"), stored(10, 0), bytes("i"), stored(10, 1)])),
        );
        queue.complete(numbers[1], Reply::Response(VecDeque::from([bytes("next")])));
        for (before, read) in [("h", "w"), ("wi", "x")] {
            assert_eq!(sent_until_read(&mut queue), (before.into(), 1));
            assert!(matches!(step(&mut queue, 0), SendStep::Nothing), "the socket has drained in the meantime");
            on_read(&mut queue, records(read), vec![]);
        }
        assert_eq!(sent(&mut queue), "xnext");
    }

    fn sent_until_read(queue: &mut ResponseQueue) -> (String, usize) {
        let mut all = String::new();
        loop {
            match next_step(queue, 0) {
                SendStep::Send(part) => all.push_str(std::str::from_utf8(&part).unwrap()),
                SendStep::Read(RecordsToRead { ranges, .. }) => return (all, ranges.len()),
                other => panic!("{other:?}"),
            }
        }
    }

    /// A log of letters. The last word of a range is its position in the log.
    fn letters(range: &StoredRange) -> Vec<u8> {
        (range.location[5]..range.location[5] + u64::from(range.length)).map(|at| b'a' + (at % 26) as u8).collect()
    }

    #[test]
    fn a_full_socket_drops_the_records_in_memory_and_the_client_still_gets_each_byte_once() {
        for seed in 0..300 {
            let mut random = base::Random::from_seed(seed);
            let mut queue = ResponseQueue::default();
            let number = queue.push(false);
            let length = 1 + random.below(3 * u64::from(WINDOW_BYTES)) as u32;
            let ResponsePart::Stored(whole) = stored(length, 0) else { unreachable!("it is stored") };
            let ready = length.min(random.below(u64::from(length)) as u32 + 1);
            let held = ResponsePart::Cached(BufferRef::from_vec(letters(&whole.first(ready))), whole.first(ready));
            let tail = (seed % 2 == 0).then_some("tail");
            let mut parts: VecDeque<_> = [bytes("head"), held].into_iter().chain(tail.map(bytes)).collect();
            if ready < length {
                parts.insert(2, ResponsePart::Stored(whole.after(ready)));
            }
            queue.complete(number, Reply::Response(parts));
            let expected = [b"head", &letters(&whole)[..], tail.unwrap_or("").as_bytes()].concat();
            let (mut network, mut arrived): (Vec<u8>, Vec<u8>) = (Vec::new(), Vec::new());
            let mut rounds = 0;
            while arrived.len() < expected.len() {
                rounds += 1;
                assert!(rounds < 100_000, "seed {seed}: no progress at {}", arrived.len());
                match next_step(&mut queue, network.len()) {
                    SendStep::Send(part) => {
                        network.extend_from_slice(&part);
                        assert!(network.len() <= SEND_AHEAD_BYTES);
                        continue;
                    }
                    SendStep::Read(RecordsToRead { ranges, bytes_max }) => {
                        assert_ne!(queue.pending(), 0, "seed {seed}: the connection must neither close nor move now");
                        let first = ranges[0].first(ranges[0].length.min(bytes_max));
                        let left = ranges[0].after(first.length);
                        let rest = Some(left).filter(|left| left.length > 0).into_iter();
                        let window = vec![(BufferRef::from_vec(letters(&first)), first)];
                        on_read(&mut queue, window, rest.chain(ranges[1..].iter().copied()).collect());
                        continue;
                    }
                    SendStep::AwaitNetwork | SendStep::Nothing | SendStep::Sent(_) => {}
                    SendStep::Close | SendStep::SendCopy(_) => panic!("the only reply is a response with records"),
                }
                // The socket takes something, everything, or nothing.
                let takes =
                    [0, random.below(5000) as usize, network.len()][random.below(3) as usize].min(network.len());
                arrived.extend(network.drain(..takes));
                if network.is_empty() {
                    queue.on_all_sent();
                    continue;
                }
                let may = queue.returnable_bytes();
                let keep = crate::limits::FULL_SOCKET_BYTES.max(network.len().saturating_sub(may));
                let returned = if may == 0 { 0 } else { network.len().saturating_sub(keep) };
                network.truncate(network.len() - returned);
                queue.on_socket_full(returned);
                assert!(
                    !queue.returned.iter().any(ResponsePart::is_cached) && queue.in_network.is_empty(),
                    "no records stay in memory"
                );
            }
            assert!(arrived == expected, "seed {seed}");
            step(&mut queue, 0);
            assert_eq!(queue.pending(), 0);
        }
    }
}
