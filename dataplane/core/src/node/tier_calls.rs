//! Carries the control plane's calls about tiered partitions to their cores, and the answers back.

use crate::context::CoreContext;
use crate::mesh::message::{CoreMessage, StorageMessage};
use crate::node::assignment_distributor::AssignmentDistributor;
use crate::node::control_plane_link::ControlPlaneLink;
use crate::node::coordinator_requests::CoordinatorRequests;
use link::{TierCall, TierToControlPlane, ToControlPlane};
use net::Streams;
use offload::Offload;

/// Core 0 also gets the calls for partitions that no core owns, and refuses them.
pub(crate) fn send_tier_call(
    core: &mut CoreContext<impl Streams, impl Offload>,
    assignments: &AssignmentDistributor,
    requests: &mut CoordinatorRequests,
    call: TierCall,
) {
    let owner = assignments.core_of(call.partition).unwrap_or(core.id);
    let call = Box::new(TierCall { id: requests.begin(call.id), ..call });
    core.mesh.send(owner, CoreMessage::Storage(StorageMessage::TierCall(call)));
}

/// Drops the answer if an earlier control plane has asked.
pub(crate) fn send_tier_answer(
    link: &mut ControlPlaneLink,
    requests: &mut CoordinatorRequests,
    answer: TierToControlPlane,
) {
    let TierToControlPlane::Surveyed { id, survey } = answer;
    if let Some(id) = requests.finish(id) {
        link.stage(&ToControlPlane::Tier(TierToControlPlane::Surveyed { id, survey }));
    }
}
