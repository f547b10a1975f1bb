//! A node's namespace. It is opened once, and each core attaches a queue.

use crate::counts::Counts;
use crate::file::NamespaceFile;
use crate::file_options::FileOptions;
use crate::memory::{MemoryDisk, MemoryNamespace};
use crate::open_error::DeviceOpenError;
use crate::threaded::ThreadedNamespace;
#[cfg(target_os = "linux")]
use crate::uring::{self, UringNamespace};
use crate::wake::Wake;
use base::{Monotonic, Now};
use nvme_plan::{Completion, DeviceRequest, Geometry, Namespace, Plan};
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The interface to the system that carries out the requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Engine {
    /// io_uring if the system allows it. Otherwise one I/O thread per queue.
    #[default]
    Automatic,
    Uring,
    Threaded,
}

#[derive(Clone, Debug)]
pub enum DeviceOpenOptions {
    /// In memory, for `--ephemeral`. The data is lost when the process ends.
    Memory {
        blocks: u64,
    },
    File {
        file: FileOptions,
        engine: Engine,
    },
}

/// Options for the queue of one core.
#[derive(Clone, Debug, Default)]
pub struct QueueOptions {
    /// Wakes the core's loop if a request completes while it sleeps. Only the I/O thread uses it. With io_uring, the
    /// loop watches `wake_descriptor`.
    pub wake: Option<Wake>,
    /// CPUs for the worker threads of io_uring, or for the I/O thread. Empty: any.
    pub worker_cpus: Vec<usize>,
}

/// An open namespace. Each core has a clone. The file is closed and unlocked with the last clone and queue.
#[derive(Clone, Debug)]
pub struct Device(Kind);

#[derive(Clone, Debug)]
enum Kind {
    Memory(MemoryDisk),
    File { file: Arc<NamespaceFile>, engine: Chosen },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Chosen {
    #[cfg(target_os = "linux")]
    Uring,
    Threaded,
}

/// Opens a namespace. If another process has locked it, waits up to `FileOptions::lock_wait`.
pub fn open(options: &DeviceOpenOptions) -> Result<Device, DeviceOpenError> {
    match options {
        DeviceOpenOptions::Memory { blocks } => match MemoryDisk::new(*blocks) {
            Ok(disk) => Ok(Device(Kind::Memory(disk))),
            Err(error) => Err(DeviceOpenError::System { path: "memory".into(), step: "allocate", error }),
        },
        DeviceOpenOptions::File { file, engine } => {
            let engine = choose(*engine)?;
            let file = Arc::new(NamespaceFile::open(file)?);
            Ok(Device(Kind::File { file, engine }))
        }
    }
}

#[cfg(target_os = "linux")]
fn choose(engine: Engine) -> Result<Chosen, DeviceOpenError> {
    if engine == Engine::Threaded {
        return Ok(Chosen::Threaded);
    }
    match uring::probe() {
        Ok(()) => Ok(Chosen::Uring),
        Err(refusal) if engine == Engine::Uring => Err(DeviceOpenError::UringRefused { reason: refusal.to_string() }),
        Err(refusal) => {
            tracing::warn!("{refusal}: each core uses a thread for disk I/O instead of io_uring");
            Ok(Chosen::Threaded)
        }
    }
}

#[cfg(not(target_os = "linux"))]
fn choose(engine: Engine) -> Result<Chosen, DeviceOpenError> {
    match engine {
        Engine::Uring => Err(DeviceOpenError::UringRefused { reason: "this system is not Linux".into() }),
        Engine::Automatic | Engine::Threaded => Ok(Chosen::Threaded),
    }
}

impl Device {
    pub fn geometry(&self) -> Geometry {
        match &self.0 {
            Kind::Memory(disk) => disk.geometry(),
            Kind::File { file, .. } => file.geometry(),
        }
    }

