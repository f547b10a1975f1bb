//! One address of a registry. Errors show its scheme, host and port, and never a login or the body of a response.

use super::choice::SchemaChoice;
use crate::error::SchemaFailure;
use crate::limits::{REGISTRY_TIMEOUT, RESPONSE_BYTES_MAX};
use base::Secret;
use base64::prelude::{BASE64_STANDARD, Engine};
use sasl::TlsConnector;
use settings::SecurityProperties;
use std::fmt;
use std::io::{self, Read};
use std::time::Instant;
use tls::ClientTls;
use ureq::Agent;
use ureq::http::{HeaderValue, Uri};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector, TcpConnector};

const ACCEPTED_TYPES: &str = "application/vnd.schemaregistry.v1+json, application/json";

pub enum Failure {
    /// The address does not work now. Another one may.
    Away(SchemaFailure),
    /// The address has failed for this schema. Another one may have it.
    Broken(SchemaFailure),
    /// The registry has answered, but not with a schema that can be used.
    Refused(SchemaFailure),
}

impl From<SchemaFailure> for Failure {
    fn from(error: SchemaFailure) -> Failure {
        Failure::Refused(error)
    }
}

/// The value of the header `Authorization`.
#[derive(Clone)]
pub struct Login(Secret<HeaderValue>);

impl Login {
    /// `user_info` is the name, a colon and the password.
    pub fn basic(user_info: &str) -> Result<Login, SchemaFailure> {
        Login::new(&format!("Basic {}", BASE64_STANDARD.encode(user_info)))
    }

    pub fn bearer(token: &str) -> Result<Login, SchemaFailure> {
        Login::new(&format!("Bearer {}", token.trim()))
    }

    fn new(text: &str) -> Result<Login, SchemaFailure> {
        let wrong = |_| SchemaFailure::new("the token of the schema registry has a control character; remove it");
        let mut value = HeaderValue::from_str(text).map_err(wrong)?;
        value.set_sensitive(true);
        Ok(Login(Secret::new(value)))
    }
}

pub struct Endpoint {
    /// The scheme, the host and the port.
    origin: String,
    /// It does not end with a slash.
    path: String,
    login: Option<Login>,
    agent: Agent,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the schema registry at {}", self.origin)
    }
}

impl Endpoint {
    /// A login in the URL counts if there is no other. `tls` has Kafka's properties `ssl.*`.
    pub fn new(url: &str, login: Option<&Login>, tls: &[(String, String)]) -> Result<Endpoint, SchemaFailure> {
        let wrong = || SchemaFailure::new("write the URL of the schema registry like https://HOST:PORT");
        let (scheme, rest) = url.split_once("://").ok_or_else(wrong)?;
        let scheme = scheme.to_ascii_lowercase();
        // A password may have a slash, so the last @ ends it.
        let (user_info, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let uri: Uri = format!("{scheme}://{rest}").parse().map_err(|_| wrong())?;
        let authority = uri.authority().filter(|it| it.port().is_some() || it.as_str() == it.host());
        let authority = authority.filter(|_| uri.query().is_none()).ok_or_else(wrong)?;
        let config = Agent::config_builder().proxy(None).http_status_as_error(false).max_redirects(0).build();
        let tcp = ().chain(TcpConnector::default());
        let agent = match scheme.as_str() {
            "http" => Agent::with_parts(config, tcp, DefaultResolver::default()),
            "https" => Agent::with_parts(config, tcp.chain(tls_connector(tls)?), DefaultResolver::default()),
            _ => return Err(wrong()),
        };
        let in_url = user_info.map(|text| Login::basic(&percent_decoded(text))).transpose()?;
        Ok(Endpoint {
            origin: format!("{scheme}://{authority}"),
            path: uri.path().trim_end_matches('/').to_owned(),
            login: login.cloned().or(in_url),
            agent,
        })
    }

    pub fn get(&self, path: &str, choice: &SchemaChoice, deadline: Instant) -> Result<Vec<u8>, Failure> {
        let mut request =
            self.agent.get(format!("{}{}/{path}", self.origin, self.path)).header("Accept", ACCEPTED_TYPES);
        if let Some(Login(value)) = &self.login {
            request = request.header("Authorization", value.expose());
        }
        let patience = deadline.saturating_duration_since(Instant::now());
        let response = request.config().timeout_global(Some(patience)).build().call();
        let response = response.map_err(|error| self.unreachable(&error.into_io(), deadline))?;
        let status = response.status();
        let answers = |advice| SchemaFailure::new(format!("{self} answers {status}; {advice}"));
        match status.as_u16() {
            200 => {}
            404 => Err(SchemaFailure::new(format!("{self} does not have {choice}")))?,
            300..=399 => Err(Failure::Away(answers("Pollux follows no redirect, so name the final URL")))?,
            401 => Err(Failure::Away(answers("check the user and the password, or the token")))?,
            403 => Err(answers(&format!("ask for the right to read {choice}")))?,
            429 | 502..=504 => Err(Failure::Away(answers("try again later")))?,
            _ => Err(Failure::Broken(answers(&format!("its log may say what is wrong with {choice}"))))?,
        }
        let mut body = Vec::new();
        let mut reader = response.into_body().into_reader().take(RESPONSE_BYTES_MAX as u64 + 1);
        reader.read_to_end(&mut body).map_err(|error| self.unreachable(&error, deadline))?;
        if body.len() > RESPONSE_BYTES_MAX {
            let limit = RESPONSE_BYTES_MAX >> 20;
            Err(SchemaFailure::new(format!("the answer of {self} for {choice} exceeds the limit of {limit} MiB")))?;
        }
        Ok(body)
    }

    fn unreachable(&self, error: &io::Error, deadline: Instant) -> Failure {
        let reason = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(error) => format!("{} (for the registry: --schema-registry-ca)", tls::explain(error)),
            None if Instant::now() >= deadline => format!("no answer within {} s", REGISTRY_TIMEOUT.as_secs()),
            None => format!("{error}; check the URL"),
        };
        Failure::Away(SchemaFailure::new(format!("cannot reach {self}: {reason}")))
    }
}

fn tls_connector(properties: &[(String, String)]) -> Result<TlsConnector, SchemaFailure> {
    let within = |reason: String| SchemaFailure::new(reason).within("TLS to the schema registry");
    let pairs = properties.iter().cloned().chain([("security.protocol".to_owned(), "SSL".to_owned())]);
    let properties = SecurityProperties::of_client(pairs).map_err(within)?;
    Ok(TlsConnector(ClientTls::new(&properties).map_err(|error| within(error.to_string()))?.config()))
}

fn percent_decoded(text: &str) -> String {
    // The parser of forms gives these characters a meaning that they lack in a login.
    let form = text.replace('+', "%2B").replace('&', "%26").replace('=', "%3D");
    form_urlencoded::parse(form.as_bytes()).map(|(name, _)| name).collect()
}
