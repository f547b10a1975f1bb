//! The settings of the object store. They do not change while the node runs, and no request describes them.

use crate::input::findings::{Finding, Findings, Place};
use crate::input::size::size;
use crate::input::tier_names::STORAGE_PREFIX;
use crate::node::data_directory::HostPaths;
use crate::tier::location::{StoreLayout, StoreLocation, StoreRoot, endpoint};
use crate::tier::plugins::{CREDENTIALS_TEXT, plugin_store, refuse_unsupported};
use crate::tier::texts::{Given, TierTexts};
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

const CACHE_BYTES_MIN: u64 = 16 << 20;
const TIMEOUT_MILLIS_MAX: i64 = 3_600_000;
/// The default cache takes at most this part of the memory that the node may use.
const CACHED_PART: u64 = 8;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreSettings {
    pub location: StoreLocation,
    pub layout: StoreLayout,
    pub endpoint: Option<String>,
    pub region: Option<String>,
    /// None means `auto`.
    pub path_style: Option<bool>,
    pub storage_class: Option<String>,
    /// None means `auto`.
    pub upload_checksums: Option<bool>,
    /// The value of the header `x-amz-server-side-encryption`.
    pub encryption: Option<&'static str>,
    pub kms_key_id: Option<String>,
    pub credentials: StoreCredentials,
    pub ca_file: Option<PathBuf>,
    pub cache_bytes: u64,
    pub is_cache_size_set: bool,
    pub request_timeout: Duration,
}

/// What the settings say about credentials. The crate `tier_process` reads the file and the environment.
#[derive(Clone, PartialEq, Eq)]
pub struct StoreCredentials {
    pub access_key_id: Option<String>,
    pub secret_access_key: Option<String>,
    pub session_token: Option<String>,
    /// What a file of credentials would hold: Google's key in JSON, or Azure's connection string.
    pub text: Option<String>,
    pub file: Option<PathBuf>,
    pub metadata_service: bool,
}

impl StoreSettings {
    /// The size of the cache on a node that may use so much memory.
    pub fn cache_bytes_within(&self, memory_bytes: u64) -> u64 {
        match self.is_cache_size_set {
            true => self.cache_bytes,
            false => (memory_bytes / CACHED_PART).clamp(CACHE_BYTES_MIN, self.cache_bytes),
        }
    }

    /// Reads all settings before it gives up, so that each error is reported.
    pub(crate) fn read(mut texts: TierTexts, host: &HostPaths<'_>, findings: &mut Findings) -> Option<StoreSettings> {
        refuse_unsupported(&mut texts, findings);
        let located = findings.keep(locate(&mut texts));
        let layout = findings.keep(layout(&texts.take_or_default("layout")));
        let endpoint = findings.keep(texts.take("tier.endpoint").as_ref().map(endpoint).transpose());
        let region = findings.keep(texts.take("tier.region").map(word).transpose());
        let storage_class = findings.keep(texts.take("tier.storage_class").map(word).transpose());
        let path_style = findings.keep(boolean_or_auto(&texts.take_or_default("path_style")));
        let upload_checksums = findings.keep(boolean_or_auto(&texts.take_or_default("upload_checksums")));
        let kms_key_id = texts.take("tier.kms_key_id");
        let encryption = findings.keep(encryption(texts.take("tier.encryption"), kms_key_id.as_ref()));
        let is_cache_size_set = texts.remaining().any(|given| given.name == "tier.cache_size");
        let cache_bytes = findings.keep(cache_bytes(&texts.take_or_default("cache_size")));
        let timeout = findings.keep(texts.take_or_default("request_timeout_ms").integer(1..=TIMEOUT_MILLIS_MAX));
        let metadata_service = findings.keep(texts.take_or_default("metadata_service").boolean());
        let mut path = |given: Given| host.resolve(given.text.as_ref(), &given.place, findings);
        let ca_file = texts.take("tier.ca_file").and_then(&mut path);
        let credentials = StoreCredentials {
            access_key_id: texts.take("tier.access_key_id").map(|given| given.text),
            secret_access_key: texts.take("tier.secret_access_key").map(|given| given.text),
            session_token: texts.take("tier.session_token").map(|given| given.text),
            text: texts.take(CREDENTIALS_TEXT).map(|given| given.text),
            file: texts.take("tier.credentials_file").and_then(&mut path),
            metadata_service: metadata_service?,
        };
        let (mut location, usual_layout) = located?;
        if let StoreRoot::Directory(directory) = &mut location.root {
            *directory = host.resolve(directory, &Place::Whole, findings)?;
        }
        warn_of_remaining(&texts, findings);
        Some(StoreSettings {
            location,
            layout: layout?.unwrap_or(usual_layout),
            endpoint: endpoint?,
            region: region?,
            path_style: path_style?,
            storage_class: storage_class?,
            upload_checksums: upload_checksums?,
            encryption: encryption?,
            kms_key_id: kms_key_id.map(|given| given.text),
            credentials,
            ca_file,
            cache_bytes: cache_bytes?,
            is_cache_size_set,
            request_timeout: Duration::from_millis(timeout?.unsigned_abs()),
        })
    }
}

