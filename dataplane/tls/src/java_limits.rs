//! The options with which an operator restricts the TLS of Kafka's JVM. Pollux applies each of them, or refuses it
//! (controlplane/pollux/docs/security.md#java-options).

use crate::error::TlsError;
use crate::stores::{self, CRL_LOCATION};
use settings::{JavaOptions, SecurityProperties, java_properties, read_settings_file};

const CHECK_REVOCATION: &str = "com.sun.net.ssl.checkRevocation";
const LEGACY_MASTER_SECRET: &str = "jdk.tls.allowLegacyMasterSecret";
const NAMED_GROUPS: &str = "jdk.tls.namedGroups";
const SECURITY_FILE: &str = "java.security.properties";
/// With these properties, librdkafka restricts its TLS.
const OF_LIBRDKAFKA: [&str; 2] = ["ssl.curves.list", "ssl.sigalgs.list"];

/// What the options demand of one side of a handshake.
pub(crate) struct JavaLimits<'a> {
    /// Empty if all are allowed. The first two count only if Kafka's own setting is empty.
    pub(crate) protocols: Vec<&'a str>,
    pub(crate) cipher_suites: Vec<&'a str>,
    pub(crate) named_groups: Vec<&'a str>,
    pub(crate) needs_extended_master_secret: bool,
}

impl<'a> JavaLimits<'a> {
    /// `side` is `client` or `server`. Fails if Pollux cannot meet a demand.
    pub(crate) fn of(properties: &'a SecurityProperties, side: &str) -> Result<JavaLimits<'a>, TlsError> {
        let java = properties.java_options();
        let of_librdkafka = OF_LIBRDKAFKA.into_iter().find(|name| stores::given(properties, name).is_some());
        if let Some(demand) = unmet_demand(java).or(of_librdkafka.map(str::to_owned)) {
            return Err(TlsError::new(format!("Pollux cannot apply {demand}; remove it, if you can do without it")));
        }
        let list =
            |name: &str| java.bare_property(name).map_or(Vec::new(), |it| it.split(',').map(str::trim).collect());
        Ok(JavaLimits {
            protocols: list(&format!("jdk.tls.{side}.protocols")),
            cipher_suites: list(&format!("jdk.tls.{side}.cipherSuites")),
            named_groups: list(NAMED_GROUPS),
            needs_extended_master_secret: is_set_to(java, LEGACY_MASTER_SECRET, "false"),
        })
    }
}

/// For a side that checks its peers. The JDK may download lists, and Pollux has only those of a file.
pub(crate) fn ensure_revocation_lists(properties: &SecurityProperties) -> Result<(), TlsError> {
    if is_set_to(properties.java_options(), CHECK_REVOCATION, "true")
        && stores::given(properties, CRL_LOCATION).is_none()
    {
        return Err(TlsError::new(format!(
            "-D{CHECK_REVOCATION} asks for revocation checks, but Pollux downloads no lists; name a file with the \
             lists in {CRL_LOCATION}, or remove the option"
        )));
    }
    Ok(())
}

/// An option that restricts the TLS of clients. For connections that do not use `ClientTls`, and so would ignore it.
pub fn client_limit_of_java(java: &JavaOptions) -> Option<String> {
    let lists = ["jdk.tls.client.cipherSuites", NAMED_GROUPS].map(|name| java.bare_property(name).map(|_| name));
    let protocols = "jdk.tls.client.protocols";
    let flags = [
        is_set_to(java, CHECK_REVOCATION, "true").then_some(CHECK_REVOCATION),
        is_set_to(java, LEGACY_MASTER_SECRET, "false").then_some(LEGACY_MASTER_SECRET),
        java.bare_property(protocols).filter(|list| !list.contains("TLSv1.2")).map(|_| protocols),
    ];
    lists.into_iter().chain(flags).flatten().next().map(|name| format!("-D{name}")).or_else(|| unmet_demand(java))
}

fn is_set_to(java: &JavaOptions, name: &str, value: &str) -> bool {
    java.bare_property(name).is_some_and(|text| text.eq_ignore_ascii_case(value))
}

/// Names the first demand that Pollux cannot meet, or a file that may have one.
fn unmet_demand(java: &JavaOptions) -> Option<String> {
    if let Some(name) = java.names().find(|name| java.bare_property(name).is_some_and(|value| !is_met(name, value))) {
        return Some(format!("-D{name}"));
    }
    if let Some(option) = java.options_file() {
        return Some(format!("the Java options in {option}, because it reads only those in variables"));
    }
    // With a second equals sign, Java reads no other file. The value may be a URL.
    let path = java.bare_property(SECURITY_FILE)?.trim_start_matches('=').trim_start_matches("file:");
    let text = match read_settings_file("reading", path.as_ref()) {
        Ok(text) => text,
        Err(error) => return Some(format!("-D{SECURITY_FILE} ({error})")),
    };
    java_properties(&text).into_iter().find_map(|property| match property {
        Ok(property) if property.value.is_empty() || is_met(&property.name, property.value.trim()) => None,
        Ok(property) => Some(format!("{} in {path}, which -D{SECURITY_FILE} names", property.name)),
        Err(error) => Some(format!("line {} of {path} ({error})", error.line)),
    })
}

/// Whether Pollux is as strict as this system property or security property demands.
fn is_met(name: &str, value: &str) -> bool {
    match name {
        "jdk.tls.disabledAlgorithms" | "jdk.certpath.disabledAlgorithms" => value.split(',').all(is_absent),
        "jdk.tls.maxCertificateChainLength"
        | "jdk.tls.client.maxInboundCertificateChainLength"
        | "jdk.tls.server.maxInboundCertificateChainLength" => value.parse().is_ok_and(|len: u32| len >= 10),
        "ocsp.enable" | "org.bouncycastle.fips.approved_only" | "semeru.fips" => !value.eq_ignore_ascii_case("true"),
        "jdk.tls.client.SignatureSchemes"
        | "jdk.tls.server.SignatureSchemes"
        | "jdk.tls.keyLimits"
        | "jdk.security.caDistrustPolicies"
        | "include" => false,
        _ => !name.starts_with("security.provider.") && !name.starts_with("fips.provider."),
    }
}

/// Whether Pollux lacks what this entry of a list of disabled algorithms forbids.
fn is_absent(entry: &str) -> bool {
    const NAMES: &str = "SSLv2Hello SSLv3 TLSv1 TLSv1.1 DTLSv1.0 RC4 DES DESede anon NULL DH DHE ECDH DSA MD2 MD5 \
                         MD5withRSA SHA1 SHA1withRSA SHA1withECDSA SHA224 rsa_pkcs1_sha1 ecdsa_sha1 dsa_sha1";
    const PARTS_OF_SUITES: [&str; 5] = ["CBC", "TLS_RSA_", "TLS_DH", "TLS_ECDH_", "SSL_"];
    match entry.split_whitespace().collect::<Vec<_>>()[..] {
        [] | ["include", "jdk.disabled.namedCurves"] => true,
        ["RSA", "keySize", "<", bits] => bits.parse().is_ok_and(|bits: u32| bits <= 2048),
        ["EC", "keySize", "<", bits] => bits.parse().is_ok_and(|bits: u32| bits <= 256),
        [name, ..] => {
            NAMES.split(' ').any(|absent| absent.eq_ignore_ascii_case(name))
                || PARTS_OF_SUITES.iter().any(|part| name.contains(part))
        }
    }
}
