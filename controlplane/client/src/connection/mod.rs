//! A simple blocking client with one connection. Every call has a deadline. It sends typed requests or any bytes.

mod security;
mod transport;

pub use security::{ClientSecurity, login_clock};
pub use transport::Transport;

use bytes::{BufMut, Bytes, BytesMut};
use sasl::{ClientLogin, SaslError};
use std::collections::VecDeque;
use std::fmt;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{ApiVersionsRequest, FetchRequest, ProduceRequest};
use wire::{
    ApiKey, DecodeError, Decoder, KafkaString, Message, Request, RequestKind, ResponseKind, read_response_header,
};

/// Larger frames from a broker count as malformed.
const FRAME_MAX: usize = 512 << 20;
/// Each frame begins with its size, an int32.
const SIZE_BYTES: usize = 4;
/// The default client id of requests.
const CLIENT_ID: &str = "pollux-raw";

static DEFAULT_SECURITY: OnceLock<ClientSecurity> = OnceLock::new();

/// Makes `Connection::open` secure every connection of this process. A test program calls it once, at its start.
pub fn secure_all_connections(security: ClientSecurity) {
    DEFAULT_SECURITY.set(security).expect("a process chooses its security once");
}

/// The position of the first frame, without its size. `None` if the frame is incomplete.
pub fn next_frame(received: &[u8], bytes_max: usize) -> Result<Option<Range<usize>>, CallError> {
    let Some(size) = received.first_chunk::<SIZE_BYTES>() else { return Ok(None) };
    let size = i32::from_be_bytes(*size);
    let bytes = usize::try_from(size).ok().filter(|bytes| *bytes <= bytes_max);
    let end = SIZE_BYTES + bytes.ok_or_else(|| CallError::Malformed(format!("a frame of {size} bytes")))?;
    Ok((end <= received.len()).then_some(SIZE_BYTES..end))
}

/// Reads the header of the response to the request with this correlation id. Fails if it belongs to another one.
pub fn read_header(d: &mut Decoder<'_>, api: ApiKey, version: i16, correlation: i32) -> Result<(), CallError> {
    let found = read_response_header(d, api, version)?;
    if found == correlation {
        return Ok(());
    }
    Err(CallError::Malformed(format!("the answer to {found} came instead of that to {correlation}")))
}

/// Why there is no response.
#[derive(Debug)]
pub enum CallError {
    /// The broker closed the connection.
    Closed,
    /// The deadline has passed. The connection cannot be used any more.
    TimedOut,
    /// Also a failure of TLS, and a failed login, whose cause is a `SaslError`.
    Io(io::Error),
    /// The response does not follow the protocol.
    Malformed(String),
}

impl CallError {
    pub fn is_failed_login(&self) -> bool {
        matches!(self, CallError::Io(error) if error.get_ref().is_some_and(|cause| cause.is::<SaslError>()))
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallError::Closed => f.write_str("the broker closed the connection"),
            CallError::TimedOut => f.write_str("no answer within the deadline"),
            CallError::Io(error) => write!(f, "{error}"),
            CallError::Malformed(reason) => write!(f, "malformed answer: {reason}"),
        }
    }
}

impl std::error::Error for CallError {}

impl From<DecodeError> for CallError {
    fn from(error: DecodeError) -> CallError {
        CallError::Malformed(error.to_string())
    }
}

/// For so long, a broker reads no further request of the connection (KIP-219).
pub fn read_throttle_time(decoder: &mut Decoder<'_>) -> Result<Duration, DecodeError> {
    Ok(Duration::from_millis(decoder.i32()?.try_into().unwrap_or(0)))
}

impl From<SaslError> for CallError {
    fn from(error: SaslError) -> CallError {
        CallError::Io(io::Error::new(io::ErrorKind::PermissionDenied, error))
    }
}

