//! What a new cluster starts with: its feature levels and its users.

use base::SortedMap;
use image::{FEATURE_KRAFT, KnownFeature, MetadataRecord, MetadataVersion};
use link::ScramCredential;
use sasl::ScramMechanism;

/// The default has the newest levels and no user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InitialMetadata {
    pub features: InitialFeatures,
    pub users: Vec<InitialUser>,
}

/// A SCRAM user that a new cluster starts with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialUser {
    pub name: String,
    pub mechanism: ScramMechanism,
    pub credential: ScramCredential,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialFeatures {
    release: MetadataVersion,
    /// The other features, without kraft.version, which the quorum keeps.
    levels: SortedMap<String, i16>,
}

impl InitialMetadata {
    pub fn with_users(users: &[InitialUser]) -> InitialMetadata {
        InitialMetadata { users: users.to_vec(), ..InitialMetadata::default() }
    }

    /// The records that the first controller writes.
    pub(crate) fn records(&self) -> Vec<MetadataRecord> {
        let features = controller::bootstrap_records(self.features.release, &self.features.levels);
        let user = |user: &InitialUser| image::scram_record(&user.name, user.mechanism.code(), &user.credential);
        features.into_iter().chain(self.users.iter().map(user)).collect()
    }
}

impl Default for InitialFeatures {
    fn default() -> InitialFeatures {
        InitialFeatures::of_release(MetadataVersion::LATEST)
    }
}

impl InitialFeatures {
    fn of_release(release: MetadataVersion) -> InitialFeatures {
        let levels = KnownFeature::ALL.map(|feature| (feature.name.to_owned(), feature.default_level(release)));
        InitialFeatures { release, levels: levels.into() }
    }

    /// Reads `--release-version` and `--feature` as `kafka-storage format` does. The error says what to write instead.
    pub fn choose(
        release: Option<&str>,
        features: &[String],
        is_quorum_dynamic: bool,
    ) -> Result<InitialFeatures, String> {
        let mut wanted = features.iter().map(|text| name_and_level(text)).collect::<Result<SortedMap<_, _>, _>>()?;
        let mut chosen = InitialFeatures::of_release(chosen_release(release, wanted.remove(MetadataVersion::FEATURE))?);
        match (wanted.remove(FEATURE_KRAFT), is_quorum_dynamic) {
            (None, _) | (Some(0), false) | (Some(1), true) => {}
            (Some(0), true) => return Err(format!("{FEATURE_KRAFT}=0 needs the voters in controller.quorum.voters")),
            (Some(1), false) => {
                return Err(format!(
                    "{FEATURE_KRAFT}=1 needs controller.quorum.bootstrap.servers in place of controller.quorum.voters"
                ));
            }
            (Some(level), _) => return Err(format!("{FEATURE_KRAFT} has no level {level}; choose 0 or 1")),
        }
        wanted.into_iter().try_for_each(|(name, level)| chosen.set(name, level))?;
        Ok(chosen)
    }

    pub fn release(&self) -> MetadataVersion {
        self.release
    }

    fn set(&mut self, name: &str, level: i16) -> Result<(), String> {
        let Some(feature) = KnownFeature::named(name) else {
            let known = KnownFeature::ALL.map(|feature| feature.name).join(", ");
            return Err(format!("there is no feature {name:?}; choose among {known} and {FEATURE_KRAFT}"));
        };
        match feature.required_version(level) {
            None => Err(format!("{name} has no level {level}; choose 0 to {}", feature.highest_level())),
            Some(required) if self.release < required => {
                Err(format!("{name}={level} needs --release-version {required} or later"))
            }
            Some(_) => {
                self.levels.insert(name.to_owned(), level);
                Ok(())
            }
        }
    }
}

fn name_and_level(text: &str) -> Result<(&str, i16), String> {
    let parsed = text.split_once('=').and_then(|(name, level)| Some((name.trim(), level.trim().parse().ok()?)));
    parsed.ok_or_else(|| {
        format!("--feature {text:?} is not NAME=LEVEL; write for example group.version=1, or use --release-version")
    })
}

fn chosen_release(name: Option<&str>, level: Option<i16>) -> Result<MetadataVersion, String> {
    let (min, max) = (MetadataVersion::MINIMUM, MetadataVersion::LATEST);
    match (name, level.map(MetadataVersion)) {
        (None, None) => Ok(max),
        (Some(name), None) => MetadataVersion::of_release(name).ok_or_else(|| {
            format!("there is no release version {name:?}; choose one from {min} to {max}, such as 4.0")
        }),
        (None, Some(level)) if (min..=max).contains(&level) => Ok(level),
        (None, Some(level)) => Err(format!("metadata.version has no level {}; choose {} to {}", level.0, min.0, max.0)),
        (Some(_), Some(_)) => {
            Err("--release-version and --feature both set metadata.version; give only one".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(release: Option<&str>, features: &[&str]) -> Result<InitialFeatures, String> {
        InitialFeatures::choose(release, &features.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>(), true)
    }

    #[test]
    fn a_feature_overrides_the_level_of_the_release() {
        assert_eq!(choose(None, &["kraft.version=1"]), Ok(InitialFeatures::default()));
        let chosen = choose(Some("4.0"), &["transaction.version=2", "transaction.version = 1", "share.version=1"]);
        let chosen = chosen.unwrap();
        assert_eq!(chosen.release().to_string(), "4.0-IV3");
        assert_eq!(Vec::from_iter(chosen.levels.into_values()), [0, 1, 1, 0, 1]);
        assert_eq!(choose(None, &["metadata.version=21"]), choose(Some("3.9"), &[]));
    }

    #[test]
    fn a_wrong_choice_says_what_to_write() {
        for (release, feature, advice) in [
            (Some("4.5"), "group.version=1", "from 3.3-IV3 to 4.4-IV2"),
            (Some("4.0"), "metadata.version=25", "give only one"),
            (Some("3.9"), "eligible.leader.replicas.version=1", "--release-version 4.0-IV1 or later"),
            (None, "metadata.version=34", "choose 7 to 33"),
            (None, "group.version=-1", "choose 0 to 1"),
            (None, "groups=1", "choose among"),
            (None, "group.version", "NAME=LEVEL"),
            (None, "kraft.version=0", "controller.quorum.voters"),
            (None, "kraft.version=2", "choose 0 or 1"),
        ] {
            let error = choose(release, &[feature]).unwrap_err();
            assert!(error.contains(advice), "{feature}: {error}");
        }
    }
}
