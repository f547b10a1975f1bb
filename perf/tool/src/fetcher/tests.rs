use super::*;
use crate::brokers::cluster::Broker;
use base::{Offset, Uuid, WallMillis};
use batch::BatchBuilder;
use bytes::{Bytes, BytesMut};
use std::net::{Ipv4Addr, SocketAddr};
use wire::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use wire::messages::{FetchRequest, FetchResponse};
use wire::{Decoder, Message, RequestHeaderView, encode_response};

#[derive(Default)]
struct Values(Vec<(i32, String)>);

impl RecordSink for Values {
    fn fetched(&mut self, partition: i32, record: &RecordView<'_>, _: Monotonic) {
        let value = record.value.expect("a value").to_vec();
        self.0.push((partition, String::from_utf8(value).expect("text")));
    }
}

fn cluster(leaders: &[i32]) -> Cluster {
    let broker = |id| Broker { id, host: "localhost".into(), address: SocketAddr::from((Ipv4Addr::LOCALHOST, 1)) };
    let leaders = leaders.iter().map(|leader| Some(*leader)).collect();
    Cluster { brokers: vec![broker(0), broker(1)], topic_id: Uuid(7), leaders }
}

fn fetcher(offsets: &[i64], cluster: &Cluster) -> Fetcher {
    let options = FetchOptions {
        client_id: "client".to_owned(),
        wait_max_ms: 500,
        bytes_min: 1,
        bytes_max: 1 << 20,
        partition_bytes_max: 1 << 20,
        read_committed: false,
    };
    let topic = FetchedTopic { version: 13, name: "topic".to_owned(), id: Uuid(7) };
    let offsets = offsets.iter().enumerate().map(|(partition, offset)| (partition as i32, *offset));
    Fetcher::new(options, topic, true, offsets, cluster)
}

/// A batch of numbers. Each is its own offset.
fn batch(from: i64, count: i64, codec: Codec) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    builder.base_offset(Offset(from)).compression(codec.into());
    for number in from..from + count {
        builder.append(WallMillis(0), None, Some(number.to_string().as_bytes()), &[]);
    }
    builder.build()
}

/// The offsets that a request asks for, and the response with these partitions.
fn answer(request: &[u8], partitions: &[(i32, ErrorCode, Vec<u8>)]) -> (Vec<(i32, i64)>, Vec<u8>) {
    let mut d = Decoder::new(&request[4..]);
    let header = RequestHeaderView::decode(&mut d).expect("a header");
    let request = FetchRequest::decode(&mut d, header.version).expect("a fetch request");
    let asked = request.topics[0].partitions.iter().map(|p| (p.partition, p.fetch_offset)).collect();
    let partitions = partitions.iter().map(|(partition_index, error, records)| PartitionData {
        partition_index: *partition_index,
        error_code: error.code(),
        records: Some(Bytes::from(records.clone())),
        ..Default::default()
    });
    let topic = FetchableTopicResponse { topic_id: Uuid(7), partitions: partitions.collect(), ..Default::default() };
    let response = FetchResponse { responses: vec![topic], ..Default::default() };
    let mut out = BytesMut::new();
    encode_response(&mut out, header.version, header.correlation_id, &response).expect("it encodes");
    (asked, out[4..].to_vec())
}

#[test]
fn the_next_request_goes_out_before_the_records_are_read() {
    let mut fetcher = fetcher(&[2, 0], &cluster(&[0, 0]));
    assert_eq!(fetcher.due(0), Some(Monotonic::ZERO));
    let request = fetcher.request(0, Monotonic::ZERO).to_vec();
    assert_eq!(fetcher.due(0), None, "one request at a time");
    // The first batch begins before the offset that was asked for.
    let first = [batch(0, 4, Codec::None), batch(4, 2, Codec::Zstd)].concat();
    let parts = [(0, ErrorCode::None, first), (1, ErrorCode::None, Vec::new())];
    let (asked, response) = answer(&request, &parts);
    assert_eq!(asked, [(0, 2), (1, 0)]);
    let (mut next, mut values) = (Vec::new(), Values::default());
    let send = |frame: &[u8]| {
        next = frame.to_vec();
        Ok(())
    };
    fetcher.answered(0, &response, Monotonic(5_000), send, &mut values).expect("a good response");
    assert_eq!(answer(&next, &[]).0, [(0, 6), (1, 0)]);
    assert_eq!(values.0, ["2", "3", "4", "5"].map(|value| (0, value.to_owned())));
    assert_eq!((fetcher.latencies().count(), fetcher.latencies().max()), (1, 0.005));
}

