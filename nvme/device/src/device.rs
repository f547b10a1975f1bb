//! The namespace of a drive. It is opened once, and each of its cores attaches a queue.

use crate::counts::Counts;
use crate::file::NamespaceFile;
use crate::file_options::FileOptions;
use crate::file_watch::FileWatch;
use crate::memory::{MemoryDisk, MemoryNamespace};
use crate::open_error::DeviceOpenError;
use crate::separate_trims::SeparateTrims;
use crate::spdk::{Connection, SpdkNamespace, SpdkOptions};
use crate::threaded::ThreadedNamespace;
#[cfg(target_os = "linux")]
use crate::uring::{self, UringNamespace};
use crate::wake::Wake;
use arena::Dma;
use base::{CoreId, Monotonic, Now};
use nvme_plan::{Completion, DeviceError, DeviceRequest, Geometry, Namespace, Plan};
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
    Spdk(SpdkOptions),
}

/// Options for the queue of one core.
#[derive(Clone, Debug, Default)]
pub struct QueueOptions {
    /// Counted within the drive. With SPDK, the queue of core 0 also polls the admin queue.
    pub core: CoreId,
    /// Wakes the core's loop if a request completes while it sleeps. Only I/O threads use it. With io_uring, the
    /// loop watches `wake_descriptor`.
    pub wake: Option<Wake>,
    /// CPUs for the worker threads of io_uring, and for I/O threads. Empty: any.
    pub worker_cpus: Vec<usize>,
}

/// An open namespace. Each core has a clone. The file is closed and unlocked with the last clone and queue.
#[derive(Clone, Debug)]
pub struct Device(Kind);

