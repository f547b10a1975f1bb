//! Answers what a client asks the minimal broker before it sends or reads records. Every name stands for the only topic.

use super::topic::Topic;
use base::Uuid;
use bytes::BytesMut;
use harness::Result;
use harness::topics::{EARLIEST, LIST_OFFSETS_VERSION};
use std::net::SocketAddr;
use wire::messages::api_versions_response::ApiVersion;
use wire::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use wire::messages::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use wire::messages::{ApiVersionsResponse, CreateTopicsResponse, InitProducerIdResponse};
use wire::messages::{ListOffsetsRequest, ListOffsetsResponse, MetadataResponse};
use wire::{ApiKey, Decoder, Message, RequestHeaderView, encode_response};

pub(super) const TOPIC_ID: Uuid = Uuid(7);
/// Produce and Fetch have only this version. It names topics by id, and is flexible.
pub(super) const VERSION: i16 = 13;
const VERSIONS: [(ApiKey, i16); 5] = [
    (ApiKey::Produce, VERSION),
    (ApiKey::Fetch, VERSION),
    (ApiKey::ListOffsets, LIST_OFFSETS_VERSION),
    (ApiKey::Metadata, 12),
    (ApiKey::InitProducerId, 4),
];

pub(super) fn answer(
    header: RequestHeaderView<'_>,
    body: &mut Decoder<'_>,
    address: SocketAddr,
    topic: &Topic,
    out: &mut BytesMut,
) -> Result<()> {
    let RequestHeaderView { api, version, correlation_id: id, .. } = header;
    Ok(match api {
        ApiKey::ApiVersions => encode_response(out, version, id, &versions()),
        ApiKey::Metadata => encode_response(out, version, id, &metadata(address, topic)),
        ApiKey::ListOffsets => encode_response(out, version, id, &offsets(&Message::decode(body, version)?, topic)),
        ApiKey::InitProducerId => {
            encode_response(out, version, id, &InitProducerIdResponse { producer_id: 1, ..Default::default() })
        }
        ApiKey::CreateTopics => {
            let created = CreateTopicsResponse { topics: vec![Default::default()], ..Default::default() };
            encode_response(out, version, id, &created)
        }
        _ => return Err(format!("version {version} of {api} is not supported").into()),
    }?)
}

fn versions() -> ApiVersionsResponse {
    let only = |(api, version): (ApiKey, i16)| ApiVersion {
        api_key: api.code(),
        min_version: version,
        max_version: version,
        ..Default::default()
    };
    ApiVersionsResponse { api_keys: VERSIONS.map(only).into(), ..Default::default() }
}

/// Node 0 leads all partitions.
fn metadata(address: SocketAddr, topic: &Topic) -> MetadataResponse {
    let host = address.ip().to_string().as_str().into();
    let broker = MetadataResponseBroker { host, port: address.port().into(), ..Default::default() };
    let partition = |partition_index| MetadataResponsePartition { partition_index, ..Default::default() };
    let partitions = (0..topic.partition_count()).map(partition).collect();
    let topic = MetadataResponseTopic { topic_id: TOPIC_ID, partitions, ..Default::default() };
    MetadataResponse { brokers: vec![broker], topics: vec![topic], ..Default::default() }
}

fn offsets(request: &ListOffsetsRequest, topic: &Topic) -> ListOffsetsResponse {
    let wanted = request.topics.iter().flat_map(|topic| &topic.partitions);
    let found = wanted.map(|wanted| ListOffsetsPartitionResponse {
        partition_index: wanted.partition_index,
        offset: if wanted.timestamp == EARLIEST { 0 } else { topic.end(wanted.partition_index).unwrap_or(-1) },
        ..Default::default()
    });
    let topic = ListOffsetsTopicResponse { partitions: found.collect(), ..Default::default() };
    ListOffsetsResponse { topics: vec![topic], ..Default::default() }
}
