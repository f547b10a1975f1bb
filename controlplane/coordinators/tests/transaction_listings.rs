//! ListTransactions: its filters, and the slices in which it searches.

use crate::common::World;
use crate::common::transactions::init;
use base::PartitionIndex;
use pollux_coordinators::{AppendResult, CoordinatorEvent, TopicEvent};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::{InitProducerIdRequest, ListTransactionsRequest};

/// Each of the first 10,000 bytes of an id leads this pattern to a new state, which costs thousands of steps.
const COSTLY: &str = "(?:(?:[ab]{100}){100})?.*b";
/// The time from one slice to the next.
const SLICE: Duration = Duration::from_millis(1);

fn pattern(pattern: &str) -> ListTransactionsRequest {
    ListTransactionsRequest { transactional_id_pattern: Some(pattern.into()), ..Default::default() }
}

fn init_of(id: &str) -> InitProducerIdRequest {
    InitProducerIdRequest { transactional_id: Some(id.into()), ..init(None) }
}

fn world_with(ids: &[String]) -> World {
    let mut world = World::with_transactions(&[]);
    world.event(CoordinatorEvent::ProducerIds { first: 1 << 20, count: ids.len() as u32 });
    for id in ids {
        world.send("client", 5, init_of(id));
    }
    world.settle();
    world
}

#[test]
fn transactions_are_listed_by_state_producer_duration_and_pattern() {
    let mut world = World::with_transactions(&[]);
    let (id, _) = world.begin();
    world.call(5, InitProducerIdRequest { transactional_id: Some("tx-2".into()), ..init(None) });
    world.pass(Duration::from_secs(10));
    let all = ListTransactionsRequest::default;
    for (request, expected) in [
        (all(), &["t", "tx-2"][..]),
        (ListTransactionsRequest { state_filters: vec!["Ongoing".into(), "Dead".into()], ..all() }, &["t"]),
        (ListTransactionsRequest { state_filters: vec!["ongoing".into()], ..all() }, &[]),
        (ListTransactionsRequest { producer_id_filters: vec![id + 1], ..all() }, &["tx-2"]),
        (ListTransactionsRequest { duration_filter: 9_999, ..all() }, &["t", "tx-2"]),
        (ListTransactionsRequest { duration_filter: 10_000, ..all() }, &["tx-2"]),
        (pattern("t|x"), &["t"]),
        (pattern(r".*-\d"), &["tx-2"]),
    ] {
        assert_eq!(world.list_transactions(request).unwrap(), expected);
    }
    for bad in ["(", "a)|(b", "((a{100}){100}){100}"] {
        assert_eq!(world.list_transactions(pattern(bad)), Err(ErrorCode::InvalidRegularExpression), "{bad}");
    }
    let state_filters = vec!["Dead".into(), "ongoing".into()];
    assert_eq!(world.call(0, ListTransactionsRequest { state_filters, ..all() }).unknown_state_filters, ["ongoing"]);
}

#[test]
fn a_costly_pattern_pauses_within_a_long_id_and_other_requests_are_served() {
    let ids = ["a".repeat(32_000), "a".repeat(32_000) + "b", "b".to_owned()];
    let mut world = world_with(&ids);
    let costly = world.ask(2, pattern(COSTLY));
    world.pass(50 * SLICE);
    let producer = world.begin();
    assert!(world.end(producer, true).is_ok());
    assert_eq!(world.list_transactions(pattern("t")).unwrap(), ["t"]);
    assert!(!world.is_answered(costly));
    assert_eq!(world.listed(costly).unwrap(), ids[1..]);
}

#[test]
fn many_ids_take_several_slices_and_each_is_listed_once() {
    let ids: Vec<String> = (0..12_000).map(|number| format!("id-{number:05}")).collect();
    let mut world = world_with(&ids);
    let token = world.ask(2, ListTransactionsRequest::default());
    assert!(!world.is_answered(token));
    assert_eq!(world.listed(token).unwrap(), ids);
    let every_tenth: Vec<String> = ids.iter().step_by(10).cloned().collect();
    assert_eq!(world.list_transactions(pattern(".*0")).unwrap(), every_tenth);
}

#[test]
fn searches_are_limited_in_number_and_in_time() {
    let mut world = world_with(&["a".repeat(32_000)]);
    let waiting: Vec<_> = (0..16).map(|_| world.ask(2, pattern(COSTLY))).collect();
    assert_eq!(world.list_transactions(pattern("b")), Err(ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(world.list_transactions(ListTransactionsRequest::default()).map(|ids| ids.len()), Ok(1));
    world.now.monotonic = world.now.monotonic + Duration::from_secs(30);
    for token in waiting {
        assert_eq!(world.listed(token), Err(ErrorCode::RequestTimedOut));
    }

    // A search with a long list of producer ids counts as several.
    let producer_id_filters = (0..15 << 16).collect();
    let large = world.ask(2, ListTransactionsRequest { producer_id_filters, ..pattern("b") });
    assert_eq!(world.list_transactions(pattern("b")), Err(ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(world.listed(large), Ok(Vec::new()));
    assert_eq!(world.list_transactions(pattern("b")), Ok(Vec::new()));
}

#[test]
fn a_search_fails_if_its_shard_goes_or_a_record_that_it_has_seen_is_refused() {
    let mut world = world_with(&["b".repeat(32_000)]);
    world.holding = true;
    world.ask(5, init_of("ab"));
    let token = world.ask(2, pattern(COSTLY));
    world.pass(5 * SLICE);
    world.end_append(AppendResult::Refused(ErrorCode::KafkaStorageError));
    world.holding = false;
    assert_eq!(world.listed(token), Err(ErrorCode::CoordinatorNotAvailable));

    let token = world.ask(2, pattern(COSTLY));
    world.pass(5 * SLICE);
    world.transaction_topic(TopicEvent::Resigned { partition: PartitionIndex(0), epoch: None });
    assert_eq!(world.listed(token), Err(ErrorCode::CoordinatorNotAvailable));
}
