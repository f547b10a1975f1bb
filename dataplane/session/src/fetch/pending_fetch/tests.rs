use super::*;
use crate::api::test_view::{all_rights, broker, partition_id, topic, view_on_core};
use crate::fetch::fetch_session::tests::{fetch_from, key};
use crate::fetch::fetch_session_cache::FetchMetadata;
use base::NodeId;
use base::{LeaderEpoch, Offset};
use handoff::{Isolation, LeaderOffsets, PublishedOffsets, ServedOffsets};

/// The leader epoch in the view.
const EPOCH: i32 = 4;
const ID: PendingRequestId = PendingRequestId { core: CoreId(0), slot: 0, generation: 0 };

/// A fetch of the only partition of topic `t`, which core 3 has.
fn pending(min_bytes: i32) -> (PendingFetch, Effects) {
    let view = view_on_core(vec![broker(1, false, &["A"]), topic(1, "t", &[Some(1)])], partition_id(1, 0), CoreId(3));
    let cluster = ClientView { view: &view, node: NodeId(1), cluster_id: "c", listener_name: "A" };
    let fetch = DecodedFetch {
        metadata: FetchMetadata { session_id: 0, epoch: -1, privileged: false, uses_topic_ids: false },
        fetches: vec![(key(0), fetch_from(0))],
        topic_count: 1,
        forgotten: vec![],
        reader: ReaderKind::Consumer(Isolation::ReadUncommitted),
        accepts_followers: false,
        rack: None,
        follower: None,
        is_isolation_level_valid: true,
        min_bytes,
        max_bytes: 1000,
        max_wait_ms: 500,
    };
    let effects = Effects::new(Monotonic::ZERO, CoreId(0));
    let requester =
        &Requester { rights: all_rights(wire::ApiKey::Fetch), quotas: Default::default(), rules_version: 0 };
    (PendingFetch::new(cluster, requester, fetch, FetchContext::Sessionless, None, 1000), effects)
}

fn turn(effects: &mut Effects) -> FetchTurn<'_> {
    FetchTurn { now: Monotonic::ZERO, id: ID, effects }
}

fn found(bytes: u32) -> Vec<FetchedPartition> {
    let records = FetchedRecords { bytes, ..Default::default() };
    vec![FetchedPartition { index: EntryIndex(0), result: Ok(records) }]
}

/// The commands since the last call: for each whether it is a Fetch that waits, or `None` for a Cancel.
fn commands(effects: &mut Effects) -> Vec<Option<bool>> {
    let waits = |(core, command)| match command {
        _ if core != CoreId(3) => panic!("core 3 has the partition"),
        Command::Fetch(fetch) => Some(fetch.wait),
        Command::Cancel(ID) => None,
        other => panic!("{other:?}"),
    };
    effects.outputs.commands.drain(..).map(waits).collect()
}

fn timer(effects: &mut Effects) -> Option<TimerToken> {
    Some(effects.timers.insert(Monotonic(1), crate::outputs::Timer::Startup))
}

#[test]
fn a_fetch_waits_until_there_are_enough_bytes_and_then_reads_again() {
    let (mut fetch, mut effects) = pending(100);
    let timer = timer(&mut effects);
    assert!(!fetch.begin(&mut turn(&mut effects), timer));
    assert!(!fetch.on_fetched(&mut turn(&mut effects), found(10)));
    assert_eq!(commands(&mut effects), [Some(true)]);
    let news = |readable| [FetchProgress { index: EntryIndex(0), readable, urgent: false }];
    assert!(!fetch.on_progress(&mut turn(&mut effects), &news(99)) && commands(&mut effects).is_empty());
    assert!(!fetch.on_progress(&mut turn(&mut effects), &news(100)));
    assert_eq!(commands(&mut effects), [None, Some(false)]);
    assert!(fetch.on_fetched(&mut turn(&mut effects), found(100)), "the response can be made");
}

