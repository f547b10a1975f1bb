//! Reads and changes the levels of a cluster's features (KIP-584, KIP-1022).

use super::settings::Effect;
use super::spreading::await_spreading;
use base::SortedMap;
use client::connection::api_versions_request;
use client::{ClientError, ClientResult as Result, Cluster, ErrorKind, Subject, Target, check};
use serde::Serialize;
use wire::ApiKey;
use wire::messages::UpdateFeaturesRequest;
use wire::messages::update_features_request::FeatureUpdateKey;

/// From this version of ApiVersions on, a broker also lists the features whose lowest level is 0.
pub(super) const ALL_FEATURES_VERSION: i16 = 4;

#[derive(Clone, Debug, Serialize)]
pub struct ClusterFeature {
    pub name: String,
    /// The level that holds in the whole cluster. 0 is off.
    pub level: i16,
    /// What the broker that has answered supports.
    pub min_level: i16,
    pub max_level: i16,
}

/// The numbers are the upgrade types of UpdateFeatures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeatureDirection {
    Upgrade = 1,
    Downgrade = 2,
    /// The controller may delete metadata that the lower level cannot hold.
    UnsafeDowngrade = 3,
}

/// Sorted by name.
pub fn describe_features(cluster: &mut Cluster, broker: Target<'_>) -> Result<Vec<ClusterFeature>> {
    cluster.retry(|cluster| features_of(cluster, broker))
}

fn features_of(cluster: &mut Cluster, broker: Target<'_>) -> Result<Vec<ClusterFeature>> {
    let response = cluster.call(broker, ALL_FEATURES_VERSION, &api_versions_request())?;
    check(response.error_code, None, Subject::Cluster)?;
    let features = response.supported_features.iter().map(|supported| ClusterFeature {
        name: supported.name.to_string(),
        level: response
            .finalized_features
            .iter()
            .find(|it| it.name == supported.name)
            .map_or(0, |it| it.max_version_level),
        min_level: supported.min_version,
        max_level: supported.max_version,
    });
    let mut features: Vec<ClusterFeature> = features.collect();
    features.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    Ok(features)
}

/// A controller of Kafka 4 makes all changes or none. An older one may make some.
pub fn change_features(
    cluster: &mut Cluster,
    levels: &SortedMap<String, i16>,
    direction: FeatureDirection,
    effect: Effect,
) -> Result<()> {
    let update = |(name, level): (&String, &i16)| FeatureUpdateKey {
        feature: name.as_str().into(),
        max_version_level: *level,
        upgrade_type: direction as i8,
        ..Default::default()
    };
    cluster.retry(|cluster| {
        let version = cluster.version(Target::Controller, ApiKey::UpdateFeatures, 2)?;
        if version == 0 {
            let text = "the broker is too old to check a change of features before it makes it; upgrade it";
            return Err(ClientError::new(ErrorKind::Unsupported, text));
        }
        let request = UpdateFeaturesRequest {
            timeout_ms: cluster.timeout_ms(),
            feature_updates: levels.iter().map(update).collect(),
            validate_only: effect == Effect::Validate,
            ..Default::default()
        };
        let response = cluster.call(Target::Controller, version, &request)?;
        check(response.error_code, response.error_message.as_deref(), Subject::Cluster)?;
        response.results.iter().try_for_each(|it| check(it.error_code, it.error_message.as_deref(), Subject::Cluster))
    })?;
    if effect == Effect::Apply {
        await_spreading(cluster, &|cluster, broker| {
            Ok(features_of(cluster, broker)?
                .iter()
                .all(|it| levels.get(&it.name).is_none_or(|level| *level == it.level)))
        });
    }
    Ok(())
}
