//! The system properties that Kafka's scripts would give their JVM. Operators keep the JAAS file, its passwords, a
//! proxy and a default trust store there.

use base::{Secret, SortedMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Later ones win.
const VARIABLES: [&str; 9] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];
const JAAS_FILE: &str = "java.security.auth.login.config";
/// Properties that every JVM has, and the variables that have their values.
const BUILT_IN: [(&str, &str); 3] = [("user.home", "HOME"), ("user.name", "USER"), ("user.dir", "PWD")];

/// The options `-DNAME=VALUE` in the `VARIABLES`. A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JavaOptions {
    properties: Arc<Secret<SortedMap<String, String>>>,
    jaas_file: Option<PathBuf>,
    options_file: Option<String>,
}

impl JavaOptions {
    /// `jaas_file` overrides the file that the options name.
    pub fn new(variables: &SortedMap<String, String>, jaas_file: Option<PathBuf>) -> JavaOptions {
        let built_in = BUILT_IN.iter().filter_map(|(name, variable)| Some((*name, variables.get(*variable)?.as_str())));
        let lists = VARIABLES.iter().filter_map(|name| variables.get(*name));
        let words = lists.flat_map(|list| unquoted(list.trim()).split_whitespace()).map(unquoted);
        let options_file = words.clone().find(|word| word.starts_with('@') || word.starts_with("-XX:VMOptionsFile="));
        let options_file = options_file.map(str::to_owned);
        let options = words.filter_map(|word| word.strip_prefix("-D"));
        let given = options.map(|option| option.split_once('=').unwrap_or((option, "")));
        let properties: SortedMap<String, String> =
            built_in.chain(given).map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let jaas_file = jaas_file.or_else(|| properties.get(JAAS_FILE).map(|value| jaas_path(value)));
        JavaOptions { properties: Arc::new(Secret::new(properties)), jaas_file, options_file }
    }

    pub fn property(&self, name: &str) -> Option<&str> {
        self.properties.expose().get(name).map(String::as_str)
    }

    /// The value without the quotes that a shell or the JDK would remove. None if that leaves nothing.
    pub fn bare_property(&self, name: &str) -> Option<&str> {
        self.property(name).map(|value| value.trim_matches(['"', '\''])).filter(|value| !value.is_empty())
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.properties.expose().keys().map(String::as_str)
    }

    /// The option that names a file with further options, which are not among these.
    pub fn options_file(&self) -> Option<&str> {
        self.options_file.as_deref()
    }

    /// The path of the trust store that counts where no setting gives one.
    pub fn trust_store(&self) -> Option<&str> {
        self.property("javax.net.ssl.trustStore")
    }

    pub fn trust_store_password(&self) -> Option<&str> {
        self.property("javax.net.ssl.trustStorePassword").filter(|password| !password.is_empty())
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

/// Removes a pair of quotes around the whole text. Docker keeps them when it reads variables from a file.
fn unquoted(text: &str) -> &str {
    let within = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote).filter(|inner| !inner.contains(quote));
    within('"').or(within('\'')).unwrap_or(text)
}
