//! Consumers read from the replica in their rack, and Kafka's tool moves replicas with a throttle. Each node is a rack.
//! A broker of Apache Kafka has to give the same answers as the others.

use crate::Result;
use crate::cluster::faults::LoadedCluster;
use crate::cluster::leaders;
use crate::jvm::{Classes, Runner};
use crate::node::NODE_PATIENCE;
use crate::tools::need;
use client::connection::Connection;
use harness::cluster::{Cluster, Product, VOTERS, eventually};
use serde_json::json;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Instant;
use wire::ErrorCode;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::fetch_response::PartitionData;
use wire::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::messages::{DescribeLogDirsRequest, FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};

const KAFKA: i32 = VOTERS + 1;
/// One partition, with a replica on each node.
const NEAR: &str = "near";
const NEAR_RECORDS: i64 = 100;
const MOVED: &str = "moved";
const MOVED_PARTITIONS: i32 = 6;
const RECORD_BYTES: i64 = 5000;
const CONSUMER: i32 = -1;
const DEBUGGER: i32 = -2;

#[derive(Clone, Copy, clap::Args)]
pub struct Nearest {
    /// How often the node in the rack of the load is killed
    #[arg(long, default_value_t = 2)]
    kills: u32,
    /// How long each throttled move should take
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    move_seconds: u32,
    /// Bytes per second of a move
    #[arg(long, default_value_t = 2_000_000, value_parser = clap::value_parser!(u32).range(500_000..))]
    throttle: u32,
}

impl Nearest {
    /// The rack of the load.
    pub const RACK: &str = "r2";
    pub const SELECTOR: &str = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";

    pub fn run(self, LoadedCluster { cluster, load }: LoadedCluster<'_>) -> Result<()> {
        let nodes = cluster.members.len() as i32;
        let java = Runner::start(&Arc::new(Classes::compile()?), &cluster.scratch.path().join("java.log"))?;
        let mut user = User { cluster, java };
        leaders::create(user.cluster, NEAR, "delete")?;
        user.produce(NEAR, NEAR_RECORDS)?;
        for leader in [1, KAFKA].into_iter().filter(|id| *id <= nodes) {
            leaders::move_to(user.cluster, NEAR, leader)?;
            for follower in (1..=nodes).filter(|id| *id != leader) {
                eventually(|| user.check_answers(leader, follower))
                    .map_err(|fault| format!("leader {leader} and follower {follower}: {fault}"))?;
            }
            user.consume_at(if leader == 1 { nodes } else { 1 })?;
        }
        user.cluster.create_topic(MOVED, MOVED_PARTITIONS, &[("min.insync.replicas", "1")])?;
        user.reassign(1, "--execute")?;
        user.wait_for_move(1)?;
        user.produce(MOVED, i64::from(self.throttle) * i64::from(self.move_seconds) / RECORD_BYTES)?;
        let route: &[i32] = if nodes == KAFKA { &[1, 2, KAFKA, 3] } else { &[1, 2] };
        route.windows(2).try_for_each(|step| user.move_throttled(step[0], step[1], self.throttle))?;
        for _ in 0..self.kills {
            cluster.member(2).kill()?;
            load.wait_for_progress()?;
            cluster.recover()?;
            load.wait_for_progress()?;
        }
        // A later campaign could not repair a topic with one replica.
        Ok(harness::topics::delete_topic(cluster.addresses()[0], MOVED)?)
    }
}

struct User<'a> {
    cluster: &'a mut Cluster,
    java: Runner,
}

