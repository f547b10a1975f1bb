//! What stands in the way of a migration, and what an operator should know before it.

use super::files::{NodeFile, VOTING_LEVEL, endpoints, is_throttle, properties};
use super::source::Source;
use crate::listed;
use base::{SortedMap, SortedSet};
use image::{FEATURE_KRAFT, KnownFeature, MetadataVersion};
use serde::Serialize;
use settings::{BrokerSettings, Catalog, MISSING_VALUE, NodeConfig, Scope, SettingTexts};

/// A finding names so many of its topics.
const NAMED_TOPICS_MAX: usize = 10;
const FILE_NAME: &str = "server.properties";
/// With `fast_failover=auto`, a higher value than the default switches the early steps off.
const FAILOVER_TIMEOUTS: [&str; 3] =
    ["broker.session.timeout.ms", "controller.quorum.fetch.timeout.ms", "replica.lag.time.max.ms"];
/// No request tells these.
const ALWAYS_UNSEEN: [&str; 5] = [
    "whether all brokers have the same passwords and JAAS entries in their files; a template gives each new node the same",
    "the files on the hosts: key stores, keytabs, krb5.conf, and a JAAS file in KAFKA_OPTS; `pollux doctor` checks them \
     on each new host",
    "whether the certificates and principals of the new nodes name their hosts, and have the rights of the old nodes",
    "clients older than Kafka 2.1, which Pollux does not serve",
    "records in the formats before Kafka 0.11; the move of such a replica never ends, and Kafka keeps it",
];

/// Each text names its cause, and after a semicolon its cure.
#[derive(Default, Serialize)]
pub struct Findings {
    pub obstacles: Vec<String>,
    pub warnings: Vec<String>,
    /// What this check cannot see.
    pub unseen: Vec<String>,
}

impl Findings {
    pub(super) fn of(source: &Source, files: &[NodeFile]) -> Findings {
        let mut findings = Findings::default();
        findings.obstacles.extend(source.health.problems.iter().map(|it| format!("the cluster is not healthy: {it}")));
        findings.check_releases(source, files);
        findings.check_features(source);
        findings.check_new_nodes(source, files);
        findings.check_size(source, files);
        files.iter().for_each(|file| findings.check_principals(file));
        findings.check_single_brokers(source);
        findings.check_controllers(source, files);
        findings.check_directories(files);
        let configs: Vec<_> = files.iter().filter_map(|file| Some((file, findings.check_file(file)?))).collect();
        // While a file is refused, the topics are judged by the defaults of Pollux.
        let broker = configs.into_iter().find(|(file, _)| file.broker).map(|(_, config)| config.broker);
        findings.check_stored_settings(source, &broker.unwrap_or_else(|| stand_in(files)));
        findings.note_unseen(source, files);
        for list in [&mut findings.obstacles, &mut findings.warnings] {
            let mut seen = SortedSet::new();
            list.retain(|text| seen.insert(text.clone()));
        }
        findings
    }

    fn check_releases(&mut self, source: &Source, files: &[NodeFile]) {
        let older = source.brokers.iter().filter(|(_, broker)| broker.newest_level < VOTING_LEVEL);
        let older = listed(older.map(|(id, _)| id));
        if !older.is_empty() {
            let has_controllers = files.iter().any(|file| file.controller);
            let list = if has_controllers { &mut self.obstacles } else { &mut self.warnings };
            list.push(format!(
                "the brokers {older} run Kafka older than 4.4, so Pollux can join only as a broker; upgrade Kafka to 4.4 \
                 before you move the controllers"
            ));
        } else if !source.is_quorum_dynamic {
            self.warnings.push(
                "the voters are fixed, because kraft.version is 0; the migration raises it, which cannot be undone"
                    .into(),
            );
        }
    }

    fn check_features(&mut self, source: &Source) {
        for feature in &source.features {
            let (name, level) = (feature.name.as_str(), feature.level);
            let highest = match name {
                MetadataVersion::FEATURE => MetadataVersion::LATEST.0,
                FEATURE_KRAFT => 1,
                _ => KnownFeature::named(name).map_or(0, KnownFeature::highest_level),
            };
            if level > highest {
                self.obstacles.push(format!(
                    "the cluster has {name}={level}, and this release supports up to {highest}; use a newer Pollux, or \
                     lower it with `pollux cluster features downgrade`"
                ));
            } else if name == MetadataVersion::FEATURE && MetadataVersion(level) < MetadataVersion::OLDEST_TO_JOIN {
                self.obstacles.push(format!(
                    "metadata.version is {}, and Pollux needs {}; upgrade Kafka, and run `pollux cluster features upgrade`",
                    MetadataVersion(level),
                    MetadataVersion::OLDEST_TO_JOIN
                ));
            }
        }
    }

