//! Which logins the settings of a node ask for. Finding that out may read files. A listener without SASL
//! gives `None`, whatever the SASL settings say.

use crate::jaas::Jaas;
use crate::kerberos::options::keytab;
use crate::{Mechanism, SaslClient, SaslError, SaslServer};
use base::ListenerId;
use settings::BrokerSettings;
use std::path::PathBuf;

const BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";

/// The logins of a data plane. All cores share it. The default has no SASL.
#[derive(Clone, Debug, Default)]
pub struct NodeSasl {
    /// By `ListenerId`.
    listeners: Vec<Option<SaslServer>>,
    to_brokers: Option<Result<SaslClient, SaslError>>,
}

impl NodeSasl {
    /// `listeners` are the names by `ListenerId`. Begins to fetch their signing keys.
    pub fn new(settings: &BrokerSettings, listeners: &[String]) -> Result<NodeSasl, SaslError> {
        let listeners = listeners.iter().map(|name| listener_server(settings, name)).collect::<Result<Vec<_>, _>>()?;
        listeners.iter().flatten().for_each(SaslServer::prefetch_keys);
        Ok(NodeSasl { listeners, to_brokers: broker_client(settings).transpose() })
    }

    pub fn of_listener(&self, listener: ListenerId) -> Option<&SaslServer> {
        self.listeners.get(usize::from(listener.0))?.as_ref()
    }

    pub fn accepts_kerberos(&self) -> bool {
        self.listeners.iter().flatten().any(SaslServer::offers_kerberos)
    }

    pub fn logs_in_with_kerberos(&self) -> bool {
        matches!(&self.to_brokers, Some(Ok(client)) if client.mechanism() == Mechanism::Gssapi)
    }

    /// Fails on a node that has started without peers and without credentials of its own.
    pub fn to_brokers(&self) -> Result<Option<SaslClient>, SaslError> {
        self.to_brokers.clone().transpose()
    }
}

pub fn listener_server(settings: &BrokerSettings, listener: &str) -> Result<Option<SaslServer>, SaslError> {
    let properties = settings.security_properties(listener);
    let server = properties.protocol().has_sasl().then(|| SaslServer::new(&properties));
    server.transpose().map_err(|error| error.within(format_args!("the listener {listener}")))
}

/// How this node logs in at other brokers.
pub fn broker_client(settings: &BrokerSettings) -> Result<Option<SaslClient>, SaslError> {
    client(settings, &settings.cluster().inter_broker_listener, BROKER_MECHANISM)
}

/// How this node logs in at controllers.
pub fn controller_client(settings: &BrokerSettings) -> Result<Option<SaslClient>, SaslError> {
    client(settings, &settings.cluster().controller_listener_name, CONTROLLER_MECHANISM)
}

fn client(settings: &BrokerSettings, listener: &str, setting: &str) -> Result<Option<SaslClient>, SaslError> {
    let properties = settings.security_properties(listener);
    let mechanism = settings.text(setting).unwrap_or_default();
    let client = properties.protocol().has_sasl().then(|| SaslClient::of_node(&properties, setting, mechanism));
    client.transpose().map_err(|error| at_peers(error, listener))
}

fn at_peers(error: SaslError, listener: &str) -> SaslError {
    error.within(format_args!("logins at the listener {listener} of other nodes"))
}

/// The keytab that the login module of a listener with SASL names.
pub fn keytab_path(settings: &BrokerSettings, listener: &str) -> Option<PathBuf> {
    let properties = settings.security_properties(listener).for_mechanism(Mechanism::Gssapi.name());
    let jaas = properties.protocol().has_sasl().then(|| Jaas::of_node(&properties, Mechanism::Gssapi))?;
    keytab(&jaas.ok()?).map(|keytab| keytab.path.into())
}

/// Fails if a listener, or a connection to a peer, could not use SASL. Contacts no server. A node without peers needs
/// no credentials of its own.
pub fn check_settings(settings: &BrokerSettings) -> Result<(), String> {
    check(settings).map_err(|error| error.to_string())
}

fn check(settings: &BrokerSettings) -> Result<(), SaslError> {
    for (name, _) in settings.list("listeners").iter().filter_map(|listener| listener.split_once("://")) {
        listener_server(settings, &name.to_uppercase())?;
    }
    let cluster = settings.cluster();
    if cluster.has_peers
        && let Some(client) = controller_client(settings)?
    {
        client.check().map_err(|error| at_peers(error, &cluster.controller_listener_name))?;
        if cluster.is_controller {
            check_enabled(settings, &cluster.controller_listener_name, CONTROLLER_MECHANISM)?;
        }
    }
    if cluster.has_peers
        && cluster.is_broker
        && let Some(client) = broker_client(settings)?
    {
        client.check().map_err(|error| at_peers(error, &cluster.inter_broker_listener))?;
        check_enabled(settings, &cluster.inter_broker_listener, BROKER_MECHANISM)?;
    }
    Ok(())
}

/// Peers with the same settings have to be able to log in here.
fn check_enabled(settings: &BrokerSettings, listener: &str, setting: &str) -> Result<(), SaslError> {
    let name = settings.text(setting).unwrap_or_default();
    if settings.security_properties(listener).list("sasl.enabled.mechanisms").contains(&name) {
        return Ok(());
    }
    Err(SaslError::new(format!("{setting} is {name}; add that to sasl.enabled.mechanisms of the listener {listener}")))
}
