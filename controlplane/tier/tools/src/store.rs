//! The options that name an object store, and the open store.

use bytes::Bytes;
use settings::{ConfigFile, ConfigSources, HostPaths, StoreSettings, read_settings_file};
use std::fmt::{self, Display};
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use terminal::{CommandError, CommandResult};
use tier_format::{Checksums, Layout, ObjectKind, SegmentName};
use tier_link::RemoteSegment;
use tier_process::{ListedObject, StoreAccess, TierStore, layout_of};
use tier_service::bucket::{Bucket, BucketError};
use tier_service::{SegmentError, SegmentReader};

/// Small requests that a tool has open at once.
pub(crate) const REQUESTS_MAX: usize = 16;
/// Logs that a tool reads at once.
pub(crate) const LOGS_MAX: usize = 4;

/// The files and the defaults of this host, for the settings that `--env` reads.
#[derive(Clone, Copy, Debug, Default)]
pub struct LocalNode {
    pub host: HostPaths<'static>,
    pub is_container: bool,
}

#[derive(clap::Args, Clone)]
pub struct StoreSources {
    /// A configuration file that names the cluster's store, such as that of a broker.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Read settings from variables such as KAFKA_TIER_STORE. They override the file.
    #[arg(long)]
    pub env: bool,
    /// A setting of the cluster's store, such as tier.store=s3://BUCKET/PREFIX. May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub set: Vec<String>,
}

impl fmt::Debug for StoreSources {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("StoreSources").field("config", &self.config).finish_non_exhaustive()
    }
}

impl StoreSources {
    /// Takes `NAME=VALUE`. Merely adding it would fail, because two values of one name contradict each other.
    pub fn replace(&mut self, setting: &str) {
        let name = |pair: &str| pair.split_once('=').map(|(name, _)| name.trim().replace(['_', '-'], "."));
        self.set.retain(|earlier| name(earlier) != name(setting));
        self.set.push(setting.to_owned());
    }

    pub(crate) fn open(&self, access: StoreAccess, local: LocalNode) -> CommandResult<OpenStore> {
        let settings = self.settings(local)?;
        let bucket = Rc::new(TierStore::open(&settings, access).map_err(failed)?);
        Ok(OpenStore { bucket, layout: layout_of(&settings), location: settings.to_string() })
    }

    pub fn settings(&self, local: LocalNode) -> CommandResult<StoreSettings> {
        if self.config.is_none() && !self.env && self.set.is_empty() {
            let advice = "name the cluster's store with --config FILE, --env or --set tier.store=STORE";
            return Err(CommandError::Usage(advice.into()));
        }
        let text =
            self.config.as_ref().map(|path| read_settings_file("reading the configuration", path)).transpose()?;
        let name = self.config.as_ref().map(|path| path.display().to_string());
        let local = if self.env { local } else { LocalNode::default() };
        let home = std::env::home_dir();
        let sources = ConfigSources {
            file: name.as_deref().zip(text.as_deref()).map(|(name, text)| ConfigFile { name, text }),
            variables: settings::process_variables(),
            uses_variables: self.env,
            overrides: &self.set,
            host: HostPaths { home: home.as_deref(), ..local.host },
            is_container: local.is_container,
        };
        sources.store().map_err(|error| CommandError::Usage(error.to_string().replace('\n', " ")))
    }
}

pub(crate) struct OpenStore {
    pub bucket: Rc<TierStore>,
    pub layout: Layout,
    pub location: String,
}

impl OpenStore {
    pub async fn list(&self, prefix: &str) -> CommandResult<Vec<ListedObject>> {
        self.bucket.list(prefix).await.map_err(|error| failed(format!("listing {}: {error}", self.location)))
    }

    pub async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, SegmentError> {
        self.bucket.get(key, range).await.map_err(|error| match error {
            BucketError::Failed(why) => SegmentError::Unavailable(format!("reading {key}: {why}")),
            BucketError::NotFound | BucketError::TooShort => SegmentError::damaged(key, error),
        })
    }

    pub async fn checksums(&self, name: &SegmentName) -> Result<Checksums, SegmentError> {
        let key = self.layout.key_of(name, ObjectKind::Checksums);
        Checksums::parse(&self.get(&key, None).await?, name.id).map_err(|error| SegmentError::damaged(&key, error))
    }

    pub fn reader(&self, segment: &RemoteSegment) -> SegmentReader {
        SegmentReader::new(self.bucket.clone(), self.layout, segment.clone())
    }
}

pub(crate) fn failed(error: impl Display) -> CommandError {
    CommandError::Failed(error.to_string())
}
