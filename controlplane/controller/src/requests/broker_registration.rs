//! BrokerRegistration and UnregisterBroker (KIP-631).

use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::event_records::{BrokerChange, EventRecords};
use crate::maintenance::remove_marks;
use crate::request_context::{ActiveController, Decision};
use base::{NodeId, SortedSet, Uuid};
use image::{BrokerRegistration, FEATURE_KRAFT, MetadataRecord, MetadataVersion};
use wire::ErrorCode;
use wire::messages::broker_registration_request::{Feature, Listener};
use wire::messages::register_broker_record::{BrokerEndpoint, BrokerFeature, RegisterBrokerRecord};
use wire::messages::{
    BrokerRegistrationRequest, BrokerRegistrationResponse, UnregisterBrokerRecord, UnregisterBrokerRequest,
    UnregisterBrokerResponse,
};

pub(super) fn register(controller: &ActiveController<'_>, request: &BrokerRegistrationRequest) -> ApiResult<Decision> {
    let state = &controller.state;
    if request.cluster_id != state.options.cluster_id.as_str() {
        let (ours, theirs) = (&state.options.cluster_id, &request.cluster_id);
        let message = format!("Expected cluster ID {ours}, but got cluster ID {theirs}");
        return Err(ApiError::new(ErrorCode::InconsistentClusterId, message));
    }
    let id = NodeId(request.broker_id);
    let existing = state.image.cluster.broker(id);
    let same = existing.filter(|broker| broker.incarnation == request.incarnation_id);
    if let Some(other) = existing.filter(|_| same.is_none()) {
        let must_wait = !(other.fenced && state.options.fenced_may_reregister);
        if must_wait && controller.sessions.has_session(id, other.epoch, controller.now) {
            return Err(ApiError::new(
                ErrorCode::DuplicateBrokerRegistration,
                "Another broker is registered under this id, and its session has not ended.",
            ));
        }
    }
    if request.is_migrating_zk_broker {
        let message = "Controller does not support registering ZK brokers.";
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
    }
    check_directories(state, id, &request.log_dirs)?;
    check_features(controller, &request.features)?;
    let mut records = EventRecords::new(*state);
    if same.is_none() {
        // Before version 3, a broker cannot report a clean shutdown.
        let stored_epoch = existing.map_or(-2, |broker| broker.epoch.0);
        let clean_shutdown = controller.version >= 3 && stored_epoch == request.previous_broker_epoch;
        let has_lost_records = state.elr_enabled() && !clean_shutdown;
        let change = if has_lost_records { BrokerChange::UncleanShutdown(id) } else { BrokerChange::Removed(id) };
        let unfinished = records.leave_isrs(id, change);
        if (has_lost_records && records.leave_elrs(id, change)) || unfinished {
            return Ok(Decision { records: records.into_vec(), response: None });
        }
    }
    // The epoch is the offset of the registration's first record, so each epoch exists once in the cluster.
    let epoch = same.map_or(state.next_offset, |broker| broker.epoch.0);
    records.push(registration_record(state, request, same, epoch));
    let response = BrokerRegistrationResponse { broker_epoch: epoch, ..Default::default() };
    Ok(Decision::divisible(records.into_vec(), response))
}

fn check_directories(state: &ClusterState<'_>, id: NodeId, directories: &[Uuid]) -> ApiResult<()> {
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidRegistration, message));
    if !state.level().has_directories() {
        return Ok(());
    }
    if directories.is_empty() {
        return invalid("No directories specified in request".to_owned());
    }
    if directories.iter().any(|directory| image::cluster::directory_is_reserved(*directory)) {
        return invalid("Reserved directory ID in request".to_owned());
    }
    let unique: SortedSet<&Uuid> = directories.iter().collect();
    if unique.len() != directories.len() {
        return invalid("Duplicate directory ID in request".to_owned());
    }
    for directory in directories {
        if let Some(owner) = state.index.directory_owner(*directory).filter(|owner| *owner != id) {
            return invalid(format!("Broker {owner} is already registered with directory {directory}"));
        }
    }
    Ok(())
}

/// Checks that the broker supports the finalized level of every feature. A feature that the broker does not name is
/// supported at level 0 only.
fn check_features(controller: &ActiveController<'_>, features: &[Feature]) -> ApiResult<()> {
    let check = |name: &str, min: i16, max: i16| {
        let level = controller.finalized_level(name);
        if (min..=max).contains(&level) {
            return Ok(());
        }
        let message = format!(
            "Unable to register because the broker does not support finalized version {level} of {name}. The broker \
             wants a version between {min} and {max}, inclusive."
        );
        Err(ApiError::new(ErrorCode::UnsupportedVersion, message))
    };
    for feature in features {
        check(&feature.name, feature.min_supported_version, feature.max_supported_version)?;
    }
    let is_named = |name: &str| features.iter().any(|feature| feature.name == name);
    if !is_named(MetadataVersion::FEATURE) {
        let message = "Request features do not contain 'metadata.version'";
        return Err(ApiError::new(ErrorCode::InvalidRegistration, message));
    }
    let others = controller.state.image.features.levels.keys().map(|name| name.as_str());
    for name in others.chain([FEATURE_KRAFT]).filter(|name| !is_named(name)) {
        check(name, 0, 0)?;
    }
    Ok(())
}

/// `same` is the present registration, if the broker's incarnation is already registered.
fn registration_record(
    state: &ClusterState<'_>,
    request: &BrokerRegistrationRequest,
    same: Option<&BrokerRegistration>,
    epoch: i64,
) -> MetadataRecord {
    let version = state.level().register_broker_record_version();
    let endpoint = |listener: &Listener| BrokerEndpoint {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
        security_protocol: listener.security_protocol,
        unknown_tags: Default::default(),
    };
    let feature = |feature: &Feature| BrokerFeature {
        name: feature.name.clone(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
        unknown_tags: Default::default(),
    };
    let record = RegisterBrokerRecord {
        broker_id: request.broker_id,
        is_migrating_zk_broker: false,
        incarnation_id: request.incarnation_id,
        broker_epoch: epoch,
        end_points: request.listeners.iter().map(endpoint).collect(),
        features: request.features.iter().map(feature).collect(),
        rack: request.rack.clone(),
        fenced: same.is_none_or(|broker| broker.fenced),
        in_controlled_shutdown: same.is_some_and(|broker| broker.in_controlled_shutdown),
        log_dirs: if version >= 3 { request.log_dirs.clone() } else { Vec::new() },
        cordoned_log_dirs: None,
        unknown_tags: Default::default(),
    };
    MetadataRecord::new(record, version)
}

pub(super) fn unregister(state: &ClusterState<'_>, request: &UnregisterBrokerRequest) -> ApiResult<Decision> {
    let id = NodeId(request.broker_id);
    let Some(broker) = state.image.cluster.broker(id) else {
        let message = format!("Broker ID {id} is not currently registered");
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
    };
    let mut records = EventRecords::new(*state);
    let unfinished = records.leave_isrs(id, BrokerChange::Removed(id));
    if records.leave_elrs(id, BrokerChange::Removed(id)) || unfinished {
        return Ok(Decision { records: records.into_vec(), response: None });
    }
    remove_marks(state.image, id).for_each(|record| records.push(record));
    records.push(MetadataRecord::v0(UnregisterBrokerRecord {
        broker_id: id.0,
        broker_epoch: broker.epoch.0,
        unknown_tags: Default::default(),
    }));
    Ok(Decision::divisible(records.into_vec(), UnregisterBrokerResponse::default()))
}
