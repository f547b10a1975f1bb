//! One request that waits for other cores or for a helper thread.

use crate::connection::response_queue::ResponseSlot;
use crate::fetch::pending_fetch::PendingFetch;
use crate::outputs::{Effects, drop_if_long};
use crate::produce::ordinary_produce::OrdinaryProduce;
use crate::request::RequestInfo;
use crate::request::partition_request::PartitionRequest;
use access::Quota;
use arena::BufferRef;
use base::{Monotonic, SlotToken};
use handoff::{BatchTimes, PendingRequestId};

#[derive(Debug)]
pub struct PendingRequest {
    pub slot: ResponseSlot,
    pub info: RequestInfo,
    pub began: Monotonic,
    /// The request, while some of its records have not been sent to their cores.
    pub frame: BufferRef,
    /// Commands whose last outcome has not come. Fetches count theirs themselves.
    pub outstanding: usize,
    /// Helper threads charge their time to it.
    pub time_quota: Option<Box<Quota>>,
    /// Those of the last batch that was answered, if this is a Produce.
    pub times: BatchTimes,
    pub state: State,
}

#[derive(Debug)]
pub enum State {
    Partitions(PartitionRequest),
    /// An ordinary Produce, all of whose commands are sent.
    Spread(Box<OrdinaryProduce>),
    Fetch(PendingFetch),
    /// This session of a follower has the request.
    Follower(SlotToken),
    /// A helper thread works on the request.
    Helper,
}

impl State {
    /// The connection of the request `id` has ended.
    pub fn abandon(mut self, effects: &mut Effects, id: PendingRequestId) {
        let count = match &mut self {
            State::Partitions(partitions) => partitions.item_count(),
            State::Fetch(fetch) => {
                fetch.cancel_timer(effects);
                fetch.cancel_reports(id, effects);
                fetch.partition_count()
            }
            State::Spread(_) | State::Follower(_) | State::Helper => 0,
        };
        drop_if_long(effects, count, self);
    }
}
