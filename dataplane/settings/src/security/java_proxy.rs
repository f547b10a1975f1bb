//! The HTTP proxy that the JDK's system properties name.

use crate::security::java_options::JavaOptions;

/// The JDK reaches these without a proxy, unless `http.nonProxyHosts` is set to nothing.
const LOCAL_HOSTS: &str = "localhost|127.*|[::1]|0.0.0.0|[::0]";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JavaProxy {
    pub host: String,
    pub port: u16,
    /// The hosts that are reached without the proxy. Each may begin or end with `*`.
    pub direct: Vec<String>,
}

impl JavaProxy {
    /// `scheme` is `http` or `https`.
    pub fn of(scheme: &str, java: &JavaOptions) -> Result<Option<JavaProxy>, String> {
        let property = |name: &str| java.property(name).map(|value| value.trim_matches(['"', '\'']));
        let Some(host) = property(&format!("{scheme}.proxyHost")).filter(|host| !host.is_empty()) else {
            return Ok(None);
        };
        let default_port = if scheme == "https" { 443 } else { 80 };
        let port = property(&format!("{scheme}.proxyPort")).map_or(Ok(default_port), str::parse::<u16>);
        let port = port.ok().filter(|_| !host.contains('/')).ok_or_else(|| JavaProxy::advice(scheme))?;
        let direct = match property("http.nonProxyHosts") {
            Some("") => String::new(),
            named => format!("{}|{LOCAL_HOSTS}", named.unwrap_or_default()),
        };
        let direct = direct.split('|').filter(|pattern| !pattern.is_empty()).map(str::to_owned).collect();
        Ok(Some(JavaProxy { host: host.to_owned(), port, direct }))
    }

    /// The error for an invalid host or port.
    pub fn advice(scheme: &str) -> String {
        format!("write -D{scheme}.proxyHost=HOST and -D{scheme}.proxyPort=NUMBER in KAFKA_OPTS")
    }
}
