//! Limits what dynamic settings can do. The right to change them must not become a right to read the node's files.
//!
//! - Only the providers of the node's own configuration resolve placeholders, with their allow lists.
//! - A placeholder may stand only in a password, which no response and no error shows.
//! - A prefix does not make a read-only setting dynamic. Such settings name the URLs to which the node sends secrets.
//! - A listener reads its SASL settings once. A change is refused, because a removed user would only seem to be gone.

use crate::kind::Mutability;
use crate::security::classes::ensure_known_class;
use crate::security::names::SecurityName;
use crate::security::protocol::uses_sasl;
use crate::security::providers::ConfigProviders;
use crate::value::{IgnoredSetting, SettingTexts};

/// The most placeholders in the dynamic passwords of one broker. Each change of a dynamic setting reads them all.
const PLACEHOLDERS_MAX: usize = 32;

/// Checks a dynamic setting without reading a file.
pub(crate) fn ensure_permitted(
    name: &str,
    text: &str,
    file: &SettingTexts,
    providers: &ConfigProviders,
) -> Result<(), String> {
    if let Some(SecurityName { setting, .. }) = SecurityName::parse(name) {
        if setting.mutability == Mutability::ReadOnly || (setting.name.starts_with("sasl.") && uses_sasl(file)) {
            return Err(format!("{name} can change only when the node starts; set it in the node's configuration"));
        }
        if setting.kind.is_sensitive() {
            return Ok(());
        }
        setting.parse(text).map_err(|error| error.0)?;
        ensure_known_class(setting.name, text)?;
    }
    if providers.has_provider_for(text) {
        return Err(format!("{name} is no password, so a dynamic value cannot have a placeholder; give the value"));
    }
    Ok(())
}

/// The values of the dynamic passwords that have placeholders. One that fails keeps its text, which opens no store. If
/// it were left out, certificates that it has replaced would be trusted again.
pub(crate) fn provided_passwords(
    own: &SettingTexts,
    providers: &ConfigProviders,
    failures: &mut Vec<IgnoredSetting>,
) -> SettingTexts {
    let is_password = |name: &str| SecurityName::parse(name).is_some_and(|name| name.setting.kind.is_sensitive());
    let mut provided = SettingTexts::new();
    let mut placeholders = 0;
    for (name, text) in own.iter().filter(|(name, text)| is_password(name) && text.contains("${")) {
        placeholders += text.matches("${").count();
        let why = if placeholders > PLACEHOLDERS_MAX {
            format!("with {name}, the dynamic passwords have more than {PLACEHOLDERS_MAX} placeholders; remove some")
        } else if let Some(value) = providers.resolve(text).ok().filter(|_| !providers.lacks_provider_for(text)) {
            provided.insert(name.clone(), value);
            continue;
        } else {
            // The provider's reason would tell which files exist.
            format!(
                "{name} has a placeholder without a value; config.providers in the node's own configuration has to \
                 name its provider, and to allow its path or variable"
            )
        };
        failures.push(IgnoredSetting { name: name.clone(), why });
    }
    provided
}
