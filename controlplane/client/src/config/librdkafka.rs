//! Translates the names in a file for librdkafka or kcat. Where the file has Java's name too, that one counts.

use super::login::{KERBEROS_MECHANISM, LOGIN, MECHANISM, PASSWORD_MECHANISMS, PROTOCOL, keytab_login, password_login};
use crate::error::{ClientError, Result};
use settings::{SettingTexts, read_settings_file, without_quotes};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

pub(super) fn translate(properties: &mut SettingTexts) -> Result<()> {
    for (theirs, javas) in [("metadata.broker.list", "bootstrap.servers"), ("sasl.mechanisms", MECHANISM)] {
        if let Some(value) = properties.remove(theirs) {
            properties.entry(javas.to_owned()).or_insert(value);
        }
    }
    let protocol = properties.get(PROTOCOL).map(|name| name.to_ascii_uppercase()).unwrap_or_default();
    if protocol.starts_with("SASL_") {
        translate_login(properties)?;
        translate_keytab(properties);
    }
    if protocol.ends_with("SSL") {
        translate_certificates(properties)?;
    }
    Ok(())
}

fn translate_login(properties: &mut SettingTexts) -> Result<()> {
    let uses_password = properties.get(MECHANISM).is_none_or(|name| PASSWORD_MECHANISMS.contains(&name.as_str()));
    if !uses_password || properties.contains_key(LOGIN) {
        return Ok(());
    }
    match (properties.remove("sasl.username"), properties.remove("sasl.password")) {
        (Some(user), Some(password)) => {
            if without_quotes(&password) != password {
                tracing::warn!("the quotes around sasl.password count as a part of the password, as in librdkafka");
            }
            properties.entry(MECHANISM.to_owned()).or_insert_with(|| PASSWORD_MECHANISMS[0].to_owned());
            properties.insert(LOGIN.to_owned(), password_login(&user, &password));
            Ok(())
        }
        (None, None) => Ok(()),
        _ => Err(ClientError::usage("set both sasl.username and sasl.password, or neither")),
    }
}

/// Without a keytab, librdkafka takes the user's tickets, whatever `sasl.kerberos.principal` says.
fn translate_keytab(properties: &mut SettingTexts) {
    let uses_kerberos = properties.get(MECHANISM).is_none_or(|name| name == KERBEROS_MECHANISM);
    if uses_kerberos
        && !properties.contains_key(LOGIN)
        && let Some(keytab) = properties.remove("sasl.kerberos.keytab")
    {
        let principal = properties.remove("sasl.kerberos.principal");
        properties.insert(LOGIN.to_owned(), keytab_login(&keytab, principal.as_deref()));
    }
}

fn translate_certificates(properties: &mut SettingTexts) -> Result<()> {
    // The word `probe` stands for the authorities of the host, which are the default.
    let authorities = properties.remove("ssl.ca.location").filter(|path| path != "probe");
    let has_own = ["ssl.truststore.certificates", "ssl.truststore.location"].map(|name| properties.contains_key(name));
    match authorities.filter(|_| has_own == [false; 2]) {
        Some(path) if Path::new(&path).is_dir() => {
            properties.insert("ssl.truststore.certificates".to_owned(), authorities_in(Path::new(&path))?);
        }
        Some(path) => _ = properties.insert("ssl.truststore.location".to_owned(), path),
        None => {}
    }
    if properties.contains_key("ssl.keystore.location") || properties.contains_key("ssl.keystore.key") {
        return Ok(());
    }
    for (theirs, javas) in
        [("ssl.certificate.location", "ssl.keystore.certificate.chain"), ("ssl.key.location", "ssl.keystore.key")]
    {
        if let Some(path) = properties.remove(theirs) {
            properties.insert(javas.to_owned(), read_settings_file("reading the PEM file", Path::new(&path))?);
        }
    }
    Ok(())
}

/// OpenSSL reads only the files whose names are a hash, a dot and a number.
fn authorities_in(folder: &Path) -> Result<String> {
    let is_hashed =
        |path: &PathBuf| path.extension().and_then(OsStr::to_str).is_some_and(|end| end.parse::<u8>().is_ok());
    let files = folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path()).filter(is_hashed);
    let text: String = files.filter_map(|path| read_settings_file("reading the PEM file", &path).ok()).collect();
    if text.is_empty() {
        let error = ClientError::usage(format!("ssl.ca.location: the folder {} has no authority", folder.display()));
        return Err(error.with_advice("name a file, or run `openssl rehash` on the folder"));
    }
    Ok(text)
}
