//! A follower serves consumers (KIP-392). `cluster nearest` compares its answers with those of Apache Kafka.

use super::script::*;
use crate::common::*;
use counters::Counter;
use wire::ErrorCode;
use wire::messages::FetchRequest;
use wire::messages::fetch_response::PartitionData;

const TO_THE_LEADER: i16 = ErrorCode::NotLeaderOrFollower.code();

fn committed(high_watermark: i64, batches: &[Vec<u8>]) -> PartitionData {
    PartitionData { high_watermark, ..with_batches(0, batches) }
}

/// Runs `meanwhile` when a Fetch waits. Returns the answer.
fn awaited(script: &mut Script, offset: i64, min_bytes: usize, meanwhile: fn(&mut Script)) -> PartitionData {
    let request = FetchRequest { min_bytes: min_bytes as i32, ..fetch_request(0, offset, 600_000, 1 << 20) };
    let mut client = Client::connect(&script.dataplane);
    let before = script.counter(Counter::FetchWaits);
    let consumer = std::thread::spawn(move || client.ask(11, &request).responses.remove(0).partitions.remove(0));
    wait_until("the fetch waits", || script.counter(Counter::FetchWaits) > before);
    meanwhile(script);
    consumer.join().unwrap()
}

#[test]
fn a_follower_serves_committed_records_only_while_it_has_all_of_them() {
    let mut script = Script::start(1, &[]);
    let mut client = script.join_isr();
    script.position(0);
    assert_eq!(client.fetch(0, 2, 0).error_code, TO_THE_LEADER, "the leader has not confirmed the log");
    script.round(committed(2, &[batch_at(0..1, EPOCH)]));
    assert_eq!(client.fetch(0, 2, 0).error_code, TO_THE_LEADER, "committed records are missing");

    script.round(committed(2, &[batch_at(1..2, EPOCH), batch_at(2..4, EPOCH)]));
    assert_eq!(values(&client.fetch(0, 0, 0)).len(), 2);
    assert_eq!([4, 5].map(|offset| client.fetch(0, offset, 0).error_code), [0, ErrorCode::OffsetOutOfRange.code()]);
    assert_eq!(client.ask(10, &fetch_request(0, 0, 0, 1)).responses[0].partitions[0].error_code, TO_THE_LEADER);
    let woken = awaited(&mut script, 2, 2 * batch_at(2..4, EPOCH).len(), |script| {
        script.round(committed(4, &[batch_at(4..6, EPOCH)]));
        script.round(committed(6, &[]));
    });
    assert_eq!((woken.high_watermark, values(&woken).len()), (6, 4));

    assert_eq!(awaited(&mut script, 6, 1, |script| script.assign(0..1, 2, EPOCH)).error_code, TO_THE_LEADER);
    assert_eq!(client.fetch(0, 99, 0).error_code, TO_THE_LEADER);
    script.assign_with_isr(0..1, 2, EPOCH + 1, &[1, 2]);
    assert_eq!(client.fetch(0, 0, 0).error_code, TO_THE_LEADER, "the log may differ from that of a new leader");
    script.stop();
}
