//! An HTTP server on loopback whose answers a test writes.

use pollux_tier_process::{StoreAccess, TierStore};
use settings::ConfigSources;
use std::io::{self, BufRead, BufReader, Read, Take, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};

/// Begins or completes an upload.
pub const UPLOAD: &str = "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>";

/// One request. Dropping it closes its connection.
pub struct Call {
    pub head: String,
    body: Take<BufReader<TcpStream>>,
}

/// `settings` are those of `[tier]`, with spaces between them.
pub fn open(settings: &str, access: StoreAccess) -> TierStore {
    let overrides: Vec<String> = settings.split(' ').map(|set| format!("tier.{set}")).collect();
    let settings = ConfigSources { overrides: &overrides, ..ConfigSources::default() }.store().unwrap();
    TierStore::open(&settings, access).unwrap()
}

/// A store whose server passes each request to `script` with its number, and the heads of those requests.
pub fn scripted(
    settings: &str,
    script: impl Fn(usize, &mut Call) + Copy + Send + 'static,
) -> (TierStore, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    rustix::net::sockopt::set_socket_recv_buffer_size(&listener, 128 << 10).unwrap();
    let store = open(&format!("{settings} endpoint=http://{}", listener.local_addr().unwrap()), StoreAccess::ReadWrite);
    let (requests, heads) = channel();
    std::thread::spawn(move || {
        for (number, mut call) in listener.incoming().flatten().map(Call::receive).enumerate() {
            let _unwanted = requests.send(call.head.clone());
            std::thread::spawn(move || script(number, &mut call));
        }
    });
    (store, heads)
}

impl Call {
    fn receive(socket: TcpStream) -> Call {
        let mut reader = BufReader::new(socket);
        let lines: Vec<_> = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let length = lines.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        Call { head: lines.join("\n"), body: reader.take(length.unwrap_or(0)) }
    }

    /// Reads up to so many bytes of the body. Returns whether there were any.
    pub fn consume(&mut self, bytes: u64) -> bool {
        io::copy(&mut (&mut self.body).take(bytes), &mut io::sink()).is_ok_and(|count| count > 0)
    }

    pub fn answer(&mut self, status: u16, body: &str) {
        self.begin_answer(status, &format!("Content-Length: {}", body.len()));
        self.send(body);
    }

    pub fn begin_answer(&mut self, status: u16, headers: &str) {
        self.consume(u64::MAX);
        self.send(&format!("HTTP/1.1 {status} X\r\nConnection: close\r\nETag: 1\r\n{headers}\r\n\r\n"));
    }

    pub fn send(&mut self, text: &str) {
        let _client_has_left = self.body.get_mut().get_mut().write_all(text.as_bytes());
    }

    /// Stays silent until the client closes the connection.
    pub fn hang(&mut self) {
        let _reset = io::copy(self.body.get_mut(), &mut io::sink());
    }
}