impl From<io::Error> for CallError {
    fn from(error: io::Error) -> CallError {
        match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => CallError::TimedOut,
            // If the broker closes a connection with unread bytes, the client sees a reset.
            io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::BrokenPipe => CallError::Closed,
            _ => CallError::Io(error),
        }
    }
}

pub struct Connection {
    transport: Transport<TcpStream>,
    login: Option<ClientLogin>,
    /// Responses to earlier requests that have arrived during a re-authentication.
    early: VecDeque<Bytes>,
    patience: Duration,
    client_id: String,
    next_correlation: i32,
    out: BytesMut,
}

impl Connection {
    /// Connects. `patience` is the deadline for this call and for every later one.
    pub fn open(address: SocketAddr, patience: Duration) -> Result<Connection, CallError> {
        Connection::open_secured(address, patience, DEFAULT_SECURITY.get().unwrap_or(&ClientSecurity::default()))
    }

    /// Connects with TLS and logs in, as `security` says. The server's certificate has to name its IP address.
    pub fn open_secured(
        address: SocketAddr,
        patience: Duration,
        security: &ClientSecurity,
    ) -> Result<Connection, CallError> {
        let stream = TcpStream::connect_timeout(&address, patience)?;
        Connection::over_secured(stream, &address.ip().to_string(), patience, security)
    }

    /// Uses an existing socket, in plaintext.
    pub fn over(stream: TcpStream, patience: Duration) -> Result<Connection, CallError> {
        Connection::over_secured(stream, "", patience, &ClientSecurity::default())
    }

