//! The messages that the service gives out.

use base::ConnectionId;
use bytes::Bytes;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use tier_link::{TierToControl, TierToCore};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceOutput {
    Control(TierToControl),
    /// The pieces of the payload are slices of cached chunks.
    Core {
        connection: ConnectionId,
        message: TierToCore,
        payload: Vec<Bytes>,
    },
}

pub(crate) type Outbox = Rc<RefCell<VecDeque<ServiceOutput>>>;
