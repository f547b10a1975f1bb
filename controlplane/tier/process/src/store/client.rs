//! Builds the client of a cloud's store, and builds it again when the file of credentials changes.

use crate::credentials::login::{Login, Variables};
use crate::credentials::sources::{credentials_file, find_login};
use crate::store::errors::describe;
use crate::store::http::{Connector, Trust, java_proxy};
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::{ClientOptions, ObjectStore, RetryConfig};
use reqwest::Certificate;
use settings::{Cloud, JavaOptions, StoreSettings, read_settings_file};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A request reads the file of credentials if the last reading is older than this.
const REREAD_INTERVAL: Duration = Duration::from_secs(1);
/// Consumers and the control plane try again themselves, so a dead store should show soon. `Connector` adds
/// the longer retries for uploads and for a busy store.
const RETRIES_MAX: usize = 3;
const KNOWN_OPTION: &str = "object_store has this option";

pub(super) trait CloudStore: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> CloudStore for T {}

/// All that a client is built from, except for the login.
pub(super) struct Target {
    pub cloud: Cloud,
    pub bucket: String,
    pub settings: StoreSettings,
    pub variables: Variables,
}

pub(super) struct Client {
    target: Target,
    state: Mutex<State>,
}

struct State {
    store: Arc<dyn CloudStore>,
    /// The result of the last reading. After an error, `store` has the login from before.
    login: Result<Login, String>,
    /// None if the credentials do not come from a file.
    reread_at: Option<Instant>,
}

impl Client {
    /// Opens no connection.
    pub fn new(target: Target) -> Result<Client, String> {
        let login = target.login()?;
        let file = credentials_file(target.cloud, &target.settings.credentials, &target.variables);
        let state = State { store: target.build(&login)?, login: Ok(login), reread_at: file.map(|_| Instant::now()) };
        Ok(Client { target, state: Mutex::new(state) })
    }

    pub async fn current(self: &Arc<Self>) -> Arc<dyn CloudStore> {
        if self.state().reread_at.take_if(|at| *at <= Instant::now()).is_some() {
            let client = Arc::clone(self);
            let reading = tokio::task::spawn_blocking(move || client.reread());
            let _late = tokio::time::timeout(self.target.settings.request_timeout, reading).await;
        }
        Arc::clone(&self.state().store)
    }

    pub fn lists_only_folders(&self) -> bool {
        self.target.is_s3_express()
    }

