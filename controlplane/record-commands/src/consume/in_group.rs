//! Reads as a member of a group. Invariant: no committed offset passes a record that the output has yet to take.

use super::pump::Pump;
use super::selection::{Offsets, Selection};
use client::Cluster;
use client::records::{GroupMember, Reader};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use terminal::{CommandError, CommandResult, note};

const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
const REFUSED_COMMIT: &str = "the group went on without this member, so it will read the last records again";

pub(super) struct GroupReading {
    cluster: Cluster,
    member: GroupMember,
    /// What the coordinator has for the partitions of this generation.
    committed: Offsets,
}

impl GroupReading {
    pub fn new(cluster: Cluster, member: GroupMember) -> GroupReading {
        GroupReading { cluster, member, committed: Offsets::new() }
    }

    /// Commits and leaves the group, however the reading ends.
    pub fn run(mut self, selection: &Selection, pump: &mut Pump<'_>, stop: &AtomicBool) -> CommandResult {
        let result = self.read_generations(selection, pump, stop);
        self.member.leave(&mut self.cluster);
        result
    }

    fn read_generations(&mut self, selection: &Selection, pump: &mut Pump<'_>, stop: &AtomicBool) -> CommandResult {
        let mut explains_from = selection.has_chosen_start();
        loop {
            let partitions = self.member.join(&mut self.cluster, stop)?;
            if stop.load(Ordering::Relaxed) {
                return Ok(());
            }
            selection.ensure_topics_exist(&mut self.cluster)?;
            self.committed = self.member.committed(&mut self.cluster, &partitions)?;
            if std::mem::take(&mut explains_from) && !self.committed.is_empty() {
                note("The group goes on at its committed offsets, and not at --from. `pollux group seek` moves them.");
            }
            if partitions.is_empty() {
                note("Other members of the group have all partitions for now.");
            }
            let mut reader = selection.reader(&partitions, &self.committed);
            let read = self.read_until_rebalance(pump, &mut reader);
            let is_last = read.is_err() || pump.is_done(&reader);
            match (read, self.commit(pump.finish(reader))) {
                (Err(CommandError::Client(error)), _) | (_, Err(error)) => return Err(error.into()),
                (read, Ok(true)) if is_last => return read,
                (_, Ok(false)) if is_last => return Err(CommandError::Failed(REFUSED_COMMIT.to_owned())),
                (_, Ok(false)) => note(&format!("warning: {REFUSED_COMMIT}")),
                (_, Ok(true)) => {}
            }
        }
    }

    fn read_until_rebalance(&mut self, pump: &mut Pump<'_>, reader: &mut Reader) -> CommandResult {
        let mut last_commit = Instant::now();
        while !pump.is_done(reader) && self.member.keep_alive(&mut self.cluster)? {
            pump.step(&mut self.cluster, reader)?;
            if last_commit.elapsed() >= COMMIT_INTERVAL {
                if !self.commit(pump.written_offsets(reader))? {
                    break;
                }
                last_commit = Instant::now();
            }
        }
        Ok(())
    }

    fn commit(&mut self, mut offsets: Offsets) -> client::ClientResult<bool> {
        offsets.retain(|partition, offset| self.committed.get(partition) != Some(offset));
        let is_accepted = offsets.is_empty() || self.member.commit(&mut self.cluster, &offsets)?;
        if is_accepted {
            self.committed.extend(offsets);
        }
        Ok(is_accepted)
    }
}
