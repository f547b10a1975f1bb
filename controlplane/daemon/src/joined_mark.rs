//! The file that says that other nodes have joined a node which has started without peers. A start reads its settings
//! before the metadata log, and learns from this file that the peers in them count. The log alone says who votes, so a
//! missing file is no danger to the quorum. The last voter of a cluster gets the file too, when it starts without peers.

use base::FileError;
use std::fs::File;
use std::path::{Path, PathBuf};

const JOINED_FILE: &str = "joined";

pub fn was_joined(directory: &Path) -> bool {
    directory.join(JOINED_FILE).exists()
}

pub fn write_joined_mark(directory: &Path) -> Result<(), FileError> {
    let path = directory.join(JOINED_FILE);
    File::create(&path).and_then(|_| File::open(directory)?.sync_all()).map_err(FileError::on("writing", &path))
}

/// Writes the file on another thread.
pub(crate) fn mark_as_joined(directory: PathBuf) {
    tokio::task::spawn_blocking(move || match write_joined_mark(&directory) {
        Ok(()) => tracing::info!("another node has joined this one"),
        Err(error) => tracing::warn!(%error, "cannot note that another node has joined; the next start tries again"),
    });
}
