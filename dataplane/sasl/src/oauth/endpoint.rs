//! A file or a server of the identity provider. All calls block. Errors leave out the URL, which may have a password.

use super::https::TlsConnector;
use super::proxy::proxy_for;
use super::text;
use crate::SaslError;
use crate::durations::millis;
use crate::error::printable;
use crate::jaas::{Jaas, OAUTH_MODULE};
use settings::SecurityProperties;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tls::ClientTls;
use ureq::http::{Response, Uri};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectProxyConnector, Connector, TcpConnector};
use ureq::{Agent, Body};

/// The largest file or response with keys or a token.
const DOCUMENT_BYTES_MAX: u64 = 1 << 20;
/// For connecting and for reading, unless the settings name other times.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Redirects that a request for keys follows. A request with credentials follows none.
const REDIRECTS_MAX: u32 = 5;
/// Kubernetes offers its keys only under the first type (RFC 7517, section 8.5).
const KEY_SET_TYPES: &str = "application/jwk-set+json, application/json, */*";

pub(super) enum Endpoint {
    File(PathBuf),
    Http(Box<HttpEndpoint>),
}

pub(super) struct HttpEndpoint {
    uri: Uri,
    /// For https: the `ssl.*` options of the login module, as in Kafka.
    tls: Option<SecurityProperties>,
    proxy: Option<ureq::Proxy>,
    connect_timeout: Duration,
    read_timeout: Duration,
}

impl Endpoint {
    pub fn new(properties: &SecurityProperties, setting: &str, jaas: &Jaas) -> Result<Endpoint, SaslError> {
        let url = text(properties, setting).ok_or_else(|| {
            SaslError::new(format!("Pollux refuses unsigned tokens, so OAUTHBEARER needs {setting}; set it"))
        })?;
        if let Some((scheme, path)) = url.split_once(':')
            && scheme.eq_ignore_ascii_case("file")
        {
            let path = path.strip_prefix("//localhost").or(path.strip_prefix("//")).unwrap_or(path);
            return Ok(Endpoint::File(path.into()));
        }
        let uri = url.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        let uri = uri.ok_or_else(|| SaslError::new(format!("{setting} has to be a URL with https, http or file")))?;
        let options = jaas.options(&[OAUTH_MODULE]).filter(|(name, _)| name.starts_with("ssl."));
        // The JDK applies these to HTTPS alone. An option of the login module comes later, and so wins.
        let of_java = [("ssl.enabled.protocols", "https.protocols"), ("ssl.cipher.suites", "https.cipherSuites")];
        let of_java = of_java.map(|(name, option)| Some((name, properties.java_options().bare_property(option)?)));
        let options = of_java.into_iter().flatten().chain(options);
        let options = options.chain([("security.protocol", "SSL")]).map(|(name, value)| (name.into(), value.into()));
        let tls = (uri.scheme_str() == Some("https")).then(|| SecurityProperties::of_client(options));
        let endpoint = HttpEndpoint {
            proxy: proxy_for(uri.scheme_str().unwrap_or_default(), properties.java_options())?,
            uri,
            tls: tls.transpose().map_err(SaslError::new)?,
            connect_timeout: millis(properties, "sasl.login.connect.timeout.ms").unwrap_or(TIMEOUT),
            read_timeout: millis(properties, "sasl.login.read.timeout.ms").unwrap_or(TIMEOUT),
        };
        endpoint.agent(0).map_err(|error| error.within(setting))?;
        Ok(Endpoint::Http(Box::new(endpoint)))
    }

    pub fn is_file(&self) -> bool {
        matches!(self, Endpoint::File(_))
    }

    pub fn get(&self) -> Result<String, SaslError> {
        match self {
            Endpoint::File(path) => read_file(path),
            Endpoint::Http(http) => {
                read_response(http.agent(REDIRECTS_MAX)?.get(&http.uri).header("Accept", KEY_SET_TYPES).call())
            }
        }
    }
}

impl HttpEndpoint {
    /// Reads the trust store each time, so that a renewed one counts.
    fn agent(&self, redirects_max: u32) -> Result<Agent, SaslError> {
        let config = Agent::config_builder()
            .proxy(self.proxy.clone())
            .http_status_as_error(false)
            .https_only(self.tls.is_some())
            .max_redirects(redirects_max)
            .timeout_connect(Some(self.connect_timeout))
            .timeout_recv_response(Some(self.read_timeout))
            .timeout_global(Some(self.connect_timeout + self.read_timeout))
            .build();
        let tcp = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default());
        let Some(properties) = &self.tls else { return Ok(Agent::with_parts(config, tcp, DefaultResolver::default())) };
        let tls = ClientTls::new(properties).map_err(|error| SaslError::new(error.to_string()))?;
        Ok(Agent::with_parts(config, tcp.chain(TlsConnector(tls.config())), DefaultResolver::default()))
    }

    pub fn post(&self, authorization: Option<&str>, form: &[(&str, &str)]) -> Result<String, SaslError> {
        let mut request =
            self.agent(0)?.post(&self.uri).header("Accept", "application/json").header("Cache-Control", "no-cache");
        if let Some(authorization) = authorization {
            request = request.header("Authorization", authorization);
        }
        read_response(request.send_form(form.iter().copied()))
    }
}

pub(super) fn read_file(path: &Path) -> Result<String, SaslError> {
    let text = std::fs::File::open(path).and_then(read_document);
    text.map_err(|error| SaslError::new(format!("cannot read {}: {error}", path.display())))
}

fn read_document(source: impl Read) -> std::io::Result<String> {
    let text = std::io::read_to_string(source.take(DOCUMENT_BYTES_MAX + 1))?;
    if text.len() as u64 > DOCUMENT_BYTES_MAX {
        return Err(std::io::Error::other(format!("it has more than {DOCUMENT_BYTES_MAX} bytes")));
    }
    Ok(text)
}

fn read_response(response: Result<Response<Body>, ureq::Error>) -> Result<String, SaslError> {
    let response = response.map_err(|error| explain(&error.into_io()))?;
    let status = response.status();
    let body = read_document(response.into_body().into_reader());
    if status.is_success() {
        return body.map_err(|error| explain(&error));
    }
    // The rest of the body may repeat the credentials.
    let body: serde_json::Value = serde_json::from_str(&body.unwrap_or_default()).unwrap_or_default();
    let code = body["error"].as_str().map(|code| format!(" ({})", printable(code))).unwrap_or_default();
    Err(SaslError::new(format!("the server answers {status}{code}; check the URL and the credentials")))
}

fn explain(error: &std::io::Error) -> SaslError {
    SaslError::new(match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(error) => format!("{} (as an option of OAuthBearerLoginModule)", tls::explain(error)),
        None => format!("{error}; check the URL, and that this host can reach it"),
    })
}
