//! Three secured nodes of Apache Kafka become three nodes of Pollux, and then nodes of Kafka again. The steps are those
//! of `controlplane/pollux/docs/migration.md`. Each broker has three drives.

use super::drives::{DRIVES, empty_drive_of_kafka, empty_last_drive, start_without_last_drive};
use super::operator::{UNREPLICATED, expect_refusal, move_replicas, pollux};
use super::rights;
use crate::Result;
use crate::cluster::load::{Load, TOPIC};
use crate::commands::invocation::expect_equal;
use crate::node::secured_run::{Protection, SecuredRun};
use harness::cluster::{Cluster, ClusterOptions, Member, NodePlan, Product, Quorum, Roles, eventually};
use std::time::Instant;

const GROUP_KINDS: [&str; 4] = ["classic", "consumer", "streams", "share"];
const SETTINGS: [&str; 6] = [
    "share.coordinator.state.topic.replication.factor=3",
    "share.coordinator.state.topic.min.isr=2",
    "share.coordinator.state.topic.num.partitions=4",
    // Each new node then begins with a snapshot.
    "metadata.log.max.record.bytes.between.snapshots=4096",
    // Records that were acquired at a leader which has moved come back after this time.
    "group.share.min.record.lock.duration.ms=5000",
    "group.share.record.lock.duration.ms=5000",
];

/// The nodes of one product.
#[derive(Clone, Copy)]
struct Side {
    product: Product,
    ids: &'static [i32],
}

impl Side {
    fn plans(self, roles: Roles, quorum: Quorum) -> Vec<NodePlan> {
        self.ids.iter().map(|id| NodePlan::new(*id, self.product, roles, quorum)).collect()
    }
}

const KAFKA: Side = Side { product: Product::Kafka, ids: &[1, 2, 3] };
const POLLUX: Side = Side { product: Product::Pollux, ids: &[4, 5, 6] };

#[derive(Clone, Copy, clap::Args)]
pub struct Migration {
    /// Kills of the active controller in each of the four mixed quorums
    #[arg(long, default_value_t = 2)]
    kills: u32,
    /// With --static-voters: raise kraft.version first, instead of replacing each controller at its address
    #[arg(long)]
    upgrade_quorum: bool,
    /// One node on each side, with one replica and no kills
    #[arg(long, conflicts_with_all = ["kills", "upgrade_quorum", "static_voters"])]
    single: bool,
}

impl Migration {
    pub fn run(self, mut options: ClusterOptions, rate: u32) -> Result<()> {
        let began = Instant::now();
        let _client_file = SecuredRun::begin(Protection::TlsAndLogins, true)?;
        let heartbeats = GROUP_KINDS[1..].iter().flat_map(|kind| {
            ["min.heartbeat", "heartbeat"].map(|interval| format!("group.{kind}.{interval}.interval.ms=500"))
        });
        options
            .settings
            .splice(0..0, SETTINGS.into_iter().chain(rights::SETTINGS).map(str::to_owned).chain(heartbeats));
        options.drives = DRIVES;
        let [old, new] =
            [KAFKA, POLLUX].map(|side| if self.single { Side { ids: &side.ids[..1], ..side } } else { side });
        let mut cluster = self.format_kafka(options.clone(), old, new)?;
        let result = cluster.recover().and_then(|()| rights::create(&cluster)).and_then(|()| {
            empty_drive_of_kafka(&mut cluster, old.ids[0])?;
            let load = Load::start_with_groups(&mut cluster, rate, &GROUP_KINDS)?;
            let mut run = Migrating { cluster: &mut cluster, load, kills: self.kills, voters: old.ids.len(), began };
            run.check("Kafka serves")?;
            run.refuse_wrong_settings()?;
            if self.upgrade_quorum {
                eventually(|| pollux(run.cluster, "cluster upgrade-quorum"))?;
            }
            if options.static_voters && !self.upgrade_quorum {
                run.with_static_voters()?;
            } else {
                if self.single {
                    run.join_in_both_roles(old, new)?;
                } else {
                    run.join_as_brokers_first(old, new)?;
                }
                run.replace_dynamic_voters(old, new)?;
                run.join_in_both_roles(new, old)?;
                run.replace_dynamic_voters(new, old)?;
            }
            println!("groups of all kinds have kept their offsets: {}", GROUP_KINDS.join(", "));
            run.load.verify(run.cluster)
        });
        result.map_err(|fault| cluster.explain(&fault))
    }

