//! InitProducerId for producers without a transactional id (KIP-98). The node has a stock of ids, so that these
//! producers can start while the control plane is down. Transactions do not exist yet.

use base::ProducerIdStock;
use wire::ErrorCode;
use wire::messages::{InitProducerIdRequest, InitProducerIdResponse};

pub fn answer(ids: &mut ProducerIdStock, request: &InitProducerIdRequest) -> InitProducerIdResponse {
    let has_id_or_epoch_only = (request.producer_id == -1) != (request.producer_epoch == -1);
    match request.transactional_id.as_deref() {
        Some("") => refused(ErrorCode::InvalidRequest),
        _ if has_id_or_epoch_only => refused(ErrorCode::InvalidRequest),
        Some(_) => refused(ErrorCode::UnsupportedVersion),
        None => match ids.take() {
            Some(id) => InitProducerIdResponse { producer_id: id.0, producer_epoch: 0, ..Default::default() },
            // More ids are on their way. The client retries.
            None => refused(ErrorCode::CoordinatorLoadInProgress),
        },
    }
}

fn refused(error: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse { error_code: error.code(), producer_id: -1, producer_epoch: -1, ..Default::default() }
}
