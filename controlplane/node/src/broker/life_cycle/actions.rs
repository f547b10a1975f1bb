//! What the life cycle tells the rest of the node.

use base::Uuid;
use bytes::Bytes;
use wire::RequestKind;

/// What the caller has to do for the broker.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum BrokerAction {
    /// Ask the controller, and pass its response to `on_result` with this step. It replaces an open request.
    Request(BrokerStep, Box<RequestKind>),
    /// Replace the file of the data plane's run, and call `on_run_stored` when it is durable.
    StoreRun(Bytes),
    /// Tell the data plane that the controller has accepted a heartbeat.
    RenewSession,
    /// Send the data plane hello and its images, and from then on every change.
    Serve {
        incarnation: Uuid,
    },
    /// Send the data plane `ToDataplane::RaiseDriveEpochs`.
    RaiseDriveEpochs(u64),
    RefuseDataplane(String),
    /// The control plane cannot continue.
    Fail(String),
    /// The node must not run with these settings.
    Refuse(String),
}

/// A request to the controller. Except for `Heartbeat`, the image has its records when the response comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BrokerStep {
    /// Makes no records. Afterwards, the image has everything that an earlier run can have seen.
    CatchUp,
    Fence,
    Register,
    Heartbeat,
    /// A heartbeat that asks the controller to release the broker.
    Leave,
}

/// How far the broker is, for metrics and readiness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerPhase {
    /// It waits for the data plane or for the controller.
    Waiting,
    Registering,
    Unfencing,
    Serving,
}
