//! Nodes of Apache Kafka with Kerberos become three nodes of Pollux, with nothing but the commands of `pollux migration`.

use super::operator::UNREPLICATED;
use super::rights;
use crate::cluster::command_line::{expect_no_throttle, invocation, output_of};
use crate::cluster::load::{Load, TOPIC};
use crate::commands::invocation::{expect_equal, expect_text};
use crate::node::NODE_PATIENCE;
use crate::node::secured_run::{self, SecuredRun};
use crate::tools::need;
use crate::{Result, process};
use harness::cluster::{Cluster, ClusterOptions, NodePlan, Product, Quorum, Roles, eventually};
use serde_json::{Value, json};
use std::process::Command;
use std::time::Instant;

const NEW: [i32; 3] = [4, 5, 6];
/// The operator may need so many commands, besides formats, starts and stops.
const COMMANDS_MAX: usize = 8;
/// The client is no super user. The second line lets it create the first ACLs.
const RIGHTS: [&str; 2] = ["super.users=User:kafka", "allow.everyone.if.no.acl.found=true"];
/// The new nodes share a host, so each needs its own values for these. The others keep the nodes small.
const OF_THIS_HOST: [&str; 8] =
    ["listeners", "log.dirs", "cores", "metrics", "size", "lane_ring", "tail_cache", "read_cache"];

#[derive(Clone, Copy, clap::Args)]
pub struct Takeover {
    /// Kafka has one node, with one replica of each partition
    #[arg(long, conflicts_with = "static_voters")]
    single: bool,
}

impl Takeover {
    pub fn run(self, mut options: ClusterOptions, rate: u32) -> Result<()> {
        let _realm = SecuredRun::begin_with_kerberos()?;
        let began = Instant::now();
        options.settings.splice(0..0, RIGHTS.map(str::to_owned));
        let static_voters = options.static_voters;
        let mut cluster = if self.single { lone_kafka(options)? } else { Cluster::start_new(&options)? };
        let result = cluster.recover().and_then(|()| rights::create(&cluster)).and_then(|()| {
            let old: Vec<i32> = cluster.members.iter().map(|member| member.id).collect();
            let bootstrap = cluster.broker_list(old.iter().copied().chain(NEW))?;
            let load = Load::start_at(&bootstrap, &mut cluster, rate, &[])?;
            let mut run = TakingOver { cluster: &mut cluster, load, old, commands: 0, began };
            run.check("Kafka serves")?;
            run.add_nodes()?;
            run.refuse_blind_steps()?;
            run.move_replicas()?;
            run.move_voters(static_voters)?;
            run.remove_kafka()?;
            println!("the takeover has taken {} commands", run.commands);
            expect_equal(run.commands <= COMMANDS_MAX, true)?;
            run.load.verify(run.cluster)
        });
        result.map_err(|fault| cluster.explain(&fault))
    }
}

fn lone_kafka(mut options: ClusterOptions) -> Result<Cluster> {
    options.settings.extend(UNREPLICATED.map(str::to_owned));
    let mut cluster = Cluster::empty(&options)?;
    cluster.add(&NodePlan::new(1, Product::Kafka, Roles::Both, Quorum::Standalone))?;
    Ok(cluster)
}

struct TakingOver<'a> {
    cluster: &'a mut Cluster,
    load: Load,
    old: Vec<i32>,
    /// Those that the operator needs. The campaign runs further ones for its checks.
    commands: usize,
    began: Instant,
}

