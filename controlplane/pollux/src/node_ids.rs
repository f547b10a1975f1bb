//! The ids of cluster and metadata directory, on which both processes of a node have to agree.

use crate::directories::{controlplane_path, random};
use crate::start_error::StartError;
use base::{FileError, Uuid};
use settings::NodeConfig;
use std::path::Path;
use std::str::FromStr;

/// In the run directory. It has the ids of a node that is not formatted yet.
const IDS_FILE: &str = "ids.json";

#[derive(Clone)]
pub struct NodeIds {
    pub cluster_id: String,
    pub directory_id: Uuid,
}

impl NodeIds {
    /// Reads the ids from `meta.properties`, or from `IDS_FILE` if the node is not formatted yet. `None` for a new node.
    pub fn stored(data: &Path, run_dir: &Path) -> Result<Option<NodeIds>, StartError> {
        let metadata = controlplane_path(data);
        if let Some((cluster_id, directory_id)) = daemon::formatted_ids(&metadata)? {
            return Ok(Some(NodeIds { cluster_id, directory_id }));
        }
        let path = run_dir.join(IDS_FILE);
        if path.exists() {
            return read(&path).map(Some);
        }
        // With new ids, this node could not use its namespace any more.
        if daemon::has_run(&metadata) {
            return Err(StartError::Invalid(format!(
                "{} has no meta.properties, but this node has run before: put the file or a copy back; `pollux dump {} \
                 superblock` shows the ids that belong in it",
                metadata.display(),
                data.display()
            )));
        }
        Ok(None)
    }

    /// As `stored`. For a new node, the process that starts first chooses the ids and writes them to `IDS_FILE`.
    pub fn load(data: &Path, run_dir: &Path, cluster_id: Option<&str>) -> Result<NodeIds, StartError> {
        if let Some(ids) = NodeIds::stored(data, run_dir)? {
            return Ok(ids);
        }
        let path = run_dir.join(IDS_FILE);
        let cluster_id = match cluster_id {
            Some(given) => given.to_owned(),
            None => random_cluster_id()?,
        };
        write_first(&path, &cluster_id, Uuid::random(&mut random()?))?;
        read(&path)
    }
}

pub fn random_cluster_id() -> Result<String, StartError> {
    Ok(Uuid::random(&mut random()?).to_string())
}

/// Refuses a data directory of another cluster than the configured one.
pub fn ensure_same_cluster(config: &NodeConfig) -> Result<(), StartError> {
    let Some(wanted) = &config.node.cluster_id else { return Ok(()) };
    let stored = daemon::formatted_ids(&controlplane_path(&config.data.directory))?;
    let Some((found, _)) = stored.filter(|(found, _)| !wanted.allows(found)) else { return Ok(()) };
    let source = wanted.source();
    Err(StartError::Invalid(format!(
        "{source} is {wanted}, but {} belongs to the cluster {found}: set {source} to that id, or name another directory",
        config.data.directory.display()
    )))
}

/// Gives a new node the configured cluster id, before one of its processes chooses a random one.
pub fn reserve_cluster_id(cluster_id: &str, data: &Path, run_dir: &Path) -> Result<(), StartError> {
    NodeIds::load(data, run_dir, Some(cluster_id)).map(drop)
}

/// Writes the ids unless the other process has already done so.
fn write_first(path: &Path, cluster_id: &str, directory_id: Uuid) -> Result<(), StartError> {
    let ids = serde_json::json!({ "cluster_id": cluster_id, "directory_id": directory_id.to_string() });
    let own = path.with_extension(format!("json.{}", std::process::id()));
    // A hard link fails if the file exists. Otherwise the file appears with its whole content.
    let linked = std::fs::write(&own, ids.to_string()).and_then(|()| std::fs::hard_link(&own, path));
    // If the write failed, there may be no file to remove.
    let _removed = std::fs::remove_file(&own);
    match linked {
        Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => {
            Err(FileError::new("writing", path, error).into())
        }
        _ => Ok(()),
    }
}

fn read(path: &Path) -> Result<NodeIds, StartError> {
    let text = std::fs::read_to_string(path).map_err(FileError::on("reading", path))?;
    let invalid = || {
        StartError::Invalid(format!(
            "{} has no valid ids: remove it, and the next start chooses new ones",
            path.display()
        ))
    };
    let value: serde_json::Value = serde_json::from_str(&text).map_err(|_| invalid())?;
    let field = |name: &str| value[name].as_str().map(str::to_owned).ok_or_else(invalid);
    let directory_id = Uuid::from_str(&field("directory_id")?).map_err(|_| invalid())?;
    Ok(NodeIds { cluster_id: field("cluster_id")?, directory_id })
}
