//! The configuration of a node: options of Pollux, and Kafka's settings. It combines the sources in their order.

use crate::broker::BrokerSettings;
use crate::input::bitnami::ensure_client_auth_is_chosen;
use crate::input::command_line::read_override;
use crate::input::container::container_defaults;
use crate::input::environment::{file_named_by, listeners_for, read_secret_files, read_variables, warn_of_unused};
use crate::input::file::read_file;
use crate::input::findings::{ConfigError, Findings, Place};
use crate::input::item::{Item, kafka_item, overlay, written_texts};
use crate::input::placeholders::{check_providers_exist, resolved};
use crate::input::written::Written;
use crate::is_loopback;
use crate::node::binding::choose_families;
use crate::node::budgets::{NetworkOptions, UnsetBudgets};
use crate::node::cluster_id::GivenClusterId;
use crate::node::cluster_rules::{Member, ignore_peers, listen_as_voter};
use crate::node::data_directory::{HostPaths, PathContents, data_directory};
use crate::node::drives::{DriveSettings, report_used};
use crate::node::group_rules::warn_of_group_settings;
use crate::node::internal_replicas::UnsetReplicas;
use crate::node::kafka_settings::{
    add_defaults, add_lone_defaults, broker_settings, item_named_in, kafka_texts, warn_of_missing_nodes,
};
use crate::node::listener_list::Listener;
use crate::node::listeners::{ListenerPorts, listeners};
use crate::node::moved_listener::keep_secured_listener;
use crate::node::options::{DataOptions, NodeOptions, OwnSettings};
use crate::node::ports::{PortSettings, read_ports};
use crate::node::security_rules::{check_authorizer, check_listeners};
use crate::security::java_options::JavaOptions;
use crate::security::protocol::SecurityProtocol;
use crate::security::providers::ConfigProviders;
use crate::tier::rules::store_of_node;
use crate::tier::store::StoreSettings;
use crate::tier::texts::TierTexts;
use base::{NodeId, SortedMap, SortedSet};
use std::path::{Path, PathBuf};

/// The configuration of a node without a file.
/// The file is a link to that in `hw-configs`. A packaged crate gets a copy.
const LAPTOP: &str = include_str!("../table/laptop.toml");

/// A configuration file, in TOML or in the format of Kafka's `server.properties`.
#[derive(Clone, Copy, Debug)]
pub struct ConfigFile<'a> {
    pub name: &'a str,
    pub text: &'a str,
}

/// Where a configuration comes from. Variables override the file, and the command line overrides both.
#[derive(Clone, Default)]
pub struct ConfigSources<'a> {
    /// None for the built-in configuration.
    pub file: Option<ConfigFile<'a>>,
    /// The environment of the process.
    pub variables: SortedMap<String, String>,
    /// If false, variables that are settings of Kafka only cause a warning.
    pub uses_variables: bool,
    /// The defaults of the container image apply.
    pub is_container: bool,
    /// The settings of the command line, in the form `KEY=VALUE`.
    pub overrides: &'a [String],
    pub host: HostPaths<'a>,
}

/// All sources together, with the values of their placeholders.
struct Combined {
    items: Vec<Item>,
    providers: ConfigProviders,
    secret_files: Vec<PathBuf>,
    /// A source gives the address for clients in `listen`, and not in `listeners`.
    has_listen: bool,
}

