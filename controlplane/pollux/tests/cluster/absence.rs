//! Nodes that were down: for longer than `delete.retention.ms`, while their partitions moved, and while their records
//! decayed. And nodes that return with older copies of their drives.

use super::replication::{Voter, format_voters, reassign, stored_topics};
use super::{TOPIC, create_topic, partition, values, write};
use crate::common::records::{is_final_response, read};
use crate::common::{PATIENCE, Running, until};
use base::{ProducerEpoch, ProducerId, Sequence, SortedSet, WallMillis};
use batch::{BatchBuilder, BatchProducer, Batches, Records};
use perf::client::{Connection, fetch_request, produce_request};
use std::time::{Duration, Instant, UNIX_EPOCH};
use wire::messages::WriteTxnMarkersRequest;
use wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};

const DELETE_RETENTION: Duration = Duration::from_millis(500);
/// The test writes its own markers, so no coordinator could confirm its transaction. The cleaner keeps a marker
/// until its producer has expired.
const COMPACTING: &str = "log.cleanup.policy=compact log.cleaner.delete.retention.ms=500 log.roll.ms=100 \
    log.cleaner.backoff.ms=50 log.cleaner.min.cleanable.ratio=0 transaction.partition.verification.enable=false \
    producer.id.expiration.ms=100 producer.id.expiration.check.interval.ms=100";
const PRODUCER: i64 = 4242;

/// Their sessions are so long that a slow machine moves no leadership.
fn patient_voters(folder: &std::path::Path, settings: &str) -> Vec<Voter> {
    let mut voters = format_voters(folder);
    for voter in &mut voters {
        voter.settings = voter.settings.replace("timeout.ms=2000 ", &format!("timeout.ms=20000 {settings} "));
    }
    voters
}

/// Node N has the index N - 1.
fn start_all(voters: &[Voter]) -> Vec<Running> {
    let nodes: Vec<Running> = voters.iter().map(Voter::start).collect();
    nodes.iter().for_each(Running::wait_ready);
    nodes
}

fn keyed(key: &str, value: Option<&[u8]>) -> BatchBuilder {
    let mut batch = BatchBuilder::new();
    batch.append(WallMillis(UNIX_EPOCH.elapsed().unwrap().as_millis() as i64), Some(key.as_bytes()), value, &[]);
    batch
}

fn append(leader: &mut Connection, batch: &BatchBuilder) {
    let mut request = produce_request(TOPIC, 0, batch.build().into(), -1, PATIENCE / 2);
    request.transactional_id = Some("absence".into());
    let mut code = || leader.call(9, &request).unwrap().responses[0].partition_responses[0].error_code;
    assert_eq!(until("a leader", || Some(code()).filter(|code| is_final_response(*code))), 0);
}

/// The keys of all records, also of tombstones and markers. No transaction may be open.
fn keys(leader: &mut Connection) -> Vec<String> {
    let mut keys = SortedSet::new();
    let mut next = 0;
    until("the end of the log", || {
        let request = fetch_request(TOPIC, 0, next, 1 << 20, Duration::ZERO);
        let answer = leader.call(11, &request).unwrap().responses.remove(0).partitions.remove(0);
        assert_eq!(answer.last_stable_offset, answer.high_watermark, "a transaction is open");
        for batch in Batches::new(&answer.records.unwrap_or_default()).map_while(Result::ok) {
            let records = Records::new(batch.body(), batch.records_count());
            keys.extend(records.map(|record| String::from_utf8_lossy(record.unwrap().key.unwrap()).into_owned()));
            next = batch.next_offset().0;
        }
        (answer.error_code == 0 && next >= answer.high_watermark).then_some(())
    });
    keys.into_iter().collect()
}

/// Only new records start a pass of the cleaner.
fn clean(leader: &mut Connection) {
    until("the removal of tombstones and markers", || {
        append(leader, &keyed("filler", Some(b"")));
        (keys(leader) == ["filler", "kept"]).then_some(())
    });
}