impl TakingOver<'_> {
    /// The new nodes get only the files that the check writes.
    fn add_nodes(&mut self) -> Result<()> {
        let output = self.cluster.scratch.path().join("new");
        let mut check = invocation(self.cluster, "migration check --node 4=localhost,5=localhost,6=localhost --output");
        check = check.arg(&output.to_string_lossy()).arg("--template");
        check = check.arg(&self.cluster.member(1).settings_path().to_string_lossy());
        for id in NEW {
            self.cluster.configure(&NodePlan::new(id, Product::Pollux, Roles::Both, Quorum::Joining))?;
            let member = self.cluster.member(id);
            let own = std::fs::read_to_string(member.settings_path())?;
            let own = own.lines().filter(|line| OF_THIS_HOST.iter().any(|name| line.split('=').next() == Some(name)));
            let advertised = format!("advertised.listeners=PLAINTEXT://localhost:{}", member.address.port());
            check = own.chain([&*advertised]).fold(check, |check, line| check.arg(&format!("--set={id}:{line}")));
        }
        let report = check.json()?;
        self.commands += 1;
        expect_equal((&report["ready"], &report["nodes"][0]["missing"]), (&json!(true), &json!([])))?;
        for id in NEW {
            let member = self.cluster.member(id);
            std::fs::copy(output.join(format!("node-{id}.properties")), member.settings_path())?;
            let mut doctor = member.pollux("doctor")?;
            doctor.arg("--config").arg(member.settings_path());
            need(process::run(doctor, "doctor", b"", NODE_PATIENCE)?, "pollux doctor")?;
            member.format(&["--no-initial-controllers".to_owned()])?;
        }
        self.refuse_a_missing_node()?;
        self.check("the nodes of Pollux have joined")
    }

    fn refuse_a_missing_node(&mut self) -> Result<()> {
        if self.old.len() < NEW.len() {
            return Ok(());
        }
        self.cluster.member(NEW[0]).launch()?;
        self.cluster.member(NEW[0]).wait_until_ready()?;
        eventually(|| {
            let refused = invocation(self.cluster, "migration step --execute").run()?;
            expect_equal(refused.code, Some(1))?;
            expect_text(&refused.out, "start the other new nodes")
        })
    }

    /// Either mistake would let the operator stop a node of Kafka that the cluster needs.
    fn refuse_blind_steps(&mut self) -> Result<()> {
        let refusal =
            |options: &str| invocation(self.cluster, &format!("migration step{options}")).run().map(|it| it.err);
        expect_text(&refusal(" --controller 1=localhost:1")?, "node 1 runs Apache Kafka")?;
        let denial = "* --deny --operation describe --topic hidden";
        output_of(self.cluster, "topic create hidden")?;
        output_of(self.cluster, &format!("acl create {denial}"))?;
        eventually(|| expect_text(&refusal("")?, "you may not describe 1 of the topics"))?;
        output_of(self.cluster, &format!("acl delete {denial} --yes")).map(drop)
    }

    fn move_replicas(&mut self) -> Result<()> {
        self.step(&format!("--topic {TOPIC}"), Value::Null)?;
        let partitions = self.cluster.partitions(TOPIC)?;
        expect_equal(partitions.iter().flat_map(|it| &it.replica_nodes).find(|id| !NEW.contains(id)), None)?;
        self.check("Pollux has one topic")?;
        self.step("", json!("move_replicas"))?;
        self.check("Pollux has all replicas")
    }

    fn move_voters(&mut self, are_static: bool) -> Result<()> {
        if are_static {
            self.step("--yes", json!("upgrade_quorum"))?;
        }
        let next = self.step("", json!("move_voters"))?["next"].take();
        expect_equal(&next["name"], "stop_kafka")?;
        self.check("Pollux has the majority of the votes")?;
        self.old = serde_json::from_value(next["nodes"].clone())?;
        Ok(())
    }

    fn remove_kafka(&mut self) -> Result<()> {
        for id in std::mem::take(&mut self.old) {
            self.cluster.member(id).stop()?;
            self.cluster.remove(id)?;
        }
        // The operator needs longer to type than the cluster to elect a leader.
        eventually(|| expect_text(&output_of(self.cluster, "migration step")?, "Next: remove the stopped nodes"))?;
        let report = self.step("", json!("clean_up"))?;
        expect_equal(&report["next"]["name"], "finished")?;
        expect_text(&report["notes"].to_string(), "still name old controllers")?;
        let voters = self.cluster.quorum()?.current_voters;
        expect_equal(voters.iter().map(|voter| voter.replica_id).collect::<base::SortedSet<_>>(), NEW.into())?;
        expect_no_throttle(self.cluster.brokers(), TOPIC, |line| output_of(self.cluster, line))?;
        self.check("only Pollux is left")
    }

    fn step(&mut self, options: &str, expected: Value) -> Result<Value> {
        let line = format!("migration step --execute --json --timeout 90s {options}");
        let report: Value = serde_json::from_str(&output_of(self.cluster, line.trim_end())?)?;
        self.commands += 1;
        expect_equal(&report["done"]["name"], &expected).map(|()| report)
    }

    /// The Java load goes on with new logins, kcat logs in at each broker, and the ACLs hold.
    fn check(&mut self, state: &str) -> Result<()> {
        self.cluster.recover()?;
        self.load.wait_for_progress()?;
        rights::ensure_enforced(self.cluster)?;
        let mut kcat = Command::new("kcat");
        kcat.args(secured_run::kcat_arguments()).args([
            "-b",
            &self.cluster.bootstrap(),
            "-C",
            "-t",
            TOPIC,
            "-c",
            "1",
            "-f",
            "read",
        ]);
        expect_equal(need(process::run(kcat, "kcat", b"", NODE_PATIENCE)?, "kcat")?.out, "read")?;
        println!("{:4} s: {state}", self.began.elapsed().as_secs());
        Ok(())
    }
}
