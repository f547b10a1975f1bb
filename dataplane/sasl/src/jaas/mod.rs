//! Finds the login modules of a listener or a client, with Kafka's precedence.

pub(crate) mod parser;

use crate::{Mechanism, SaslError};
use base::Secret;
use parser::{LoginModule, parse_jaas_config, parse_jaas_file};
use settings::{JavaOptions, SecurityProperties, read_settings_file};
use std::path::Path;

pub(crate) const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
pub(crate) const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
pub(crate) const OAUTH_MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
pub(crate) const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";

pub(crate) struct Jaas {
    modules: Vec<LoginModule>,
    /// Where an operator can set options, for errors.
    place: String,
}

impl Jaas {
    /// For a listener, and for the node's own logins at such listeners. `properties` are those of the mechanism.
    pub fn of_node(properties: &SecurityProperties, mechanism: Mechanism) -> Result<Jaas, SaslError> {
        let listener = properties.listener().to_lowercase();
        let setting = format!("listener.name.{listener}.{}.sasl.jaas.config", mechanism.name().to_lowercase());
        Jaas::load(properties, mechanism, &setting, &[&format!("{listener}.KafkaServer"), "KafkaServer"])
    }

    pub fn of_client(properties: &SecurityProperties, mechanism: Mechanism) -> Result<Jaas, SaslError> {
        Jaas::load(properties, mechanism, "sasl.jaas.config", &["KafkaClient"])
    }

    fn load(
        properties: &SecurityProperties,
        mechanism: Mechanism,
        setting: &str,
        sections: &[&str],
    ) -> Result<Jaas, SaslError> {
        let known = |module| known(module, mechanism);
        let modules = match (properties.text("sasl.jaas.config"), properties.java_options().jaas_file()) {
            (Some(text), _) => vec![parse_jaas_config(text).and_then(known).map_err(|error| error.within(setting))?],
            (None, Some(path)) => read_section(path, mechanism, sections, properties.java_options())
                .map_err(|error| error.within(format_args!("the JAAS file {}", path.display())))?,
            (None, None) => Vec::new(),
        };
        Ok(Jaas { modules, place: format!("{setting}, or in the section {} of a JAAS file", sections.join(" or ")) })
    }

    pub fn is_empty(&self) -> bool {
        self.modules.is_empty()
    }

    /// The options of the modules of these classes, in the order of the modules.
    pub fn options<'a>(&'a self, classes: &'a [&str]) -> impl Iterator<Item = (&'a str, &'a str)> {
        let modules = self.modules.iter().filter(|module| is_one_of(module, classes));
        modules.flat_map(|module| &module.options).map(|(name, value)| (name.as_str(), value.expose().as_str()))
    }

    /// As in Kafka, the first module that has the option wins.
    pub fn option<'a>(&'a self, classes: &'a [&str], name: &str) -> Option<&'a str> {
        self.options(classes).find(|(found, _)| *found == name).map(|(_, value)| value)
    }

    pub fn missing(&self, class: &str, options: &str) -> SaslError {
        SaslError::new(format!("credentials are missing; put `{class} required {options};` in {}", self.place))
    }
}

fn is_one_of(module: &LoginModule, classes: &[&str]) -> bool {
    classes.contains(&module.class.as_str())
}

fn known(module: LoginModule, mechanism: Mechanism) -> Result<LoginModule, SaslError> {
    let class = &module.class;
    let error = match (mechanism, class.as_str()) {
        (Mechanism::Gssapi, KERBEROS_MODULE) => return Ok(module),
        (Mechanism::Gssapi, _) => {
            format!(
                "GSSAPI, the default mechanism, needs {KERBEROS_MODULE} instead of {class}; or set another mechanism"
            )
        }
        (_, PLAIN_MODULE | SCRAM_MODULE | OAUTH_MODULE) => return Ok(module),
        (_, KERBEROS_MODULE) => format!("{class} is for GSSAPI, but the mechanism is {}", mechanism.name()),
        _ => format!(
            "Pollux does not have the login module {class}; use {PLAIN_MODULE}, {SCRAM_MODULE} or {OAUTH_MODULE}"
        ),
    };
    Err(SaslError::new(error))
}

/// The modules of the first of these sections that has any.
fn read_section(
    path: &Path,
    mechanism: Mechanism,
    names: &[&str],
    java: &JavaOptions,
) -> Result<Vec<LoginModule>, SaslError> {
    let text = read_settings_file("reading", path).map_err(|error| SaslError::new(error.to_string()))?;
    let mut sections = parse_jaas_file(&text)?;
    for name in names.iter().filter(|name| !sections.contains_key(**name)) {
        if let Some(similar) = sections.keys().find(|other| other.eq_ignore_ascii_case(name)) {
            tracing::warn!("the section {similar} of the JAAS file is ignored, as in Kafka; name it {name}");
        }
    }
    let mut found = names.iter().filter_map(|name| sections.remove(*name));
    let mut modules = found.find(|modules| !modules.is_empty()).unwrap_or_default();
    // A section serves all mechanisms. GSSAPI uses only the modules of Kerberos, and no other mechanism does.
    modules.retain(|module| module.class.ends_with(".Krb5LoginModule") == (mechanism == Mechanism::Gssapi));
    for value in modules.iter_mut().flat_map(|module| module.options.values_mut()) {
        *value = Secret::new(with_properties(value.expose(), java)?);
    }
    modules.into_iter().map(|module| known(module, mechanism)).collect()
}

/// Replaces each `${NAME}`, as Java does in a file. The error leaves the name out, because it may be part of a password.
fn with_properties(value: &str, java: &JavaOptions) -> Result<String, SaslError> {
    let missing = || {
        SaslError::new(
            "a value names a system property with ${NAME} that is missing or empty; add -DNAME=VALUE to KAFKA_OPTS",
        )
    };
    let mut out = String::new();
    let mut rest = value;
    while let Some((before, begun)) = rest.split_once("${")
        && let Some((name, after)) = begun.split_once(if begun.starts_with('{') { "}}" } else { "}" })
    {
        match name {
            "/" => out.extend([before, "/"]),
            _ if name.starts_with('{') => out.extend([before, "${", name, "}}"]),
            _ => out.extend([before, java.property(name).ok_or_else(missing)?]),
        }
        rest = after;
    }
    out.push_str(rest);
    if out.is_empty() && !value.is_empty() { Err(missing()) } else { Ok(out) }
}
