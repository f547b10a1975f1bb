//! Why this node ends a connection. The core logs the reason together with the client's address.

use crate::limits::{FRAME_TIME_MAX, FRAME_TIME_SHORT_MEMORY, MUTED_BYTES_MAX};
use thiserror::Error;
use wire::{ApiKey, DecodeError};

const LARGE_REQUESTS_MIB: usize = link::LARGE_REQUESTS_BYTES_MAX >> 20;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum EndReason {
    #[error(
        "the client announced a request of {size} bytes, but socket.request.max.bytes allows 1 to {max}. It may speak \
         another protocol, for example TLS or HTTP"
    )]
    InvalidRequestSize { size: i32, max: usize },
    #[error("the client sent a malformed request: {0}")]
    MalformedRequest(String),
    #[error("the client sent {api} version {version}, which this node does not support")]
    UnsupportedVersion { api: ApiKey, version: i16 },
    #[error("the client sent a part of a request, and not the rest within {} s", FRAME_TIME_MAX.as_secs())]
    RequestTimedOut,
    #[error(
        "the client took more than {} s to send a request while [network] receive_budget was used up",
        FRAME_TIME_SHORT_MEMORY.as_secs()
    )]
    SlowRequestWhileMemoryIsShort,
    #[error(
        "the client sent a large request for the control plane so slowly that it would take more than {} s, while \
         other clients waited for the {LARGE_REQUESTS_MIB} MiB of memory for such requests",
        FRAME_TIME_MAX.as_secs()
    )]
    SlowRequestWhileOthersWait,
    #[error(
        "the client sent a request that does not fit into [network] receive_budget so slowly that it would take more \
         than {} s, while other clients waited for memory",
        FRAME_TIME_MAX.as_secs()
    )]
    SlowOversizedRequest,
    #[error("the client sent and received nothing for connections.max.idle.ms ({max_ms} ms)")]
    Idle { max_ms: i64 },
    #[error(
        "requests that cannot begin yet have used up half of [network] receive_budget, and this client has waited \
         longest. It does not read its responses, or the node is overloaded and needs a larger budget"
    )]
    WaitingRequestsOverBudget,
    #[error(
        "the client waited longest to send a large request to the control plane, and the {LARGE_REQUESTS_MIB} MiB of \
         memory for clients that wait to do so were used up"
    )]
    TooManyLargeRequests,
    #[error("a Produce request with acks=0 failed. Only the end of the connection can tell the client")]
    FailedProduceWithoutAcks,
    #[error(
        "records were deleted or compacted, or could not be read from the device, after a part of the response had been sent"
    )]
    UnreadableRecords,
    #[error(
        "the client sent {0}, which needs the control plane, and that is down or was restarted. The response has no \
         error that makes clients retry"
    )]
    ControlPlaneUnavailable(ApiKey),
    #[error(
        "the control plane did not answer {0}: the request was malformed, or it failed. See the control plane's log"
    )]
    NoResponseFromControlPlane(ApiKey),
    #[error(
        "the client sent {0}, and no broker of the cluster is in service. After a lost connection clients retry sooner \
         than after a response without brokers"
    )]
    NoBrokerInService(ApiKey),
    #[error(
        "the client sent {0}, and this node's metadata may be stale, because it has lost contact with the controller and \
         with its followers. The client has to ask another broker"
    )]
    CutOff(ApiKey),
    #[error(
        "the client waited for a core or a drive that hangs. Other brokers have taken over, and it has to ask them"
    )]
    SteppedBack,
    #[error(
        "the client sent {0} before this node has got the ACLs from its control plane. Until then it serves only \
         super.users, and other clients have to connect again"
    )]
    AclsNotLoaded(ApiKey),
    #[error(
        "clients above their quotas have sent more than {} MiB of further requests, and this one the most. They \
         should pause for the throttle time in their responses",
        MUTED_BYTES_MAX >> 20
    )]
    MutedRequestsOverBudget,
    #[error("the SASL login has failed: {0}")]
    LoginFailed(String),
    #[error(
        "the client's login has expired with its token or after connections.max.reauth.ms, and it sent a request \
         instead of re-authenticating"
    )]
    LoginExpired,
}

impl EndReason {
    /// The client has done nothing wrong, and should ask again.
    pub(crate) fn wants_retry(&self) -> bool {
        use EndReason::{AclsNotLoaded, ControlPlaneUnavailable, CutOff, NoBrokerInService, SteppedBack};
        matches!(self, ControlPlaneUnavailable(_) | NoBrokerInService(_) | CutOff(_) | SteppedBack | AclsNotLoaded(_))
    }

    pub(crate) fn malformed(api: ApiKey, error: DecodeError) -> EndReason {
        EndReason::MalformedRequest(format!("{api}: {error}"))
    }
}
