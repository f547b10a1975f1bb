//! How a data directory becomes a member of a cluster.
//!
//! A voter that has lost its files has forgotten its votes and the records that it acknowledged. So only an explicit
//! step creates a voter. A start on an empty directory at most creates an observer, with a new directory id.

use super::initial_controller::InitialController;
use super::marks::unbound_server;
use crate::cli::FormatArgs;
use crate::device;
use crate::directories::{controlplane_path, random};
use crate::drives::configured::ConfiguredDrives;
use crate::node_ids::{NodeIds, random_cluster_id};
use crate::start_error::StartError;
use base::{NodeId, Uuid};
use daemon::{InitialFeatures, InitialVoter};
use settings::{GivenClusterId, NodeConfig};

const MANUAL: &str = "controlplane/pollux/docs/cluster.md";

/// What a member is formatted with.
pub struct NewMember {
    pub ids: NodeIds,
    /// Empty if the settings name the voters, or if the node is an observer.
    pub voters: Vec<InitialVoter>,
    /// They count only if this node becomes the first active controller of a new cluster.
    pub features: InitialFeatures,
}

impl NewMember {
    /// A member that is no initial controller.
    pub fn of_cluster(cluster_id: &str) -> Result<NewMember, StartError> {
        let ids = NodeIds { cluster_id: cluster_id.to_owned(), directory_id: Uuid::random(&mut random()?) };
        Ok(NewMember { ids, voters: Vec::new(), features: InitialFeatures::default() })
    }

    /// What the arguments of `pollux format` ask for. `None` for a lone node.
    pub fn of_format(args: &FormatArgs, config: &NodeConfig) -> Result<Option<NewMember>, StartError> {
        let cluster = config.broker.cluster();
        // Without a controller listener, a standalone voter is what every lone node is.
        let has_quorum_settings =
            cluster.has_peers || !cluster.controller_listeners.is_empty() || !cluster.voters.is_empty();
        let is_standalone = args.standalone && has_quorum_settings;
        if !cluster.has_peers && args.initial_controllers.is_empty() && !args.no_initial_controllers && !is_standalone {
            return Ok(None);
        }
        let refusal = |reason: &str| StartError::Invalid(format!("nothing was changed: {reason}"));
        let mut random = random()?;
        let initial = match is_standalone {
            true => standalone_voter(config, Uuid::random(&mut random)).map(|own| vec![own]),
            false => ensure_voters_fit(args, config).map(|()| args.initial_controllers.clone()),
        };
        let initial = initial.map_err(|reason| refusal(&reason))?;
        let cluster_id = match &config.node.cluster_id {
            Some(given) => given.to_string(),
            None if is_standalone => random_cluster_id()?,
            None => {
                return Err(refusal(
                    "all nodes of a cluster need the same --cluster-id; `pollux cluster quorum` shows that of a running \
                     cluster, and `pollux random-uuid` prints a new one",
                ));
            }
        };
        let mut member = NewMember::of_cluster(&cluster_id)?;
        for InitialController { node, address, directory_id } in initial {
            if node.0 == config.node.id {
                member.ids.directory_id = directory_id;
            }
            let listener = cluster.controller_listener_name.clone();
            member.voters.push(InitialVoter { node, directory_id, listener, host: address.host, port: address.port });
        }
        Ok(Some(member))
    }
}

