//! The properties of Kafka's clients, such as `linger.ms`, from files and from the command line.

use super::librdkafka;
use crate::connection::ClientSecurity;
use crate::error::ClientError;
use base::SortedMap;
use settings::{SecurityProperties, is_security_setting, java_properties, read_settings_file, without_quotes};
use std::fmt::{self, Display};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

/// What some command reads, besides the settings of TLS and SASL that brokers have too.
const COMMAND_PROPERTIES: &[&str] = &[
    "acks",
    "auto.offset.reset",
    "bootstrap.servers",
    "client.id",
    "compression.type",
    "config.providers",
    "default.api.timeout.ms",
    "enable.idempotence",
    "heartbeat.interval.ms",
    "isolation.level",
    "sasl.mechanism",
    "security.protocol",
    "session.timeout.ms",
    "transactional.id",
];
const COMMAND_PREFIXES: &[&str] = &["config.providers.", "sasl.oauthbearer."];

/// Properties that were set. A client takes those that it knows.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Properties(SortedMap<String, String>);

/// Hides the values, which may be passwords.
impl fmt::Debug for Properties {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_set().entries(self.0.keys().map(|name| shown(name))).finish()
    }
}

impl Properties {
    /// Reads a file, and then `pairs`, which override it.
    pub fn read(file: Option<&Path>, pairs: &[String]) -> Result<Properties, ClientError> {
        let mut properties = Properties::default();
        if let Some(path) = file {
            for property in java_properties(&read_settings_file("reading the properties in", path)?) {
                let property = property
                    .map_err(|error| ClientError::usage(format!("{}:{}: {error}", path.display(), error.line)))?;
                let value =
                    if keeps_quotes(&property.name) { &property.value } else { without_quotes(&property.value) };
                properties.set(&property.name, value);
            }
            librdkafka::translate(&mut properties.0)?;
        }
        for pair in pairs {
            let (name, value) =
                pair.split_once('=').ok_or_else(|| ClientError::usage(format!("Invalid property: {}", shown(pair))))?;
            properties.set(name, value);
        }
        Ok(properties)
    }

    pub fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.trim().to_owned(), value.trim().to_owned());
    }

    /// Sets a property unless it is set.
    pub fn set_default(&mut self, name: &str, value: &str) {
        self.0.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Removes a property and returns its value.
    pub fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    /// As `take`, for one of several words. It is returned in small letters.
    pub fn take_word(&mut self, name: &str) -> Option<String> {
        self.take(name).map(|word| word.to_ascii_lowercase())
    }

    pub fn take_boolean(&mut self, name: &str) -> Result<Option<bool>, ClientError> {
        let Some(text) = self.take_word(name) else { return Ok(None) };
        let wrong = |_| ClientError::usage(format!("Invalid value {text} for configuration {name}: use true or false"));
        text.parse().map(Some).map_err(wrong)
    }

    pub fn take_parsed<T: FromStr<Err: Display>>(&mut self, name: &str) -> Result<Option<T>, ClientError> {
        let Some(text) = self.take(name) else { return Ok(None) };
        let wrong =
            |error: T::Err| ClientError::usage(format!("Invalid value {text} for configuration {name}: {error}"));
        text.parse().map(Some).map_err(wrong)
    }

    pub fn take_millis(&mut self, name: &str, default: Duration) -> Result<Duration, ClientError> {
        Ok(self.take_parsed::<u64>(name)?.map_or(default, Duration::from_millis))
    }

    /// Takes the properties of TLS and SASL, and names all others that are left in the log.
    pub fn finish(self) -> Result<ClientSecurity, ClientError> {
        for name in self.0.keys() {
            // Kafka's tools set the serializers too.
            if !name.ends_with("serializer") && !SecurityProperties::is_client_property(name) {
                tracing::warn!("the property {} has no effect here", shown(name));
            }
        }
        self.security()
    }

    /// For the values of `-X`. A mistyped name could send a password without TLS.
    pub(super) fn ensure_read_by_commands(&self) -> Result<(), ClientError> {
        let is_read = |name: &str| {
            COMMAND_PROPERTIES.contains(&name)
                || COMMAND_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                || (SecurityProperties::is_client_property(name) && is_security_setting(name))
        };
        let Some(name) = self.0.keys().find(|name| !is_read(name)) else { return Ok(()) };
        let error = ClientError::usage(format!("no command reads the property {}", shown(name)));
        Err(error.with_advice(
            "correct its name, or remove this -X; librdkafka's names count only in the file of --command-config",
        ))
    }

    pub(crate) fn security(&self) -> Result<ClientSecurity, ClientError> {
        ClientSecurity::from_pairs(&self.0)
    }
}

/// Any text is a valid password or id, so quotes are a part of it, as in Java.
fn keeps_quotes(name: &str) -> bool {
    [".password", ".secret", ".id"].iter().any(|end| name.ends_with(end))
}