#[derive(Clone, Debug)]
enum Kind {
    Memory(MemoryDisk),
    File { file: Arc<NamespaceFile>, engine: Chosen },
    Spdk(Arc<Connection>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Chosen {
    /// With `is_required`, the settings allow nothing else.
    #[cfg(target_os = "linux")]
    Uring {
        is_required: bool,
    },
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
        DeviceOpenOptions::Spdk(options) => match Connection::open(options) {
            Ok(connection) => Ok(Device(Kind::Spdk(Arc::new(connection)))),
            Err(error) => Err(DeviceOpenError::Nvme { name: options.transport.to_string(), error }),
        },
    }
}

/// Fails if `open` would refuse this engine.
pub fn check_engine(engine: Engine) -> Result<(), DeviceOpenError> {
    choose(engine).map(drop)
}

#[cfg(target_os = "linux")]
fn choose(engine: Engine) -> Result<Chosen, DeviceOpenError> {
    if engine == Engine::Threaded {
        return Ok(Chosen::Threaded);
    }
    match uring::probe() {
        Ok(()) => Ok(Chosen::Uring { is_required: engine == Engine::Uring }),
        Err(refusal) if engine == Engine::Uring => Err(DeviceOpenError::UringRefused { reason: refusal.to_string() }),
        Err(refusal) => {
            tracing::warn!("{refusal}: each core uses a thread for disk I/O instead of io_uring");
            Ok(Chosen::Threaded)
        }
    }
}

/// A ring can fail although the probe has passed. Before Linux 5.12, all rings of a user count against the limit of locked
/// memory, and the probe's ring is small.
#[cfg(target_os = "linux")]
fn ring_or_thread(
    ring: io::Result<UringNamespace>,
    is_required: bool,
    thread: impl FnOnce() -> io::Result<ThreadedNamespace>,
) -> io::Result<DeviceQueue> {
    let refusal = match ring {
        Ok(queue) => return Ok(DeviceQueue::Uring(queue)),
        Err(error) => uring::Refusal::Setup(error),
    };
    if is_required {
        return Err(io::Error::other(DeviceOpenError::UringRefused { reason: refusal.to_string() }));
    }
    tracing::warn!("{refusal}: a core uses a thread for disk I/O instead of io_uring");
    Ok(DeviceQueue::Threaded(thread()?))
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
            Kind::Spdk(connection) => connection.geometry(),
        }
    }

    /// Makes a queue. Only the calling thread may use it.
    pub fn attach(&self, options: &QueueOptions) -> io::Result<DeviceQueue> {
        match &self.0 {
            Kind::Memory(disk) => Ok(DeviceQueue::Memory(disk.attach())),
            Kind::Spdk(connection) => SpdkNamespace::attach(connection.clone(), options.core == CoreId(0))
                .map(DeviceQueue::Spdk)
                .map_err(io::Error::other),
            Kind::File { file, engine } => {
                let thread = || ThreadedNamespace::start(file.clone(), options.wake.clone(), &options.worker_cpus);
                let main = match engine {
                    #[cfg(target_os = "linux")]
                    Chosen::Uring { is_required } => ring_or_thread(
                        UringNamespace::attach(file.clone(), &options.worker_cpus),
                        *is_required,
                        thread,
                    )?,
                    Chosen::Threaded => DeviceQueue::Threaded(thread()?),
                };
                Ok(match file.geometry().trims {
                    true => DeviceQueue::Trimming(Box::new(SeparateTrims::new(main, thread()?))),
                    false => main,
                })
            }
        }
    }

    /// Returns whether transfers bypass the page cache.
    pub fn is_direct(&self) -> bool {
        match &self.0 {
            Kind::Memory(_) => false,
            Kind::Spdk(_) => true,
            Kind::File { file, .. } => file.is_direct(),
        }
    }

    /// Returns whether a growth writes zeroes to the new space, because the file system has no `fallocate`. The space
    /// need not be filled again.
    pub fn writes_new_space(&self) -> bool {
        self.file().is_some_and(|file| file.fills())
    }

    pub fn path(&self) -> Option<&Path> {
        self.file().map(|file| file.path())
    }

    /// Returns the serial number of the drive. A file has none, and neither have some block devices.
    pub fn serial(&self) -> Option<String> {
        match &self.0 {
            Kind::Spdk(connection) => Some(connection.serial()).filter(|serial| !serial.is_empty()),
            _ => crate::inventory::serial_of(self.path()?),
        }
    }

    /// Returns a text that stays the same over restarts, and differs for a copy in another file or on another device.
    pub fn identity(&self) -> Option<String> {
        self.file().and_then(|file| crate::inventory::identity_of_file(file.descriptor())).or_else(|| self.serial())
    }

    /// `None` unless the namespace is a file that is open for writing.
    pub fn watch(&self) -> Option<FileWatch> {
        FileWatch::of(self.file()?)
    }

    /// With SPDK, returns the number of the namespace, and that of the controller's next one.
    pub fn namespace_ids(&self) -> Option<(u32, Option<u32>)> {
        let Kind::Spdk(connection) = &self.0 else { return None };
        let identity = connection.controller().identity();
        Some((identity.namespace_id, Some(identity.next_namespace_id).filter(|next| *next > 0)))
    }

    pub fn is_on_spdk(&self) -> bool {
        matches!(self.0, Kind::Spdk(_))
    }

    /// As `Namespace::dma` of each queue. With SPDK, it registers memory for all drives of the process.
    pub fn dma(&self) -> Option<Arc<dyn Dma>> {
        let Kind::Spdk(connection) = &self.0 else { return None };
        Some(connection.dma())
    }

    /// Why the device has ended the use of the namespace, as `Namespace::failure` of each queue.
    pub fn failure(&self) -> Option<DeviceError> {
        let Kind::Spdk(connection) = &self.0 else { return None };
        connection.failure()
    }

    pub(crate) fn file(&self) -> Option<&Arc<NamespaceFile>> {
        match &self.0 {
            Kind::Memory(_) | Kind::Spdk(_) => None,
            Kind::File { file, .. } => Some(file),
        }
    }
}

