//! What happens to each HTTP request below `object_store`: its proxy, its timeouts and its longer retries.
//!
//! The client of that library does not show the progress of an upload, so it cannot tell a slow link from a dead one.

mod attempt;
mod dns;
mod proxy;
mod retries;

pub(super) use proxy::java_proxy;

use crate::store::listing::{ListingRequest, encode_keys};
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::{Certificate, ClientBuilder};
use std::time::Duration;

const USER_AGENT: &str = concat!("pollux/", env!("CARGO_PKG_VERSION"));
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// S3 and Azure refuse a request that was signed longer ago.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// An upload can wait for its first attempt, through its retries, and for its last attempt.
const TIMEOUTS_PER_REQUEST: u32 = 3;

tokio::task_local! {
    static TIMEOUTS: u32;
}

/// After this time a request ends, even if its bytes still move.
pub(super) fn request_time_max(timeout: Duration) -> Duration {
    SIGNATURE_LIFETIME.max(timeout * TIMEOUTS_PER_REQUEST)
}

/// Multiplies the timeout of the requests that `work` makes.
pub(super) fn with_timeouts<F: Future>(count: u32, work: F) -> impl Future<Output = F::Output> {
    TIMEOUTS.scope(count, work)
}

#[derive(Debug)]
pub(super) struct Connector {
    timeout: Duration,
    trust: Trust,
    proxy: Option<reqwest::Proxy>,
}

/// The certificate authorities of a client.
#[derive(Debug)]
pub(super) enum Trust {
    SystemAnd(Vec<Certificate>),
    Only(Vec<Certificate>),
}

#[derive(Debug)]
struct Service {
    client: reqwest::Client,
    timeout: Duration,
}

impl Connector {
    pub fn new(timeout: Duration, trust: Trust, proxy: Option<reqwest::Proxy>) -> Connector {
        Connector { timeout, trust, proxy }
    }
}

impl HttpConnector for Connector {
    /// `object_store` calls this for the store, and for each server that gives out tokens.
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http = options.get_config_value(&ClientConfigKey::AllowHttp).is_some_and(|value| value == "true");
        let builder =
            ClientBuilder::new().user_agent(USER_AGENT).connect_timeout(CONNECT_TIMEOUT).https_only(!allows_http);
        let builder = builder.dns_resolver(dns::StoreResolver::default());
        // A store limits the speed of each connection, and HTTP/2 would use only one.
        let builder = self.proxy.iter().cloned().fold(builder.http1_only(), ClientBuilder::proxy);
        let builder = match &self.trust {
            Trust::SystemAnd(authorities) => builder.tls_certs_merge(authorities.clone()),
            Trust::Only(authorities) => builder.tls_certs_only(authorities.clone()),
        };
        let client =
            builder.build().map_err(|error| object_store::Error::Generic { store: "HTTP", source: error.into() })?;
        Ok(HttpClient::new(Service { client, timeout: self.timeout }))
    }
}

#[async_trait::async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let timeout = self.timeout * TIMEOUTS.try_with(|count| *count).unwrap_or(1);
        let response = retries::send(&self.client, &request, timeout).await?;
        if request.extensions().get::<ListingRequest>().is_none() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let page = body.bytes().await?;
        Ok(HttpResponse::from_parts(head, encode_keys(&String::from_utf8_lossy(&page)).into()))
    }
}
