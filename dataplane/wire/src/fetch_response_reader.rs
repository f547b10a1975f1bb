//! Reads a fetch response into a list that the caller uses again, so that a follower's round allocates nothing.

use crate::FetchResponseHead;
use crate::fetch_response_writer::TOPIC_IDS_SINCE;
use crate::messages::fetch_response::{FetchResponse, PartitionData};
use base::Uuid;
use codec::{DecodeError, Decoder, Message, Wire};

/// Appends the answer of each partition with the id of its topic. It skips the addresses of leaders. After an error,
/// `answers` may have a part of them.
pub fn read_fetch_response(
    d: &mut Decoder<'_>,
    version: i16,
    answers: &mut Vec<(Uuid, PartitionData)>,
) -> Result<FetchResponseHead, DecodeError> {
    let unsupported = DecodeError::UnsupportedVersion { message: FetchResponse::NAME, version };
    let v = FetchResponse::message_version(version).filter(|_| version >= TOPIC_IDS_SINCE).ok_or(unsupported)?;
    let head = FetchResponseHead { throttle_time_ms: d.i32()?, error_code: d.i16()?, session_id: d.i32()? };
    for _ in 0..d.nullable_count(v.flexible)?.ok_or(DecodeError::NullNotAllowed)? {
        let topic = d.uuid()?;
        let partitions = d.nullable_count(v.flexible)?.ok_or(DecodeError::NullNotAllowed)?;
        d.charge_memory(partitions, size_of::<(Uuid, PartitionData)>())?;
        for _ in 0..partitions {
            answers.push((topic, PartitionData::read(d, v)?));
        }
        d.skip_tags()?;
    }
    d.skip_tags()?;
    Ok(head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::fetch_response::{FetchableTopicResponse, NodeEndpoint};
    use base::Random;

    #[test]
    fn it_reads_what_the_generated_code_writes_and_refuses_each_part_of_that() {
        let mut random = Random::from_seed(1);
        let partition =
            |index| PartitionData { partition_index: index, records: Some(vec![7; 9].into()), ..Default::default() };
        let responses = Vec::from([2, 0, 1].map(|count| FetchableTopicResponse {
            topic_id: Uuid::random(&mut random),
            partitions: (0..count).map(partition).collect(),
            ..Default::default()
        }));
        let expected =
            responses.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it.clone())));
        let expected = Vec::from_iter(expected);
        for version in TOPIC_IDS_SINCE..=18 {
            let node_endpoints = Vec::from_iter((version >= 16).then(NodeEndpoint::default));
            let responses = responses.clone();
            let response =
                FetchResponse { error_code: 3, session_id: 5, responses, node_endpoints, ..Default::default() };
            let bytes = response.to_bytes(version).unwrap();
            let mut answers = Vec::new();
            let mut decoder = Decoder::new(&bytes);
            let head = read_fetch_response(&mut decoder, version, &mut answers).unwrap();
            assert_eq!((head.error_code, head.session_id, decoder.remaining(), &answers), (3, 5, 0, &expected));
            for len in 0..bytes.len() {
                assert!(read_fetch_response(&mut Decoder::new(&bytes[..len]), version, &mut answers).is_err());
            }
        }
    }
}
