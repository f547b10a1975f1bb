//! An identity provider on loopback: keys that sign tokens, and an HTTP server that answers what a test says.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::*;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};
use settings::SecurityProperties;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tls::rustls::{ServerConnection, StreamOwned};

pub const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/tls");

pub fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

pub fn unsigned(header: Value, claims: &Value) -> String {
    format!("{}.{}", encode(header.to_string()), encode(claims.to_string()))
}

pub struct Signer {
    pub key: EcdsaKeyPair,
    pub public: Value,
}

impl Signer {
    pub fn new(id: &str, algorithm: &str) -> Signer {
        let (curve, signing) = match algorithm {
            "ES256" => ("P-256", &ECDSA_P256_SHA256_FIXED_SIGNING),
            "ES384" => ("P-384", &ECDSA_P384_SHA384_FIXED_SIGNING),
            _ => ("P-521", &ECDSA_P521_SHA512_FIXED_SIGNING),
        };
        let key = EcdsaKeyPair::generate(signing).unwrap();
        let point = &key.public_key().as_ref()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        let public = json!({"kid": id, "alg": algorithm, "kty": "EC", "crv": curve, "x": encode(x), "y": encode(y)});
        Signer { key, public }
    }

    pub fn key_set(&self) -> String {
        json!({"keys": [self.public]}).to_string()
    }

    pub fn token(&self, claims: &Value) -> String {
        self.sign(&unsigned(json!({"alg": self.public["alg"], "kid": self.public["kid"]}), claims))
    }

    pub fn sign(&self, text: &str) -> String {
        format!("{text}.{}", encode(self.key.sign(&SystemRandom::new(), text.as_bytes()).unwrap()))
    }
}

#[derive(Default)]
struct State {
    response: String,
    requests: Vec<String>,
    is_dropped: bool,
}

pub struct Http {
    pub url: String,
    pub address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Http {
    pub fn start(scheme: &str, body: &str) -> Http {
        let store = [("ssl.keystore.location", &format!("{GOLDEN}/node.pem")[..]), ("ssl.keystore.type", "PEM")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let tls =
            (scheme == "https").then(|| tls::ServerTls::new(&SecurityProperties::of_client(store).unwrap()).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let http = Http { url: format!("{scheme}://{address}/path"), address, state: Arc::default() };
        http.answer(200, body);
        let state = Arc::clone(&http.state);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !state.lock().unwrap().is_dropped) {
                // A client that does not trust the certificate leaves early.
                let _result = match &tls {
                    Some(tls) => serve(StreamOwned::new(ServerConnection::new(tls.config()).unwrap(), stream), &state),
                    None => serve(stream, &state),
                };
            }
        });
        http
    }

    pub fn answer(&self, status: u16, body: &str) {
        self.state.lock().unwrap().response =
            format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    }

    pub fn requests(&self) -> Vec<String> {
        self.state.lock().unwrap().requests.clone()
    }

    /// Waits until the client has handled the present response.
    pub fn await_two_requests(&self) {
        let began = Instant::now();
        let count = self.requests().len() + 2;
        while self.requests().len() < count {
            assert!(began.elapsed() < Duration::from_secs(20), "no request comes");
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}

impl Drop for Http {
    fn drop(&mut self) {
        self.state.lock().unwrap().is_dropped = true;
        let _wakes_the_thread = TcpStream::connect(self.address);
    }
}

fn serve(stream: impl Read + Write, state: &Mutex<State>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut request = String::new();
    while stream.read_line(&mut request)? > "\r\n".len() {}
    let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    stream.by_ref().take(length.unwrap_or(0)).read_to_string(&mut request)?;
    let mut state = state.lock().unwrap();
    state.requests.push(request);
    stream.get_mut().write_all(state.response.as_bytes())?;
    stream.get_mut().flush()
}

/// A proxy that passes one connection on. Returns its port, and a channel for the request that it gets.
pub fn start_tunnel(to: SocketAddr) -> (u16, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (sender, requests) = channel();
    std::thread::spawn(move || {
        let (client, _) = listener.accept()?;
        let head = BufReader::new(&client).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        sender.send(head.collect()).unwrap();
        let server = TcpStream::connect(to)?;
        (&client).write_all(b"HTTP/1.1 200 X\r\n\r\n")?;
        std::thread::scope(|scope| {
            scope.spawn(|| io::copy(&mut &client, &mut &server));
            io::copy(&mut &server, &mut &client)
        })
    });
    (port, requests)
}
