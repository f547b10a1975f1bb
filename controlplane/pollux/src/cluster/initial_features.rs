//! The feature levels that `pollux format` gives a new cluster.

use crate::cli::FormatArgs;
use crate::drives::configured::ConfiguredDrives;
use crate::start_error::StartError;
use daemon::InitialFeatures;
use settings::NodeConfig;

/// Refuses a release that lacks something which the node needs for its first start.
pub fn initial_features(args: &FormatArgs, config: &NodeConfig) -> Result<InitialFeatures, StartError> {
    let refusal = |reason: String| StartError::Invalid(format!("nothing was changed: {reason}"));
    let cluster = config.broker.cluster();
    let features = InitialFeatures::choose(args.release_version.as_deref(), &args.features, cluster.voters.is_empty());
    let features = features.map_err(refusal)?;
    let release = features.release();
    if !release.has_scram() && !args.node.add_scram.is_empty() {
        return Err(refusal(format!("{release} has no SCRAM users; choose --release-version 3.5 or later")));
    }
    if !release.has_directories() && cluster.is_broker && ConfiguredDrives::of(config)?.drives.len() > 1 {
        return Err(refusal(format!("{release} knows one drive for each node; choose --release-version 3.7 or later")));
    }
    Ok(features)
}