    fn format_kafka(self, mut options: ClusterOptions, old: Side, new: Side) -> Result<Cluster> {
        let mut quorum = if options.static_voters { Quorum::Static } else { Quorum::Initial };
        if self.single {
            quorum = Quorum::Standalone;
            options.settings.extend(UNREPLICATED.map(str::to_owned));
        }
        let mut cluster = Cluster::empty(&options)?;
        let mut settings = Vec::new();
        if self.single {
            // A node of Kafka that has lost its vote looks for the leader only at these addresses.
            let all = cluster.controller_list([old.ids, new.ids].concat(), |_, address| address)?;
            settings.push(format!("controller.quorum.bootstrap.servers={all}"));
        }
        for id in old.ids {
            cluster.add(&NodePlan {
                settings: settings.clone(),
                ..NodePlan::new(*id, old.product, Roles::Both, quorum)
            })?;
        }
        Ok(cluster)
    }
}

struct Migrating<'a> {
    cluster: &'a mut Cluster,
    load: Load,
    kills: u32,
    voters: usize,
    began: Instant,
}

impl Migrating<'_> {
    fn refuse_wrong_settings(&mut self) -> Result<()> {
        let mut plan = NodePlan::new(POLLUX.ids[0], Product::Pollux, Roles::Broker, Quorum::Joining);
        let protocols = "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:SASL_SSL";
        plan.settings = ["authorizer.class.name=", protocols].map(str::to_owned).into();
        self.cluster.add(&plan)?;
        expect_refusal(self.cluster, plan.id, &["has no authorizer", "have the listener PLAINTEXT"])?;
        self.cluster.wipe(plan.id)
    }

    fn join_in_both_roles(&mut self, from: Side, to: Side) -> Result<()> {
        self.add_nodes(to, Roles::Both, Quorum::Joining)?;
        self.drain(from, to)
    }

    /// At the end, all nodes restart in both roles, and with the addresses of all controllers.
    fn join_as_brokers_first(&mut self, from: Side, to: Side) -> Result<()> {
        self.add_nodes(to, Roles::Broker, Quorum::Joining)?;
        move_replicas(self.cluster, "balance", TOPIC)?;
        self.check("both products have their share")?;
        self.drain(from, to)?;
        let plans = [to, from].map(|side| side.plans(Roles::Both, Quorum::Joining)).concat();
        plans.iter().try_for_each(|plan| self.cluster.configure(plan))?;
        for plan in plans {
            self.cluster.configure(&plan)?;
            self.cluster.member(plan.id).restart()?;
            self.check(&format!("node {} has restarted", plan.id))?;
        }
        Ok(())
    }

    fn replace_dynamic_voters(&mut self, from: Side, to: Side) -> Result<()> {
        let mut left = from.ids.to_vec();
        for &new in to.ids {
            let listener = self.cluster.listeners(new)?.controller;
            pollux(self.cluster, &format!("cluster add-voter {new} CONTROLLER://{listener}"))?;
            let old = self.take_follower_first(&mut left)?;
            pollux(self.cluster, &format!("cluster remove-voter {old}"))?;
            self.retire(old)?;
            self.check_quorum(&format!("voter {new} has replaced voter {old}"), &left)?;
        }
        Ok(())
    }

    /// The controllers keep the ids 1 to 3. So Pollux has them apart from its brokers.
    fn with_static_voters(&mut self) -> Result<()> {
        self.add_nodes(POLLUX, Roles::Broker, Quorum::Static)?;
        self.drain(KAFKA, POLLUX)?;
        self.replace_static_voters(Product::Pollux, Roles::Controller)?;
        self.replace_static_voters(Product::Kafka, Roles::Both)?;
        self.drain(POLLUX, KAFKA)?;
        POLLUX.ids.iter().copied().try_for_each(|id| self.retire(id))?;
        self.check("only Kafka is left")
    }

    fn replace_static_voters(&mut self, product: Product, roles: Roles) -> Result<()> {
        let mut left = KAFKA.ids.to_vec();
        while !left.is_empty() {
            let id = self.take_follower_first(&mut left)?;
            let was_broker = self.cluster.member(id).is_broker;
            self.stop_and_remove(id)?;
            if was_broker {
                pollux(self.cluster, &format!("cluster unregister {id} --broker"))?;
            }
            // The others have a leader before the empty voter can vote.
            self.cluster.active_controller()?;
            self.cluster.add(&NodePlan::new(id, product, roles, Quorum::Static))?;
            self.cluster.recover()?;
            eventually(|| ensure_began_with_snapshot(self.cluster.member(id)))?;
            self.check_quorum(&format!("voter {id} runs {product:?}"), &left)?;
        }
        Ok(())
    }

    /// The active controller leaves last. So each product leads voters of the other, also without kills.
    fn take_follower_first(&self, left: &mut Vec<i32>) -> Result<i32> {
        let active = self.cluster.active_controller()?;
        Ok(left.remove(left.iter().position(|id| *id != active).unwrap_or(0)))
    }

    fn add_nodes(&mut self, side: Side, roles: Roles, quorum: Quorum) -> Result<()> {
        let plans = side.plans(roles, quorum);
        // Each node then gets the addresses of all old and new controllers.
        plans.iter().try_for_each(|plan| self.cluster.configure(plan))?;
        plans.iter().try_for_each(|plan| self.cluster.add(plan))?;
        self.check(&format!("the nodes of {:?} have joined", side.product))?;
        side.ids.iter().copied().try_for_each(|id| ensure_began_with_snapshot(self.cluster.member(id)))
    }

    fn drain(&mut self, from: Side, to: Side) -> Result<()> {
        let list = |side: Side, separator| Vec::from_iter(side.ids.iter().map(i32::to_string)).join(separator);
        move_replicas(self.cluster, &format!("drain {} --to {}", list(from, " "), list(to, ",")), TOPIC)?;
        self.check(&format!("{:?} has all replicas", to.product))?;
        if to.product == Product::Pollux {
            empty_last_drive(self.cluster, to.ids[0])?;
            self.check("a drive of Pollux is drained")?;
            start_without_last_drive(self.cluster, &mut self.load, to.ids[0])?;
            self.check("that drive was missing, and is back")?;
        }
        Ok(())
    }

    fn stop_and_remove(&mut self, id: i32) -> Result<()> {
        self.cluster.member(id).stop()?;
        self.cluster.remove(id)
    }

    fn retire(&mut self, id: i32) -> Result<()> {
        self.stop_and_remove(id)?;
        pollux(self.cluster, &format!("cluster unregister {id}"))
    }

    /// `left` are the voters of the old product.
    fn check_quorum(&mut self, step: &str, left: &[i32]) -> Result<()> {
        self.check(step)?;
        for _ in (0..self.kills).filter(|_| !left.is_empty()) {
            let active = self.cluster.active_controller()?;
            self.cluster.member(active).kill()?;
            self.cluster.active_controller()?;
            self.check(&format!("  node {active} was killed"))?;
        }
        Ok(())
    }

    /// Waits until the cluster is whole and all clients advance.
    fn check(&mut self, step: &str) -> Result<()> {
        self.cluster.recover()?;
        eventually(|| {
            let quorum = self.cluster.quorum()?;
            let current = quorum.current_voters.iter().filter(|voter| voter.log_end_offset >= quorum.high_watermark);
            expect_equal(current.count(), self.voters)
        })?;
        self.load.wait_for_progress()?;
        rights::ensure_enforced(self.cluster)?;
        let active = self.cluster.active_controller()?;
        let product = self.cluster.member(active).product;
        println!("{:4} s: {step}; node {active} ({product:?}) leads the quorum", self.began.elapsed().as_secs());
        Ok(())
    }
}

/// Fails unless the node's metadata log begins after offset 0. Retention has deleted nothing yet.
fn ensure_began_with_snapshot(member: &Member) -> Result<()> {
    let parent = if member.product == Product::Pollux { member.data().join("controlplane") } else { member.data() };
    let files = std::fs::read_dir(parent.join("__cluster_metadata-0"))?.flatten();
    let starts = files.filter_map(|file| file.file_name().to_str()?.strip_suffix(".log")?.parse::<i64>().ok());
    match starts.min() {
        Some(1..) => Ok(()),
        start => Err(format!("node {} has got no snapshot: its metadata log begins at {start:?}", member.id).into()),
    }
}
