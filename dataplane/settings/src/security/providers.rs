//! Kafka's config providers for files, directories and variables. They replace `${PROVIDER:PATH:KEY}` and
//! `${PROVIDER:KEY}` in a value. Kafka keeps a placeholder that has no value, so its text becomes the password. Here
//! that is an error. No error shows what a provider has read.

use crate::input::java_properties::java_properties;
use crate::input::text::read_settings_file;
use crate::java;
use crate::security::java_pattern::JavaPattern;
use crate::value::SettingTexts;
use base::{FileError, Secret, SortedMap};
use std::ops::Range;
use std::path::{Path, PathBuf};

pub(crate) const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
/// The longest value after its placeholders are replaced.
const VALUE_BYTES_MAX: usize = 1 << 20;

/// The providers that a configuration declares, by their names.
#[derive(Clone, Default, Debug)]
pub struct ConfigProviders(SortedMap<String, Provider>);

impl ConfigProviders {
    pub(crate) fn new(texts: &SettingTexts, variables: &SortedMap<String, String>) -> Result<ConfigProviders, String> {
        let names = texts.get(PROVIDERS).map(|list| java::split_list(list)).unwrap_or_default();
        let provider = |name: String| Provider::new(&name, texts, variables).map(|provider| (name, provider));
        names.into_iter().map(provider).collect::<Result<_, _>>().map(ConfigProviders)
    }

    /// Replaces the placeholders of these providers, and keeps all others. A replacement is not searched again.
    pub fn resolve(&self, text: &str) -> Result<String, String> {
        let mut resolved = String::new();
        let mut copied = 0;
        let mut files = PropertyFiles::new();
        for placeholder in placeholders(text) {
            let Some(provider) = self.0.get(placeholder.provider) else { continue };
            let written = &text[placeholder.span.clone()];
            // It has run on to a later brace, so its text may have passwords.
            if written.contains(['"', '\'']) || written.matches("${").count() > 1 {
                return Err(format!("a placeholder of the provider {} lacks its closing brace", placeholder.provider));
            }
            let value = provider
                .value(&placeholder, &mut files)
                .map_err(|reason| format!("{written} has no value: {reason}"))?;
            resolved.push_str(&text[copied..placeholder.span.start]);
            resolved.push_str(&value);
            copied = placeholder.span.end;
            if resolved.len() > VALUE_BYTES_MAX {
                return Err(format!("{written} makes the value longer than {} MiB", VALUE_BYTES_MAX >> 20));
            }
        }
        Ok(resolved + &text[copied..])
    }

    pub fn has_provider_for(&self, text: &str) -> bool {
        placeholders(text).any(|placeholder| self.0.contains_key(placeholder.provider))
    }

    /// Whether `resolve` would keep a placeholder.
    pub fn lacks_provider_for(&self, text: &str) -> bool {
        placeholders(text).any(|placeholder| !self.0.contains_key(placeholder.provider))
    }

    /// The files that `resolve` reads for this text.
    pub fn files_for(&self, text: &str) -> Vec<PathBuf> {
        let file = |placeholder: Placeholder<'_>| match self.0.get(placeholder.provider)? {
            Provider::File(_) => Some(PathBuf::from(placeholder.path)),
            Provider::Directory(_) => Some(Path::new(placeholder.path).join(placeholder.key)),
            Provider::Variables(_) => None,
        };
        placeholders(text).filter_map(file).collect()
    }
}

/// The files that one value has named so far. A login module may have thousands of placeholders.
type PropertyFiles = SortedMap<PathBuf, SettingTexts>;

/// Whether a `${` begins no placeholder, because a colon or the closing brace is missing.
pub(crate) fn has_broken_placeholder(text: &str) -> bool {
    text.matches("${").count() > placeholders(text).count()
}

struct Placeholder<'a> {
    span: Range<usize>,
    provider: &'a str,
    /// Empty in the short form.
    path: &'a str,
    key: &'a str,
}

fn placeholders(text: &str) -> impl Iterator<Item = Placeholder<'_>> {
    let mut end = 0;
    text.split_inclusive('}').filter_map(move |part| {
        end += part.len();
        let written = &part[part.find("${")?..];
        let (provider, rest) = written.strip_prefix("${")?.strip_suffix('}')?.split_once(':')?;
        let (path, key) = rest.split_once(':').unwrap_or(("", rest));
        Some(Placeholder { span: end - written.len()..end, provider, path, key })
    })
}

#[derive(Clone, Debug)]
enum Provider {
    /// The path is a properties file.
    File(AllowedPaths),
    /// The path is a directory with one file for each key.
    Directory(AllowedPaths),
    /// The variables that the allow list matches.
    Variables(Secret<SortedMap<String, String>>),
}