fn outlast_delete_retention() {
    let start = Instant::now();
    until("the end of delete.retention.ms", || (start.elapsed() > 2 * DELETE_RETENTION).then_some(()));
}

fn wait_for_isr(node: &Running, size: usize) {
    let client = &mut node.client();
    until("the ISR", || (partition(client).isr_nodes.len() == size).then_some(()));
}

#[test]
fn an_older_copy_of_a_drive_fills_again_and_copies_of_all_drives_start() {
    let folder = tempfile::tempdir().unwrap();
    let voters = patient_voters(folder.path(), "min.insync.replicas=2");
    let drive = |at: usize| voters[at].data.join("namespace");
    let copy = |at: usize| folder.path().join(format!("copy-{at}"));
    let clients = |nodes: &[Running]| Vec::from_iter(nodes.iter().map(Running::client));
    let mut nodes = start_all(&voters);
    create_topic(&mut nodes[0].client());
    write(&mut clients(&nodes), b"a");
    nodes.iter_mut().for_each(|node| _ = node.stop());
    (0..3).for_each(|at| _ = std::fs::copy(drive(at), copy(at)).unwrap());

    let mut nodes = start_all(&voters);
    wait_for_isr(&nodes[0], 3);
    write(&mut clients(&nodes), b"b");
    // Node 1 stays eligible, and returns before the other eligible replica.
    nodes[1].stop();
    wait_for_isr(&nodes[0], 2);
    nodes[0].stop();
    nodes[2].stop();
    std::fs::copy(copy(0), drive(0)).unwrap();
    let mut nodes = Vec::from_iter(voters[..2].iter().map(Voter::start));
    nodes.iter().for_each(Running::wait_ready);
    assert!(nodes[0].log().contains("this drive is an older copy") && !nodes[1].log().contains("older copy"));
    nodes.push(voters[2].start().ready());
    wait_for_isr(&nodes[0], 3);
    assert_eq!(values(write(&mut clients(&nodes), b"c")), [b"a", b"b", b"c"]);

    nodes.iter_mut().for_each(|node| _ = node.stop());
    (0..3).for_each(|at| _ = std::fs::copy(copy(at), drive(at)).unwrap());
    let nodes = start_all(&voters);
    wait_for_isr(&nodes[0], 3);
    assert_eq!(values(write(&mut clients(&nodes), b"d")), [b"a", b"d"]);
}

#[test]
fn a_stale_replica_is_filled_anew_but_a_stopped_cluster_keeps_its_records() {
    let folder = tempfile::tempdir().unwrap();
    let voters = patient_voters(folder.path(), COMPACTING);
    let mut nodes = start_all(&voters);
    let replicas = create_topic(&mut nodes[0].client()).replica_nodes;
    let [first, second, absent] = [0, 1, 2].map(|at| replicas[at] as usize - 1);
    let leader = &mut nodes[first].client();
    append(leader, &keyed("kept", Some(b"1")));
    append(leader, &keyed("deleted", Some(b"2")));
    let producer =
        BatchProducer { id: ProducerId(PRODUCER), epoch: ProducerEpoch(0), base_sequence: Some(Sequence(0)) };
    append(leader, keyed("aborted", Some(b"3")).producer(producer).transactional(true));

    nodes[absent].stop();
    append(leader, &keyed("deleted", None));
    let topics = vec![WritableTxnMarkerTopic { name: TOPIC.into(), partition_indexes: vec![0], ..Default::default() }];
    let markers = vec![WritableTxnMarker { producer_id: PRODUCER, topics, ..Default::default() }];
    let written = leader.call(1, &WriteTxnMarkersRequest { markers, ..Default::default() }).unwrap();
    assert_eq!(written.markers[0].topics[0].partitions[0].error_code, 0);
    clean(leader);
    nodes[absent] = voters[absent].start().ready();
    wait_for_isr(&nodes[first], 3);
    assert!(nodes[absent].metric("stale_refills_total") > 0 && nodes[absent].metric("repairs_total") > 0);

    // The first node that stops misses a record.
    nodes[absent].stop();
    append(leader, &keyed("last", Some(b"4")));
    nodes.remove(absent);
    nodes.into_iter().for_each(|mut node| node.kill());
    outlast_delete_retention();
    let mut nodes = start_all(&voters);
    nodes.iter().for_each(|node| wait_for_isr(node, 3));
    assert_eq!(nodes.iter().map(|node| node.metric("stale_refills_total")).sum::<u64>(), 0);

    nodes[second].stop();
    let refilled = &mut nodes[absent].client();
    reassign(refilled, &replicas[2..]);
    assert_eq!(keys(refilled), ["filler", "kept", "last"]);

    // The partition has moved while this node was down. A node that only hid it would find it again at the next start.
    for is_deleting in [true, false] {
        let mut node = voters[second].start().ready();
        assert_eq!((stored_topics(&mut node.client()), node.metric("stray_partitions")), (0, 0));
        node.stop();
        assert_eq!(node.log().contains("while this node was down"), is_deleting);
    }
    nodes.remove(second);
    nodes.into_iter().for_each(|mut node| node.kill());
}

