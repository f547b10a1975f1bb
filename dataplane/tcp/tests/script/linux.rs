//! Linux's TCP as a subject: behind a TAP device in a network namespace of its own, in real time.

use super::player::play;
use super::subject::Subject;
use super::text::{Fields, Outcome, Script, chosen_scripts};
use super::wire::{SUBJECT_PORT, checksum, host};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::{Domain, Socket, Type};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{fs, thread};
use tap_sys::{VIRTIO_HEADER, attach_tap_queue};

/// A busy machine can spoil the times of a run, so a script fails only if it fails so often.
const ATTEMPTS: usize = 3;

/// Below `/proc/sys/net`. Everything else has Linux's defaults.
const SYSCTLS: [(&str, &str); 15] = [
    // Our stack has neither ECN nor F-RTO.
    ("ipv4/tcp_ecn", "0"),
    ("ipv4/tcp_frto", "0"),
    // Linux departs from the RFCs here: it merges duplicate ACKs, and repeats a SYN five times without backoff.
    ("ipv4/tcp_comp_sack_nr", "0"),
    ("ipv4/tcp_syn_linear_timeouts", "0"),
    // Each write is taken whole, and leaves at once.
    ("ipv4/tcp_wmem", "4096 4194304 4194304"),
    ("ipv4/tcp_autocorking", "0"),
    // The long timers.
    ("ipv4/tcp_keepalive_time", "4"),
    ("ipv4/tcp_keepalive_intvl", "1"),
    ("ipv4/tcp_retries2", "6"),
    ("ipv4/tcp_orphan_retries", "5"),
    ("ipv4/tcp_syn_retries", "3"),
    ("ipv4/tcp_synack_retries", "3"),
    ("ipv4/tcp_fin_timeout", "20"),
    // The addresses can be used at once.
    ("ipv6/conf/default/accept_dad", "0"),
    ("ipv6/conf/default/router_solicitations", "0"),
];

/// Starting processes disturbs the scripts that run, so only one thread does it at a time.
static SETTING_UP: Mutex<()> = Mutex::new(());

fn run_ip(commands: &str) {
    let mut ip = Command::new("ip").args(["-batch", "-"]).stdin(Stdio::piped()).spawn().expect("`ip` is installed");
    ip.stdin.take().unwrap().write_all(commands.as_bytes()).unwrap();
    assert!(ip.wait().unwrap().success());
}

struct Linux {
    tap: fs::File,
    settings: Fields,
    start: Instant,
    listener: Option<Socket>,
    sockets: Vec<Option<Socket>>,
}

impl Linux {
    /// Moves the calling thread into a new network namespace, which ends with the thread.
    fn new(settings: &Fields) -> Linux {
        let _alone = SETTING_UP.lock();
        #[expect(deprecated, reason = "the call is unsound only for the table of file descriptors")]
        rustix::thread::unshare(rustix::thread::UnshareFlags::NEWNET).expect("the test runs as root");
        rustix::process::setpriority_process(None, -20).unwrap();
        for (name, value) in SYSCTLS {
            fs::write(format!("/proc/sys/net/{name}"), value).unwrap_or_else(|error| panic!("{name}: {error}"));
        }
        run_ip("tuntap add tap0 mode tap\n");
        let tap = attach_tap_queue("tap0", false).unwrap();
        let (mtu, is_ipv6) = (settings.number("mtu").unwrap_or(1500), settings.has("ipv6"));
        let (address, gateway) = (host("subject", is_ipv6), host("gateway", is_ipv6));
        // With segments of one frame, Linux does not hold data back to build longer ones.
        let commands = format!(
            "link set tap0 address 02:00:00:00:00:02 mtu {mtu} gso_max_segs 1 up\n\
             address add {address}/{} dev tap0\n\
             route add default via {gateway}\n",
            if is_ipv6 { "64 nodad" } else { "24" }
        );
        run_ip(&commands);
        Linux { tap, settings: settings.clone(), start: Instant::now(), listener: None, sockets: Vec::new() }
    }

    fn bound_socket(&self) -> Socket {
        let address = SocketAddr::new(host("subject", self.settings.has("ipv6")), SUBJECT_PORT);
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None).unwrap();
        socket.set_nonblocking(true).unwrap();
        socket.set_tcp_nodelay(true).unwrap();
        socket.set_tcp_congestion(if self.settings.has("cubic") { b"cubic" } else { b"reno" }).unwrap();
        socket.set_keepalive(self.settings.has("keepalive")).unwrap();
        if let Some(size) = self.settings.number("receive_buffer") {
            socket.set_recv_buffer_size(size as usize).unwrap();
        }
        socket.bind(&address.into()).unwrap();
        socket
    }

    fn socket(&self, index: usize) -> &Socket {
        self.sockets[index].as_ref().expect("the socket is open")
    }
}

