//! The directory or object store of a backup, with requests that wait and try again.

use crate::error::{BackupError, Result};
use bytes::Bytes;
use settings::{StoreRoot, StoreSettings};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;
use terminal::{CommandError, CommandResult};
use tier_process::{ListedObject, StoreAccess, TierStore};
use tier_service::bucket::{Bucket, BucketError, BucketReply};
use tier_tools::{LocalNode, StoreSources};
use tokio::runtime::{Builder, Runtime};

/// The pauses before the further attempts of a request. A cloud's client also has short retries of its own.
const PAUSES: [Duration; 3] = [Duration::from_millis(50), Duration::from_millis(250), Duration::from_secs(1)];
const DELETES_AT_ONCE: usize = 16;

#[derive(clap::Args)]
pub(crate) struct StoreArgs {
    /// Where the backup is: a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    #[arg(env = "POLLUX_BACKUP_STORE", hide_env_values = true)]
    store: String,
    /// A file with the store's settings, such as tier.endpoint and tier.credentials_file.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A setting of the store, such as tier.endpoint=URL. May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
}

pub(crate) struct Store {
    bucket: TierStore,
    /// Only waits. The bucket has its own threads.
    runtime: Runtime,
    settings: StoreSettings,
    access: StoreAccess,
    pub location: String,
}

/// A request that is under way.
pub(crate) struct Reading {
    pub key: String,
    range: Option<Range<u64>>,
    reply: BucketReply<Bytes>,
}

pub(crate) struct Writing {
    key: String,
    pieces: Vec<Bytes>,
    reply: BucketReply<()>,
}

impl std::fmt::Debug for StoreArgs {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("StoreArgs").field("config", &self.config).finish_non_exhaustive()
    }
}

/// The user gives the store as an argument, but the parser of settings calls it `tier.store`.
fn without_setting_name(error: CommandError) -> CommandError {
    if let CommandError::Usage(text) = &error
        && text.starts_with("--set tier.store=")
        && let Some((_, reason)) = text.rsplit_once(": tier.store ")
    {
        return CommandError::Usage(format!("the store {reason}"));
    }
    error
}

impl StoreArgs {
    /// For writing, it creates a missing directory. It does not create that directory's parent, which may be a file
    /// system that is not mounted.
    pub fn open(&self, access: StoreAccess, local: LocalNode) -> CommandResult<Store> {
        if self.store.trim().is_empty() {
            return Err(CommandError::Usage("the store is empty; name a directory, or s3://BUCKET/PREFIX".to_owned()));
        }
        let is_relative = !self.store.contains("://") && !self.store.starts_with(['/', '~']);
        let mut options = StoreSources { config: self.config.clone(), env: false, set: self.set.clone() };
        options.replace(&format!("tier.store={}{}", if is_relative { "./" } else { "" }, self.store));
        let settings = options.settings(local).map_err(without_setting_name)?;
        if let (StoreRoot::Directory(path), StoreAccess::ReadWrite) = (&settings.location.root, access) {
            std::fs::create_dir(path).or_else(|error| if path.is_dir() { Ok(()) } else { Err(error) }).map_err(
                |error| {
                    CommandError::Failed(format!(
                        "creating {}: {error}; name a directory whose parent exists and is writable",
                        path.display()
                    ))
                },
            )?;
        }
        Ok(Store::open(settings, access)?)
    }
}

impl Store {
    fn open(settings: StoreSettings, access: StoreAccess) -> Result<Store> {
        let bucket = TierStore::open(&settings, access).map_err(|error| BackupError::Store(error.to_string()))?;
        let runtime = Builder::new_current_thread().build().map_err(|error| BackupError::Store(error.to_string()))?;
        Ok(Store { bucket, runtime, location: settings.to_string(), settings, access })
    }

    /// A store belongs to one thread. With this, another thread opens its own.
    pub fn opener(&self) -> impl FnOnce() -> Result<Store> + Send + use<> {
        let settings = self.settings.clone();
        let access = self.access;
        move || Store::open(settings, access)
    }

