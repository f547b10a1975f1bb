//! Reads and changes the log levels of a node, which Kafka's protocol calls the configs of BROKER_LOGGER.

use super::voter_endpoints;
use client::{ClientError, ClientResult as Result, Cluster, ErrorKind, Session, Subject, Target, check, only_entry};
use serde::Serialize;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_configs_response::DescribeConfigsResult;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use wire::{ErrorCode, Request};

pub(super) const LOGGER_RESOURCE: i8 = 8;
const SET: i8 = 0;
const DELETE: i8 = 1;

#[derive(Clone, Debug, Serialize)]
pub struct LoggerLevel {
    pub node: i32,
    pub logger: String,
    /// The level in force, which may be that of the root.
    pub level: String,
}

pub(super) fn loggers_of(node: i32) -> DescribeConfigsResource {
    DescribeConfigsResource {
        resource_type: LOGGER_RESOURCE,
        resource_name: node.to_string().into(),
        configuration_keys: None,
        ..Default::default()
    }
}

/// Pollux had no loggers before it had inquiries. Apache Kafka has always had them.
pub(super) fn lacks_loggers(result: &DescribeConfigsResult) -> bool {
    let message = result.error_message.as_deref().unwrap_or_default();
    result.error_code == ErrorCode::InvalidRequest.code() && message.starts_with("Unsupported resource type")
}

/// All loggers of a broker or a voter, sorted by name.
pub fn log_levels(cluster: &mut Cluster, node: i32) -> Result<Vec<LoggerLevel>> {
    let request = DescribeConfigsRequest { resources: vec![loggers_of(node)], ..Default::default() };
    let result = only_entry(call_node(cluster, node, 4, &request)?.results, Subject::Node(node))?;
    if lacks_loggers(&result) {
        let text = format!("node {node} runs an older Pollux, whose log levels are fixed; restart it with POLLUX_LOG");
        return Err(ClientError::new(ErrorKind::Unsupported, text));
    }
    check(result.error_code, result.error_message.as_deref(), Subject::Node(node))?;
    let levels = result.configs.iter().map(|entry| LoggerLevel {
        node,
        logger: entry.name.to_string(),
        level: entry.value.as_deref().unwrap_or_default().to_owned(),
    });
    let mut levels: Vec<LoggerLevel> = levels.collect();
    levels.sort_unstable_by(|one, other| one.logger.cmp(&other.logger));
    Ok(levels)
}

/// `level` has Kafka's spelling, such as `DEBUG`. Without it, the logger follows the one above it.
pub fn set_log_level(cluster: &mut Cluster, node: i32, logger: &str, level: Option<&str>) -> Result<()> {
    let change = AlterableConfig {
        name: logger.into(),
        config_operation: if level.is_some() { SET } else { DELETE },
        value: level.map(Into::into),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: LOGGER_RESOURCE,
        resource_name: node.to_string().into(),
        configs: vec![change],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let result = only_entry(call_node(cluster, node, 1, &request)?.responses, Subject::Node(node))?;
    check(result.error_code, result.error_message.as_deref(), Subject::Node(node))
}

/// A node that is no running broker gets the request on its controller listener, with this client's TLS and login.
fn call_node<R: Request>(cluster: &mut Cluster, node: i32, newest: i16, request: &R) -> Result<R::Response> {
    if cluster.metadata(Some(&[]))?.brokers.iter().any(|broker| broker.id == node) {
        return cluster.call(Target::Node(node), newest, request);
    }
    let Some((_, address)) = voter_endpoints(cluster)?.remove(&node) else {
        let text = format!("node {node} is neither a running broker nor a voter; see `pollux cluster nodes`");
        return Err(ClientError::new(ErrorKind::NotFound, text));
    };
    let advice = format!("check that node {node} runs, and that this host can reach its controller listener");
    Session::open(&address, cluster.config(), cluster.config().timeout(), &advice)?.call(newest, request)
}
