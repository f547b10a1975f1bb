//! A cluster of real processes. It usually begins with three voters that are also brokers.

use super::drives::{DriveKind, Drives};
use super::member::Member;
use super::network::{Addressing, Network};
use super::plan::{Listeners, NodePlan, Product, Quorum, Roles};
use crate::node::log_dirs;
use crate::{
    BrokerOptions, BrokerProcess, Fault, NODE_PATIENCE, ProcessesToKill, Result, Skip, common_settings, free_ports,
    java, scratch_folder, secured_run, topics, wait,
};
use base::{Random, SortedMap, Uuid};
use client::connection::Connection;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use wire::messages::describe_quorum_request::{PartitionData, TopicData};
use wire::messages::metadata_response::MetadataResponsePartition;
use wire::messages::{
    DescribeQuorumRequest, ElectLeadersRequest, MetadataRequest, MetadataResponse, describe_quorum_response,
};

pub const VOTERS: i32 = 3;
/// The time in which a cluster has to recover from a fault.
pub const RECOVERY: Duration = Duration::from_secs(90);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The ports of each node that has a network namespace. So a node answers at an address that another one has left.
const NAMESPACE_PORTS: [u16; 2] = [9092, 9093];
const REPLICATED: [&str; 5] = [
    "default.replication.factor=3",
    "min.insync.replicas=2",
    "offsets.topic.replication.factor=3",
    "transaction.state.log.replication.factor=3",
    "transaction.state.log.min.isr=2",
];
/// Three nodes of Pollux share a small machine.
const SMALL: [&str; 6] =
    ["cores=1", "metrics=off", "size=2GiB", "lane_ring=32MiB", "tail_cache=32MiB", "read_cache=32MiB"];

#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// What the voters run.
    pub product: Product,
    /// Another executable of Pollux for the voters, or another folder with the jars of Kafka.
    pub program: Option<PathBuf>,
    /// Node 4 is a broker of Apache Kafka.
    pub kafka_broker: bool,
    /// `controller.quorum.voters` names the voters, instead of `--initial-controllers`.
    pub static_voters: bool,
    /// Node N has `broker.rack=rN`.
    pub has_racks: bool,
    /// Each node runs in a network namespace of its own.
    pub namespaces: Option<Addressing>,
    /// Each voter serves clients and brokers through a card. That needs namespaces, and Pollux with the feature dpdk.
    pub has_cards: bool,
    /// The number of log directories of each broker.
    pub drives: usize,
    /// What the drives of the brokers of Pollux are.
    pub drive_kind: DriveKind,
    /// Another kind for node 1.
    pub first_drive_kind: Option<DriveKind>,
    /// The share of all packets that the router drops, once the cluster has started.
    pub loss_percent: u8,
    /// Lines of `server.properties`. Later ones win, and Apache Kafka ignores those of Pollux.
    pub settings: Vec<String>,
    /// Further lines for the members of one product.
    pub pollux_settings: Vec<String>,
    pub kafka_settings: Vec<String>,
    pub jvm_options: Vec<String>,
    pub cluster_id: String,
}

impl ClusterOptions {
    pub fn of(product: Product) -> ClusterOptions {
        ClusterOptions {
            product,
            program: None,
            kafka_broker: false,
            static_voters: false,
            has_racks: false,
            namespaces: None,
            has_cards: false,
            drives: 1,
            drive_kind: DriveKind::Folder,
            first_drive_kind: None,
            loss_percent: 0,
            settings: Vec::new(),
            pollux_settings: Vec::new(),
            kafka_settings: Vec::new(),
            jvm_options: java::quick_options(),
            cluster_id: "cG9sbHV4LXRlc3QtMDAwMA".to_owned(),
        }
    }
}

pub struct Cluster {
    /// In the order of their ids.
    pub members: Vec<Member>,
    pub network: Option<Network>,
    pub scratch: tempfile::TempDir,
    /// The `client.rack` of a load that starts later.
    pub client_rack: Option<&'static str>,
    options: ClusterOptions,
    listeners: SortedMap<i32, Listeners>,
}

