//! Finds the setting that a user has probably meant.

use settings::{Catalog, Scope, nearest_name};

/// A question about the first of these names that is a misspelt setting of Kafka.
pub(crate) fn misspelt_setting<'a>(scope: Scope, names: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let known = || Catalog::get().settings(scope).iter().map(|setting| setting.name);
    let meant = names.into_iter().find_map(|name| nearest_name(name, known()))?;
    Some(format!("did you mean {meant}?"))
}