impl ConfigSources<'_> {
    fn file_and_variables(&self, findings: &mut Findings) -> Vec<Item> {
        let mut items = Vec::new();
        let file = self.file.unwrap_or(ConfigFile { name: "laptop.toml", text: LAPTOP });
        overlay(&mut items, read_file(file.name, file.text, findings), findings);
        if self.uses_variables {
            let mut variables = read_variables(&self.variables, findings);
            let from_file = if self.file.is_some() { items.as_slice() } else { &[] };
            if from_file.iter().chain(&variables).all(|item| item.key.identity() != "listeners") {
                variables.extend(kafka_item(&variables, "advertised.listeners").and_then(listeners_for));
            }
            overlay(&mut items, variables, findings);
            overlay(&mut items, read_secret_files(&self.variables, findings), findings);
        } else {
            warn_of_unused(&self.variables, findings);
        }
        items
    }

    fn combined(&self, findings: &mut Findings) -> Combined {
        let mut items = self.file_and_variables(findings);
        let earlier_listeners = kafka_item(&items, "listeners").cloned();
        let overrides = self.overrides.iter().filter_map(|text| findings.keep(read_override(text))).collect();
        overlay(&mut items, overrides, findings);
        let has_listen = self.is_given(&items, "listen");
        if self.is_container {
            let defaults = container_defaults(items.iter().filter(|item| !self.is_built_in(item)));
            overlay(&mut items, defaults, findings);
        }
        let providers = ConfigProviders::new(&written_texts(&items), &self.variables).map_err(|reason| {
            item_named_in(&reason, items.iter()).map_or(&Place::Whole, |item| &item.place).says(reason)
        });
        let providers = findings.keep(providers).unwrap_or_default();
        let secret_files = secret_files(&items, &providers, &self.variables);
        let replaced = earlier_listeners.filter(|_| kafka_item(&items, "listeners").is_none());
        let mut items: Vec<Item> = items.into_iter().filter_map(|item| resolved(item, &providers, findings)).collect();
        if let Some(replaced) = replaced.and_then(|item| resolved(item, &providers, findings)) {
            keep_secured_listener(&mut items, &replaced);
        }
        check_providers_exist(&items, &providers, findings);
        Combined { items, providers, secret_files, has_listen }
    }

    /// Whether the user has set this setting of Pollux. The built-in file does not count.
    fn is_given(&self, items: &[Item], key: &str) -> bool {
        items.iter().any(|item| item.key.is_own(key) && !self.is_built_in(item))
    }

    fn is_built_in(&self, item: &Item) -> bool {
        self.file.is_none() && matches!(item.place, Place::Line { .. })
    }
}

#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub node: NodeOptions,
    pub data: DataOptions,
    pub network: NetworkOptions,
    /// The devices on which the node runs its own TCP. Each has a listener.
    pub ports: Vec<PortSettings>,
    /// The addresses that the node opens.
    pub listeners: Vec<Listener>,
    /// The addresses that clients get, by listener name.
    pub advertised: Vec<Listener>,
    /// Kafka's settings of this node, without dynamic ones.
    pub broker: BrokerSettings,
    /// The object store, if the node is a broker with tiered storage.
    pub tier: Option<StoreSettings>,
    /// The files from which the configuration has taken passwords.
    pub secret_files: Vec<PathBuf>,
    /// The names of the variables that give a setting.
    pub variables: SortedSet<String>,
    /// What the user should know about this configuration. Each is one line for the log.
    pub warnings: Vec<String>,
}

/// What `journal_max = "auto"` stands for.
const JOURNAL_MAX: u64 = 4 << 30;

impl NodeConfig {
    /// The index of the port that has the inter-broker listener. None if that listener uses the kernel.
    pub fn inter_broker_port(&self) -> Option<usize> {
        let name = self.broker.cluster().inter_broker_listener;
        let listener = self.listeners.iter().find(|listener| listener.name == name && !listener.controller)?;
        listener.on_port.as_ref().map(|on_port| on_port.port_index)
    }

    /// Whether the metrics page may name topics, groups and clients. By default, only if a stranger could list them too.
    pub fn shows_names_in_metrics(&self) -> bool {
        let (guarded, open): (Vec<&Listener>, Vec<&Listener>) = (self.listeners.iter().filter(|it| !it.controller))
            .partition(|it| self.broker.security_properties(&it.name).requires_authentication());
        let is_page_local = self.node.metrics.is_none_or(|address| address.ip().is_loopback());
        let is_as_open = |listener: &&Listener| guarded.is_empty() || is_page_local || !is_loopback(&listener.host);
        self.node.metrics_names.unwrap_or_else(|| self.broker.authorizer().is_none() && open.iter().any(is_as_open))
    }