/// Resets the connections, so that none keeps the namespace alive.
impl Drop for Linux {
    fn drop(&mut self) {
        self.sockets.iter().flatten().for_each(|socket| socket.set_linger(Some(Duration::ZERO)).unwrap());
    }
}

impl Subject for Linux {
    fn now(&self) -> i64 {
        self.start.elapsed().as_micros() as i64
    }

    /// The kernel counts in ticks of up to 10 ms, and its timer wheel may fire an eighth late.
    fn tolerance(&self, time: i64) -> (i64, i64) {
        (10_000 + time / 8, 15_000 + time / 7)
    }

    fn long_timer(&self, name: &str) -> i64 {
        match name {
            "idle" => 4_000,
            "interval" => 1_000,
            "limit" => 35_000,
            _ => panic!("there is no variable ${name}"),
        }
    }

    fn inject(&mut self, frame: Vec<u8>) {
        self.tap.write_all(&[&[0; VIRTIO_HEADER], &frame[..]].concat()).unwrap();
    }

    fn next_frame(&mut self, deadline: i64) -> Option<Vec<u8>> {
        let timeout = Timespec::try_from(Duration::from_micros((deadline - self.now()).max(0) as u64)).unwrap();
        if poll(&mut [PollFd::new(&self.tap, PollFlags::IN)], Some(&timeout)).unwrap() == 0 {
            return None;
        }
        let mut bytes = [0; 16384];
        let len = self.tap.read(&mut bytes).unwrap();
        let (header, frame) = bytes[..len].split_at_mut(VIRTIO_HEADER);
        // Linux leaves the checksum to the device if the header says so.
        if header[0] & 1 == 1 {
            let (start, field) = (usize::from(header[6]), usize::from(header[8]));
            let sum = checksum(&[&frame[start..]]);
            frame[start + field..][..2].copy_from_slice(&sum.to_be_bytes());
        }
        Some(frame.to_vec())
    }

    fn listen(&mut self) {
        let listener = self.bound_socket();
        listener.listen(self.settings.number("backlog").unwrap_or(16) as i32).unwrap();
        self.listener = Some(listener);
    }

    fn accept(&mut self) -> bool {
        let Ok((socket, _)) = self.listener.as_ref().expect("the script listens").accept() else { return false };
        socket.set_nonblocking(true).unwrap();
        self.sockets.push(Some(socket));
        true
    }

    fn connect(&mut self, name: &str, port: u16) {
        let socket = self.bound_socket();
        let error = socket.connect(&SocketAddr::new(host(name, self.settings.has("ipv6")), port).into()).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(rustix::io::Errno::INPROGRESS.raw_os_error()));
        self.sockets.push(Some(socket));
    }

    fn read(&mut self, socket: usize, into: &mut [u8]) -> io::Result<usize> {
        self.socket(socket).read(into)
    }

    fn write(&mut self, socket: usize, bytes: &[u8]) -> io::Result<()> {
        self.socket(socket).write_all(bytes)
    }

    fn shutdown(&mut self, socket: usize) {
        self.socket(socket).shutdown(Shutdown::Write).unwrap();
    }

    fn close(&mut self, socket: usize) {
        self.sockets[socket] = None;
    }
}

fn play_with_retries(script: &Script) -> Outcome {
    let attempt = || thread::scope(|scope| scope.spawn(|| play(script, &mut Linux::new(&script.settings))).join());
    let attempt = || attempt().unwrap_or_else(|_| Err(format!("{}: panicked", script.name)));
    (1..ATTEMPTS).fold(attempt(), |outcome, _| outcome.or_else(|_| attempt()))
}

#[test]
#[ignore = "needs root, and more than a minute of real time"]
fn linux_passes_the_scripts() {
    let scripts: Vec<Script> = chosen_scripts().into_iter().filter(|script| script.is_shared).collect();
    let failures: Vec<String> = thread::scope(|scope| {
        let threads: Vec<_> = scripts.iter().map(|script| scope.spawn(|| play_with_retries(script))).collect();
        threads.into_iter().filter_map(|thread| thread.join().unwrap().err()).collect()
    });
    println!("Linux passed {} of {} scripts", scripts.len() - failures.len(), scripts.len());
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}