    fn check_new_nodes(&mut self, source: &Source, files: &[NodeFile]) {
        let is_taken = |id: i32| source.health.nodes.iter().any(|node| node.id == id && !node.runs_pollux());
        for file in files.iter().filter(|file| is_taken(file.id)) {
            self.obstacles.push(format!("the cluster has a node {} already; give the new node another id", file.id));
        }
        let brokers = files.iter().filter(|file| file.broker).count();
        if brokers < source.replicas_max {
            self.obstacles.push(format!(
                "some partitions have {} replicas, and each needs a broker of its own, but there are {brokers} new \
                 brokers; add more, or lower the number with `pollux cluster replicate --reduce`",
                source.replicas_max
            ));
        }
        let mut owners: SortedMap<String, i32> = SortedMap::new();
        for file in files {
            let listeners = file.settings.get("listeners").into_iter().flat_map(|list| endpoints(list));
            for address in listeners.map(|endpoint| endpoint.address(&file.host)) {
                if let Some(other) = owners.insert(address.clone(), file.id).filter(|other| *other != file.id) {
                    self.obstacles.push(format!(
                        "the nodes {other} and {} would both listen on {address}; give one other ports with --set \
                         ID:listeners=... and --set ID:advertised.listeners=...",
                        file.id
                    ));
                }
            }
        }
    }

    fn check_size(&mut self, source: &Source, files: &[NodeFile]) {
        let brokers = files.iter().filter(|file| file.broker).count();
        let controllers = files.iter().filter(|file| file.controller).count();
        for (kind, old, new) in
            [("brokers", source.brokers.len(), brokers), ("voters", source.voters.len(), controllers)]
        {
            if (1..old).contains(&new) {
                self.warnings.push(format!(
                    "{new} new {kind} would replace {old}; add nodes, or give `pollux migration step` --accept-fewer-nodes"
                ));
            }
        }
    }

    /// The cluster does not tell every name of an old host.
    fn check_principals(&mut self, file: &NodeFile) {
        for (name, entry) in file.settings.iter().filter(|(name, _)| name.ends_with("sasl.jaas.config")) {
            let principal = entry.split_once("principal=\"").and_then(|(_, rest)| rest.split(['"', '@']).next());
            if principal.and_then(|it| it.split_once('/')).is_some_and(|(_, host)| host != file.host) {
                self.warnings.push(format!(
                    "the principal in {name} of node {} does not name its host {}; correct it in the file",
                    file.id, file.host
                ));
            }
        }
    }

    /// The files have these settings. But a default of the cluster wins over a file, and a file cannot be changed live.
    fn check_single_brokers(&mut self, source: &Source) {
        for (id, broker) in &source.brokers {
            let own = broker.settings.iter().filter(|it| it.source == "node" && !is_throttle(&it.name));
            for name in own.map(|setting| &setting.name).filter(|name| *name != "cordoned.log.dirs") {
                let cure = match source.cluster_defaults.contains_key(name) {
                    true => {
                        "a default of the cluster overrides it in a file, so set it for each new node with `pollux cluster settings set --node`"
                    }
                    false => "it goes into the file of the node that follows this broker",
                };
                self.warnings
                    .push(format!("broker {id} has its own dynamic {name}, which passes to no other id; {cure}"));
            }
            let hosts = broker.value("advertised.listeners").into_iter().flat_map(endpoints).map(|it| it.host);
            if hosts.collect::<SortedSet<_>>().len() > 1 {
                self.warnings.push(format!(
                    "broker {id} advertises several hosts, and the new files have one; correct advertised.listeners there"
                ));
            }
        }
    }

    fn check_controllers(&mut self, source: &Source, files: &[NodeFile]) {
        match &source.controller {
            Some(Err(reasons)) if files.iter().any(|file| file.controller) => self.obstacles.push(format!(
                "the new controllers need the settings of the old ones, such as delete.topic.enable, and none tells \
                 them ({reasons}); give the file of one with --controller-template"
            )),
            Some(Ok(old)) => {
                let names: SortedSet<&String> = files.iter().flat_map(|file| &file.unlike_controller).collect();
                self.warnings.extend((!names.is_empty()).then(|| {
                    format!(
                        "controller {} differs from the brokers in {}, and a new node with both roles follows its \
                         broker; choose each value with --set, or keep the roles apart with --controller",
                        old.id,
                        listed(names)
                    )
                }));
            }
            _ => {}
        }
    }

    fn check_directories(&mut self, files: &[NodeFile]) {
        let nodes = listed(files.iter().filter(|file| file.has_old_directories).map(|file| file.id));
        if !nodes.is_empty() {
            self.warnings.push(format!(
                "the nodes {nodes} have the paths of their brokers' log directories; mount an empty drive for each, or \
                 name others with --set log.dirs=..."
            ));
        }
    }

