//! The requests of a follower: their fields, their session, and what follows a failure.

use super::script::*;
use counters::Counter;
use std::io::Write;
use std::time::{Duration, Instant};
use wire::ErrorCode;
use wire::messages::{ApiVersionsRequest, ApiVersionsResponse, FetchResponse};

/// With these settings, a test that waits for a backoff or for a parked Fetch fails.
const PATIENT: [&str; 2] = ["replica.fetch.backoff.ms=600000", "replica.fetch.wait.max.ms=25000"];

#[test]
fn a_fetch_has_the_settings_the_broker_epoch_and_the_version_of_the_cluster() {
    let set = [
        "replica.fetch.wait.max.ms=321",
        "replica.fetch.min.bytes=7",
        "replica.fetch.max.bytes=1000",
        "replica.fetch.response.max.bytes=2000",
    ];
    let mut script = Script::start(1, &set);
    let fetch = script.fetch_when(|_, fetch| fetch.max_wait_ms == 321);
    assert_eq!((fetch.min_bytes, fetch.max_bytes), (7, 2000));
    assert_eq!((fetch.replica_state.replica_id, fetch.replica_state.replica_epoch), (1, 1));
    assert_eq!(script.session[&0].partition_max_bytes, 1000);
    assert_eq!(script.session[&0].current_leader_epoch, EPOCH);
    assert_eq!(script.version, 18);
    for (level, version, replica_id) in [(21, 17, -1), (7, 13, 1)] {
        script.change_view(vec![metadata_version(level)]);
        script.answer(vec![]);
        assert_eq!(script.fetch_when(|script, _| script.version == version).replica_id, replica_id);
    }
    script.stop();
}

#[test]
fn the_socket_has_its_receive_buffer() {
    let mut script = Script::start(1, &["replica.socket.receive.buffer.bytes=30000"]);
    script.next_fetch();
    let port = script.socket.as_ref().unwrap().peer_addr().unwrap().port();
    match std::process::Command::new("ss").args(["-tmnH", "sport", &format!("= :{port}")]).output() {
        // Linux doubles the size.
        Ok(output) => assert!(String::from_utf8_lossy(&output.stdout).contains("rb60000"), "{output:?}"),
        Err(error) => eprintln!("skipped: cannot run ss: {error}"),
    }
    script.stop();
}

#[test]
fn a_fetch_names_only_changed_partitions_until_the_session_is_lost() {
    let mut script = Script::start(50, &PATIENT);
    script.fetch_when(|script, _| script.session.len() == 50);
    script.answer(vec![with_batches(7, &[batch_at(0..1, 1)]), with_batches(8, &[])]);
    let fetch = script.next_fetch();
    assert_eq!(fetch.topics[0].partitions, [script.session[&7].clone()]);
    for (error, id) in [(ErrorCode::InvalidFetchSessionEpoch, SESSION), (ErrorCode::FetchSessionIdNotFound, 0)] {
        script.respond(&FetchResponse { error_code: error.code(), ..Default::default() });
        let fetch = script.next_fetch();
        assert_eq!((fetch.session_id, fetch.session_epoch), (id, 0));
        assert_eq!(script.session.len(), 50);
        script.answer(vec![]);
        assert_eq!(script.next_fetch().session_epoch, 1);
    }
    script.stop();
}

#[test]
fn a_leader_that_is_not_ready_is_asked_again_without_the_backoff() {
    let mut script = Script::start(2, &PATIENT);
    script.fetch_when(|_, fetch| fetch.max_wait_ms == 25_000);
    for error in [ErrorCode::UnknownTopicId, ErrorCode::NotLeaderOrFollower, ErrorCode::UnknownLeaderEpoch] {
        script.answer(vec![with_batches(1, &[]), with_error(1, error)]);
        let fetch = script.next_fetch();
        assert!(!script.session.contains_key(&1) && fetch.max_wait_ms <= 1, "{fetch:?}");
        script.answer(vec![]);
        script.position(1);
    }
    script.stop();
}

