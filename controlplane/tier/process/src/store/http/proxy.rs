//! The proxy that a plugin in Kafka's JVM would use. The HTTP client reads variables such as `HTTPS_PROXY` itself.

use crate::credentials::login::Variables;
use reqwest::{NoProxy, Proxy, Url};
use settings::{Cloud, JavaOptions, JavaProxy};

const VARIABLES: [&str; 6] = ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"];
/// Through a proxy, these would give the credentials of the proxy's machine.
const METADATA_HOSTS: [&str; 3] = ["169.254.*", "[fd00:ec2:*", "metadata.google.internal"];

/// `is_plain` says that the store has no TLS.
pub(crate) fn java_proxy(cloud: Cloud, is_plain: bool, variables: &Variables) -> Result<Option<Proxy>, String> {
    if variables.first(&VARIABLES).is_some() {
        return Ok(None);
    }
    let java = JavaOptions::new(&variables.0, None);
    let schemes: &[&str] = match cloud {
        _ if is_plain => &["http"],
        // Amazon's library for Java takes `http.proxyHost` for TLS too.
        Cloud::S3 => &["https", "http"],
        Cloud::Google | Cloud::Azure => &["https"],
    };
    for scheme in schemes {
        let Some(JavaProxy { host, port, direct }) = JavaProxy::of(scheme, &java)? else { continue };
        let address = Url::parse(&format!("http://{host}:{port}")).map_err(|_| JavaProxy::advice(scheme))?;
        let proxy = Proxy::custom(move |url| (!is_direct(url.host_str()?, &direct)).then(|| address.clone()));
        return Ok(Some(proxy.no_proxy(variables.first(&["NO_PROXY", "no_proxy"]).and_then(NoProxy::from_string))));
    }
    Ok(None)
}

fn is_direct(host: &str, patterns: &[String]) -> bool {
    patterns.iter().map(String::as_str).chain(METADATA_HOSTS).any(|pattern| {
        let text = pattern.trim_matches('*').to_ascii_lowercase();
        match (pattern.starts_with('*'), pattern.ends_with('*')) {
            (true, true) => host.contains(&text),
            (true, false) => host.ends_with(&text),
            (false, true) => host.starts_with(&text),
            (false, false) => host == text,
        }
    })
}

/// These tests build no client, so they cannot open a connection.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_exempt_by_the_patterns_of_java() {
        let patterns = ["*.Corp.example", "store-*", "exact"].map(str::to_owned);
        for (host, expected) in [("a.corp.example", true), ("store-1", true), ("exact", true), ("exactly", false)] {
            assert_eq!(is_direct(host, &patterns), expected, "{host}");
        }
    }

    #[test]
    fn the_proxy_follows_the_scheme_and_yields_to_the_variables() {
        let mut variables = Variables([("KAFKA_OPTS".to_owned(), "-Dhttp.proxyHost=127.0.0.1".to_owned())].into());
        for (cloud, is_plain, expected) in
            [(Cloud::S3, false, true), (Cloud::Azure, false, false), (Cloud::Azure, true, true)]
        {
            assert_eq!(java_proxy(cloud, is_plain, &variables).unwrap().is_some(), expected, "{cloud:?}");
        }
        variables.0.insert("https_proxy".to_owned(), "http://127.0.0.1".to_owned());
        assert!(java_proxy(Cloud::S3, false, &variables).unwrap().is_none());
    }
}
