//! What single nodes tell about themselves: their software, clients, loggers, metrics and log.

pub(crate) mod clients;
pub(crate) mod controllers;
pub(crate) mod loggers;
pub(crate) mod portraits;
pub(super) mod warnings;

use crate::quorum::quorum_state;
use base::SortedMap;
use client::{Address, ClientError, ClientResult as Result, Cluster, ErrorKind, Target};
use inquiry::{Inquiry, InquiryAnswer, ProcessLog};
use wire::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

/// The first version of DescribeConfigs that has tagged fields.
const INQUIRY_VERSION: i16 = 4;

/// Apache Kafka and older releases answer it with an empty list.
fn request_of(inquiry: Inquiry) -> DescribeConfigsRequest {
    DescribeConfigsRequest { unknown_tags: inquiry.to_tags(), ..Default::default() }
}

/// `pick` takes the expected kind of answer. `what` names it for an error.
fn answer_in<T>(
    response: &DescribeConfigsResponse,
    node: i32,
    what: &str,
    pick: fn(InquiryAnswer) -> Option<T>,
) -> Result<T> {
    let untold = |kind, reason: &str| ClientError::new(kind, format!("node {node} cannot tell its {what}: {reason}"));
    match InquiryAnswer::from_tags(&response.unknown_tags) {
        None => Err(untold(
            ErrorKind::Unsupported,
            "it runs Apache Kafka or an older Pollux, or its control plane is down; see `pollux cluster nodes`",
        )),
        Some(InquiryAnswer::Unknown) => Err(untold(ErrorKind::Unsupported, "it runs an older Pollux")),
        Some(InquiryAnswer::Failed(reason)) => Err(untold(ErrorKind::Refused, &reason)),
        Some(InquiryAnswer::Denied(right)) => Err(ClientError::new(
            ErrorKind::Denied,
            format!(
                "you lack the right {right} on the cluster, which shows the {what} of node {node}; log in as another \
                 user, or ask an administrator to run `pollux acl create`"
            ),
        )),
        Some(answer) => pick(answer).ok_or_else(|| untold(ErrorKind::Protocol, "it answers another question")),
    }
}

/// The name and the address of each voter's first listener.
fn voter_endpoints(cluster: &mut Cluster) -> Result<SortedMap<i32, (String, Address)>> {
    let (_, voters) = quorum_state(cluster)?;
    let endpoints = voters.iter().filter_map(|voter| {
        let listener = voter.listeners.first()?;
        Some((voter.node_id, (listener.name.to_string(), Address::advertised(&listener.host, listener.port.into()))))
    });
    Ok(endpoints.collect())
}

/// The page `/metrics?series=node` of a broker, also if its port for metrics is off.
pub fn node_metrics(cluster: &mut Cluster, node: i32) -> Result<String> {
    let response = cluster.call(Target::Node(node), INQUIRY_VERSION, &request_of(Inquiry::Metrics))?;
    answer_in(&response, node, "metrics", |it| if let InquiryAnswer::Metrics(page) = it { Some(page) } else { None })
}

/// The last lines of each process of a broker.
pub fn node_log(cluster: &mut Cluster, node: i32) -> Result<Vec<ProcessLog>> {
    let response = cluster.call(Target::Node(node), INQUIRY_VERSION, &request_of(Inquiry::Log))?;
    answer_in(&response, node, "log", |it| if let InquiryAnswer::Log(logs) = it { Some(logs) } else { None })
}
