//! Finds the topics that the user may not describe. Metadata leaves them out, but a broker lists all replicas on its drives.

use super::storage::{Storage, describe_storage};
use base::SortedSet;
use client::{ClientError, ClientResult as Result, Cluster, ErrorKind, Metadata};

/// Those that have a replica on a running broker.
pub fn hidden_topics(cluster: &mut Cluster, metadata: &Metadata) -> Result<Vec<String>> {
    let storage = describe_storage(cluster, &metadata.brokers, None);
    hidden_on(cluster, metadata, &storage, |_| true)
}

pub fn count_hidden_topics(cluster: &mut Cluster) -> Result<usize> {
    let metadata = cluster.metadata(None)?;
    Ok(hidden_topics(cluster, &metadata)?.len())
}

pub(super) fn hidden_on(
    cluster: &mut Cluster,
    metadata: &Metadata,
    storage: &Storage,
    is_wanted: impl Fn(i32) -> bool,
) -> Result<Vec<String>> {
    let drives = storage.iter().filter(|(id, _)| is_wanted(**id)).flat_map(|(_, answer)| answer).flatten();
    let stored = drives.flat_map(|drive| &drive.topics).map(|topic| topic.name.as_str());
    let unlisted: SortedSet<&str> = stored.filter(|name| !metadata.topics.contains_key(*name)).collect();
    if unlisted.is_empty() {
        return Ok(Vec::new());
    }
    let answers = cluster.metadata(Some(&Vec::from_iter(unlisted)))?.topics;
    let denied =
        answers.into_iter().filter(|(_, answer)| answer.as_ref().is_err_and(|it| it.kind() == ErrorKind::Denied));
    Ok(denied.map(|(name, _)| name).collect())
}

/// For work that would overlook the replicas of such topics.
pub fn ensure_none_hidden(hidden: usize) -> Result<()> {
    if hidden == 0 {
        return Ok(());
    }
    let text = format!("you may not describe {hidden} of the topics that have replicas on these nodes");
    Err(ClientError::new(ErrorKind::Denied, text).with_advice("log in as a user who may describe all topics"))
}
