//! Responses that refuse a whole request, where both the data plane and the control plane need them.

use crate::ErrorCode;
use crate::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use crate::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use crate::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

/// The response in which each partition of the request has this error.
pub fn refused_markers(request: &WriteTxnMarkersRequest, error: ErrorCode) -> WriteTxnMarkersResponse {
    let partition = |index: &i32| WritableTxnMarkerPartitionResult {
        partition_index: *index,
        error_code: error.code(),
        ..Default::default()
    };
    let topic = |topic: &WritableTxnMarkerTopic| WritableTxnMarkerTopicResult {
        name: topic.name.clone(),
        partitions: topic.partition_indexes.iter().map(partition).collect(),
        ..Default::default()
    };
    let marker = |marker: &WritableTxnMarker| WritableTxnMarkerResult {
        producer_id: marker.producer_id,
        topics: marker.topics.iter().map(topic).collect(),
        ..Default::default()
    };
    WriteTxnMarkersResponse { markers: request.markers.iter().map(marker).collect(), ..Default::default() }
}
