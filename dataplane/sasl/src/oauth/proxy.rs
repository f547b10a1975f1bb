//! The HTTP proxy on the way to an identity provider, from the system properties that the JDK reads.

use crate::SaslError;
use settings::{JavaOptions, JavaProxy};
use ureq::{Proxy, ProxyBuilder, ProxyProtocol};

/// `scheme` is `http` or `https`.
pub(super) fn proxy_for(scheme: &str, java: &JavaOptions) -> Result<Option<Proxy>, SaslError> {
    let Some(proxy) = JavaProxy::of(scheme, java).map_err(SaslError::new)? else { return Ok(None) };
    let builder = Proxy::builder(ProxyProtocol::Http).host(&proxy.host).port(proxy.port);
    let builder = proxy.direct.iter().map(String::as_str).fold(builder, ProxyBuilder::no_proxy);
    builder.build().map(Some).map_err(|_| SaslError::new(JavaProxy::advice(scheme)))
}
