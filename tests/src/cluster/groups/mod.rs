//! Groups change their protocol, and their coordinator moves or dies during rebalances. tests/CLUSTERS.md has the
//! checks.

mod members;

use super::as_broker::QUICK_FOLLOWERS;
use super::leaders::{self, OFFSETS_TOPIC};
use crate::node::ProcessesToKill;
use crate::raw::RawConnection;
use crate::transactional::insist;
use crate::{Result, applications};
use base::{Random, SortedMap};
use harness::cluster::{Cluster, KILLED, Product, VOTERS, eventually};
use members::{Group, Members};
use serde_json::json;
use std::time::{Duration, Instant};
use wire::messages::{ConsumerGroupHeartbeatRequest, StreamsGroupHeartbeatRequest};

const CONSUMERS: Group = Group { id: "consumers", protocol: "consumer" };
const STREAMS: Group = Group { id: "streams", protocol: "streams" };
const REBALANCING: [Group; 2] = [CONSUMERS, STREAMS];
const MIGRATING: [Group; 2] =
    [Group { id: "eager", protocol: "eager" }, Group { id: "cooperative", protocol: "cooperative" }];
/// The members of a group between two rounds. Each round has one more.
const MEMBERS: usize = 2;
/// A kill follows the release of a member by up to 2^17 µs. So it hits the member's commit, its confirmation, or the
/// heartbeat of the next owner.
const KILL_DELAY_BITS: u64 = 17;
const LEAVE_EPOCH: i32 = -1;

#[derive(Clone, Copy, clap::Args)]
#[group(required = true, multiple = true)]
pub struct GroupRounds {
    /// How often two groups go from the classic to the consumer protocol and back
    #[arg(long, default_value_t = 0)]
    migrations: usize,
    /// How often an election moves the coordinator during a rebalance
    #[arg(long, default_value_t = 0)]
    moves: usize,
    /// How often the coordinator's node, control plane or data plane is killed during a rebalance
    #[arg(long, default_value_t = 0)]
    kills: usize,
}

impl GroupRounds {
    /// Lines of `server.properties`. Sessions keep their default of 45 s, so that no fault outlasts one.
    pub fn settings() -> impl Iterator<Item = String> {
        let own = QUICK_FOLLOWERS.into_iter().chain(["offsets.topic.num.partitions=1"]).map(str::to_owned);
        applications::quick_rebalances().into_iter().map(|(name, value)| format!("{name}={value}")).chain(own)
    }

    pub fn run(self, cluster: &mut Cluster, seed: u64) -> Result<()> {
        leaders::create(cluster, OFFSETS_TOPIC, "compact")?;
        let members = Members::start(cluster)?;
        let mut run = Run { cluster, members, random: Random::from_seed(seed), counts: SortedMap::new() };
        let mut groups = REBALANCING.to_vec();
        if self.migrations > 0 {
            groups.extend(MIGRATING);
            run.form(&MIGRATING)?;
            run.rounds(self.migrations, VOTERS, |run, _| run.migrate())?;
        }
        run.form(&REBALANCING)?;
        // A fourth node follows the last voter. So the first two moves go to it and away from it.
        run.rounds(self.moves, VOTERS, |run, _| run.move_during_rebalance())?;
        run.rounds(self.kills, 1, Run::kill_during_rebalance)?;
        for (group, counts) in groups.iter().zip(run.members.step("finish", &groups)?) {
            println!("the group {} has read and committed each record once: {counts}", group.id);
        }
        run.counts.iter().for_each(|(what, count)| println!("{count} x {what}"));
        run.prove_checks()?;
        run.cluster.ensure_no_crash()?;
        println!("no member was fenced, no committed offset was lost, and no partition had two owners");
        Ok(())
    }
}

struct Run<'a> {
    cluster: &'a mut Cluster,
    members: Members,
    random: Random,
    /// The rounds of each kind.
    counts: SortedMap<String, usize>,
}

