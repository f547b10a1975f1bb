//! UpdateFeatures: changes the finalized feature levels (KIP-584, KIP-1022).

use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::records::{config, feature_level};
use crate::request_context::{ActiveController, Decision};
use base::{NodeId, SortedMap};
use image::{
    FEATURE_ELR, FEATURE_KRAFT, FeatureRange, KnownFeature, MetadataRecord, MetadataVersion, Resource, resource_type,
};
use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::update_features_response::UpdatableFeatureResult;
use wire::messages::{NoOpRecord, UpdateFeaturesRequest, UpdateFeaturesResponse};
use wire::{ErrorCode, KafkaString};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UpgradeType {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
}

pub(super) fn decide(controller: &ActiveController<'_>, request: &UpdateFeaturesRequest) -> ApiResult<Decision> {
    let records = feature_records(controller, request).map_err(|error| {
        let why = error.message.unwrap_or_default();
        let message = format!("The update failed for all features since the following feature had an error: {why}");
        ApiError::new(error.code, message)
    })?;
    let result = |update: &FeatureUpdateKey| UpdatableFeatureResult {
        feature: update.feature.clone(),
        error_code: 0,
        // Kafka sends the name of the error code.
        error_message: Some("NONE".into()),
        unknown_tags: Default::default(),
    };
    let has_results = controller.version <= 1;
    let results = if has_results { request.feature_updates.iter().map(result).collect() } else { Vec::new() };
    let response = UpdateFeaturesResponse { error_message: None, results, ..Default::default() };
    Ok(Decision::atomic(records, response)?.validate_only(request.validate_only))
}

fn feature_records(
    controller: &ActiveController<'_>,
    request: &UpdateFeaturesRequest,
) -> ApiResult<Vec<MetadataRecord>> {
    let (state, updates) = (&controller.state, &request.feature_updates);
    let mut proposed: SortedMap<&str, i16> =
        state.image.features.levels.iter().map(|(name, level)| (name.as_str(), *level)).collect();
    proposed.insert(MetadataVersion::FEATURE, state.level().0);
    proposed.extend(updates.iter().map(|update| (update.feature.as_str(), update.max_version_level)));
    let mut records = Vec::new();
    for update in updates {
        records.extend(update_feature(controller, update, &proposed)?);
    }
    if updates.iter().any(|update| update.feature == FEATURE_ELR && update.max_version_level > 0) {
        records.splice(..0, min_isr_records(state));
    }
    Ok(records)
}

fn update_feature(
    controller: &ActiveController<'_>,
    update: &FeatureUpdateKey,
    proposed: &SortedMap<&str, i16>,
) -> ApiResult<Option<MetadataRecord>> {
    let state = &controller.state;
    let (name, level) = (update.feature.as_str(), update.max_version_level);
    let upgrade_type = match update.upgrade_type {
        1 => UpgradeType::Upgrade,
        2 => UpgradeType::SafeDowngrade,
        3 => UpgradeType::UnsafeDowngrade,
        _ => return Err(invalid_level(name, level, "The controller does not support the given upgrade type.")),
    };
    let current = controller.finalized_level(name);
    if level < 0 {
        return Err(invalid_level(name, level, "A feature version cannot be less than 0."));
    }
    if let Some(why) = unsupporting_node(state, name, level) {
        return Err(invalid_level(name, level, why));
    }
    if level < current && upgrade_type == UpgradeType::Upgrade {
        let why = "Can't downgrade the version of this feature without setting the upgrade type to either safe or \
                   unsafe downgrade.";
        return Err(invalid_level(name, level, why));
    }
    if level > current && upgrade_type != UpgradeType::Upgrade {
        return Err(invalid_level(name, level, "Can't downgrade to a newer version."));
    }
    match name {
        MetadataVersion::FEATURE => metadata_version_record(state, level, upgrade_type).map(Some),
        // The level is in the quorum's control records, which the caller appends first. The response has to wait for
        // their commit, so a record without content follows.
        FEATURE_KRAFT if upgrade_type == UpgradeType::Upgrade => Ok(Some(MetadataRecord::v0(NoOpRecord::default()))),
        FEATURE_KRAFT if level == current => Ok(None),
        FEATURE_KRAFT => Err(invalid_level(name, level, "Can't downgrade the version of this feature.")),
        _ => {
            check_dependencies(name, level, proposed)?;
            Ok(Some(feature_level(name, level)))
        }
    }
}

fn invalid_level(feature: &str, level: i16, why: impl std::fmt::Display) -> ApiError {
    let message = format!("Invalid update version {level} for feature {feature}. {why}");
    ApiError::new(ErrorCode::InvalidUpdateVersion, message)
}

