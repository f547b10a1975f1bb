//! Writes the configuration file. After a failure, the path holds what it held before.

use base::FileError;
use std::fs::{self, Metadata, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;
use terminal::{CommandError, CommandResult};

/// The service reads the file that root has written. It holds no secret.
const NEW_FILE_MODE: u32 = 0o644;

pub(super) fn write_file(path: &Path, text: &str, may_replace: bool) -> CommandResult {
    let written = match fs::metadata(path) {
        Ok(old) if !old.is_file() => {
            return Err(CommandError::Usage(format!(
                "{} is not a regular file; name another --output",
                path.display()
            )));
        }
        // A link stays, and its target gets the text.
        Ok(old) if may_replace => path.canonicalize().and_then(|target| write_whole(&target, text, Some(&old))),
        _ => write_whole(path, text, None),
    };
    match written {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            let advice = if may_replace { "remove it first" } else { "name another --output, or add --overwrite" };
            Err(CommandError::Failed(format!("{} exists, and was not changed; {advice}", path.display())))
        }
        other => Ok(other.map_err(FileError::on("writing", path))?),
    }
}

/// Replaces a file only if `old` describes it. The new file then gets its owner and its mode.
fn write_whole(path: &Path, text: &str, old: Option<&Metadata>) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let mut draft = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    draft.write_all(text.as_bytes())?;
    if let Some(old) = old {
        fchown(draft.as_file(), Some(old.uid()), Some(old.gid()))?;
    }
    draft.as_file().set_permissions(old.map_or(Permissions::from_mode(NEW_FILE_MODE), Metadata::permissions))?;
    draft.as_file().sync_all()?;
    let persisted = if old.is_some() { draft.persist(&path) } else { draft.persist_noclobber(&path) };
    persisted.map(drop).map_err(|failure| failure.error)
}
