//! The directories of a node: the data directory, and the run directory for the sockets between its processes.

use crate::start_error::{StartError, system};
use base::{DirectoryLock, FileError, LockError, Random};
use settings::absolute;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use tempfile::{NamedTempFile, TempDir};

/// Longest path of a Unix socket: the length of `sun_path` without the final zero.
const SOCKET_PATH_MAX: usize = if cfg!(target_os = "linux") { 107 } else { 103 };

/// The control plane's directory in the data directory.
pub fn controlplane_path(data: &Path) -> PathBuf {
    data.join("controlplane")
}

/// An empty file in the directory of a node that was formatted with peers.
pub fn member_path(data: &Path) -> PathBuf {
    controlplane_path(data).join("member")
}

/// In the directory of `start --nodes`. It has the number of nodes, and is written when all of them are formatted.
pub fn local_cluster_path(data: &Path) -> PathBuf {
    data.join("local-cluster")
}

/// The data directory of one node of `start --nodes`.
pub fn local_node_path(data: &Path, id: u16) -> PathBuf {
    data.join(format!("node-{id}"))
}

pub fn namespace_path(data: &Path) -> PathBuf {
    data.join("namespace")
}

/// The usual run directory.
pub fn run_path(data: &Path) -> PathBuf {
    data.join("run")
}

/// The socket between data plane and control plane.
pub fn link_path(run_dir: &Path) -> PathBuf {
    run_dir.join("link.sock")
}

/// The data plane's counters. Other processes map this file to read them.
pub fn counters_path(run_dir: &Path) -> PathBuf {
    run_dir.join("counters")
}

/// The socket on which the control plane answers HTTP requests for metrics. The supervisor forwards them.
pub fn metrics_path(run_dir: &Path) -> PathBuf {
    run_dir.join("metrics.sock")
}

/// The socket on which a data plane with ports answers `pollux connections` and `pollux capture`.
pub fn inspection_path(run_dir: &Path) -> PathBuf {
    run_dir.join("ports.sock")
}

/// The absolute path without links, as far as it exists.
pub fn real_path(path: &Path) -> PathBuf {
    let path = absolute(path);
    let resolved = |start: &Path| Some(absolute(&start.canonicalize().ok()?.join(path.strip_prefix(start).ok()?)));
    path.ancestors().find_map(resolved).unwrap_or_else(|| path.clone())
}

/// A directory that may be temporary. A temporary one is removed on drop.
#[derive(Debug)]
pub enum RunDirectory {
    Lasting(PathBuf),
    Temporary(TempDir),
}

impl RunDirectory {
    /// Creates an empty temporary directory.
    pub fn temporary() -> Result<RunDirectory, StartError> {
        RunDirectory::temporary_in(&std::env::temp_dir())
    }

    fn temporary_in(parent: &Path) -> Result<RunDirectory, StartError> {
        create(parent)?;
        let made = TempDir::with_prefix_in(format!("pollux-{}-", std::process::id()), parent);
        Ok(RunDirectory::Temporary(made.map_err(FileError::on("making a directory in", parent))?))
    }

    /// Uses `run` in the data directory, or a temporary directory if that path is too long for a socket.
    pub fn of(data: &Path) -> Result<RunDirectory, StartError> {
        let path = run_path(data);
        if !fits_sockets(&path) {
            let usual = RunDirectory::temporary()?;
            // Build systems give their tests a long TMPDIR.
            return if fits_sockets(usual.path()) { Ok(usual) } else { RunDirectory::temporary_in(Path::new("/tmp")) };
        }
        create(&path)?;
        Ok(RunDirectory::existing(path))
    }

    /// A directory that exists already. It stays when this value is dropped.
    pub fn existing(path: PathBuf) -> RunDirectory {
        RunDirectory::Lasting(path)
    }

    pub fn path(&self) -> &Path {
        match self {
            RunDirectory::Lasting(path) => path,
            RunDirectory::Temporary(directory) => directory.path(),
        }
    }
}

fn fits_sockets(run_dir: &Path) -> bool {
    metrics_path(run_dir).as_os_str().len() <= SOCKET_PATH_MAX
}

/// Creates the data directory if necessary, and locks it against another `start`. Returns `None` if the file system is
/// full: the node can still serve what is stored. Both processes lock their own files too.
pub fn lock_data(data: &Path) -> Result<Option<DirectoryLock>, StartError> {
    create(data)?;
    match DirectoryLock::take(data) {
        Ok(lock) => Ok(Some(lock)),
        Err(LockError::Held { directory, holder }) => Err(StartError::Running { directory, holder }),
        Err(LockError::File(error)) if base::is_full(error.kind()) => Ok(None),
        Err(LockError::File(error)) => Err(error.into()),
    }
}

pub fn create(path: &Path) -> Result<(), StartError> {
    Ok(base::private_files::create_dir_all(path).map_err(FileError::on("making the directory", path))?)
}

/// As `create`. The new folders outlast a power cut.
pub fn create_durably(directory: &Path) -> Result<(), FileError> {
    let create = || {
        let directory = std::path::absolute(directory)?;
        let missing = directory.ancestors().take_while(|folder| !folder.exists()).count();
        base::private_files::create_dir_all(&directory)?;
        directory.ancestors().skip(1).take(missing).try_for_each(|parent| File::open(parent)?.sync_all())
    };
    create().map_err(FileError::on("making the directory", directory))
}

/// Creates or replaces a small file. A crash leaves the old content or the new one.
pub fn write_durably(path: &Path, content: &str) -> Result<(), FileError> {
    write_and_name(path, content, |file| Ok(file.persist(path).map(drop)?))
}

/// As `write_durably`, but a file that exists stays as it is.
pub fn write_first_durably(path: &Path, content: &str) -> Result<(), FileError> {
    write_and_name(path, content, |file| match file.persist_noclobber(path) {
        Err(refusal) if refusal.error.kind() != io::ErrorKind::AlreadyExists => Err(refusal.error),
        _ => Ok(()),
    })
}

fn write_and_name(
    path: &Path,
    content: &str,
    name: impl FnOnce(NamedTempFile) -> io::Result<()>,
) -> Result<(), FileError> {
    let folder = path.parent().expect("the file lies in a directory of the node");
    let write = || {
        let mut file = NamedTempFile::new_in(folder)?;
        file.write_all(content.as_bytes())?;
        file.as_file().sync_all()?;
        name(file)?;
        File::open(folder)?.sync_all()
    };
    write().map_err(FileError::on("writing", path))
}

/// A generator with a seed from the system.
pub fn random() -> Result<Random, StartError> {
    let word = || getrandom::u64().map_err(|error| system("random numbers")(error.into()));
    Ok(Random::from_words([word()?, word()?, word()?, word()?]))
}
