//! What `read_committed` consumers and operators see of transactions, also after a restart.

use super::*;
use batch::Batches;
use pollux_partition::TransactionGauges;

fn aborted(records: &FetchedRecords) -> Vec<(i64, i64)> {
    records.aborted.iter().map(|(producer, first)| (producer.0, first.0)).collect()
}

fn latest_committed(node: &mut Node) -> Option<Offset> {
    list_committed(node, OffsetQuery::Latest)
}

fn list_committed(node: &mut Node, query: OffsetQuery) -> Option<Offset> {
    let (request_id, reader) = (node.request_id(), ReaderKind::Consumer(Isolation::ReadCommitted));
    let entry = ListOffsetsEntry { index: EntryIndex(0), partition: P(1), current_epoch: None, query };
    let time = SearchTime::since(node.now.monotonic);
    node.send(Command::ListOffsets(ListOffsets { request_id, reader, time, version: 7, entries: vec![entry] }));
    match node.wait("offsets", |outcome| matches!(outcome, Outcome::OffsetsListed { .. }), |outcome| outcome) {
        Outcome::OffsetsListed { entries, .. } => entries[0].1.expect("an offset").offset,
        _ => unreachable!(),
    }
}

#[test]
fn a_waiting_fetch_gets_news_when_a_durable_marker_moves_the_last_stable_offset() {
    let mut node = node();
    assert_eq!([7, 8].map(|id| node.write(ADDS, (id, 0), 0)), [Ok(0), Ok(1)]);
    let (reader, bytes_min) = (ReaderKind::Consumer(Isolation::ReadCommitted), 200);
    let fetch = Fetch { reader, bytes_min, ..node.fetch_command(vec![entry(P(1), 0, 1 << 20)], true) };
    let request_id = fetch.request_id;
    node.send(Command::Fetch(fetch));
    assert_eq!(node.fetched(request_id).remove(0).result.expect("no error").bytes, 0);
    node.end((8, 0), true);
    assert!(node.outcomes.is_empty(), "the older transaction is still open");
    node.send(Command::Internal(Internal::WriteMarkers(node.marker((7, 0), false))));
    assert_eq!(latest_committed(&mut node), Some(Offset(0)), "the marker is not durable");
    assert_eq!(node.markers_written(), [Ok(())]);
    let Some(Outcome::FetchProgress { entries, .. }) = node.outcomes.pop() else { panic!("no news") };
    let records = node.fetch_committed(0, 1 << 20);
    assert_eq!((entries[0].readable, aborted(&records)), (records.bytes, vec![(7, 0)]));
    assert_eq!(latest_committed(&mut node), Some(Offset(4)));
}

#[test]
fn a_search_by_time_finds_no_record_of_an_open_transaction() {
    let mut node = node();
    node.produce(Acks::All, P(1), builder(1, 10, START.wall.0 - 1).build()).expect("an older record");
    assert_eq!(node.write(ADDS, (7, 0), 0), Ok(1));
    let queries = [OffsetQuery::At(0), OffsetQuery::At(START.wall.0), OffsetQuery::MaxTimestamp];
    assert_eq!(queries.map(|query| list_committed(&mut node, query)), [Some(Offset(0)), None, None]);
    node.end((7, 0), true);
    assert_eq!(list_committed(&mut node, queries[1]), Some(Offset(1)));
}

#[test]
fn a_fetch_lists_the_aborted_transactions_of_its_records_and_few_others() {
    for mut node in [Node::new(96, 1), tight_node(2)] {
        node.lead(P(1), 0, &[]);
        node.stop_verifying();
        assert_eq!(node.write(VERIFIES, (8, 0), 0), Ok(0));
        for sequence in 0..300 {
            let size = if sequence % 50 == 0 { 100_000 } else { 2000 };
            node.send_in_transaction(VERIFIES, vec![(P(1), sized_batch((7, 0), sequence, size).build())]);
            node.end((7, 0), false);
        }
        node.end((8, 0), false);
        for (offset, bytes_max) in (1..600).step_by(7).flat_map(|offset| [(offset, 1), (offset, 70_000)]) {
            let records = node.fetch_committed(offset, bytes_max);
            let listed = aborted(&records);
            let bytes = node.whole(records, 100_000);
            let end = Batches::new(&bytes).last().expect("a batch").expect("a good one").next_offset().0;
            let overlapping = (1..600).step_by(2).filter(|first| first + 1 >= offset && *first < end);
            assert_eq!(listed, overlapping.map(|first| (7, first)).chain([(8, 0)]).collect::<Vec<_>>());
        }
    }
}

