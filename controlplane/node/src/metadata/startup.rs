//! Formats the metadata directory of a new node, and builds the metadata pipeline from the files of a formatted one.

use crate::events::ControlPlaneOptions;
use crate::metadata::features::supported_features;
use crate::metadata::initial::InitialMetadata;
use crate::metadata::pipeline::MetadataPipeline;
use crate::metadata::quorum_config::{milliseconds, quorum_config, sole_voter};
use crate::metadata::start_error::ControlPlaneStartError;
use crate::metadata::stored_image::stored_image;
use crate::security::rules::Rules;
use base::{NodeId, Now, Random, Uuid};
use bytes::Bytes;
use controller::{Controller, ControllerOptions};
use image::{FeatureRange, MetadataDelta, MetadataImage, MetadataRecord};
use quorum::{
    DirectoryReader, KRaftVersionRange, LoadReport, Quorum, QuorumFormatOptions, QuorumLoadError, ReplicaKey, Step,
    Voter, VoterEndpoint, VoterSet,
};
use settings::SecurityProtocol;
use wire::MetadataRecordKind;

/// One of the voters with which a cluster is formatted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialVoter {
    pub node: NodeId,
    pub directory_id: Uuid,
    /// The name of the controller listener.
    pub listener: String,
    pub host: String,
    pub port: u16,
}

impl InitialVoter {
    pub(crate) fn as_voter(&self) -> Voter {
        let endpoint =
            VoterEndpoint { listener: self.listener.as_str().into(), host: self.host.as_str().into(), port: self.port };
        let key = ReplicaKey { id: self.node, directory: Some(self.directory_id) };
        Voter { key, endpoints: vec![endpoint], versions: KRaftVersionRange::OURS }
    }
}

/// The steps that format an empty directory for a cluster of one node. `directory_id` is the id of that directory.
pub fn format_steps(
    cluster_id: &str,
    node_id: NodeId,
    directory_id: Uuid,
    initial: &InitialMetadata,
    now: Now,
) -> Vec<Step> {
    let voters = VoterSet::new([sole_voter(ReplicaKey { id: node_id, directory: Some(directory_id) })]);
    format_with(cluster_id, node_id, directory_id, voters, initial, now)
}

/// The steps that format an empty directory for one of several nodes. Without `voters`, the node takes them from
/// `controller.quorum.voters`, or from the log of the cluster that it joins.
pub fn format_member_steps(
    cluster_id: &str,
    node_id: NodeId,
    directory_id: Uuid,
    voters: &[InitialVoter],
    initial: &InitialMetadata,
    now: Now,
) -> Vec<Step> {
    format_with(
        cluster_id,
        node_id,
        directory_id,
        VoterSet::new(voters.iter().map(InitialVoter::as_voter)),
        initial,
        now,
    )
}

fn format_with(
    cluster_id: &str,
    node_id: NodeId,
    directory_id: Uuid,
    voters: VoterSet,
    initial: &InitialMetadata,
    now: Now,
) -> Vec<Step> {
    let options = QuorumFormatOptions {
        cluster_id: cluster_id.to_owned(),
        node_id,
        directory_id,
        voters,
        bootstrap: initial.records().iter().map(MetadataRecord::encode).collect(),
    };
    quorum::format_directory(&options, now)
}

/// Returns the pipeline, and what was found in the files.
pub(crate) fn load_metadata(
    options: &ControlPlaneOptions,
    directory: &dyn DirectoryReader,
    now: Now,
    random: &mut Random,
) -> Result<(MetadataPipeline, LoadReport), ControlPlaneStartError> {
    let meta = quorum::read_meta(directory)?.ok_or(QuorumLoadError::NotFormatted)?;
    let seed = Random::from_seed(random.next_u64());
    let (quorum, report) = Quorum::load(quorum_config(options, &meta), directory, now, seed)?;
    let voters: Vec<NodeId> = quorum.voters().iter().map(|voter| voter.key.id).collect();
    let cluster = options.settings.cluster();
    let is_reachable = cluster.is_controller && !cluster.controller_listeners.is_empty();
    if voters.len() > 1 && quorum.voters().contains(&quorum.local()) && !is_reachable {
        let voters: Vec<String> = voters.iter().map(NodeId::to_string).collect();
        return Err(ControlPlaneStartError::VoterWithoutListener(voters.join(", ")));
    }
    // The first node of a cluster may have left the voters. It finds the others in its log.
    let has_left = is_reachable && !voters.contains(&options.node);
    if !cluster.has_peers && !has_left && !quorum.voters().contains(&quorum.local()) {
        let voters: Vec<String> = quorum.voters().iter().map(|voter| voter.key.to_string()).collect();
        return Err(ControlPlaneStartError::OtherVoters(voters.join(", ")));
    }
    let (bootstrap, bootstrap_error) = match read_bootstrap(quorum.bootstrap_records()) {
        Ok(records) => (records, None),
        Err(error) => (Vec::new(), Some(error)),
    };
    let opened = cluster.controller_listeners.iter().map(|listener| &listener.name);
    let mut used = opened.chain(cluster.has_peers.then_some(&cluster.controller_listener_name));
    let is_secured = used.any(|name| options.settings.security_protocol(name) != SecurityProtocol::Plaintext);
    let stored = if is_secured { image_for_logins(directory, &bootstrap)? } else { MetadataImage::default() };
    let rules = Rules::new(options.node, &options.settings, &stored);
    let controller = Controller::new(controller_options(options, &meta.cluster_id, voters, bootstrap));
    let random = Random::from_seed(random.next_u64());
    Ok((MetadataPipeline::new(meta.cluster_id, quorum, controller, rules, bootstrap_error, random), report))
}

