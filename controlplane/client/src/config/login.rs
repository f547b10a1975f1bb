//! The properties with which a client logs in by name and password, or with a keytab.

/// The first is the default.
pub(super) const PASSWORD_MECHANISMS: [&str; 3] = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"];

pub(super) const KERBEROS_MECHANISM: &str = "GSSAPI";

pub(super) const LOGIN: &str = "sasl.jaas.config";
pub(super) const MECHANISM: &str = "sasl.mechanism";
pub(super) const PROTOCOL: &str = "security.protocol";

/// The value of `sasl.jaas.config` for any mechanism with a password.
pub(super) fn password_login(user: &str, password: &str) -> String {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    format!("{module} required username={} password={};", jaas_quoted(user), jaas_quoted(password))
}

/// The value of `sasl.jaas.config` for Kerberos. The default principal is the first one of the keytab.
pub(super) fn keytab_login(keytab: &str, principal: Option<&str>) -> String {
    let module = "com.sun.security.auth.module.Krb5LoginModule";
    let principal = principal.map(|name| format!(" principal={}", jaas_quoted(name))).unwrap_or_default();
    format!("{module} required useKeyTab=true keyTab={}{principal};", jaas_quoted(keytab))
}

/// Escapes all punctuation, so that the text can neither end its quotes nor name a config provider.
fn jaas_quoted(text: &str) -> String {
    let escape = |c: char| match c.is_ascii() && !c.is_ascii_alphanumeric() {
        true => format!("\\{:03o}", u32::from(c)),
        false => c.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