    /// The built-in configuration, with settings of the command line in the form `KEY=VALUE`.
    pub fn laptop(overrides: &[String]) -> Result<NodeConfig, ConfigError> {
        NodeConfig::from_sources(&ConfigSources { overrides, ..ConfigSources::default() })
    }

    /// A configuration file with settings of the command line. The built-in configuration is not used then.
    pub fn read(name: &str, text: &str, overrides: &[String]) -> Result<NodeConfig, ConfigError> {
        let file = Some(ConfigFile { name, text });
        NodeConfig::from_sources(&ConfigSources { file, overrides, ..ConfigSources::default() })
    }

    /// Reads and checks a configuration. The error lists everything that is wrong with it.
    pub fn from_sources(sources: &ConfigSources<'_>) -> Result<NodeConfig, ConfigError> {
        let mut findings = Findings::default();
        let Combined { items, providers, secret_files, has_listen } = sources.combined(&mut findings);
        let cluster_id =
            sources.uses_variables.then(|| GivenClusterId::of_variables(&sources.variables, &mut findings)).flatten();
        let mut config = NodeConfig::from_items(&items, cluster_id, &providers, &sources.host, &mut findings);
        if let Some(config) = &mut config {
            choose_families(&mut config.listeners, has_listen);
            for Listener { name, .. } in &config.listeners {
                if sources.uses_variables && config.broker.security_protocol(name) == SecurityProtocol::Ssl {
                    findings.keep(ensure_client_auth_is_chosen(name, &items, &sources.variables));
                }
            }
        }
        let warnings = findings.finish()?;
        let mut config = NodeConfig { warnings, ..config.expect("each step that gives up has noted an error") };
        config.secret_files = secret_files;
        config.variables = items.iter().filter_map(|item| item.place.variable()).map(str::to_owned).collect();
        let java = JavaOptions::new(&sources.variables, config.node.jaas_file.clone());
        config.broker =
            config.broker.for_node(providers, java, &config.node, config.data.refill, UnsetReplicas::of(&items));
        config.network.caches_grow = !["tail_cache", "read_cache"].iter().any(|key| sources.is_given(&items, key));
        config.network.unset = UnsetBudgets::new(|key| sources.is_given(&items, key));
        if !sources.is_given(&items, "lane_ring") {
            config.data.journal_max.get_or_insert(JOURNAL_MAX);
        }
        Ok(config)
    }

