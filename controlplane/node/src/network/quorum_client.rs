//! Carries the requests of this node's quorum replica to the other replicas, and brings back their replies.

use crate::metadata::pipeline::MetadataPipeline;
use crate::network::denials::missing_right;
use crate::network::peer_client::{PeerClient, PeerRequest};
use crate::network::sockets::{PeerAddress, Sockets};
use base::{Monotonic, NodeId, Now, RepeatedEvents};
use quorum::protocol::{ReplyError, decode_reply, encode_quorum_request};
use quorum::{QuorumEvent, QuorumRequest, Reply, SentRequest};
use settings::BrokerSettings;
use std::time::Duration;
use wire::{ApiKey, ErrorCode, KafkaString, RequestKind, ResponseKind};

struct QuorumCall {
    sent: SentRequest,
    cluster_id: KafkaString,
}

impl PeerRequest for QuorumCall {
    /// A broker's listener serves Fetch too.
    const LISTENER_SERVES: Option<ApiKey> = Some(ApiKey::Vote);

    fn api(&self) -> ApiKey {
        match self.sent.request {
            QuorumRequest::Vote(_) => ApiKey::Vote,
            QuorumRequest::BeginEpoch(_) => ApiKey::BeginQuorumEpoch,
            QuorumRequest::EndEpoch(_) => ApiKey::EndQuorumEpoch,
            QuorumRequest::Fetch(_) => ApiKey::Fetch,
            QuorumRequest::FetchSnapshot(_) => ApiKey::FetchSnapshot,
        }
    }

    fn in_version(&self, version: i16) -> Result<RequestKind, String> {
        Ok(encode_quorum_request(&self.sent.request, version, &self.cluster_id))
    }
}

pub(crate) struct QuorumClient {
    cluster_id: KafkaString,
    peers: PeerClient<QuorumCall>,
    bad_replies: RepeatedEvents<PeerAddress>,
}

impl QuorumClient {
    pub fn new(node: NodeId, cluster_id: &str, settings: &BrokerSettings) -> QuorumClient {
        let timeout = u64::try_from(settings.typed().controller_quorum_request_timeout_ms).unwrap_or(0);
        QuorumClient {
            cluster_id: cluster_id.into(),
            peers: PeerClient::new(format!("raft-client-{node}"), Duration::from_millis(timeout.max(1))),
            bad_replies: RepeatedEvents::default(),
        }
    }

    /// Returns true if the quorum got an event.
    pub fn advance(&mut self, metadata: &mut MetadataPipeline, sockets: &mut Sockets, now: Now) -> bool {
        for sent in metadata.take_quorum_requests() {
            let to = sent.to.endpoint.clone().into();
            self.peers.send(to, QuorumCall { sent, cluster_id: self.cluster_id.clone() }, now.monotonic);
        }
        let results = self.peers.advance(sockets, now.monotonic);
        let has_any = !results.is_empty();
        for (QuorumCall { sent, .. }, response) in results {
            let event = match response.and_then(|response| self.decode(&sent, &response, now.monotonic)) {
                Some(reply) => QuorumEvent::Reply { id: sent.id, reply },
                None => QuorumEvent::NoReply { id: sent.id },
            };
            metadata.handle(event, now);
        }
        has_any
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.peers.next_deadline()
    }

    fn decode(&mut self, sent: &SentRequest, response: &ResponseKind, now: Monotonic) -> Option<Reply> {
        let error = match decode_reply(response, &sent.to.endpoint.listener) {
            Ok(reply) => return Some(reply),
            Err(error) => error,
        };
        // The peer client has logged a denial, with its cure.
        if missing_right(response).is_some() {
            return None;
        }
        let address = PeerAddress::from(sent.to.endpoint.clone());
        if !self.bad_replies.begins(now, address.clone()) {
            return None;
        }
        if matches!(error, ReplyError::Refused(code) if code == ErrorCode::InconsistentClusterId.code()) {
            tracing::error!(
                %address,
                own_cluster = self.cluster_id.as_str(),
                "the controller at this address belongs to another cluster; correct the address, or format all nodes \
                 with the same --cluster-id"
            );
        } else {
            tracing::warn!(%address, %error, "the quorum cannot use a response; check that a controller listens there");
        }
        None
    }
}
