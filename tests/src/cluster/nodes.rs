//! A cluster of three voters that are also brokers, and possibly a fourth node that is only a broker.

use super::member::{Member, Product};
use super::network::Network;
use crate::cases::Skip;
use crate::node::{
    BrokerOptions, BrokerProcess, NODE_PATIENCE, ProcessesToKill, common_settings, free_ports, java, scratch_folder,
    succeeded,
};
use crate::{Fault, Result, wait};
use base::{Random, Uuid};
use perf::client::Connection;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use wire::messages::describe_quorum_request::{PartitionData, TopicData};
use wire::messages::metadata_response::MetadataResponsePartition;
use wire::messages::{DescribeQuorumRequest, ElectLeadersRequest, MetadataRequest, MetadataResponse};

pub(super) const VOTERS: i32 = 3;
/// The time in which a cluster has to recover from a fault.
pub(super) const RECOVERY: Duration = Duration::from_secs(90);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

const REPLICATED: [&str; 6] = [
    "controller.listener.names=CONTROLLER",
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
    /// Node 4 is a broker of Apache Kafka.
    pub kafka_broker: bool,
    /// `controller.quorum.voters` names the voters, instead of `--initial-controllers`.
    pub static_voters: bool,
    /// Each node runs in a network namespace of its own.
    pub namespaces: bool,
    /// Lines of `server.properties`. Later ones win, and Apache Kafka ignores those of Pollux.
    pub settings: Vec<String>,
    pub jvm_options: Vec<String>,
}

impl ClusterOptions {
    pub fn of(product: Product) -> ClusterOptions {
        ClusterOptions {
            product,
            kafka_broker: false,
            static_voters: false,
            namespaces: false,
            settings: Vec::new(),
            jvm_options: java::quick_options(),
        }
    }
}

pub struct Cluster {
    pub(super) members: Vec<Member>,
    pub(super) network: Option<Network>,
    pub(super) scratch: tempfile::TempDir,
}

impl Cluster {
    pub fn start_new(options: &ClusterOptions) -> Result<Cluster> {
        let count = VOTERS + i32::from(options.kafka_broker);
        let network = options.namespaces.then(|| Network::enter_new(count)).transpose()?;
        let address = |id: i32| -> Result<SocketAddr> {
            let host = if options.namespaces { Network::address(id) } else { Ipv4Addr::LOCALHOST };
            Ok((host, free_ports(1)?[0]).into())
        };
        let controllers: Vec<SocketAddr> = (1..=VOTERS).map(address).collect::<Result<_>>()?;
        let mut cluster = Cluster { members: Vec::new(), network, scratch: scratch_folder("cluster")? };
        for id in 1..=count {
            let member = Member {
                id,
                product: if id <= VOTERS { options.product } else { Product::Kafka },
                address: address(id)?,
                folder: cluster.scratch.path().join(format!("node-{id}")),
                prefix: cluster.network.as_ref().map(|network| network.prefix(id)).unwrap_or_default(),
                jvm_options: options.jvm_options.clone(),
                process: None,
                killed_planes: 0,
            };
            format_member(&member, &controllers, options)?;
            cluster.members.push(member);
        }
        cluster.recover().map_err(|fault| cluster.explain(&fault))?;
        Ok(cluster)
    }

    /// What the voters run.
    pub(super) fn product(&self) -> Product {
        self.members[0].product
    }

    pub(super) fn member(&mut self, id: i32) -> &mut Member {
        &mut self.members[id as usize - 1]
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.members.iter().map(|member| member.address).collect()
    }

    pub(super) fn bootstrap(&self) -> String {
        self.members.iter().map(|member| member.address.to_string()).collect::<Vec<_>>().join(",")
    }

    /// Adds the last lines of all nodes to an error.
    pub fn explain(&self, fault: &Fault) -> Fault {
        format!("{}\n{fault}", self.members.iter().map(Member::log_tail).collect::<String>()).into()
    }

    pub(super) fn connect(&self) -> Result<Connection> {
        let running = self.members.iter().find(|member| member.process.is_some()).ok_or("no node runs")?;
        Ok(Connection::open(running.address, NODE_PATIENCE)?)
    }