#[test]
fn a_node_that_leads_none_of_the_partitions_loses_the_connection() {
    let mut script = Script::start(1, &[]);
    script.next_fetch();
    let follower = |script: &Script| script.socket.as_ref().unwrap().peer_addr().unwrap();
    let first = follower(&script);
    let began = Instant::now();
    while follower(&script) == first {
        assert!(began.elapsed() < crate::common::DEADLINE, "the follower stays with the wrong node");
        script.answer(vec![with_error(0, ErrorCode::NotLeaderOrFollower)]);
        script.next_fetch();
    }
    assert!(began.elapsed() >= Duration::from_millis(900));
    assert_eq!(script.round(with_batches(0, &[batch_at(0..1, 1)])).fetch_offset, 1);
    script.stop();
}

#[test]
fn a_follower_leaves_the_former_ip_address_of_its_leader() {
    let mut script = Script::start(0, &[]);
    script.move_leader("127.0.0.1");
    script.assign(0..1, 2, EPOCH);
    script.fetch_when(|_, fetch| fetch.session_id == SESSION);
    script.move_leader("127.0.0.1");
    let port = |script: &Script| script.socket.as_ref().unwrap().local_addr().unwrap().port();
    let former = port(&script);
    let began = Instant::now();
    while port(&script) == former {
        assert!(began.elapsed() < crate::common::DEADLINE, "the follower stays with the wrong node");
        script.answer(vec![with_error(0, ErrorCode::NotLeaderOrFollower)]);
        script.next_fetch();
    }
    assert_eq!(script.round(with_batches(0, &[batch_at(0..1, 1)])).fetch_offset, 1);
    script.stop();
}

/// Makes broker 2 the leader of the partition, and returns whether the follower then looks up its address.
/// Each assignment takes one helper job, so a second job is the lookup.
fn assignment_causes_lookup(script: &mut Script, index: i32, epoch: i32) -> bool {
    let jobs = script.counter(Counter::OffloadJobs);
    script.assign(index..index + 1, 2, epoch);
    assert_eq!(script.position(index).current_leader_epoch, epoch);
    script.counter(Counter::OffloadJobs) > jobs + 1
}

#[test]
fn the_name_of_a_leader_is_looked_up_again_when_it_leads_again() {
    let mut script = Script::start(1, &PATIENT);
    script.next_fetch();
    for epoch in [EPOCH + 1, EPOCH + 3, EPOCH + 5] {
        script.lead(epoch);
        assert!(assignment_causes_lookup(&mut script, 0, epoch + 1));
    }
    script.stop();
}

#[test]
fn a_failed_partition_is_fetched_again_after_the_backoff() {
    let mut script = Script::start(2, &["replica.fetch.backoff.ms=1200"]);
    script.position(1);
    let began = Instant::now();
    script.round(diverging(1, 0));
    assert!(began.elapsed() >= Duration::from_millis(1200));
    script.answer(vec![]);
    script.fetch_when(|script, _| script.counter(Counter::FollowerFailedPartitions) == 1);
    script.answer(vec![with_batches(0, &[batch_at(0..1, 1)])]);
    script.fetch_when(|script, _| script.counter(Counter::FollowerFailedPartitions) == 0);
    script.stop();
}

#[test]
fn a_new_partition_does_not_wait_for_a_parked_fetch() {
    let mut script = Script::start(1, &PATIENT);
    script.fetch_when(|_, fetch| fetch.max_wait_ms == 25_000 && fetch.session_id == SESSION);
    script.assign(1..2, 2, EPOCH);
    let fetch = script.next_fetch();
    assert_eq!((fetch.session_id, fetch.session_epoch), (SESSION, 0));
    assert_eq!(script.session.len(), 2);
    script.stop();
}

#[test]
fn a_burst_of_new_partitions_lasts_longer_in_a_large_session() {
    let mut script = Script::start(2000, &PATIENT);
    script.fetch_when(|script, fetch| fetch.max_wait_ms == 25_000 && script.session.len() == 2000);
    let began = Instant::now();
    script.assign(2000..2001, 2, EPOCH);
    script.fetch_when(|script, fetch| fetch.max_wait_ms == 25_000 && script.session.len() == 2001);
    assert!(began.elapsed() >= Duration::from_millis(500));
    script.stop();
}