    /// Makes a queue. Only the calling thread may use it.
    pub fn attach(&self, options: &QueueOptions) -> io::Result<DeviceQueue> {
        match &self.0 {
            Kind::Memory(disk) => Ok(DeviceQueue::Memory(disk.attach())),
            #[cfg(target_os = "linux")]
            Kind::File { file, engine: Chosen::Uring } => {
                UringNamespace::attach(file.clone(), &options.worker_cpus).map(DeviceQueue::Uring)
            }
            Kind::File { file, engine: Chosen::Threaded } => {
                ThreadedNamespace::start(file.clone(), options.wake.clone(), &options.worker_cpus)
                    .map(DeviceQueue::Threaded)
            }
        }
    }

    /// Returns whether transfers bypass the page cache.
    pub fn is_direct(&self) -> bool {
        match &self.0 {
            Kind::Memory(_) => false,
            Kind::File { file, .. } => file.is_direct(),
        }
    }

    /// Returns whether a growth writes zeroes to the new space, because the file system has no `fallocate`. The space
    /// need not be filled again.
    pub fn writes_new_space(&self) -> bool {
        self.file().is_some_and(|file| file.fills())
    }

    pub fn path(&self) -> Option<&Path> {
        match &self.0 {
            Kind::Memory(_) => None,
            Kind::File { file, .. } => Some(file.path()),
        }
    }

    pub(crate) fn file(&self) -> Option<&Arc<NamespaceFile>> {
        match &self.0 {
            Kind::Memory(_) => None,
            Kind::File { file, .. } => Some(file),
        }
    }
}

impl fmt::Display for Device {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Kind::File { file, engine } = &self.0 else { return f.write_str("memory") };
        let engine = match engine {
            #[cfg(target_os = "linux")]
            Chosen::Uring => "io_uring",
            Chosen::Threaded => "an I/O thread",
        };
        let path = if file.is_direct() { "bypassing the page cache" } else { "through the page cache" };
        write!(f, "{} by {engine}, {path}, {} blocks", file.path().display(), file.blocks())
    }
}

/// The queue of one core.
#[allow(clippy::large_enum_variant, reason = "there is one per core")]
pub enum DeviceQueue {
    Memory(MemoryNamespace),
    Threaded(ThreadedNamespace),
    #[cfg(target_os = "linux")]
    Uring(UringNamespace),
}

macro_rules! each {
    ($queue:expr, $inner:ident => $call:expr) => {
        match $queue {
            DeviceQueue::Memory($inner) => $call,
            DeviceQueue::Threaded($inner) => $call,
            #[cfg(target_os = "linux")]
            DeviceQueue::Uring($inner) => $call,
        }
    };
}

impl DeviceQueue {
    pub fn counts(&self) -> Counts {
        match self {
            DeviceQueue::Memory(_) => Counts::default(),
            DeviceQueue::Threaded(queue) => queue.counts(),
            #[cfg(target_os = "linux")]
            DeviceQueue::Uring(queue) => queue.counts(),
        }
    }

    /// Returns the descriptor that a sleeping loop has to watch in addition to its own waker, if any.
    #[cfg(target_os = "linux")]
    pub fn wake_descriptor(&self) -> Option<std::os::fd::BorrowedFd<'_>> {
        match self {
            DeviceQueue::Uring(queue) => Some(queue.wake_descriptor()),
            DeviceQueue::Memory(_) | DeviceQueue::Threaded(_) => None,
        }
    }
}

impl Namespace for DeviceQueue {
    fn geometry(&self) -> &Geometry {
        each!(self, queue => queue.geometry())
    }

    fn submit(&mut self, now: Now, request: DeviceRequest) -> Result<(), DeviceRequest> {
        each!(self, queue => queue.submit(now, request))
    }

    fn submit_plan(&mut self, now: Now, plan: &mut Plan) -> usize {
        each!(self, queue => queue.submit_plan(now, plan))
    }

    fn poll(&mut self, now: Now, budget: usize, completions: &mut Vec<Completion>) -> usize {
        each!(self, queue => queue.poll(now, budget, completions))
    }

    fn in_flight(&self) -> usize {
        each!(self, queue => queue.in_flight())
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        each!(self, queue => queue.next_deadline())
    }

    fn announce_sleep(&mut self, sleeping: bool) {
        each!(self, queue => queue.announce_sleep(sleeping));
    }
}