#[test]
fn a_lone_node_keeps_its_records_however_long_it_was_stopped() {
    let folder = tempfile::tempdir().unwrap();
    let start = || Running::start(&folder.path().join("data"), &Vec::from_iter(COMPACTING.split_whitespace())).ready();
    let mut node = start();
    let client = &mut node.client();
    create_topic(client);
    append(client, &keyed("kept", Some(b"1")));
    append(client, &keyed("deleted", None));
    clean(client);
    node.stop();
    outlast_delete_retention();
    let node = start();
    assert_eq!(keys(&mut node.client()), ["filler", "kept"]);
    assert_eq!(["defective_replicas", "stale_refills_total"].map(|name| node.metric(name)), [0, 0]);
}

#[test]
fn a_damaged_last_copy_serves_on_until_another_replica_returns() {
    let folder = tempfile::tempdir().unwrap();
    let voters = patient_voters(folder.path(), "");
    let mut nodes = start_all(&voters);
    create_topic(&mut nodes[2].client());
    reassign(&mut nodes[2].client(), &[1, 2]);
    let written: Vec<_> = (0..3).map(crate::scrub::value).collect();
    for value in &written {
        write(&mut [nodes[0].client(), nodes[1].client()], value);
    }
    nodes[0].stop();
    crate::scrub::damage(&voters[0].data.join("namespace"), 0);
    nodes[0] = voters[0].start().ready();
    wait_for_isr(&nodes[0], 2);
    nodes[1].stop();

    until("the report of the damage", || {
        // The node closes the connection if its response has begun.
        drop(nodes[0].client().call(11, &fetch_request(TOPIC, 0, 0, 1 << 20, Duration::ZERO)));
        nodes[0].log().lines().find(|line| line.contains("it drops nothing") && line.contains("from=0")).map(drop)
    });
    assert!(read(&mut nodes[0].client(), TOPIC, 0, 1).unwrap().iter().map(|(_, value)| value).eq(&written[1..]));
    assert_eq!(["defective_replicas", "repairing_replicas"].map(|name| nodes[0].metric(name)), [1, 0]);

    nodes[1] = voters[1].start().ready();
    until("the repair", || (nodes[0].metric("repairs_total") == 1).then_some(()));
    reassign(&mut nodes[0].client(), &[1]);
    assert!(values(&mut nodes[0].client()) == written);
    assert_eq!(["defective_replicas", "repair_truncations_total"].map(|name| nodes[0].metric(name)), [0, 0]);
    nodes.into_iter().for_each(|mut node| node.kill());
}