impl Provider {
    fn new(name: &str, texts: &SettingTexts, variables: &SortedMap<String, String>) -> Result<Provider, String> {
        let setting = |suffix: &str| format!("{PROVIDERS}.{name}.{suffix}");
        let text = |suffix: &str| texts.get(&setting(suffix)).map(|text| java::trim(text));
        let allowed_paths = || {
            AllowedPaths::new(text("param.allowed.paths").unwrap_or_default())
                .map_err(|reason| format!("{}: {reason}", setting("param.allowed.paths")))
        };
        let class = text("class").ok_or_else(|| format!("{PROVIDERS} has {name}, so set {}", setting("class")))?;
        match class.strip_prefix(PACKAGE) {
            Some("FileConfigProvider") => allowed_paths().map(Provider::File),
            Some("DirectoryConfigProvider") => allowed_paths().map(Provider::Directory),
            Some("EnvVarConfigProvider") => {
                let allowed = JavaPattern::new(text("param.allowlist.pattern").unwrap_or(".*"))
                    .map_err(|error| format!("{}: {error}", setting("param.allowlist.pattern")))?;
                let mut variables = variables.clone();
                variables.retain(|name, _| allowed.matches(name) == Ok(true));
                Ok(Provider::Variables(Secret::new(variables)))
            }
            _ => Err(format!(
                "{} is refused: Pollux cannot load {class}; it supports {PACKAGE}FileConfigProvider, and \
                 DirectoryConfigProvider and EnvVarConfigProvider of the same package",
                setting("class")
            )),
        }
    }

    fn value(
        &self,
        &Placeholder { path, key, .. }: &Placeholder<'_>,
        files: &mut PropertyFiles,
    ) -> Result<String, String> {
        match self {
            Provider::Variables(_) if !path.is_empty() => Err("write ${PROVIDER:VARIABLE}, without a path".to_owned()),
            Provider::Variables(variables) => {
                let missing = || "the variable is not set, or allowlist.pattern does not match it".to_owned();
                variables.expose().get(key).cloned().ok_or_else(missing)
            }
            _ if path.is_empty() => Err("write ${PROVIDER:PATH:KEY}".to_owned()),
            Provider::File(allowed) => {
                let real = allowed.real_path(Path::new(path))?;
                if !files.contains_key(&real) {
                    files.insert(real.clone(), read_properties(&real)?);
                }
                files[&real].get(key).cloned().ok_or_else(|| format!("{path} has no line {key}=VALUE"))
            }
            Provider::Directory(_) if key.contains('/') => Err("the key has to be a file's name alone".to_owned()),
            Provider::Directory(allowed) => read_secret_file(&allowed.real_path(&Path::new(path).join(key))?),
        }
    }
}

fn read_properties(path: &Path) -> Result<SettingTexts, String> {
    let pairs = java_properties(&read_secret_file(path)?).into_iter().map(|it| it.map(|it| (it.name, it.value)));
    pairs.collect::<Result<_, _>>().map_err(|error| format!("{}:{}: {error}", path.display(), error.line))
}

/// Reads only a regular file. A pipe could block, and would give its value to only one process of the node.
pub(crate) fn read_secret_file(path: &Path) -> Result<String, String> {
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        return Err(format!("{} is not a regular file", path.display()));
    }
    read_settings_file("reading", path).map_err(|error| error.to_string())
}

/// The files and directories that a provider may read. An empty list allows all.
#[derive(Clone, Debug)]
struct AllowedPaths(Vec<PathBuf>);

impl AllowedPaths {
    fn new(list: &str) -> Result<AllowedPaths, String> {
        let paths: Vec<PathBuf> = java::split_list(list).into_iter().map(PathBuf::from).collect();
        match paths.iter().find(|path| !path.is_absolute() || !path.exists()) {
            Some(path) => Err(format!("'{}' has to be an absolute path that exists", path.display())),
            None => Ok(AllowedPaths(paths)),
        }
    }

    /// The path without links, if that is allowed. The allowed paths may be links that change, as in Kubernetes.
    fn real_path(&self, path: &Path) -> Result<PathBuf, String> {
        let real = path.canonicalize().map_err(|error| FileError::new("reading", path, error).to_string())?;
        let mut allowed = self.0.iter().filter_map(|allowed| allowed.canonicalize().ok());
        if self.0.is_empty() || allowed.any(|allowed| real.starts_with(allowed)) {
            return Ok(real);
        }
        Err(format!("{} is outside of the provider's allowed.paths", real.display()))
    }
}
