//! Requests that are answered from the view at once: they ask about the cluster, not about records. A long one, for
//! example Metadata of 20,000 topics, would hold the loop for 50 ms. `respond` then fails on the loop, and a helper
//! thread calls it.

use crate::api::{describe_cluster, describe_topic_partitions, find_coordinator, metadata};
use crate::context::NodeContext;
use crate::limits::{DESCRIBED_ON_THE_LOOP_MAX, ITEMS_ON_THE_LOOP_MAX, TOPICS_ON_THE_LOOP_MAX};
use crate::request::RequestInfo;
use crate::request::response::response_bytes;
use view::View;
use wire::{ApiKey, DecodeError, Decoder, Message};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Thread {
    /// The loop of a core: `respond` fails with `ElementLimitReached` if it would take too long.
    Loop,
    Helper,
}

pub enum ViewResponse {
    /// `create` has the names of topics that do not exist, and that the client allows to create.
    Ready { bytes: Vec<u8>, create: Vec<String> },
    /// Only the control plane can answer the request.
    Forward,
}

/// Whether the response depends on which brokers, topics and partitions the view has.
pub fn is_about_cluster(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::Metadata
            | ApiKey::FindCoordinator
            | ApiKey::DescribeCluster
            | ApiKey::DescribeTopicPartitions
            | ApiKey::DescribeLogDirs
    )
}

/// Answers a request. `decoder` is at its body.
pub fn respond(
    node: &NodeContext,
    info: RequestInfo,
    decoder: Decoder<'_>,
    thread: Thread,
) -> Result<ViewResponse, DecodeError> {
    let (cluster, version, on_loop) = (node.client_view(info.listener), info.version, thread == Thread::Loop);
    let mut d = decoder.with_elements_max(if on_loop { ITEMS_ON_THE_LOOP_MAX } else { usize::MAX });
    let mut create = Vec::new();
    let bytes = match info.api {
        ApiKey::Metadata => {
            let request = Message::decode(&mut d, version)?;
            if on_loop && metadata::partition_count(cluster.view, &request, version) > DESCRIBED_ON_THE_LOOP_MAX {
                return Err(DecodeError::ElementLimitReached);
            }
            let (response, missing) = metadata::answer(cluster, &request, version);
            create = missing;
            response_bytes(info, &response)
        }
        ApiKey::DescribeCluster => {
            let request = Message::decode(&mut d, version)?;
            response_bytes(info, &describe_cluster::answer(cluster, &request, version))
        }
        ApiKey::DescribeTopicPartitions => {
            let request = Message::decode(&mut d, version)?;
            if on_loop && is_large(cluster.view) {
                return Err(DecodeError::ElementLimitReached);
            }
            let partitions_max = node.settings.typed().max_request_partition_size_limit;
            response_bytes(info, &describe_topic_partitions::answer(cluster, &request, partitions_max))
        }
        ApiKey::FindCoordinator => {
            let request = Message::decode(&mut d, version)?;
            match find_coordinator::answer(cluster, &request, version) {
                Some(response) => response_bytes(info, &response),
                None => return Ok(ViewResponse::Forward),
            }
        }
        other => unreachable!("{other:?} is not answered from the view alone"),
    };
    Ok(ViewResponse::Ready { bytes, create })
}

/// Whether a response about all topics would hold a loop for too long.
pub fn is_large(view: &View) -> bool {
    let partitions = || view.topics().map(|topic| topic.partitions.len()).sum::<usize>();
    view.topic_count() > TOPICS_ON_THE_LOOP_MAX || partitions() > ITEMS_ON_THE_LOOP_MAX
}
