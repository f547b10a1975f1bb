//! The TCP connections with other nodes. Each has a task that passes whole frames between its socket and the main loop.

use crate::error::DaemonError;
use base::{Monotonic, RepeatedEvents};
use bytes::{Buf, Bytes};
use node::{NetworkEvent, NetworkWork, SocketId};
use rustix::process::{Resource, getrlimit};
use settings::{BrokerSettings, HostAndPort};
use std::collections::HashMap;
use std::io;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{self, Receiver, Sender, UnboundedReceiver, UnboundedSender};
use tokio::task::AbortHandle;
use tokio::time::timeout;

/// Connections of the process beyond which a controller listener closes new ones. A node needs about four.
const CONNECTIONS_MAX: u64 = 10_000;
/// A controller listener closes a connection that takes this long for a request and its response.
const EXCHANGE_TIME_MAX: Duration = Duration::from_secs(600);
/// The largest response of another node.
const RESPONSE_BYTES_MAX: usize = 448 << 20;
/// Frames that may wait for the main loop. Beyond that, the tasks stop reading.
const QUEUE_LENGTH: usize = 64;
/// The pause after the system has refused to accept a connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// From a task to the main loop.
enum Notice {
    Accepted { stream: TcpStream, listener: String, peer_host: String },
    Event(NetworkEvent),
}

/// Dropping it closes the socket.
struct Connection {
    /// Holds one frame at most, because requests and responses take turns.
    frames: UnboundedSender<Bytes>,
    task: AbortHandle,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(crate) struct Network {
    connections: HashMap<SocketId, Connection>,
    accepted: u64,
    request_bytes_max: usize,
    notices: Receiver<Notice>,
    sender: Sender<Notice>,
}

impl Network {
    pub fn new(settings: &BrokerSettings) -> Network {
        let (sender, notices) = mpsc::channel(QUEUE_LENGTH);
        let request_bytes_max = usize::try_from(settings.typed().socket_request_max_bytes).unwrap_or(0);
        Network { connections: HashMap::new(), accepted: 0, request_bytes_max, notices, sender }
    }

    /// Binds the controller listeners. A node without peers needs none, so it goes on if it cannot bind one.
    pub async fn listen(&self, settings: &BrokerSettings) -> Result<(), DaemonError> {
        let cluster = settings.cluster();
        for listener in cluster.controller_listeners {
            match bind(&listener.bind).await {
                Ok(socket) => drop(tokio::spawn(accept(socket, listener.name, self.sender.clone()))),
                Err(error) => {
                    let address = format!("{}:{}", listener.bind.host, listener.bind.port);
                    let error = DaemonError::ControllerListener { address, error };
                    if cluster.has_peers {
                        return Err(error);
                    }
                    tracing::warn!(%error, "this node serves clients, but no other node can join it");
                }
            }
        }
        Ok(())
    }

    /// The next event. Dropping the future loses none.
    pub async fn next(&mut self) -> NetworkEvent {
        loop {
            match self.notices.recv().await.expect("this type keeps a sender") {
                Notice::Accepted { .. } if self.connections.len() as u64 >= connections_max() => {}
                Notice::Accepted { stream, listener, peer_host } => {
                    self.accepted += 1;
                    let socket = SocketId::Accepted(self.accepted);
                    let bytes_max = self.request_bytes_max;
                    self.start(socket, |task| task.serve(stream, bytes_max));
                    return NetworkEvent::Accepted { socket, listener, peer_host };
                }
                Notice::Event(event) => {
                    if let NetworkEvent::Closed { socket, .. } = &event {
                        self.connections.remove(socket);
                    }
                    return event;
                }
            }
        }
    }

    pub fn carry_out(&mut self, work: NetworkWork) {
        match work {
            NetworkWork::Connect { socket, host, port, .. } => self.start(socket, |task| task.dial(host, port)),
            NetworkWork::Send { socket, frame } => {
                // If the task has ended, its `Closed` is on the way.
                let _result = self.connections.get(&socket).map(|connection| connection.frames.send(frame));
            }
            NetworkWork::Close { socket } => drop(self.connections.remove(&socket)),
        }
    }

