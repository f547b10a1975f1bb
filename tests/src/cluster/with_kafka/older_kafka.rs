//! A broker of Pollux leads and follows in a cluster of Kafka 3.9.

use super::operator::{expect_refusal, move_replicas, pollux};
use crate::Result;
use crate::cluster::faults::ensure_all_lead_and_follow;
use crate::cluster::load::{COPIES, Load, TOPIC};
use crate::commands::invocation::{expect_equal, expect_text};
use crate::node::{NODE_PATIENCE, succeeded};
use client::connection::Connection;
use harness::cluster::{Cluster, ClusterOptions, NodePlan, Product, Quorum, Release, Roles, VOTERS, eventually};
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::{
    AlterPartitionReassignmentsRequest, ApiVersionsRequest, UnregisterBrokerRequest, UpdateFeaturesRequest,
};
use wire::{ApiKey, ErrorCode};

const POLLUX: i32 = VOTERS + 1;
const MOVED: &str = "moved";
/// Kafka 3.9 takes these settings of a topic, and Pollux cannot serve them.
const OBSTACLES: [(&str, &str); 3] =
    [("segment.bytes", "100000"), ("max.message.bytes", "200000000"), ("message.timestamp.difference.max.ms", "1000")];

#[derive(Clone, Copy, clap::Args)]
pub struct OlderKafka {
    /// Kills of Pollux. After every fourth, the active controller is killed too
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    kills: u32,
}

impl OlderKafka {
    pub fn run(self, options: &ClusterOptions, rate: u32) -> Result<()> {
        let mut cluster = Cluster::empty(options)?;
        let quorum = if options.static_voters { Quorum::Static } else { Quorum::Initial };
        for id in 1..=VOTERS {
            cluster.add(&NodePlan::of(id, &Release::Kafka39, Roles::Both, quorum)?)?;
        }
        let result = join(&mut cluster, quorum)
            .and_then(|()| drain_and_return(&mut cluster))
            .and_then(|()| self.kill_under_load(&mut cluster, rate));
        result.map_err(|fault| cluster.explain(&fault))
    }

    fn kill_under_load(self, cluster: &mut Cluster, rate: u32) -> Result<()> {
        let mut load = Load::start_with_groups(cluster, rate, &["classic"])?;
        ensure_all_lead_and_follow(cluster, &[TOPIC, COPIES])?;
        // Each kill then makes Kafka load the records of Pollux's coordinators, and the other way round.
        ["__consumer_offsets", "__transaction_state"].iter().try_for_each(|topic| prefer_pollux(cluster, topic))?;
        cluster.create_topic("later", 1, &OBSTACLES)?;
        load.wait_for_progress()?;
        for kill in 1..=self.kills {
            kill_and_recover(cluster, &mut load, POLLUX, kill % 2 == 1)?;
            if kill % 4 == 0 {
                kill_and_recover(cluster, &mut load, cluster.active_controller()?, true)?;
            }
        }
        println!("{} kills of Pollux, and {} of the active controller", self.kills, self.kills / 4);
        // A broker that has served starts in spite of an obstacle, and warns.
        expect_text(&cluster.member(POLLUX).logged()?, "topic later: segment.bytes")?;
        load.verify(cluster)
    }
}

/// Pollux refuses the quorum and a topic. Without these, it joins.
fn join(cluster: &mut Cluster, quorum: Quorum) -> Result<()> {
    cluster.recover()?;
    cluster.create_topic("old", 1, &OBSTACLES)?;
    cluster.add(&NodePlan::new(POLLUX, Product::Pollux, Roles::Both, Quorum::Joining))?;
    expect_refusal(cluster, POLLUX, &["Apache Kafka older than 4.4"])?;
    cluster.configure(&NodePlan::new(POLLUX, Product::Pollux, Roles::Broker, quorum))?;
    expect_refusal(cluster, POLLUX, &OBSTACLES.map(|(name, _)| name))?;
    let unregister = UnregisterBrokerRequest { broker_id: POLLUX, ..Default::default() };
    expect_equal(cluster.connect()?.call(0, &unregister)?.error_code, ErrorCode::BrokerIdNotRegistered.code())?;
    pollux(cluster, "topic delete old --yes")?;
    cluster.recover()?;
    let (mut connection, version) = connect_for(cluster, ApiKey::UpdateFeatures)?;
    succeeded("UpdateFeatures", Some(connection.call(version, &UpdateFeaturesRequest::default())?.error_code))
}

fn drain_and_return(cluster: &mut Cluster) -> Result<()> {
    cluster.create_topic(MOVED, 4, &[])?;
    // Kafka 3.9 takes any timestamp in the future, so the default of Pollux is stricter.
    for (command, replicas) in [("drain 4", 0), ("balance --to 1,2,3,4 --accept-stricter-settings", 3)] {
        move_replicas(cluster, command, MOVED)?;
        eventually(|| {
            expect_equal(
                cluster.partitions(MOVED)?.iter().filter(|it| it.replica_nodes.contains(&POLLUX)).count(),
                replicas,
            )
        })?;
    }
    Ok(())
}

/// A connection to Pollux, and the version that a new client would choose on it.
fn connect_for(cluster: &mut Cluster, api: ApiKey) -> Result<(Connection, i16)> {
    let mut connection = Connection::open(cluster.member(POLLUX).address, NODE_PATIENCE)?;
    let listed = connection.call(0, &ApiVersionsRequest::default())?.api_keys;
    let found = listed.iter().find(|one| one.api_key == api.code()).ok_or_else(|| format!("Pollux lacks {api}"))?;
    Ok((connection, found.max_version))
}

/// Makes Pollux the preferred leader of all partitions of a topic, with a request that it has to forward.
fn prefer_pollux(cluster: &mut Cluster, topic: &str) -> Result<()> {
    let replicas = |index: i32| vec![POLLUX, 1 + index % VOTERS, 1 + (index + 1) % VOTERS];
    let partitions = (0..cluster.partitions(topic)?.len() as i32).map(|partition_index| ReassignablePartition {
        partition_index,
        replicas: Some(replicas(partition_index)),
        ..Default::default()
    });
    let topics = vec![ReassignableTopic { name: topic.into(), partitions: partitions.collect(), ..Default::default() }];
    let (mut connection, version) = connect_for(cluster, ApiKey::AlterPartitionReassignments)?;
    let response = connection.call(version, &AlterPartitionReassignmentsRequest { topics, ..Default::default() })?;
    succeeded("AlterPartitionReassignments", Some(response.error_code))?;
    eventually(|| {
        cluster.recover()?;
        cluster.partitions(topic)?.iter().try_for_each(|partition| expect_equal(partition.leader_id, POLLUX))
    })
}

fn kill_and_recover(cluster: &mut Cluster, load: &mut Load, id: i32, stays_down: bool) -> Result<()> {
    println!("killing node {id}");
    cluster.member(id).kill()?;
    if stays_down {
        load.wait_for_progress()?;
    }
    cluster.recover()?;
    load.wait_for_progress()
}
