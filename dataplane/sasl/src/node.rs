//! Which logins the settings of a node ask for. Each function may read files. It returns `None` for a listener without
//! SASL, whatever the SASL settings say.

use crate::{SaslClient, SaslError, SaslServer};
use settings::BrokerSettings;

pub fn listener_server(settings: &BrokerSettings, listener: &str) -> Result<Option<SaslServer>, SaslError> {
    let properties = settings.security_properties(listener);
    let server = properties.protocol().has_sasl().then(|| SaslServer::new(&properties));
    server.transpose().map_err(|error| error.within(format_args!("the listener {listener}")))
}

/// How this node logs in at other brokers.
pub fn broker_client(settings: &BrokerSettings) -> Result<Option<SaslClient>, SaslError> {
    client(settings, &settings.cluster().inter_broker_listener, "sasl.mechanism.inter.broker.protocol")
}

/// How this node logs in at controllers.
pub fn controller_client(settings: &BrokerSettings) -> Result<Option<SaslClient>, SaslError> {
    client(settings, &settings.cluster().controller_listener_name, "sasl.mechanism.controller.protocol")
}

fn client(settings: &BrokerSettings, listener: &str, setting: &str) -> Result<Option<SaslClient>, SaslError> {
    let properties = settings.security_properties(listener);
    let mechanism = settings.text(setting).unwrap_or_default();
    let client = properties.protocol().has_sasl().then(|| SaslClient::of_node(&properties, setting, mechanism));
    client.transpose().map_err(|error| error.within(format_args!("logins at the listener {listener} of other nodes")))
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
    if cluster.has_peers {
        controller_client(settings)?;
    }
    if cluster.has_peers && cluster.is_broker {
        broker_client(settings)?;
    }
    Ok(())
}
