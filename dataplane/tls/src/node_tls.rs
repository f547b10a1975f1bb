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
    shared: Arc<Mutex<Shared<T>>>,
    /// As this core knew them when it made this value.
    settings: Numbered,
}

#[derive(Debug)]
struct Shared<T> {
    stores: Renewing<T>,
    /// The newest that any handshake has brought.
    settings: Numbered,
}

/// All cores get the same changes of the settings, so they number them alike.
#[derive(Clone, Debug)]
struct Numbered {
    number: u64,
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
        let settings = Numbered { number: 0, properties: Arc::new(properties.clone()) };
        let shared = Shared { stores: Renewing::new(properties)?, settings: settings.clone() };
        Ok(SharedStores { shared: Arc::new(Mutex::new(shared)), settings })
    }

    fn on_settings(&mut self, settings: &BrokerSettings) {
        self.settings.number += 1;
        self.settings.properties = Arc::new(settings.security_properties(self.settings.properties.listener()));
    }

    /// May read files.
    pub(crate) fn newest(&self) -> Result<T, TlsError> {
        let Shared { stores, settings } = &mut *self.shared.lock().expect("a panic ends the process");
        if settings.number < self.settings.number {
            *settings = self.settings.clone();
        }
        stores.refresh(&settings.properties);
        stores.usable().cloned()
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
            Side::Server(stores) => stores.settings.properties.listener(),
            Side::Client { stores, .. } => stores.settings.properties.listener(),
        }
    }

    /// Whether a trust store decides which clients get in, or who they are.
    pub fn checks_clients(&self) -> bool {
        matches!(self, Side::Server(stores) if client_auth(&stores.settings.properties) != "none")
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
