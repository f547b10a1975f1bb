//! Reads the metadata records of a stopped node without a quorum, for tools. It changes no file.

use crate::config::Config;
use crate::ids::{OffsetAndEpoch, ReplicaKey, SnapshotId};
use crate::records::{self, CommittedBatch};
use crate::storage::batch_reader::{BatchReader, PIECE};
use crate::storage::disk::{DirectoryReader, FileName, StateFile};
use crate::storage::load::{QuorumLoadError, load_directory, read_meta};
use crate::storage::state_files::{MetaProperties, decode_static_voters};
use crate::voters::changes::DYNAMIC_KRAFT_VERSION;
use base::{ColdSort, LeaderEpoch, NodeId, Offset};
use bytes::Bytes;

/// A part of the state that a directory holds.
#[derive(Debug)]
pub enum StoredRecords {
    /// All records of the latest snapshot.
    Snapshot(SnapshotId, Vec<Bytes>),
    Batch(CommittedBatch),
}

/// Gives `take` the latest snapshot, and then each batch after it. The only voter of a quorum commits all of them at its
/// next start. The checks are those of that start.
pub fn read_stored_records<E: From<QuorumLoadError>>(
    source: &dyn DirectoryReader,
    mut take: impl FnMut(StoredRecords) -> Result<(), E>,
) -> Result<(), E> {
    let log = load_directory(&stored_config(source)?, source)?.log;
    let mut next = Offset::ZERO;
    if let Some(id) = log.latest_state() {
        let size = log.snapshot(id).expect("the log lists its latest snapshot").size;
        let (mut reader, mut records) = (BatchReader::of_snapshot(id), Vec::new());
        while reader.next_piece().1 < size {
            records.extend(read_piece(source, &mut reader)?.into_iter().flat_map(|batch| batch.records));
        }
        take(StoredRecords::Snapshot(id, records))?;
        next = id.offset;
    }
    let files = source.list().map_err(QuorumLoadError::File)?;
    let is_segment = |(file, size)| if let FileName::Log(base) = file { Some((base, size)) } else { None };
    let mut segments: Vec<(Offset, u64)> = files.into_iter().filter_map(is_segment).collect();
    segments.cold_sort();
    let first = segments.partition_point(|(base, _)| *base <= next).saturating_sub(1);
    for (base, size) in &segments[first..] {
        let mut reader = BatchReader::of_log(FileName::Log(*base), 0, PIECE, Offset::ZERO, 0);
        // An incomplete batch may follow the end of the log.
        while next < log.end().offset && reader.next_piece().1 < *size {
            for batch in read_piece(source, &mut reader)? {
                if (next..log.end().offset).contains(&batch.last_offset) {
                    next = batch.last_offset.plus(1);
                    take(StoredRecords::Batch(batch))?;
                }
            }
        }
    }
    Ok(())
}

/// Whether the log itself names this directory as the only voter. With static voters, it names none.
pub fn is_stored_as_sole_voter(source: &dyn DirectoryReader) -> Result<bool, QuorumLoadError> {
    let config = stored_config(source)?;
    let history = load_directory(&config, source)?.voters;
    let latest = history.latest();
    let is_sole = latest.voters.contains(&config.local) && latest.voters.iter().all(|it| it.key.id == config.local.id);
    Ok(latest.kraft_version >= DYNAMIC_KRAFT_VERSION && is_sole)
}

/// What the directory of a stopped node knows about its quorum.
#[derive(Clone, Debug)]
pub struct StoredQuorum {
    pub meta: MetaProperties,
    pub log_end: OffsetAndEpoch,
    /// The highest epoch that the node has heard of.
    pub epoch: LeaderEpoch,
    /// Empty if neither the log nor `quorum-state` names them.
    pub voters: Vec<NodeId>,
}

pub fn read_stored_quorum(source: &dyn DirectoryReader) -> Result<StoredQuorum, QuorumLoadError> {
    let meta = read_meta(source)?.ok_or(QuorumLoadError::NotFormatted)?;
    let loaded = load_directory(&stored_config(source)?, source)?;
    let mut voters: Vec<NodeId> = loaded.voters.latest().voters.iter().map(|voter| voter.key.id).collect();
    let state = source.list()?.into_iter().find(|(file, _)| *file == FileName::State(StateFile::QuorumState));
    if let Some((file, size)) = state.filter(|_| voters.is_empty()) {
        let named = decode_static_voters(&source.read(file, 0, size as usize)?);
        voters = named.map_err(|error| QuorumLoadError::Format { file, error })?.unwrap_or_default();
    }
    let log_end = loaded.log.end();
    Ok(StoredQuorum { meta, log_end, epoch: loaded.election.epoch.max(log_end.epoch), voters })
}

fn stored_config(source: &dyn DirectoryReader) -> Result<Config, QuorumLoadError> {
    let meta = read_meta(source)?.ok_or(QuorumLoadError::NotFormatted)?;
    let local = ReplicaKey { id: meta.node_id, directory: Some(meta.directory_id) };
    Ok(Config::voter(&meta.cluster_id, local, Vec::new()))
}

fn read_piece(source: &dyn DirectoryReader, reader: &mut BatchReader) -> Result<Vec<CommittedBatch>, QuorumLoadError> {
    let (file, position, length) = reader.next_piece();
    let piece = Bytes::from(source.read(file, position, length as usize)?);
    let batches = reader.absorb(&piece).and_then(|batches| batches.iter().map(records::decode).collect());
    batches.map_err(|reason| QuorumLoadError::Damaged { file, position, reason })
}
