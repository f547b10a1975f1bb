//! Work for helper threads: reading requests about thousands of partitions or topics, and making responses about as
//! many. Metadata of 20,000 topics would hold a loop for 50 to 100 ms, and a Fetch of as many partitions for 300 ms.
//! The view is immutable, so a helper can read it.

use crate::cluster::view_requests::{self, Thread, TopicsToCreate, ViewResponse};
use crate::context::NodeContext;
use crate::fetch::fetch_request::DecodedFetch;
use crate::fetch::fetch_response::FetchResponse;
use crate::fetch::fetch_session::FetchSession;
use crate::fetch::pending_fetch::PendingFetch;
use crate::guard::requester::Requester;
use crate::request::partition_request::PartitionRequest;
use crate::request::{RequestInfo, open_frame};
use crate::route::{Route, route};
use access::Quota;
use arena::Parcel;
use base::Monotonic;
use std::time::{Duration, Instant};
use wire::{ApiKey, DecodeError, ErrorSet};

pub enum TaskResult {
    /// `bytes` is `None` if the client wants no response.
    Response { bytes: Option<Vec<u8>>, errors: ErrorSet, create: TopicsToCreate },
    /// The cores of the partitions are known. The frame has the records for them.
    Located(PartitionRequest, Parcel),
    /// Only the control plane can answer the request.
    Forward(Parcel),
    /// A fetch whose session is not known yet.
    Decoded(Box<DecodedFetch>, Box<Requester>),
    /// The cores of the partitions of a fetch are known. The session was lent to the task, which returns it with its
    /// id.
    FetchLocated { fetch: Box<PendingFetch>, max_wait_ms: i32, session: Option<(i32, Box<FetchSession>)> },
    /// The response to a fetch.
    FetchResponse(FetchResponse),
    /// The request cannot be decoded.
    Malformed(DecodeError),
}

pub struct FinishedTask<T> {
    pub result: T,
    /// The quota on request time. It is charged even if the client has left.
    pub quota: Option<Quota>,
    /// Zero without a quota, so that no clock is read.
    pub took: Duration,
}

pub fn run_task<T>(quota: Option<Quota>, task: impl FnOnce() -> T) -> FinishedTask<T> {
    let began = quota.map(|_| Instant::now());
    FinishedTask { result: task(), quota, took: began.map_or(Duration::ZERO, |began| began.elapsed()) }
}

/// Reads a request. Answers it from the view, or finds the cores of its partitions.
pub fn read_request(
    node: &NodeContext,
    requester: Requester,
    info: RequestInfo,
    frame: Parcel,
    began: Monotonic,
) -> TaskResult {
    read(node, requester, info, frame, began).unwrap_or_else(TaskResult::Malformed)
}

fn read(
    node: &NodeContext,
    requester: Requester,
    info: RequestInfo,
    frame: Parcel,
    began: Monotonic,
) -> Result<TaskResult, DecodeError> {
    let (_, mut decoder) = open_frame(&frame);
    if info.api == ApiKey::Fetch {
        let fetch = DecodedFetch::read(info.version, &mut decoder, &mut Default::default())?;
        return Ok(TaskResult::Decoded(Box::new(fetch), Box::new(requester)));
    }
    if route(info.api) == Some(Route::Partitions) {
        let request = PartitionRequest::read(node, &requester.rights, info, &frame, began, &mut decoder)?;
        return Ok(TaskResult::Located(request, frame));
    }
    Ok(match view_requests::respond(node, &requester.rights, info, &frame, Thread::Helper)? {
        ViewResponse::Ready { bytes, create } => {
            TaskResult::Response { bytes: Some(bytes.frame), errors: bytes.errors, create }
        }
        ViewResponse::Forward => TaskResult::Forward(frame),
    })
}
