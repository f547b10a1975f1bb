//! The HTTP proxy on the way to an identity provider, from the system properties that the JDK reads.

use crate::SaslError;
use settings::JavaOptions;
use ureq::{Proxy, ProxyBuilder, ProxyProtocol};

/// The JDK reaches these without a proxy, unless `http.nonProxyHosts` is set to nothing.
const LOCAL_HOSTS: &str = "localhost|127.*|[::1]|0.0.0.0|[::0]";

/// `scheme` is `http` or `https`.
pub(super) fn proxy_for(scheme: &str, java: &JavaOptions) -> Result<Option<Proxy>, SaslError> {
    let property = |name: &str| java.property(name).map(|value| value.trim_matches(['"', '\'']));
    let Some(host) = property(&format!("{scheme}.proxyHost")).filter(|host| !host.is_empty()) else { return Ok(None) };
    let invalid =
        || SaslError::new(format!("write -D{scheme}.proxyHost=HOST and -D{scheme}.proxyPort=NUMBER in KAFKA_OPTS"));
    let default_port = if scheme == "https" { 443 } else { 80 };
    let port = property(&format!("{scheme}.proxyPort")).map_or(Ok(default_port), str::parse).map_err(|_| invalid())?;
    if host.contains('/') {
        return Err(invalid());
    }
    let direct = match property("http.nonProxyHosts") {
        Some("") => String::new(),
        named => format!("{}|{LOCAL_HOSTS}", named.unwrap_or_default()),
    };
    let builder = Proxy::builder(ProxyProtocol::Http).host(host).port(port);
    let builder = direct.split('|').filter(|pattern| !pattern.is_empty()).fold(builder, ProxyBuilder::no_proxy);
    builder.build().map(Some).map_err(|_| invalid())
}
