//! An S3 bucket in memory that takes new objects and deletes none.

use base::SortedMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

#[derive(Default)]
struct State {
    objects: Mutex<SortedMap<String, Vec<u8>>>,
    /// A delete waits for this lock before it is refused.
    deletes: Mutex<()>,
}

/// It serves until the program ends.
pub struct LockedBucket {
    address: SocketAddr,
    state: Arc<State>,
}

impl LockedBucket {
    pub fn start() -> LockedBucket {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let bucket = LockedBucket { address: listener.local_addr().unwrap(), state: Arc::default() };
        let state = Arc::clone(&bucket.state);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&state);
                std::thread::spawn(move || state.serve(&stream));
            }
        });
        bucket
    }

    /// What names it in a command.
    pub fn arguments(&self) -> String {
        let keys = "--set tier.access_key_id=a --set tier.secret_access_key=b";
        format!("s3://bucket --set tier.endpoint=http://{} {keys}", self.address)
    }

    /// No delete gets an answer until the result is dropped.
    pub fn hold_deletes(&self) -> MutexGuard<'_, ()> {
        self.state.deletes.lock().unwrap()
    }
}

impl State {
    /// Answers one request.
    fn serve(&self, mut stream: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(stream);
        let head: Vec<String> = reader.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
        let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let mut body = vec![0; header("content-length").map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body)?;
        let Some((method, rest)) = head.first().and_then(|line| line.split_once(" /bucket")) else { return Ok(()) };
        let target = rest.trim_end_matches(" HTTP/1.1").trim_start_matches('/').replace("%2F", "/");
        if method == "DELETE" {
            drop(self.deletes.lock());
        }
        let mut objects = self.objects.lock().unwrap();
        let mut range = String::new();
        let (status, content) = match (method, objects.get(&target)) {
            ("DELETE", _) => (403, b"<Error><Code>AccessDenied</Code></Error>".to_vec()),
            ("PUT", Some(_)) if header("if-none-match").is_some() => (412, Vec::new()),
            ("PUT", _) => {
                objects.insert(target, body);
                (200, Vec::new())
            }
            _ if target.starts_with('?') => (200, listing(&objects, &target).into_bytes()),
            (_, None) => (404, Vec::new()),
            (_, Some(object)) => match header("range").and_then(|it| it.strip_prefix("bytes=")?.split_once('-')) {
                None => (200, object.clone()),
                Some((first, last)) => {
                    let first: usize = first.parse().unwrap();
                    let last = last.parse::<usize>().unwrap().min(object.len() - 1);
                    range = format!("Content-Range: bytes {first}-{last}/{}\r\n", object.len());
                    (206, object[first..=last].to_vec())
                }
            },
        };
        drop(objects);
        let fixed = "Connection: close\r\nETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2099 00:00:00 GMT";
        let head = format!("HTTP/1.1 {status} -\r\n{fixed}\r\n{range}Content-Length: {}\r\n\r\n", content.len());
        stream.write_all(&[head.as_bytes(), &content].concat())
    }
}

fn listing(objects: &SortedMap<String, Vec<u8>>, query: &str) -> String {
    let prefix = query.split(['?', '&']).find_map(|part| part.strip_prefix("prefix=")).unwrap_or_default();
    let time = "<LastModified>2099-01-01T00:00:00.000Z</LastModified>";
    let rows = objects.iter().filter(|(key, _)| key.starts_with(prefix));
    let rows: Vec<String> =
        rows.map(|(key, it)| format!("<Contents><Key>{key}</Key><Size>{}</Size>{time}</Contents>", it.len())).collect();
    format!("<ListBucketResult>{}</ListBucketResult>", rows.concat())
}
