//! The TLS of a data plane: its listeners, and its connections to other brokers.

use crate::config::{ClientTls, ServerTls, client_auth};
use crate::error::TlsError;
use crate::renewing::{FromProperties, Renewing};
use base::ListenerId;
use settings::{BrokerSettings, SecurityProperties};
use std::sync::{Arc, Mutex};

/// The stores of a listener. All cores share them, but only handshake threads take the lock.
#[derive(Clone, Debug)]
pub struct SharedStores<T> {
    stores: Arc<Mutex<Renewing<T>>>,
    /// The settings as this core knows them.
    properties: Arc<SecurityProperties>,
}

impl<T: FromProperties + Clone> SharedStores<T> {
    fn of_listener(settings: &BrokerSettings, listener: &str) -> Result<Option<SharedStores<T>>, TlsError> {
        let properties = settings.security_properties(listener);
        if !properties.protocol().has_tls() {
            return Ok(None);
        }
        SharedStores::new(properties).map(Some).map_err(|error| error.within(format_args!("listener {listener}")))
    }

    fn new(properties: SecurityProperties) -> Result<SharedStores<T>, TlsError> {
        let stores = Arc::new(Mutex::new(Renewing::new(properties.clone())?));
        Ok(SharedStores { stores, properties: Arc::new(properties) })
    }

    fn on_settings(&mut self, settings: &BrokerSettings) {
        self.properties = Arc::new(settings.security_properties(self.properties.listener()));
    }

    /// May read files.
    pub(crate) fn newest(&self) -> T {
        let mut stores = self.stores.lock().expect("a panic ends the process");
        stores.refresh(&self.properties);
        stores.current().clone()
    }
}

/// This node's part in a handshake.
#[derive(Clone, Debug)]
pub enum Side {
    Server(SharedStores<ServerTls>),
    Client { stores: SharedStores<ClientTls>, host: String },
}

impl Side {
    /// The listener whose settings apply.
    pub fn listener(&self) -> &str {
        match self {
            Side::Server(stores) => stores.properties.listener(),
            Side::Client { stores, .. } => stores.properties.listener(),
        }
    }

    /// Whether a trust store decides which clients get in, or who they are.
    pub fn checks_clients(&self) -> bool {
        matches!(self, Side::Server(stores) if client_auth(&stores.properties) != "none")
    }

    /// Reads the stores.
    pub fn server(properties: SecurityProperties) -> Result<Side, TlsError> {
        SharedStores::new(properties).map(Side::Server)
    }

    /// Reads the stores.
    pub fn client(properties: SecurityProperties, host: &str) -> Result<Side, TlsError> {
        Ok(Side::Client { stores: SharedStores::new(properties)?, host: host.to_owned() })
    }
}

/// Each core has a clone. The default has no TLS.
#[derive(Clone, Debug, Default)]
pub struct NodeTls {
    /// By `ListenerId`.
    listeners: Vec<Option<SharedStores<ServerTls>>>,
    to_brokers: Option<SharedStores<ClientTls>>,
}

impl NodeTls {
    /// Reads the stores. `listeners` are the names by `ListenerId`.
    pub fn new(settings: &BrokerSettings, listeners: &[String]) -> Result<NodeTls, TlsError> {
        let between_brokers = settings.cluster().inter_broker_listener;
        Ok(NodeTls {
            listeners: listeners.iter().map(|it| SharedStores::of_listener(settings, it)).collect::<Result<_, _>>()?,
            to_brokers: SharedStores::of_listener(settings, &between_brokers)?,
        })
    }

    pub fn is_used(&self) -> bool {
        self.to_brokers.is_some() || self.listeners.iter().any(Option::is_some)
    }

    /// Later handshakes use these settings.
    pub fn on_settings(&mut self, settings: &BrokerSettings) {
        self.listeners.iter_mut().flatten().for_each(|stores| stores.on_settings(settings));
        if let Some(stores) = &mut self.to_brokers {
            stores.on_settings(settings);
        }
    }

    /// `None` if the listener has no TLS.
    pub fn of_listener(&self, listener: ListenerId) -> Option<Side> {
        self.listeners.get(usize::from(listener.0))?.clone().map(Side::Server)
    }

    /// `None` if brokers talk without TLS.
    pub fn to_broker(&self, host: &str) -> Option<Side> {
        Some(Side::Client { stores: self.to_brokers.clone()?, host: host.to_owned() })
    }
}
