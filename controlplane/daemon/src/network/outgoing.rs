//! A connection to a controller or a broker: TLS, the login, and then one request at a time.

use super::failures::{in_time, is_hang_up};
use super::frames::{Duplex, FrameStream};
use super::handshake_thread::HandshakeThread;
use super::task::{DialedAddress, Notice, SocketTask, now};
use super::tunnel;
use names::{Resolver, attempt_time};
use sasl::{ClientLogin, ClientStep, LOGIN_FRAME_BYTES_MAX, SaslClient, SaslError};
use settings::{BrokerSettings, HostAndPort};
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tls::{ClientTls, Renewing, TlsError};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;

/// The largest response of another node.
const RESPONSE_BYTES_MAX: usize = 448 << 20;

/// Connects to one listener of other nodes. A node that never does needs no valid settings for it.
pub(super) struct Dialer {
    listener: String,
    /// Read for the first connection.
    stores: Mutex<Option<Renewing<ClientTls>>>,
    sasl: Result<Option<SaslClient>, SaslError>,
    /// Not that of a listener, so strangers cannot delay it.
    thread: HandshakeThread,
    /// The data plane's socket for tunnels, if this node has the listener on a port.
    tunnel: Option<PathBuf>,
}

impl Dialer {
    pub fn new(listener: String, sasl: Result<Option<SaslClient>, SaslError>, tunnel: Option<PathBuf>) -> Arc<Dialer> {
        Arc::new(Dialer { listener, stores: Mutex::default(), sasl, thread: HandshakeThread::default(), tunnel })
    }

    pub async fn dial(
        self: Arc<Self>,
        mut task: SocketTask,
        to: HostAndPort,
        settings: BrokerSettings,
    ) -> io::Result<Infallible> {
        let client = self.sasl.clone().map_err(io::Error::other)?;
        let mut login = client.map(|client| ClientLogin::new(client).at_host(&to.host));
        let mut stream = self.connect(Resolver::system(), &task, &to, &settings).await?;
        loop {
            let request = tokio::select! {
                request = task.next_to_send() => request?,
                // The end of an unused connection is noticed before a request is lost on it.
                error = stream.failure() => return Err(error),
            };
            if let Some(login) = &mut login {
                securing("the login", log_in_if_due(&mut stream, login)).await?;
            }
            stream.write(request).await?;
            task.deliver(stream.read(RESPONSE_BYTES_MAX).await?).await?;
        }
    }

    /// Tries each address (dataplane/NETWORK.md rule 12). While one is silent, it repeats that until the socket is
    /// closed.
    async fn connect(
        self: &Arc<Self>,
        resolver: &Resolver,
        task: &SocketTask,
        to: &HostAndPort,
        settings: &BrokerSettings,
    ) -> io::Result<FrameStream> {
        let began = Instant::now();
        loop {
            let time = attempt_time(began.elapsed());
            let mut handshake_error = None;
            let mut connect_error = None;
            let mut is_any_silent = false;
            for address in resolver.addresses_async(&to.host, to.port, sleep).await? {
                task.notify(Notice::Dialing(task.socket, DialedAddress { host: to.host.clone(), address })).await?;
                match timeout(time, self.open(address)).await {
                    Ok(Ok(socket)) => match self.secure(socket, &to.host, settings).await {
                        Ok(stream) => return Ok(stream),
                        Err(error) => handshake_error = Some(error),
                    },
                    Ok(Err(error)) => connect_error = Some(error),
                    Err(_) => is_any_silent = true,
                }
                resolver.on_failed(&to.host, address);
            }
            if let Some(error) = handshake_error.or(connect_error.filter(|_| !is_any_silent)) {
                return Err(error);
            }
        }
    }

    async fn open(&self, address: SocketAddr) -> io::Result<Box<dyn Duplex>> {
        if let Some(path) = &self.tunnel
            && let Some(stream) = tunnel::open(path, address).await?
        {
            return Ok(Box::new(stream));
        }
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        // Otherwise the kernel goes on sending a request that was given up. A transaction marker could then arrive after
        // its repetition, and end the producer's next transaction.
        socket.set_zero_linger()?;
        Ok(Box::new(socket))
    }

    async fn secure(
        self: &Arc<Self>,
        socket: Box<dyn Duplex>,
        host: &str,
        settings: &BrokerSettings,
    ) -> io::Result<FrameStream> {
        if !settings.security_protocol(&self.listener).has_tls() {
            return Ok(FrameStream::new(socket));
        }
        let handshake = Arc::clone(self).handshake(socket, host.to_owned(), settings.clone());
        securing("the TLS handshake", self.thread.run(handshake)).await
    }