impl Run<'_> {
    fn form(&mut self, groups: &[Group]) -> Result<()> {
        (0..MEMBERS).try_for_each(|_| self.members.step("join", groups).map(drop))
    }

    /// Plays rounds, beginning with `first` as the coordinator. A round returns its kind.
    fn rounds(&mut self, count: usize, first: i32, round: fn(&mut Self, usize) -> Result<String>) -> Result<()> {
        leaders::move_to(self.cluster, OFFSETS_TOPIC, first)?;
        for number in 0..count {
            let began = Instant::now();
            let kind = round(self, number)?;
            println!("{} of {count}: {kind} ({:.1?})", number + 1, began.elapsed());
            *self.counts.entry(kind).or_default() += 1;
            self.cluster.ensure_no_crash()?;
        }
        Ok(())
    }

    /// Replaces each member twice. A new coordinator loads the groups at each stage.
    fn migrate(&mut self) -> Result<String> {
        let upgraded = MIGRATING.map(|group| Group { protocol: CONSUMERS.protocol, ..group });
        self.members.step_to("settle", &MIGRATING, &json!({ "type": "CLASSIC" }))?;
        self.move_on(&MIGRATING, "STABLE")?;
        for replaced in 1..=2 * MEMBERS {
            let groups = if replaced <= MEMBERS { &upgraded } else { &MIGRATING };
            self.members.step_to("join", groups, &json!({ "type": "CONSUMER" }))?;
            let expected = if replaced == 2 * MEMBERS { "CLASSIC" } else { "CONSUMER" };
            self.members.step_to("leave", groups, &json!({ "type": expected }))?;
            self.move_on(groups, "STABLE")?;
        }
        Ok("migration from classic to consumer and back".to_owned())
    }

    /// Moves the coordinator to the next node, where the groups must have this state.
    fn move_on(&mut self, groups: &[Group], state: &str) -> Result<String> {
        let from = leaders::current(self.cluster, OFFSETS_TOPIC)?;
        let to = leaders::successor(self.cluster, from);
        leaders::move_to(self.cluster, OFFSETS_TOPIC, to)?;
        self.members.step_to("heartbeats", groups, &json!({ "state": state, "coordinator": to }))?;
        let [from, to] = [from, to].map(|id| self.cluster.member(id).product);
        Ok(format!("move from {from:?} to {to:?}"))
    }

    fn move_during_rebalance(&mut self) -> Result<String> {
        self.members.step("open", &REBALANCING)?;
        self.members.step("release-others", &REBALANCING)?;
        let kind = self.move_on(&REBALANCING, "RECONCILING")?;
        self.close_rebalance()?;
        Ok(kind)
    }

    fn kill_during_rebalance(&mut self, number: usize) -> Result<String> {
        self.members.step("open", &REBALANCING)?;
        let id = leaders::current(self.cluster, OFFSETS_TOPIC)?;
        let role = if id == self.cluster.active_controller()? { ", the active controller" } else { "" };
        let victim = self.cluster.member(id);
        let processes = match victim.product {
            // The order shifts after each turn, so that each of three nodes gets each kind of kill.
            Product::Pollux => KILLED[(number + number / KILLED.len()) % KILLED.len()],
            Product::Kafka => ProcessesToKill::Everything,
        };
        let kind = format!("kill of {processes:?} of {:?}{role}", victim.product);
        let delay_max = 1 << (KILL_DELAY_BITS - self.random.below(KILL_DELAY_BITS / 2));
        self.members.step("release-others", &REBALANCING)?;
        std::thread::sleep(Duration::from_micros(self.random.below(delay_max)));
        victim.kill_processes(processes)?;
        // Half of the nodes stay down until the rebalance has ended. The supervisor restarts a single process.
        if self.random.below(2) == 0 {
            victim.launch()?;
        }
        self.members.step_to("heartbeats", &REBALANCING, &json!({ "state": "RECONCILING" }))?;
        self.close_rebalance()?;
        leaders::move_to(self.cluster, OFFSETS_TOPIC, leaders::successor(self.cluster, id))?;
        Ok(kind)
    }

    fn close_rebalance(&mut self) -> Result<()> {
        self.members.step("settle", &REBALANCING)?;
        self.members.step("leave", &REBALANCING).map(drop)
    }

    /// Shows that the checks can fail: sends a leave in the name of a member that still has its partitions.
    fn prove_checks(&mut self) -> Result<()> {
        let held = self.members.step("open", &REBALANCING)?;
        let member_id = |at: usize| held[at].as_str().ok_or("the step names a member");
        let consumer = ConsumerGroupHeartbeatRequest {
            group_id: CONSUMERS.id.into(),
            member_id: member_id(0)?.into(),
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        };
        let instance = StreamsGroupHeartbeatRequest {
            group_id: STREAMS.id.into(),
            member_id: member_id(1)?.into(),
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        };
        let id = leaders::current(self.cluster, OFFSETS_TOPIC)?;
        let mut raw = RawConnection::new(self.cluster.member(id).address);
        insist(&mut raw, 1, consumer)?;
        insist(&mut raw, 0, instance)?;
        self.members.step("release-others", &REBALANCING)?;
        for group in REBALANCING {
            for words in ["a member was fenced", "two owners"] {
                let finding = format!("{}: {words}", group.id);
                eventually(|| match self.members.step("findings", &[group])?[0].to_string() {
                    found if found.contains(&finding) => Ok(()),
                    found => Err(format!("after a forged leave, {finding:?} is missing in {found}").into()),
                })?;
            }
        }
        Ok(())
    }
}
