//! The certificates of the node: the check of new ones, and when they expire, for the metrics and for inquiries. Both
//! look for renewed stores when they are asked.

use crate::prometheus::{Page, escaped};
use base::{ColdSort, SortedMap};
use inquiry::ListenerCertificate;
use settings::{BrokerSettings, NodeConfig, SecurityProperties};
use std::sync::Arc;
use tls::{CertificateExpiry, ListExpiry, Renewing, ServerTls};
use tokio::sync::Mutex;

const METRIC: &str = "certificate_expiry_timestamp_seconds";
const LIST_METRIC: &str = "revocation_list_expiry_timestamp_seconds";

/// A trust store may hold all public authorities.
const REPORTED_TRUSTED_MAX: usize = 200;

/// By listener. None as long as its stores could never be read.
type Stores = SortedMap<String, Option<Renewing<ServerTls>>>;

#[derive(Clone)]
pub(crate) struct Certificates(Arc<Mutex<Stores>>);

impl Certificates {
    /// Reads the stores of the listeners that the node opens or connects to.
    pub(crate) fn new(config: &NodeConfig) -> Certificates {
        let cluster = config.broker.cluster();
        let open = config.listeners.iter().map(|listener| listener.name.clone());
        let used = open.chain(cluster.has_peers.then_some(cluster.controller_listener_name));
        let with_tls = used.filter(|name| config.broker.security_protocol(name).has_tls());
        let mut stores = with_tls.map(|name| (name, None)).collect();
        refresh(&mut stores, &config.broker);
        Certificates(Arc::new(Mutex::new(stores)))
    }

    pub(crate) async fn metrics(&self, settings: BrokerSettings) -> String {
        self.read(settings, page).await
    }

    /// All certificates of the key stores, and those of the trust stores that expire first.
    pub(crate) async fn first_to_expire(&self, settings: BrokerSettings) -> Vec<ListenerCertificate> {
        self.read(settings, first_to_expire).await
    }

    /// Reads changed stores on another thread, for one request at a time.
    async fn read<T: Default + Send + 'static>(&self, settings: BrokerSettings, describe: fn(&Stores) -> T) -> T {
        let mut stores = Arc::clone(&self.0).lock_owned().await;
        if stores.is_empty() {
            return describe(&stores);
        }
        let refreshed = move || {
            refresh(&mut stores, &settings);
            describe(&stores)
        };
        tokio::task::spawn_blocking(refreshed).await.unwrap_or_default()
    }
}

/// The node's `StoreCheck`. It blocks while it reads the files.
pub(crate) fn check_stores(current: &SecurityProperties, proposed: &SecurityProperties) -> Result<(), String> {
    let newer = ServerTls::new(proposed).map_err(|error| error.to_string())?;
    // Old files that are gone or damaged must not prevent their replacement.
    ServerTls::new(current).map_or(Ok(()), |older| older.check_renewal(&newer).map_err(|error| error.to_string()))
}

fn refresh(stores: &mut Stores, settings: &BrokerSettings) {
    for (listener, known) in stores {
        let properties = settings.security_properties(listener);
        match known {
            Some(known) => _ = known.refresh(&properties),
            None => *known = Renewing::new(properties).ok(),
        }
    }
}

fn first_to_expire(stores: &Stores) -> Vec<ListenerCertificate> {
    let mut all = Vec::new();
    for (listener, known) in stores {
        all.extend(known.iter().flat_map(|known| known.current().expiries()).map(|it| ListenerCertificate {
            listener: listener.clone(),
            trusted: it.store == "trust",
            subject: it.subject.clone(),
            expires_at: it.expires_at,
        }));
    }
    all.cold_sort_by_key(|it| (it.trusted, it.expires_at));
    all.truncate(all.partition_point(|it| !it.trusted) + REPORTED_TRUSTED_MAX);
    all
}

fn page(stores: &Stores) -> String {
    let mut page = Page::default();
    page.begin(METRIC, "gauge", "When a certificate in a key store or trust store expires, in seconds since 1970.");
    for (listener, known) in stores {
        let expiries = known.iter().flat_map(|known| known.current().expiries());
        for CertificateExpiry { store, subject, serial, expires_at } in expiries {
            let [listener, subject] = [listener, subject].map(|text| escaped(text));
            let labels = format!(r#"listener="{listener}",store="{store}",subject="{subject}",serial="{serial}""#);
            page.sample(METRIC, &labels, expires_at);
        }
    }
    page.begin(LIST_METRIC, "gauge", "When the first revocation list of an issuer expires, in seconds since 1970.");
    for (listener, known) in stores {
        for ListExpiry { issuer, expires_at } in known.iter().flat_map(|known| known.current().list_expiries()) {
            let [listener, issuer] = [listener, &issuer].map(|text| escaped(text));
            page.sample(LIST_METRIC, &format!(r#"listener="{listener}",issuer="{issuer}""#), expires_at);
        }
    }
    page.into_text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_key_store_must_be_readable_and_keep_the_subject() {
        let with = |file: &str| {
            let store = format!("ssl.keystore.location={}/../../tests/golden/tls/{file}", env!("CARGO_MANIFEST_DIR"));
            NodeConfig::laptop(&[store]).unwrap().broker.security_properties("SSL")
        };
        let check = |current, proposed| check_stores(&with(current), &with(proposed));
        assert_eq!(check("node.pem", "node-renewed.pem"), Ok(()));
        assert_eq!(check("gone.pem", "node.pem"), Ok(()));
        assert!(check("node.pem", "gone.pem").unwrap_err().contains("gone.pem"));
        assert!(check("node.pem", "alice.pem").unwrap_err().contains("ssl.allow.dn.changes"));
    }
}