/// The follower has 500 partitions, has lost its connection, and waits for the answer to its probe.
fn probing() -> Script {
    let mut script = Script::start(500, &PATIENT);
    script.fetch_when(|script, fetch| fetch.max_wait_ms == 25_000 && script.session.len() == 500);
    script.socket = None;
    script.request::<ApiVersionsRequest>();
    script
}

#[test]
fn a_large_session_builds_no_fetch_until_its_failed_leader_answers() {
    let mut script = probing();
    for _ in 0..3 {
        script.socket = None;
        script.request::<ApiVersionsRequest>();
    }
    script.respond(&ApiVersionsResponse::default());
    assert_eq!(script.next_fetch().session_epoch, 0);
    assert_eq!(script.session.len(), 500);
    assert_eq!(script.round(with_batches(0, &[batch_at(0..1, 1)])).fetch_offset, 1);
    script.stop();
}

#[test]
fn a_new_partition_does_not_wait_for_an_unanswered_probe() {
    let mut script = probing();
    script.move_leader("127.0.0.1");
    script.assign(500..501, 2, EPOCH);
    script.position(500);
    assert_eq!(script.session.len(), 501);
    script.stop();
}

#[test]
fn a_new_partition_during_a_probe_has_the_name_of_the_leader_looked_up_again() {
    let mut script = probing();
    assert!(assignment_causes_lookup(&mut script, 500, EPOCH));
    let always = (501..504).all(|index| {
        script.answer(vec![]);
        assignment_causes_lookup(&mut script, index, EPOCH)
    });
    assert!(!always, "a working connection needs no lookup");
    script.stop();
}

#[test]
fn a_silent_leader_gets_a_new_connection_after_the_socket_timeout() {
    let began = Instant::now();
    let mut script = Script::start(1, &["replica.socket.timeout.ms=300", "replica.fetch.wait.max.ms=10"]);
    script.next_fetch();
    assert_eq!(script.next_fetch().session_epoch, 0);
    assert!(began.elapsed() >= Duration::from_millis(300));
    script.stop();
}

#[test]
fn a_malformed_response_costs_only_the_connection() {
    let mut script = Script::start(1, &PATIENT);
    for bytes in [&b"HTTP/1.1 400 Bad Request"[..], &[0; 4], &[0, 0, 0, 5, 9, 9, 9, 9, 0], &[0xFF; 9]] {
        assert_eq!(script.next_fetch().session_epoch, 0);
        script.socket.as_mut().unwrap().write_all(bytes).unwrap();
    }
    script.next_fetch();
    script.socket = None;
    script.next_fetch();
    assert_eq!(script.round(with_batches(0, &[batch_at(0..1, 1)])).fetch_offset, 1);
    script.stop();
}

#[test]
fn many_leaders_share_the_budget_for_responses() {
    let mut script = Script::start(1, &["replica.fetch.response.max.bytes=1000000"]);
    script.fetch_when(|_, fetch| fetch.max_bytes == 1_000_000);
    (3..12).for_each(|leader| script.assign(leader..leader + 1, leader, EPOCH));
    script.answer(vec![]);
    script.fetch_when(|_, fetch| fetch.max_bytes == 200_000);
    script.answer(vec![with_batches(0, &Vec::from_iter((0..4000).map(|at| batch_at(at..at + 1, 1))))]);
    assert_eq!(script.next_fetch().max_bytes, 1_000_000);
    assert_eq!(script.session[&0].fetch_offset, 4000);
    script.answer(vec![]);
    assert_eq!(script.next_fetch().max_bytes, 200_000);
    (3..12).for_each(|index| script.assign(index..index + 1, 2, EPOCH + 1));
    script.answer(vec![]);
    script.fetch_when(|_, fetch| fetch.max_bytes == 1_000_000);
    script.stop();
}
