//! Stops the data plane when the node's metadata directory is gone. Without that directory, no later start could serve
//! the records that the data plane goes on to acknowledge.

use crate::start_error::{StartError, system};
use signal_hook::consts::SIGTERM;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const FIRST_LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Starts the thread that watches `directory`. Call this before the data plane moves all threads off its CPUs.
pub fn stop_without(directory: PathBuf) -> Result<(), StartError> {
    let watch = move || {
        // A first start creates the run file later. An error that may pass proves no loss.
        let mut was_there = false;
        loop {
            match std::fs::metadata(daemon::run_file(&directory)).map_err(|error| error.kind()) {
                Ok(_) => was_there = true,
                Err(ErrorKind::NotFound | ErrorKind::NotADirectory) if was_there => break,
                Err(_) => {}
            }
            std::thread::sleep(if was_there { LOOK_INTERVAL } else { FIRST_LOOK_INTERVAL });
        }
        tracing::error!(directory = %directory.display(), "the metadata of this node is gone; the data plane stops");
        if let Err(error) = signal_hook::low_level::raise(SIGTERM) {
            tracing::error!(%error, "cannot stop the data plane; stop the node");
        }
    };
    std::thread::Builder::new().name("watch-metadata".into()).spawn(watch).map(drop).map_err(system("a thread"))
}