    #[cfg(test)]
    pub fn in_directory(path: &std::path::Path) -> Store {
        let args = StoreArgs { store: path.display().to_string(), config: None, set: Vec::new() };
        args.open(StoreAccess::ReadWrite, LocalNode::default()).unwrap()
    }

    pub fn list(&self, prefix: &str) -> Result<Vec<ListedObject>> {
        let again = || self.bucket.list(prefix);
        self.wait(again(), &again).map_err(|error| self.failure("listing", prefix, &error))
    }

    pub fn start_reading(&self, key: &str, range: Option<Range<u64>>) -> Reading {
        Reading { key: key.to_owned(), reply: self.bucket.get(key, range.clone()), range }
    }

    /// A missing object counts as damage.
    pub fn finish_reading(&self, Reading { key, range, reply }: Reading) -> Result<Bytes> {
        self.wait(reply, &|| self.bucket.get(&key, range.clone())).map_err(|error| match error {
            BucketError::NotFound => BackupError::damaged(&key, "it is missing"),
            BucketError::TooShort => BackupError::damaged(&key, "it is cut short"),
            BucketError::Failed(_) => self.failure("reading", &key, &error),
        })
    }

    pub fn read(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes> {
        self.finish_reading(self.start_reading(key, range))
    }

    pub fn exists(&self, key: &str) -> Result<bool> {
        Ok(self.missing(&[key.to_owned()])?.is_empty())
    }

    /// Those of a few keys that have no object, in their order.
    pub fn missing(&self, keys: &[String]) -> Result<Vec<String>> {
        let probe = |key: &String| self.bucket.get(key, Some(0..1));
        let replies: Vec<_> = keys.iter().map(probe).collect();
        let mut missing = Vec::new();
        for (key, reply) in keys.iter().zip(replies) {
            match self.wait(reply, &|| probe(key)) {
                Ok(_) | Err(BucketError::TooShort) => {}
                Err(BucketError::NotFound) => missing.push(key.clone()),
                Err(error) => return Err(self.failure("reading", key, &error)),
            }
        }
        Ok(missing)
    }

    pub fn start_writing(&self, key: String, pieces: Vec<Bytes>) -> Writing {
        Writing { reply: self.bucket.put(&key, pieces.clone()), key, pieces }
    }

    pub fn finish_writing(&self, Writing { key, pieces, reply }: Writing) -> Result<()> {
        self.wait(reply, &|| self.bucket.put(&key, pieces.clone()))
            .map_err(|error| self.failure("writing", &key, &error))
    }

    /// Returns false if the object exists. An attempt of this call whose answer was lost may have written it.
    pub fn write_new(&self, key: &str, bytes: &Bytes) -> Result<bool> {
        let again = || self.bucket.put_new(key, vec![bytes.clone()]);
        self.wait(again(), &again).map_err(|error| self.failure("writing", key, &error))
    }

    /// The objects may go in any order.
    pub fn delete(&self, keys: &[String]) -> Result<()> {
        for keys in keys.chunks(DELETES_AT_ONCE) {
            let replies: Vec<_> = keys.iter().map(|key| self.bucket.delete(key)).collect();
            for (key, reply) in keys.iter().zip(replies) {
                self.wait(reply, &|| self.bucket.delete(key)).map_err(|error| self.failure("deleting", key, &error))?;
            }
        }
        Ok(())
    }

    fn wait<T>(&self, reply: BucketReply<T>, again: &dyn Fn() -> BucketReply<T>) -> Result<T, BucketError> {
        let mut result = self.runtime.block_on(reply);
        for pause in PAUSES {
            if !matches!(result, Err(BucketError::Failed(_))) {
                break;
            }
            std::thread::sleep(pause);
            result = self.runtime.block_on(again());
        }
        result
    }

    fn failure(&self, action: &str, key: &str, error: &BucketError) -> BackupError {
        let advice = "check the store, its free space and your rights there";
        BackupError::Store(format!("{action} {key} in {}: {error}; {advice}", self.location))
    }
}
