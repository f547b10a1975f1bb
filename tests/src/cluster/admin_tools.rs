//! Kafka's tools for the operators of a cluster, against a cluster under load.

use super::faults::LoadedCluster;
use super::load::TOPIC;
use crate::Result;
use crate::jvm::{Classes, Runner};
use crate::tools::need;
use harness::cluster::{Cluster, VOTERS, eventually};
use serde_json::json;
use std::sync::Arc;

struct Tools<'a> {
    cluster: &'a Cluster,
    java: Runner,
}

pub fn run(LoadedCluster { cluster, load }: LoadedCluster<'_>) -> Result<()> {
    let java = Runner::start(&Arc::new(Classes::compile()?), &cluster.scratch.path().join("java.log"))?;
    let mut tools = Tools { cluster, java };
    tools.metadata_quorum()?;
    tools.features()?;
    // Each node loses its replica once, and gets it back.
    for replicas in [&[1, 2][..], &[2, 3], &[3, 1], &[2, 1, 3]] {
        tools.reassign(replicas)?;
        load.wait_for_progress()?;
    }
    println!("kafka-reassign-partitions works");
    tools.leader_election(2)?;
    load.wait_for_progress()
}

impl Tools<'_> {
    /// Runs a tool, and fails unless it prints `expected`. Any run of white space counts as one space.
    fn expect(&mut self, tool: &str, arguments: &str, expected: &str) -> Result<()> {
        let line = format!("--bootstrap-server {} {arguments}", self.cluster.bootstrap());
        let words: Vec<&str> = line.split(' ').collect();
        let printed = need(self.java.tool(&format!("org.apache.kafka.tools.{tool}"), &words, "")?, tool)?.out;
        match printed.split_whitespace().collect::<Vec<_>>().join(" ").contains(expected) {
            true => Ok(()),
            false => Err(format!("{tool} {arguments} did not print {expected:?}:\n{printed}").into()),
        }
    }

    fn metadata_quorum(&mut self) -> Result<()> {
        const TOOL: &str = "MetadataQuorumCommand";
        self.expect(TOOL, "describe --status", &format!("LeaderId: {}", self.cluster.active_controller()?))?;
        for id in 1..=self.cluster.members.len() as i32 {
            self.expect(TOOL, "describe --status", &format!("{{\"id\": {id},"))?;
            self.expect(TOOL, "describe --replication", if id <= VOTERS { "Follower" } else { "Observer" })?;
        }
        println!("kafka-metadata-quorum works");
        Ok(())
    }

    fn features(&mut self) -> Result<()> {
        for (verb, level) in [("downgrade", 1), ("upgrade", 2)] {
            let change = format!("{verb} --feature transaction.version={level}");
            self.expect("FeatureCommand", &change, &format!("was {verb}d to {level}"))?;
            let described = format!(
                "transaction.version SupportedMinVersion: 0 SupportedMaxVersion: 2 FinalizedVersionLevel: {level}"
            );
            eventually(|| self.expect("FeatureCommand", "describe", &described))?;
        }
        println!("kafka-features works");
        Ok(())
    }

    fn reassign(&mut self, replicas: &[i32]) -> Result<()> {
        const TOOL: &str = "reassign.ReassignPartitionsCommand";
        let plan = json!({ "version": 1, "partitions": [{ "topic": TOPIC, "partition": 0, "replicas": replicas }] });
        let path = self.cluster.scratch.path().join("plan.json");
        std::fs::write(&path, plan.to_string())?;
        let file = format!("--reassignment-json-file {}", path.display());
        self.expect(TOOL, &format!("--execute {file}"), "Successfully started")?;
        eventually(|| self.expect(TOOL, &format!("--verify {file}"), "is completed"))
    }

    fn leader_election(&mut self, preferred: i32) -> Result<()> {
        let arguments = format!("--election-type preferred --topic {TOPIC} --partition 0");
        self.expect("LeaderElectionCommand", &arguments, "Successfully completed")?;
        eventually(|| match self.cluster.partitions(TOPIC)?[0].leader_id {
            leader if leader == preferred => Ok(()),
            leader => Err(format!("node {leader} leads after the election of node {preferred}").into()),
        })?;
        println!("kafka-leader-election works");
        Ok(())
    }
}
