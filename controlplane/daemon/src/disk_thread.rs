//! The thread that reads and writes the metadata files. It does its work in the order of the requests, and reports each
//! result as an event. It ends when one of the files is lost.

use crate::error::{DaemonError, system};
use base::{FileError, NodeId};
use bytes::Bytes;
use node::{ControlPlaneEvent, DiskWork, RUN_FILE};
use quorum::MetadataDirectory;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// How often an idle thread refills the reserve file, which is used up while the file system is full.
const RESERVE_PERIOD: Duration = Duration::from_secs(10);
/// How often the thread looks for a file that was deleted, replaced or truncated.
const WATCH_PERIOD: Duration = Duration::from_secs(1);

pub(crate) struct DiskThread {
    work: mpsc::Sender<DiskWork>,
    results: UnboundedReceiver<ControlPlaneEvent>,
    thread: JoinHandle<()>,
    lost_file: Arc<OnceLock<PathBuf>>,
}

impl DiskThread {
    pub fn start(files: MetadataDirectory, directory: &Path, node: NodeId) -> Result<DiskThread, DaemonError> {
        let (work, inbox) = mpsc::channel();
        let (outbox, results) = unbounded_channel();
        let directory = directory.to_owned();
        let name = format!("metadata-{node}");
        let lost_file = Arc::new(OnceLock::new());
        let found = Arc::clone(&lost_file);
        let thread = std::thread::Builder::new().name(name).spawn(move || {
            serve(files, &directory, &inbox, &outbox).into_iter().for_each(|file| _ = found.set(file));
        });
        let thread = thread.map_err(system("a thread for the metadata files"))?;
        Ok(DiskThread { work, results, thread, lost_file })
    }

    /// Why the process has to end, if the thread has found a file lost.
    pub fn loss(&self) -> Option<String> {
        self.lost_file
            .get()
            .map(|file| format!("{} was deleted, replaced or truncated while the node ran", file.display()))
    }

    /// Returns false if the thread has panicked.
    #[must_use]
    pub fn submit(&self, work: DiskWork) -> bool {
        self.work.send(work).is_ok()
    }

    pub fn results(&mut self) -> &mut UnboundedReceiver<ControlPlaneEvent> {
        &mut self.results
    }

    /// Waits until all work is done.
    pub fn close(self) {
        drop(self.work);
        if self.thread.join().is_err() {
            tracing::error!("the thread for the metadata files has panicked");
        }
    }
}

/// Returns the file that was lost, if that is why it ends.
fn serve(
    mut files: MetadataDirectory,
    directory: &Path,
    inbox: &mpsc::Receiver<DiskWork>,
    outbox: &UnboundedSender<ControlPlaneEvent>,
) -> Option<PathBuf> {
    let mut next_refill = Instant::now() + RESERVE_PERIOD;
    let mut next_look = Instant::now();
    loop {
        if Instant::now() >= next_look {
            if let Some(lost) = files.find_lost_file() {
                return Some(lost);
            }
            next_look = Instant::now() + WATCH_PERIOD;
        }
        let work = match inbox.recv_timeout(next_look.min(next_refill).saturating_duration_since(Instant::now())) {
            Ok(work) => work,
            Err(RecvTimeoutError::Timeout) => {
                if Instant::now() >= next_refill {
                    files.refill_reserve();
                    next_refill = Instant::now() + RESERVE_PERIOD;
                }
                continue;
            }
            Err(RecvTimeoutError::Disconnected) => return None,
        };
        let event = match work {
            DiskWork::Job(job) => ControlPlaneEvent::Quorum(files.run(job)),
            DiskWork::Read(read) => ControlPlaneEvent::Quorum(files.read(read)),
            DiskWork::StoreRun(content) => {
                let mut stored = store_run(directory, &content);
                // The reserve file gives up some of its room, and the write starts again.
                while stored.as_ref().is_err_and(|error| files.free_space_after(error.kind())) {
                    stored = store_run(directory, &content);
                }
                ControlPlaneEvent::RunStored(stored.map_err(|error| error.to_string()))
            }
        };
        outbox.send(event).ok()?;
    }
}

/// Replaces the run file atomically: after a crash it has either the old or the new content.
pub(crate) fn store_run(directory: &Path, content: &Bytes) -> Result<(), FileError> {
    let path = run_file(directory);
    let next = path.with_extension("tmp");
    let written = File::create(&next).and_then(|mut file| {
        file.write_all(content)?;
        file.sync_all()
    });
    written.map_err(FileError::on("writing", &next))?;
    std::fs::rename(&next, &path).map_err(FileError::on("replacing", &path))?;
    sync_folder(directory)
}

pub(crate) fn sync_folder(directory: &Path) -> Result<(), FileError> {
    let synced = File::open(directory).and_then(|directory| directory.sync_all());
    synced.map_err(FileError::on("syncing the directory", directory))
}

/// A data plane was registered from this directory, so the node has a namespace.
pub fn has_run(directory: &Path) -> bool {
    run_file(directory).exists()
}

/// Makes the broker of a stopped node register as a new one, which has none of its records.
pub fn forget_run(directory: &Path) -> Result<(), FileError> {
    let path = run_file(directory);
    let removed = match std::fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => File::open(directory).and_then(|directory| directory.sync_all()),
    };
    removed.map_err(FileError::on("removing", &path))
}

pub fn run_file(directory: &Path) -> PathBuf {
    directory.join(RUN_FILE)
}

/// The content of the run file, if it exists.
pub(crate) fn read_run(directory: &Path) -> Result<Option<Vec<u8>>, DaemonError> {
    let path = run_file(directory);
    match std::fs::read(&path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(FileError::new("reading", &path, error).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_of_a_failed_write_says_what_to_do() {
        let folder = tempfile::tempdir().unwrap();
        let nowhere = folder.path().join("missing");
        let error = store_run(&nowhere, &Bytes::from_static(b"run")).expect_err("there is no such directory");
        assert!(error.to_string().contains(&nowhere.display().to_string()), "{error}");
        assert!(error.to_string().ends_with("; correct the path"), "{error}");
    }
}
