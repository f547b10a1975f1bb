//! InitProducerId for producers without a transactional id (KIP-98). The node has a stock of ids, so that these
//! producers can start while the control plane is down.

use access::{AclOperation, AclResource, AclResourceType, Rights};
use base::ProducerIdStock;
use link::WHOLE_REQUEST_BYTES_MAX;
use wire::ErrorCode;
use wire::messages::{InitProducerIdRequest, InitProducerIdResponse};

/// `None` if the transaction coordinator has to answer. `frame_bytes` is the size of the request.
pub fn answer(
    ids: &mut ProducerIdStock,
    rights: &Rights,
    request: &InitProducerIdRequest,
    frame_bytes: usize,
) -> Option<InitProducerIdResponse> {
    let has_id_or_epoch_only = (request.producer_id == -1) != (request.producer_epoch == -1);
    Some(match request.transactional_id {
        Some(_) if frame_bytes <= WHOLE_REQUEST_BYTES_MAX => return None,
        // Only unknown tagged fields make this request so large, and no memory is set aside to forward it.
        Some(_) => refused(ErrorCode::InvalidRequest),
        None if !may_write(rights) => refused(ErrorCode::ClusterAuthorizationFailed),
        None if has_id_or_epoch_only => refused(ErrorCode::InvalidRequest),
        None => match ids.take() {
            Some(id) => InitProducerIdResponse { producer_id: id.0, producer_epoch: 0, ..Default::default() },
            // More ids are on their way. The client retries.
            None => refused(ErrorCode::CoordinatorLoadInProgress),
        },
    })
}

/// Whoever may write to some topic may do so idempotently (KIP-679).
fn may_write(rights: &Rights) -> bool {
    rights.allows_some(AclOperation::Write, AclResourceType::Topic)
        || rights.allows(AclOperation::IdempotentWrite, AclResource::Cluster)
}

pub fn refused(error: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse { error_code: error.code(), producer_id: -1, producer_epoch: -1, ..Default::default() }
}
