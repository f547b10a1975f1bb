//! Temporary folders.

use crate::Result;
use std::path::Path;
use tempfile::TempDir;

/// Makes a temporary folder. It is deleted with the value, unless POLLUX_KEEP is set.
pub fn scratch_folder(name: &str) -> Result<TempDir> {
    scratch_folder_in(&std::env::temp_dir(), name)
}

pub fn scratch_folder_in(parent: &Path, name: &str) -> Result<TempDir> {
    std::fs::create_dir_all(parent)?;
    let mut folder = TempDir::with_prefix_in(format!("pollux-proof-{name}-"), parent)?;
    folder.disable_cleanup(std::env::var_os("POLLUX_KEEP").is_some());
    Ok(folder)
}