impl Cluster {
    /// A cluster without members.
    pub fn empty(options: &ClusterOptions) -> Result<Cluster> {
        let count = VOTERS + i32::from(options.kafka_broker);
        let mut network = options.namespaces.map(|addressing| Network::enter_new(count, addressing)).transpose()?;
        if options.has_cards {
            let network = network.as_mut().ok_or("nodes with cards need network namespaces")?;
            (1..=VOTERS).try_for_each(|id| network.add_card(id))?;
        }
        Ok(Cluster {
            members: Vec::new(),
            network,
            scratch: scratch_folder("cluster")?,
            client_rack: None,
            options: options.clone(),
            listeners: SortedMap::new(),
        })
    }

    pub fn start_new(options: &ClusterOptions) -> Result<Cluster> {
        let mut cluster = Cluster::empty(options)?;
        let quorum = if options.static_voters { Quorum::Static } else { Quorum::Initial };
        for id in 1..=VOTERS {
            let plan = NodePlan::new(id, options.product, Roles::Both, quorum);
            cluster.add(&NodePlan { program: options.program.clone(), ..plan })?;
        }
        if options.kafka_broker {
            cluster.add(&NodePlan::new(VOTERS + 1, Product::Kafka, Roles::Broker, quorum))?;
        }
        cluster.recover().map_err(|fault| cluster.explain(&fault))?;
        if options.loss_percent > 0 {
            cluster.network.as_ref().ok_or("losses need network namespaces")?.lose_packets(options.loss_percent)?;
        }
        Ok(cluster)
    }

    /// What the voters run.
    pub fn product(&self) -> Product {
        self.members[0].product
    }

    pub fn member(&mut self, id: i32) -> &mut Member {
        self.members.iter_mut().find(|member| member.id == id).expect("the cluster has a member with this id")
    }

