//! Asks the controllers which spelling of a given id their cluster has, before a new node stores one.
//!
//! The question is a Fetch without partitions. It changes nothing, it needs only the rights that every node has, and
//! each release of Pollux and Kafka checks its cluster id first. If the cluster may have ignored the given id,
//! DescribeCluster then asks for the real one. That needs the right Alter on the cluster.

use crate::start_error::StartError;
use client::connection::{ClientSecurity, Connection};
use names::{DialError, Resolver, dial};
use settings::{GivenClusterId, HostAndPort, NodeConfig};
use std::error::Error;
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::{DescribeClusterRequest, FetchRequest};

/// For one connection, and for one response.
const PATIENCE: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// A start that waits logs its reason once in so many rounds.
const ROUNDS_PER_WARNING: u64 = 60;
/// Every controller since Kafka 3.1 has this version.
const FETCH_VERSION: i16 = 13;
/// The first version that a controller answers.
const DESCRIBE_VERSION: i16 = 1;
/// The endpoint type of DescribeCluster.
const CONTROLLERS: i8 = 2;

enum Answer {
    Id(String),
    OtherCluster,
    Silence { reason: String },
}

/// Whether every cluster with this setting has the id as it is written.
pub fn is_certain(given: &GivenClusterId) -> bool {
    given.spellings().len() == 1 && !given.may_have_been_ignored()
}

/// The id for `pollux format`. The controllers of a new cluster do not run yet, so this does not wait for them.
pub fn id_to_format(given: &GivenClusterId, config: &NodeConfig) -> String {
    if !is_certain(given) {
        match ask_controllers(given, config) {
            Answer::Id(id) => return id,
            Answer::OtherCluster => tracing::warn!("the running controllers have another cluster id than {given}"),
            Answer::Silence { reason } => tracing::info!(
                "no controller answers ({reason}), so the node gets the cluster id {given}. An existing cluster with \
                 this setting may have another id; `pollux cluster quorum` shows it"
            ),
        }
    }
    given.to_string()
}

/// The id for a start that joins a cluster. This waits for a controller.
pub async fn id_to_join(given: &GivenClusterId, config: &NodeConfig) -> Result<String, StartError> {
    let mut rounds: u64 = 0;
    loop {
        let asking = tokio::task::spawn_blocking({
            let given = given.clone();
            let config = config.clone();
            move || ask_controllers(&given, &config)
        });
        match asking.await.expect("the inquiry does not panic") {
            Answer::Id(id) => return Ok(id),
            Answer::OtherCluster => {
                return Err(StartError::Invalid(format!(
                    "{} is {given}, but the controllers have another cluster id; `pollux cluster quorum` shows it. Give \
                     that id with --cluster-id",
                    given.source()
                )));
            }
            Answer::Silence { reason } if rounds.is_multiple_of(ROUNDS_PER_WARNING) => {
                tracing::warn!("this new node waits until a controller confirms the cluster id: {reason}");
            }
            Answer::Silence { .. } => {}
        }
        rounds += 1;
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

fn ask_controllers(given: &GivenClusterId, config: &NodeConfig) -> Answer {
    let cluster = config.broker.cluster();
    let mut answer = Answer::Silence { reason: "the settings name none".to_owned() };
    for controller in cluster.voters.iter().map(|(_, address)| address).chain(&cluster.bootstrap_servers) {
        match ask(controller, given, config) {
            Ok(Some(id)) => return Answer::Id(id),
            Ok(None) => answer = Answer::OtherCluster,
            Err(_) if matches!(answer, Answer::OtherCluster) => {}
            Err(error) => answer = Answer::Silence { reason: format!("{controller}: {error}") },
        }
    }
    answer
}

/// The id of this controller, if the given one can stand for it.
fn ask(
    controller: &HostAndPort,
    given: &GivenClusterId,
    config: &NodeConfig,
) -> Result<Option<String>, Box<dyn Error>> {
    let security = ClientSecurity::towards_controllers(&config.broker)?;
    let greet = |stream| Connection::over_secured(stream, &controller.host, PATIENCE, &security);
    let mut connection = match dial(Resolver::system(), &controller.host, controller.port, PATIENCE, greet) {
        Ok(connection) => connection,
        Err(DialError::Connect(error)) => return Err(error.into()),
        Err(DialError::Greeting(error)) => return Err(error.into()),
    };
    for spelling in given.spellings() {
        let request = FetchRequest { cluster_id: Some(spelling.as_str().into()), ..Default::default() };
        let code = connection.call(FETCH_VERSION, &request)?.error_code;
        if code == ErrorCode::InvalidRequest.code() {
            return Ok(Some(spelling.clone()));
        }
        if code != ErrorCode::InconsistentClusterId.code() {
            return Err(format!("it is no controller, or denies this node ClusterAction (error code {code})").into());
        }
    }
    if !given.may_have_been_ignored() {
        return Ok(None);
    }
    let request = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
    let response = connection.call(DESCRIBE_VERSION, &request)?;
    let id = response.cluster_id.to_string();
    if response.error_code != 0 || !given.allows(&id) {
        return Ok(None);
    }
    let source = given.source();
    tracing::warn!("{source} is {given}, but the controllers have the cluster id {id}; the node adopts that id");
    Ok(Some(id))
}
