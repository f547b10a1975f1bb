//! Carries frames between the simulated cards, and injects the faults.

use super::switch::{SimSwitch, SwitchQueue};
use crate::owners::{Owners, RSS_KEY_MIN};
use base::{Monotonic, Random, SortedMap};
use packet::{ETHERNET_HEADER, EthernetFrame, EthernetPayload, Mac, Offloads, Recipient, VLAN_TAG};
use std::time::Duration;

/// Entries of a card's RSS table.
const TABLE_LEN: usize = 128;

/// What happens to the frames. Each rate is a probability between 0 and 1. The default is a perfect segment.
#[derive(Clone, Copy, Debug, Default)]
pub struct SegmentFaults {
    pub loss: f64,
    pub duplication: f64,
    /// One bit of an IP packet changes, as in the memory of a switch. The CRC of Ethernet does not notice that.
    pub corruption: f64,
    /// The frame takes up to `reordering_delay` longer, so that later frames overtake it.
    pub reordering: f64,
    pub reordering_delay: Duration,
    /// The frame arrives on a random queue of its card.
    pub wrong_queue: f64,
    /// The time that every frame takes.
    pub delay: Duration,
}

/// How many frames were sent, and how many of them had each fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SegmentCounts {
    pub frames: u64,
    pub lost: u64,
    pub duplicated: u64,
    pub corrupted: u64,
    pub reordered: u64,
    /// A queue of the switch was full.
    pub overflowed: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct SimCard {
    pub mac: Mac,
    /// Bytes of the longest IP packet. The card drops longer ones that arrive.
    pub mtu: u16,
    pub queues: usize,
    /// With `checksum`, the card also checks the frames that it receives.
    pub offloads: Offloads,
    /// The card tells its RSS key and table. Otherwise most frames have to pass through the rings.
    pub has_rss: bool,
    /// Frames that a queue takes before it refuses more.
    pub transmit_ring: usize,
    /// Frames that a queue keeps until they are received. It drops further ones.
    pub receive_ring: usize,
    /// How long a frame keeps its place in the transmit ring, and its shared payload, after it has left.
    pub release_delay: Duration,
    /// None if sending takes no time.
    pub bytes_per_second: Option<u64>,
}

impl SimCard {
    /// A card with one queue, without offloads, and without delays.
    pub fn plain(mac: Mac) -> SimCard {
        SimCard {
            mac,
            mtu: 1500,
            queues: 1,
            offloads: Offloads::default(),
            has_rss: false,
            transmit_ring: 1024,
            receive_ring: 4096,
            release_delay: Duration::ZERO,
            bytes_per_second: None,
        }
    }
}

/// The frames of one turn of a core.
#[derive(Debug, Default)]
pub struct TurnFrames {
    pub received: Vec<Vec<u8>>,
    /// Each with the id of its card.
    sent: Vec<(usize, Vec<u8>)>,
}

impl TurnFrames {
    pub fn sent_count(&self) -> usize {
        self.sent.len()
    }
}

type Filter = Box<dyn FnMut(Monotonic, &[u8]) -> bool>;

/// A frame on its way to a queue.
pub(super) struct Arrival {
    pub(super) bytes: Vec<u8>,
    pub(super) is_intact: bool,
}

struct Attachment {
    card: SimCard,
    owners: Owners,
    is_plugged: bool,
    is_up: bool,
    /// When the card has sent all its frames.
    idle_at: Monotonic,
    switch_queue: SwitchQueue,
    /// For `take_first_arrival`.
    first_arrival: Option<Monotonic>,
    /// For each queue, by the time of arrival and a serial number.
    arrivals: Vec<SortedMap<(Monotonic, u64), Arrival>>,
}

pub(super) struct Wire {
    random: Random,
    faults: SegmentFaults,
    switch: Option<SimSwitch>,
    filter: Option<Filter>,
    recording: Option<TurnFrames>,
    /// The index is the id of a card.
    cards: Vec<Attachment>,
    serial: u64,
    counts: SegmentCounts,
}

