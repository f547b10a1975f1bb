//! Thousands of clients that never finish their handshake or their login. A good client must keep its connections and
//! get new ones, memory must stay bounded, and the node must end the unfinished handshakes by itself.

use super::behaved::{RegularClient, RoundTimes};
use super::{MIB, PATIENCE, held};
use crate::{Result, wait};
use harness::secured_run::{CLIENT_USER, Protection, SecuredRun, format_arguments};
use harness::subject::Pollux;
use harness::wiring::WiringOptions;
use harness::{BrokerOptions, BrokerProcess};
use perf::client::{ClientSecurity, Connection, api_versions_request};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use settings::SecurityProperties;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use wire::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

/// The header of a handshake record with 16 KiB, and the header of a ClientHello that is longer still.
const LARGE_RECORD: [u8; 9] = [22, 3, 1, 0x40, 0, 1, 0, 0xff, 0];
/// Threads whose logins fail. Each waits for the node's delay after a failure.
const GUESSERS: usize = 32;
/// The pause between two logins of the good client, and between two bytes of a slow one.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
pub struct HandshakeFlood {
    /// Connections that stop somewhere in their handshake
    #[arg(long, default_value_t = 5000)]
    unfinished: usize,
    /// Logins with a wrong password. An eighth as many stop half way
    #[arg(long, default_value_t = 2000)]
    failed_logins: usize,
    /// MiB by which the memory of the node may grow
    #[arg(long, default_value_t = 80)]
    growth_max: u64,
}

impl HandshakeFlood {
    pub fn run(&self, own: Vec<String>) -> Result<()> {
        let limit = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
        let _client_file = SecuredRun::begin(Protection::TlsAndLogins, WiringOptions::of_program().is_none())?;
        let mut node = Pollux::prepare(&BrokerOptions { own, ..BrokerOptions::default() })?;
        node.format(&format_arguments().iter().map(String::as_str).collect::<Vec<_>>())?;
        node.start()?;
        self.flood(&node).map_err(|fault| format!("{}\n{fault}", node.log_tail()))?;
        node.stop()
    }

    fn flood(&self, node: &Pollux) -> Result<()> {
        let stranger = Stranger::new(node.address())?;
        let regular = RegularClient::start(node.address())?;
        let before = held(node)?;
        let mut peak = before.clone();
        let mut logins = RoundTimes::default();
        let mut stalled = Stalled::default();
        let in_login = Mutex::new(Vec::new());
        std::thread::scope(|scope| -> Result<()> {
            let attempt = |number: usize| {
                if number.is_multiple_of(8) {
                    let connection = stranger.half_login()?;
                    in_login.lock().expect("no thread panics with the lock").push(connection);
                }
                stranger.guess()
            };
            let guess = move || (0..self.failed_logins.div_ceil(GUESSERS)).try_for_each(attempt);
            let mut threads: Vec<_> = (0..GUESSERS).map(|_| scope.spawn(guess)).collect();
            threads.push(scope.spawn(|| (0..self.unfinished).try_for_each(|number| stalled.add(&stranger, number))));
            while !threads.iter().all(|thread| thread.is_finished()) {
                let began = Instant::now();
                let opened = Connection::open(node.address(), PATIENCE);
                opened.map_err(|error| format!("a good login: {error}"))?.call(3, &api_versions_request())?;
                logins.latencies.push(began.elapsed());
                let now = held(node)?;
                peak.resident = peak.resident.max(now.resident);
                peak.descriptors = peak.descriptors.max(now.descriptors);
                std::thread::sleep(PAUSE);
            }
            threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| "a hostile client panicked")?)
        })?;
        println!("the open connections of a good client: {}", regular.finish()?.told());
        println!("its new logins: {}", logins.told());
        // A login that has begun may take minutes.
        drop(in_login);
        wait::until("the node to end the unfinished handshakes", 2 * PATIENCE, || {
            stalled.trickle(&stranger.hello);
            std::thread::sleep(PAUSE);
            Ok((held(node)?.descriptors <= before.descriptors).then_some(()))
        })?;
        held(node)?.expect_same_processes(&before, node)?;
        let handshakes = node.metric("pollux_tls_handshakes_failed_total")?;
        let failed = node.metric("pollux_logins_failed_total")?;
        let growth = (peak.resident - before.resident) / MIB;
        println!(
            "{handshakes} handshakes and {failed} logins failed; at most {} descriptors, and {growth} MiB more memory",
            peak.descriptors
        );
        if growth > self.growth_max || failed < self.failed_logins as f64 {
            return Err("the node has taken too much memory, or has not counted the failed logins".into());
        }
        Ok(())
    }
}