    fn start<F>(&mut self, socket: SocketId, run: impl FnOnce(SocketTask) -> F)
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let (frames, outgoing) = mpsc::unbounded_channel();
        let sender = self.sender.clone();
        let running = run(SocketTask { socket, outgoing, sender: sender.clone() });
        let task = tokio::spawn(async move {
            let reason = match running.await {
                Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => error.to_string(),
                _ => "the other node closed the connection".to_owned(),
            };
            // This fails only when the process ends.
            let _result = sender.send(Notice::Event(NetworkEvent::Closed { socket, reason })).await;
        });
        self.connections.insert(socket, Connection { frames, task: task.abort_handle() });
    }
}

/// Leaves half of the file descriptors to the metadata files and to the node's own requests.
fn connections_max() -> u64 {
    getrlimit(Resource::Nofile).current.map_or(CONNECTIONS_MAX, |limit| CONNECTIONS_MAX.min(limit / 2))
}

/// As in Kafka, a listener without a host takes all addresses.
async fn bind(address: &HostAndPort) -> io::Result<TcpListener> {
    if !address.host.is_empty() {
        return TcpListener::bind((address.host.as_str(), address.port)).await;
    }
    match TcpListener::bind(("::", address.port)).await {
        Err(error) if error.kind() != io::ErrorKind::AddrInUse => TcpListener::bind(("0.0.0.0", address.port)).await,
        bound => bound,
    }
}

async fn accept(socket: TcpListener, listener: String, sender: Sender<Notice>) {
    let mut failures = RepeatedEvents::default();
    let start = Instant::now();
    loop {
        match socket.accept().await {
            Ok((stream, peer)) => {
                let peer_host = peer.ip().to_canonical().to_string();
                if sender.send(Notice::Accepted { stream, listener: listener.clone(), peer_host }).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                if let Some(reason) = failures.error_begins(Monotonic::ZERO + start.elapsed(), &error) {
                    tracing::warn!(
                        listener,
                        "cannot accept connections of other nodes; the node tries again: {reason}"
                    );
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

struct SocketTask {
    socket: SocketId,
    outgoing: UnboundedReceiver<Bytes>,
    sender: Sender<Notice>,
}

impl SocketTask {
    /// Reads the next request only when the last one is answered, so a peer occupies memory for one frame.
    async fn serve(mut self, stream: TcpStream, bytes_max: usize) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut stream = BufReader::new(stream);
        loop {
            let exchange = async {
                self.receive(&mut stream, bytes_max).await?;
                write_frame(&mut stream, self.outgoing.recv().await).await
            };
            timeout(EXCHANGE_TIME_MAX, exchange).await??;
        }
    }

    async fn dial(mut self, host: String, port: u16) -> io::Result<()> {
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        let mut stream = BufReader::new(stream);
        loop {
            let request = tokio::select! {
                request = self.outgoing.recv() => request,
                // The end of an unused connection is noticed before a request is lost on it.
                read = stream.read_u8() => return read.and(Err(io::Error::other("bytes came without a request"))),
            };
            write_frame(&mut stream, request).await?;
            self.receive(&mut stream, RESPONSE_BYTES_MAX).await?;
        }
    }

    async fn receive(&self, stream: &mut (impl AsyncRead + Unpin), bytes_max: usize) -> io::Result<()> {
        let size = stream.read_u32().await?;
        if size as usize > bytes_max {
            let text = format!(
                "a frame of {size} bytes exceeds the limit of {bytes_max}; the peer may not speak Kafka's protocol in plaintext"
            );
            return Err(io::Error::other(text));
        }
        // The buffer grows with the bytes that arrive, and not with the size that the peer claims.
        let mut frame = Vec::new();
        if stream.take(size.into()).read_to_end(&mut frame).await? < size as usize {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let event = NetworkEvent::Frame { socket: self.socket, frame: frame.into() };
        self.sender.send(Notice::Event(event)).await.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// `frame` is `None` if the main loop has closed the connection.
async fn write_frame(stream: &mut (impl AsyncWrite + Unpin), frame: Option<Bytes>) -> io::Result<()> {
    let frame = frame.ok_or(io::ErrorKind::BrokenPipe)?;
    let size = i32::try_from(frame.len()).map_err(io::Error::other)?.to_be_bytes();
    stream.write_all_buf(&mut Buf::chain(&size[..], frame)).await
}
