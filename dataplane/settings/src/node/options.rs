//! The options that Pollux's own settings give a node: the tables [node], [data] and [network].

use crate::input::findings::{Finding, Findings, Place};
use crate::input::item::Item;
use crate::input::keys::Key;
use crate::input::written::Written;
use crate::node::budgets::{NetworkOptions, UnsetBudgets};
use crate::node::cluster::HostAndPort;
use crate::node::cluster_id::GivenClusterId;
use crate::node::data_directory::HostPaths;
use crate::node::drives::{DRIVES_MAX, DriveNames, ensure_distinct_devices};
use crate::node::refill::Refill;
use crate::pollux_settings::{POLLUX_SETTINGS, PolluxSetting};
use crate::value::SettingTexts;
use base::{CORES_MAX, DeviceName, DmaAddresses, Durability, SortedSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

/// The smallest memory budget. A smaller one could not hold one request.
const BUDGET_MIN: u64 = 1 << 20;

/// The CPUs of the data cores.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cores {
    /// All free CPUs but one, and at least one, or the layout of a large host. A CPU is free if the affinity mask of
    /// the process contains it and no other node has claimed it. The CPU quota of the cgroup limits the number.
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

/// Where the audit log goes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuditLog {
    /// Into the data directory, if the node is secured.
    Auto,
    Off,
    StandardError,
    Directory(PathBuf),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeOptions {
    pub id: i32,
    /// The id that the cluster has to have. None if any will do.
    pub cluster_id: Option<GivenClusterId>,
    pub cores: Cores,
    /// None if the node offers no metrics.
    pub metrics: Option<SocketAddr>,
    /// True if the configuration sets the address. Otherwise the node also starts if another program uses the default
    /// address.
    pub metrics_required: bool,
    /// The most series of each metric that names topics or groups.
    pub metrics_series_max: usize,
    /// None means `auto`.
    pub(crate) metrics_names: Option<bool>,
    pub move_partitions: bool,
    pub(crate) client_telemetry: bool,
    /// None means `auto`.
    pub(crate) fast_failover: Option<bool>,
    pub dma_addresses: DmaAddresses,
    /// None means `auto`.
    pub(crate) jaas_file: Option<PathBuf>,
    pub audit_log: AuditLog,
    /// The most bytes in all files of the audit log.
    pub audit_log_size: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DataOptions {
    /// It has the control plane's files.
    pub directory: PathBuf,
    pub drives: DriveNames,
    /// Empty if the folders of the drives say which devices the node has.
    pub devices: Vec<DeviceName>,
    /// Of each drive. None means 90 % of the free space when the namespace is formatted.
    pub size: Option<u64>,
    pub durability: Durability,
    pub lane_ring: u64,
    /// The most bytes of a new journal. None means no limit.
    pub journal_max: Option<u64>,
    pub trim: bool,
    /// Bytes in a day, above which small commits wait for more records.
    pub wear_budget: Option<u64>,
    /// None if the size follows from that of the namespace.
    pub slab: Option<u64>,
    pub scrub_interval: std::time::Duration,
    /// Bytes in a second, for each core.
    pub scrub_rate: u64,
    pub(crate) refill: Refill,
    pub io: IoEngine,
    pub sync: SyncMethod,
}

/// Nobody who gives `audit_log` one of these words means a folder.
const NO_FOLDERS: [&str; 5] = ["on", "yes", "true", "enabled", "stdout"];
/// Largest `scrub_interval_s` and `refill_after_s`: one year.
const SECONDS_MAX: i64 = 365 * 24 * 3600;
/// Largest `coalesce_us`. Timers have a resolution of 1 ms, and must not be much later than that.
const COALESCE_MICROS_MAX: i64 = 1000;

/// All settings of Pollux itself. Those that the configuration does not set have their defaults. A method that takes
/// `Findings` reads all its settings before it gives up, so that each error is reported.
pub(crate) struct OwnSettings {
    items: Vec<Item>,
}

impl OwnSettings {
    pub(crate) fn new(configured: &[Item]) -> OwnSettings {
        let setting = |own: &'static PolluxSetting| {
            let key = Key::Own(own);
            let item = configured.iter().find(|item| item.key == key).cloned();
            item.unwrap_or_else(|| {
                let value = Written::parse(own.default).expect("the table has valid defaults");
                Item { key, value, place: Place::Whole }
            })
        };
        OwnSettings { items: POLLUX_SETTINGS.iter().map(setting).collect() }
    }

    pub(crate) fn item(&self, key: &str) -> &Item {
        self.items.iter().find(|item| item.key.is_own(key)).expect("the table has this setting")
    }

    pub(crate) fn text(&self, key: &str) -> Result<&str, Finding> {
        match self.item(key) {
            Item { value: Written::Text(text), .. } => Ok(text),
            item => item.refuse(format!("{key} has to be a text")),
        }
    }

    fn boolean(&self, key: &str) -> Result<bool, Finding> {
        let item = self.item(key);
        item.value.boolean().map_or_else(|| item.refuse(format!("{key} has to be true or false")), Ok)
    }

    fn boolean_or_auto(&self, key: &str) -> Result<Option<bool>, Finding> {
        let item = self.item(key);
        match item.value.boolean() {
            None if !item.value.is_word("auto") => item.refuse(format!("{key} has to be auto, true or false")),
            value => Ok(value),
        }
    }

    fn count(&self, key: &str) -> Result<usize, Finding> {
        let item = self.item(key);
        let count = item.value.integer().and_then(|number| usize::try_from(number).ok());
        count.map_or_else(|| item.refuse(format!("{key} has to be a whole number, 0 or more")), Ok)
    }

    fn choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> Result<T, Finding> {
        let item = self.item(key);
        let found = choices.iter().find(|(name, _)| item.value.is_word(name));
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        found.map_or_else(
            || item.refuse(format!("{key} has to be one of {}", names.join(", "))),
            |(_, value)| Ok(*value),
        )
    }

    /// A size within its limits.
    fn size(&self, key: &str, least: u64) -> Result<u64, Finding> {
        let item = self.item(key);
        match item.value.bytes() {
            Ok(bytes) if bytes >= least => Ok(bytes),
            Ok(_) => item.refuse(format!("{key} has to be at least {}MiB", least >> 20)),
            Err(reason) => item.refuse(format!("{key}: {reason}")),
        }
    }

    fn size_or_auto(&self, key: &str, least: u64) -> Result<Option<u64>, Finding> {
        if self.item(key).value.is_word("auto") { Ok(None) } else { self.size(key, least).map(Some) }
    }

    pub(crate) fn listen(&self) -> Result<String, Finding> {
        let item = self.item("listen");
        item.value.address().map_or_else(|| item.refuse("listen has to be HOST:PORT, or a port"), Ok)
    }

    pub(crate) fn node(
        &self,
        kafka: &SettingTexts,
        cluster_id: Option<GivenClusterId>,
        host: &HostPaths<'_>,
        findings: &mut Findings,
    ) -> Option<NodeOptions> {
        let id = findings.keep(self.id(kafka));
        let cores = findings.keep(self.cores());
        let metrics = findings.keep(self.metrics(host));
        let metrics_required = self.item("metrics").place != Place::Whole;
        let metrics_series_max = findings.keep(self.count("metrics_series_max"));
        let metrics_names = findings.keep(self.boolean_or_auto("metrics_names"));
        let client_telemetry = findings.keep(self.boolean("client_telemetry"));
        if client_telemetry == Some(true) && metrics == Some(None) {
            let text = "client_telemetry is true, but metrics is off, so nobody can read what clients push";
            findings.warn(self.item("client_telemetry").place.says(text));
        }
        let move_partitions = findings.keep(self.boolean("move_partitions"));
        let fast_failover = findings.keep(self.boolean_or_auto("fast_failover"));
        let jaas_file = self.path_or_auto("jaas_file", host, findings);
        let audit_log = self.audit_log(host, findings);
        let audit_log_size = findings.keep(self.size("audit_log_size", 1 << 20));
        let dma_addresses = findings.keep(self.dma_addresses())?;
        Some(NodeOptions {
            id: id?,
            cluster_id,
            cores: cores?,
            metrics: metrics?,
            metrics_required,
            metrics_series_max: metrics_series_max?,
            metrics_names: metrics_names?,
            client_telemetry: client_telemetry?,
            move_partitions: move_partitions?,
            fast_failover: fast_failover?,
            dma_addresses,
            jaas_file: jaas_file?,
            audit_log: audit_log?,
            audit_log_size: audit_log_size?,
        })
    }

    /// The inner None means `auto`.
    fn path_or_auto(&self, key: &str, host: &HostPaths<'_>, findings: &mut Findings) -> Option<Option<PathBuf>> {
        let item = self.item(key);
        match findings.keep(self.text(key))? {
            "" => findings.keep(item.refuse(format!("{key} is empty; give a path, or remove it"))),
            _ if item.value.is_word("auto") => Some(None),
            path => host.resolve(path.as_ref(), &item.place, findings).map(Some),
        }
    }

    fn audit_log(&self, host: &HostPaths<'_>, findings: &mut Findings) -> Option<AuditLog> {
        let item = self.item("audit_log");
        match &item.value {
            value if value.is_off() => Some(AuditLog::Off),
            value if value.is_word("stderr") => Some(AuditLog::StandardError),
            value @ Written::Text(_)
                if value.integer().is_none() && !NO_FOLDERS.iter().any(|word| value.is_word(word)) =>
            {
                Some(self.path_or_auto("audit_log", host, findings)?.map_or(AuditLog::Auto, AuditLog::Directory))
            }
            _ => findings.keep(item.refuse("audit_log has to be a path, auto, stderr or off")),
        }
    }

    fn dma_addresses(&self) -> Result<DmaAddresses, Finding> {
        Ok(if self.boolean("physical_addresses")? { DmaAddresses::Physical } else { DmaAddresses::Virtual })
    }

    pub(crate) fn id(&self, kafka: &SettingTexts) -> Result<i32, Finding> {
        let item = self.item("id");
        let in_kafka = kafka.get("node.id").or_else(|| kafka.get("broker.id"));
        let in_kafka = in_kafka.and_then(|text| text.trim().parse().ok());
        match in_kafka.or_else(|| item.value.integer()).map(i32::try_from) {
            Some(Ok(id @ 0..)) => Ok(id),
            Some(_) => item.refuse("id is between 0 and 2147483647"),
            None => item.refuse("id is an integer"),
        }
    }

    fn metrics(&self, host: &HostPaths<'_>) -> Result<Option<SocketAddr>, Finding> {
        let item = self.item("metrics");
        if item.value.is_off() {
            return Ok(None);
        }
        let written = item.value.address().unwrap_or_default();
        if let Ok(address) = written.parse() {
            return Ok(Some(address));
        }
        let Some(HostAndPort { host: name, port }) = HostAndPort::parse(&written) else {
            return item.refuse("metrics has to be HOST:PORT, a port, or off");
        };
        let found = if name == "localhost" { Ok(vec![Ipv4Addr::LOCALHOST.into()]) } else { (host.addresses)(&name) };
        let found = found.or_else(|error| item.refuse(format!("metrics: {error}")))?;
        // IPv4 comes first, as for a listener.
        match found.into_iter().min_by_key(IpAddr::is_ipv6) {
            Some(address) => Ok(Some(SocketAddr::new(address, port))),
            None => item.refuse(format!("metrics: {name} has no address")),
        }
    }

    fn cores(&self) -> Result<Cores, Finding> {
        let item = self.item("cores");
        let small = |value: &Written| u16::try_from(value.integer()?).ok();
        let cores = match &item.value {
            value if value.is_word("auto") => Some(Cores::Auto),
            Written::List(values) => {
                let cpus: Option<Vec<u16>> = values.iter().map(small).collect();
                let is_valid = |cpus: &Vec<u16>| !cpus.is_empty() && SortedSet::from_iter(cpus).len() == cpus.len();
                cpus.filter(is_valid).map(Cores::Cpus)
            }
            value => small(value).filter(|count| *count > 0).map(Cores::Count),
        };
        let rule =
            format!("cores is \"auto\", a count from 1 to {CORES_MAX}, or a list of different CPUs such as [0, 1]");
        cores.map_or_else(|| item.refuse(rule), Ok)
    }

    fn slab(&self) -> Result<Option<u64>, Finding> {
        let slab = self.size_or_auto("slab", 4 << 20)?;
        if slab.is_some_and(|bytes| !bytes.is_power_of_two() || bytes > 1 << 30) {
            return self.item("slab").refuse("slab is a power of two from 4MiB to 1GiB");
        }
        Ok(slab)
    }

    fn scrub_interval(&self) -> Result<std::time::Duration, Finding> {
        let item = self.item("scrub_interval_s");
        match item.value.integer() {
            Some(seconds @ 1..=SECONDS_MAX) => Ok(std::time::Duration::from_secs(seconds.unsigned_abs())),
            _ => item.refuse(format!("scrub_interval_s has to be a number from 1 to {SECONDS_MAX}")),
        }
    }

    fn refill_after(&self) -> Result<Option<std::time::Duration>, Finding> {
        let item = self.item("refill_after_s");
        match item.value.integer() {
            Some(-1) => Ok(None),
            Some(seconds @ 0..=SECONDS_MAX) => Ok(Some(std::time::Duration::from_secs(seconds.unsigned_abs()))),
            _ => item.refuse(format!("refill_after_s has to be a number from 0 to {SECONDS_MAX}, or -1 for never")),
        }
    }

    /// Empty for `auto`.
    pub(crate) fn devices(&self, host: &HostPaths<'_>, findings: &mut Findings) -> Option<Vec<DeviceName>> {
        let item = self.item("device");
        let values = match &item.value {
            // `AUTO` may be the name of a file.
            Written::Text(text) if text == "auto" || (item.value.is_word("auto") && host.is_missing(text.as_ref())) => {
                return Some(Vec::new());
            }
            Written::List(values) if values.is_empty() || values.len() > DRIVES_MAX => {
                return findings.keep(item.refuse(format!("device lists from 1 to {DRIVES_MAX} devices")));
            }
            Written::List(values) => values.as_slice(),
            value => std::slice::from_ref(value),
        };
        let devices: Vec<_> = values.iter().map(|value| self.device(value, host, findings)).collect::<Option<_>>()?;
        findings.keep(ensure_distinct_devices(&devices, host).or_else(|reason| item.refuse(reason)))?;
        Some(devices)
    }

    fn device(&self, value: &Written, host: &HostPaths<'_>, findings: &mut Findings) -> Option<DeviceName> {
        let item = self.item("device");
        let Written::Text(text) = value else {
            return findings.keep(item.refuse("device has to be a text, or a list of texts"));
        };
        match findings.keep(text.parse().or_else(|reason: String| item.refuse(reason)))? {
            DeviceName::Path(path) => Some(DeviceName::Path(host.resolve(&path, &item.place, findings)?)),
            DeviceName::Nvme(id)
                if id.addresses() == DmaAddresses::Physical
                    && self.dma_addresses().ok() == Some(DmaAddresses::Virtual) =>
            {
                findings.keep(item.refuse("device has iova:pa; remove that, or set physical_addresses to true"))
            }
            other => Some(other),
        }
    }

    pub(crate) fn data(
        &self,
        directory: Option<PathBuf>,
        drives: Option<DriveNames>,
        devices: Option<Vec<DeviceName>>,
        findings: &mut Findings,
    ) -> Option<DataOptions> {
        let durability = [("flush", Durability::Flush), ("cache", Durability::Cache)];
        let io = [("auto", IoEngine::Auto), ("uring", IoEngine::Uring), ("threads", IoEngine::Threads)];
        let sync = [("auto", SyncMethod::Auto), ("dsync", SyncMethod::Dsync), ("fdatasync", SyncMethod::Fdatasync)];
        let size = findings.keep(self.size_or_auto("size", 64 << 20));
        let durability = findings.keep(self.choice("durability", &durability));
        let lane_ring = findings.keep(self.size("lane_ring", 4 << 20));
        let journal_max = findings.keep(self.size_or_auto("journal_max", 4 << 20));
        let trim = findings.keep(self.boolean("trim"));
        let wear_budget = findings.keep(self.wear_budget());
        let slab = findings.keep(self.slab());
        let scrub_interval = findings.keep(self.scrub_interval());
        let scrub_rate = findings.keep(self.size("scrub_rate", 1 << 20));
        let refill_after = findings.keep(self.refill_after());
        let refill_rate = findings.keep(self.size("refill_rate", 1 << 20));
        let io = findings.keep(self.choice("io", &io));
        let sync = findings.keep(self.choice("sync", &sync));
        Some(DataOptions {
            directory: directory?,
            drives: drives?,
            devices: devices?,
            size: size?,
            durability: durability?,
            lane_ring: lane_ring?,
            journal_max: journal_max?,
            trim: trim?,
            wear_budget: wear_budget?,
            slab: slab?,
            scrub_interval: scrub_interval?,
            scrub_rate: scrub_rate?,
            refill: Refill { after: refill_after?, rate: refill_rate? },
            io: io?,
            sync: sync?,
        })
    }

    fn wear_budget(&self) -> Result<Option<u64>, Finding> {
        let item = self.item("wear_budget");
        if item.value.is_off() {
            return Ok(None);
        }
        let bytes = item.value.bytes().ok().filter(|bytes| *bytes >= 1 << 20).map(Some);
        bytes.map_or_else(|| item.refuse("wear_budget has to be off, or a size from 1MiB on, such as 3TiB"), Ok)
    }

    fn coalesce(&self) -> Result<std::time::Duration, Finding> {
        let item = self.item("coalesce_us");
        match item.value.integer() {
            Some(micros @ 0..=COALESCE_MICROS_MAX) => Ok(std::time::Duration::from_micros(micros.unsigned_abs())),
            _ => item.refuse(format!("coalesce_us has to be a number from 0 to {COALESCE_MICROS_MAX}")),
        }
    }

    pub(crate) fn network(&self, findings: &mut Findings) -> Option<NetworkOptions> {
        let coalesce = findings.keep(self.coalesce());
        let mut budget = |key| findings.keep(self.size(key, BUDGET_MIN));
        let receive_budget = budget("receive_budget");
        let unacknowledged_budget = budget("unacknowledged_budget");
        let copy_out_window = budget("copy_out_window");
        let tail_cache = budget("tail_cache");
        let read_cache = budget("read_cache");
        let index_budget = budget("index_budget");
        let share_budget = budget("share_budget");
        Some(NetworkOptions {
            coalesce: coalesce?,
            receive_budget: receive_budget?,
            unacknowledged_budget: unacknowledged_budget?,
            copy_out_window: copy_out_window?,
            tail_cache: tail_cache?,
            read_cache: read_cache?,
            caches_grow: false,
            unset: UnsetBudgets::default(),
            index_budget: index_budget?,
            share_budget: share_budget?,
        })
    }
}