    /// Secures an existing socket to `host`.
    pub fn over_secured(
        stream: TcpStream,
        host: &str,
        patience: Duration,
        security: &ClientSecurity,
    ) -> Result<Connection, CallError> {
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(patience))?;
        let mut transport = Transport::new(stream, security.new_tls(host)?);
        if transport.is_handshaking() {
            transport.socket().set_read_timeout(Some(patience))?;
            transport.finish_handshake()?;
        }
        let mut connection = Connection {
            transport,
            login: security.new_login(host),
            early: VecDeque::new(),
            patience,
            client_id: CLIENT_ID.to_owned(),
            next_correlation: 1,
            out: BytesMut::new(),
        };
        connection.log_in_if_due()?;
        Ok(connection)
    }

    fn log_in_if_due(&mut self) -> Result<(), CallError> {
        let Some(mut login) = self.login.take() else { return Ok(()) };
        let mut request = login.begin_if_due(login_clock());
        while let Some(frame) = request {
            self.send_bytes(&frame)?;
            let mut response = self.read_frame()?;
            while !login.awaits(&response) {
                self.early.push_back(response);
                response = self.read_frame()?;
            }
            request = login.on_frame_blocking(login_clock(), &response)?;
        }
        self.login = Some(login);
        Ok(())
    }

    pub fn set_patience(&mut self, patience: Duration) {
        self.patience = patience;
    }

    pub fn set_client_id(&mut self, client_id: &str) {
        self.client_id = client_id.to_owned();
    }

    /// Sends a request and returns its response.
    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response, CallError> {
        let correlation = self.send(version, request)?;
        self.receive::<R>(version, correlation)
    }

    /// Sends a request without waiting. Returns its correlation id.
    pub fn send<R: Request>(&mut self, version: i16, request: &R) -> Result<i32, CallError> {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).map_err(|e| CallError::Malformed(e.to_string()))?;
        self.send_body(R::API, version, &body)
    }

    /// The same for a request whose type is only known at run time.
    pub fn send_kind(&mut self, version: i16, request: &RequestKind) -> Result<i32, CallError> {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).map_err(|e| CallError::Malformed(e.to_string()))?;
        self.send_body(request.api(), version, &body)
    }

    /// Sends a request header of this API and version, followed by any body.
    pub fn send_body(&mut self, api: ApiKey, version: i16, body: &[u8]) -> Result<i32, CallError> {
        self.log_in_if_due()?;
        let correlation = self.next_correlation;
        self.next_correlation = self.next_correlation.wrapping_add(1);
        self.out.clear();
        self.out.put_i32(0);
        wire::put_request_header(&mut self.out, api, version, correlation, Some(&self.client_id))
            .map_err(|e| CallError::Malformed(e.to_string()))?;
        self.out.put_slice(body);
        let size = (self.out.len() - SIZE_BYTES) as i32;
        self.out[..SIZE_BYTES].copy_from_slice(&size.to_be_bytes());
        self.transport.write_all(&self.out)?;
        self.transport.flush()?;
        Ok(correlation)
    }

    /// Sends bytes without a frame. Does not renew the login.
    pub fn send_bytes(&mut self, bytes: &[u8]) -> Result<(), CallError> {
        self.transport.write_all(bytes)?;
        Ok(self.transport.flush()?)
    }

    pub fn receive<R: Request>(&mut self, version: i16, correlation: i32) -> Result<R::Response, CallError> {
        let body = self.receive_body(R::API, version, correlation)?;
        let mut d = Decoder::shared(&body);
        let response = R::Response::decode(&mut d, version)?;
        d.finish()?;
        Ok(response)
    }

    pub fn receive_kind(&mut self, api: ApiKey, version: i16, correlation: i32) -> Result<ResponseKind, CallError> {
        let body = self.receive_body(api, version, correlation)?;
        let mut d = Decoder::shared(&body);
        let response = ResponseKind::decode(api, version, &mut d)?;
        d.finish()?;
        Ok(response)
    }

    /// Receives the next frame and returns its body. The frame must be the response to `correlation`.
    pub fn receive_body(&mut self, api: ApiKey, version: i16, correlation: i32) -> Result<Bytes, CallError> {
        let frame = self.receive_frame()?;
        let mut d = Decoder::shared(&frame);
        read_header(&mut d, api, version, correlation)?;
        Ok(frame.slice(d.position()..))
    }

    pub fn receive_frame(&mut self) -> Result<Bytes, CallError> {
        self.early.pop_front().map_or_else(|| self.read_frame(), Ok)
    }

    fn read_frame(&mut self) -> Result<Bytes, CallError> {
        let until = Instant::now() + self.patience;
        let mut size = [0u8; SIZE_BYTES];
        self.read_all(&mut size, until)?;
        let size = usize::try_from(i32::from_be_bytes(size)).unwrap_or(usize::MAX);
        if size > FRAME_MAX {
            return Err(CallError::Malformed(format!("a frame of {size} bytes")));
        }
        let mut frame = vec![0u8; size];
        self.read_all(&mut frame, until)?;
        Ok(frame.into())
    }

    fn read_all(&mut self, mut into: &mut [u8], until: Instant) -> Result<(), CallError> {
        while !into.is_empty() {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(CallError::TimedOut);
            }
            self.stream().set_read_timeout(Some(left))?;
            match self.transport.read(into) {
                Ok(0) => return Err(CallError::Closed),
                Ok(count) => into = &mut into[count..],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Closes the sending side. Responses can still be read.
    pub fn finish_sending(&mut self) -> Result<(), CallError> {
        self.transport.finish_sending()?;
        Ok(self.stream().shutdown(std::net::Shutdown::Write)?)
    }

    /// Another handle of the socket, for a thread that reads while this one writes. It bypasses TLS.
    pub fn try_clone_stream(&self) -> io::Result<TcpStream> {
        self.stream().try_clone()
    }

    pub fn peer_certificates(&self) -> impl Iterator<Item = &[u8]> {
        self.transport.peer_certificates()
    }

    /// The socket, for tests that look at its buffers.
    pub fn stream(&self) -> &TcpStream {
        self.transport.socket()
    }

    /// The socket, for callers that poll it themselves. It bypasses TLS.
    pub fn into_stream(self) -> TcpStream {
        self.transport.into_socket()
    }
}

/// A valid ApiVersions request. Clients send it first.
pub fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: KafkaString::from_static(CLIENT_ID),
        client_software_version: KafkaString::from_static("1"),
        ..ApiVersionsRequest::default()
    }
}

