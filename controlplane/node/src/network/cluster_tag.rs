//! Adds the cluster id to those requests between nodes that have neither it nor an epoch that a recovery fences.
//!
//! An observer of a lost quorum keeps asking its last leader, which may now lead a recovered one. An old transaction
//! coordinator keeps sending its markers (controlplane/README.md rule 31).
//! Apache Kafka and older releases ignore the field, and do not send it.

use bytes::Bytes;
use wire::RequestKind;

const TAG: u32 = 20_003;

pub(crate) fn with_cluster_id(mut request: RequestKind, cluster_id: &str) -> RequestKind {
    let tags = match &mut request {
        RequestKind::Envelope(it) => &mut it.unknown_tags,
        RequestKind::CreateTopics(it) => &mut it.unknown_tags,
        RequestKind::ControllerRegistration(it) => &mut it.unknown_tags,
        RequestKind::WriteTxnMarkers(it) => &mut it.unknown_tags,
        _ => return request,
    };
    tags.push(TAG, Bytes::copy_from_slice(cluster_id.as_bytes()));
    request
}

pub(crate) fn is_of_other_cluster(request: &RequestKind, cluster_id: &str) -> bool {
    let tags = match request {
        RequestKind::Envelope(it) => &it.unknown_tags,
        RequestKind::CreateTopics(it) => &it.unknown_tags,
        RequestKind::ControllerRegistration(it) => &it.unknown_tags,
        RequestKind::WriteTxnMarkers(it) => &it.unknown_tags,
        _ => return false,
    };
    tags.iter().any(|(tag, stated)| *tag == TAG && stated != cluster_id.as_bytes())
}
