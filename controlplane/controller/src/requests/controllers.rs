//! ControllerRegistration and UnregisterController (KIP-919).

use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::maintenance::remove_marks;
use crate::request_context::Decision;
use base::NodeId;
use image::MetadataRecord;
use wire::ErrorCode;
use wire::messages::controller_registration_request::{Feature, Listener};
use wire::messages::register_controller_record::{ControllerEndpoint, ControllerFeature, RegisterControllerRecord};
use wire::messages::{
    ControllerRegistrationRequest, ControllerRegistrationResponse, UnregisterControllerRecord,
    UnregisterControllerRequest, UnregisterControllerResponse,
};

pub(super) fn register(state: &ClusterState<'_>, request: &ControllerRegistrationRequest) -> ApiResult<Decision> {
    if !state.level().has_controller_registration() {
        let message = "The current MetadataVersion is too old to support controller registrations.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    let endpoint = |listener: &Listener| ControllerEndpoint {
        name: listener.name.detached(),
        host: listener.host.detached(),
        port: listener.port,
        security_protocol: listener.security_protocol,
        unknown_tags: Default::default(),
    };
    let feature = |feature: &Feature| ControllerFeature {
        name: feature.name.detached(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
        unknown_tags: Default::default(),
    };
    let record = MetadataRecord::v0(RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: request.incarnation_id,
        zk_migration_ready: false,
        end_points: request.listeners.iter().map(endpoint).collect(),
        features: request.features.iter().map(feature).collect(),
        unknown_tags: Default::default(),
    });
    Decision::atomic(vec![record], ControllerRegistrationResponse::default())
}

pub(super) fn unregister(state: &ClusterState<'_>, request: &UnregisterControllerRequest) -> ApiResult<Decision> {
    let id = NodeId(request.controller_id);
    if id == state.options.node {
        let message = "Controller cannot unregister itself while it is active.";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    if !state.level().has_controller_unregistration() {
        let message = "The current MetadataVersion is too old to support controller unregistration.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    if !state.image.cluster.controllers.contains(&id) {
        let message = format!("Controller ID {id} is not currently registered.");
        return Err(ApiError::new(ErrorCode::ControllerIdNotRegistered, message));
    }
    let record =
        MetadataRecord::v0(UnregisterControllerRecord { controller_id: id.0, unknown_tags: Default::default() });
    let marks = remove_marks(state.image, id).filter(|_| state.image.cluster.broker(id).is_none());
    Decision::atomic(marks.chain([record]).collect(), UnregisterControllerResponse::default())
}
