//! Runs an executable of Pollux, which may be that of another release.

use crate::common::{Running, ports};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Every release knows these settings. They keep a node small, and let nothing in a stored directory expire.
const SETTINGS: [&str; 10] = [
    "size=\"256MiB\"",
    "lane_ring=\"4MiB\"",
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
    "offsets.retention.minutes=2147483647",
    "producer.id.expiration.check.interval.ms=2147483647",
    "transaction.remove.expired.transaction.cleanup.interval.ms=2147483647",
    "log.cleaner.backoff.ms=50",
    "metadata.log.max.record.bytes.between.snapshots=2000",
    "group.initial.rebalance.delay.ms=0",
];
/// A node has tiered storage if its data directory has the `store_folder` of one of these layouts.
pub const LAYOUTS: [&str; 2] = ["local", "aiven"];
const TIER_SETTINGS: [&str; 4] = [
    "remote.log.storage.system.enable=true",
    "remote.log.manager.task.interval.ms=100",
    "rlmm.config.remote.log.metadata.topic.num.partitions=2",
    "log.retention.check.interval.ms=100",
];

pub fn store_folder(data: &Path, layout: &str) -> PathBuf {
    data.join(format!("store-{layout}"))
}

#[derive(Clone)]
pub struct Executable {
    path: PathBuf,
    settings: Vec<&'static str>,
}

/// What a command has printed, and how it has ended.
pub struct Outcome {
    pub code: i32,
    pub out: String,
    pub log: String,
}

impl Executable {
    pub fn current() -> Executable {
        Executable::at(env!("CARGO_BIN_EXE_pollux"))
    }

    pub fn at(path: impl Into<PathBuf>) -> Executable {
        Executable { path: path.into(), settings: SETTINGS.to_vec() }
    }

    /// Its nodes get these settings too, or in the place of the usual ones.
    pub fn with(mut self, settings: &[&'static str]) -> Executable {
        let key = |setting: &'static str| setting.split('=').next();
        self.settings.retain(|usual| settings.iter().all(|setting| key(setting) != key(usual)));
        self.settings.extend(settings);
        self
    }

    pub fn command(&self, words: &[impl AsRef<OsStr>]) -> Command {
        let mut command = Command::new(&self.path);
        command.args(words).env_remove("POLLUX_LOG").stdin(Stdio::null());
        command
    }

    pub fn run(&self, words: &[impl AsRef<OsStr>]) -> Outcome {
        let output = self.command(words).output().expect("it runs");
        let log = String::from_utf8_lossy(&output.stderr).into_owned();
        let code = output.status.code().unwrap_or_else(|| panic!("it was killed: {log}"));
        Outcome { code, out: String::from_utf8_lossy(&output.stdout).into_owned(), log }
    }

    /// Starts `start`, `dataplane` or `controlplane`, and does not wait for it.
    pub fn spawn(&self, words: &[&str], data: &Path, cores: usize) -> Running {
        let (port, metrics) = ports();
        let mut command = self.command(words);
        command.arg("--data").arg(data).args(["--listen", &format!("127.0.0.1:{port}")]);
        command.args(["--set", &format!("metrics=\"127.0.0.1:{metrics}\""), "--set", &format!("cores={cores}")]);
        command.args(self.settings.iter().flat_map(|setting| ["--set", setting]));
        if let Some(layout) = LAYOUTS.into_iter().find(|layout| store_folder(data, layout).exists()) {
            command.args(["--set", &format!("tier.store={}", store_folder(data, layout).display())]);
            command.args(["--set", &format!("tier.layout={layout}")]);
            command.args(TIER_SETTINGS.iter().flat_map(|setting| ["--set", setting]));
        }
        Running::spawn(command, port, metrics)
    }

    /// Starts a node, and waits until it is ready.
    pub fn start(&self, data: &Path, cores: usize) -> Running {
        self.spawn(&["start"], data, cores).ready()
    }
}
