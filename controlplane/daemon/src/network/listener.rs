//! What the connections of a controller listener share, and their TLS handshake.

use super::failures::in_time;
use super::frames::FrameStream;
use super::handshake_thread::HandshakeThread;
use base::Principal;
use sasl::SaslServer;
use settings::BrokerSettings;
use std::io;
use std::sync::Arc;
use tls::{Renewing, ServerTls};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio_rustls::TlsAcceptor;

pub(super) struct Listener {
    pub name: String,
    stores: Option<Arc<Mutex<Renewing<ServerTls>>>>,
    pub sasl: Option<SaslServer>,
    pub thread: HandshakeThread,
    /// For the jobs that call the library of Kerberos.
    pub kerberos_thread: HandshakeThread,
    pub request_bytes_max: usize,
}

impl Listener {
    /// Reads the stores and the JAAS file.
    pub fn new(settings: &BrokerSettings, name: String) -> Result<Listener, String> {
        let properties = settings.security_properties(&name);
        let stores = properties.protocol().has_tls().then(|| Renewing::new(properties));
        let stores = stores.transpose().map_err(|error| format!("the listener {name}: {error}"))?;
        let sasl = sasl::listener_server(settings, &name).map_err(|error| error.to_string())?;
        Ok(Listener {
            name,
            stores: stores.map(Mutex::new).map(Arc::new),
            sasl: sasl.inspect(SaslServer::prefetch_keys),
            thread: HandshakeThread::default(),
            kerberos_thread: HandshakeThread::default(),
            request_bytes_max: usize::try_from(settings.typed().socket_request_max_bytes).unwrap_or(0),
        })
    }

    pub fn is_plaintext(&self) -> bool {
        self.stores.is_none() && self.sasl.is_none()
    }

    /// Also returns the principal, if TLS decides it.
    pub async fn handshake(
        &self,
        socket: TcpStream,
        settings: BrokerSettings,
    ) -> io::Result<(FrameStream, Option<Principal>)> {
        let Some(stores) = self.stores.clone() else { return Ok((FrameStream::new(socket), None)) };
        let name = self.name.clone();
        let handshake = async move {
            let properties = settings.security_properties(&name);
            let server = {
                let mut stores = stores.lock().await;
                stores.refresh(&properties);
                stores.usable().map_err(io::Error::other)?.clone()
            };
            let stream = TlsAcceptor::from(server.config()).accept(socket).await?;
            let chain = stream.get_ref().1.peer_certificates();
            let principal = (!properties.protocol().has_sasl()).then(|| server.principal(chain));
            Ok((FrameStream::new(stream), principal.transpose().map_err(io::Error::other)?))
        };
        in_time("the TLS handshake", self.thread.run(handshake)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trusting(authority: &str) -> BrokerSettings {
        const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/tls");
        let set = [
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL".to_owned(),
            "ssl.client.auth=required".to_owned(),
            format!("ssl.keystore.location={GOLDEN}/node.pem"),
            format!("ssl.truststore.location={GOLDEN}/{authority}"),
        ];
        settings::NodeConfig::laptop(&set).unwrap().broker
    }

    #[tokio::test]
    async fn a_replaced_authority_is_not_trusted_while_its_successor_is_missing() {
        let listener = Listener::new(&trusting("ca.pem"), "CONTROLLER".to_owned()).unwrap();
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(port.local_addr().unwrap()).await.unwrap();
        let error = listener.handshake(socket, trusting("missing.pem")).await.err().unwrap();
        assert!(error.to_string().contains("cannot be used"), "{error}");
    }
}