    pub fn brokers(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_broker)
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.brokers().map(|member| member.address).collect()
    }

    pub fn bootstrap(&self) -> String {
        self.brokers().map(|member| self.endpoint(member.id, member.address)).collect::<Vec<_>>().join(",")
    }

    /// A listener of a node as settings name it.
    fn endpoint(&self, id: i32, address: SocketAddr) -> String {
        let name = self.network.as_ref().and_then(|network| network.name(id));
        let name = name.or_else(secured_run::host_name);
        name.map_or_else(|| address.to_string(), |name| format!("{name}:{}", address.port()))
    }

    pub fn ensure_no_crash(&self) -> Result<()> {
        self.members.iter().try_for_each(Member::ensure_no_crash)
    }

    /// Adds the last lines of all nodes to an error.
    pub fn explain(&self, fault: &Fault) -> Fault {
        format!("{}\n{fault}", self.members.iter().map(Member::log_tail).collect::<String>()).into()
    }

    pub fn connect(&self) -> Result<Connection> {
        let running = self.brokers().find(|member| member.process.is_some()).ok_or("no node runs")?;
        Ok(Connection::open(running.address, NODE_PATIENCE)?)
    }

    /// Creates a topic with three replicas, or with one on each of fewer brokers.
    pub fn create_topic(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<()> {
        let factor = self.brokers().count().min(3) as i16;
        topics::create(&mut self.connect()?, &topics::replicated(topics::creation(name, partitions, configs), factor))?;
        eventually(|| self.partitions(name))?;
        self.recover()
    }

    /// The partitions of a topic, by index.
    pub fn partitions(&self, name: &str) -> Result<Vec<MetadataResponsePartition>> {
        let mut topics = metadata(&mut self.connect()?)?.topics.into_iter();
        let topic = topics.find(|topic| topic.name.as_deref() == Some(name));
        let mut partitions = topic.ok_or_else(|| format!("there is no topic {name}"))?.partitions;
        partitions.sort_by_key(|partition| partition.partition_index);
        Ok(partitions)
    }

    pub fn active_controller(&self) -> Result<i32> {
        Ok(self.quorum()?.leader_id)
    }

    /// Waits until the quorum has a leader, and returns its description.
    pub fn quorum(&self) -> Result<describe_quorum_response::PartitionData> {
        let request = describe_quorum_request();
        eventually(|| {
            let response = self.connect()?.call(1, &request)?;
            let quorum = response.topics.first().and_then(|topic| topic.partitions.first());
            let quorum = quorum.filter(|quorum| quorum.error_code == 0);
            Ok(quorum.ok_or_else(|| format!("DescribeQuorum answered {response:?}"))?.clone())
        })
    }

    /// Kills all nodes at the same moment.
    pub fn kill_all(&mut self) -> Result<()> {
        self.members.iter().try_for_each(Member::freeze)?;
        // A bad verdict on one node must not leave the others frozen.
        let verdicts: Vec<_> = self.members.iter_mut().map(Member::kill).collect();
        verdicts.into_iter().collect()
    }

    /// Starts the nodes that are down. Waits until all replicas are in sync, and the preferred ones lead.
    pub fn recover(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::launch)?;
        self.members.iter_mut().try_for_each(Member::wait_until_ready)?;
        let elect = ElectLeadersRequest { topic_partitions: None, timeout_ms: 5000, ..Default::default() };
        eventually(|| {
            self.ensure_everywhere(|partition| partition.isr_nodes.len() == partition.replica_nodes.len())?;
            let led = self.ensure_everywhere(|partition| partition.replica_nodes.first() == Some(&partition.leader_id));
            if led.is_err() {
                self.connect()?.call(2, &elect)?;
            }
            led
        })
    }

    /// Fails unless each node knows all brokers, and this holds for each partition that it describes.
    fn ensure_everywhere(&self, holds: fn(&MetadataResponsePartition) -> bool) -> Result<()> {
        for Member { id, address, .. } in self.brokers() {
            let known = metadata(&mut Connection::open(*address, CALL_TIMEOUT)?)?;
            if known.brokers.len() != self.brokers().count() {
                return Err(format!("node {id} knows only {:?}", known.brokers).into());
            }
            for topic in &known.topics {
                if let Some(partition) = topic.partitions.iter().find(|partition| !holds(partition)) {
                    return Err(format!("node {id} says of {:?}: {partition:?}", topic.name).into());
                }
            }
        }
        Ok(())
    }
}

/// Adds, wipes and removes members. Nothing here starts a node, or tells the other nodes.
impl Cluster {
    /// Configures and formats a member. `recover` starts it.
    pub fn add(&mut self, plan: &NodePlan) -> Result<()> {
        self.configure(plan)?;
        let mut flags = secured_run::format_arguments();
        let directory = |id: i32| Uuid::random(&mut Random::from_seed(id as u64));
        match (plan.roles, plan.quorum) {
            (Roles::Broker, _) | (_, Quorum::Static) => {}
            (_, Quorum::Standalone) => flags.push("--standalone".to_owned()),
            (_, Quorum::Joining) => flags.push("--no-initial-controllers".to_owned()),
            (_, Quorum::Initial) => {
                let voters = self.controller_list(1..=VOTERS, |id, at| format!("{id}@{at}:{}", directory(id)))?;
                flags.push(format!("--initial-controllers={voters}"));
            }
        }
        self.member(plan.id).format(&flags)
    }

