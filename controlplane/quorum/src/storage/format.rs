//! Formats a directory: writes the files of a replica that has not run yet, like Kafka's `kafka-storage.sh format`.

use crate::ids::{EPOCH_MAX, SnapshotId, Voter, VoterSet};
use crate::storage::disk::{Folder, StateFile, Step, replace};
use crate::storage::snapshot_file::SnapshotFile;
use crate::storage::state_files::{ElectionState, MetaProperties, encode_partition_metadata};
use crate::voters::changes::DYNAMIC_KRAFT_VERSION;
use crate::voters::history::Membership;
use base::{NodeId, Now, Uuid};
use bytes::Bytes;

#[derive(Clone, Debug)]
pub struct QuorumFormatOptions {
    pub cluster_id: String,
    pub node_id: NodeId,
    pub directory_id: Uuid,
    /// The first voters. Empty if the configuration names them, or if this node joins a cluster that has voters.
    pub voters: VoterSet,
    /// Encoded metadata records that the first controller appends, such as feature levels and SCRAM credentials.
    pub bootstrap: Vec<Bytes>,
}

/// The steps that format an empty directory. They write `meta.properties` last: without it, a directory is not
/// formatted.
pub fn format_directory(options: &QuorumFormatOptions, now: Now) -> Vec<Step> {
    let mut steps = vec![Step::CreateFolder, Step::SyncFolder(Folder::Root)];
    let kraft_version = if options.voters.is_empty() { 0 } else { DYNAMIC_KRAFT_VERSION };
    let membership = Membership { kraft_version, voters: options.voters.clone() };
    let mut snapshot = SnapshotFile::new(SnapshotId::BOOTSTRAP, now.wall, &membership, now.wall);
    snapshot.append(&options.bootstrap);
    steps.extend(snapshot.finish().0);
    replace(StateFile::PartitionMetadata, encode_partition_metadata(), &mut steps);
    let meta = MetaProperties {
        cluster_id: options.cluster_id.clone(),
        node_id: options.node_id,
        directory_id: options.directory_id,
    };
    replace(StateFile::MetaProperties, meta.encode(), &mut steps);
    steps
}

/// The steps that format an empty directory for the only voter of a quorum whose log begins at `start`. `records` are
/// the state up to there. `None` if the epoch of `start` leaves no room for elections.
pub fn format_with_state(
    meta: &MetaProperties,
    voter: Voter,
    start: SnapshotId,
    records: &[Bytes],
    now: Now,
) -> Option<Vec<Step>> {
    if start.epoch >= EPOCH_MAX {
        return None;
    }
    let mut steps = vec![Step::CreateFolder, Step::SyncFolder(Folder::Root)];
    let membership = Membership { kraft_version: DYNAMIC_KRAFT_VERSION, voters: VoterSet::new([voter]) };
    let mut snapshot = SnapshotFile::new(start, now.wall, &membership, now.wall);
    snapshot.append(records);
    steps.extend(snapshot.finish().0);
    let election = ElectionState { epoch: start.epoch, leader: None, voted: None };
    replace(StateFile::QuorumState, election.encode(&membership), &mut steps);
    replace(StateFile::PartitionMetadata, encode_partition_metadata(), &mut steps);
    replace(StateFile::MetaProperties, meta.encode(), &mut steps);
    Some(steps)
}
