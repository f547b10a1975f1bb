//! Measures the time from the failure of a leader until other nodes acknowledge records with acks=all.
//!
//! The probe asks the surviving nodes in turn, so the times have no backoff or timeout of a client in them.

use super::side_by_side::SideBySide;
use crate::node::NODE_PATIENCE;
use crate::{Result, wait};
use base::WallMillis;
use batch::BatchBuilder;
use client::connection::{Connection, produce_request};
use harness::cluster::{Cluster, Product, RECOVERY, VOTERS};
use std::collections::BTreeSet;
use std::time::Instant;
use wire::messages::produce_request::PartitionProduceData;

/// After the death of a data plane, other nodes have to serve all its partitions within this time.
const DATAPLANE_SECONDS_MAX: f64 = 1.0;
const TOPIC: &str = "failover";
/// The times until one partition that the node has led acknowledges a record, and until all of them have.
const FIGURES: [&str; 2] = ["first in s", "all in s"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Failure {
    CleanStop,
    /// Kafka has only one process, so its whole node dies.
    DataplaneDeath,
    NodeDeath,
    ActiveControllerDeath,
}

pub fn measure(clusters: &mut SideBySide, partitions: i32, pairs: usize) -> Result<()> {
    for cluster in clusters.both() {
        cluster.create_topic(TOPIC, partitions, &[])?;
    }
    let mut holds = true;
    for failure in [Failure::CleanStop, Failure::DataplaneDeath, Failure::NodeDeath, Failure::ActiveControllerDeath] {
        let rows = clusters.compare(&format!("{failure:?}"), FIGURES, pairs, |cluster| fail_once(cluster, failure))?;
        if failure == Failure::DataplaneDeath {
            holds = perf::compare::judge("the failover in seconds", rows[1].subject.median, DATAPLANE_SECONDS_MAX);
        }
    }
    if holds { Ok(()) } else { Err("a requirement was missed".into()) }
}

/// Returns the `FIGURES`.
fn fail_once(cluster: &mut Cluster, failure: Failure) -> Result<[f64; 2]> {
    let partitions = cluster.partitions(TOPIC)?;
    let connections = cluster.members.iter().map(|member| Ok(Connection::open(member.address, NODE_PATIENCE)?));
    let mut connections = connections.collect::<Result<Vec<_>>>()?;
    write_to_each(&mut connections, (0..partitions.len() as i32).collect())?;
    let active = cluster.active_controller()?;
    let id = if failure == Failure::ActiveControllerDeath { active } else { active % VOTERS + 1 };
    connections.remove(id as usize - 1);
    let led = partitions.iter().filter(|partition| partition.leader_id == id);
    let mut led: BTreeSet<i32> = led.map(|partition| partition.partition_index).collect();
    let probed = led.pop_first().ok_or("the node leads no partition")?;
    let victim = cluster.member(id);
    let began = Instant::now();
    match failure {
        Failure::CleanStop => victim.begin_stop()?,
        Failure::DataplaneDeath if victim.product == Product::Pollux => victim.kill_child("dataplane")?,
        Failure::DataplaneDeath | Failure::NodeDeath | Failure::ActiveControllerDeath => victim.kill()?,
    }
    write_to_each(&mut connections, [probed].into())?;
    let first_partition = began.elapsed();
    write_to_each(&mut connections, led)?;
    let all_partitions = began.elapsed();
    if failure == Failure::CleanStop {
        victim.wait_for_end()?;
    }
    cluster.recover()?;
    Ok([first_partition.as_secs_f64(), all_partitions.as_secs_f64()])
}

/// Offers the nodes a record for each partition, until one of them has acknowledged it.
fn write_to_each(nodes: &mut [Connection], mut partitions: BTreeSet<i32>) -> Result<()> {
    let mut batch = BatchBuilder::new();
    batch.append(WallMillis(1), None, Some(b"probe"), &[]);
    let mut request = produce_request(TOPIC, 0, batch.build().into(), -1, NODE_PATIENCE / 2);
    let record = request.topic_data[0].partition_data[0].clone();
    wait::until("a leader of each partition", RECOVERY, || {
        for node in nodes.iter_mut() {
            let records = partitions.iter().map(|index| PartitionProduceData { index: *index, ..record.clone() });
            request.topic_data[0].partition_data = records.collect();
            let answers = node.call(12, &request)?.responses.into_iter().flat_map(|topic| topic.partition_responses);
            for answer in answers.filter(|answer| answer.error_code == 0) {
                partitions.remove(&answer.index);
            }
            if partitions.is_empty() {
                return Ok(Some(()));
            }
        }
        Ok(None)
    })
}
