//! Carries what the coordinators send about share groups: messages for the data plane, and requests for other brokers.

use crate::dataplane::link_end::DataplaneLink;
use crate::network::events::PeerKind;
use crate::network::peer_client::{PeerClient, PeerRequest};
use crate::network::sockets::{PeerAddress, Sockets};
use crate::surroundings::Surroundings;
use base::{Monotonic, NodeId};
use coordinators::{ShareEvent, ShareOutput};
use image::MetadataImage;
use link::{SHARE_ITEMS_MAX, ShareAnswer, ShareResult, ShareToDataplane, ToDataplane};
use settings::BrokerSettings;
use std::mem::take;
use std::time::Duration;
use wire::{ApiKey, RequestKind};

/// How long a request waits for another broker. By then, the calls of share partitions in it have ended.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// An answer with more state batches ends its message, so that the message stays small.
const SMALL_STATE_BATCHES_MAX: usize = 100;

struct ShareRequest {
    id: u64,
    to: NodeId,
    request: Box<RequestKind>,
}

impl PeerRequest for ShareRequest {
    const PEER: PeerKind = PeerKind::Broker;

    fn api(&self) -> ApiKey {
        self.request.api()
    }

    fn in_version(&self, _: i16) -> Result<RequestKind, String> {
        Ok((*self.request).clone())
    }
}

pub(super) struct ShareTraffic {
    listener: String,
    peers: PeerClient<ShareRequest>,
    /// Requests for brokers without a known address.
    unsent: Vec<ShareRequest>,
    /// The answers of one turn share a message.
    answers: Vec<ShareAnswer>,
    needs_topic: bool,
}

impl ShareTraffic {
    pub fn new(node: NodeId, settings: &BrokerSettings) -> ShareTraffic {
        ShareTraffic {
            listener: settings.cluster().inter_broker_listener,
            peers: PeerClient::new(format!("broker-{node}-share-state"), REQUEST_TIMEOUT),
            unsent: Vec::new(),
            answers: Vec::new(),
            needs_topic: false,
        }
    }

    pub fn on_output(&mut self, output: ShareOutput, node: &mut Surroundings<'_>) {
        match output {
            ShareOutput::Answer(answer) => {
                let is_large =
                    matches!(&answer.result, ShareResult::State(it) if it.batches.len() > SMALL_STATE_BATCHES_MAX);
                self.answers.push(answer);
                if is_large || self.answers.len() == SHARE_ITEMS_MAX {
                    self.send_answers(node.link);
                }
            }
            ShareOutput::Ask { id, to, request } => {
                let request = ShareRequest { id, to, request };
                match address_of(node.metadata.image(), to, &self.listener) {
                    Some(address) => self.peers.send(address, request, node.now.monotonic),
                    None => self.unsent.push(request),
                }
            }
            ShareOutput::ListEnd { id, partition } => {
                send(node.link, ShareToDataplane::ListEnds { id, partitions: vec![partition] });
            }
            ShareOutput::Prune { partition, expected_epoch, before } => {
                send(node.link, ShareToDataplane::Prune { partition, expected_epoch, before });
            }
            ShareOutput::CreateTopic => self.needs_topic = true,
        }
    }

    pub fn send_answers(&mut self, link: &mut DataplaneLink) {
        if !self.answers.is_empty() {
            send(link, ShareToDataplane::Answers(take(&mut self.answers)));
        }
    }

    /// Sends what waits, and returns the results. A fenced broker leads nothing, so nobody waits for its response.
    pub fn advance(&mut self, image: &MetadataImage, sockets: &mut Sockets, now: Monotonic) -> Vec<ShareEvent> {
        let results = self.peers.advance(sockets, now);
        let abandoned =
            self.peers.abandon(sockets, |it| image.cluster.broker(it.to).is_none_or(|broker| broker.fenced));
        let all = results.into_iter().chain(self.unsent.drain(..).chain(abandoned).map(|request| (request, None)));
        all.map(|(request, response)| ShareEvent::Answered { id: request.id, response: response.map(Box::new) })
            .collect()
    }

    /// True once for each time that the coordinators have asked for their topic.
    pub fn asks_for_topic(&mut self) -> bool {
        take(&mut self.needs_topic)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.peers.next_deadline()
    }
}

fn address_of(image: &MetadataImage, broker: NodeId, listener: &str) -> Option<PeerAddress> {
    PeerAddress::of_broker(image.cluster.broker(broker)?, listener)
}

fn send(link: &mut DataplaneLink, message: ShareToDataplane) {
    if link.is_initialized() {
        link.send(ToDataplane::Share(message));
    }
}
