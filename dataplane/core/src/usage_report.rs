//! Answers the control plane when it reads the traffic and the sizes of topics, or the list of connections.
//!
//! A partition counts what is appended to it. That count moves to the total of its topic when the partition is measured
//! or dropped. Only the totals are reported, so a partition that goes between two pages never counts twice.

use crate::clients::Clients;
use crate::context::CoreContext;
use crate::storage::Storage;
use base::TopicId;
use link::{ToControlPlane, UsageCursor, UsagePage};
use net::Streams;
use offload::Offload;

#[cold]
pub(crate) fn report_usage(
    core: &mut CoreContext<impl Streams, impl Offload>,
    storage: &mut Storage,
    clients: &mut Clients,
    from: UsageCursor,
) {
    let mut connections = Vec::new();
    let (topics, next) = match from {
        UsageCursor::Sizes(slot) => {
            let (sizes, next) = storage.measure(slot);
            clients.count_produced(storage.take_produced());
            (sizes, Some(next.map_or(UsageCursor::Traffic(TopicId::default()), UsageCursor::Sizes)))
        }
        UsageCursor::Traffic(topic) => {
            let (totals, next) = clients.traffic().page(topic);
            (totals, next.map(UsageCursor::Traffic))
        }
        UsageCursor::Connections(slot) => {
            let (page, next) = clients.connection_page(slot);
            connections = page;
            (Vec::new(), next.map(UsageCursor::Connections))
        }
    };
    let page = UsagePage { core: core.id, from, topics, connections, next };
    core.send_to_control_plane(ToControlPlane::Usage(Box::new(page)));
}
