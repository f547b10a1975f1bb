//! Opens the directory with the metadata files, and reads its ids and its topics.

use crate::error::DaemonError;
use base::{FileError, LockError, NodeId, PartitionId, PartitionIndex, TopicId, Uuid};
use quorum::{MetaProperties, MetadataDirectory};
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

pub(crate) const META_FILE: &str = "meta.properties";
/// After a process was killed, its lock on the directory may remain for a moment.
const LOCK_TRIES: u32 = 20;
const LOCK_PAUSE: Duration = Duration::from_millis(100);

/// The cluster id and the directory id, if the directory is formatted.
pub fn formatted_ids(directory: &Path) -> Result<Option<(String, Uuid)>, DaemonError> {
    Ok(read_meta(directory)?.map(|meta| (meta.cluster_id, meta.directory_id)))
}

/// The node id, if the directory is formatted.
pub fn formatted_node(directory: &Path) -> Result<Option<NodeId>, DaemonError> {
    Ok(read_meta(directory)?.map(|meta| meta.node_id))
}

pub(crate) fn read_meta(directory: &Path) -> Result<Option<MetaProperties>, DaemonError> {
    let path = directory.join(META_FILE);
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(None),
        Err(error) => return Err(FileError::new("reading", &path, error).into()),
    };
    match MetaProperties::decode(&bytes) {
        Ok(meta) => Ok(Some(meta)),
        Err(error) => Err(DaemonError::Unreadable { path, reason: error.to_string() }),
    }
}

/// The metadata that the next start would load. Changes no file.
pub(crate) fn read_image(directory: &Path) -> Result<node::MetadataImage, DaemonError> {
    node::stored_image(&MetadataDirectory::reader(directory))
        .map_err(|error| DaemonError::Load { path: directory.to_owned(), error })
}

/// The topics in the metadata log of a stopped node.
#[derive(Debug)]
pub struct LoggedTopics {
    pub cluster_id: String,
    /// The offset of the last record.
    pub metadata_offset: i64,
    pub topics: Vec<(String, TopicId)>,
}

/// Reads the metadata log as the next start would, and changes nothing. `None` if the directory is not formatted.
pub fn logged_topics(directory: &Path) -> Result<Option<LoggedTopics>, DaemonError> {
    let Some((cluster_id, _)) = formatted_ids(directory)? else { return Ok(None) };
    let image = read_image(directory)?;
    let topics = image.topics.names().map(|(name, id)| (name.as_str().to_owned(), id)).collect();
    Ok(Some(LoggedTopics { cluster_id, metadata_offset: image.provenance.offset, topics }))
}

/// A replica that the metadata log of a stopped node assigns to that node.
pub struct AssignedReplica {
    /// As TOPIC-INDEX.
    pub name: String,
    pub partition: PartitionId,
    pub directory: Uuid,
    /// The cluster knows that the replica may lack records.
    pub is_refilling: bool,
    /// The log names no other replica with every acknowledged record.
    pub is_sole_copy: bool,
}

pub fn assigned_replicas(directory: &Path, node: NodeId) -> Result<Vec<AssignedReplica>, DaemonError> {
    let image = read_image(directory)?;
    let mut replicas = Vec::new();
    for (id, topic) in image.topics.names().filter_map(|(_, id)| Some((id, image.topics.get(id)?))) {
        for (index, partition) in topic.partitions.iter() {
            let Some(at) = partition.replicas.iter().position(|replica| *replica == node) else { continue };
            let mut complete = partition.isr.iter().chain(&partition.eligible_leader_replicas);
            replicas.push(AssignedReplica {
                name: format!("{}-{}", topic.name, index.0),
                partition: PartitionId { topic: id, index: PartitionIndex(index.0) },
                directory: partition.directories.get(at).copied().unwrap_or(Uuid::ZERO),
                is_refilling: partition.directory(node) == Some(node::DIRECTORY_REFILLING),
                is_sole_copy: complete.all(|replica| *replica == node),
            });
        }
    }
    Ok(replicas)
}

/// False if the metadata version in the log of a stopped node is too old to tell the directories of a broker apart.
pub fn may_have_several_drives(directory: &Path) -> Result<bool, DaemonError> {
    let image = read_image(directory)?;
    Ok(image.features.metadata_version.is_none_or(|version| version.has_directories()))
}

/// The hosts that the broker of a stopped node has advertised last.
pub fn registered_hosts(directory: &Path) -> Result<Vec<String>, DaemonError> {
    let Some(node) = formatted_node(directory)? else { return Ok(Vec::new()) };
    let image = read_image(directory)?;
    let endpoints = image.cluster.broker(node).into_iter().flat_map(|broker| &broker.endpoints);
    Ok(endpoints.map(|endpoint| endpoint.host.to_string()).collect())
}

/// Whether the metadata log names this node as the only voter.
pub fn is_sole_voter(directory: &Path) -> Result<bool, DaemonError> {
    if read_meta(directory)?.is_none() {
        return Ok(false);
    }
    quorum::is_stored_as_sole_voter(&MetadataDirectory::reader(directory))
        .map_err(|error| DaemonError::Load { path: directory.to_owned(), error: error.into() })
}

/// The space that the control plane has kept in the directory, for a start on a full file system.
pub fn reserved_bytes(directory: &Path) -> u64 {
    std::fs::metadata(directory.join(quorum::RESERVE_FILE)).map_or(0, |found| found.len())
}

/// Locks the directory, and creates it if necessary.
pub(crate) fn open(directory: &Path) -> Result<MetadataDirectory, DaemonError> {
    let mut tries = 0;
    loop {
        match MetadataDirectory::open(directory) {
            Ok(files) => return Ok(files),
            Err(LockError::Held { .. }) if tries < LOCK_TRIES => {
                tries += 1;
                std::thread::sleep(LOCK_PAUSE);
            }
            Err(error) => return Err(error.into()),
        }
    }
}