#[test]
fn a_fetch_with_records_of_an_older_segment_does_not_wait() {
    let (mut fetch, mut effects) = pending(100);
    let timer = timer(&mut effects);
    assert!(!fetch.begin(&mut turn(&mut effects), timer));
    let result = Ok(FetchedRecords { bytes: 10, ends_wait: true, ..Default::default() });
    assert!(fetch.on_fetched(&mut turn(&mut effects), vec![FetchedPartition { index: EntryIndex(0), result }]));
}

#[test]
fn a_fetch_whose_time_is_up_is_answered_with_what_there_is() {
    for answered_before in [false, true] {
        let (mut fetch, mut effects) = pending(100);
        let timer = timer(&mut effects);
        fetch.begin(&mut turn(&mut effects), timer);
        if answered_before {
            assert!(!fetch.on_fetched(&mut turn(&mut effects), found(0)));
        }
        assert!(!fetch.end_wait(&mut turn(&mut effects)));
        let again = if answered_before { vec![Some(true), None, Some(false)] } else { vec![Some(true)] };
        assert_eq!(commands(&mut effects), again);
        assert!(fetch.on_fetched(&mut turn(&mut effects), found(0)) && effects.timers.next_deadline().is_none());
    }
}

#[test]
fn a_fetch_that_finds_enough_does_not_wait() {
    let (mut fetch, mut effects) = pending(100);
    let timer = timer(&mut effects);
    fetch.begin(&mut turn(&mut effects), timer);
    assert!(fetch.on_fetched(&mut turn(&mut effects), found(100)));
    assert_eq!(commands(&mut effects), [Some(true)], "its core does not wait either, and needs no Cancel");
}

fn ends_at(end: i64) -> Option<ServedOffsets> {
    let offsets = LeaderOffsets { high_watermark: Offset(end), last_stable_offset: Offset(end), log_start: Offset(0) };
    Some(ServedOffsets { offsets, epoch: LeaderEpoch(EPOCH), is_leader: true })
}

/// A fetch that waits at the end of a partition which this core has read before.
fn waiting_quietly(min_bytes: i32) -> (PendingFetch, Effects, Arc<PublishedOffsets>) {
    let (mut fetch, mut effects) = pending(min_bytes);
    let published = Arc::new(PublishedOffsets::default());
    published.write(ends_at(0));
    effects.watches.on_answer(Monotonic::ZERO, CoreId(3), partition_id(1, 0), Arc::clone(&published));
    let timer = timer(&mut effects);
    assert!(!fetch.begin(&mut turn(&mut effects), timer));
    assert!(commands(&mut effects).is_empty() && published.has_waiting());
    (fetch, effects, published)
}

#[test]
fn a_quiet_partition_costs_no_command() {
    let (mut fetch, mut effects, _published) = waiting_quietly(1);
    assert!(fetch.end_wait(&mut turn(&mut effects)));
    assert_eq!((commands(&mut effects), effects.outputs.fetch_waits), (vec![], 1));
}

#[test]
fn news_has_the_core_count_the_bytes_unless_the_client_takes_any() {
    for (min_bytes, waits) in [(1, false), (100, true)] {
        let (mut fetch, mut effects, published) = waiting_quietly(min_bytes);
        published.write(ends_at(1));
        fetch.on_change(EntryIndex(0), None);
        assert!(!fetch.go_on_waiting(&mut turn(&mut effects)));
        assert_eq!(commands(&mut effects), [Some(waits)]);
        assert_eq!(fetch.on_fetched(&mut turn(&mut effects), found(10)), !waits);
    }
}

#[test]
fn a_partition_that_no_longer_serves_is_asked_for_its_error() {
    let (mut fetch, mut effects, published) = waiting_quietly(1);
    published.write(None);
    fetch.on_change(EntryIndex(0), None);
    assert!(!fetch.go_on_waiting(&mut turn(&mut effects)));
    assert_eq!(commands(&mut effects), [Some(true)]);
}
