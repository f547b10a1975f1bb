//! A queue with a Java consumer that accepts each record, first in one cluster and then in a restored one.

use super::delivery::deliveries;
use super::place::Place;
use super::program::{Consumer, Program};
use super::queue::Queue;
use crate::Result;
use crate::applications::instance::JavaProgram;
use harness::scratch_folder;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const KEYS: [&str; 10] = ["job"; 10];
/// The records of a write stay unacknowledged for so long. So a restore point usually has some.
const WORK_TIME: Duration = Duration::from_millis(200);

pub(crate) struct ShareWorker {
    queue: Queue,
    classes: JavaProgram,
    scratch: tempfile::TempDir,
}

impl ShareWorker {
    pub(crate) fn create(bootstrap: &[SocketAddr], name: &str) -> Result<ShareWorker> {
        let scratch = scratch_folder("share")?;
        let classes = JavaProgram::compile("share", scratch.path())?;
        Ok(ShareWorker { queue: Queue::create(bootstrap, name, "delete")?, classes, scratch })
    }

    pub(crate) fn place(&self) -> &Place {
        self.queue.place()
    }

    pub(crate) fn work_until(&mut self, stop: &AtomicBool) -> Result<()> {
        self.with_consumer(|queue, consumer| {
            while !stop.load(Ordering::Relaxed) {
                let written = queue.write(&KEYS)?;
                std::thread::sleep(WORK_TIME);
                consumer.accept(&deliveries(written, 1))?;
            }
            Ok(())
        })
    }

    /// The group must get `backlog`, which reaches to the end of the restored log, and then new records.
    pub(crate) fn resume_at(&mut self, bootstrap: &[SocketAddr], backlog: Range<i64>) -> Result<()> {
        self.queue.move_to(bootstrap, backlog.end)?;
        self.with_consumer(|queue, consumer| {
            consumer.accept(&deliveries(backlog.start..queue.write(&KEYS)?.end, 1))?;
            queue.expect_lag(0)
        })
    }

    fn with_consumer(&mut self, work: impl FnOnce(&mut Queue, &Consumer<'_>) -> Result<()>) -> Result<()> {
        let program = Program::start(self.classes.command("CommandedConsumer")?, &self.scratch.path().join("log"))?;
        let worked = program.open(&self.queue, &[]).and_then(|consumer| work(&mut self.queue, &consumer));
        worked.map_err(|fault| format!("{fault}\n--- the share consumer\n{}", program.log_tail()).into())
    }
}
