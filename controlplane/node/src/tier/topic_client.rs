//! Carries the manager's appends and reads to the leaders of `__remote_log_metadata`: over the link if this node is
//! the leader, and else through the inter-broker listener. Each gets one result.

use super::remote_read::{READ_BYTES, RemoteRead, RemoteReadProgress, RemoteReadStep};
use crate::network::batch_sender::BatchSender;
use crate::network::partition_leader::PartitionLeader;
use crate::network::peer_client::PeerClient;
use crate::surroundings::Surroundings;
use base::{Monotonic, NodeId, PartitionIndex, SortedMap, SortedSet};
use link::{
    InternalAppendRefusal, InternalReadMessage, InternalReadRefusal, InternalSliceMessage, ToControlPlane, ToDataplane,
};
use settings::BrokerSettings;
use std::collections::VecDeque;
use std::time::Duration;
use tier_link::TIER_TOPIC;
use tier_manager::{TierManager, TopicAppend, TopicRead, TopicReadResult};

/// Added to the manager's ids on the link. Those of the coordinators lie below, and those of dead letters above.
const FIRST_LINK_ID: u64 = 1 << 62;
/// Reads on the link at the same time. Each takes buffers of a data core.
const LINK_READS_MAX: usize = 4;
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const NO_LEADER: &str = "the partition has no leader";

pub(super) struct TopicClient {
    node: NodeId,
    listener: String,
    sender: BatchSender,
    peers: PeerClient<RemoteRead>,
    /// The leaders whose high watermark is not stale.
    confirmed: SortedMap<PartitionIndex, PartitionLeader>,
    /// For each partition, the bytes that the next Fetch asks for.
    read_bytes: SortedMap<PartitionIndex, u32>,
    link_appends: SortedSet<u64>,
    /// With the parts that have arrived.
    link_reads: SortedMap<u64, Vec<u8>>,
    waiting_reads: VecDeque<InternalReadMessage>,
    leaderless_appends: Vec<u64>,
    results: Vec<(u64, TopicReadResult)>,
}

impl TopicClient {
    pub fn new(node: NodeId, settings: &BrokerSettings) -> TopicClient {
        TopicClient {
            node,
            listener: settings.cluster().inter_broker_listener,
            sender: BatchSender::new(node, "tier", settings),
            peers: PeerClient::new(format!("broker-{node}-tier"), READ_TIMEOUT),
            confirmed: SortedMap::new(),
            read_bytes: SortedMap::new(),
            link_appends: SortedSet::new(),
            link_reads: SortedMap::new(),
            waiting_reads: VecDeque::new(),
            leaderless_appends: Vec::new(),
            results: Vec::new(),
        }
    }

    pub fn append(&mut self, append: TopicAppend, node: &mut Surroundings<'_>) {
        let Some(leader) = leader_of(append.index, node) else { return self.leaderless_appends.push(append.id) };
        let id = FIRST_LINK_ID + append.id;
        if leader.node == self.node {
            self.link_appends.insert(id);
        }
        self.sender.send(id, &leader, append.batch, node);
    }

    pub fn read(&mut self, read: TopicRead, node: &Surroundings<'_>) {
        let Some(leader) = leader_of(read.index, node) else { return self.fail_read(read.id, NO_LEADER) };
        if leader.node == self.node {
            return self.waiting_reads.push_back(InternalReadMessage {
                id: FIRST_LINK_ID + read.id,
                partition: leader.partition,
                expected_epoch: leader.epoch,
                offset: read.offset,
                bytes_max: READ_BYTES,
            });
        }
        let is_confirmed = self.confirmed.get(&read.index) == Some(&leader);
        let step = if is_confirmed { RemoteReadStep::Fetch } else { RemoteReadStep::ConfirmWatermark };
        let bytes = self.read_bytes.get(&read.index).copied().unwrap_or(READ_BYTES);
        self.ask_peer(RemoteRead { read, leader, step, bytes }, node);
    }