impl User<'_> {
    fn tool(&mut self, tool: &str, arguments: &str) -> Result<String> {
        let line = format!("--bootstrap-server {} {arguments}", self.cluster.bootstrap());
        let words: Vec<&str> = line.split(' ').collect();
        Ok(need(self.java.tool(&format!("org.apache.kafka.tools.{tool}"), &words, "")?, tool)?.out)
    }

    fn connect(&mut self, node: i32) -> Result<Connection> {
        Ok(Connection::open(self.cluster.member(node).address, NODE_PATIENCE)?)
    }

    fn produce(&mut self, topic: &str, count: i64) -> Result<()> {
        let arguments = format!("--topic {topic} --num-records {count} --record-size {RECORD_BYTES} --throughput -1");
        self.tool("ProducerPerformance", &arguments).map(drop)
    }

    /// The Java consumer in the rack of this follower has to get all records from there.
    fn consume_at(&mut self, follower: i32) -> Result<()> {
        let rack = format!("--command-property client.rack=r{follower}");
        let arguments = format!("--topic {NEAR} --num-records {NEAR_RECORDS} --timeout 60000 --print-metrics {rack}");
        let printed = self.tool("ConsumerPerformance", &arguments)?;
        let node = format!("node-id=node-{follower}}}");
        let line = printed.lines().find(|line| line.contains("incoming-byte-total") && line.contains(&node));
        let bytes: f64 = line.and_then(|line| line.rsplit(' ').next()).unwrap_or("0").parse()?;
        if bytes < (NEAR_RECORDS * RECORD_BYTES) as f64 {
            return Err(format!("the consumer has not read from node {follower}:\n{printed}").into());
        }
        println!("the Java consumer has read {bytes} bytes from follower {follower}");
        Ok(())
    }

    fn check_answers(&mut self, leader: i32, follower: i32) -> Result<()> {
        let mut at_leader = self.connect(leader)?;
        let mut at_follower = self.connect(follower)?;
        let from_rack = |node: i32| FetchRequest { rack_id: format!("r{node}").as_str().into(), ..fetch_from(0) };
        let served = fetch(&mut at_leader, 12, &from_rack(leader))?;
        expect("the end", served.last_stable_offset, NEAR_RECORDS)?;
        let redirect = PartitionData {
            preferred_read_replica: follower,
            records: Some(Default::default()),
            aborted_transactions: None,
            ..served.clone()
        };
        expect("a redirect", fetch(&mut at_leader, 12, &from_rack(follower))?, redirect)?;
        expect("an unknown rack", &fetch(&mut at_leader, 12, &from_rack(9))?, &served)?;
        expect("the follower's records", &fetch(&mut at_follower, 11, &from_rack(leader))?, &served)?;
        let mut newer = fetch_from(0);
        newer.topics[0].partitions[0].current_leader_epoch = 1000;
        for (version, request, error) in [
            (10, fetch_from(0), ErrorCode::NotLeaderOrFollower),
            (10, FetchRequest { replica_id: DEBUGGER, ..fetch_from(0) }, ErrorCode::NotLeaderOrFollower),
            (11, FetchRequest { replica_id: DEBUGGER, ..fetch_from(0) }, ErrorCode::None),
            (12, fetch_from(NEAR_RECORDS), ErrorCode::None),
            (12, fetch_from(NEAR_RECORDS + 1), ErrorCode::OffsetOutOfRange),
            (12, newer, ErrorCode::UnknownLeaderEpoch),
        ] {
            expect(&format!("{request:?}"), fetch(&mut at_follower, version, &request)?.error_code, error.code())?;
        }
        let refused = ErrorCode::NotLeaderOrFollower.code();
        for (replica_id, listed) in [(CONSUMER, (refused, -1)), (DEBUGGER, (0, NEAR_RECORDS))] {
            let request = ListOffsetsRequest { replica_id, ..harness::topics::end_offsets(NEAR, 1) };
            let answer = &at_follower.call(7, &request)?.topics[0].partitions[0];
            expect("ListOffsets", (answer.error_code, answer.offset), listed)?;
            let partitions = vec![OffsetForLeaderPartition::default()];
            let topics = vec![OffsetForLeaderTopic { topic: NEAR.into(), partitions, ..Default::default() }];
            let request = OffsetForLeaderEpochRequest { replica_id, topics, ..Default::default() };
            expect("OffsetForLeaderEpoch", at_follower.call(4, &request)?.topics[0].partitions[0].error_code, refused)?;
        }
        println!("leader {leader} and follower {follower} give the expected answers");
        Ok(())
    }

    /// Runs the tool with a plan that has all of `MOVED` on one node.
    fn reassign(&mut self, node: i32, action: &str) -> Result<String> {
        let one = |index| json!({ "topic": MOVED, "partition": index, "replicas": [node] });
        let plan = json!({ "version": 1, "partitions": Vec::from_iter((0..MOVED_PARTITIONS).map(one)) });
        let path = self.cluster.scratch.path().join("moves.json");
        std::fs::write(&path, plan.to_string())?;
        self.tool(
            "reassign.ReassignPartitionsCommand",
            &format!("{action} --reassignment-json-file {}", path.display()),
        )
    }

    fn wait_for_move(&mut self, node: i32) -> Result<()> {
        eventually(|| {
            let completed = self.reassign(node, "--verify")?.matches("is completed").count();
            expect("completed moves", completed, MOVED_PARTITIONS as usize)
        })
    }

    fn move_throttled(&mut self, from: i32, to: i32, throttle: u32) -> Result<()> {
        let total = moved_bytes(&mut self.connect(from)?)?;
        let mut target = self.connect(to)?;
        let asked_at = Instant::now();
        self.reassign(to, &format!("--execute --throttle {throttle}"))?;
        let began = Instant::now();
        eventually(|| expect("copied bytes", moved_bytes(&mut target)?, total))?;
        let due = total as f64 / f64::from(throttle);
        let share = due / began.elapsed().as_secs_f64();
        println!("{total} bytes have moved from node {from} to node {to} at {:.1} % of the throttle", 100.0 * share);
        // The last portions need not wait for their time. A busy machine may be much slower than the throttle.
        let has_pollux = self.cluster.product() == Product::Pollux;
        if has_pollux
            && (asked_at.elapsed().as_secs_f64() < due - 0.3 || began.elapsed().as_secs_f64() > 1.5 * due + 5.0)
        {
            return Err("the move has not kept to its throttle".into());
        }
        self.wait_for_move(to)
    }
}

fn moved_bytes(node: &mut Connection) -> Result<i64> {
    let directories = node.call(4, &DescribeLogDirsRequest { topics: None, ..Default::default() })?.results;
    let topics = directories.iter().flat_map(|directory| &directory.topics).filter(|topic| &*topic.name == MOVED);
    Ok(topics.flat_map(|topic| &topic.partitions).map(|partition| partition.partition_size).sum())
}

/// Asks for one batch with `read_committed`.
fn fetch_from(fetch_offset: i64) -> FetchRequest {
    let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes: 1, ..Default::default() }];
    let topics = vec![FetchTopic { topic: NEAR.into(), partitions, ..Default::default() }];
    FetchRequest { isolation_level: 1, topics, ..Default::default() }
}

fn fetch(node: &mut Connection, version: i16, request: &FetchRequest) -> Result<PartitionData> {
    let mut topics = node.call(version, request)?.responses;
    Ok(topics.pop().and_then(|mut topic| topic.partitions.pop()).ok_or("the response has no partition")?)
}

fn expect<T: PartialEq + Debug>(what: &str, found: T, expected: T) -> Result<()> {
    if found == expected { Ok(()) } else { Err(format!("{what}: {found:?} instead of {expected:?}").into()) }
}
