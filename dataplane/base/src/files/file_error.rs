//! The error of a file operation. It names the path, because the system's own error does not.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// What was attempted on which path, and why the system refused it.
#[derive(Debug, thiserror::Error)]
#[error("{attempt} {}: {error}{}", .path.display(), advice(.error.kind()))]
pub struct FileError {
    attempt: &'static str,
    path: PathBuf,
    error: io::Error,
}

impl FileError {
    /// `attempt` is what goes before the path in the message, for example "reading".
    pub fn new(attempt: &'static str, path: &Path, error: io::Error) -> FileError {
        FileError { attempt, path: path.to_owned(), error }
    }

    /// The same, for `map_err`.
    pub fn on(attempt: &'static str, path: &Path) -> impl FnOnce(io::Error) -> FileError {
        move |error| FileError::new(attempt, path, error)
    }

    pub fn kind(&self) -> ErrorKind {
        self.error.kind()
    }
}

/// Whether a file operation failed because there is no room: the file system is full, or its user's quota.
pub fn is_full(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// What an operator can do, as the end of a message. It may be empty.
pub fn advice(kind: ErrorKind) -> &'static str {
    match kind {
        kind if is_full(kind) => "; make room on its file system",
        ErrorKind::FileTooLarge => "; raise `ulimit -f`, or choose a file system that allows larger files",
        ErrorKind::PermissionDenied => "; run as its owner, or give this user the right to read and write there",
        ErrorKind::ReadOnlyFilesystem => "; mount its file system for writing, or choose another directory (--data)",
        ErrorKind::NotADirectory => "; a part of the path is a file: choose another path",
        ErrorKind::AlreadyExists => "; the path is in use: choose another one",
        ErrorKind::NotFound => "; correct the path",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_has_the_attempt_the_path_the_reason_and_what_to_do() {
        let told = |kind: ErrorKind| FileError::on("writing", Path::new("/data/run/ids.json"))(kind.into()).to_string();
        let full = told(ErrorKind::StorageFull);
        assert!(full.starts_with("writing /data/run/ids.json: "), "{full}");
        assert!(full.ends_with("; make room on its file system"), "{full}");
        assert!(told(ErrorKind::PermissionDenied).contains("; run as its owner"));
    }
}
