//! Where the objects of tiered storage lie.

use crate::input::findings::Finding;
use crate::input::tier_names::url_may_have_secret;
use crate::tier::texts::Given;
use std::fmt;
use std::path::PathBuf;

const FORMS: &str = "has to be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, or a directory that \
                     begins with / or ./";
const NO_CREDENTIALS: &str = "must not have @ or ?; give credentials in tier.access_key_id and tier.secret_access_key";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cloud {
    S3,
    Google,
    Azure,
}

/// The first scheme of a cloud is its usual one.
const SCHEMES: [(&str, Cloud); 6] = [
    ("s3", Cloud::S3),
    ("s3a", Cloud::S3),
    ("gs", Cloud::Google),
    ("gcs", Cloud::Google),
    ("az", Cloud::Azure),
    ("azure", Cloud::Azure),
];

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreRoot {
    Directory(PathBuf),
    Bucket(Cloud, String),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreLocation {
    pub root: StoreRoot,
    /// Stands before each key. That of Aiven's plugin need not end with a slash.
    pub prefix: String,
}

/// The names and forms of the objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoreLayout {
    Aiven,
    /// That of Kafka's `LocalTieredStorage`.
    Local,
}

impl StoreLocation {
    pub(super) fn directory(path: &str) -> StoreLocation {
        StoreLocation { root: StoreRoot::Directory(path.into()), prefix: String::new() }
    }

    /// Reads `tier.store`.
    pub(super) fn parse(given: &Given) -> Result<StoreLocation, Finding> {
        let text = given.text.strip_prefix("file://").unwrap_or(&given.text);
        // A bare word is more likely a bucket without its scheme than a directory.
        if ["/", "./", "../", "~/"].iter().any(|start| text.starts_with(start)) {
            return Ok(StoreLocation::directory(text));
        }
        if url_may_have_secret(text) {
            return Err(given.says(NO_CREDENTIALS));
        }
        let (scheme, rest) = text.split_once("://").ok_or_else(|| given.says(FORMS))?;
        let Some((_, cloud)) = SCHEMES.iter().find(|(known, _)| known.eq_ignore_ascii_case(scheme)) else {
            return Err(given.says(&format!("{FORMS}; the address of a server belongs in tier.endpoint")));
        };
        let (name, folder) = rest.split_once('/').unwrap_or((rest, ""));
        let folder = folder.trim_end_matches('/');
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        Ok(StoreLocation { root: bucket(*cloud, name, given)?, prefix: checked_prefix(&prefix, given)? })
    }

    pub(super) fn usual_layout(&self) -> StoreLayout {
        match self.root {
            StoreRoot::Directory(_) => StoreLayout::Local,
            StoreRoot::Bucket(..) => StoreLayout::Aiven,
        }
    }
}

pub(super) fn bucket(cloud: Cloud, name: &str, given: &Given) -> Result<StoreRoot, Finding> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !name.chars().all(is_allowed) {
        return Err(given.says("needs the name of a bucket, made of letters, digits, dots, dashes and underscores"));
    }
    Ok(StoreRoot::Bucket(cloud, name.to_owned()))
}

/// Refuses a prefix that a URL or a path would change.
pub(super) fn checked_prefix(prefix: &str, given: &Given) -> Result<String, Finding> {
    let mut folders = prefix.split('/').rev().skip(1);
    if prefix.contains(char::is_control) || folders.any(|folder| matches!(folder, "" | "." | "..")) {
        return Err(given.says("must not have a control character, or a folder whose name is empty, . or .."));
    }
    Ok(prefix.to_owned())
}

/// The URL of a server, without a slash at its end.
pub(super) fn endpoint(given: &Given) -> Result<String, Finding> {
    if url_may_have_secret(&given.text) {
        return Err(given.says(NO_CREDENTIALS));
    }
    let (scheme, rest) = given.text.trim_end_matches('/').split_once("://").unwrap_or_default();
    let scheme = scheme.to_ascii_lowercase();
    if !matches!(scheme.as_str(), "http" | "https") || !rest.chars().all(|c| c.is_ascii_graphic()) {
        return Err(given.says("has to be a URL such as https://s3.example.com or http://127.0.0.1:9000"));
    }
    Ok(format!("{scheme}://{rest}"))
}

impl fmt::Display for StoreLocation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.root {
            StoreRoot::Directory(path) => write!(out, "{}", path.display())?,
            StoreRoot::Bucket(cloud, name) => {
                let (scheme, _) = SCHEMES.iter().find(|(_, known)| known == cloud).expect("each cloud has a scheme");
                write!(out, "{scheme}://{name}")?;
            }
        }
        if self.prefix.is_empty() { Ok(()) } else { write!(out, "/{}", self.prefix) }
    }
}
