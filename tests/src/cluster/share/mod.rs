//! Share groups go through moves, pauses and kills of their brokers. tests/CLUSTERS.md has the checks.

mod kills;
mod membership;
mod moves;
mod session;
mod state;

use super::as_broker::QUICK_FOLLOWERS;
use super::leaders::{self, OFFSETS_TOPIC};
use crate::Result;
use crate::applications::share::BROKER_SETTINGS;
use base::{SHARE_TOPIC, SortedMap};
use harness::cluster::Cluster;
use kills::Kills;
use moves::Moves;
use std::time::Instant;

const SETTINGS: [&str; 8] = [
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "auto.leader.rebalance.enable=false",
    // No fault outlasts the session of a member.
    "group.share.session.timeout.ms=600000",
    "group.share.max.session.timeout.ms=600000",
    // Snapshots and pruning happen between the faults.
    "share.coordinator.snapshot.update.records.per.snapshot=50",
    "share.coordinator.cold.partition.snapshot.interval.ms=10000",
    "share.coordinator.state.topic.prune.interval.ms=2000",
];

#[derive(Clone, Copy, clap::Args)]
#[group(required = true, multiple = true)]
pub struct ShareRounds {
    /// How often a leader or a coordinator moves. Eight moves take each role to the last node and back
    #[arg(long, default_value_t = 0)]
    moves: usize,
    /// How often the leader stands still with an acknowledgement, until it has a successor
    #[arg(long, default_value_t = 0)]
    pauses: usize,
    /// How often a node, a control plane or a data plane is killed during acknowledgements
    #[arg(long, default_value_t = 0)]
    kills: usize,
}

impl ShareRounds {
    /// Lines of `server.properties`.
    pub fn settings() -> impl Iterator<Item = String> {
        let own = QUICK_FOLLOWERS.into_iter().chain(SETTINGS).map(str::to_owned);
        BROKER_SETTINGS.into_iter().map(|(name, value)| format!("{name}={value}")).chain(own)
    }

    pub fn run(self, cluster: &mut Cluster, seed: u64) -> Result<()> {
        leaders::create(cluster, OFFSETS_TOPIC, "compact")?;
        leaders::create(cluster, SHARE_TOPIC, "delete")?;
        if self.moves + self.pauses > 0 {
            let mut moves = Moves::begin(cluster)?;
            rounds(self.moves, |number| moves.move_next(number))?;
            rounds(self.pauses, |number| moves.pause_leader(number))?;
            moves.finish()?;
            println!("the state was exact after each round, and each former leader was fenced");
        }
        if self.kills > 0 {
            let mut kills = Kills::begin(cluster, seed)?;
            let kinds = rounds(self.kills, |number| kills.kill_next(number))?;
            kinds.iter().for_each(|(kind, count)| println!("{count} x {kind}"));
            kills.finish()?;
            println!("no finished record came again, and each record has an accept or a dead letter");
        }
        cluster.ensure_no_crash()
    }
}

/// A round returns its kind. This returns the number of rounds of each kind.
fn rounds(count: usize, mut round: impl FnMut(usize) -> Result<String>) -> Result<SortedMap<String, usize>> {
    let mut kinds = SortedMap::new();
    for number in 0..count {
        let began = Instant::now();
        let kind = round(number)?;
        println!("{} of {count}: {kind} ({:.1?})", number + 1, began.elapsed());
        *kinds.entry(kind).or_default() += 1;
    }
    Ok(kinds)
}
