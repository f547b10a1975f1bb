//! A relay on the loopback interface that makes an S3 server look overloaded. It runs until the program ends.

use crate::Result;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

const SLOW_DOWN: &str = "<Error><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>";

#[derive(Clone, Copy, Default)]
pub enum Throttling {
    #[default]
    Nothing,
    /// Every third request is refused. Of the other uploads, every third is stored, and still gets the error.
    Some,
    Everything,
}

enum Fate {
    Passed,
    Refused,
    ResponseLost,
}

#[derive(Default)]
struct State {
    throttling: Throttling,
    requests: u64,
    uploads: u64,
    refusals: u64,
    lost_responses: u64,
}

impl State {
    fn decide(&mut self, is_upload: bool) -> Fate {
        self.requests += 1;
        match self.throttling {
            Throttling::Nothing => return Fate::Passed,
            Throttling::Some if !self.requests.is_multiple_of(3) => {}
            Throttling::Some | Throttling::Everything => {
                self.refusals += 1;
                return Fate::Refused;
            }
        }
        self.uploads += u64::from(is_upload);
        if is_upload && self.uploads.is_multiple_of(3) {
            self.lost_responses += 1;
            return Fate::ResponseLost;
        }
        Fate::Passed
    }
}

pub struct Throttle {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Throttle {
    pub fn start(server: SocketAddr) -> Result<Throttle> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let throttle = Throttle { address: listener.local_addr()?, state: Arc::default() };
        let state = throttle.state.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let state = state.clone();
                thread::spawn(move || relay(&client, server, &state));
            }
        });
        Ok(throttle)
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn set(&self, throttling: Throttling) {
        self.state.lock().expect("no relay has panicked").throttling = throttling;
    }

    pub fn summary(&self) -> String {
        let State { requests, refusals, lost_responses, .. } = *self.state.lock().expect("no relay has panicked");
        format!("{refusals} refusals and {lost_responses} errors for stored objects in {requests} requests")
    }
}

/// Serves one request, and closes the connection.
fn relay(mut client: &TcpStream, server: SocketAddr, state: &Mutex<State>) -> Result<()> {
    let request = read_request(client)?;
    let fate = state.lock().expect("no relay has panicked").decide(request.starts_with(b"PUT "));
    let mut response = Vec::new();
    if !matches!(fate, Fate::Refused) {
        let mut server = TcpStream::connect(server)?;
        // A server that refuses an upload may reset the connection after its response, without reading the body.
        let sent = server.write_all(&request);
        let received = server.read_to_end(&mut response);
        if response.is_empty() {
            sent.and(received)?;
        }
    }
    if !matches!(fate, Fate::Passed) {
        let body = if request.starts_with(b"HEAD ") { "" } else { SLOW_DOWN };
        let head = format!("HTTP/1.1 503 Slow Down\r\nConnection: close\r\nContent-Length: {}", body.len());
        response = format!("{head}\r\n\r\n{body}").into_bytes();
    }
    Ok(client.write_all(&response)?)
}

/// Adds a header with which the server ends the connection after its response.
fn read_request(client: &TcpStream) -> Result<Vec<u8>> {
    let mut reader = BufReader::new(client);
    let mut head = String::new();
    let mut length = 0;
    loop {
        let line = reader.by_ref().lines().next().ok_or("the client has left")??;
        if line.is_empty() {
            break;
        }
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse()?;
        }
        head += &format!("{line}\r\n");
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    Ok([head.as_bytes(), b"Connection: close\r\n\r\n", &body].concat())
}