#[test]
fn a_transaction_stays_open_when_its_records_are_deleted_and_its_producer_is_old() {
    let mut node = node();
    assert_eq!([0, 1, 2].map(|sequence| node.write(ADDS, (7, 0), sequence)), [Ok(0), Ok(1), Ok(2)]);
    node.delete_before(Some(2));
    (0..2).for_each(|_| node.pass(Duration::from_secs(48 * 3600)));
    assert_eq!(latest_committed(&mut node), Some(Offset(2)), "the last stable offset is not below the log start");
    node.end((7, 0), false);
    assert_eq!(aborted(&node.fetch_committed(2, 1 << 20)), [(7, 0)]);
}

#[test]
fn transactions_and_their_ages_survive_a_crash_with_and_without_a_checkpoint() {
    for checkpoints in [0, 2] {
        let mut node = node();
        assert_eq!(node.write(ADDS, (8, 0), 0), Ok(0));
        node.end((8, 0), false);
        node.pass(Duration::from_secs(60));
        let began = node.now.wall;
        assert_eq!(node.write(ADDS, (7, 0), 0), Ok(2));
        node.pass(Duration::from_secs(60));
        assert_eq!([(7, 1), (9, 0)].map(|(id, sequence)| node.write(ADDS, (id, 0), sequence)), [Ok(3), Ok(4)]);
        for _ in 0..checkpoints {
            node.store.checkpoint();
            node.turn();
            node.wait_for(|node| (!node.store.is_checkpointing()).then_some(()));
        }
        let (disk, now) = node.kill();
        let mut node = Node::open(&disk, 2, now, &broker(&[]), store_options());
        node.lead(P(1), 1, &[]);
        let records = node.fetch_committed(0, 1 << 20);
        assert_eq!((records.last_stable_offset, aborted(&records)), (Offset(2), vec![(8, 0)]));
        let gauges = TransactionGauges { open: 2, oldest_began: Some(began), stable_lag_max: 3, late_partitions: 0 };
        for (seconds, late_partitions) in [(1000, 0), (100, 1)] {
            node.pass(Duration::from_secs(seconds));
            assert_eq!(node.gauges, Some(TransactionGauges { late_partitions, ..gauges }));
        }
        let next = node.offer(ADDS, (7, 0), 2);
        assert_eq!(node.offset(next), Ok(5), "the transaction goes on without a question");
        [7, 9].into_iter().for_each(|id| node.end((id, 0), true));
        node.pass(Duration::from_secs(1));
        assert_eq!(node.gauges, Some(TransactionGauges::default()));
    }
}

#[test]
fn the_gauges_cover_more_partitions_than_one_turn_looks_at() {
    let mut node = Node::new(96, 1);
    node.stop_verifying();
    (0..256).for_each(|number| node.lead(P(number), 0, &[]));
    for number in 0..256 {
        node.send_in_transaction(VERIFIES, vec![(P(number), transactional((7, 0), 0))]);
    }
    node.wait_for(|node| (node.partitions.pending() == 0).then_some(()));
    node.gauges = None;
    assert_eq!(node.wait_for(|node| node.gauges).open, 256);
}

#[test]
fn records_that_are_only_named_come_with_their_aborted_transactions() {
    let mut node = node();
    node.stop_verifying();
    for id in [7, 8] {
        assert!(node.write(VERIFIES, (id, 0), 0).is_ok());
        node.end((id, 0), false);
    }
    // The limit ends within the second transaction's batch, which the minimum brings into the answer.
    let limit = node.fetch_committed(0, 1 << 20).bytes / 2 + 10;
    let reader = ReaderKind::Consumer(Isolation::ReadCommitted);
    let whole = node.fetch_command(vec![entry(P(1), 0, limit)], false);
    let fetch = Fetch { reader, has_bytes: true, ready_max: 0, bytes_min: limit, ..whole };
    let request_id = fetch.request_id;
    node.send(Command::Fetch(fetch));
    let records = node.fetched(request_id).remove(0).result.expect("no error");
    assert!(records.ready.is_empty() && records.bytes >= limit);
    assert_eq!(aborted(&records), [(7, 0), (8, 2)]);
}