/// A client that can speak TLS, and knows no password.
struct Stranger {
    address: SocketAddr,
    tls_alone: ClientSecurity,
    /// A valid ClientHello.
    hello: Vec<u8>,
}

impl Stranger {
    fn new(address: SocketAddr) -> Result<Stranger> {
        let mut texts = SecuredRun::of_program().ok_or("the run is not secured")?.client_properties();
        texts.insert("security.protocol".to_owned(), "SSL".to_owned());
        let properties = SecurityProperties::of_client(texts)?;
        let config = tls::ClientTls::new(&properties)?.config();
        let mut hello = Vec::new();
        tls::rustls::ClientConnection::new(config, tls::server_name("localhost")?)?.write_tls(&mut hello)?;
        Ok(Stranger { address, tls_alone: ClientSecurity::new(&properties)?, hello })
    }

    fn connect_and_send(&self, bytes: &[u8]) -> Result<TcpStream> {
        let mut socket = TcpStream::connect_timeout(&self.address, PATIENCE)?;
        socket.write_all(bytes)?;
        Ok(socket)
    }

    fn begin_login(&self) -> Result<Connection> {
        let mut connection = Connection::open_secured(self.address, PATIENCE, &self.tls_alone)?;
        connection.call(1, &SaslHandshakeRequest { mechanism: "SCRAM-SHA-512".into() })?;
        Ok(connection)
    }

    /// Sends most of a large frame.
    fn half_login(&self) -> Result<Connection> {
        let mut connection = self.begin_login()?;
        connection.send_bytes(&[&8000_i32.to_be_bytes()[..], &[0; 7000]].concat())?;
        Ok(connection)
    }

    /// Sends a proof of zeroes for a user that exists.
    fn guess(&self) -> Result<()> {
        let mut connection = self.begin_login()?;
        let mut say = |text: String| {
            connection.call(2, &SaslAuthenticateRequest { auth_bytes: text.into(), ..Default::default() })
        };
        let challenge = say(format!("n,,n={CLIENT_USER},r=guess"))?.auth_bytes;
        let nonce = str::from_utf8(&challenge)?.split(',').next().unwrap_or_default();
        match say(format!("c=biws,{nonce},p={}==", "A".repeat(86)))?.error_code {
            0 => Err("the node has accepted a wrong password".into()),
            _ => Ok(()),
        }
    }
}

/// The connections that this program keeps open.
#[derive(Default)]
struct Stalled {
    in_handshake: Vec<TcpStream>,
    /// Each with the bytes of its ClientHello that it has sent.
    slow: Vec<(TcpStream, usize)>,
}

impl Stalled {
    fn add(&mut self, stranger: &Stranger, number: usize) -> Result<()> {
        let hello = &stranger.hello;
        match number % 5 {
            0 => self.in_handshake.push(stranger.connect_and_send(&[])?),
            1 => self.in_handshake.push(stranger.connect_and_send(&hello[..hello.len() / 2])?),
            2 => self.in_handshake.push(stranger.connect_and_send(hello)?),
            3 => self.in_handshake.push(stranger.connect_and_send(&[&LARGE_RECORD[..], &[0; 16_000]].concat())?),
            _ => self.slow.push((stranger.connect_and_send(&[])?, 0)),
        }
        if number.is_multiple_of(100) {
            self.trickle(hello);
        }
        Ok(())
    }

    /// Each slow connection sends one more byte, unless the node has ended it.
    fn trickle(&mut self, hello: &[u8]) {
        self.slow.retain_mut(|(socket, sent)| {
            *sent += 1;
            socket.write_all(hello.get(*sent - 1..*sent).unwrap_or_default()).is_ok()
        });
    }
}
