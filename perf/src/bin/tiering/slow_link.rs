//! A relay on the loopback interface that acts like the network to a distant store. It runs until the program ends.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// 2.5 Gbit/s, for the responses of all connections together.
const BYTES_PER_SECOND: f64 = 312.5e6;
/// The delay after each read from a client. The request for a download fits into one read.
const ROUND_TRIP: Duration = Duration::from_millis(20);
/// The link saves up at most this much idle time, so that a thread that wakes late does not lower the rate.
const BURST: Duration = Duration::from_millis(5);
const PIECE_BYTES: usize = 256 << 10;

/// When the link will have sent all bytes that are booked so far.
#[derive(Clone)]
struct Schedule(Arc<Mutex<Instant>>);

impl Schedule {
    /// Returns how long these bytes have to wait.
    fn book(&self, bytes: usize) -> Duration {
        let now = Instant::now();
        let mut busy_until = self.0.lock().expect("no relay has panicked");
        *busy_until = busy_until.max(now - BURST) + Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND);
        busy_until.saturating_duration_since(now)
    }
}

/// Returns the address for the clients of `server`.
pub fn start(server: SocketAddr) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    let schedule = Schedule(Arc::new(Mutex::new(Instant::now())));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let schedule = schedule.clone();
            thread::spawn(move || relay(&client, server, &schedule));
        }
    });
    Ok(address)
}

fn relay(client: &TcpStream, server: SocketAddr, schedule: &Schedule) -> io::Result<()> {
    let server = TcpStream::connect(server)?;
    thread::scope(|scope| {
        scope.spawn(|| forward(client, &server, |_| ROUND_TRIP));
        forward(&server, client, |bytes| schedule.book(bytes))
    })
}

fn forward(mut from: &TcpStream, mut to: &TcpStream, delay: impl Fn(usize) -> Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut piece = vec![0; PIECE_BYTES];
    while let Ok(length @ 1..) = from.read(&mut piece) {
        thread::sleep(delay(length));
        to.write_all(&piece[..length])?;
    }
    to.shutdown(Shutdown::Both)
}