    /// Writes the settings of a new or an existing member for its next start, and leaves its data as it is.
    pub fn configure(&mut self, plan: &NodePlan) -> Result<()> {
        let id = plan.id;
        let listeners = self.listeners(id)?;
        if let Err(position) = self.members.binary_search_by_key(&id, |member| member.id) {
            // For SASL, Java asks for the name of its peer. No DNS server answers in a namespace.
            let no_dns = self.network.is_some().then(|| "-Djdk.net.hosts.file=/etc/hosts".to_owned());
            let member = Member {
                id,
                product: plan.product,
                program: None,
                address: listeners.broker,
                is_broker: true,
                controller: None,
                cluster_id: self.options.cluster_id.clone(),
                folder: self.scratch.path().join(format!("node-{id}")),
                log_dirs: Vec::new(),
                prefix: self.network.as_ref().map(|network| network.prefix(id)).unwrap_or_default(),
                jvm_options: self.options.jvm_options.iter().cloned().chain(no_dns).collect(),
                process: None,
                drives: Drives::default(),
            };
            self.members.insert(position, member);
        }
        let kind = self.options.first_drive_kind.filter(|_| id == 1).unwrap_or(self.options.drive_kind);
        let is_equipped = plan.product == Product::Pollux && plan.roles != Roles::Controller;
        let drives = if plan.roles == Roles::Controller { 1 } else { plan.drives.unwrap_or(self.options.drives) };
        let member = self.member(id);
        if is_equipped && member.drives.kind() != kind {
            member.drives = Drives::new(kind, drives, &member.folder, &member.prefix)?;
        }
        member.log_dirs = member.drives.mounted_folders().unwrap_or_else(|| log_dirs::paths(&member.data(), drives));
        member.product = plan.product;
        member.program.clone_from(&plan.program);
        member.is_broker = plan.roles != Roles::Controller;
        member.controller = (plan.roles != Roles::Broker).then_some(listeners.controller);
        let settings = self.settings_of(plan)?;
        self.member(id).write_settings(&settings)
    }

    /// Kills a member, and deletes its data. `add` formats it again.
    pub fn wipe(&mut self, id: i32) -> Result<()> {
        let member = self.member(id);
        member.kill()?;
        member.drives = Drives::default();
        std::fs::remove_dir_all(member.data())?;
        Ok(member.log_dirs.iter().filter(|path| path.exists()).try_for_each(std::fs::remove_dir_all)?)
    }

    /// Wipes a member, and forgets it.
    pub fn remove(&mut self, id: i32) -> Result<()> {
        self.wipe(id)?;
        self.members.retain(|member| member.id != id);
        Ok(())
    }

    /// Reserves the ports at the first call.
    pub fn listeners(&mut self, id: i32) -> Result<Listeners> {
        if let Some(known) = self.listeners.get(&id) {
            return Ok(*known);
        }
        let host = self.network.as_ref().map_or(Ipv4Addr::LOCALHOST.into(), |network| network.address(id));
        let broker_host = self.network.as_ref().map_or(host, |network| network.broker_address(id));
        let ports = if self.network.is_some() { NAMESPACE_PORTS.to_vec() } else { free_ports(2)? };
        let listeners = Listeners { broker: (broker_host, ports[0]).into(), controller: (host, ports[1]).into() };
        self.listeners.insert(id, listeners);
        Ok(listeners)
    }

    /// Bootstrap addresses of brokers that need not exist yet.
    pub fn broker_list(&mut self, ids: impl IntoIterator<Item = i32>) -> Result<String> {
        let entries = ids.into_iter().map(|id| {
            let address = self.listeners(id)?.broker;
            Ok(self.endpoint(id, address))
        });
        Ok(entries.collect::<Result<Vec<_>>>()?.join(","))
    }

    pub fn controller_list(
        &mut self,
        ids: impl IntoIterator<Item = i32>,
        entry: impl Fn(i32, String) -> String,
    ) -> Result<String> {
        let entries = ids.into_iter().map(|id| {
            let address = self.listeners(id)?.controller;
            Ok(entry(id, self.endpoint(id, address)))
        });
        Ok(entries.collect::<Result<Vec<_>>>()?.join(","))
    }

    fn quorum_setting(&mut self, quorum: Quorum) -> Result<String> {
        let ids: Vec<i32> = match quorum {
            Quorum::Static | Quorum::Initial => (1..=VOTERS).collect(),
            _ => self.members.iter().filter(|member| member.controller.is_some()).map(|member| member.id).collect(),
        };
        let (name, list) = match quorum {
            Quorum::Static => ("voters", self.controller_list(ids, |id, address| format!("{id}@{address}"))?),
            _ => ("bootstrap.servers", self.controller_list(ids, |_, address| address)?),
        };
        Ok(format!("controller.quorum.{name}={list}"))
    }

