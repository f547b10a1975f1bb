//! Reads from the cluster how far a migration has come.

use super::next::{Member, MigrationProgress};
use crate::check::files::controller_endpoint;
use admin_client::{ControllerEndpoint, Health, Node, NodeProduct, NodeState, QuorumMembers, SettingsOwner};
use base::SortedMap;
use client::{ClientError, ClientResult, Cluster, ErrorKind};
use std::str::FromStr;

/// `ID=HOST:PORT`: a node of Pollux that is only a controller. No broker knows its address before it votes.
#[derive(Clone, Debug)]
pub struct NamedController {
    id: i32,
    endpoint: ControllerEndpoint,
}

impl FromStr for NamedController {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<NamedController, &'static str> {
        let (id, endpoint) = text.split_once('=').ok_or("write ID=HOST:PORT, such as 7=pollux-7:9093")?;
        Ok(NamedController { id: id.trim().parse().map_err(|_| "the id is a number")?, endpoint: endpoint.parse()? })
    }
}

impl NamedController {
    fn ensure_new(&self, health: &Health) -> ClientResult<()> {
        let fault = match health.nodes.iter().find(|node| node.id == self.id) {
            Some(node) if node.product == Some(NodeProduct::Kafka) => "runs Apache Kafka",
            Some(node) if node.broker => "is a broker",
            _ => return Ok(()),
        };
        let advice = "name only the nodes of Pollux that are no brokers with --controller";
        Err(ClientError::new(ErrorKind::Refused, format!("node {} {fault}", self.id)).with_advice(advice))
    }
}

pub fn read_progress(cluster: &mut Cluster, named: &[NamedController]) -> ClientResult<MigrationProgress> {
    let fetching = admin_client::fetching_nodes(cluster)?;
    let quorum = admin_client::quorum_members(cluster)?;
    let health = cluster.retry(health_with_products)?;
    // A broker of Kafka would seem empty while it has their only replicas.
    admin_client::ensure_none_hidden(admin_client::count_hidden_topics(cluster)?)?;
    named.iter().try_for_each(|controller| controller.ensure_new(&health))?;
    let mut progress = MigrationProgress {
        members: SortedMap::new(),
        active_controller: quorum.leader,
        is_quorum_dynamic: quorum.kraft_version > 0,
        problems: health.problems,
    };
    for node in &health.nodes {
        let member = Member {
            is_new: node.runs_pollux(),
            runs: node.state != NodeState::Down && node.broker,
            is_broker: node.broker,
            replicas: node.replica_count,
            is_voter: node.controller,
            listener: if node.broker && node.runs_pollux() { own_listener(cluster, node)? } else { None },
        };
        progress.members.insert(node.id, member);
    }
    add_controllers(&mut progress, cluster, &quorum, named)?;
    // A broker that has lost the quorum is fenced, and one that only observes the log is no broker.
    fetching.iter().for_each(|id| progress.members.entry(*id).or_default().runs = true);
    Ok(progress)
}

/// A controller stays registered when it has lost its vote, and when it has stopped.
fn add_controllers(
    progress: &mut MigrationProgress,
    cluster: &mut Cluster,
    quorum: &QuorumMembers,
    named: &[NamedController],
) -> ClientResult<()> {
    let registered = match progress.new_brokers().first() {
        Some(broker) => admin_client::registered_controllers(cluster, *broker)?,
        None => Vec::new(),
    };
    registered.into_iter().for_each(|id| _ = progress.members.entry(id).or_default());
    for NamedController { id, endpoint } in named {
        let member = progress.members.entry(*id).or_default();
        member.is_new = true;
        member.listener = Some(endpoint.clone());
    }
    for voter in &quorum.voters {
        let member = progress.members.entry(voter.id).or_default();
        member.is_voter = true;
        member.listener = member.listener.take().or(voter.endpoints.first().filter(|_| member.is_new).cloned());
    }
    Ok(())
}

/// A broker of Pollux must never be taken for one of Kafka, because it would lose its replicas and its vote.
fn health_with_products(cluster: &mut Cluster) -> ClientResult<Health> {
    let health = admin_client::check_all_nodes(cluster)?;
    match health.nodes.iter().find(|node| node.broker && node.state != NodeState::Down && node.product.is_none()) {
        Some(node) => {
            let text = format!("node {} does not tell whether it runs Kafka or Pollux", node.id);
            let advice = "see `pollux cluster health`, and log in as a user with DescribeConfigs on the cluster";
            Err(ClientError::new(ErrorKind::Refused, text).with_advice(advice).retriable(true))
        }
        None => Ok(health),
    }
}

fn own_listener(cluster: &mut Cluster, node: &Node) -> ClientResult<Option<ControllerEndpoint>> {
    let settings = admin_client::describe_settings(cluster, SettingsOwner::Node(node.id))?;
    let value = |name: &str| settings.iter().find(|setting| setting.name == name)?.value.as_deref();
    let endpoint =
        controller_endpoint(value).filter(|_| value("process.roles").is_some_and(|it| it.contains("controller")));
    let own_host = node.host.as_deref().unwrap_or_default();
    let own_host = if own_host.contains(':') { format!("[{own_host}]") } else { own_host.to_owned() };
    Ok(endpoint.and_then(|it| format!("{}://{}", it.name, it.address(&own_host)).parse().ok()))
}
