//! What a start does about the store of tiered storage before it is used.

use base::FileError;
use settings::{NodeConfig, StoreRoot, StoreSettings};
use std::fs::File;
use std::path::Path;
use tier_process::{StoreAccess, TierStore};

/// A file in the data directory. It names the store that the node used last.
const LAST_STORE: &str = "tier-store";

/// Why the credentials or the certificates cannot work. The store itself is not asked, so it may be down.
pub fn store_obstacle(config: &NodeConfig) -> Option<String> {
    TierStore::open(config.tier.as_ref()?, StoreAccess::ReadOnly).err().map(|error| error.to_string())
}

/// Creates a store that is a directory, but only on its first use. If it is missing later, its file system is probably
/// not mounted, and a new directory would take segments that no other broker can read.
pub fn prepare_store(store: &StoreSettings, data: &Path) -> Result<(), FileError> {
    let note = data.join(LAST_STORE);
    let last = std::fs::read_to_string(&note).unwrap_or_default();
    if last == store.to_string() || !data.is_dir() {
        return Ok(());
    }
    if !last.is_empty() {
        tracing::warn!(%store, last, "the store of tiered storage has changed; it must hold the objects of the last one");
    }
    if let StoreRoot::Directory(root) = &store.location.root {
        create_durably(root).map_err(FileError::on("making the directory", root))?;
    }
    base::private_files::write(&note, store.to_string()).map_err(FileError::on("writing", &note))
}

fn create_durably(directory: &Path) -> std::io::Result<()> {
    let directory = std::path::absolute(directory)?;
    let missing = directory.ancestors().take_while(|folder| !folder.exists()).count();
    base::private_files::create_dir_all(&directory)?;
    directory.ancestors().skip(1).take(missing).try_for_each(|parent| File::open(parent)?.sync_all())
}