/// The name at the start of a text, if it looks like one. After a missing quote or backslash, the text may be a part of
/// a password or a key.
fn shown(text: &str) -> &str {
    let name = text.split([':', ' ']).next().unwrap_or_default();
    let is_name = name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'.') && name.contains('.');
    if is_name || ["acks", "retries"].contains(&name) { name } else { "[hidden]" }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from_file(bytes: &[u8]) -> Result<Properties, ClientError> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, bytes).expect("written");
        Properties::read(Some(file.path()), &[])
    }

    #[test]
    fn no_property_is_lost_to_the_encoding_of_a_file() {
        for bytes in [&b"\xef\xbb\xbfacks=1\r\n"[..], b"# slow\racks=1\r", b"# caf\xe9\nacks=1", b"acks=\\u0031"] {
            assert_eq!(from_file(bytes).expect("a valid file").take("acks").as_deref(), Some("1"), "{bytes:x?}");
        }
        let error = from_file(b"acks=1\nclient.id=\\user").expect_err("a bad escape").to_string();
        assert!(error.contains(":2: \\u needs four"), "{error}");
    }

    #[test]
    fn files_are_read_as_java_reads_them() {
        let text =
            "# comment\n  ! another\n\nlinger.ms = 5\nbatch.size:100\nacks all\nclient.id=a\\\n   b\\=c\nempty=\n";
        let mut found = from_file(text.as_bytes()).expect("a valid file");
        for (name, value) in
            [("linger.ms", "5"), ("batch.size", "100"), ("acks", "all"), ("client.id", "ab=c"), ("empty", "")]
        {
            assert_eq!(found.take(name).as_deref(), Some(value), "{name}");
        }
        assert_eq!(found, Properties::default());
    }

    #[test]
    fn quotes_are_removed_except_from_passwords() {
        let found = from_file(b"security.protocol=\"PLAINTEXT\"\nacks='1'\nssl.key.password=\"a\"").expect("valid");
        assert_eq!(found.get("acks"), Some("1"));
        assert_eq!(found.get("ssl.key.password"), Some("\"a\""));
        assert!(found.security().is_ok());
    }

    #[test]
    fn the_names_of_librdkafka_count_unless_the_file_has_those_of_java() {
        let key = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&key, "PEM").expect("written");
        let text = format!(
            "security.protocol=sasl_ssl\nmetadata.broker.list=a:1\nsasl.mechanisms=PLAIN\nsasl.username=ann\n\
             sasl.password=first\nssl.ca.location=ca.pem\nssl.key.location={}\n",
            key.path().display()
        );
        for (name, end) in [
            ("bootstrap.servers", "a:1"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", "username=\"ann\" password=\"first\";"),
            ("ssl.truststore.location", "ca.pem"),
            ("ssl.keystore.key", "PEM"),
        ] {
            assert!(from_file(text.as_bytes()).expect("valid").get(name).expect(name).ends_with(end), "{name}");
            assert_eq!(from_file(format!("{name}=own\n{text}").as_bytes()).expect("valid").get(name), Some("own"));
        }
        let error = from_file(b"security.protocol=SASL_SSL\nsasl.username=ann").expect_err("no password");
        assert!(error.to_string().contains("sasl.password"));
    }

    #[test]
    fn a_folder_of_authorities_replaces_those_of_the_host() {
        let folder = tempfile::tempdir().expect("a folder");
        let read =
            || from_file(format!("security.protocol=SSL\nssl.ca.location={}", folder.path().display()).as_bytes());
        std::fs::write(folder.path().join("unhashed.pem"), "other").expect("written");
        assert!(read().expect_err("no authority").to_string().contains("has no authority"));
        std::fs::write(folder.path().join("0a1b2c3d.0"), "PEM").expect("written");
        assert_eq!(read().expect("valid").get("ssl.truststore.certificates"), Some("PEM"));
    }

    #[test]
    fn a_wrong_property_is_named() {
        let pairs = ["linger.ms=soon".to_owned()];
        let error = Properties::read(None, &pairs).expect("a pair").take_millis("linger.ms", Duration::ZERO);
        assert!(error.expect_err("no number").to_string().contains("Invalid value soon for configuration linger.ms"));
        let error = Properties::read(None, &["acks".to_owned()]).expect_err("no pair");
        assert_eq!(error.to_string(), "Invalid property: acks");
    }

    #[test]
    fn a_malformed_property_shows_no_secret() {
        for (pair, shown) in [("ssl.key.password:hunter", "ssl.key.password"), ("MIIEvQIBADANBg", "[hidden]")] {
            let error = Properties::read(None, &[pair.to_owned()]).expect_err("no pair");
            assert_eq!(error.to_string(), format!("Invalid property: {shown}"));
        }
    }

    #[test]
    fn kerberos_needs_credentials_only_if_the_protocol_would_use_it() {
        let with = |value: &str| Properties::read(None, &[format!("security.protocol={value}")]).expect("a pair");
        assert!(with("PLAINTEXT").finish().is_ok());
        assert!(with("SASL_PLAINTEXT").finish().expect_err("no login").to_string().contains("is GSSAPI"));
    }
}
