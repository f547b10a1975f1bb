//! A thread for each drive in a file. It fails the drive when the file is deleted, truncated or replaced.

use crate::options::{DataplaneError, system};
use crate::shared::Shared;
use net::kernel_socket::{Poller, Waker};
use nvme_device::FileWatch;
use nvme_format::superblock::{Generation, is_overwritten};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);

struct FileWatcher {
    drive: String,
    watch: FileWatch,
    generation: Generation,
    /// See `OpenDevice::is_file_lost`.
    is_lost: Arc<AtomicBool>,
    /// That of the first core of the drive.
    waker: Waker,
}

/// `pollers` are those of all cores. Each drive has its own thread, because a file system may hang.
pub(crate) fn start_file_watchers(shared: &Shared, pollers: &[Poller]) -> Result<(), DataplaneError> {
    for (drive, open) in shared.layout.drives().zip(&shared.devices) {
        let Some(watch) = open.device.watch() else { continue };
        let watcher = FileWatcher {
            drive: shared.facts.drives[usize::from(drive.0)].clone(),
            watch,
            generation: open.generation,
            is_lost: Arc::clone(&open.is_file_lost),
            waker: pollers[usize::from(shared.layout.cores_of(drive)[0].0)].waker(),
        };
        let plan = shared.plan.clone();
        let thread = std::thread::Builder::new().name(format!("watch-{}", drive.0)).spawn(move || {
            if let Err(error) = plan.place(None) {
                tracing::warn!(%error, "cannot move the thread that watches a drive off the CPU of a data core");
            }
            watcher.run();
        });
        thread.map_err(system("start the thread that watches a drive"))?;
    }
    Ok(())
}

impl FileWatcher {
    fn run(mut self) {
        let mut is_reported = false;
        while !self.watch.is_closed() {
            std::thread::sleep(LOOK_INTERVAL);
            if !is_reported && let Some(loss) = self.watch.look(|start| is_overwritten(start, self.generation)) {
                tracing::error!(
                    drive = self.drive,
                    "the file of this drive {loss} while the node ran; the drive fails"
                );
                self.is_lost.store(true, Ordering::Release);
                is_reported = true;
            }
            if self.is_lost.load(Ordering::Acquire) {
                self.waker.wake();
            } else if is_reported {
                return;
            }
        }
    }
}