    /// Goes on after an error as far as further checks make sense.
    fn from_items(
        items: &[Item],
        cluster_id: Option<GivenClusterId>,
        providers: &ConfigProviders,
        host: &HostPaths<'_>,
        findings: &mut Findings,
    ) -> Option<NodeConfig> {
        let own = OwnSettings::new(items);
        let mut kafka = kafka_texts(items, findings);
        let node = own.node(&kafka, cluster_id, host, findings);
        let directory = data_directory(items, &kafka, own.id(&kafka).ok(), host, findings);
        let devices = own.devices(host, findings);
        let drives = directory.as_deref().zip(devices.as_deref()).and_then(|(directory, devices)| {
            DriveSettings { items, kafka: &kafka, directory, devices, host }.names(findings)
        });
        if let (Some(directory), Some(drives)) = (&directory, &drives) {
            report_used(directory, &drives.used, host, &mut kafka);
        }
        let contents = directory.as_deref().map(host.contents);
        let lone_directory = directory.clone().filter(|_| contents == Some(PathContents::LoneNodeData));
        let data = own.data(directory, drives, devices, findings);
        let network = own.network(findings);
        let ports = read_ports(items, findings);
        let listen = findings.keep(own.listen());
        let is_invalid = |name: &str| kafka_item(items, name).is_some() && !kafka.contains_key(name);
        let knows_listeners = listen.is_some() && !is_invalid("listeners") && !is_invalid("controller.listener.names");
        // After an error, any id and address will do for the other checks.
        add_defaults(&mut kafka, node.as_ref().map_or(0, |node| node.id), listen.as_deref().unwrap_or(":0"));
        let broker = broker_settings(items, kafka, findings)?;
        let mut broker = fitted_to_cluster(items, &broker, lone_directory.as_deref(), findings)?;
        let tier = store_of_node(items, &mut broker, providers, host, findings);
        check_authorizer(items, &broker, findings);
        warn_of_group_settings(items, &broker, findings);
        let cluster = broker.cluster();
        if cluster.is_broker && !cluster.has_peers && contents != Some(PathContents::JoinedNodeData) {
            warn_of_missing_nodes(items, &broker, findings);
        }

        let ports = ports.filter(|_| knows_listeners)?;
        let listener_ports = own.text("listener_ports").and_then(|text| {
            ListenerPorts::parse(text, &ports).or_else(|reason| own.item("listener_ports").refuse(reason))
        });
        let found = listeners(&broker, &findings.keep(listener_ports)?);
        for reason in found.as_ref().err().into_iter().flatten() {
            findings.refuse(listener_place(items, reason).says(reason));
        }
        let (listeners, advertised) = found.ok()?;
        check_listeners(items, &broker, &listeners, findings);
        if cluster.has_peers && node.is_some() {
            Member { items, broker: &broker, cluster: &cluster, open: &listeners, advertised: &advertised }
                .check(findings);
        }
        Some(NodeConfig {
            node: node?,
            data: data?,
            network: network?,
            ports,
            listeners,
            advertised,
            broker,
            tier,
            secret_files: Vec::new(),
            variables: SortedSet::new(),
            warnings: Vec::new(),
        })
    }
}

impl ConfigSources<'_> {
    /// Reads the store alone, for a tool. Tiered storage need not be switched on.
    pub fn store(&self) -> Result<StoreSettings, ConfigError> {
        let mut findings = Findings::default();
        let Combined { items, providers, .. } = self.combined(&mut findings);
        let texts = TierTexts::new(&items, &providers, &mut findings);
        let store = StoreSettings::read(texts, &self.host, &mut findings);
        findings.finish()?;
        Ok(store.expect("each step that gives up has noted an error"))
    }
}

fn secret_files(items: &[Item], providers: &ConfigProviders, variables: &SortedMap<String, String>) -> Vec<PathBuf> {
    let files = |item: &Item| {
        let text = match &item.value {
            Written::Text(text) => text.clone(),
            _ => item.kafka_text().unwrap_or_default(),
        };
        let is_literal = |text: &str| !providers.has_provider_for(text);
        let is_secret_option = |word: &&str| word.contains('=') && !word.starts_with("username=");
        let has_literal = match item.key.identity().ends_with("sasl.jaas.config") {
            true => text.split_whitespace().filter(is_secret_option).any(is_literal),
            false => is_literal(&text),
        };
        let own = match &item.place {
            Place::Line { file, .. } if has_literal => Some(file.into()),
            Place::Variable { name } => file_named_by(name, variables),
            _ => None,
        };
        providers.files_for(&text).into_iter().chain(own)
    };
    items.iter().filter(|item| item.key.is_secret()).flat_map(files).collect()
}

/// Adds the defaults that depend on whether the node has peers. `lone_directory` is the data directory, if that was
/// formatted for a node without peers, and no other node has joined it.
fn fitted_to_cluster(
    items: &[Item],
    given: &BrokerSettings,
    lone_directory: Option<&Path>,
    findings: &mut Findings,
) -> Option<BrokerSettings> {
    let cluster = given.cluster();
    let mut texts = given.file().clone();
    if !cluster.has_peers {
        add_lone_defaults(&mut texts);
    } else if let Some(directory) = lone_directory {
        ignore_peers(items, &mut texts, directory, findings);
        add_lone_defaults(&mut texts);
    } else if kafka_item(items, "listeners").is_none() {
        listen_as_voter(&mut texts, &cluster, NodeId(given.typed().node_id));
    }
    broker_settings(items, texts, findings)
}

