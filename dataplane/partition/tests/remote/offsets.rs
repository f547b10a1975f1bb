//! ListOffsets on a tiered partition.

use super::*;

fn ask(node: &mut Node, query: OffsetQuery, timeout: Option<Duration>) {
    let entries = vec![ListOffsetsEntry { index: EntryIndex(0), partition: partition(1), current_epoch: None, query }];
    let time = SearchTime { began: node.now.monotonic, timeout };
    let request_id = node.request_id();
    node.send(Command::ListOffsets(ListOffsets { request_id, reader: CONSUMER, version: 11, time, entries }));
}

/// The offset and its epoch, as in the response.
fn listed(node: &mut Node) -> Result<(i64, i32), ListOffsetsError> {
    let Outcome::OffsetsListed { entries, .. } = node.wait_for(|node| node.outcomes.pop()) else { panic!("no list") };
    entries[0].1.map(|found| (found.offset.map_or(-1, |offset| offset.0), found.epoch.map_or(-1, |epoch| epoch.0)))
}

fn borders(node: &mut Node) -> [(i64, i32); 4] {
    use OffsetQuery::*;
    [Earliest, EarliestLocal, LatestTiered, EarliestPendingUpload].map(|query| {
        ask(node, query, None);
        listed(node).unwrap()
    })
}

fn found(offset: i64, timestamp: i64) -> RemoteAnswer {
    RemoteAnswer::Offset(Some(TimedOffset { offset: Offset(offset), timestamp, epoch: Some(LeaderEpoch(0)) }))
}

#[test]
fn the_borders_are_those_of_kafka() {
    const NONE: (i64, i32) = (-1, -1);
    let mut node = tiered_node();
    assert_eq!(borders(&mut node), [(0, 0), (0, 0), NONE, NONE]);
    node.produce(Acks::All, partition(1), batch(30, 10)).unwrap();
    assert_eq!(borders(&mut node), [(0, 0), (0, 0), NONE, (0, 0)]);
    node.lead(partition(1), 3, TIERED);
    Tier::default().take_over(&mut node);
    assert_eq!(borders(&mut node), [(0, 0), (30, 3), (29, 0), NONE]);
    for _ in 0..2 {
        node.produce(Acks::All, partition(1), batch(5, 10)).unwrap();
    }
    assert_eq!(borders(&mut node), [(0, 0), (30, 3), (29, 0), (30, 3)]);
    node.store.set_tiered_end(node.store.find(partition(1)).unwrap(), Offset(35));
    assert_eq!(borders(&mut node), [(0, 0), (30, 3), (34, 3), (35, 3)]);
}

#[test]
fn a_search_covers_remote_and_local_records() {
    let (mut node, _) = with_remote(&[10]);
    let local = START.wall.0;
    for (query, remote, expected) in [
        (OffsetQuery::At(5), Ok(found(1, 6)), Ok((1, 0))),
        (OffsetQuery::At(5), Ok(RemoteAnswer::Offset(None)), Ok((2, 1))),
        (OffsetQuery::At(local + 1), Ok(RemoteAnswer::Offset(None)), Ok((-1, -1))),
        (OffsetQuery::At(5), Err(RemoteError::Damaged), Err(ListOffsetsError::RemoteDamaged)),
        (OffsetQuery::MaxTimestamp, Ok(found(1, local - 1)), Ok((2, 1))),
        (OffsetQuery::MaxTimestamp, Ok(found(1, local)), Ok((1, 0))),
    ] {
        ask(&mut node, query, None);
        node.reply_next(Err(RemoteError::NotReady));
        node.reply_next(remote);
        assert_eq!(listed(&mut node), expected, "{query:?}");
    }
    for (timeout, seconds) in [(None, 30), (Some(Duration::from_secs(3)), 3)] {
        ask(&mut node, OffsetQuery::At(5), timeout);
        node.pass(Duration::from_secs(seconds - 1));
        assert!(node.outcomes.is_empty());
        node.pass(Duration::from_secs(2));
        assert_eq!(node.outcomes.len(), 1);
        assert_eq!(listed(&mut node), Err(ListOffsetsError::RemoteTimedOut));
    }
}

#[test]
fn records_that_become_remote_during_a_search_are_found() {
    let (mut node, mut tier) = with_remote(&[10]);
    ask(&mut node, OffsetQuery::At(5), Some(Duration::from_secs(100_000)));
    tier.take_over(&mut node);
    node.reply_next(Ok(RemoteAnswer::Offset(None)));
    let epochs = vec![EpochOffset { epoch: LeaderEpoch(1), offset: Offset(2) }];
    let lineage = Lineage { from: Offset(2), end: Offset(3), epochs };
    assert_eq!(node.reply_next(Ok(found(2, 6))), RemoteRequest::OffsetAt { lineage, timestamp: 5 });
    assert_eq!(listed(&mut node), Ok((2, 0)));
}
