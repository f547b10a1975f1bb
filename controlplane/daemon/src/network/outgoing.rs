//! A connection to a controller or a broker: TLS, the login, and then one request at a time.

use super::failures::{in_time, is_hang_up};
use super::frames::FrameStream;
use super::handshake_thread::HandshakeThread;
use super::task::{SocketTask, now};
use sasl::{ClientLogin, ClientStep, LOGIN_FRAME_BYTES_MAX, SaslClient, SaslError};
use settings::{BrokerSettings, HostAndPort};
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use tls::{ClientTls, Renewing, TlsError};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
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
}

impl Dialer {
    pub fn new(listener: String, sasl: Result<Option<SaslClient>, SaslError>) -> Arc<Dialer> {
        Arc::new(Dialer { listener, stores: Mutex::default(), sasl, thread: HandshakeThread::default() })
    }

    pub async fn dial(
        self: Arc<Self>,
        mut task: SocketTask,
        to: HostAndPort,
        settings: BrokerSettings,
    ) -> io::Result<Infallible> {
        let mut login = self.sasl.clone().map_err(io::Error::other)?.map(ClientLogin::new);
        let socket = TcpStream::connect((to.host.as_str(), to.port)).await?;
        socket.set_nodelay(true)?;
        let mut stream = if settings.security_protocol(&self.listener).has_tls() {
            let handshake = Arc::clone(&self).handshake(socket, to.host, settings);
            securing("the TLS handshake", self.thread.run(handshake)).await?
        } else {
            FrameStream::new(socket)
        };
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

    async fn handshake(
        self: Arc<Self>,
        socket: TcpStream,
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
