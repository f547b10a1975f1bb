//! A registry on loopback that answers what a test says.

use crate::common::GOLDEN;
use base::SortedMap;
use serde_json::Value;
use settings::SecurityProperties;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use tls::rustls::{ServerConnection, StreamOwned};

#[derive(Default)]
struct State {
    /// The whole response for each path.
    responses: SortedMap<String, String>,
    /// The head of each request.
    requests: Vec<String>,
    is_dropped: bool,
}

pub struct MockRegistry {
    pub url: String,
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl MockRegistry {
    pub fn start(scheme: &str) -> MockRegistry {
        let store = [("ssl.keystore.location", &format!("{GOLDEN}/tls/node.pem")[..]), ("ssl.keystore.type", "PEM")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let tls =
            (scheme == "https").then(|| tls::ServerTls::new(&SecurityProperties::of_client(store).unwrap()).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::new(Mutex::new(State::default()));
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !shared.lock().unwrap().is_dropped) {
                // A client may hang up, and its test then looks at the client's error.
                let _ = match &tls {
                    Some(tls) => serve(StreamOwned::new(ServerConnection::new(tls.config()).unwrap(), stream), &shared),
                    None => serve(stream, &shared),
                };
            }
        });
        MockRegistry { url: format!("{scheme}://{address}"), address, state }
    }

    pub fn put(&self, path: &str, body: Value) {
        self.put_raw(path, "200 OK", &body.to_string());
    }

    /// Headers may follow the status.
    pub fn put_raw(&self, path: &str, status: &str, body: &str) {
        self.state.lock().unwrap().responses.insert(path.to_owned(), response(status, body));
    }

    pub fn requests(&self) -> Vec<String> {
        self.state.lock().unwrap().requests.clone()
    }
}

impl Drop for MockRegistry {
    fn drop(&mut self) {
        self.state.lock().unwrap().is_dropped = true;
        let _wakes_the_thread = TcpStream::connect(self.address);
    }
}

fn response(status: &str, body: &str) -> String {
    format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

fn serve(stream: impl Read + Write, state: &Mutex<State>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut request = String::new();
    while stream.read_line(&mut request)? > "\r\n".len() {}
    let known = state.lock().unwrap().responses.get(request.split(' ').nth(1).unwrap_or_default()).cloned();
    state.lock().unwrap().requests.push(request);
    stream.get_mut().write_all(known.unwrap_or_else(|| response("404 Not Found", "{}")).as_bytes())?;
    stream.get_mut().flush()
}