/// The store, and its layout unless `tier.layout` is set. `tier.store` replaces the location that a plugin has.
fn locate(texts: &mut TierTexts) -> Result<(StoreLocation, StoreLayout), Finding> {
    let of_plugin = plugin_store(texts)?;
    let Some(given) = texts.take("tier.store") else {
        let advice = "tiered storage needs an object store; set tier.store to s3://BUCKET/PREFIX or to a directory";
        return of_plugin.ok_or_else(|| Place::Whole.says(advice));
    };
    let location = StoreLocation::parse(&given)?;
    let layout = match of_plugin {
        Some((_, StoreLayout::Aiven)) => StoreLayout::Aiven,
        _ => location.usual_layout(),
    };
    Ok((location, layout))
}

fn layout(given: &Given) -> Result<Option<StoreLayout>, Finding> {
    match given.text.to_ascii_lowercase().as_str() {
        "auto" => Ok(None),
        "aiven" => Ok(Some(StoreLayout::Aiven)),
        "local" => Ok(Some(StoreLayout::Local)),
        _ => Err(given.says("has to be one of auto, aiven, local")),
    }
}

fn boolean_or_auto(given: &Given) -> Result<Option<bool>, Finding> {
    if given.is_word("auto") { Ok(None) } else { given.boolean().map(Some) }
}

fn encryption(kind: Option<Given>, key: Option<&Given>) -> Result<Option<&'static str>, Finding> {
    const KINDS: [&str; 3] = ["AES256", "aws:kms", "aws:kms:dsse"];
    if let Some(key) = key.filter(|key| !key.text.bytes().all(|byte| byte.is_ascii_graphic())) {
        return Err(key.says("has to be the id, the alias or the ARN of a key, without spaces"));
    }
    let Some(kind) = kind else { return Ok(key.map(|_| "aws:kms")) };
    match KINDS.into_iter().find(|known| kind.is_word(known)) {
        None => Err(kind.says(&format!("has to be one of {}", KINDS.join(", ")))),
        Some("AES256") if key.is_some() => Err(kind.says("has to be aws:kms or aws:kms:dsse with tier.kms_key_id")),
        known => Ok(known),
    }
}

/// A text that becomes a part of a host name or of a header.
fn word(given: Given) -> Result<String, Finding> {
    if !given.text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) {
        return Err(given.says("may have only letters, digits, dots, dashes and underscores"));
    }
    Ok(given.text)
}

fn cache_bytes(given: &Given) -> Result<u64, Finding> {
    match size(&given.text) {
        Ok(bytes @ CACHE_BYTES_MIN..) => Ok(bytes),
        Ok(_) => Err(given.says(&format!("has to be at least {}MiB", CACHE_BYTES_MIN >> 20))),
        Err(reason) => Err(given.says(&format!("is not valid: {reason}"))),
    }
}

fn warn_of_remaining(texts: &TierTexts, findings: &mut Findings) {
    let names = texts.remaining().map(|given| given.name.as_str());
    let unused: Vec<&str> = names.filter(|name| name.starts_with(STORAGE_PREFIX)).collect();
    if !unused.is_empty() {
        findings.warn(Place::Whole.says(format!("these settings of the plugin have no effect: {}", unused.join(", "))));
    }
}

impl fmt::Display for StoreSettings {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.location.fmt(out)
    }
}

impl fmt::Debug for StoreCredentials {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = out.debug_struct("StoreCredentials");
        shown.field("file", &self.file).field("metadata_service", &self.metadata_service).finish_non_exhaustive()
    }
}
