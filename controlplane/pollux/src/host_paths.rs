//! Tells a configuration what is at the paths that it names, and which addresses a name has.

use crate::device;
use crate::directories::{
    controlplane_path, local_cluster_path, local_node_path, member_path, namespace_path, real_path,
};
use crate::drives::list::DriveList;
use crate::start_error::StartError;
use names::{FIRST_ANSWER_WAIT, Resolver};
use settings::{DRIVE_MARK, HostPaths, PathContents, StoredDrives, StoredNode};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

/// What Apache Kafka writes at the top of a log directory.
const KAFKAS_FILES: [&str; 3] = ["meta.properties", "__cluster_metadata-0", "recovery-point-offset-checkpoint"];

/// What is at a path that a configuration names.
pub fn contents(path: &Path) -> PathContents {
    let has = |name: &str| path.join(name).exists();
    if !path.exists() {
        PathContents::Missing
    } else if has(DRIVE_MARK) {
        PathContents::Drive
    } else if has("controlplane/meta.properties") && matches!(member_path(path).try_exists(), Ok(false)) {
        if daemon::was_joined(&controlplane_path(path)) {
            PathContents::JoinedNodeData
        } else {
            PathContents::LoneNodeData
        }
    } else if controlplane_path(path).is_dir() || namespace_path(path).exists() || device::is_remembered(path) {
        PathContents::PolluxData
    } else if KAFKAS_FILES.into_iter().any(has) || has_partition_folder(path) {
        PathContents::KafkaLogs
    } else {
        PathContents::Other
    }
}

/// Lets a configuration look at the files of this host.
pub fn host_paths() -> HostPaths<'static> {
    HostPaths { contents, stored_node, stored_drives, real_path, addresses, ..HostPaths::default() }
}

fn addresses(host: &str) -> io::Result<Vec<IpAddr>> {
    Ok(Resolver::system().addresses(host, 0, FIRST_ANSWER_WAIT)?.iter().map(SocketAddr::ip).collect())
}

fn stored_drives(data: &Path) -> StoredDrives {
    match DriveList::read(data) {
        Ok(Some(list)) => list.for_settings(),
        Ok(None) if stored_node(data).is_some() || namespace_path(data).exists() || device::is_remembered(data) => {
            StoredDrives::One
        }
        Ok(None) => StoredDrives::None,
        // The start reports why the list cannot be read.
        Err(StartError::Invalid(_)) => StoredDrives::Listed(Vec::new()),
        Err(_) => StoredDrives::One,
    }
}

/// The data directory itself. For the directory of `start --nodes`, that of the first node.
pub fn node_directory(data: &Path) -> PathBuf {
    if local_cluster_path(data).exists() { local_node_path(data, 1) } else { data.to_owned() }
}

fn stored_node(data: &Path) -> Option<StoredNode> {
    let metadata = controlplane_path(&node_directory(data));
    // A directory that this user cannot read is not that of this node.
    if !metadata.is_dir() {
        return None;
    }
    let id = match daemon::formatted_node(&metadata) {
        Ok(None) if !daemon::has_run(&metadata) => return None,
        // The start reports a lost or damaged file later.
        found => found.ok().flatten().map(|id| id.0),
    };
    Some(StoredNode { id })
}

/// Kafka keeps a partition in a folder such as `orders-0`, with segments such as `00000000000000000000.log`.
fn has_partition_folder(directory: &Path) -> bool {
    let names = |folder: &Path| {
        let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned())
    };
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    let is_segment = |name: String| name.strip_suffix(".log").is_some_and(|base| base.len() == 20 && is_number(base));
    let mut partitions = names(directory).filter(|name| name.rsplit_once('-').is_some_and(|(_, end)| is_number(end)));
    partitions.any(|name| names(&directory.join(name)).any(is_segment))
}