    async fn handshake(
        self: Arc<Self>,
        socket: Box<dyn Duplex>,
        host: String,
        settings: BrokerSettings,
    ) -> io::Result<FrameStream> {
        let connector = self.connector(&settings).await.map_err(io::Error::other)?;
        let name = tls::server_name(&host).map_err(io::Error::other)?;
        Ok(FrameStream::new(connector.connect(name, socket).await?))
    }

    async fn connector(&self, settings: &BrokerSettings) -> Result<TlsConnector, TlsError> {
        let properties = settings.security_properties(&self.listener);
        let mut stores = self.stores.lock().await;
        let stores = match &mut *stores {
            Some(stores) => stores,
            unread => unread.insert(Renewing::new(properties.clone())?),
        };
        stores.refresh(&properties);
        Ok(stores.usable()?.config().into())
    }
}

/// A listener with another security protocol just closes the connection.
async fn securing<T>(what: &str, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    match in_time(what, work).await {
        Err(error) if is_hang_up(&error) => Err(io::Error::other(format!(
            "the other node closed the connection during {what}; look at its log, and check that it has the same \
             listener.security.protocol.map"
        ))),
        result => result,
    }
}

async fn log_in_if_due(stream: &mut FrameStream, login: &mut ClientLogin) -> io::Result<()> {
    let Some(mut request) = login.begin_if_due(now().monotonic) else { return Ok(()) };
    loop {
        stream.write_sized(&request).await?;
        let response = stream.read(LOGIN_FRAME_BYTES_MAX).await?;
        request = match login.on_frame(now().monotonic, &response).map_err(io::Error::other)? {
            ClientStep::Send(request) => request,
            ClientStep::Work(job) => {
                login.on_job(tokio::task::spawn_blocking(|| job.run()).await?).map_err(io::Error::other)?
            }
            ClientStep::Done => return Ok(()),
        };
    }
}

/// Other systems have only one loopback address.
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;
    use std::net::SocketAddr;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;
    use tokio::net::{TcpListener, TcpSocket};
    use tokio::sync::mpsc;

    #[tokio::test]
    async fn a_connection_that_is_given_up_is_reset() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let dialer = Dialer::new("PLAINTEXT".to_owned(), Ok(None), None);
        let socket = dialer.open(listener.local_addr().unwrap()).await.unwrap();
        let mut accepted = FrameStream::new(listener.accept().await.unwrap().0);
        let settings = settings::NodeConfig::laptop(&[]).unwrap().broker;
        drop(dialer.secure(socket, "peer", &settings).await.unwrap());
        assert_eq!(accepted.failure().await.kind(), io::ErrorKind::ConnectionReset);
    }

    #[tokio::test]
    async fn a_connection_to_a_silent_address_follows_the_name_when_it_moves() {
        let moved = TcpListener::bind("127.0.8.3:0").await.unwrap();
        let port = moved.local_addr().unwrap().port();
        let [silent, closed, new] = [1, 2, 3].map(|last| SocketAddr::from(([127, 0, 8, last], port)));
        // A listener with a full backlog answers no SYN.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(silent).unwrap();
        let _listener = socket.listen(0).unwrap();
        let _backlog = TcpStream::connect(silent).await.unwrap();
        let has_moved = AtomicBool::new(false);
        let resolver = Resolver::new(move |_| {
            Ok(if has_moved.swap(true, Ordering::Relaxed) { vec![closed, new] } else { vec![silent] })
        });

        let (sender, _notices) = mpsc::channel(64);
        let task = SocketTask { socket: node::SocketId::Dialed(1), outgoing: mpsc::unbounded_channel().1, sender };
        let settings = settings::NodeConfig::laptop(&[]).unwrap().broker;
        let to = HostAndPort { host: "peer".to_owned(), port };
        let dialer = Dialer::new("PLAINTEXT".to_owned(), Ok(None), None);
        let both = async { tokio::try_join!(dialer.connect(&resolver, &task, &to, &settings), moved.accept()) };
        timeout(Duration::from_secs(30), both).await.unwrap().unwrap();
        assert_eq!(resolver.addresses("peer", port, Duration::ZERO).unwrap(), [new, closed]);
    }
}
