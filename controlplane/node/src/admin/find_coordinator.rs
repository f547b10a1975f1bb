//! FindCoordinator (KIP-699). The data plane answers most of these requests itself. It forwards a request when the
//! coordinator's topic does not exist yet, or when the client asks for a share coordinator or an unknown kind.

use access::{AclOperation, AclResource, Rights};
use base::coordinator_partition;
use controller::ReadContext;
use coordinators::{CoordinatorKind, share_coordinator_key};
use image::MetadataImage;
use wire::messages::find_coordinator_response::Coordinator;
use wire::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use wire::{ErrorCode, KafkaString};

/// From this version on, a request has a list of keys.
const LISTS_SINCE: i16 = 4;
/// Before this version, every key is a group.
const KINDS_SINCE: i16 = 1;
/// From this version on, a key may name a share partition.
const SHARE_SINCE: i16 = 6;
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

/// The kind of coordinator that the client looks for, if Pollux has it.
pub(crate) fn coordinator_kind(request: &FindCoordinatorRequest, version: i16) -> Option<CoordinatorKind> {
    match if version < KINDS_SINCE { GROUP } else { request.key_type } {
        GROUP => Some(CoordinatorKind::Group),
        TRANSACTION => Some(CoordinatorKind::Transaction),
        SHARE if version >= SHARE_SINCE => Some(CoordinatorKind::Share),
        _ => None,
    }
}

pub(crate) fn find_coordinator(
    request: &FindCoordinatorRequest,
    version: i16,
    reading: &ReadContext<'_>,
    rights: &Rights,
) -> FindCoordinatorResponse {
    let may_describe = |resource: AclResource<'_>| rights.allows(AclOperation::Describe, resource);
    let find = |key: &KafkaString| match coordinator_kind(request, version) {
        Some(CoordinatorKind::Group) if !may_describe(AclResource::Group(key)) => {
            refused(key, ErrorCode::GroupAuthorizationFailed, "Group authorization failed.")
        }
        Some(CoordinatorKind::Transaction) if !may_describe(AclResource::TransactionalId(key)) => {
            refused(key, ErrorCode::TransactionalIdAuthorizationFailed, "Transactional Id authorization failed.")
        }
        Some(CoordinatorKind::Share) if !rights.allows(AclOperation::ClusterAction, AclResource::Cluster) => {
            refused(key, ErrorCode::ClusterAuthorizationFailed, "Cluster authorization failed.")
        }
        Some(kind) if hashed_key(kind, key).is_some() => find_leader(kind, key, reading.image, reading.listener)
            .unwrap_or_else(|| refused(key, ErrorCode::CoordinatorNotAvailable, "The coordinator is not available.")),
        _ => refused(
            key,
            ErrorCode::InvalidRequest,
            "This most likely occurs because of a request being malformed by the client library or the message was \
             sent to an incompatible broker. See the broker logs for more details.",
        ),
    };
    if version >= LISTS_SINCE {
        let mut coordinators: Vec<Coordinator> = request.coordinator_keys.iter().map(find).collect();
        // In a list of share coordinators, Kafka has a message only for a denial.
        for one in coordinators.iter_mut().filter(|_| request.key_type == SHARE) {
            if one.error_code != ErrorCode::ClusterAuthorizationFailed.code() {
                one.error_message = Some(KafkaString::default());
            }
        }
        return FindCoordinatorResponse { coordinators, ..Default::default() };
    }
    let result = find(&request.key);
    FindCoordinatorResponse {
        error_code: result.error_code,
        error_message: result.error_message.filter(|_| version >= KINDS_SINCE),
        node_id: result.node_id,
        host: result.host,
        port: result.port,
        ..Default::default()
    }
}

/// Whether the client may use a coordinator that is not there. Only then may its request create a topic.
pub(crate) fn lacks_coordinator(response: &FindCoordinatorResponse) -> bool {
    let mut codes = response.coordinators.iter().map(|one| one.error_code).chain([response.error_code]);
    codes.any(|code| code == ErrorCode::CoordinatorNotAvailable.code())
}

/// `None` if the key is malformed.
fn hashed_key(kind: CoordinatorKind, key: &str) -> Option<String> {
    if kind == CoordinatorKind::Share { share_coordinator_key(key) } else { Some(key.to_owned()) }
}

fn find_leader(kind: CoordinatorKind, key: &KafkaString, image: &MetadataImage, listener: &str) -> Option<Coordinator> {
    let topic = image.topics.named(kind.topic())?;
    let at = coordinator_partition(
        &hashed_key(kind, key)?,
        u32::try_from(topic.partitions.len()).ok().filter(|count| *count > 0)?,
    );
    let leader = image.cluster.broker(topic.partition(at)?.leader?)?;
    let endpoint = leader.endpoints.iter().find(|endpoint| endpoint.name == listener)?;
    Some(Coordinator {
        key: key.clone(),
        node_id: leader.id.0,
        host: endpoint.host.clone(),
        port: endpoint.port.into(),
        // Kafka sends this message with a success.
        error_message: Some(KafkaString::from_static("NONE")),
        ..Default::default()
    })
}

fn refused(key: &KafkaString, code: ErrorCode, message: &'static str) -> Coordinator {
    Coordinator {
        key: key.clone(),
        node_id: -1,
        port: -1,
        error_code: code.code(),
        error_message: Some(KafkaString::from_static(message)),
        ..Default::default()
    }
}
