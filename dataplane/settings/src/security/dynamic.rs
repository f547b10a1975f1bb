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
use crate::value::{InvalidSetting, SettingTexts};

/// A layer of dynamic settings with its placeholders resolved. Reads files if there are placeholders.
pub(crate) fn resolved(
    layer: &SettingTexts,
    file: &SettingTexts,
    providers: &ConfigProviders,
) -> Result<SettingTexts, InvalidSetting> {
    let entry = |(name, text): (&String, &String)| Ok((name.clone(), value(name, text, file, providers)?));
    layer.iter().map(entry).collect::<Result<_, String>>().map_err(InvalidSetting)
}

fn value(name: &str, text: &str, file: &SettingTexts, providers: &ConfigProviders) -> Result<String, String> {
    if let Some(SecurityName { setting, .. }) = SecurityName::parse(name) {
        if setting.mutability == Mutability::ReadOnly || (setting.name.starts_with("sasl.") && uses_sasl(file)) {
            return Err(format!("{name} can change only when the node starts; set it in the node's configuration"));
        }
        if setting.kind.is_sensitive() {
            // The reason would tell which files exist.
            let provided = providers.resolve(text).ok().filter(|_| !providers.lacks_provider_for(text));
            return provided.ok_or_else(|| {
                format!(
                    "{name} has a placeholder without a value; config.providers in the node's own configuration has \
                     to name its provider, and to allow its path or variable"
                )
            });
        }
        setting.parse(text).map_err(|error| error.0)?;
        ensure_known_class(setting.name, text)?;
    }
    if providers.has_provider_for(text) {
        return Err(format!("{name} is no password, so a dynamic value cannot have a placeholder; give the value"));
    }
    Ok(text.to_owned())
}
