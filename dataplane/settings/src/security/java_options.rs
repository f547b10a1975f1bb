//! The system properties that Kafka's scripts would give their JVM. Operators keep the JAAS file, its passwords, a
//! proxy and a default trust store there.

use base::Secret;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const VARIABLE: &str = "KAFKA_OPTS";
const JAAS_FILE: &str = "java.security.auth.login.config";
/// Properties that every JVM has, and the variables that have their values.
const BUILT_IN: [(&str, &str); 3] = [("user.home", "HOME"), ("user.name", "USER"), ("user.dir", "PWD")];

/// The options `-DNAME=VALUE` in `KAFKA_OPTS`. A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JavaOptions {
    properties: Arc<Secret<BTreeMap<String, String>>>,
    jaas_file: Option<PathBuf>,
}

impl JavaOptions {
    /// `jaas_file` overrides the file that the options name.
    pub(crate) fn new(variables: &BTreeMap<String, String>, jaas_file: Option<PathBuf>) -> JavaOptions {
        let built_in = BUILT_IN.iter().filter_map(|(name, variable)| Some((*name, variables.get(*variable)?.as_str())));
        let words = variables.get(VARIABLE).into_iter().flat_map(|options| options.split_whitespace());
        let options = words.filter_map(|word| unquoted(word).strip_prefix("-D"));
        let given = options.map(|option| option.split_once('=').unwrap_or((option, "")));
        let properties: BTreeMap<String, String> =
            built_in.chain(given).map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let jaas_file = jaas_file.or_else(|| properties.get(JAAS_FILE).map(|value| jaas_path(value)));
        JavaOptions { properties: Arc::new(Secret::new(properties)), jaas_file }
    }

    pub fn property(&self, name: &str) -> Option<&str> {
        self.properties.expose().get(name).map(String::as_str)
    }

    /// The file with the login modules that no `sasl.jaas.config` gives.
    pub fn jaas_file(&self) -> Option<&Path> {
        self.jaas_file.as_deref()
    }
}

/// With a second equals sign, Java reads no other file. The value may be a URL.
fn jaas_path(value: &str) -> PathBuf {
    let value = value.trim_start_matches('=').trim_matches(['"', '\'']);
    value.strip_prefix("file:").unwrap_or(value).into()
}

/// Files of variables often keep the quotes around their first option. Other quotes may belong to a password.
fn unquoted(word: &str) -> &str {
    word.strip_prefix(['"', '\'']).map_or(word, |rest| rest.trim_end_matches(['"', '\'']))
}
