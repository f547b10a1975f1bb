//! Runs `pollux backup` against one store.

use crate::cluster::command_line::invocation_at;
use crate::commands::invocation::{Invocation, PATIENCE};
use crate::process::{Process, prefixed};
use crate::{Result, metric, wait};
use harness::seaweed::Seaweed;
use harness::{free_ports, scratch_folder};
use serde_json::Value;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

/// What a restore point may lack: the end of a transaction and the start offset of a share group become visible a
/// little after the client has got its response.
pub(super) const SETTLING_MS: i64 = 2000;

pub(super) struct BackupStore {
    location: String,
    /// As `KEY=VALUE`.
    settings: Vec<String>,
}

/// A line of `list`, or the report of a restore.
#[derive(Clone, Copy, Debug)]
pub(super) struct Point {
    pub number: u64,
    pub time_ms: i64,
}

impl Point {
    pub(super) fn of(report: &Value) -> Result<Point> {
        let fields = report["point"].as_u64().zip(report["time_ms"].as_i64());
        let (number, time_ms) = fields.ok_or_else(|| format!("no restore point in {report}"))?;
        Ok(Point { number, time_ms })
    }
}

impl BackupStore {
    pub(super) fn directory(path: &Path) -> BackupStore {
        BackupStore { location: path.display().to_string(), settings: Vec::new() }
    }

    pub(super) fn bucket(server: &Seaweed, prefix: &str) -> BackupStore {
        let mut settings = server.node_settings(prefix);
        settings.retain(|setting| !setting.starts_with("tier.store="));
        BackupStore { location: server.location(prefix), settings }
    }

    pub(super) fn with_setting(mut self, setting: &str) -> BackupStore {
        self.settings.push(setting.to_owned());
        self
    }

    /// `line` has the subcommand and its options.
    pub(super) fn command(&self, broker: SocketAddr, line: &str) -> Invocation {
        let invocation = invocation_at(broker, &format!("backup {line}")).arg(&self.location);
        self.settings.iter().fold(invocation, |invocation, setting| invocation.arg("--set").arg(setting))
    }

    /// The newest one comes first.
    pub(super) fn points(&self, broker: SocketAddr) -> Result<Vec<Value>> {
        let listed = self.command(broker, "list --limit 100000").json()?;
        Ok(listed["points"].as_array().ok_or_else(|| format!("no points in {listed}"))?.clone())
    }

    pub(super) fn newest(&self, broker: SocketAddr) -> Result<Value> {
        Ok(self.points(broker)?.into_iter().next().ok_or("the store has no restore point")?)
    }

    pub(super) fn verify(&self, broker: SocketAddr) -> Result<()> {
        self.command(broker, "verify").text().map(drop)
    }

    pub(super) fn restore(&self, target: SocketAddr, options: &str) -> Result<Value> {
        self.command(target, &format!("restore --yes {options}")).json()
    }

    pub(super) fn start(&self, broker: SocketAddr, line: &str) -> Result<RunningCommand> {
        let plain = self.command(broker, line).command()?;
        let mut command = prefixed(&[], plain.get_program());
        command.args(plain.get_args()).envs(plain.get_envs().filter_map(|(name, value)| Some((name, value?))));
        let folder = scratch_folder("backup")?;
        let process = Process::start(command, "pollux backup", &folder.path().join("log"), false)?;
        Ok(RunningCommand { process, _folder: folder })
    }

    pub(super) fn start_continuous(&self, source: SocketAddr, options: &str) -> Result<ContinuousRun> {
        let metrics = SocketAddr::from((Ipv4Addr::LOCALHOST, free_ports(1)?[0]));
        let command = self.start(source, &format!("run --continuous --json --metrics {metrics} {options}"))?;
        Ok(ContinuousRun { command, metrics })
    }
}

pub(super) struct RunningCommand {
    process: Process,
    _folder: tempfile::TempDir,
}

impl RunningCommand {
    /// Both of its outputs.
    pub(super) fn printed(&self) -> Result<String> {
        let printed = std::fs::read_to_string(self.process.log())?;
        if printed.contains("panicked") { Err(printed.into()) } else { Ok(printed) }
    }

    /// The exit code, if the command has ended by itself.
    pub(super) fn exit_code(&mut self) -> Result<Option<i32>> {
        Ok(self.process.ended()?.and_then(|status| status.code()))
    }

    /// Returns whether the signal has ended the command. Fails if the command had failed before.
    pub(super) fn kill(&mut self) -> Result<bool> {
        let status = self.process.kill()?;
        let printed = self.printed()?;
        match status.code() {
            None => Ok(true),
            Some(0) => Ok(false),
            Some(code) => Err(format!("pollux backup has ended with {code}:\n{printed}").into()),
        }
    }
}

pub(super) struct ContinuousRun {
    command: RunningCommand,
    metrics: SocketAddr,
}

impl ContinuousRun {
    pub(super) fn command(&mut self) -> &mut RunningCommand {
        &mut self.command
    }

    pub(super) fn pid(&self) -> u32 {
        self.command.process.id()
    }

    /// The restore points that this run has announced. Fails if it has ended.
    pub(super) fn points(&mut self) -> Result<Vec<Point>> {
        self.ensure_running()?;
        let printed = self.command.printed()?;
        printed.lines().filter_map(|line| serde_json::from_str(line).ok()).map(|line| Point::of(&line)).collect()
    }

    /// Waits for so many further restore points.
    pub(super) fn wait_for_points(&mut self, more: usize) -> Result<()> {
        let due = self.points()?.len() + more;
        self.wait_for("a restore point", |run| Ok(run.points()?.len() >= due))
    }

    /// Waits until the run counts a further failure. It must outlive that.
    pub(super) fn wait_for_failure(&mut self) -> Result<()> {
        let address = self.metrics;
        let failures = || metric::sum(address, "pollux_backup_failures_total");
        let before = wait::until_success("the metrics of the backup", PATIENCE, failures)?;
        self.wait_for("a failure of the backup", |run| run.ensure_running().and_then(|()| Ok(failures()? > before)))?;
        self.ensure_running()
    }

    /// Kills the run, which must not have ended before.
    pub(super) fn kill(mut self) -> Result<()> {
        self.ensure_running()?;
        self.command.kill().map(drop)
    }

    fn wait_for(&mut self, what: &str, holds: impl Fn(&mut ContinuousRun) -> Result<bool>) -> Result<()> {
        let waited = wait::until(what, PATIENCE, || {
            std::thread::sleep(std::time::Duration::from_millis(50));
            Ok(holds(self)?.then_some(()))
        });
        waited.map_err(|fault| wait::reworded(&fault, format!("{fault}\n{}", self.command.process.tail())))
    }

    fn ensure_running(&mut self) -> Result<()> {
        match self.command.process.ended()? {
            Some(status) => Err(format!("the backup has ended with {status}:\n{}", self.command.process.tail()).into()),
            None => Ok(()),
        }
    }
}