/// Names a broker or controller that does not support this level, or may not. `None` if all of them do.
fn unsupporting_node(state: &ClusterState<'_>, name: &str, level: i16) -> Option<String> {
    let (local, cluster) = (state.options.node, &state.image.cluster);
    let own = state.options.supported_features.get(name).copied().unwrap_or(FeatureRange::DISABLED);
    let range =
        |features: &SortedMap<KafkaString, FeatureRange>| features.get(name).copied().unwrap_or(FeatureRange::DISABLED);
    let brokers = cluster.brokers.values().map(|broker| (format!("Broker {}", broker.id), range(&broker.features)));
    let controllers_register = state.level().has_controller_registration();
    let others = cluster.controllers.iter().filter(|(id, _)| controllers_register && **id != local);
    let controllers = others.map(|(id, other)| {
        let feature = other.features.iter().find(|feature| feature.name == name);
        let range = feature.map(|f| FeatureRange { min: f.min_supported_version, max: f.max_supported_version });
        (format!("Controller {id}"), range.unwrap_or(FeatureRange::DISABLED))
    });
    let mut nodes = std::iter::once((format!("Local controller {local}"), own)).chain(brokers).chain(controllers);
    if let Some((node, range)) = nodes.find(|(_, range)| !range.contains(level)) {
        return Some(match range {
            FeatureRange { max: 0, .. } => format!("{node} does not support this feature."),
            FeatureRange { min, max } if min == max => format!("{node} only supports versions {min}"),
            FeatureRange { min, max } => format!("{node} only supports versions {min}-{max}"),
        });
    }
    let is_known = |id: &NodeId| *id == local || cluster.controllers.contains(id);
    let absent = state.options.quorum_nodes.iter().find(|id| controllers_register && !is_known(id))?;
    Some(format!("controller {absent} has not registered, and may not support this feature"))
}

fn metadata_version_record(
    state: &ClusterState<'_>,
    level: i16,
    upgrade_type: UpgradeType,
) -> ApiResult<MetadataRecord> {
    let (current, new) = (state.level(), MetadataVersion(level));
    if !(MetadataVersion::MINIMUM..=MetadataVersion::LATEST_TESTING).contains(&new) {
        let (min, max) = (MetadataVersion::MINIMUM.0, MetadataVersion::LATEST_TESTING.0);
        let message = format!("Invalid metadata.version {level}. Valid versions are from {min} to {max}.");
        return Err(ApiError::new(ErrorCode::InvalidUpdateVersion, message));
    }
    if new < current && new.metadata_differs(current) {
        let why = if upgrade_type == UpgradeType::UnsafeDowngrade {
            "Unsafe metadata downgrade is not supported in this version."
        } else {
            "Refusing to perform the requested downgrade because it might delete metadata information."
        };
        let message = format!("Unsupported metadata.version downgrade from {} to {level}. {why}", current.0);
        return Err(ApiError::new(ErrorCode::InvalidUpdateVersion, message));
    }
    Ok(feature_level(MetadataVersion::FEATURE, level))
}

/// ELR requires the same min.insync.replicas on all nodes. These records store it as the cluster's default and remove
/// the values of single brokers.
fn min_isr_records(state: &ClusterState<'_>) -> Vec<MetadataRecord> {
    let name = "min.insync.replicas";
    let mut records = Vec::new();
    if !state.stored_config(&Resource::broker_default()).contains_key(name) {
        let minimum = state.options.settings.typed().min_insync_replicas.to_string();
        records.push(config(resource_type::BROKER, "", name, Some(&minimum)));
    }
    let brokers = state.image.configs.iter().filter(|(resource, overrides)| {
        let is_one_broker = resource.resource_type == resource_type::BROKER && !resource.name.is_empty();
        is_one_broker && overrides.contains_key(name)
    });
    records.extend(brokers.map(|(resource, _)| config(resource_type::BROKER, &resource.name, name, None)));
    records
}

fn check_dependencies(name: &str, level: i16, proposed: &SortedMap<&str, i16>) -> ApiResult<()> {
    let Some(feature) = KnownFeature::named(name) else {
        return Err(invalid_level(name, level, format!("Feature {name} not found.")));
    };
    let Some(MetadataVersion(required)) = feature.required_version(level) else {
        return Err(invalid_level(name, level, format!("No feature:{name} with feature level {level}")));
    };
    if proposed.get(MetadataVersion::FEATURE).is_none_or(|version| *version < required) {
        let depends = format!("it depends on metadata.version level {required}");
        return Err(invalid_level(name, level, format!("{name} could not be set to {level} because {depends}")));
    }
    Ok(())
}
