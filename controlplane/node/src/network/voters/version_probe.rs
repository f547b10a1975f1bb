//! Asks a future voter which levels of kraft.version it supports. The answer also proves that the leader can reach it.

use crate::network::events::{PeerKind, SocketId};
use crate::network::frames::FrameHead;
use crate::network::peer_client::versions_request;
use crate::network::sockets::{PeerAddress, Sockets};
use controller::ApiError;
use image::FEATURE_KRAFT;
use quorum::KRaftVersionRange;
use wire::{ApiKey, ErrorCode, ResponseKind};

/// Before version 4, ApiVersions omits features whose lowest level is 0, such as kraft.version.
const HEAD: FrameHead = FrameHead { api: ApiKey::ApiVersions, version: 4, correlation_id: 0 };

pub(super) struct VersionProbe {
    address: PeerAddress,
    socket: SocketId,
    levels: Option<KRaftVersionRange>,
}

impl VersionProbe {
    pub fn send(address: PeerAddress, sockets: &mut Sockets) -> VersionProbe {
        let socket = sockets.connect(&address, PeerKind::Controller);
        let frame = HEAD.encode_request(Some("raft-client"), &versions_request().into());
        sockets.send(socket, frame.expect("the request has no foreign content"));
        VersionProbe { address, socket, levels: None }
    }

    /// `None` until the node has answered.
    pub fn levels(&mut self, sockets: &mut Sockets) -> Result<Option<KRaftVersionRange>, ApiError> {
        let Some(arrival) = sockets.next_arrival(self.socket) else { return Ok(self.levels) };
        let response = match arrival.and_then(|frame| HEAD.decode_response(&frame)) {
            Ok(ResponseKind::ApiVersions(response)) if response.error_code == 0 => response,
            Ok(_) => return Err(self.failure("it refuses ApiVersions")),
            Err(reason) => return Err(self.failure(&reason)),
        };
        if !response.api_keys.iter().any(|api| api.api_key == ApiKey::Vote.code()) {
            return Err(ApiError::invalid(format!("{} is not a controller listener.", self.address)));
        }
        let feature = response.supported_features.iter().find(|feature| feature.name == FEATURE_KRAFT);
        let (min, max) = feature.map_or((0, 0), |feature| (feature.min_version, feature.max_version));
        self.levels = Some(KRaftVersionRange { min, max });
        Ok(self.levels)
    }

    pub fn failure(&self, reason: &str) -> ApiError {
        let message = format!("The active controller cannot reach the new voter at {}: {reason}.", self.address);
        ApiError::new(ErrorCode::RequestTimedOut, message)
    }

    pub fn close(self, sockets: &mut Sockets) {
        sockets.close(self.socket);
    }
}