    fn check_failover(&mut self, file: &NodeFile, settings: &BrokerSettings) {
        if settings.has_fast_failover() || file.settings.keys().any(|name| name.ends_with("fast_failover")) {
            return;
        }
        let is_raised = |(name, value): &(&String, &String)| {
            let known = Catalog::get().find(Scope::Broker, name).filter(|_| FAILOVER_TIMEOUTS.contains(&name.as_str()));
            known.is_some_and(|it| it.parse(value).is_ok_and(|own| own.as_integer() > it.default_value().as_integer()))
        };
        let raised = listed(file.settings.iter().filter(is_raised).map(|(name, value)| format!("{name}={value}")));
        self.warnings.push(format!(
            "fast failover is off, because a timeout is above its default ({raised}), so clients wait as long as with \
             Kafka when a node fails; add --set fast_failover=true to have it all the same"
        ));
    }

    /// Reads a file as its node will. What depends on the new host is left out.
    fn check_file(&mut self, file: &NodeFile) -> Option<NodeConfig> {
        file.settings.iter().for_each(|(name, value)| self.check_login_setting(name, value));
        let portable = file.settings.iter().filter(|(_, value)| *value != MISSING_VALUE && !value.contains("${"));
        match NodeConfig::read(FILE_NAME, &properties(portable), &[]) {
            Ok(config) => {
                self.warnings.extend(config.warnings.iter().map(|line| without_place(line)));
                self.check_failover(file, &config.broker);
                Some(config)
            }
            Err(error) => {
                self.obstacles.extend(error.reason.lines().filter(|line| line.contains(": ")).map(without_place));
                None
            }
        }
    }

    fn check_login_setting(&mut self, name: &str, value: &str) {
        if value == MISSING_VALUE {
            return;
        }
        if name.ends_with("sasl.enabled.mechanisms") {
            let named = value.split(',').map(str::trim).filter(|mechanism| !mechanism.is_empty());
            self.obstacles.extend(named.filter_map(|it| Some(sasl::Mechanism::parse(name, it).err()?.to_string())));
        } else if name.contains("sasl.") && name.ends_with(".class") && !sasl::is_class_of_kafka(value) {
            self.obstacles.push(format!(
                "{name} is {value}, and Pollux loads no Java class; see controlplane/pollux/docs/security.md for the \
                 logins that it has"
            ));
        }
    }

    fn check_stored_settings(&mut self, source: &Source, broker: &BrokerSettings) {
        let of_cluster = settings::unserved_dynamic_settings(broker, &source.cluster_defaults, &SettingTexts::new());
        self.obstacles.extend(of_cluster.iter().map(|why| format!("dynamic broker settings: {why}")));
        let mut topics: SortedMap<String, Vec<&String>> = SortedMap::new();
        for (topic, overrides) in &source.topics {
            for why in settings::unserved_topic_settings(broker, overrides) {
                topics.entry(why).or_default().push(topic);
            }
        }
        for (why, topics) in topics {
            let (named, others) = topics.split_at(topics.len().min(NAMED_TOPICS_MAX));
            let rest = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            self.obstacles.push(format!("topic {}{rest}: {why}", listed(named)));
        }
    }

    fn note_unseen(&mut self, source: &Source, files: &[NodeFile]) {
        let missing: SortedSet<&String> = files.iter().flat_map(|file| &file.missing).collect();
        if !missing.is_empty() {
            self.unseen.push(format!(
                "the values of {}, which nodes hide; give a broker's file with --template and a controller's with \
                 --controller-template, or replace each {MISSING_VALUE}",
                listed(missing)
            ));
        }
        if source.unreadable_topics > 0 {
            self.unseen.push(format!(
                "{} topics, which you may not describe, or whose settings you may not read",
                source.unreadable_topics
            ));
        }
        let separate = listed(source.health.nodes.iter().filter(|node| !node.broker).map(|node| node.id));
        if !separate.is_empty() {
            self.unseen.push(format!(
                "the release of the controllers {separate}, and whether all of them have the same settings"
            ));
        }
        self.unseen.extend(ALWAYS_UNSEEN.map(str::to_owned));
    }
}

/// The settings that decide which topics a broker can serve.
fn stand_in(files: &[NodeFile]) -> BrokerSettings {
    let names = ["socket.request.max.bytes", "remote.log.storage.system.enable"];
    let mut texts: SettingTexts = [("node.id", "1"), ("process.roles", "broker"), ("controller.listener.names", "C")]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
    let minimal = BrokerSettings::from_file(&texts).expect("these settings are all that a broker needs");
    texts.extend(
        files.iter().take(1).flat_map(|file| file.settings.clone()).filter(|(name, _)| names.contains(&&**name)),
    );
    BrokerSettings::from_file(&texts).unwrap_or(minimal)
}

/// The same finding has another line in each file.
fn without_place(line: &str) -> String {
    let text = line.trim_start();
    let is_placed = text.starts_with(FILE_NAME) || text.starts_with("configuration: ");
    text.split_once(": ").filter(|_| is_placed).map_or(text, |(_, text)| text).to_owned()
}
