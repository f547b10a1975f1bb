//! Transactions between a client, the data plane, and a control plane that the test plays.

use crate::common::*;
use base::*;
use batch::{BatchBuilder, BatchProducer};
use bytes::{Bytes, BytesMut};
use link::*;
use std::io::Write;
use tempfile::TempDir;
use wire::messages::produce_request::PartitionProduceData;
use wire::messages::produce_response::PartitionProduceResponse;
use wire::messages::*;
use wire::{ApiKey, Decoder, ErrorCode};

const PARTITIONS: i32 = 4;

fn partition(index: i32) -> PartitionId {
    PartitionId { topic: TOPIC, index: PartitionIndex(index) }
}

fn batch(producer: i64, epoch: i16, sequence: i32) -> Bytes {
    let base_sequence = Some(Sequence(sequence));
    let producer = BatchProducer { id: ProducerId(producer), epoch: ProducerEpoch(epoch), base_sequence };
    let mut builder = BatchBuilder::new();
    builder.transactional(true).producer(producer).append(WallMillis(1_700_000_000_000), None, Some(b"v"), &[]);
    builder.build().into()
}

/// A request with one batch for each of the first partitions.
fn request(batches: &[Bytes]) -> ProduceRequest {
    let mut request = produce_request(&["t"], 0, Bytes::new());
    let data = |(index, batch): (i32, &Bytes)| PartitionProduceData {
        index,
        records: Some(batch.clone()),
        ..Default::default()
    };
    request.topic_data[0].partition_data = (0..).zip(batches).map(data).collect();
    ProduceRequest { transactional_id: Some("id".into()), ..request }
}

fn send(client: &mut Client, version: i16, request: &impl wire::Request) {
    let mut out = BytesMut::new();
    wire::encode_request(&mut out, version, 0, Some("test"), request).unwrap();
    client.socket.write_all(&out).unwrap();
}

fn response<R: wire::Response>(client: &mut Client, version: i16) -> R {
    let bytes = Bytes::from(client.frame());
    let mut d = Decoder::shared(&bytes);
    wire::read_response_header(&mut d, R::API, version).unwrap();
    R::decode(&mut d, version).unwrap()
}

fn produced(client: &mut Client, version: i16) -> Vec<PartitionProduceResponse> {
    response::<ProduceResponse>(client, version).responses.remove(0).partition_responses
}

fn errors(answers: &[PartitionProduceResponse]) -> Vec<ErrorCode> {
    answers.iter().map(|answer| ErrorCode::from_code(answer.error_code).unwrap()).collect()
}

fn question(plane: &mut ControlPlane) -> VerificationMessage {
    match plane.wait(|up| matches!(up, ToControlPlane::VerifyTransaction(_))) {
        ToControlPlane::VerifyTransaction(question) => *question,
        _ => unreachable!(),
    }
}

fn answer(plane: &mut ControlPlane, question: &VerificationMessage, error: ErrorCode) {
    let error_codes = vec![error.code(); question.partitions.len()];
    plane.say(ToDataplane::TransactionVerified { id: question.id, error_codes });
}

fn markers(id: u64, epoch: i16, commits: bool, partitions: Vec<PartitionId>) -> ToDataplane {
    let (producer_id, producer_epoch) = (ProducerId(7), ProducerEpoch(epoch));
    let marker = TransactionMarker { producer_id, producer_epoch, commits, coordinator_epoch: 0, raises_epoch: true };
    ToDataplane::WriteMarkers(Box::new(MarkersMessage { id, marker, partitions }))
}

fn node(set: &[&str]) -> (TempDir, Dataplane, ControlPlane, Client) {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, set);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, PARTITIONS);
    let client = Client::connect(&dataplane);
    (directory, dataplane, plane, client)
}

#[test]
fn a_transaction_is_verified_once_for_each_core_and_ends_with_its_markers() {
    for cores in [1, 2] {
        let (_directory, dataplane, mut plane, mut client) = node(&[&format!("cores={cores}")]);
        for sequence in 0..3 {
            send(&mut client, 12, &request(&vec![batch(7, 0, sequence); PARTITIONS as usize]));
        }
        let (mut asked, mut questions) = (Vec::new(), 0);
        while asked.len() < PARTITIONS as usize {
            let question = question(&mut plane);
            assert_eq!((&*question.transactional_id, question.producer_id, question.adds), ("id", ProducerId(7), true));
            answer(&mut plane, &question, ErrorCode::None);
            asked.extend(question.partitions);
            questions += 1;
        }
        assert!(questions <= cores, "{questions} questions");
        for offset in 0..3 {
            assert!(produced(&mut client, 12).iter().all(|one| (one.error_code, one.base_offset) == (0, offset)));
        }
        let committed = FetchRequest { isolation_level: 1, ..fetch_request(0, 0, 60_000, 1 << 20) };
        send(&mut client, 11, &committed);
        asked.push(partition(PARTITIONS));
        plane.say(markers(5, 1, false, asked));
        let mut results = Vec::new();
        while results.len() <= PARTITIONS as usize {
            if let ToControlPlane::MarkersWritten { id: 5, error_codes } = plane.next() {
                results.extend(error_codes);
            }
        }
        results.sort();
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        assert_eq!(results, (0..).map(partition).zip([0, 0, 0, 0, unknown]).collect::<Vec<_>>());
        let read = response::<FetchResponse>(&mut client, 11).responses.remove(0).partitions.remove(0);
        let aborted = read.aborted_transactions.unwrap();
        assert_eq!((read.last_stable_offset, aborted[0].producer_id, aborted[0].first_offset), (4, 7, 0));
        plane.stop(dataplane);
    }
}