/// Voters have to log in to each other before they know what is committed. So the end of the stored log counts until
/// then. The users of formatting count only in a new cluster, because their passwords may have changed since.
fn image_for_logins(
    directory: &dyn DirectoryReader,
    bootstrap: &[MetadataRecord],
) -> Result<MetadataImage, ControlPlaneStartError> {
    let mut image = stored_image(directory)?;
    if image.features.metadata_version.is_none() {
        for user in bootstrap.iter().filter(|it| matches!(it.kind, MetadataRecordKind::UserScramCredential(_))) {
            image::replay(&mut image, &mut MetadataDelta::default(), &user.kind, 0)
                .expect("a user contradicts nothing");
        }
    }
    Ok(image)
}

fn controller_options(
    options: &ControlPlaneOptions,
    cluster_id: &str,
    quorum_nodes: Vec<NodeId>,
    bootstrap: Vec<MetadataRecord>,
) -> ControllerOptions {
    let setting = |name: &str| options.settings.value(name);
    let number = |name: &str| setting(name).and_then(settings::Value::as_integer).unwrap_or(0);
    let balances = setting("auto.leader.rebalance.enable").and_then(settings::Value::as_boolean).unwrap_or(false);
    let balance_interval = milliseconds(number("leader.imbalance.check.interval.seconds").saturating_mul(1000));
    let values = options.settings.typed();
    ControllerOptions {
        node: options.node,
        cluster_id: cluster_id.to_owned(),
        quorum_nodes,
        settings: options.settings.clone(),
        supported_features: supported_features(),
        bootstrap,
        session_timeout: milliseconds(values.broker_session_timeout_ms.into()),
        leader_balance_interval: balances.then_some(balance_interval),
        unclean_election_interval: milliseconds(number("unclean.leader.election.interval.ms")),
        // In Kafka, 0 means no such records.
        idle_interval: Some(milliseconds(values.metadata_max_idle_interval_ms.into()))
            .filter(|interval| !interval.is_zero()),
        fenced_may_reregister: true,
    }
}

/// Decodes the records that a formatting tool has left for the first controller, or returns those of `format_steps` if
/// there are none. Fails if this version does not support them.
fn read_bootstrap(records: &[Bytes]) -> Result<Vec<MetadataRecord>, String> {
    if records.is_empty() {
        return Ok(InitialMetadata::default().records());
    }
    let decode = |bytes: &Bytes| {
        MetadataRecord::decode(bytes).map_err(|error| format!("a bootstrap record cannot be decoded: {error}"))
    };
    let records = records.iter().map(decode).collect::<Result<Vec<MetadataRecord>, String>>()?;
    let supported = supported_features();
    for record in &records {
        let MetadataRecordKind::FeatureLevel(r) = &record.kind else { continue };
        let FeatureRange { min, max } = supported.get(r.name.as_str()).copied().unwrap_or(FeatureRange::DISABLED);
        if !(min..=max).contains(&r.feature_level) {
            return Err(format!(
                "the directory was formatted with feature {} at level {}, but this version supports levels {min} to {max}",
                r.name, r.feature_level
            ));
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::messages::FeatureLevelRecord;

    #[test]
    fn the_records_of_formatting_are_read_back() {
        let encoded: Vec<Bytes> = InitialMetadata::default().records().iter().map(MetadataRecord::encode).collect();
        assert_eq!(read_bootstrap(&encoded).unwrap(), InitialMetadata::default().records());
        assert_eq!(read_bootstrap(&[]).unwrap(), InitialMetadata::default().records());
        assert!(read_bootstrap(&[Bytes::from_static(b"?")]).is_err());
    }

    #[test]
    fn the_error_names_an_unsupported_feature() {
        let record =
            FeatureLevelRecord { name: "share.version".into(), feature_level: 3, unknown_tags: Default::default() };
        let why = read_bootstrap(&[MetadataRecord::v0(record).encode()]).unwrap_err();
        assert!(why.contains("share.version at level 3"), "{why}");
    }
}
