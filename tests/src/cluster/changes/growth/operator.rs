//! The steps of an operator. After each, all replicas are in sync, every node leads, and the load makes progress.

use crate::Result;
use crate::cluster::command_line::invocation;
use crate::cluster::load::{Load, TOPIC};
use crate::commands::invocation::{Invocation, expect_equal, expect_text};
use crate::commands::topics::column;
use crate::jvm::{Classes, Runner};
use crate::tools::need;
use harness::cluster::{Cluster, NodePlan, Product, Quorum, Roles, eventually};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Instant;

pub fn plan(id: i32) -> NodePlan {
    NodePlan::new(id, Product::Pollux, Roles::Both, Quorum::Joining)
}

pub struct Operator<'a> {
    cluster: &'a mut Cluster,
    load: Load,
    step_began: Instant,
}

impl Operator<'_> {
    pub fn under_load(cluster: &mut Cluster, rate: u32) -> Result<Operator<'_>> {
        Ok(Operator { load: Load::start_with_transactions(cluster, rate)?, cluster, step_began: Instant::now() })
    }

    pub fn into_load(self) -> Load {
        self.load
    }

    /// Node 1 restarts once, before the others exist.
    pub fn grow(&mut self) -> Result<()> {
        self.cluster.configure(&plan(1))?;
        self.restart(1)?;
        // The old data has this value only for node 1. No plan would move its topics to nodes with a lower one.
        self.pollux("cluster settings set message.max.bytes=1500000").text()?;
        for id in [2, 3] {
            self.cluster.add(&plan(id))?;
            self.cluster.member(id).launch()?;
            self.add_voter(id)?;
        }
        self.cluster.recover()?;
        self.pollux("cluster replicate --all --replicas 3 --execute").text()?;
        self.pollux("cluster balance --execute").text()?;
        self.pollux("cluster settings set min.insync.replicas=2").text()?;
        for topic in [TOPIC, "__consumer_offsets", "__transaction_state"] {
            eventually(|| {
                self.cluster.partitions(topic)?.iter().try_for_each(|one| expect_equal(one.isr_nodes.len(), 3))
            })?;
        }
        expect_text(&self.pollux("topic describe __transaction_state").text()?, "min.insync.replicas topic 2")?;
        (1..=3).try_for_each(|id| self.cluster.configure(&plan(id)))?;
        self.end_step("one node has become three")
    }

    pub fn upgrade_quorum(&mut self) -> Result<()> {
        self.pollux("cluster remove-voter 1").fails(1, "kraft.version is 0")?;
        expect_equal(&self.pollux("cluster upgrade-quorum").json()?["changed"], true)?;
        for id in 1..=3 {
            self.cluster.configure(&plan(id))?;
            self.restart(id)?;
        }
        self.end_step("kraft.version is 1, and the nodes have restarted with bootstrap servers")
    }

    pub fn remove_and_add_active(&mut self, kills: bool) -> Result<()> {
        let id = self.cluster.active_controller()?;
        self.remove_voter(id)?;
        eventually(|| expect_equal(self.cluster.active_controller()? == id, false))?;
        if kills {
            self.cluster.member(id).kill()?;
            self.cluster.member(id).launch()?;
        }
        self.load.wait_for_progress()?;
        self.add_voter(id)?;
        self.end_step(&format!(
            "the active controller {id} was removed{} and added",
            if kills { ", killed" } else { "" }
        ))
    }

    pub fn use_kafka_tool(&mut self) -> Result<()> {
        let id = self.cluster.active_controller()?;
        let directory = self.own_directory(id)?;
        let mut java = Runner::start(&Arc::new(Classes::compile()?), &self.cluster.scratch.path().join("java.log"))?;
        let bootstrap = self.cluster.bootstrap();
        let mut tool = |arguments: &[&str]| {
            let words = [&["--bootstrap-server", &bootstrap], arguments].concat();
            need(java.tool("org.apache.kafka.tools.MetadataQuorumCommand", &words, "")?, "kafka-metadata-quorum")
        };
        tool(&["remove-controller", "-i", &id.to_string(), "-d", &directory])?;
        eventually(|| expect_equal(column(&self.quorum()?["observers"], "directory_id"), json!([directory])))?;
        let member = self.cluster.member(id);
        let file = member.folder.join("tool.properties");
        let settings = std::fs::read_to_string(member.settings_path())?;
        std::fs::write(&file, format!("{settings}metadata.log.dir={}/controlplane\n", member.data().display()))?;
        // The leader refuses a node that has not caught up yet.
        eventually(|| tool(&["--command-config", &file.to_string_lossy(), "add-controller"]))?;
        self.end_step(&format!("kafka-metadata-quorum has removed and added node {id}"))
    }

    pub fn replace_node(&mut self, id: i32, joins_by_itself: bool) -> Result<()> {
        let old = self.own_directory(id)?;
        self.cluster.wipe(id)?;
        let settings = vec![format!("controller.quorum.auto.join.enable={joins_by_itself}")];
        self.cluster.add(&NodePlan { settings, ..plan(id) })?;
        expect_equal(self.own_directory(id)? == old, false)?;
        self.cluster.member(id).launch()?;
        if !joins_by_itself {
            self.addition(id)?.fails(1, "first run `pollux cluster remove-voter")?;
            self.remove_voter(id)?;
            self.add_voter(id)?;
        }
        let how = if joins_by_itself { "by itself" } else { "by commands" };
        self.end_step(&format!("the wiped node {id} has replaced its old voter {how}"))
    }

    pub fn replace_device(&mut self, id: i32) -> Result<()> {
        let voter = self.own_directory(id)?;
        let command = self.pollux("replace-device --config");
        let member = self.cluster.member(id);
        member.kill()?;
        std::fs::remove_file(member.namespace_file())?;
        command.arg(&member.settings_path().to_string_lossy()).text()?;
        expect_equal(self.own_directory(id)?, voter)?;
        self.end_step(&format!("node {id} has filled a new device, and leads again"))
    }

    fn end_step(&mut self, what: &str) -> Result<()> {
        self.cluster.recover()?;
        let directories = (1..=3).map(|id| self.own_directory(id)).collect::<Result<Vec<_>>>()?;
        eventually(|| expect_equal(column(&self.quorum()?["voters"], "directory_id"), json!(directories)))?;
        eventually(|| {
            let leaders = column(&self.pollux("cluster nodes").json()?, "leader_count");
            expect_equal([0, 1, 2].map(|node| leaders[node].as_u64() > Some(0)), [true; 3])
        })?;
        self.load.wait_for_progress()?;
        self.cluster.ensure_no_crash()?;
        println!("{what} ({:.1?})", self.step_began.elapsed());
        self.step_began = Instant::now();
        Ok(())
    }

    fn restart(&mut self, id: i32) -> Result<()> {
        self.cluster.member(id).stop()?;
        self.cluster.recover()
    }

    fn addition(&mut self, id: i32) -> Result<Invocation> {
        let address = self.cluster.listeners(id)?.controller;
        Ok(self.pollux(&format!("cluster add-voter {id} {address}")))
    }

    fn add_voter(&mut self, id: i32) -> Result<()> {
        expect_equal(&self.addition(id)?.json()?["changed"], true)
    }

    fn remove_voter(&self, id: i32) -> Result<()> {
        let others: Vec<i32> = (1..=3).filter(|other| *other != id).collect();
        let result = self.pollux(&format!("cluster remove-voter {id}")).json()?;
        expect_equal(result, json!({ "changed": true, "voters": others }))
    }

    fn quorum(&self) -> Result<Value> {
        self.pollux("cluster quorum").json()
    }

    /// The directory id with which a node votes.
    fn own_directory(&mut self, id: i32) -> Result<String> {
        let text = std::fs::read_to_string(self.cluster.member(id).data().join("controlplane/meta.properties"))?;
        let found = text.lines().find_map(|line| line.strip_prefix("directory.id="));
        Ok(found.ok_or("meta.properties has no directory id")?.to_owned())
    }

    fn pollux(&self, line: &str) -> Invocation {
        invocation(self.cluster, line)
    }
}