/// A Produce request with one batch.
pub fn produce_request(topic: &str, partition: i32, records: Bytes, acks: i16, time_max: Duration) -> ProduceRequest {
    let data = PartitionProduceData { index: partition, records: Some(records), ..PartitionProduceData::default() };
    let topic = TopicProduceData { name: KafkaString::from(topic), partition_data: vec![data], ..Default::default() };
    let timeout_ms = time_max.as_millis() as i32;
    ProduceRequest { acks, timeout_ms, topic_data: vec![topic], ..ProduceRequest::default() }
}

/// A Fetch request of a consumer for one partition. It waits until there is at least one byte.
pub fn fetch_request(topic: &str, partition: i32, offset: i64, bytes_max: i32, wait_max: Duration) -> FetchRequest {
    let partition =
        FetchPartition { partition, fetch_offset: offset, partition_max_bytes: bytes_max, ..FetchPartition::default() };
    let topic = FetchTopic { topic: KafkaString::from(topic), partitions: vec![partition], ..FetchTopic::default() };
    FetchRequest {
        max_wait_ms: wait_max.as_millis() as i32,
        min_bytes: 1,
        max_bytes: bytes_max,
        topics: vec![topic],
        ..FetchRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;
    use wire::messages::{MetadataRequest, MetadataResponse};

    const PATIENCE: Duration = Duration::from_secs(5);

    /// Starts a server that reads one request and then runs `act`.
    fn peer(act: impl FnOnce(TcpStream) + Send + 'static) -> (SocketAddr, std::thread::JoinHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound");
        let thread = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a client");
            let mut size = [0u8; 4];
            stream.read_exact(&mut size).expect("a size");
            let mut frame = vec![0; i32::from_be_bytes(size) as usize];
            stream.read_exact(&mut frame).expect("a frame");
            act(stream);
        });
        (address, thread)
    }

    #[test]
    fn an_answer_in_pieces_is_read_whole() {
        let (address, thread) = peer(|mut stream| {
            let mut out = BytesMut::new();
            let answer = MetadataResponse { controller_id: 7, ..Default::default() };
            wire::encode_response(&mut out, 12, 1, &answer).expect("it encodes");
            for byte in out {
                stream.write_all(&[byte]).expect("sent");
            }
        });
        let mut connection = Connection::open(address, PATIENCE).expect("connected");
        let answer = connection.call(12, &MetadataRequest::default()).expect("an answer");
        assert_eq!(answer.controller_id, 7);
        thread.join().expect("the peer is done");
    }

    #[test]
    fn a_close_a_wrong_answer_and_silence_are_told_apart() {
        let (address, thread) = peer(drop);
        let mut connection = Connection::open(address, PATIENCE).expect("connected");
        assert!(matches!(connection.call(12, &MetadataRequest::default()), Err(CallError::Closed)));
        thread.join().expect("the peer is done");

        let (address, thread) = peer(|mut stream| {
            let mut out = BytesMut::new();
            wire::encode_response(&mut out, 12, 99, &MetadataResponse::default()).expect("it encodes");
            stream.write_all(&out).expect("sent");
        });
        let mut connection = Connection::open(address, PATIENCE).expect("connected");
        assert!(matches!(connection.call(12, &MetadataRequest::default()), Err(CallError::Malformed(_))));
        thread.join().expect("the peer is done");

        let (address, thread) = peer(|mut stream| {
            // Waits until the client closes the connection.
            let _ = stream.read(&mut [0u8]);
        });
        let mut connection = Connection::open(address, Duration::from_millis(50)).expect("connected");
        assert!(matches!(connection.call(12, &MetadataRequest::default()), Err(CallError::TimedOut)));
        drop(connection);
        thread.join().expect("the peer is done");
    }
}