impl Wire {
    pub(super) fn new(seed: u64, faults: SegmentFaults) -> Wire {
        Wire {
            random: Random::from_seed(seed),
            faults,
            switch: None,
            filter: None,
            recording: None,
            cards: Vec::new(),
            serial: 0,
            counts: SegmentCounts::default(),
        }
    }

    /// Returns the id of the card, and its choice of queues if it tells that.
    pub(super) fn attach(&mut self, card: SimCard) -> (usize, Option<Owners>) {
        for earlier in self.cards.iter_mut().filter(|earlier| earlier.card.mac == card.mac) {
            earlier.is_plugged = false;
            earlier.arrivals.iter_mut().for_each(SortedMap::clear);
        }
        let mut key = [0; RSS_KEY_MIN];
        self.random.fill(&mut key);
        let table = || (0..TABLE_LEN).map(|entry| (entry % card.queues) as u16).collect();
        let owners = || Owners::of_card(&key, table(), card.queues).expect("the key and the table are valid");
        let arrivals = (0..card.queues).map(|_| SortedMap::new()).collect();
        let idle_at = Monotonic::ZERO;
        self.cards.push(Attachment {
            card,
            owners: owners(),
            is_plugged: true,
            is_up: true,
            idle_at,
            switch_queue: SwitchQueue::default(),
            first_arrival: None,
            arrivals,
        });
        (self.cards.len() - 1, card.has_rss.then(owners))
    }

    pub(super) fn set_faults(&mut self, faults: SegmentFaults) {
        self.faults = faults;
    }

    pub(super) fn set_switch(&mut self, switch: SimSwitch) {
        self.switch = Some(switch);
    }

    pub(super) fn set_filter(&mut self, filter: Filter) {
        self.filter = Some(filter);
    }

    pub(super) fn begin_recording(&mut self) {
        assert!(self.recording.replace(TurnFrames::default()).is_none(), "one turn runs at a time");
    }

    pub(super) fn end_recording(&mut self) -> TurnFrames {
        self.recording.take().expect("a recording has begun")
    }

    pub(super) fn carry_all(&mut self, now: Monotonic, frames: TurnFrames) {
        for (id, frame) in frames.sent {
            self.carry(now, id, &frame);
        }
    }

    pub(super) fn take_first_arrival(&mut self, mac: Mac) -> Option<Monotonic> {
        self.cards.iter_mut().rfind(|other| other.card.mac == mac)?.first_arrival.take()
    }

    pub(super) fn set_link(&mut self, mac: Mac, is_up: bool) {
        self.cards.iter_mut().filter(|other| other.card.mac == mac).for_each(|other| other.is_up = is_up);
    }

    pub(super) fn is_link_up(&self, id: usize) -> bool {
        self.cards[id].is_plugged && self.cards[id].is_up
    }

    pub(super) fn counts(&self) -> SegmentCounts {
        self.counts
    }

    pub(super) fn next_arrival(&self, id: usize, queue: usize) -> Option<Monotonic> {
        self.cards[id].arrivals[queue].first_key_value().map(|((at, _), _)| *at)
    }

    pub(super) fn take_arrival(&mut self, now: Monotonic, id: usize, queue: usize) -> Option<Arrival> {
        let arrival = self.cards[id].arrivals[queue].first_entry().filter(|first| first.key().0 <= now)?.remove();
        if let Some(recording) = &mut self.recording {
            recording.received.push(arrival.bytes.clone());
        }
        Some(arrival)
    }

