//! Shares the log levels among the processes of a node, and collects their recent lines. Each process has a socket in
//! the run directory, and a thread that sleeps until another process calls. No file has the levels, so they end with
//! the node's last process.

use super::levels::ProcessLevels;
use super::recent;
use inquiry::{LogLevels, ProcessLog};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

const SUPERVISOR: &str = "supervisor";
/// No name of a socket is longer than `metrics.sock`, for which the run directory has room.
const SOCKETS: [(&str, &str); 4] = [
    (SUPERVISOR, "log-s.sock"),
    ("controlplane", "log-c.sock"),
    ("dataplane", "log-d.sock"),
    ("tier-process", "log-t.sock"),
];
/// For each read and write. A process that stands still finds new levels in its socket when it goes on.
const TIMEOUT: Duration = Duration::from_secs(1);
const MESSAGE_BYTES_MAX: u64 = 8 << 20;

static PLACE: OnceLock<Place> = OnceLock::new();

struct Place {
    run_dir: PathBuf,
    process: &'static str,
}

#[derive(Serialize, Deserialize)]
struct Call {
    levels: LogLevels,
    wants_lines: bool,
}

#[derive(Serialize, Deserialize)]
struct Reply {
    levels: LogLevels,
    lines: Vec<String>,
}

/// Removes the socket of this process when it is dropped.
pub struct LogSocket(Option<PathBuf>);

impl Drop for LogSocket {
    fn drop(&mut self) {
        self.0.iter().for_each(|path| _ = std::fs::remove_file(path));
    }
}

/// Lets this process follow the levels of its node. The threads that it has now must not be pinned yet.
pub fn join_node(run_dir: &Path, process: &'static str) -> LogSocket {
    let place = PLACE.get_or_init(|| Place { run_dir: run_dir.to_owned(), process });
    let (_, name) = SOCKETS.into_iter().find(|(known, _)| *known == process).expect("a process of a node");
    let socket = listen(run_dir.join(name)).unwrap_or_else(|error| {
        tracing::warn!(%error, "changes of the log levels do not reach this process");
        None
    });
    // A change that this question misses comes through the socket. A new supervisor begins a new run of the node.
    if process != SUPERVISOR
        && let Some(reply) = place.others().find_map(|(_, socket)| call(&socket, false).ok())
    {
        ProcessLevels::get().adopt(&reply.levels);
    }
    LogSocket(socket)
}

pub fn change_levels(levels: LogLevels) {
    ProcessLevels::get().adopt(&levels);
    // A process that does not run asks for the levels at its start.
    PLACE.get().into_iter().flat_map(Place::others).for_each(|(_, socket)| _ = call(&socket, false));
}

/// Of each process that runs.
pub fn recent_lines() -> Vec<ProcessLog> {
    let Some(place) = PLACE.get() else { return Vec::new() };
    let mut logs = vec![ProcessLog { process: place.process.to_owned(), lines: recent::lines() }];
    for (process, socket) in place.others().filter(|(_, socket)| socket.exists()) {
        let missing = |error| vec![format!("this process has not told its lines: {error}")];
        let lines = call(&socket, true).map_or_else(missing, |reply| reply.lines);
        logs.push(ProcessLog { process: process.to_owned(), lines });
    }
    logs
}

impl Place {
    /// The supervisor comes first, because it outlives the others.
    fn others(&self) -> impl Iterator<Item = (&'static str, PathBuf)> {
        let others = SOCKETS.into_iter().filter(|(process, _)| *process != self.process);
        others.map(|(process, name)| (process, self.run_dir.join(name)))
    }
}

/// `None` if another process has this role. This one will then fail to lock its files, and end.
fn listen(path: PathBuf) -> io::Result<Option<PathBuf>> {
    if UnixStream::connect(&path).is_ok() {
        return Ok(None);
    }
    // A process that was killed has left its socket.
    let _is_missing = std::fs::remove_file(&path);
    let listener = UnixListener::bind(&path)?;
    std::thread::Builder::new().name("log-levels".into()).spawn(move || {
        for socket in listener.incoming() {
            match socket {
                Ok(socket) => _ = answer(&socket),
                // The process may have no file descriptor left.
                Err(_) => std::thread::sleep(TIMEOUT),
            }
        }
    })?;
    Ok(Some(path))
}

fn answer(socket: &UnixStream) -> io::Result<()> {
    let Call { levels, wants_lines } = receive(socket)?;
    let own = ProcessLevels::get();
    own.adopt(&levels);
    send(socket, &Reply { levels: own.current(), lines: if wants_lines { recent::lines() } else { Vec::new() } })
}

fn call(path: &Path, wants_lines: bool) -> io::Result<Reply> {
    let socket = UnixStream::connect(path)?;
    send(&socket, &Call { levels: ProcessLevels::get().current(), wants_lines })?;
    receive(&socket)
}

fn send(mut socket: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    socket.set_write_timeout(Some(TIMEOUT))?;
    socket.write_all(&serde_json::to_vec(message)?)?;
    socket.shutdown(Shutdown::Write)
}

fn receive<T: DeserializeOwned>(socket: &UnixStream) -> io::Result<T> {
    // macOS refuses this once the peer has closed. The read then cannot wait.
    let _is_closed = socket.set_read_timeout(Some(TIMEOUT));
    let mut bytes = Vec::new();
    socket.take(MESSAGE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(serde_json::from_slice(&bytes)?)
}