#[test]
fn errors_of_the_coordinator_are_mapped_for_the_version_of_the_request() {
    use ErrorCode::*;
    let (_directory, dataplane, mut plane, mut client) = node(&["cores=1"]);
    for (version, coordinators, clients, has_message) in [
        (10, TransactionAbortable, InvalidTxnState, true),
        (11, TransactionAbortable, TransactionAbortable, false),
        (11, ConcurrentTransactions, NotEnoughReplicas, true),
        (12, ConcurrentTransactions, ConcurrentTransactions, false),
        (12, ProducerFenced, InvalidProducerEpoch, false),
        (12, InvalidProducerIdMapping, InvalidProducerIdMapping, false),
        (12, NotCoordinator, NotEnoughReplicas, true),
        (12, CoordinatorLoadInProgress, NotEnoughReplicas, true),
        (7, CoordinatorNotAvailable, NotEnoughReplicas, false),
    ] {
        send(&mut client, version, &request(&[batch(7, 0, 0)]));
        let question = question(&mut plane);
        assert_eq!(question.adds, version >= 12);
        answer(&mut plane, &question, coordinators);
        let answer = produced(&mut client, version).remove(0);
        let found = (answer.error_code, answer.error_message.is_some(), answer.log_start_offset);
        assert_eq!(found, (clients.code(), has_message, -1), "{coordinators} in version {version}");
    }
    let mut refusals = |request| {
        send(&mut client, 12, &request);
        errors(&produced(&mut client, 12))
    };
    let without_id = ProduceRequest { transactional_id: Option::None, ..request(&[records(&["a"]), batch(7, 0, 0)]) };
    assert_eq!(refusals(without_id), [TransactionalIdAuthorizationFailed; 2]);
    assert_eq!(refusals(request(&[batch(7, 0, 0), batch(8, 0, 0)])), [InvalidProducerIdMapping; 2]);
    assert_eq!(refusals(request(&[batch(7, 0, 0), batch(7, 1, 0)])), [InvalidProducerIdMapping; 2]);
    let marker = batch::EndTransaction { committed: true, coordinator_epoch: 0 };
    let marker = marker.build(ProducerId(7), ProducerEpoch(0), WallMillis(1)).build();
    send(&mut client, 12, &request(&[marker.into()]));
    let question = question(&mut plane);
    answer(&mut plane, &question, None);
    assert_eq!(errors(&produced(&mut client, 12)), [InvalidRecord], "a client cannot write a marker");
    assert_eq!(client.fetch(0, 0, 0).high_watermark, 0);
    plane.stop(dataplane);
}

#[test]
fn without_the_control_plane_only_partitions_of_the_transaction_accept_records() {
    use ErrorCode::{CoordinatorNotAvailable, NotEnoughReplicas};
    let (directory, dataplane, mut plane, mut client) = node(&["cores=1"]);
    send(&mut client, 12, &request(&[batch(7, 0, 0)]));
    let first = question(&mut plane);
    answer(&mut plane, &first, ErrorCode::None);
    assert_eq!(errors(&produced(&mut client, 12)), [ErrorCode::None]);
    send(&mut client, 12, &request(&[batch(7, 0, 1), batch(7, 0, 0)]));
    question(&mut plane);
    let mut other = Client::connect(&dataplane);
    send(&mut other, 4, &InitProducerIdRequest { transactional_id: Some("id".into()), ..Default::default() });
    plane.wait(|up| matches!(up, ToControlPlane::Forward(request) if request.api_key == ApiKey::InitProducerId.code()));
    drop(plane);
    assert_eq!(response::<InitProducerIdResponse>(&mut other, 4).error_code, CoordinatorNotAvailable.code());
    assert_eq!(errors(&produced(&mut client, 12)), [ErrorCode::None, NotEnoughReplicas]);
    send(&mut client, 12, &request(&[batch(7, 0, 2), batch(7, 0, 0)]));
    assert_eq!(errors(&produced(&mut client, 12)), [ErrorCode::None, NotEnoughReplicas]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(11, 0, PARTITIONS);
    plane.stop(dataplane);
}
