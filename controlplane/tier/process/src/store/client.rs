//! Builds the client of a cloud's store, and builds it again when the file of credentials changes.

use crate::credentials::login::{Login, Variables};
use crate::credentials::sources::{credentials_file, find_login};
use crate::store::dns::StoreResolver;
use crate::store::errors::describe;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{Certificate, ClientOptions, ObjectStore, RetryConfig};
use settings::{Cloud, StoreSettings, read_settings_file};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A request reads the file of credentials if the last reading is older than this.
const REREAD_INTERVAL: Duration = Duration::from_secs(1);
/// Consumers and the control plane try again themselves, so a dead store should show soon.
const RETRIES_MAX: usize = 3;
const KNOWN_OPTION: &str = "object_store has this option";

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
    store: Arc<dyn ObjectStore>,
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

    pub async fn current(self: &Arc<Self>) -> Arc<dyn ObjectStore> {
        if self.state().reread_at.take_if(|at| *at <= Instant::now()).is_some() {
            let client = Arc::clone(self);
            let _panic = tokio::task::spawn_blocking(move || client.reread()).await;
        }
        Arc::clone(&self.state().store)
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
    fn build(&self, login: &Login) -> Result<Arc<dyn ObjectStore>, String> {
        let endpoint = self.endpoint(login);
        let options = self.client_options(endpoint, login)?;
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: self.settings.request_timeout,
            ..Default::default()
        };
        let failed = |error| format!("cannot build its client: {}", describe(&error));
        Ok(match self.cloud {
            Cloud::S3 => {
                let mut builder = self.s3(endpoint).with_client_options(options).with_retry(retry);
                for (name, value) in login.options() {
                    builder = builder.with_config(name.parse().expect(KNOWN_OPTION), value);
                }
                Arc::new(builder.build().map_err(failed)?)
            }
            Cloud::Google => {
                let mut builder = GoogleCloudStorageBuilder::new().with_client_options(options).with_retry(retry);
                for (name, value) in login.options().chain(endpoint.map(|url| ("base_url", url))) {
                    builder = builder.with_config(name.parse().expect(KNOWN_OPTION), value);
                }
                Arc::new(builder.with_bucket_name(&self.bucket).with_disable_bulk_delete(true).build().map_err(failed)?)
            }
            Cloud::Azure => {
                let mut builder = MicrosoftAzureBuilder::new().with_client_options(options).with_retry(retry);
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

    fn s3(&self, endpoint: Option<&str>) -> AmazonS3Builder {
        let region = self.settings.region.as_deref().or(self.variables.first(&["AWS_REGION", "AWS_DEFAULT_REGION"]));
        // Amazon's certificate does not cover a host name with further dots.
        let path_style = self.settings.path_style.unwrap_or(endpoint.is_some() || self.bucket.contains('.'));
        let builder = AmazonS3Builder::new()
            .with_bucket_name(&self.bucket)
            .with_region(region.unwrap_or("us-east-1"))
            .with_virtual_hosted_style_request(!path_style)
            // Not every compatible server has that request.
            .with_disable_bulk_delete(true);
        match endpoint {
            Some(url) if path_style => builder.with_endpoint(url),
            Some(url) => builder.with_endpoint(url.replacen("://", &format!("://{}.", self.bucket), 1)),
            None => builder,
        }
    }

    fn client_options(&self, endpoint: Option<&str>, login: &Login) -> Result<ClientOptions, String> {
        let is_plain = endpoint.is_some_and(|url| url.starts_with("http://"));
        // The lane has the deadline. A client that needs no TLS also works on a system without certificates.
        let options = ClientOptions::new()
            .with_timeout_disabled()
            .with_allow_http(is_plain)
            .with_dns_resolver(Arc::new(StoreResolver::default()))
            .with_no_system_certificates(is_plain && !login.asks_for_tokens());
        let Some(path) = &self.settings.ca_file else { return Ok(options) };
        let text = read_settings_file("reading tier.ca_file", path).map_err(|error| error.to_string())?;
        let certificates = Certificate::from_pem_bundle(text.as_bytes()).unwrap_or_default();
        if certificates.is_empty() {
            return Err(format!("tier.ca_file: {} has no valid certificate in PEM", path.display()));
        }
        Ok(certificates.into_iter().fold(options, ClientOptions::with_root_certificate))
    }
}
