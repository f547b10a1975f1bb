//! Walks through every cell of the transaction coordinator's table. Each cell gets a new node, which requests bring
//! into the state. Then the event happens, and the records and the answer are compared with Kafka's.

use crate::common::World;
use crate::common::transactions::{MOMENT, Producer, TIMEOUT, TIMEOUT_CHECK, add, end, errors, init, orders};
use pollux_coordinators::{CoordinatorEvent, RequestToken};
use std::time::Duration;
use wire::ErrorCode;

const STATES: [&str; 6] = ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"];
const SHORT_STATES: [&str; 6] = ["E", "O", "PC", "PA", "CC", "CA"];

/// In each state the producer has epoch 3, and had epoch 2 before. A cell has the state and the epoch of the record, if
/// one is written, and the answer, if a client asks. With `=`, the coordinator repeats its last record, to prove that it
/// still leads. Kafka writes no record there.
const EXPECTED: &str = "
    init             | E4 ok      | PA4 busy   | busy      | busy      | E4 ok      | E4 ok
    init-current     | E4 ok      | PA4 busy   | busy      | busy      | E4 ok      | E4 ok
    init-again       | E3 ok      | PA4 busy   | busy      | busy      | E3 ok      | E3 ok
    init-other-epoch | fenced     | PA4 busy   | busy      | busy      | fenced     | fenced
    init-other-id    | = fenced   | = fenced   | busy      | busy      | = fenced   | = fenced
    add              | O3 ok      | O3 ok      | busy      | busy      | O3 ok      | O3 ok
    add-again        | O3         | =          |           |           | O3         | O3
    add-the-same     | O3 ok      | = ok       | busy      | busy      | O3 ok      | O3 ok
    verify           | = outside  | ok         | busy      | busy      | = outside  | = outside
    commit           | = invalid  | PC3 ok     | busy      | = invalid | = ok       | = invalid
    abort            | = invalid  | PA3 ok     | = invalid | busy      | = invalid  | = ok
    commit-v2        | = invalid  | PC4 ok     | busy      | busy      | = invalid  | = invalid
    commit-hasty     | = invalid  | PC4 ok     | busy      | busy      | busy       | busy
    abort-v2         | PA4 ok     | PA4 ok     | busy      | busy      | PA4 ok     | PA4 ok
    commit-again     | fenced     | fenced     | busy      | busy      | ok         | fenced
    abort-again      | fenced     | fenced     | invalid   | busy      | invalid    | ok
    other-epoch      | = fenced   | = fenced   | busy      | busy      | = fenced   | = fenced
    other-id         | = unmapped | = unmapped | busy      | busy      | = unmapped | = unmapped
    timeout          |            | PA4        |           |           |            |
    markers-written  |            |            | CC3       | CA3       |            |
    expiry           | deleted    |            |           |           | deleted    | deleted";

fn enter(state: &str, event: &str) -> (World, Producer) {
    let expiration = if event == "expiry" { "30000" } else { "604800000" };
    let interval = ("transaction.remove.expired.transaction.cleanup.interval.ms", "1000");
    let mut world = World::with_transactions(&[("transactional.id.expiration.ms", expiration), interval]);
    let mut producer = world.init(None).unwrap();
    for _ in 0..3 {
        producer = world.init(Some(producer)).unwrap();
    }
    if state != "Empty" {
        world.call(3, add(producer, "orders", &[0]));
    }
    world.holding_markers = !state.starts_with("Complete");
    if state.ends_with("Commit") || state.ends_with("Abort") {
        world.ask(4, end(producer, state.ends_with("Commit")));
        world.pass(MOMENT);
    }
    world.holding_markers = true;
    assert_eq!((world.transaction_state().as_str(), producer.1), (state, 3));
    (world, producer)
}

/// Returns the request, if the event is one.
fn happen(world: &mut World, (id, epoch): Producer, event: &str) -> Option<RequestToken> {
    let commits = event.starts_with("commit");
    Some(match event {
        "init" => world.ask(5, init(None)),
        "init-current" => world.ask(5, init(Some((id, epoch)))),
        "init-again" => world.ask(5, init(Some((id, epoch - 1)))),
        "init-other-epoch" => world.ask(5, init(Some((id, 0)))),
        "init-other-id" => world.ask(5, init(Some((id + 1, epoch)))),
        "add" => world.ask(3, add((id, epoch), "orders", &[2])),
        "add-again" => world.ask(3, add((id, epoch), "orders", &[])),
        "add-the-same" => world.ask(3, add((id, epoch), "orders", &[0])),
        "verify" => world.verify((id, epoch), false, &[orders(0)]),
        "commit" | "abort" => world.ask(4, end((id, epoch), commits)),
        "commit-hasty" => world.ask(5, end((id, epoch), true)),
        "commit-v2" | "abort-v2" => {
            world.pass(Duration::from_secs(1));
            world.ask(5, end((id, epoch), commits))
        }
        "commit-again" | "abort-again" => world.ask(5, end((id, epoch - 1), commits)),
        "other-epoch" => world.ask(3, add((id, epoch + 1), "orders", &[0])),
        "other-id" => world.ask(3, add((id + 1, epoch), "orders", &[0])),
        _ => {
            match event {
                "timeout" => world.pass(TIMEOUT + TIMEOUT_CHECK),
                "expiry" => world.pass(Duration::from_secs(32)),
                "markers-written" if !world.markers.is_empty() => world.end_markers(|_| ErrorCode::None),
                "markers-written" => {
                    (0..20).for_each(|id| {
                        world.event(CoordinatorEvent::MarkersWritten { id, error_codes: vec![(orders(0), 0)] })
                    });
                }
                other => panic!("{other} is no event"),
            }
            return None;
        }
    })
}

fn observe(state: &str, event: &str) -> String {
    let (mut world, producer) = enter(state, event);
    let before = world.transaction_records().len();
    let token = happen(&mut world, producer, event);
    world.pass(MOMENT);
    // An abort without partitions needs no markers, so it completes at once. That is the next event.
    let records = world.transaction_records();
    let record = records.get(before).map(|record| match record {
        _ if *record == records[before - 1] && event != "init-again" => "=".to_owned(),
        Some((value, _)) => format!("{}{}", SHORT_STATES[value.transaction_status as usize], value.producer_epoch),
        None => "deleted".to_owned(),
    });
    let written = records.len() - before;
    assert!(written <= 1 || event == "abort-v2", "{event} in {state} wrote {written} records");
    assert!(written > 0 || world.transaction_state() == state, "{event} in {state} changed the state without a record");
    let answers =
        token.map(|token| world.verified.remove(&token).unwrap_or_else(|| errors(world.answer(token).unwrap())));
    let answers = answers.into_iter().flatten().map(|error| match error {
        ErrorCode::None => "ok",
        ErrorCode::ConcurrentTransactions => "busy",
        ErrorCode::ProducerFenced => "fenced",
        ErrorCode::InvalidTxnState => "invalid",
        ErrorCode::InvalidProducerIdMapping => "unmapped",
        ErrorCode::TransactionAbortable => "outside",
        other => panic!("{event} in {state} is answered with {other:?}"),
    });
    record.into_iter().chain(answers.map(str::to_owned)).collect::<Vec<_>>().join(" ")
}

#[test]
fn every_cell_has_kafkas_record_and_answer() {
    for row in EXPECTED.trim().lines() {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        assert_eq!(STATES.map(|state| observe(state, cells[0])), cells[1..], "{}", cells[0]);
    }
}