    /// Sends a frame from the card `id`. Returns when it has left the card.
    pub(super) fn carry(&mut self, now: Monotonic, id: usize, frame: &[u8]) -> Monotonic {
        if let Some(recording) = &mut self.recording {
            recording.sent.push((id, frame.to_vec()));
            return now;
        }
        let sender = &mut self.cards[id];
        let nanos = sender.card.bytes_per_second.map_or(0, |rate| frame.len() as u64 * 1_000_000_000 / rate);
        let left_at = sender.idle_at.max(now) + Duration::from_nanos(nanos);
        sender.idle_at = left_at;
        self.counts.frames += 1;
        let is_dropped = self.filter.as_mut().is_some_and(|passes| !passes(now, frame));
        if is_dropped || !self.is_link_up(id) || self.happens(self.faults.loss) {
            self.counts.lost += 1;
            return left_at;
        }
        let is_duplicated = self.happens(self.faults.duplication);
        self.counts.duplicated += u64::from(is_duplicated);
        let Some(destination) = frame.first_chunk().copied().map(Mac) else { return left_at };
        for receiver in (0..self.cards.len()).filter(|receiver| *receiver != id) {
            let card = self.cards[receiver].card;
            let is_wanted = destination.is_multicast() || destination == card.mac;
            if is_wanted && fits(frame, card.mtu) && self.is_link_up(receiver) {
                (0..=u8::from(is_duplicated)).for_each(|_| self.deliver(left_at, receiver, frame.to_vec()));
            }
        }
        left_at
    }

    /// Returns when the frame has left the switch, or None if the switch drops it.
    fn pass_switch(&mut self, entered_at: Monotonic, receiver: usize, frame: &[u8]) -> Option<Monotonic> {
        let Some(switch) = self.switch else { return Some(entered_at) };
        if !fits(frame, switch.mtu) {
            return None;
        }
        let left_at = self.cards[receiver].switch_queue.pass(switch, entered_at, frame.len());
        self.counts.overflowed += u64::from(left_at.is_none());
        left_at
    }

    fn deliver(&mut self, sent_at: Monotonic, receiver: usize, mut bytes: Vec<u8>) {
        let Some(left_at) = self.pass_switch(sent_at, receiver, &bytes) else { return };
        let mut at = left_at + self.faults.delay;
        if self.happens(self.faults.reordering) {
            self.counts.reordered += 1;
            at = at + Duration::from_nanos(self.random.below(self.faults.reordering_delay.as_nanos() as u64 + 1));
        }
        let is_intact = !(self.happens(self.faults.corruption) && self.corrupt(&mut bytes));
        let queue = match Recipient::of(&bytes) {
            _ if self.happens(self.faults.wrong_queue) => {
                self.random.below(self.cards[receiver].card.queues as u64) as usize
            }
            Recipient::Owner(flow) => self.cards[receiver].owners.queue_of(&flow),
            Recipient::EveryCore | Recipient::AnyCore => 0,
        };
        self.serial += 1;
        let card = &mut self.cards[receiver];
        card.first_arrival = Monotonic::earliest([card.first_arrival, Some(at)]);
        card.arrivals[queue].insert((at, self.serial), Arrival { bytes, is_intact });
    }

    /// Returns false if the frame has no IP packet. No checksum would reveal damage to ARP or to a MAC address.
    fn corrupt(&mut self, bytes: &mut [u8]) -> bool {
        let Some(EthernetFrame { payload: EthernetPayload::Ip(_), .. }) = EthernetFrame::decode(bytes) else {
            return false;
        };
        let start = ethernet_header_len(bytes);
        let bit = self.random.below(8 * (bytes.len() - start) as u64) as usize;
        bytes[start + bit / 8] ^= 1 << (bit % 8);
        self.counts.corrupted += 1;
        true
    }

    fn happens(&mut self, probability: f64) -> bool {
        probability > 0.0 && self.random.chance((probability * f64::from(u32::MAX)) as u64, u32::MAX.into())
    }
}

fn ethernet_header_len(frame: &[u8]) -> usize {
    let is_tagged = frame.get(ETHERNET_HEADER - 2..ETHERNET_HEADER) == Some(&[0x81, 0]);
    ETHERNET_HEADER + if is_tagged { VLAN_TAG } else { 0 }
}

pub(super) fn fits(frame: &[u8], mtu: u16) -> bool {
    frame.len() <= ethernet_header_len(frame) + usize::from(mtu)
}
