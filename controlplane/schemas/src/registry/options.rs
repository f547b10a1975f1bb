//! Where the registry is, and how to log in. An option overrides its variable, and that overrides its property.

use super::SchemaRegistry;
use super::http::{Endpoint, Login};
use crate::error::{Result, SchemaError};
use base::Secret;
use clap::ValueHint;
use client::{Properties, read_password_file};
use std::convert::Infallible;
use std::path::PathBuf;

const URL_VARIABLE: &str = "POLLUX_SCHEMA_REGISTRY";
const USER_VARIABLE: &str = "POLLUX_SCHEMA_REGISTRY_USER";
const PASSWORD_VARIABLE: &str = "POLLUX_SCHEMA_REGISTRY_PASSWORD";
const TOKEN_VARIABLE: &str = "POLLUX_SCHEMA_REGISTRY_TOKEN";
/// Confluent's serializers read these with the prefix `schema.registry.`.
const TLS_PROPERTIES: [&str; 10] = [
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
    "ssl.truststore.certificates",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.key.password",
];

// clap does not read the variables, because a command must know what the user has typed.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(next_help_heading = "Schema registry")]
pub struct RegistryOptions {
    /// A registry with Confluent's API. Commas separate several addresses of it [env: POLLUX_SCHEMA_REGISTRY]
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    pub schema_registry: Option<Secret>,
    /// Log in to the registry as this user [env: POLLUX_SCHEMA_REGISTRY_USER]
    #[arg(long, value_name = "NAME")]
    pub schema_registry_user: Option<String>,
    /// A file whose first line is that user's password [default: the value of POLLUX_SCHEMA_REGISTRY_PASSWORD]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub schema_registry_password_file: Option<PathBuf>,
    /// A file whose first line is a bearer token [default: the value of POLLUX_SCHEMA_REGISTRY_TOKEN]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, conflicts_with = "schema_registry_user")]
    pub schema_registry_token_file: Option<PathBuf>,
    /// Trust the certificates in this PEM file for the registry [default: those of this host]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub schema_registry_ca: Option<String>,
}

/// It never fails, because clap would quote the URL, which may have a password.
fn parse_url(text: &str) -> std::result::Result<Secret, Infallible> {
    Ok(Secret::new(text.to_owned()))
}

impl RegistryOptions {
    /// Whether the command line names the registry, and not only a variable or a file.
    pub fn is_typed(&self) -> bool {
        self.schema_registry.is_some()
    }

    /// Returns `None` if nothing names a registry. It reads files, but does not connect yet.
    /// `properties` are those of a Kafka client, with the names of Confluent's serializers.
    pub fn open(&self, properties: &Properties) -> Result<Option<SchemaRegistry>> {
        let in_file = properties.get("schema.registry.url").filter(|urls| !urls.is_empty());
        let typed = self.schema_registry.as_ref().map(|urls| urls.expose().clone());
        let urls = typed.or_else(|| variable(URL_VARIABLE)).or(in_file.map(str::to_owned));
        let Some(urls) = urls else { return Ok(None) };
        // The login of a file is meant for the registry that the file names.
        let is_of_file = in_file.is_none_or(|named| named.trim_end_matches('/') == urls.trim_end_matches('/'));
        let property = |name: &str| {
            let value = properties.get(&format!("schema.registry.{name}"));
            let value = value.or_else(|| properties.get(name).filter(|_| !name.starts_with("ssl.")));
            value.filter(|value| is_of_file && !value.is_empty()).map(str::to_owned)
        };
        let login = self.login(&property)?;
        let mut tls =
            Vec::from_iter(TLS_PROPERTIES.iter().filter_map(|name| Some((name.to_string(), property(name)?))));
        if let Some(path) = &self.schema_registry_ca {
            tls.retain(|(name, _)| !name.starts_with("ssl.truststore."));
            tls.push(("ssl.truststore.location".to_owned(), path.clone()));
        }
        let endpoints = split_urls(&urls).into_iter().map(|url| Endpoint::new(url.trim(), login.as_ref(), &tls));
        Ok(Some(SchemaRegistry::new(endpoints.collect::<Result<_>>()?)))
    }

    fn login(&self, property: &dyn Fn(&str) -> Option<String>) -> Result<Option<Login>> {
        let read = |path: &PathBuf| read_password_file(path).map(|it| it.expose().clone()).map_err(SchemaError::new);
        if let Some(path) = &self.schema_registry_token_file {
            return Login::bearer(&read(path)?).map(Some);
        }
        let password = self.schema_registry_password_file.as_ref().map(read).transpose()?;
        match (self.schema_registry_user.clone().or_else(|| variable(USER_VARIABLE)), password) {
            (Some(user), password) => {
                let advice = format!("set {PASSWORD_VARIABLE}, or add --schema-registry-password-file FILE");
                let missing =
                    || SchemaError::new(format!("the user of the schema registry needs a password; {advice}"));
                let password = password.or_else(|| variable(PASSWORD_VARIABLE)).ok_or_else(missing)?;
                Login::basic(&format!("{user}:{password}")).map(Some)
            }
            (None, Some(_)) => Err(SchemaError::new("--schema-registry-password-file needs --schema-registry-user")),
            (None, None) => {
                let token = variable(TOKEN_VARIABLE).or_else(|| property("bearer.auth.token"));
                let basic = || property("basic.auth.user.info").map(|user_info| Login::basic(&user_info));
                token.map(|token| Login::bearer(&token)).or_else(basic).transpose()
            }
        }
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Only a comma before a scheme separates, so no part of a password becomes an address.
fn split_urls(urls: &str) -> Vec<String> {
    let mut found: Vec<String> = Vec::new();
    for piece in urls.split(',') {
        match found.last_mut() {
            Some(last) if !piece.contains("://") => *last = format!("{last},{piece}"),
            _ => found.push(piece.to_owned()),
        }
    }
    found
}
