//! What a start does about the store of tiered storage before it is used.

use crate::directories::create_durably;
use base::FileError;
use settings::{NodeConfig, StoreRoot, StoreSettings};
use std::path::Path;
use tier_process::{StoreAccess, TierStore};

/// A file in the data directory. It names the store that the node used last.
const LAST_STORE: &str = "tier-store";

/// Why the credentials or the certificates cannot work. The store itself is not asked, so it may be down.
pub fn store_obstacle(config: &NodeConfig) -> Option<String> {
    TierStore::open(config.tier.as_ref()?, StoreAccess::ReadOnly).err().map(|error| error.to_string())
}

/// Whether the node in this data directory has ever run with tiered storage.
pub fn has_used_store(data: &Path) -> bool {
    data.join(LAST_STORE).exists()
}

/// A lone node creates a store that is a directory, on its first use. In all other cases, a missing directory means that
/// its file system is not mounted. A new one would take segments that no other broker can read.
pub fn prepare_store(store: &StoreSettings, data: &Path, has_peers: bool) -> Result<(), FileError> {
    let note = data.join(LAST_STORE);
    let last = std::fs::read_to_string(&note).unwrap_or_default();
    if last == store.to_string() || !data.is_dir() {
        return Ok(());
    }
    if !last.is_empty() {
        tracing::warn!(%store, last, "the store of tiered storage has changed; it must hold the objects of the last one");
    }
    if !has_peers {
        create_store_directory(store)?;
    }
    base::private_files::write(&note, store.to_string()).map_err(FileError::on("writing", &note))
}

/// Does nothing for a bucket.
pub fn create_store_directory(store: &StoreSettings) -> Result<(), FileError> {
    let StoreRoot::Directory(root) = &store.location.root else { return Ok(()) };
    create_durably(root)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_of_a_cluster_creates_no_directory() {
        for has_peers in [false, true] {
            let data = tempfile::tempdir().unwrap();
            let root = data.path().join("mount/store");
            let settings = ["remote.log.storage.system.enable=true".into(), format!("tier.store={}", root.display())];
            prepare_store(&NodeConfig::laptop(&settings).unwrap().tier.unwrap(), data.path(), has_peers).unwrap();
            assert_eq!(root.exists(), !has_peers);
        }
    }
}
