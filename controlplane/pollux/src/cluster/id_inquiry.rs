//! Asks the controllers which spelling of a given id their cluster has, before a new node stores one.
//!
//! The question is a Fetch without partitions. It changes nothing, it needs only the rights that every node has, and
//! each release of Pollux and Kafka checks its cluster id first.

use crate::start_error::StartError;
use client::connection::{ClientSecurity, Connection};
use settings::{GivenClusterId, HostAndPort, NodeConfig};
use std::error::Error;
use std::io;
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::FetchRequest;

/// For one connection, and for one response.
const PATIENCE: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// A start that waits logs its reason once in so many rounds.
const ROUNDS_PER_WARNING: u64 = 60;
/// Every controller since Kafka 3.1 has this version.
const FETCH_VERSION: i16 = 13;

enum Answer {
    Spelling(String),
    OtherCluster,
    Silence { reason: String },
}

/// The id for `pollux format`. The controllers of a new cluster do not run yet, so this does not wait for them.
pub fn id_to_format(given: &GivenClusterId, config: &NodeConfig) -> String {
    if let [_, other, ..] = given.spellings() {
        match ask_controllers(given, config) {
            Answer::Spelling(id) => return id,
            Answer::OtherCluster => tracing::warn!("the running controllers have another cluster id than {given}"),
            Answer::Silence { reason } => tracing::info!(
                "no controller answers ({reason}), so the node gets the cluster id {given}. An existing cluster with \
                 this setting may have the id {other}; `pollux cluster quorum` shows it"
            ),
        }
    }
    given.to_string()
}

/// The id for a start that joins a cluster. If there are several spellings, this waits for a controller.
pub fn id_to_join(given: &GivenClusterId, config: &NodeConfig) -> Result<String, StartError> {
    let has_one_spelling = given.spellings().len() == 1;
    if has_one_spelling && !given.may_have_been_ignored() {
        return Ok(given.to_string());
    }
    let mut rounds: u64 = 0;
    loop {
        match ask_controllers(given, config) {
            Answer::Spelling(id) => return Ok(id),
            Answer::OtherCluster => {
                return Err(StartError::Invalid(format!(
                    "{} is {given}, but the controllers have another cluster id; `pollux cluster quorum` shows it. Give \
                     that id with --cluster-id",
                    given.source()
                )));
            }
            Answer::Silence { .. } if has_one_spelling => return Ok(given.to_string()),
            Answer::Silence { reason } if rounds.is_multiple_of(ROUNDS_PER_WARNING) => {
                tracing::warn!("this new node waits until a controller confirms the cluster id: {reason}");
            }
            Answer::Silence { .. } => {}
        }
        rounds += 1;
        std::thread::sleep(RETRY_PAUSE);
    }
}

fn ask_controllers(given: &GivenClusterId, config: &NodeConfig) -> Answer {
    let cluster = config.broker.cluster();
    let mut answer = Answer::Silence { reason: "the settings name none".to_owned() };
    for controller in cluster.voters.iter().map(|(_, address)| address).chain(&cluster.bootstrap_servers) {
        match ask(controller, given, config) {
            Ok(Some(id)) => return Answer::Spelling(id),
            Ok(None) => answer = Answer::OtherCluster,
            Err(_) if matches!(answer, Answer::OtherCluster) => {}
            Err(error) => answer = Answer::Silence { reason: format!("{controller}: {error}") },
        }
    }
    answer
}

/// The spelling that this controller accepts, if any.
fn ask(
    controller: &HostAndPort,
    given: &GivenClusterId,
    config: &NodeConfig,
) -> Result<Option<String>, Box<dyn Error>> {
    let security = ClientSecurity::towards_controllers(&config.broker)?;
    let mut connection = Connection::over_secured(connect(controller)?, &controller.host, PATIENCE, &security)?;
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
    Ok(None)
}

fn connect(to: &HostAndPort) -> io::Result<TcpStream> {
    let mut stream = Err(io::Error::other("the name has no IP address"));
    for address in (to.host.as_str(), to.port).to_socket_addrs()? {
        stream = stream.or_else(|_| TcpStream::connect_timeout(&address, PATIENCE));
    }
    stream
}
