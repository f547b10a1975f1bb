//! The main loop of the tier process. It passes frames and the time to the service, and sends what that returns.

use crate::buffers::BufferPool;
use crate::connection::{Connection, Frame, Received};
use crate::store::errors::is_access_denied;
use crate::store::opening::{StoreAccess, StoreOpenError, TierStore, layout_of};
use base::{ConnectionId, FileError, Monotonic, Now, SortedMap, WallMillis};
use bytes::Bytes;
use futures_util::FutureExt;
use settings::{Cloud, StoreRoot, StoreSettings};
use std::io::{self, ErrorKind};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, UNIX_EPOCH};
use tier_link::frame::{decode_message, encode_head};
use tier_link::{CONTROL_SOCKET, CORES_SOCKET, ControlToTier, TierToControl};
use tier_service::bucket::{Bucket, BucketError, BucketReply};
use tier_service::{Buckets, ServiceOptions, ServiceOutput, TierService};
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::{Instant, MissedTickBehavior, Sleep};

/// Frames that the service has not seen. At this limit, the connections stop reading.
const FRAMES_MAX: usize = 64;
/// Unused buffers are freed after this time without traffic. The service never sleeps longer.
const IDLE_TIME: Duration = Duration::from_secs(30);
/// The time between two signs of life.
const ALIVE_INTERVAL: Duration = Duration::from_secs(3);
/// A probe reads this key to learn whether the store works. No such object exists.
const PROBE_KEY: &str = "pollux-probe";

#[derive(Debug, thiserror::Error)]
pub enum TierProcessError {
    #[error("{0}")]
    Store(#[from] StoreOpenError),
    #[error("{0}")]
    File(#[from] FileError),
    #[error("another tier process listens on {}; stop it first", .0.display())]
    Running(PathBuf),
    #[error("the system refused a resource of the tier process: {0}")]
    System(#[from] io::Error),
}

/// Serves the sockets in `run_dir` until SIGTERM or SIGINT. `on_ready` is called when they listen, and `on_alive`
/// every few seconds while the loop runs.
/// `memory_bytes` is what the whole node may use, if that is known.
pub fn run_tier_process(
    settings: &StoreSettings,
    run_dir: &Path,
    memory_bytes: Option<u64>,
    on_ready: &dyn Fn(),
    on_alive: &dyn Fn(),
) -> Result<(), TierProcessError> {
    let buffers = BufferPool::default();
    let open = |name, access| TierStore::with_threads(name, settings, access, buffers.clone()).map(Rc::new);
    let read = open("tier-read", StoreAccess::ReadOnly)?;
    let probe = report_probe(read.get(PROBE_KEY, None), settings);
    let copy = open("tier-copy", StoreAccess::ReadWrite)?;
    let delete = open("tier-delete", StoreAccess::ReadWrite)?;
    let options = match settings.location.root {
        StoreRoot::Directory(_) => ServiceOptions::for_directory,
        StoreRoot::Bucket(..) => ServiceOptions::for_network,
    };
    let node_memory_bytes = memory_bytes.unwrap_or(u64::MAX);
    let cache_bytes = settings.cache_bytes_within(node_memory_bytes);
    let options =
        ServiceOptions { node_memory_bytes, ..options(layout_of(settings), cache_bytes, settings.request_timeout) };
    let (frames, inbox) = channel(FRAMES_MAX);
    let mut process = Process {
        store: Rc::clone(&read),
        is_s3: is_s3(settings),
        probe: None,
        service: TierService::new(options, Buckets { copy, delete, read }),
        start: Instant::now(),
        buffers,
        connections: SortedMap::new(),
        next_connection: 0,
        control: None,
        frames,
        inbox,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let cores_path = run_dir.join(CORES_SOCKET);
        let cores = listen(&cores_path)?;
        let control = listen(&run_dir.join(CONTROL_SOCKET))?;
        on_ready();
        let mut probe = pin!(probe.fuse());
        let mut timer = pin!(tokio::time::sleep(IDLE_TIME));
        let mut idle = tokio::time::interval(IDLE_TIME);
        let mut alive = tokio::time::interval(ALIVE_INTERVAL);
        alive.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                _ = terminate.recv() => return Ok(()),
                _ = interrupt.recv() => return Ok(()),
                _ = alive.tick() => on_alive(),
                accepted = control.accept() => process.add_control(accepted?.0.into_std()?),
                accepted = cores.accept() => { process.add(accepted?.0.into_std()?); }
                _ = idle.tick() => {
                    process.buffers.free_if_unused();
                    // Without its sockets, nobody can connect to this process again. The next one makes new ones.
                    std::fs::metadata(&cores_path).map_err(FileError::on("listening on", &cores_path))?;
                }
                () = &mut probe => {}
                () = std::future::poll_fn(|context| process.turn(timer.as_mut(), context)) => {}
            }
        }
    })
}

fn is_s3(store: &StoreSettings) -> bool {
    matches!(store.location.root, StoreRoot::Bucket(Cloud::S3, _))
}

