//! Joins the streams that a core opens itself to its partitions: those to leaders, and that to the tier process.

use super::Storage;
use crate::context::CoreContext;
use crate::tier::TierConnection;
use base::CoreId;
use base::counters::Counter;
use net::{StreamEvent, Streams};
use offload::Offload;
use std::path::PathBuf;

impl Storage {
    pub(crate) fn connect_to_tier(&mut self, core: CoreId, socket: Option<PathBuf>) {
        self.tier = socket.map(|path| Box::new(TierConnection::new(core, path)));
    }

    /// Returns whether the event is about one of these streams.
    #[inline]
    pub(crate) fn takes(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, event: &StreamEvent) -> bool {
        if let Some(tier) = &mut self.tier
            && tier.takes(core, &mut self.partitions, &mut self.store, event)
        {
            self.send_outputs(core);
            return true;
        }
        self.following.takes(core, event)
    }

    #[inline]
    pub(crate) fn send_to_tier(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        if let Some(tier) = &mut self.tier {
            tier.send(core, &mut self.partitions);
            core.counters.add(Counter::RemoteFetchTimeouts, self.partitions.take_fetch_timeouts());
        }
    }
}
