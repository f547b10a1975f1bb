//! What a client can read of the cluster that is to be taken over.

use client::{
    Address, ClientError, ClientResult, Cluster, ClusterFeature, ErrorKind, Health, SettingEntry, SettingsOwner, Target,
};
use settings::SettingTexts;
use std::collections::BTreeMap;

pub(super) struct Source {
    pub health: Health,
    /// The first controller listener of each voter, if the cluster tells it.
    pub voters: BTreeMap<i32, Option<Address>>,
    pub is_quorum_dynamic: bool,
    pub features: Vec<ClusterFeature>,
    /// The running brokers of Kafka.
    pub brokers: BTreeMap<i32, OldBroker>,
    /// Without the hidden ones.
    pub cluster_defaults: SettingTexts,
    /// What each topic sets itself.
    pub topics: BTreeMap<String, SettingTexts>,
    /// The topics whose settings the user may not read.
    pub unreadable_topics: usize,
    /// The most replicas of any partition.
    pub replicas_max: usize,
}

pub(super) struct OldBroker {
    pub settings: Vec<SettingEntry>,
    /// The highest metadata.version that it supports, which tells its release.
    pub newest_level: i16,
}

impl OldBroker {
    pub fn value(&self, name: &str) -> Option<&str> {
        self.settings.iter().find(|setting| setting.name == name)?.value.as_deref()
    }
}

impl Source {
    pub fn read(cluster: &mut Cluster) -> ClientResult<Source> {
        let quorum = client::quorum_members(cluster).map_err(explain_missing_quorum)?;
        let health = client::check_health(cluster)?;
        let mut brokers = BTreeMap::new();
        let running = health.nodes.iter().filter(|node| node.broker && node.state == client::NodeState::Up);
        for node in running.filter(|node| !node.runs_pollux()) {
            let settings = client::describe_settings(cluster, SettingsOwner::Node(node.id))?;
            let features = client::describe_features(cluster, Target::Node(node.id))?;
            let versions = features.iter().find(|feature| feature.name == image::MetadataVersion::FEATURE);
            brokers.insert(node.id, OldBroker { settings, newest_level: versions.map_or(0, |it| it.max_level) });
        }
        let metadata = cluster.metadata(None)?;
        let partitions = metadata.topics.values().flatten().flat_map(|topic| &topic.partitions);
        let mut source = Source {
            health,
            voters: quorum.voters.iter().map(|it| (it.id, it.endpoints.first().map(|at| at.address.clone()))).collect(),
            is_quorum_dynamic: quorum.kraft_version > 0,
            features: client::describe_features(cluster, Target::Any)?,
            brokers,
            cluster_defaults: set_for(
                SettingsOwner::Cluster,
                client::describe_settings(cluster, SettingsOwner::Cluster)?,
            ),
            topics: BTreeMap::new(),
            unreadable_topics: client::count_hidden_topics(cluster)?,
            replicas_max: partitions.map(|partition| partition.replicas.len()).max().unwrap_or(0),
        };
        source.read_topics(cluster, &Vec::from_iter(metadata.topics.keys().map(String::as_str)))?;
        Ok(source)
    }

    fn read_topics(&mut self, cluster: &mut Cluster, names: &[&str]) -> ClientResult<()> {
        let owners: Vec<SettingsOwner<'_>> = names.iter().map(|name| SettingsOwner::Topic(name)).collect();
        client::describe_many_settings(cluster, Target::Any, &owners, None, |index, settings| {
            match settings {
                Ok(settings) => drop(self.topics.insert(names[index].to_owned(), set_for(owners[index], settings))),
                Err(error) if error.kind() == ErrorKind::Denied => self.unreadable_topics += 1,
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
            Ok(())
        })
    }
}

fn set_for(owner: SettingsOwner<'_>, settings: Vec<SettingEntry>) -> SettingTexts {
    let own = settings.into_iter().filter(|setting| setting.source == owner.source());
    own.filter_map(|setting| Some((setting.name, setting.value?))).collect()
}

fn explain_missing_quorum(error: ClientError) -> ClientError {
    match error.kind() {
        ErrorKind::Unsupported => error.with_advice(
            "this cluster runs with ZooKeeper, or is a service that takes no nodes of yours. Move it to KRaft first, or \
             copy it with MirrorMaker (controlplane/pollux/docs/mirroring.md)",
        ),
        _ => error,
    }
}