    fn settings_of(&mut self, plan: &NodePlan) -> Result<Vec<String>> {
        let mut lines: Vec<String> = common_settings().iter().map(|(name, value)| format!("{name}={value}")).collect();
        lines.extend(REPLICATED.map(str::to_owned));
        if plan.product == Product::Pollux {
            lines.extend(SMALL.map(str::to_owned));
            lines.extend(self.network.iter().flat_map(|network| network.card_settings(plan.id, "PLAINTEXT")));
            lines.extend(self.member(plan.id).drives.setting());
        }
        let Listeners { broker, controller } = self.listeners(plan.id)?;
        let [broker, controller] = [broker, controller].map(|address| self.endpoint(plan.id, address));
        let (roles, listeners) = match plan.roles {
            Roles::Both => ("broker,controller", format!("PLAINTEXT://{broker},CONTROLLER://{controller}")),
            Roles::Broker => ("broker", format!("PLAINTEXT://{broker}")),
            Roles::Controller => ("controller", format!("CONTROLLER://{controller}")),
        };
        lines.push(format!("process.roles={roles}"));
        lines.push(format!("listeners={listeners}"));
        lines.push("controller.listener.names=CONTROLLER".to_owned());
        lines.push(self.quorum_setting(plan.quorum)?);
        lines.extend(self.options.has_racks.then(|| format!("broker.rack=r{}", plan.id)));
        let of_product = match plan.product {
            Product::Pollux => &self.options.pollux_settings,
            Product::Kafka => &self.options.kafka_settings,
        };
        lines.extend(self.options.settings.iter().chain(of_product).chain(&plan.settings).cloned());
        Ok(lines)
    }
}

/// The cluster as its clients see it through node 1.
impl BrokerProcess for Cluster {
    fn name(&self) -> &'static str {
        match self.product() {
            Product::Pollux => "pollux",
            Product::Kafka => "kafka",
        }
    }

    fn address(&self) -> SocketAddr {
        self.members[0].address
    }

    fn log_dirs(&self) -> Vec<PathBuf> {
        self.members[0].log_dirs.clone()
    }

    fn launch(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::launch)
    }

    fn wait_until_ready(&mut self) -> Result<()> {
        self.recover()
    }

    /// The last node of Apache Kafka would wait minutes for a quorum, so this kills the nodes.
    fn stop(&mut self) -> Result<()> {
        self.kill_all()
    }

    fn kill(&mut self, victim: ProcessesToKill) -> Result<()> {
        match victim {
            ProcessesToKill::Everything => self.kill_all(),
            _ => Err(format!("a cluster has no single {victim:?}").into()),
        }
    }

    fn ensure_no_crash(&self) -> Result<()> {
        Cluster::ensure_no_crash(self)
    }

    fn pids(&self) -> Result<Vec<u32>> {
        Ok(self.members.iter().map(Member::pids).collect::<Result<Vec<_>>>()?.concat())
    }

    fn log_tail(&self) -> String {
        self.members.iter().map(Member::log_tail).collect()
    }

    fn another(&self, _: &BrokerOptions) -> Result<Box<dyn BrokerProcess>> {
        Err(Skip("the case starts a lone node of its own".to_owned()).into())
    }
}

fn metadata(connection: &mut Connection) -> Result<MetadataResponse> {
    Ok(connection.call(12, &MetadataRequest { topics: None, ..Default::default() })?)
}

/// Repeats an attempt until it succeeds. After `RECOVERY`, the error is that of the last attempt.
pub fn eventually<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    wait::until_success("the cluster", RECOVERY, || attempt().inspect_err(|_| secured_run::pause_between_logins(began)))
}

pub fn describe_quorum_request() -> DescribeQuorumRequest {
    let partitions = vec![PartitionData::default()];
    let topic = TopicData { topic_name: "__cluster_metadata".into(), partitions, ..Default::default() };
    DescribeQuorumRequest { topics: vec![topic], ..Default::default() }
}
