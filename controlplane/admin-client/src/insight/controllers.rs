//! Asks the nodes that are only controllers. No broker passes such a question on, so this connects to their listeners.
//! A check of health never logs in there: the listener may have other users, and would log the failure.

use super::portraits::{NodeProduct, Portrait, says_how_to_connect, status_request};
use super::{INQUIRY_VERSION, voter_endpoints};
use crate::features::ALL_FEATURES_VERSION;
use crate::settings::{SettingEntry, SettingsOwner, settings_in, settings_request};
use base::SortedMap;
use client::connection::{CallError, ClientSecurity, Connection, api_versions_request};
use client::{Address, ClientError, ClientResult, Cluster, ErrorKind};
use names::{DialError, Resolver, dial};
use std::time::Duration;
use wire::ApiKey;

/// For each step. Many networks keep clients away from the controllers.
const PATIENCE: Duration = Duration::from_secs(2);

/// `settings` are the security settings of a broker. A node that this client cannot talk to has no portrait.
pub(crate) fn portray_controllers(
    cluster: &mut Cluster,
    nodes: &[i32],
    settings: &SortedMap<String, String>,
) -> SortedMap<i32, Portrait> {
    let endpoints = cluster.within(cluster.detail_time(), voter_endpoints).unwrap_or_default();
    let own = cluster.config().security();
    std::thread::scope(|scope| {
        let visits = nodes.iter().filter_map(|node| {
            let (listener, address) = endpoints.get(node)?;
            let way = WayIn::to(listener, settings, own)?;
            Some((*node, std::thread::Builder::new().spawn_scoped(scope, move || way.visit(*node, address)).ok()?))
        });
        let visits: Vec<_> = visits.collect();
        visits.into_iter().filter_map(|(node, visit)| Some((node, visit.join().ok()??))).collect()
    })
}

/// The settings of a voter. `of_broker` are those of any broker. If the listener has the protocol of this client, the
/// client logs in there.
pub fn controller_settings(
    cluster: &mut Cluster,
    node: i32,
    of_broker: &[SettingEntry],
) -> ClientResult<Vec<SettingEntry>> {
    let unreachable = |reason: String| ClientError::new(ErrorKind::Unreachable, reason);
    let endpoint = voter_endpoints(cluster)?.remove(&node);
    let (listener, address) =
        endpoint.ok_or_else(|| unreachable("the cluster does not tell its address".to_owned()))?;
    let security = of_broker.iter().filter(|it| says_how_to_connect(&it.name));
    let security = security.filter_map(|it| Some((it.name.clone(), it.value.clone()?))).collect();
    let own = cluster.config().security();
    let way = WayIn::to(&listener, &security, own).and_then(|way| way.with_login(own));
    let security = way.ok_or_else(|| unreachable(format!("its listener {listener} needs other security settings")))?;
    let owner = SettingsOwner::Node(node);
    let patience = cluster.detail_time();
    let ask = |stream| {
        let mut connection = Connection::over_secured(stream, &address.host, patience, &security)?;
        connection.call(INQUIRY_VERSION, &settings_request(owner, None))
    };
    match dial(Resolver::system(), &address.host, address.port, patience, ask) {
        Ok(response) => settings_in(response, owner),
        Err(DialError::Connect(error)) => Err(unreachable(format!("cannot connect to {address}: {error}"))),
        Err(DialError::Greeting(error)) => Err(unreachable(format!("cannot talk to {address}: {error}"))),
    }
}

struct WayIn {
    security: ClientSecurity,
    /// Before a login, such a listener answers only ApiVersions.
    has_sasl: bool,
}

impl WayIn {
    /// `None` if the handshake would fail, or if the listener's protocol is unknown.
    fn to(listener: &str, settings: &SortedMap<String, String>, own: &ClientSecurity) -> Option<WayIn> {
        let mut protocols =
            settings.get("listener.security.protocol.map")?.split(',').filter_map(|it| it.split_once(':'));
        let named = protocols.find(|(name, _)| name.trim().eq_ignore_ascii_case(listener));
        let protocol = named.map_or("PLAINTEXT", |(_, protocol)| protocol.trim()).to_uppercase();
        let has_sasl = protocol.starts_with("SASL");
        if !protocol.ends_with("SSL") {
            return Some(WayIn { security: ClientSecurity::default(), has_sasl });
        }
        // With SASL, only the listener's own setting counts.
        let general = settings.get("ssl.client.auth").filter(|_| !has_sasl);
        let client_auth =
            settings.get(&format!("listener.name.{}.ssl.client.auth", listener.to_lowercase())).or(general);
        let lacks_certificate = client_auth.is_some_and(|it| it == "required") && !own.has_certificate();
        (own.has_tls() && !lacks_certificate).then(|| WayIn { security: own.without_login(), has_sasl })
    }

    /// A password that is meant for TLS never travels without it.
    fn with_login(self, own: &ClientSecurity) -> Option<ClientSecurity> {
        match self.has_sasl {
            true => (own.has_login() && own.has_tls() == self.security.has_tls()).then(|| own.clone()),
            false => Some(self.security),
        }
    }

    fn visit(&self, node: i32, address: &Address) -> Option<Portrait> {
        let talk =
            |stream| self.portray(node, Connection::over_secured(stream, &address.host, PATIENCE, &self.security)?);
        dial(Resolver::system(), &address.host, address.port, PATIENCE, talk).ok()
    }

    fn portray(&self, node: i32, mut connection: Connection) -> Result<Portrait, CallError> {
        let mut portrait = Portrait::default();
        // DescribeQuorum names the listeners since Kafka 3.9, which also has this version.
        let versions = connection.call(ALL_FEATURES_VERSION, &api_versions_request())?;
        let lists = |api: ApiKey| versions.api_keys.iter().any(|listed| listed.api_key == api.code());
        // Kafka's controllers list this API without serving it.
        if lists(ApiKey::DescribeUserScramCredentials) {
            portrait.add_kafka_release(&versions);
        } else if lists(ApiKey::Vote) {
            portrait.product = Some(NodeProduct::Pollux);
            if !self.has_sasl
                && let Ok(response) = connection.call(INQUIRY_VERSION, &status_request(node, false))
            {
                portrait.add_response(&response);
            }
        }
        portrait.add_shown_certificates(&connection);
        Ok(portrait)
    }
}