/// The place of an error about listeners: the setting that it names, or else the one that gives the listeners.
fn listener_place<'a>(items: &'a [Item], reason: &str) -> &'a Place {
    let item = item_named_in(reason, items.iter());
    let item = item.or_else(|| items.iter().find(|item| item.key.identity() == "listeners"));
    item.map_or(&Place::Whole, |item| &item.place)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::options::{AuditLog, Cores};
    use crate::pollux_settings::POLLUX_SETTINGS;
    use crate::value::Value;
    use base::Durability;

    fn read(text: &str, overrides: &[&str]) -> Result<NodeConfig, ConfigError> {
        let overrides: Vec<String> = overrides.iter().map(|text| (*text).to_owned()).collect();
        NodeConfig::read("f.toml", text, &overrides)
    }

    fn reason(text: &str, overrides: &[&str]) -> String {
        read(text, overrides).unwrap_err().to_string()
    }

    #[test]
    fn message_max_bytes_has_the_range_of_kafka() {
        let config = NodeConfig::laptop(&["message.max.bytes=2147483647".to_owned()]).unwrap();
        assert_eq!(config.broker.typed().message_max_bytes, i32::MAX);
    }

    #[test]
    fn the_built_in_configuration() {
        let config = NodeConfig::laptop(&[]).unwrap();
        assert_eq!(config.node.id, 1);
        assert_eq!(config.node.cores, Cores::Auto);
        assert_eq!(config.data.durability, Durability::Flush);
        assert_eq!(config.data.lane_ring, 64 << 20);
        let network = config.network;
        let budgets = [
            network.receive_budget,
            network.copy_out_window,
            network.tail_cache,
            network.read_cache,
            network.index_budget,
        ];
        assert_eq!(budgets.map(|budget| budget >> 20), [16, 32, 32, 32, 16]);
        assert_eq!(config.listeners.len(), 1);
        assert_eq!((config.listeners[0].host.as_str(), config.listeners[0].port), ("127.0.0.1", 9092));
        for name in [
            "offsets.topic.replication.factor",
            "transaction.state.log.replication.factor",
            "transaction.state.log.min.isr",
        ] {
            assert_eq!(config.broker.value(name).and_then(Value::as_integer), Some(1), "{name}");
        }
    }

    #[test]
    fn the_caches_grow_unless_the_user_gives_one_a_size() {
        let grows = |config: Result<NodeConfig, ConfigError>| config.unwrap().network.caches_grow;
        assert!(grows(NodeConfig::laptop(&[])) && grows(read("[network]\nindex_budget = \"8MiB\"\n", &[])));
        assert!(!grows(NodeConfig::laptop(&["read_cache=32MiB".to_owned()])));
        assert!(!grows(read("[network]\ntail_cache = \"96MiB\"\n", &[])));
    }

    #[test]
    fn all_examples_read() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../hw-configs");
        let read = |path: PathBuf| {
            NodeConfig::read(&path.display().to_string(), &std::fs::read_to_string(&path).unwrap(), &[]).unwrap()
        };
        let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        let examples: Vec<NodeConfig> =
            paths.filter(|path| path.extension() == Some("toml".as_ref())).map(read).collect();
        assert!(examples.iter().any(|config| matches!(config.node.cores, Cores::Cpus(_))));
        assert!(examples.iter().any(|config| config.ports.len() == 2));
    }

    #[test]
    fn documented_defaults_are_the_defaults() {
        let by_table = |table: &str| {
            let of_table = POLLUX_SETTINGS.iter().filter(|own| own.table == table);
            of_table.map(|own| format!("{} = {}\n", own.key, own.default)).collect::<String>()
        };
        let text =
            format!("[node]\n{}[data]\n{}[network]\n{}", by_table("node"), by_table("data"), by_table("network"));
        let (mut spoken, silent) = (read(&text, &[]).unwrap(), read("", &[]).unwrap());
        assert!(spoken.node.metrics_required && !silent.node.metrics_required, "only a port that is named is needed");
        spoken.node.metrics_required = false;
        assert!(!spoken.network.caches_grow && silent.network.caches_grow, "a size that is named holds");
        spoken.network.caches_grow = true;
        spoken.network.unset = silent.network.unset;
        assert_eq!([spoken.data.journal_max, silent.data.journal_max], [None, Some(4 << 30)], "so does a ring");
        spoken.data.journal_max = silent.data.journal_max;
        assert_eq!((spoken.node, spoken.data), (silent.node, silent.data));
        assert_eq!((spoken.network, spoken.listeners), (silent.network, silent.listeners));
    }

    #[test]
    fn overrides_replace_the_file() {
        let text = "[node]\nid = 3\n[kafka]\n\"listeners\" = \"PLAINTEXT://127.0.0.1:1\"\n\"num.partitions\" = 2\n";
        let overrides = ["durability=cache", "cores=[0]", "listen=127.0.0.1:7", "num.partitions=5", "node.id=4"];
        let config = read(text, &overrides).unwrap();
        assert_eq!(config.data.durability, Durability::Cache);
        assert_eq!(config.node.cores, Cores::Cpus(vec![0]));
        assert_eq!(config.node.id, 4);
        assert_eq!(config.listeners[0].port, 7);
        assert_eq!(config.broker.typed().num_partitions, 5);
        assert_eq!(config.broker.typed().node_id, 4);
    }

    #[test]
    fn values_take_every_form() {
        let text = "[kafka]\n\"log.segment.bytes\" = \"512MiB\"\n\"log.cleanup.policy\" = [\"compact\", \"delete\"]\n\
                    \"auto.create.topics.enable\" = false\n\"log.cleaner.min.cleanable.ratio\" = 0.25\n";
        let config = read(text, &[]).unwrap();
        assert_eq!(config.broker.value("log.segment.bytes"), Some(&Value::Int(512 << 20)));
        assert_eq!(config.broker.list("log.cleanup.policy"), ["compact", "delete"]);
        assert!(!config.broker.typed().auto_create_topics_enable);
        assert_eq!(read("[node]\ncores = 2\n", &[]).unwrap().node.cores, Cores::Count(2));
    }

    #[test]
    fn a_word_for_yes_or_no_is_no_folder_for_the_audit_log() {
        let audit_log = |value: &str| NodeConfig::read("f.properties", &format!("audit_log={value}"), &[]);
        for word in ["no", "None", "disabled", "false", "off"] {
            assert_eq!(audit_log(word).unwrap().node.audit_log, AuditLog::Off, "{word}");
        }
        for word in ["yes", "ON", "true", "enabled", "stdout", "0", "1"] {
            assert!(audit_log(word).unwrap_err().reason.contains("a path, auto, stderr or off"), "{word}");
        }
        assert_eq!(audit_log("./no").unwrap().node.audit_log, AuditLog::Directory("./no".into()));
    }

    #[test]
    fn metrics_takes_a_host_name_and_prefers_ipv4() {
        let addresses = |host: &str| match host {
            "not-localhost" => Ok(vec!["2001:db8::1".parse().unwrap(), "192.0.2.1".parse().unwrap()]),
            _ => Err(std::io::Error::other("it has no address")),
        };
        let metrics = |value: &str| {
            let overrides = &[format!("metrics={value}")];
            let host = HostPaths { addresses, ..HostPaths::default() };
            let config = NodeConfig::from_sources(&ConfigSources { overrides, host, ..ConfigSources::default() });
            config.map(|config| config.node.metrics.unwrap().to_string()).map_err(|error| error.reason)
        };
        assert_eq!(metrics("not-localhost:7").unwrap(), "192.0.2.1:7");
        assert_eq!(metrics("localhost:7").unwrap(), "127.0.0.1:7");
        assert_eq!(metrics("[::]:7").unwrap(), "[::]:7");
        assert!(metrics("absent:7").unwrap_err().contains("it has no address"));
        assert!(metrics("absent").unwrap_err().contains("HOST:PORT"));
    }

    #[test]
    fn all_errors_about_listeners_are_reported_at_once() {
        let text = "[kafka]\nlisteners = 'SSL://:1,X://:1'\n'advertised.listeners' = 'SSL://0.0.0.0:1,Y://a:2,Z'\n";
        let told = reason(text, &[]);
        for error in [
            "2: listeners has port 1 twice",
            "no protocol for the listener X",
            "3: advertised.listeners cannot use",
            "3: advertised.listeners has Y",
            "3: advertised.listeners has the invalid entry 'Z'",
        ] {
            assert!(told.contains(error), "{error}: {told}");
        }
        let told = reason("[kafka]\nlisteners = 'PLAINTEXT://a:b'\n'advertised.listeners' = 'PLAINTEXT://a:1'\n", &[]);
        assert_eq!(told.lines().count(), 1, "an invalid listener is not missing: {told}");
        let of = |open: &str, advertised: &str| {
            reason(&format!("[kafka]\nlisteners = '{open}'\n'advertised.listeners' = '{advertised}'\n"), &[])
        };
        assert!(of("PLAINTEXT://:x", "PLAINTEXT://0.0.0.0:1").contains("3: advertised.listeners cannot use"));
        assert!(of("CONTROLLER://:1", "Z").contains("2: listeners has no listener for clients"));
        assert!(of("PLAINTEXT://:1", "CONTROLLER://a:2").contains("3: advertised.listeners has no listener"));
    }

    #[test]
    fn refusals_name_the_line_and_the_reason() {
        assert_eq!(
            reason("[node]\nid = 1\n[kafka]\n\"node.id\" = 2\n", &[]),
            "f.toml:2: contradicts f.toml:4, which gives the same setting another value"
        );
        assert_eq!(
            reason("[kafka]\n\"num.partitions\" = 0\n", &[]),
            "f.toml:2: Invalid value 0 for configuration num.partitions: Value must be at least 1"
        );
        assert!(
            reason("[kafka]\n\"authorizer.class.name\" = \"x.Y\"\n", &[])
                .starts_with("f.toml:2: authorizer.class.name is refused")
        );
        assert!(reason("[kafka]\n\n\"log.roll.ms\" = 0\n", &[]).starts_with("f.toml:3: "));
        assert!(reason("[node]\ncores = [0, 0]\n", &[]).starts_with("f.toml:2: cores is"));
        assert!(reason("[network]\ntail_cache = \"5 miles\"\n", &[]).contains("units are KiB"));
        assert!(reason("[data]\nslab = \"5MiB\"\n", &[]).contains("power of two"));
        assert!(reason("[data]\ndurability = \"none\"\n", &[]).contains("one of flush, cache"));
        assert!(reason("", &["scrub_interval_s=0"]).contains("from 1 to 31536000"));
        assert!(reason("", &["scrub_rate=1KiB"]).contains("at least 1MiB"));
        assert!(reason("", &["coalesce_us=1001"]).contains("from 0 to 1000"));
        assert!(reason("", &["id=-1"]).starts_with("--set id=-1: id is between"));
        assert!(reason("", &["node.id=1", "id=2"]).contains("contradicts --set node.id=1"));
        assert!(reason("[network]\nlisten = \"0.0.0.0:9092\"\n", &[]).starts_with("f.toml:2: "));
    }
}
