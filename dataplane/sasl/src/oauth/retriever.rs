//! Gets an access token in the ways of Kafka's JwtRetriever classes.

use super::assertion::Assertions;
use super::endpoint::{Endpoint, HttpEndpoint, read_file};
use super::text;
use crate::SaslError;
use crate::classes::known_class;
use crate::jaas::{Jaas, OAUTH_MODULE};
use base::Secret;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;
use settings::SecurityProperties;
use std::path::PathBuf;

pub(super) const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";

const DEFAULT: &str = "oauthbearer.DefaultJwtRetriever";
const FILE: &str = "oauthbearer.FileJwtRetriever";
const CLIENT_CREDENTIALS: &str = "oauthbearer.ClientCredentialsJwtRetriever";
const JWT_BEARER: &str = "oauthbearer.JwtBearerJwtRetriever";

pub(super) enum Retriever {
    File(PathBuf),
    Server { endpoint: Box<HttpEndpoint>, grant: Grant, scope: Option<String> },
}

pub(super) enum Grant {
    ClientSecret { authorization: Secret },
    ClientAssertion { assertions: Assertions, client_id: Option<String> },
    JwtBearer(Assertions),
}

impl Retriever {
    pub fn new(properties: &SecurityProperties, jaas: &Jaas) -> Result<Retriever, SaslError> {
        let known = [DEFAULT, FILE, CLIENT_CREDENTIALS, JWT_BEARER];
        let class = known_class(properties, "sasl.oauthbearer.jwt.retriever.class", &known)?;
        let endpoint = match (Endpoint::new(properties, TOKEN_URL, jaas)?, class) {
            (Endpoint::File(path), DEFAULT | FILE) => return read_file(&path).map(|_| Retriever::File(path)),
            (Endpoint::Http(endpoint), DEFAULT | CLIENT_CREDENTIALS | JWT_BEARER) => endpoint,
            _ => {
                return Err(SaslError::new(format!("{class} cannot use this kind of {TOKEN_URL}; change one of them")));
            }
        };
        let either =
            |setting, option| text(properties, setting).or(jaas.option(&[OAUTH_MODULE], option).map(str::trim));
        let client_id = either(CLIENT_ID, "clientId");
        let assertions = Assertions(properties.clone());
        let grant = if class == JWT_BEARER {
            assertions.create()?;
            Grant::JwtBearer(assertions)
        } else if assertions.replace_secret() {
            assertions.create()?;
            Grant::ClientAssertion { assertions, client_id: client_id.map(str::to_owned) }
        } else {
            let missing =
                || SaslError::new(format!("the token server needs {CLIENT_ID} and {CLIENT_SECRET}; set both"));
            let (id, secret) = client_id.zip(either(CLIENT_SECRET, "clientSecret")).ok_or_else(missing)?;
            let encode = if properties.flag("sasl.oauthbearer.header.urlencode") { url_encoded } else { str::to_owned };
            let credentials = BASE64_STANDARD.encode([id, secret].map(encode).join(":"));
            Grant::ClientSecret { authorization: Secret::new(format!("Basic {credentials}")) }
        };
        Ok(Retriever::Server { endpoint, grant, scope: either("sasl.oauthbearer.scope", "scope").map(str::to_owned) })
    }

    pub fn retrieve(&self) -> Result<String, SaslError> {
        match self {
            Retriever::File(path) => Ok(read_file(path)?.trim().to_owned()),
            Retriever::Server { endpoint, grant, scope } => {
                let body: Value = serde_json::from_str(&grant.post(endpoint, scope.as_deref())?).unwrap_or_default();
                let mut tokens = ["access_token", "id_token"].into_iter().filter_map(|name| body[name].as_str());
                let token = tokens.find(|token| !token.trim().is_empty()).map(|token| token.trim().to_owned());
                token.ok_or_else(|| {
                    SaslError::new("the response has no access_token; use the provider's token_endpoint")
                })
            }
        }
    }
}

impl Grant {
    fn post(&self, endpoint: &HttpEndpoint, scope: Option<&str>) -> Result<String, SaslError> {
        let mut form = Vec::from_iter(scope.map(|scope| ("scope", scope)));
        match self {
            Grant::ClientSecret { authorization } => {
                form.push(("grant_type", "client_credentials"));
                endpoint.post(Some(authorization.expose()), &form)
            }
            Grant::ClientAssertion { assertions, client_id } => {
                let assertion = assertions.create()?;
                form.push(("grant_type", "client_credentials"));
                form.extend(client_id.as_deref().map(|id| ("client_id", id)));
                form.push(("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"));
                form.push(("client_assertion", &assertion));
                endpoint.post(None, &form)
            }
            Grant::JwtBearer(assertions) => {
                let assertion = assertions.create()?;
                form.push(("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"));
                form.push(("assertion", &assertion));
                endpoint.post(None, &form)
            }
        }
    }
}

/// Like Java's URLEncoder.
fn url_encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