impl fmt::Display for Device {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (file, engine) = match &self.0 {
            Kind::Memory(_) => return f.write_str("memory"),
            Kind::Spdk(connection) => return connection.fmt(f),
            Kind::File { file, engine } => (file, engine),
        };
        let engine = match engine {
            #[cfg(target_os = "linux")]
            Chosen::Uring { .. } => "io_uring",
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
    Spdk(SpdkNamespace),
    Threaded(ThreadedNamespace),
    /// A file or block device with `Geometry::trims`.
    Trimming(Box<SeparateTrims<DeviceQueue, ThreadedNamespace>>),
    #[cfg(target_os = "linux")]
    Uring(UringNamespace),
}

macro_rules! each {
    ($queue:expr, $inner:ident => $call:expr) => {
        match $queue {
            DeviceQueue::Memory($inner) => $call,
            DeviceQueue::Spdk($inner) => $call,
            DeviceQueue::Threaded($inner) => $call,
            DeviceQueue::Trimming($inner) => $call,
            #[cfg(target_os = "linux")]
            DeviceQueue::Uring($inner) => $call,
        }
    };
}

impl DeviceQueue {
    pub fn counts(&self) -> Counts {
        match self {
            DeviceQueue::Memory(_) | DeviceQueue::Spdk(_) => Counts::default(),
            DeviceQueue::Threaded(queue) => queue.counts(),
            DeviceQueue::Trimming(queue) => queue.main().counts(),
            #[cfg(target_os = "linux")]
            DeviceQueue::Uring(queue) => queue.counts(),
        }
    }

    /// Returns the descriptor that a sleeping loop has to watch in addition to its own waker, if any.
    pub fn wake_descriptor(&self) -> Option<std::os::fd::BorrowedFd<'_>> {
        match self {
            #[cfg(target_os = "linux")]
            DeviceQueue::Uring(queue) => Some(queue.wake_descriptor()),
            DeviceQueue::Trimming(queue) => queue.main().wake_descriptor(),
            DeviceQueue::Memory(_) | DeviceQueue::Spdk(_) | DeviceQueue::Threaded(_) => None,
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

    #[inline]
    fn submit_plan(&mut self, now: Now, plan: &mut Plan) -> usize {
        each!(self, queue => queue.submit_plan(now, plan))
    }

    #[inline]
    fn poll(&mut self, now: Now, budget: usize, completions: &mut Vec<Completion>) -> usize {
        each!(self, queue => queue.poll(now, budget, completions))
    }

    fn in_flight(&self) -> usize {
        each!(self, queue => queue.in_flight())
    }

    #[inline]
    fn next_deadline(&self) -> Option<Monotonic> {
        each!(self, queue => queue.next_deadline())
    }

    #[inline]
    fn announce_sleep(&mut self, sleeping: bool) {
        each!(self, queue => queue.announce_sleep(sleeping));
    }

    fn wakes_loop(&self) -> bool {
        each!(self, queue => queue.wakes_loop())
    }

    fn failure(&self) -> Option<DeviceError> {
        each!(self, queue => queue.failure())
    }

    fn room_to_grow(&self) -> Option<u64> {
        each!(self, queue => queue.room_to_grow())
    }

    fn dma(&self) -> Option<Arc<dyn Dma>> {
        each!(self, queue => queue.dma())
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_ring_that_fails_after_the_probe_gives_way_to_a_thread() {
        let folder = tempfile::tempdir().unwrap();
        let options = FileOptions { create: Some(1 << 20), ..FileOptions::new(folder.path().join("namespace")) };
        let file = Arc::new(NamespaceFile::open(&options).unwrap());
        let attach = |is_required| {
            let ring = Err(io::Error::from_raw_os_error(libc::ENOMEM));
            ring_or_thread(ring, is_required, || ThreadedNamespace::start(file.clone(), None, &[]))
        };
        assert!(matches!(attach(false), Ok(DeviceQueue::Threaded(_))));
        assert!(attach(true).is_err_and(|error| error.to_string().contains("RLIMIT_MEMLOCK")));
    }
}
