//! Source records that are compressed, large, deleted or unreadable.

use super::*;

/// Answers the stalled read. Later reads are served.
fn answer_read(world: &mut World, result: Result<InternalSliceMessage, InternalReadRefusal>) -> Option<ErrorCode> {
    let id = world.plane().stalled_reads.pop().unwrap().id;
    world.plane().reads_stall = false;
    tell(world, ToControlPlane::InternalRead { id, result });
    answer(world)
}

fn call_until_read(world: &mut World, ranges: &[DeadLetterRange]) {
    world.plane().reads_stall = true;
    assert_eq!(call(world, ranges), None);
}

#[test]
fn records_are_found_in_every_codec_and_between_gaps() {
    let plain = BatchBuilder::new().append(WallMillis(5), None, Some(b"d"), &[]).build();
    let record = BatchView::parse_whole(&plain).unwrap().records().unwrap().next().unwrap().unwrap();
    for codec in Codec::ALL {
        let mut world = copying_node();
        store(&mut world, 0, codec, &["a", "b", "c"]);
        let mut compacted = BatchBuilder::new();
        compacted.base_offset(Offset(4)).compression(Compression { codec, level: None }).last_offset_delta(2);
        store_batch(&mut world, compacted.append_view_at(WallMillis(5), 1, &record));
        store(&mut world, 1_000_000, codec, &["e", "f"]);
        assert_eq!(call(&mut world, &[rejected(1..=1), rejected(3..=7), rejected(1_000_001..=1_000_002)]), DONE);
        assert_eq!(take_values(&mut world), ["1b", "3", "4", "5d", "6", "7", "1000001f", "1000002"]);
    }
}

#[test]
fn a_source_batch_may_be_larger_than_a_batch_of_letters() {
    let value = "x".repeat(600_000);
    for codec in [Codec::None, Codec::Zstd] {
        let mut world = copying_node();
        store(&mut world, 0, codec, &[&value, &value, &value]);
        assert_eq!(call(&mut world, &[rejected(0..=2)]), DONE);
        assert!(take_values(&mut world) == [0, 1, 2].map(|offset| format!("{offset}{value}")));
        assert_eq!(world.status().dead_letters.batches, 3);
    }
}

#[test]
fn a_record_beyond_the_limit_of_decompression_is_not_copied() {
    let mut world = copying_node();
    store(&mut world, 0, Codec::Zstd, &["a", &"x".repeat(64 << 20), "b"]);
    store(&mut world, 3, Codec::Zstd, &["c"]);
    assert_eq!(call(&mut world, &[rejected(0..=3)]), DONE);
    assert_eq!(take_values(&mut world), ["0a", "1", "2", "3c"]);
}

#[test]
fn only_the_records_before_the_log_start_lose_their_copies() {
    let mut world = copying_node();
    store(&mut world, 0, Codec::None, &["a", "b", "c"]);
    call_until_read(&mut world, &[rejected(0..=2)]);
    assert_eq!(answer_read(&mut world, Err(InternalReadRefusal::OutOfRange { log_start: Offset(2) })), DONE);
    assert_eq!(take_values(&mut world), ["0", "1", "2c"]);
}

#[test]
fn a_new_leader_waits_for_its_high_watermark() {
    let mut world = copying_node();
    call_until_read(&mut world, &[rejected(4..=4)]);
    let slice = InternalSliceMessage {
        batches: Bytes::new(),
        log_start: Offset(0),
        high_watermark: Offset(5),
        next: Offset(4),
    };
    assert_eq!(answer_read(&mut world, Ok(slice)), Some(ErrorCode::OffsetNotAvailable));
    assert!(take_letters(&mut world).is_empty());
}

#[test]
fn an_unreadable_record_gets_its_letter_at_the_fifth_attempt() {
    let mut world = copying_node();
    store(&mut world, 0, Codec::None, &["a", "b", "c"]);
    for attempt in 1..=5 {
        call_until_read(&mut world, &[rejected(0..=0), rejected(2..=2)]);
        let answer = answer_read(&mut world, Err(InternalReadRefusal::Failed { message: "Corrupt".into() }));
        assert_eq!(answer, if attempt < 5 { Some(ErrorCode::KafkaStorageError) } else { DONE });
    }
    assert_eq!(take_values(&mut world), ["0", "2c"]);
}
