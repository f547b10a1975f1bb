//! Sends the data plane all metadata when it connects, and each change after that.

use crate::broker::life_cycle::LifeCycle;
use crate::broker::requests::is_of_other_node;
use crate::surroundings::SharedParts;
use base::{NodeId, Uuid};
use image::{ImageOrigin, Publication};
use link::{ControlPlaneHello, PROTOCOL_VERSION, ToDataplane};

pub(crate) fn send_first_images(shared: &mut SharedParts, node: NodeId, incarnation: Uuid, life_cycle: &LifeCycle) {
    let known = shared.link.hello().and_then(|hello| hello.assignments_offset);
    shared.link.send(ToDataplane::Hello(ControlPlaneHello {
        protocol_version: PROTOCOL_VERSION,
        cluster_id: shared.metadata.cluster_id().to_owned(),
        node_id: node,
        incarnation,
    }));
    let origin = shared.metadata.image_origin();
    let image = shared.metadata.image();
    // A new run does not know which removals the last run had recorded, so it gets all that are still in memory.
    let removed = shared.metadata.removed_since(known.unwrap_or(-1));
    shared.link.send_images(image, removed, life_cycle.strays_in_doubt(), node, &origin);
    shared.settings.report_invalid(image, image.configs.keys());
    tracing::debug!(
        metadata_offset = image.provenance.offset,
        "sent the data plane its partitions and the cluster's metadata"
    );
    if shared.metadata.has_other_nodes() {
        shared.link.send(ToDataplane::SessionRenewed);
    }
}

/// An error says why the node has to stop.
pub(crate) fn send_publication(
    shared: &mut SharedParts,
    node: NodeId,
    publication: &Publication,
) -> Result<(), String> {
    let Some(hello) = shared.link.hello().filter(|_| shared.link.is_initialized()) else { return Ok(()) };
    // The partitions that the image assigns to this id are now meant for the other node.
    if publication.image.cluster.broker(node).is_some_and(|known| is_of_other_node(known, hello)) {
        return Err(format!("another node has registered as broker {node}; give each node its own node.id"));
    }
    // A snapshot may end below the high watermark. It is still newer than the caught-up image that was sent first.
    let origin = ImageOrigin { caught_up: true, ..shared.metadata.image_origin() };
    shared.link.send_changes(publication, node, &origin);
    shared.settings.report_invalid(&publication.image, publication.delta.configs.iter());
    Ok(())
}