#[test]
fn partitions_follow_their_leaders() {
    let mut fetcher = fetcher(&[0, 0], &cluster(&[0, 0]));
    let request = fetcher.request(0, Monotonic::ZERO).to_vec();
    let (_, response) = answer(&request, &[(0, ErrorCode::NotLeaderOrFollower, vec![]), (1, ErrorCode::None, vec![])]);
    let no_request = |_: &[u8]| panic!("an error is not followed by a request at once");
    let mut values = Values::default();
    fetcher.answered(0, &response, Monotonic::ZERO, no_request, &mut values).expect("a good response");
    assert!(fetcher.asks_for_metadata() && !fetcher.asks_for_metadata());
    fetcher.set_cluster(&cluster(&[1, 0]));
    let later = Monotonic::ZERO + RETRY_AFTER;
    assert_eq!((fetcher.due(0), fetcher.due(1)), (Some(later), Some(Monotonic::ZERO)));
    assert_eq!(answer(fetcher.request(0, later), &[]).0, [(1, 0)]);
    assert_eq!(answer(fetcher.request(1, later), &[]).0, [(0, 0)]);
    fetcher.disconnected(1);
    assert_eq!(answer(fetcher.request(1, later), &[]).0, [(0, 0)], "asked again");
}

#[test]
fn deleted_records_are_passed_over() {
    let mut fetcher = fetcher(&[3], &cluster(&[0]));
    let request = fetcher.request(0, Monotonic::ZERO).to_vec();
    let (_, response) = answer(&request, &[(0, ErrorCode::OffsetOutOfRange, Vec::new())]);
    let mut values = Values::default();
    fetcher.answered(0, &response, Monotonic::ZERO, |_| Ok(()), &mut values).expect("a good response");
    assert!(fetcher.asks_for_offsets());
    assert_eq!(fetcher.due(0), None);
    fetcher.set_first_offsets(&[90]);
    assert_eq!(answer(fetcher.request(0, Monotonic::ZERO), &[]).0, [(0, 90)]);
}

#[test]
fn a_damaged_batch_is_an_error() {
    let mut fetcher = fetcher(&[0], &cluster(&[0]));
    let request = fetcher.request(0, Monotonic::ZERO).to_vec();
    let mut damaged = batch(0, 1, Codec::None);
    *damaged.last_mut().expect("a byte") ^= 1;
    let (_, response) = answer(&request, &[(0, ErrorCode::None, damaged)]);
    let read = fetcher.answered(0, &response, Monotonic::ZERO, |_| Ok(()), &mut Values::default());
    assert!(read.expect_err("a wrong CRC").to_string().contains("CRC"));
}

#[test]
fn a_throttle_time_does_not_count_towards_the_request_timeout() {
    let mut fetcher = fetcher(&[0], &cluster(&[0]));
    let (_, mut response) = answer(fetcher.request(0, Monotonic::ZERO), &[]);
    response[5..9].copy_from_slice(&5000_i32.to_be_bytes());
    fetcher.answered(0, &response, Monotonic::ZERO, |_| Ok(()), &mut Values::default()).unwrap();
    let is_overdue =
        |seconds| fetcher.is_overdue(0, Duration::from_secs(1), Monotonic::ZERO + Duration::from_secs(seconds));
    assert_eq!([6, 7].map(is_overdue), [false, true]);
}
