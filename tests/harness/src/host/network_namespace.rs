//! Network namespaces without a name. The kernel removes one, with its interfaces and rules, when its last user ends.
//! So nothing is left behind, even after `kill -9`.

use crate::error::Result;
use crate::process;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::File;
use std::io::Read;
use std::os::fd::{AsFd, AsRawFd};
use std::process::{Command, Stdio};
use std::time::Duration;

/// Time for one command, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct NetworkNamespace {
    file: File,
}

impl NetworkNamespace {
    /// Makes a namespace whose loopback interface is up. This needs root.
    pub fn new() -> Result<NetworkNamespace> {
        // unshare(2) is an unsafe function, so a child process calls it. The child ends when its input is closed.
        let mut child = Command::new("unshare")
            .args(["--net", "sh", "-c", "echo; read line"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| format!("unshare (util-linux) does not start: {error}"))?;
        let is_inside = child.stdout.as_mut().expect("it is piped").read_exact(&mut [0]);
        let file = is_inside.and_then(|()| File::open(format!("/proc/{}/ns/net", child.id())));
        child.wait()?;
        let namespace = NetworkNamespace { file: file.map_err(|_| "cannot make a network namespace; run as root")? };
        namespace.run("ip link set lo up")?;
        Ok(namespace)
    }

    /// The namespace of the calling thread.
    pub(super) fn current() -> Result<NetworkNamespace> {
        Ok(NetworkNamespace { file: File::open("/proc/thread-self/ns/net")? })
    }

    /// Moves the calling thread into the namespace. Its later sockets, threads and child processes are there too.
    pub fn enter(&self) -> Result<()> {
        Ok(move_into_link_name_space(self.file.as_fd(), Some(LinkNameSpaceType::Network))?)
    }

    /// Calls a function on a thread inside the namespace.
    pub fn inside<T: Send>(&self, act: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let joined = std::thread::scope(|scope| scope.spawn(|| self.enter().and_then(|()| act())).join());
        joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Runs a command inside the namespace, and returns its output. Spaces separate the words.
    pub fn run(&self, line: &str) -> Result<String> {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.path())).args(line.split_whitespace());
        let finished = process::run(command, line, b"", PATIENCE)?;
        if finished.success { Ok(finished.out) } else { Err(format!("`{line}` failed: {}", finished.err).into()) }
    }

    /// The kernel then sends no frame of its own on the interface.
    pub(crate) fn disable_ipv6(&self, interface: &str) -> Result<()> {
        let path = format!("/proc/sys/net/ipv6/conf/{interface}/disable_ipv6");
        self.inside(|| match std::fs::write(path, "1") {
            // This kernel has no IPv6.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            written => Ok(written?),
        })
    }

    /// The words to put before a command so that it runs inside the namespace.
    pub fn prefix(&self) -> Vec<String> {
        vec!["nsenter".to_owned(), format!("--net={}", self.path())]
    }

    /// A path by which other processes find the namespace.
    pub fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.file.as_raw_fd())
    }
}