async fn report_probe(reply: BucketReply<Bytes>, store: &StoreSettings) {
    match reply.await {
        Err(BucketError::Failed(error)) if is_s3(store) && is_access_denied(&error) => tracing::warn!(
            %store,
            error,
            "the store of tiered storage answers, but does not say whether an object exists; grant s3:ListBucket. \
             If only that right is missing, copies and reads work"
        ),
        Err(BucketError::Failed(error)) => {
            tracing::warn!(%store, error, "the store of tiered storage fails; segments stay local until it works");
        }
        _ => tracing::info!(%store, "the store of tiered storage answers"),
    }
}

/// The run directory and the umask of the process keep other users out.
fn listen(path: &Path) -> Result<UnixListener, TierProcessError> {
    match UnixStream::connect(path) {
        Ok(_) => return Err(TierProcessError::Running(path.to_owned())),
        // An earlier process has left the file.
        Err(_) if path.exists() => std::fs::remove_file(path).map_err(FileError::on("removing", path))?,
        Err(_) => {}
    }
    Ok(UnixListener::bind(path).map_err(FileError::on("listening on", path))?)
}

struct Process {
    service: TierService,
    store: Rc<TierStore>,
    is_s3: bool,
    /// The probe that the control plane waits for.
    probe: Option<BucketReply<Bytes>>,
    start: Instant,
    buffers: BufferPool,
    connections: SortedMap<u64, Connection>,
    next_connection: u64,
    /// The connection of the control plane. All others are those of cores.
    control: Option<u64>,
    frames: Sender<Received>,
    inbox: Receiver<Received>,
}

impl Process {
    fn add(&mut self, socket: UnixStream) -> u64 {
        let id = self.next_connection;
        self.next_connection += 1;
        self.connections.insert(id, Connection::start(id, socket, self.buffers.clone(), self.frames.clone()));
        id
    }

    fn add_control(&mut self, socket: UnixStream) {
        if let Some(older) = self.control {
            self.close(older);
        }
        self.control = Some(self.add(socket));
    }

    fn close(&mut self, id: u64) {
        self.connections.remove(&id);
        match self.control.take_if(|control| *control == id) {
            Some(_) => self.service.control_lost(),
            None => self.service.core_lost(ConnectionId(id)),
        }
    }

    /// Does all work that is possible now. Ready if the next turn is due at once.
    fn turn(&mut self, mut timer: Pin<&mut Sleep>, context: &mut Context<'_>) -> Poll<()> {
        while let Poll::Ready(Some(received)) = self.inbox.poll_recv(context) {
            self.receive(received);
        }
        self.poll_probe(context);
        let wall = WallMillis(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64);
        let now = Now { monotonic: Monotonic::ZERO + self.start.elapsed(), wall };
        self.service.poll(now, context);
        while let Some(output) = self.service.next_output() {
            self.send(output);
        }
        let latest = now.monotonic + IDLE_TIME;
        let due = self.start + self.service.next_deadline().map_or(latest, |at| at.min(latest)).since(Monotonic::ZERO);
        // A timer that fires too early costs one turn. Setting it in each turn would cost more.
        if timer.is_elapsed() || due < timer.deadline() {
            timer.as_mut().reset(due);
        }
        timer.poll(context)
    }

    fn poll_probe(&mut self, context: &mut Context<'_>) {
        let Some(Poll::Ready(reply)) = self.probe.as_mut().map(|probe| probe.poll_unpin(context)) else { return };
        self.probe = None;
        let result = match reply {
            // Without the right to list, S3 denies the request for an object that does not exist.
            Err(BucketError::Failed(error)) if !(self.is_s3 && is_access_denied(&error)) => Err(error),
            _ => Ok(()),
        };
        self.send(ServiceOutput::Control(TierToControl::Probed(result)));
    }

    fn receive(&mut self, Received { connection, frame }: Received) {
        if !self.connections.contains_key(&connection) {
            return;
        }
        if let Err(error) = frame.and_then(|frame| self.deliver(connection, frame)) {
            if !matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) {
                tracing::error!(%error, "the tier process closes a connection of another process of the node");
            }
            self.close(connection);
        }
    }

    fn deliver(&mut self, connection: u64, frame: Frame) -> io::Result<()> {
        let result = if self.control == Some(connection) {
            let message = decode_message(&frame.message).map_err(io::Error::other)?;
            if message == ControlToTier::Probe && self.probe.is_none() {
                self.probe = Some(self.store.get(PROBE_KEY, None));
            }
            self.service.control_message(message)
        } else {
            let message = decode_message(&frame.message).map_err(io::Error::other)?;
            self.service.core_message(ConnectionId(connection), message, frame.payload)
        };
        result.map_err(io::Error::other)
    }

    fn send(&self, output: ServiceOutput) {
        let mut head = Vec::new();
        let (id, payload) = match output {
            ServiceOutput::Control(message) => {
                encode_head(&message, 0, &mut head);
                (self.control, Vec::new())
            }
            ServiceOutput::Core { connection, message, payload } => {
                encode_head(&message, payload.iter().map(Bytes::len).sum(), &mut head);
                (Some(connection.0), payload)
            }
        };
        if let Some(connection) = id.and_then(|id| self.connections.get(&id)) {
            connection.send(head, payload);
        }
    }
}