    /// Returns the message if it belongs to another component.
    pub fn take_own(&mut self, message: ToControlPlane) -> Option<ToControlPlane> {
        match message {
            ToControlPlane::InternalAppended { id, result } if id >= FIRST_LINK_ID => {
                self.sender.on_appended(self.link_appends.take(&id)?, result);
            }
            ToControlPlane::InternalReadPart { id, bytes } if id >= FIRST_LINK_ID => {
                self.link_reads.get_mut(&id)?.extend_from_slice(&bytes);
            }
            ToControlPlane::InternalRead { id, result } if id >= FIRST_LINK_ID => {
                let parts = self.link_reads.remove(&id)?;
                self.results.push((id - FIRST_LINK_ID, link_result(parts, result)));
            }
            other => return Some(other),
        }
        None
    }

    /// Sends what waits, and gives the manager the results that have come.
    pub fn advance(&mut self, manager: &mut TierManager, node: &mut Surroundings<'_>) {
        while let Some(read) = self.waiting_reads.pop_front_if(|_| self.link_reads.len() < LINK_READS_MAX) {
            self.link_reads.insert(read.id, Vec::new());
            node.link.send(ToDataplane::InternalRead(read));
        }
        for remote in self.peers.abandon(node.sockets, |remote| remote.leader.is_fenced(node.metadata.image())) {
            self.fail_read(remote.read.id, "its leader is fenced");
        }
        while self.advance_peers(node) {}
        for (id, result) in self.sender.advance(node) {
            manager.on_appended(id - FIRST_LINK_ID, result.map_err(|error| error.message), node.now);
        }
        self.leaderless_appends.drain(..).for_each(|id| manager.on_appended(id, Err(NO_LEADER.to_owned()), node.now));
        self.results.drain(..).for_each(|(id, result)| manager.on_read(id, result, node.now));
    }

    pub fn on_link_lost(&mut self) {
        for id in std::mem::take(&mut self.link_appends) {
            self.sender.on_appended(id, Err(InternalAppendRefusal::Unknown));
        }
        let waiting = std::mem::take(&mut self.waiting_reads).into_iter().map(|read| read.id);
        for id in std::mem::take(&mut self.link_reads).into_keys().chain(waiting) {
            self.fail_read(id - FIRST_LINK_ID, "the connection to the data plane is lost");
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.sender.next_deadline(), self.peers.next_deadline()])
    }

    /// Returns true if a read has another request to send.
    fn advance_peers(&mut self, node: &mut Surroundings<'_>) -> bool {
        let mut has_more = false;
        for (remote, response) in self.peers.advance(node.sockets, node.now.monotonic) {
            self.read_bytes.insert(remote.read.index, remote.next_bytes(response.as_ref()));
            match remote.on_response(response) {
                RemoteReadProgress::Next(step) => {
                    self.confirmed.insert(remote.read.index, remote.leader.clone());
                    self.ask_peer(RemoteRead { step, ..remote }, node);
                    has_more = true;
                }
                RemoteReadProgress::Done(result) => self.results.push((remote.read.id, result)),
            }
        }
        has_more
    }

    fn ask_peer(&mut self, remote: RemoteRead, node: &Surroundings<'_>) {
        match remote.leader.address(&self.listener, node.metadata.image()) {
            Ok(address) => self.peers.send(address, remote, node.now.monotonic),
            Err(error) => self.fail_read(remote.read.id, &error.message),
        }
    }

    fn fail_read(&mut self, id: u64, reason: &str) {
        self.results.push((id, TopicReadResult::Failed(reason.to_owned())));
    }
}

fn leader_of(index: PartitionIndex, node: &Surroundings<'_>) -> Option<PartitionLeader> {
    PartitionLeader::of(node.metadata.image().topics.named(TIER_TOPIC)?, index)
}

/// On the link, a leader gives its log end while its high watermark may be stale.
fn link_result(mut parts: Vec<u8>, result: Result<InternalSliceMessage, InternalReadRefusal>) -> TopicReadResult {
    match result {
        Ok(slice) => {
            parts.extend_from_slice(&slice.batches);
            TopicReadResult::Slice { batches: parts.into(), next: slice.next, end: slice.high_watermark }
        }
        Err(InternalReadRefusal::OutOfRange { log_start }) => TopicReadResult::OutOfRange { log_start },
        Err(InternalReadRefusal::OtherEpoch { .. }) => TopicReadResult::Failed("its leader has changed".to_owned()),
        Err(InternalReadRefusal::Failed { message }) => TopicReadResult::Failed(message),
    }
}