fn ensure_voters_fit(args: &FormatArgs, config: &NodeConfig) -> Result<(), String> {
    let cluster = config.broker.cluster();
    let initial = &args.initial_controllers;
    if !cluster.has_peers && initial.len() != 1 {
        return Err(
            "the settings name no other node; list all controllers in controller.quorum.bootstrap.servers".into()
        );
    }
    if initial.is_empty() {
        if cluster.is_controller && cluster.voters.is_empty() && !args.no_initial_controllers {
            return Err(
                "without controller.quorum.voters, a controller needs --initial-controllers or --standalone to found a \
                 cluster, or --no-initial-controllers to join one"
                    .into(),
            );
        }
        return Ok(());
    }
    if !cluster.voters.is_empty() {
        return Err("--initial-controllers and controller.quorum.voters both name the voters; give only one".into());
    }
    for (at, one) in initial.iter().enumerate() {
        let collides = |other: &&InitialController| {
            other.node == one.node || other.address == one.address || other.directory_id == one.directory_id
        };
        if let Some(other) = initial[..at].iter().find(collides) {
            return Err(format!(
                "the initial controllers {} and {} share an id, an address or a directory id; give each its own",
                other.node.0, one.node.0
            ));
        }
    }
    let id = config.node.id;
    if !cluster.is_controller || initial.iter().all(|voter| voter.node.0 != id) {
        return Err(format!(
            "node {id} is no controller that --initial-controllers lists; correct node.id or process.roles, or give \
             --no-initial-controllers instead"
        ));
    }
    Ok(())
}

/// This node as the only voter of a new cluster.
fn standalone_voter(config: &NodeConfig, directory_id: Uuid) -> Result<InitialController, String> {
    let cluster = config.broker.cluster();
    if !cluster.voters.is_empty() {
        return Err("--standalone and controller.quorum.voters both name the voters; give only one".into());
    }
    let listener = cluster.controller_listeners.first().filter(|_| cluster.is_controller);
    let listener =
        listener.ok_or("--standalone is for a controller; add controller to process.roles, or leave the flag out")?;
    Ok(InitialController { node: NodeId(config.node.id), address: listener.advertised.clone(), directory_id })
}

/// What a start does with the data directory.
pub enum FirstStart<'a> {
    /// The node is formatted, or has no peers.
    Runs,
    /// It formats the node as an observer of this cluster.
    Joins(&'a GivenClusterId),
    /// It refuses with this reason, until the operator has formatted the empty directory.
    AwaitsFormat(String),
}

/// The cluster that a start would join as a new observer. `None` if the node is formatted or has no peers.
pub fn cluster_to_join(config: &NodeConfig) -> Result<Option<&GivenClusterId>, StartError> {
    match first_start(config)? {
        FirstStart::Runs => Ok(None),
        FirstStart::Joins(cluster_id) => Ok(Some(cluster_id)),
        FirstStart::AwaitsFormat(reason) => Err(StartError::Invalid(reason)),
    }
}

pub fn first_start(config: &NodeConfig) -> Result<FirstStart<'_>, StartError> {
    let cluster = config.broker.cluster();
    let data = &config.data.directory;
    if let Some(server) = unbound_server(&cluster).filter(|_| config.node.cluster_id.is_some())
        && !device::is_formatted(config)?
    {
        tracing::warn!(
            "this node founds a cluster of its own, because {server} in controller.quorum.bootstrap.servers is on its \
             host; to join a controller there, run `pollux format --no-initial-controllers` on an empty data directory"
        );
    }
    if !cluster.has_peers || device::is_formatted(config)? {
        return Ok(FirstStart::Runs);
    }
    let devices = ConfiguredDrives::of(config)?.devices();
    let unformatted = |reason: &str| format!("{} is not formatted, {reason}; see {MANUAL}", data.display());
    if daemon::has_run(&controlplane_path(data)) || devices.iter().any(device::exists) {
        let reason = "but it has other data of a node. Put its controlplane directory back, or replace the node";
        return Err(StartError::Invalid(unformatted(reason)));
    }
    let reason = match &config.node.cluster_id {
        _ if cluster.voter(NodeId(config.node.id)).is_some() => {
            "and a start never formats a voter. For a new cluster, run `pollux format --cluster-id ID` with the same \
             options on each voter. A voter that has lost its data needs more care"
        }
        None => {
            "and the settings name other nodes. To join their cluster as an observer, give its id with --cluster-id. \
             To found a cluster, run `pollux format` on each voter. If this node is alone, name it as localhost in \
             controller.quorum.bootstrap.servers"
        }
        Some(cluster_id) => return Ok(FirstStart::Joins(cluster_id)),
    };
    Ok(FirstStart::AwaitsFormat(unformatted(reason)))
}