    /// Creates a topic with three replicas.
    pub(super) fn create_topic(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<()> {
        let mut request = perf::topics::creation(name, partitions, configs);
        request.topics[0].replication_factor = 3;
        succeeded("CreateTopics", self.connect()?.call(7, &request)?.topics.first().map(|topic| topic.error_code))?;
        eventually(|| self.partitions(name))?;
        self.recover()
    }

    /// The partitions of a topic, by index.
    pub(super) fn partitions(&self, name: &str) -> Result<Vec<MetadataResponsePartition>> {
        let mut topics = metadata(&mut self.connect()?)?.topics.into_iter();
        let topic = topics.find(|topic| topic.name.as_deref() == Some(name));
        let mut partitions = topic.ok_or_else(|| format!("there is no topic {name}"))?.partitions;
        partitions.sort_by_key(|partition| partition.partition_index);
        Ok(partitions)
    }

    pub(super) fn active_controller(&self) -> Result<i32> {
        let partitions = vec![PartitionData::default()];
        let topic = TopicData { topic_name: "__cluster_metadata".into(), partitions, ..Default::default() };
        let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
        eventually(|| {
            let response = self.connect()?.call(1, &request)?;
            let quorum = response.topics.first().and_then(|topic| topic.partitions.first());
            let quorum = quorum.filter(|quorum| quorum.error_code == 0);
            Ok(quorum.ok_or_else(|| format!("DescribeQuorum answered {response:?}"))?.leader_id)
        })
    }

    /// Kills all nodes at the same moment.
    pub(super) fn kill_all(&mut self) -> Result<()> {
        self.members.iter().try_for_each(Member::freeze)?;
        self.members.iter_mut().try_for_each(Member::kill)
    }

    /// Starts the nodes that are down. Waits until all replicas are in sync, and the preferred ones lead.
    pub(super) fn recover(&mut self) -> Result<()> {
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
        for Member { id, address, .. } in &self.members {
            let known = metadata(&mut Connection::open(*address, CALL_TIMEOUT)?)?;
            if known.brokers.len() != self.members.len() {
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

    /// Ends all nodes, and compares the replicas of each partition of a topic. Returns the bytes of one copy.
    pub(super) fn compare_replicas(&mut self, topic: &str) -> Result<usize> {
        self.recover()?;
        let partitions = self.partitions(topic)?;
        self.kill_all()?;
        let mut bytes = 0;
        for partition in partitions {
            let name = format!("{topic}-{}", partition.partition_index);
            let leaders = self.member(partition.leader_id).stored_batches(&name)?;
            for id in partition.replica_nodes.into_iter().filter(|id| *id != partition.leader_id) {
                let copy = self.member(id).stored_batches(&name)?;
                if copy != leaders || copy.is_empty() {
                    let equal = copy.iter().zip(&leaders).take_while(|(one, other)| one == other).count();
                    let sizes = format!("{} bytes on node {id} and {} on its leader", copy.len(), leaders.len());
                    return Err(format!("{name} has {sizes}, and the first {equal} are equal").into());
                }
            }
            bytes += leaders.len();
        }
        Ok(bytes)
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

fn format_member(member: &Member, controllers: &[SocketAddr], options: &ClusterOptions) -> Result<()> {
    let list = |entry: fn(u64, &SocketAddr) -> String| {
        (1..).zip(controllers).map(|(id, address)| entry(id, address)).collect::<Vec<_>>().join(",")
    };
    let mut lines: Vec<String> = common_settings().iter().map(|(name, value)| format!("{name}={value}")).collect();
    lines.extend(REPLICATED.map(str::to_owned));
    if member.product == Product::Pollux {
        lines.extend(SMALL.map(str::to_owned));
    }
    let controller = controllers.get(member.id as usize - 1);
    let for_voters = controller.map(|address| format!(",CONTROLLER://{address}")).unwrap_or_default();
    lines.push(format!("listeners=PLAINTEXT://{}{for_voters}", member.address));
    lines.push(format!("process.roles=broker{}", if controller.is_some() { ",controller" } else { "" }));
    let mut flags = crate::node::secured_run::format_arguments();
    if options.static_voters {
        lines.push(format!("controller.quorum.voters={}", list(|id, address| format!("{id}@{address}"))));
    } else {
        lines.push(format!("controller.quorum.bootstrap.servers={}", list(|_, address| address.to_string())));
        let voters = list(|id, address| format!("{id}@{address}:{}", Uuid::random(&mut Random::from_seed(id))));
        flags.extend(controller.map(|_| format!("--initial-controllers={voters}")));
    }
    lines.extend(options.settings.iter().cloned());
    member.format(&lines, &flags)
}

fn metadata(connection: &mut Connection) -> Result<MetadataResponse> {
    Ok(connection.call(12, &MetadataRequest { topics: None, ..Default::default() })?)
}

/// Repeats an attempt until it succeeds. After `RECOVERY`, the error is that of the last attempt.
pub(super) fn eventually<T>(attempt: impl FnMut() -> Result<T>) -> Result<T> {
    wait::until_success("the cluster", RECOVERY, attempt)
}
