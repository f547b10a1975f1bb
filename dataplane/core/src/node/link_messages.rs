//! Messages of the control plane on core 0: what each takes of a turn, and how an answer reaches the core that waits.

use crate::context::CoreContext;
use crate::mesh::message::{ClientsMessage, CoreMessage, MoveMessage, StorageMessage};
use crate::node::assignment_distributor::AssignmentDistributor;
use base::CoreId;
use link::{RepairOrder, ShareToDataplane, ToDataplane, UsageCursor};
use net::Streams;
use offload::Offload;
use session::core_of_forward;

/// Copying this many bytes of a long message counts as one item.
const ITEM_BYTES: usize = 8 << 10;
/// Finding the cores of this many transaction markers counts as one item.
const MARKERS_AN_ITEM: usize = 16;

/// Sends what the control plane says about a forwarded request to the core of the client.
pub(crate) fn forward(core: &mut CoreContext<impl Streams, impl Offload>, id: u64, message: ClientsMessage) {
    core.mesh.send(core_of_forward(id), CoreMessage::Clients(message));
}

/// Sends the answer about a transaction to the core that has asked.
pub(crate) fn send_verified(core: &mut CoreContext<impl Streams, impl Offload>, id: u64, error_codes: Vec<i16>) {
    core.mesh.send(core_of_forward(id), CoreMessage::Storage(StorageMessage::TransactionVerified { id, error_codes }));
}

/// Sends each order to the core of its partition.
pub(crate) fn send_orders(
    core: &mut CoreContext<impl Streams, impl Offload>,
    assignments: &AssignmentDistributor,
    moving: Option<base::PartitionId>,
    orders: Vec<RepairOrder>,
) {
    for order in orders {
        if let Some(owner) = assignments.core_of(order.partition) {
            // Otherwise a core that has had the partition before would pass the order on.
            if moving != Some(order.partition) {
                core.mesh.send(owner, CoreMessage::Move(MoveMessage::Owns(order.partition)));
            }
            core.mesh.send(owner, CoreMessage::Storage(StorageMessage::RepairOrder(Box::new(order))));
        }
    }
}

/// Asks a core for a page of its topics. A question to a core that does not exist gets no answer.
pub(crate) fn read_usage(core: &mut CoreContext<impl Streams, impl Offload>, to: CoreId, from: UsageCursor) {
    if usize::from(to.0) < core.mesh.cores() {
        core.mesh.send(to, CoreMessage::ReadUsage(from));
    }
}

/// How much a message takes of a turn's budget, in addition to one for itself.
pub(crate) fn items(message: &ToDataplane) -> usize {
    match message {
        ToDataplane::Assignments(part) => part.assignments.len() + part.removals.len(),
        ToDataplane::RepairOrders(orders) => orders.len(),
        ToDataplane::MoveOrders(orders) => orders.len(),
        ToDataplane::IsrAnswers(answers) => answers.len(),
        ToDataplane::Share(ShareToDataplane::Answers(answers)) => answers.len(),
        ToDataplane::View(part) => part.changes.len(),
        ToDataplane::WriteMarkers(markers) => markers.partitions.len() / MARKERS_AN_ITEM,
        ToDataplane::AnswerPart { bytes, .. } | ToDataplane::InternalAppendPart { bytes, .. } => {
            bytes.len() / ITEM_BYTES
        }
        _ => 0,
    }
}
