//! Carries out moves between the drives of brokers, one step for each call.
//!
//! As for reassignments, a marked throttle is set before a move starts, and removed after the broker's last move.

use super::cordons::without_cordons;
use super::log_dirs::{alter_drives, describe_drives};
use super::stored::{DRIVE_RATE, read_drive_rate};
use crate::settings::{SettingChange, SettingsOwner, change_settings};
use balancer::{DriveContents, DriveMove, DriveMover, Initiator, MoveTally, PartitionName};
use base::{Monotonic, SortedMap, SortedSet};
use client::{ClientResult as Result, Cluster, Subject, check};
use std::time::Instant;
use wire::ErrorCode;

pub struct DriveExecution {
    movers: SortedMap<i32, DriveMover>,
    /// The throttle to write, until a broker has got it. A newer command may change it afterwards.
    rate: Option<String>,
    rated: SortedSet<i32>,
    began: Instant,
}

fn has_rate_of_command(cluster: &mut Cluster, node: i32) -> Result<bool> {
    Ok(read_drive_rate(cluster, node)?.is_some_and(|rate| Initiator::of_value(&rate) == Some(Initiator::Command)))
}

fn write_rate(cluster: &mut Cluster, node: i32, value: Option<String>) -> Result<()> {
    change_settings(cluster, SettingsOwner::Node(node), &[SettingChange { name: DRIVE_RATE.to_owned(), value }])
}

/// The running moves of the brokers that have the throttle of a command, or of all brokers.
pub fn ongoing_drive_moves(cluster: &mut Cluster, includes_other_tools: bool) -> Result<Vec<DriveMove>> {
    cluster.retry(|cluster| {
        let mut moves = Vec::new();
        for broker in cluster.metadata(Some(&[]))?.brokers {
            if includes_other_tools || has_rate_of_command(cluster, broker.id)? {
                moves.extend(DriveMove::running(broker.id, &describe_drives(cluster, broker.id, None)?));
            }
        }
        Ok(moves)
    })
}

pub(super) fn remove_spent_drive_rate(cluster: &mut Cluster, node: i32) -> Result<()> {
    if has_rate_of_command(cluster, node)?
        && describe_drives(cluster, node, None)?.iter().all(|drive| drive.future_replicas.is_empty())
    {
        write_rate(cluster, node, None)?;
    }
    Ok(())
}

impl DriveExecution {
    /// `rate` is in bytes per second for each broker. Without it, the throttles stay as they are. The moves of a
    /// broker fail if it is silent for the timeout of the cluster.
    pub fn of_plan(cluster: &Cluster, moves: Vec<DriveMove>, rate: Option<u64>) -> DriveExecution {
        let mut by_node: SortedMap<i32, Vec<DriveMove>> = SortedMap::new();
        moves.into_iter().for_each(|change| by_node.entry(change.node).or_default().push(change));
        let mover = |(node, moves)| (node, DriveMover::new(node, moves, cluster.config().timeout(), Monotonic::ZERO));
        DriveExecution {
            movers: by_node.into_iter().map(mover).collect(),
            rate: rate.map(|rate| Initiator::Command.marked_rate(rate)),
            rated: SortedSet::new(),
            began: Instant::now(),
        }
    }

    /// Follows running moves.
    pub fn of_ongoing(cluster: &Cluster, moves: Vec<DriveMove>, rate: Option<u64>) -> DriveExecution {
        let mut execution = DriveExecution::of_plan(cluster, moves, rate);
        execution.movers.values_mut().for_each(|mover| mover.adopt_all(Monotonic::ZERO));
        execution
    }

    pub fn moves_left(&self) -> usize {
        self.movers.values().map(DriveMover::moves_left).sum()
    }

    pub fn copied_bytes(&self) -> u64 {
        self.movers.values().map(DriveMover::copied_bytes).sum()
    }

    pub fn tally(&self) -> MoveTally {
        let mut tally = MoveTally::default();
        self.movers.values().for_each(|mover| tally.add(mover.tally().clone()));
        tally
    }

    /// The next steps take back the running moves.
    pub fn cancel(&mut self) {
        self.movers.values_mut().for_each(DriveMover::cancel);
    }

    pub fn step(&mut self, cluster: &mut Cluster) -> Result<()> {
        let busy = self.movers.iter().filter(|(_, mover)| mover.moves_left() > 0);
        for node in Vec::from_iter(busy.map(|(node, _)| *node)) {
            match self.step_node(cluster, node) {
                Err(error) if error.is_retriable() => {
                    cluster.forget_routes();
                    let now = Monotonic::ZERO + self.began.elapsed();
                    self.movers.entry(node).and_modify(|mover| mover.on_silence(now));
                }
                outcome => outcome?,
            }
        }
        Ok(())
    }

    fn step_node(&mut self, cluster: &mut Cluster, node: i32) -> Result<()> {
        let mover = self.movers.get_mut(&node).expect("the node has moves");
        let watched = mover.watch();
        let drives = cluster.within(cluster.detail_time(), |cluster| describe_drives(cluster, node, Some(&watched)))?;
        let step = mover.advance(&drives, Monotonic::ZERO + self.began.elapsed());
        let is_rated = self.rated.contains(&node);
        if let Some(rate) = self.rate.as_ref().filter(|_| !is_rated || !step.start.is_empty()) {
            // The rate of an operator wins.
            let gives_way = |stored: String| !is_rated && Initiator::of_value(&stored).is_some();
            if read_drive_rate(cluster, node)?.is_none_or(gives_way) {
                write_rate(cluster, node, Some(rate.clone()))?;
            }
            self.rated.insert(node);
        }
        if !step.start.is_empty() {
            for (name, error_code) in alter_drives(cluster, node, &step.start)? {
                mover.on_started(&name, error_code, Monotonic::ZERO + self.began.elapsed());
            }
        }
        if !step.cancel.is_empty() {
            let is_source = |drive: &DriveContents| step.cancel.iter().any(|(_, source)| *source == drive.name);
            let cordoned = drives.iter().filter(|drive| drive.is_cordoned && is_source(drive));
            let cordoned: Vec<String> = cordoned.map(|drive| drive.name.clone()).collect();
            without_cordons(cluster, node, &cordoned, |cluster| cancel(cluster, node, &step.cancel))?;
        }
        Ok(())
    }
}

/// The next step sees what has become of each move.
fn cancel(cluster: &mut Cluster, node: i32, sources: &[(PartitionName, String)]) -> Result<()> {
    cluster
        .retry(|cluster| {
            // The broker may learn a moment later that a cordon has ended.
            let cordoned = ErrorCode::InvalidReplicaAssignment.code();
            match alter_drives(cluster, node, sources)?.iter().any(|(_, code)| *code == cordoned) {
                true => check(cordoned, Some("the drive keeps its cordon"), Subject::Node(node))
                    .map_err(|it| it.retriable(true)),
                false => Ok(()),
            }
        })
        .map_err(|error| error.retriable(false))
}