    fn reread(&self) {
        let login = self.target.login();
        if login != self.state().login {
            match login.clone().and_then(|login| self.target.build(&login)) {
                Ok(store) => self.state().store = store,
                Err(error) => {
                    tracing::warn!(error, "cannot use the changed credentials of the store; the old ones stay")
                }
            }
        }
        let mut state = self.state();
        state.login = login;
        state.reread_at = Some(Instant::now() + REREAD_INTERVAL);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Target {
    fn login(&self) -> Result<Login, String> {
        find_login(self.cloud, &self.settings.credentials, &self.variables)
    }

    /// No builder reads the environment itself, so `login` alone decides where the credentials come from.
    fn build(&self, login: &Login) -> Result<Arc<dyn CloudStore>, String> {
        let endpoint = self.endpoint(login);
        let options = ClientOptions::new().with_allow_http(is_plain(endpoint));
        let proxy = java_proxy(self.cloud, is_plain(endpoint), &self.variables)?;
        let connector = Connector::new(self.settings.request_timeout, self.trust(endpoint, login)?, proxy);
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: self.settings.request_timeout,
            ..Default::default()
        };
        let failed = |error| format!("cannot build its client: {}", describe(&error));
        Ok(match self.cloud {
            Cloud::S3 => {
                let mut builder =
                    self.s3(endpoint).with_client_options(options).with_retry(retry).with_http_connector(connector);
                for (name, value) in login.options() {
                    builder = builder.with_config(name.parse().expect(KNOWN_OPTION), value);
                }
                Arc::new(builder.build().map_err(failed)?)
            }
            Cloud::Google => {
                let mut builder = GoogleCloudStorageBuilder::new()
                    .with_client_options(options)
                    .with_retry(retry)
                    .with_http_connector(connector);
                for (name, value) in login.options().chain(endpoint.map(|url| ("base_url", url))) {
                    builder = builder.with_config(name.parse().expect(KNOWN_OPTION), value);
                }
                Arc::new(builder.with_bucket_name(&self.bucket).with_disable_bulk_delete(true).build().map_err(failed)?)
            }
            Cloud::Azure => {
                let mut builder = MicrosoftAzureBuilder::new()
                    .with_client_options(options)
                    .with_retry(retry)
                    .with_http_connector(connector);
                for (name, value) in login.options().chain(endpoint.map(|url| ("endpoint", url))) {
                    builder = builder.with_config(name.parse().expect(KNOWN_OPTION), value);
                }
                Arc::new(builder.with_container_name(&self.bucket).build().map_err(failed)?)
            }
        })
    }

    fn endpoint<'a>(&'a self, login: &'a Login) -> Option<&'a str> {
        self.settings.endpoint.as_deref().or(match self.cloud {
            Cloud::S3 => self.variables.first(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
            Cloud::Google | Cloud::Azure => login.option("endpoint"),
        })
    }

    /// Amazon reserves this ending for the directory buckets of S3 Express One Zone.
    fn is_s3_express(&self) -> bool {
        self.cloud == Cloud::S3 && self.bucket.ends_with("--x-s3")
    }

    fn s3(&self, endpoint: Option<&str>) -> AmazonS3Builder {
        let region = self.settings.region.as_deref().or(self.variables.first(&["AWS_REGION", "AWS_DEFAULT_REGION"]));
        // Amazon's certificate does not cover a host name with further dots.
        let path_style = self.settings.path_style.unwrap_or(endpoint.is_some() || self.bucket.contains('.'));
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(&self.bucket)
            .with_region(region.unwrap_or("us-east-1"))
            .with_virtual_hosted_style_request(!path_style)
            .with_s3_express(self.is_s3_express() && is_amazon(endpoint))
            // Not every compatible server has that request.
            .with_disable_bulk_delete(true);
        if self.settings.upload_checksums.unwrap_or(is_amazon(endpoint)) {
            // The signature needs this digest anyway.
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        if let Some(kind) = self.settings.encryption {
            builder = builder.with_config("server_side_encryption".parse().expect(KNOWN_OPTION), kind);
        }
        if let Some(id) = &self.settings.kms_key_id {
            builder = builder.with_config("sse_kms_key_id".parse().expect(KNOWN_OPTION), id);
        }
        match endpoint {
            Some(url) if path_style => builder.with_endpoint(url),
            Some(url) => builder.with_endpoint(url.replacen("://", &format!("://{}.", self.bucket), 1)),
            None => builder,
        }
    }

    /// Java's trust store replaces that of the system, as for Kafka's plugins. A client that needs no TLS also works on a
    /// system without certificates.
    fn trust(&self, endpoint: Option<&str>, login: &Login) -> Result<Trust, String> {
        let mut own = self.own_authorities()?;
        if is_plain(endpoint) && !login.asks_for_tokens() {
            return Ok(Trust::Only(own));
        }
        let of_java = tls::trusted_by_java(&JavaOptions::new(&self.variables.0, None));
        let Some(of_java) = of_java.map_err(|error| error.to_string())? else { return Ok(Trust::SystemAnd(own)) };
        own.extend(of_java.iter().filter_map(|der| Certificate::from_der(der).ok()));
        Ok(Trust::Only(own))
    }

    fn own_authorities(&self) -> Result<Vec<Certificate>, String> {
        let Some(path) = &self.settings.ca_file else { return Ok(Vec::new()) };
        let text = read_settings_file("reading tier.ca_file", path).map_err(|error| error.to_string())?;
        let certificates = Certificate::from_pem_bundle(text.as_bytes()).unwrap_or_default();
        if certificates.is_empty() {
            return Err(format!("tier.ca_file: {} has no valid certificate in PEM", path.display()));
        }
        Ok(certificates)
    }
}

fn is_plain(endpoint: Option<&str>) -> bool {
    endpoint.is_some_and(|url| url.starts_with("http://"))
}

fn is_amazon(endpoint: Option<&str>) -> bool {
    let Some(url) = endpoint else { return true };
    let host = url.split_once("://").and_then(|(_, rest)| rest.split(['/', ':']).next()).unwrap_or_default();
    [".amazonaws.com", ".amazonaws.com.cn"].iter().any(|domain| host.ends_with(domain))
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::aws::AmazonS3ConfigKey;
    use settings::ConfigSources;
    use tokio::io::AsyncReadExt;

    #[tokio::test]
    async fn requests_go_through_the_proxy_of_java_unless_the_host_is_exempt() {
        // One listener is the store and the proxy. A proxy gets the whole URL.
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let overrides =
            ["store=s3://b", "access_key_id=i", "secret_access_key=s", &format!("endpoint=http://{address}")]
                .map(|set| format!("tier.{set}"));
        for (exempt, expected) in [("", b"GET http"), ("127.*", b"GET /b/k")] {
            let java =
                format!("-Dhttp.proxyHost=127.0.0.1 -Dhttp.proxyPort={} -Dhttp.nonProxyHosts={exempt}", address.port());
            let variables = Variables([("KAFKA_OPTS".to_owned(), java)].into());
            let settings = ConfigSources { overrides: &overrides, ..ConfigSources::default() }.store().unwrap();
            let target = Target { cloud: Cloud::S3, bucket: "b".to_owned(), settings, variables };
            let store = target.build(&target.login().unwrap()).unwrap();
            let key = "k".into();
            let mut start = [0; 8];
            tokio::select! {
                result = store.get_opts(&key, Default::default()) => panic!("the listener got no request: {result:?}"),
                _ = async { listener.accept().await.unwrap().0.read_exact(&mut start).await.unwrap() } => {}
            }
            assert_eq!(&start, expected);
        }
    }

    #[test]
    fn the_trust_store_of_java_replaces_that_of_the_system() {
        let trust = |java: &str| {
            let overrides = ["store=s3://b", "access_key_id=i", "secret_access_key=s"].map(|set| format!("tier.{set}"));
            let settings = ConfigSources { overrides: &overrides, ..ConfigSources::default() }.store().unwrap();
            let variables = Variables([("KAFKA_OPTS".to_owned(), java.to_owned())].into());
            let target = Target { cloud: Cloud::S3, bucket: "b".to_owned(), settings, variables };
            target.trust(None, &target.login().unwrap())
        };
        let option = concat!("-Djavax.net.ssl.trustStore=", env!("CARGO_MANIFEST_DIR"), "/../../../tests/golden/tls");
        assert!(matches!(trust(""), Ok(Trust::SystemAnd(own)) if own.is_empty()));
        assert!(matches!(trust(&format!("{option}/trust.jks")), Ok(Trust::Only(own)) if !own.is_empty()));
        assert!(trust(&format!("{option}/missing.jks")).unwrap_err().contains("trustStore"));
    }

    /// This builds no client, so it cannot open a connection.
    #[test]
    fn only_amazon_gets_checksums_and_sessions_by_default() {
        let overrides = ["tier.store=s3://b".to_owned()];
        let settings = ConfigSources { overrides: &overrides, ..ConfigSources::default() }.store().unwrap();
        let bucket = "b--use1-az4--x-s3".to_owned();
        let target = Target { cloud: Cloud::S3, bucket, settings, variables: Variables([].into()) };
        for (endpoint, expected) in
            [(None, true), (Some("https://s3.eu-west-1.amazonaws.com:443"), true), (Some("http://127.0.0.1:1"), false)]
        {
            let builder = target.s3(endpoint);
            assert_eq!(builder.get_config_value(&AmazonS3ConfigKey::Checksum).is_some(), expected);
            assert_eq!(builder.get_config_value(&AmazonS3ConfigKey::S3Express), Some(expected.to_string()));
        }
    }
}
