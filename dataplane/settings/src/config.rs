//! The configuration of a node: options of Pollux, and Kafka's settings.

use crate::broker::BrokerSettings;
use crate::config_file::{ConfigError, ConfigPlace, Item, Key, Written, parse_value, read_file, read_override};
use crate::kind::ConfigType;
use crate::listeners::{Listener, ListenerPorts, listeners};
use crate::pollux_settings::{POLLUX_SETTINGS, PolluxSetting};
use crate::ports::{PortSettings, read_ports};
use crate::status::SettingStatus;
use crate::value::{SettingTexts, Value};
use base::{DeviceName, Durability};
use std::net::SocketAddr;
use std::path::PathBuf;

/// The configuration of a node without a file.
const LAPTOP: &str = include_str!("../../../hw-configs/laptop.toml");
/// The largest batch that a namespace accepts. A small namespace accepts less, which is known when it is opened.
pub(crate) const LARGEST_BATCH: i64 = 16 << 20;
/// The smallest memory budget. A smaller one could not hold one request.
const BUDGET_MIN: u64 = 1 << 20;

/// The CPUs of the data cores.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cores {
    /// All free CPUs but one, and at least one. A CPU is free if the affinity mask of the process contains it and no
    /// other node has claimed it. The CPU quota of the cgroup limits the number.
    Auto,
    Count(u16),
    Cpus(Vec<u16>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IoEngine {
    Auto,
    Uring,
    Threads,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SyncMethod {
    Auto,
    Dsync,
    Fdatasync,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeOptions {
    pub id: i32,
    pub cores: Cores,
    /// None if the node offers no metrics.
    pub metrics: Option<SocketAddr>,
    /// True if the configuration sets the address. Otherwise the node also starts if another program uses the default
    /// address.
    pub metrics_required: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DataOptions {
    pub directory: PathBuf,
    /// None if the directory says which device the node has.
    pub device: Option<DeviceName>,
    /// None means 90 % of the free space when the namespace is formatted.
    pub size: Option<u64>,
    pub durability: Durability,
    pub lane_ring: u64,
    /// None if the size follows from that of the namespace.
    pub slab: Option<u64>,
    pub io: IoEngine,
    pub sync: SyncMethod,
}

/// Largest `coalesce_us`. Timers have a resolution of 1 ms, and must not be much later than that.
const COALESCE_MICROS_MAX: i64 = 1000;

/// The sizes are memory budgets in bytes for the whole node. The cores share them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NetworkOptions {
    pub receive_budget: u64,
    /// Bytes that were sent through ports, and that clients have not acknowledged yet.
    pub unacknowledged_budget: u64,
    pub copy_out_window: u64,
    pub tail_cache: u64,
    pub read_cache: u64,
    pub index_budget: u64,
    /// How long a core collects requests before it serves them.
    pub coalesce: std::time::Duration,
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
}

impl NodeConfig {
    /// The built-in configuration, with settings of the command line in the form `KEY=VALUE`.
    pub fn laptop(overrides: &[String]) -> Result<NodeConfig, ConfigError> {
        NodeConfig::read("laptop.toml", LAPTOP, overrides)
    }

    /// A configuration file with settings of the command line. The built-in configuration is not used then.
    pub fn read(file: &str, text: &str, overrides: &[String]) -> Result<NodeConfig, ConfigError> {
        let mut items = read_file(file, text)?;
        ensure_no_contradiction(&items)?;
        let commanded = overrides.iter().map(|text| read_override(text)).collect::<Result<Vec<_>, _>>()?;
        ensure_no_contradiction(&commanded)?;
        items.retain(|item| !commanded.iter().any(|other| other.key.is_twin_of(&item.key)));
        items.extend(commanded);
        NodeConfig::from_items(&items)
    }

    fn from_items(items: &[Item]) -> Result<NodeConfig, ConfigError> {
        let own = OwnSettings::new(items);
        let mut file = kafka_file(items)?;
        let node = own.node(&file)?;
        let data = own.data()?;
        let network = own.network()?;
        let listen = own.text("listen")?;
        let mut provide = |name: &str, value: String| {
            file.entry(name.to_owned()).or_insert(value);
        };
        provide("node.id", node.id.to_string());
        provide("process.roles", "broker,controller".to_owned());
        provide("controller.listener.names", "CONTROLLER".to_owned());
        provide("listeners", format!("PLAINTEXT://{listen}"));
        provide("log.dirs", data.directory.display().to_string());
        let whole = |reason: String| ConfigError { place: place_of(items, &reason), reason };
        let broker = BrokerSettings::from_file(&file).map_err(|error| whole(error.0))?;
        let ports = read_ports(items)?;
        let listener_ports = ListenerPorts::parse(own.text("listener_ports")?, &ports)
            .or_else(|reason| own.item("listener_ports").refuse(reason))?;
        let (listeners, advertised) = listeners(&broker, &listener_ports).map_err(whole)?;
        Ok(NodeConfig { node, data, network, ports, listeners, advertised, broker })
    }
}

/// The line of the configuration that an error is about, if it names a setting.
fn place_of(items: &[Item], reason: &str) -> ConfigPlace {
    let named = |item: &&Item| match &item.key {
        Key::Kafka(_, name) => reason.contains(name.as_str()),
        Key::Own(own) => own.key == "listen" && reason.contains("listeners"),
        Key::Port(..) => false,
    };
    let longest = items.iter().filter(named).max_by_key(|item| match &item.key {
        Key::Kafka(_, name) => name.len(),
        Key::Own(_) | Key::Port(..) => 0,
    });
    longest.map_or(ConfigPlace::Whole, |item| item.place.clone())
}

/// If one layer sets two synonyms, their values have to be equal.
fn ensure_no_contradiction(items: &[Item]) -> Result<(), ConfigError> {
    for (at, item) in items.iter().enumerate() {
        let earlier = items[..at].iter().find(|earlier| earlier.key.is_twin_of(&item.key));
        let Some(earlier) = earlier.filter(|earlier| meaning(earlier) != meaning(item)) else {
            continue;
        };
        return item.refuse(format!("contradicts {}, which gives the same setting another value", earlier.place));
    }
    Ok(())
}

fn meaning(item: &Item) -> String {
    let text = match &item.value {
        Written::Text(text) => text.trim().to_owned(),
        Written::Integer(number) => number.to_string(),
        other => format!("{other:?}"),
    };
    if item.key.is_own("listen") { format!("PLAINTEXT://{text}") } else { text }
}

/// The settings as Kafka's own file would contain them. Each value is checked by its own rules.
fn kafka_file(items: &[Item]) -> Result<SettingTexts, ConfigError> {
    let mut file = SettingTexts::new();
    for item in items {
        let Key::Kafka(setting, name) = &item.key else {
            continue;
        };
        let text = item.value.kafka_text(setting).or_else(|reason| item.refuse(reason))?;
        let value = setting.parse(&text).or_else(|error| item.refuse(error.0))?;
        if let (SettingStatus::Refused { why }, true) = (setting.status, value != setting.default_value()) {
            return item.refuse(format!("{name} is refused: {why}"));
        }
        if setting.name == "message.max.bytes" && value.as_integer().is_some_and(|bytes| bytes > LARGEST_BATCH) {
            return item
                .refuse(format!("message.max.bytes may be at most {LARGEST_BATCH}, the largest batch that is stored"));
        }
        file.insert(name.clone(), text);
    }
    Ok(file)
}

/// All settings of Pollux itself. Those that the configuration does not set have their defaults.
struct OwnSettings {
    items: Vec<Item>,
}

impl OwnSettings {
    fn new(configured: &[Item]) -> OwnSettings {
        let setting = |own: &'static PolluxSetting| {
            let key = Key::Own(own);
            let item = configured.iter().find(|item| item.key == key).cloned();
            item.unwrap_or_else(|| {
                let value = parse_value(own.default).expect("the table has valid defaults");
                Item { key, value, place: ConfigPlace::Whole }
            })
        };
        OwnSettings { items: POLLUX_SETTINGS.iter().map(setting).collect() }
    }

    fn item(&self, key: &str) -> &Item {
        self.items.iter().find(|item| item.key.is_own(key)).expect("the table has this setting")
    }

    fn text(&self, key: &str) -> Result<&str, ConfigError> {
        match self.item(key) {
            Item { value: Written::Text(text), .. } => Ok(text),
            item => item.refuse(format!("{key} has to be a text")),
        }
    }

    fn choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> Result<T, ConfigError> {
        let item = self.item(key);
        let found = choices.iter().find(|(name, _)| item.value == Written::Text((*name).to_owned()));
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        found.map_or_else(
            || item.refuse(format!("{key} has to be one of {}", names.join(", "))),
            |(_, value)| Ok(*value),
        )
    }

    /// A size within its limits.
    fn size(&self, key: &str, least: u64) -> Result<u64, ConfigError> {
        let item = self.item(key);
        match item.value.bytes() {
            Ok(bytes) if bytes >= least => Ok(bytes),
            Ok(_) => item.refuse(format!("{key} has to be at least {least} bytes")),
            Err(reason) => item.refuse(reason),
        }
    }

    fn size_or_auto(&self, key: &str, least: u64) -> Result<Option<u64>, ConfigError> {
        let is_auto = self.item(key).value == Written::Text("auto".to_owned());
        if is_auto { Ok(None) } else { self.size(key, least).map(Some) }
    }

    fn node(&self, kafka: &SettingTexts) -> Result<NodeOptions, ConfigError> {
        let in_kafka = kafka.get("node.id").or_else(|| kafka.get("broker.id"));
        let in_kafka = in_kafka.and_then(|text| Value::parse("node.id", text, ConfigType::Int).ok()?.as_integer());
        let (id, metrics) = (self.item("id"), self.item("metrics"));
        let number = match (in_kafka, &id.value) {
            (Some(number), _) | (None, &Written::Integer(number)) => number,
            _ => return id.refuse("id is an integer"),
        };
        let Ok(number @ 0..) = i32::try_from(number) else { return id.refuse("id is between 0 and 2147483647") };
        let address = match self.text("metrics")? {
            "off" => None,
            address => match address.parse() {
                Ok(address) => Some(address),
                Err(_) => return metrics.refuse("metrics has to be an IP address and a port, or off"),
            },
        };
        let metrics_required = metrics.place != ConfigPlace::Whole;
        Ok(NodeOptions { id: number, cores: self.cores()?, metrics: address, metrics_required })
    }

    fn cores(&self) -> Result<Cores, ConfigError> {
        let item = self.item("cores");
        let small = |number: i64| u16::try_from(number).ok();
        let cores = match &item.value {
            Written::Text(text) if text == "auto" => Some(Cores::Auto),
            Written::Integer(count) => small(*count).filter(|count| *count > 0).map(Cores::Count),
            Written::List(values) => {
                let number = |value: &Written| if let Written::Integer(number) = value { small(*number) } else { None };
                let cpus: Option<Vec<u16>> = values.iter().map(number).collect();
                cpus.filter(|cpus| !cpus.is_empty() && (1..cpus.len()).all(|at| !cpus[..at].contains(&cpus[at])))
                    .map(Cores::Cpus)
            }
            _ => None,
        };
        cores.map_or_else(
            || item.refuse("cores is \"auto\", a count from 1, or a list of different CPUs such as [0, 1]"),
            Ok,
        )
    }

    fn data(&self) -> Result<DataOptions, ConfigError> {
        let slab = self.size_or_auto("slab", 4 << 20)?;
        if slab.is_some_and(|bytes| !bytes.is_power_of_two() || bytes > 1 << 30) {
            return self.item("slab").refuse("slab is a power of two from 4MiB to 1GiB");
        }
        let durability = [("flush", Durability::Flush), ("cache", Durability::Cache)];
        let io = [("auto", IoEngine::Auto), ("uring", IoEngine::Uring), ("threads", IoEngine::Threads)];
        let sync = [("auto", SyncMethod::Auto), ("dsync", SyncMethod::Dsync), ("fdatasync", SyncMethod::Fdatasync)];
        let device = Some(self.text("device")?).filter(|name| *name != "auto").map(str::parse::<DeviceName>);
        Ok(DataOptions {
            device: device.transpose().or_else(|reason| self.item("device").refuse(reason))?,
            directory: self.text("directory")?.into(),
            size: self.size_or_auto("size", 64 << 20)?,
            durability: self.choice("durability", &durability)?,
            lane_ring: self.size("lane_ring", 4 << 20)?,
            slab,
            io: self.choice("io", &io)?,
            sync: self.choice("sync", &sync)?,
        })
    }

    fn network(&self) -> Result<NetworkOptions, ConfigError> {
        let coalesce = self.item("coalesce_us");
        let Written::Integer(micros @ 0..=COALESCE_MICROS_MAX) = coalesce.value else {
            return coalesce.refuse(format!("coalesce_us has to be a number from 0 to {COALESCE_MICROS_MAX}"));
        };
        Ok(NetworkOptions {
            coalesce: std::time::Duration::from_micros(micros.unsigned_abs()),
            receive_budget: self.size("receive_budget", BUDGET_MIN)?,
            unacknowledged_budget: self.size("unacknowledged_budget", BUDGET_MIN)?,
            copy_out_window: self.size("copy_out_window", BUDGET_MIN)?,
            tail_cache: self.size("tail_cache", BUDGET_MIN)?,
            read_cache: self.size("read_cache", BUDGET_MIN)?,
            index_budget: self.size("index_budget", BUDGET_MIN)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, overrides: &[&str]) -> Result<NodeConfig, ConfigError> {
        let overrides: Vec<String> = overrides.iter().map(|text| (*text).to_owned()).collect();
        NodeConfig::read("f.toml", text, &overrides)
    }

    fn reason(text: &str, overrides: &[&str]) -> String {
        read(text, overrides).unwrap_err().to_string()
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
    fn all_examples_read() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../hw-configs");
        let read = |entry: std::io::Result<std::fs::DirEntry>| {
            let path = entry.unwrap().path();
            NodeConfig::read(&path.display().to_string(), &std::fs::read_to_string(&path).unwrap(), &[]).unwrap()
        };
        let examples: Vec<NodeConfig> = std::fs::read_dir(folder).unwrap().map(read).collect();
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
        assert!(reason("[kafka]\n\"message.max.bytes\" = \"17MiB\"\n", &[]).contains("at most 16777216"));
        assert!(reason("[node]\ncores = [0, 0]\n", &[]).starts_with("f.toml:2: cores is"));
        assert!(reason("[network]\ntail_cache = \"5MB\"\n", &[]).contains("units are KiB"));
        assert!(reason("[data]\nslab = \"5MiB\"\n", &[]).contains("power of two"));
        assert!(reason("[data]\ndurability = \"none\"\n", &[]).contains("one of flush, cache"));
        assert!(reason("", &["coalesce_us=1001"]).contains("from 0 to 1000"));
        assert!(reason("", &["id=-1"]).starts_with("--set id=-1: id is between"));
        assert!(reason("", &["node.id=1", "id=2"]).contains("contradicts --set node.id=1"));
        assert!(reason("[network]\nlisten = \"0.0.0.0:9092\"\n", &[]).starts_with("f.toml:2: "));
    }
}
