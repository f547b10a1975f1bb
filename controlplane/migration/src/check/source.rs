//! What a client can read of the cluster that is to be taken over.

use admin_client::{ClusterFeature, Health, SettingEntry, SettingsOwner};
use base::SortedMap;
use client::{Address, ClientError, ClientResult, Cluster, ErrorKind, Target};
use settings::SettingTexts;

pub(super) struct Source {
    pub health: Health,
    /// The first controller listener of each voter, if the cluster tells it.
    pub voters: SortedMap<i32, Option<Address>>,
    pub is_quorum_dynamic: bool,
    pub features: Vec<ClusterFeature>,
    /// The running brokers of Kafka.
    pub brokers: SortedMap<i32, OldBroker>,
    /// The voter whose settings the new controllers follow. The error says why each voter of Kafka hides them.
    pub controller: Option<Result<OldController, String>>,
    /// Without the hidden ones.
    pub cluster_defaults: SettingTexts,
    /// What each topic sets itself.
    pub topics: SortedMap<String, SettingTexts>,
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

pub(super) struct OldController {
    pub id: i32,
    /// It is no broker, so no broker's file tells its settings.
    pub is_separate: bool,
    pub settings: Vec<SettingEntry>,
}

impl OldBroker {
    pub fn value(&self, name: &str) -> Option<&str> {
        self.settings.iter().find(|setting| setting.name == name)?.value.as_deref()
    }
}

impl Source {
    /// The file of a controller stands in for the settings that no controller has told.
    pub fn add_controller_file(&mut self, file: &SettingTexts) {
        let Some(Err(_)) = self.controller else { return };
        let entry = |(name, value): (&String, &String)| SettingEntry {
            name: name.clone(),
            value: Some(value.clone()),
            source: "static",
            fallback: None,
            read_only: true,
            sensitive: false,
        };
        let id = file.get("node.id").and_then(|id| id.trim().parse().ok()).or(self.voters.keys().next().copied());
        let settings = file.iter().map(entry).collect();
        self.controller = Some(Ok(OldController { id: id.unwrap_or_default(), is_separate: true, settings }));
    }

    pub fn read(cluster: &mut Cluster) -> ClientResult<Source> {
        let quorum = admin_client::quorum_members(cluster).map_err(explain_missing_quorum)?;
        let health = admin_client::check_health(cluster)?;
        let mut brokers = SortedMap::new();
        let running = health.nodes.iter().filter(|node| node.broker && node.state == admin_client::NodeState::Up);
        for node in running.filter(|node| !node.runs_pollux()) {
            let settings = admin_client::describe_settings(cluster, SettingsOwner::Node(node.id))?;
            let features = admin_client::describe_features(cluster, Target::Node(node.id))?;
            let versions = features.iter().find(|feature| feature.name == image::MetadataVersion::FEATURE);
            brokers.insert(node.id, OldBroker { settings, newest_level: versions.map_or(0, |it| it.max_level) });
        }
        let controller = read_controller(cluster, &health, &brokers);
        let metadata = cluster.metadata(None)?;
        let partitions = metadata.topics.values().flatten().flat_map(|topic| &topic.partitions);
        let mut source = Source {
            health,
            voters: quorum.voters.iter().map(|it| (it.id, it.endpoints.first().map(|at| at.address.clone()))).collect(),
            is_quorum_dynamic: quorum.kraft_version > 0,
            features: admin_client::describe_features(cluster, Target::Any)?,
            brokers,
            controller,
            cluster_defaults: set_for(
                SettingsOwner::Cluster,
                admin_client::describe_settings(cluster, SettingsOwner::Cluster)?,
            ),
            topics: SortedMap::new(),
            unreadable_topics: admin_client::count_hidden_topics(cluster)?,
            replicas_max: partitions.map(|partition| partition.replicas.len()).max().unwrap_or(0),
        };
        source.read_topics(cluster, &Vec::from_iter(metadata.topics.keys().map(String::as_str)))?;
        Ok(source)
    }

    fn read_topics(&mut self, cluster: &mut Cluster, names: &[&str]) -> ClientResult<()> {
        let owners: Vec<SettingsOwner<'_>> = names.iter().map(|name| SettingsOwner::Topic(name)).collect();
        admin_client::describe_many_settings(cluster, Target::Any, &owners, None, |index, settings| {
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

/// The active controller comes first, because its settings hold now. `None` if all voters run Pollux.
fn read_controller(
    cluster: &mut Cluster,
    health: &Health,
    brokers: &SortedMap<i32, OldBroker>,
) -> Option<Result<OldController, String>> {
    let any_broker = brokers.values().next()?;
    let mut voters = Vec::from_iter(health.nodes.iter().filter(|node| node.controller && !node.runs_pollux()));
    voters.sort_by_key(|node| !node.active_controller);
    let mut reasons = Vec::new();
    for node in voters {
        let settings = match brokers.get(&node.id) {
            Some(broker) => Ok(broker.settings.clone()),
            None => admin_client::controller_settings(cluster, node.id, &any_broker.settings),
        };
        match settings {
            Ok(settings) => return Some(Ok(OldController { id: node.id, is_separate: !node.broker, settings })),
            Err(error) => reasons.push(format!("controller {}: {error}", node.id)),
        }
    }
    (!reasons.is_empty()).then(|| Err(reasons.join(", ")))
}

fn set_for(owner: SettingsOwner<'_>, settings: Vec<SettingEntry>) -> SettingTexts {
    let own = settings.into_iter().filter(|setting| setting.source == owner.source());
    own.filter_map(|setting| Some((setting.name, setting.value?))).collect()
}

fn explain_missing_quorum(error: ClientError) -> ClientError {
    match error.kind() {
        ErrorKind::Unsupported => error.with_advice(
            "this cluster runs with ZooKeeper, or is a service that takes no nodes of yours. Move it to KRaft first, or \
             copy it with MirrorMaker (controlplane/pollux/docs/migration.md)",
        ),
        _ => error,
    }
}
