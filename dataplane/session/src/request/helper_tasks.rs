//! Work for helper threads: reading requests about thousands of partitions or topics, and making responses about as
//! many. Metadata of 20,000 topics would hold a loop for 50 to 100 ms, and a Fetch of as many partitions for 300 ms.
//! The view is immutable, so a helper can read it.

use crate::cluster::view_requests::{self, Thread, ViewResponse};
use crate::context::NodeContext;
use crate::fetch::fetch_request::DecodedFetch;
use crate::fetch::fetch_response::FetchResponse;
use crate::fetch::fetch_session::FetchSession;
use crate::fetch::pending_fetch::PendingFetch;
use crate::request::partition_request::PartitionRequest;
use crate::request::{RequestInfo, open_frame};
use crate::route::{Route, route};
use arena::Parcel;
use base::Monotonic;
use wire::{ApiKey, DecodeError};

pub enum TaskResult {
    /// `bytes` is `None` if the client wants no response. `failed` says that it has an error for a partition. `create`
    /// has names of topics that do not exist, and that the client allows to create.
    Response { bytes: Option<Vec<u8>>, failed: bool, create: Vec<String> },
    /// The cores of the partitions are known. The frame has the records for them.
    Located(PartitionRequest, Parcel),
    /// Only the control plane can answer the request.
    Forward(Parcel),
    /// A fetch whose session is not known yet.
    Decoded(Box<DecodedFetch>),
    /// The cores of the partitions of a fetch are known. The session was lent to the task, which returns it with its
    /// id.
    FetchLocated { fetch: Box<PendingFetch>, max_wait_ms: i32, session: Option<(i32, Box<FetchSession>)> },
    /// The response to a fetch.
    FetchResponse(FetchResponse),
    /// The request cannot be decoded.
    Malformed(DecodeError),
}

/// Reads a request. Answers it from the view, or finds the cores of its partitions.
pub fn read_request(node: &NodeContext, info: RequestInfo, frame: Parcel, began: Monotonic) -> TaskResult {
    read(node, info, frame, began).unwrap_or_else(TaskResult::Malformed)
}

fn read(node: &NodeContext, info: RequestInfo, frame: Parcel, began: Monotonic) -> Result<TaskResult, DecodeError> {
    let (_, mut decoder) = open_frame(&frame);
    if info.api == ApiKey::Fetch {
        let fetch = DecodedFetch::read(info.version, &mut decoder)?;
        return Ok(TaskResult::Decoded(Box::new(fetch)));
    }
    if route(info.api) == Some(Route::Partitions) {
        let request = PartitionRequest::read(node, info, &frame, began, &mut decoder)?;
        return Ok(TaskResult::Located(request, frame));
    }
    Ok(match view_requests::respond(node, info, decoder, Thread::Helper)? {
        ViewResponse::Ready { bytes, create } => TaskResult::Response { bytes: Some(bytes), failed: false, create },
        ViewResponse::Forward => TaskResult::Forward(frame),
    })
}
