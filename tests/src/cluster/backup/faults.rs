//! Kills backups and restores under a load of transactions, and runs the other faults of a backup.

use super::store::{BackupStore, Point, SETTLING_MS};
use super::transfers::Transfers;
use super::trials::{Trials, with_target};
use super::{damage, troubled_stores};
use crate::cluster::tier::setup::ensure;
use crate::commands::invocation::{PATIENCE, expect_text};
use crate::node::BrokerProcess;
use crate::{Result, wait};
use harness::cluster::{Cluster, ClusterOptions};
use harness::scratch_folder;
use harness::seaweed::Seaweed;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Points follow each other without a pause, and retention removes some. So a kill hits the backup at work.
const BUSY: &str = "--interval 100ms --keep 3s";
/// A backup lives for up to so long.
const BACKUP_MS_MAX: u64 = 1500;
/// Each round kills the backup so often, and then a restore of its newest point.
const KILLS_IN_TURN: u32 = 2;

#[derive(Clone, Copy, clap::Args)]
pub struct BackupFaults {
    /// Half of them hit a backup, and half a restore
    #[arg(long, default_value_t = 50)]
    kills: u32,
    /// How many objects are damaged, one after the other. 16 cover each kind of damage in each place
    #[arg(long, default_value_t = 16)]
    damages: usize,
    /// Use only directories, and no SeaweedFS. That leaves out the throttling store
    #[arg(long)]
    no_s3: bool,
}

impl BackupFaults {
    pub fn run(self, options: &ClusterOptions, seed: u64) -> Result<()> {
        let mut server = (!self.no_s3).then(Seaweed::start_new).transpose()?;
        let mut cluster = Cluster::start_new(options)?;
        let ran = Transfers::start(&mut cluster, seed)
            .and_then(|load| self.run_trials(&mut Trials::new(cluster.address(), load, seed), server.as_mut()));
        ran.map_err(|fault| cluster.explain(&fault))?;
        cluster.kill_all()
    }

    fn run_trials(self, trials: &mut Trials, server: Option<&mut Seaweed>) -> Result<()> {
        let folder = scratch_folder("backups")?;
        let mut stores = vec![BackupStore::directory(&folder.path().join("killed"))];
        stores.extend(server.as_deref().map(|server| BackupStore::bucket(server, "killed")));
        trials.load().wait_for(20)?;
        troubled_stores::full(trials)?;
        damage::run(trials, &folder.path().join("damaged"), self.damages)?;
        self.kill_in_rounds(trials, &stores)?;
        stores.iter().try_for_each(|store| two_runs(trials, store))?;
        server.map_or(Ok(()), |server| troubled_stores::throttling(trials, server))?;

        trials.load().finish()?;
        sleep(Duration::from_millis(SETTLING_MS as u64));
        let committed = trials.load().ledger().committed();
        for store in &stores {
            store.command(trials.source(), "run").text()?;
            let restored = trials.check(store)?;
            ensure(restored == committed, format!("the last point has {restored} of {committed} transactions"))?;
        }
        println!("{}; the last one had all {committed}", trials.summary());
        Ok(())
    }

    /// The stores take turns.
    fn kill_in_rounds(self, trials: &mut Trials, stores: &[BackupStore]) -> Result<()> {
        let mut restore_time = Duration::ZERO;
        for store in stores {
            trials.back_up(store)?;
        }
        let mut backup_kills = 0;
        let mut restore_kills = 0;
        for store in stores.iter().cycle() {
            let due = (self.kills / 2 - backup_kills).min(KILLS_IN_TURN);
            (0..due).try_for_each(|_| kill_backup(trials, store))?;
            backup_kills += due;
            let due = (self.kills.div_ceil(2) - restore_kills).min(KILLS_IN_TURN);
            restore_kills += kill_restore(trials, store, due, &mut restore_time)?;
            if backup_kills + restore_kills == self.kills {
                break;
            }
        }
        println!("{backup_kills} kills of a backup and {restore_kills} of a restore have left nothing wrong");
        Ok(())
    }
}

/// A point that the run has announced must outlive the kill.
fn kill_backup(trials: &mut Trials, store: &BackupStore) -> Result<()> {
    let full = if trials.random().chance(1, 4) { "--full" } else { "" };
    let mut run = store.start_continuous(trials.source(), &format!("{BUSY} {full}"))?;
    sleep(Duration::from_millis(trials.random().below(BACKUP_MS_MAX)));
    let announced = run.points()?.pop();
    run.kill()?;
    let newest = Point::of(&store.newest(trials.source())?)?;
    ensure(announced.is_none_or(|it| it.number <= newest.number), format!("the store lacks {announced:?}"))?;
    store.verify(trials.source())
}

/// Kills a restore up to `due` times, and lets it end. Returns the kills that came before its end. `usual` is the time
/// that a restore takes, and zero until the first call.
fn kill_restore(trials: &mut Trials, store: &BackupStore, due: u32, usual: &mut Duration) -> Result<u32> {
    let newest = store.newest(trials.source())?;
    let point = Point::of(&newest)?;
    // The records take about a second, so they get a share of the kills on any machine.
    let rate_kib = 1 + newest["bytes"].as_u64().ok_or("a point has a size")? / 1024;
    let options = format!("--point {} --rate {rate_kib}KiB", point.number);
    if usual.is_zero() {
        with_target(|target| {
            let began = Instant::now();
            store.restore(target, &options)?;
            *usual = began.elapsed();
            trials.audit(target, point)
        })?;
    }
    with_target(|target| {
        let mut kills = 0;
        while kills < due {
            let mut restore = store.start(target, &format!("restore --yes {options}"))?;
            // A restore that goes on has less to do.
            sleep(Duration::from_millis(trials.random().below(usual.as_millis() as u64 >> kills)));
            if !restore.kill()? {
                return trials.audit(target, point).map(|_| kills);
            }
            kills += 1;
        }
        store.restore(target, &options)?;
        trials.audit(target, point).map(|_| kills)
    })
}

/// One run must give up, and the other one must go on.
fn two_runs(trials: &mut Trials, store: &BackupStore) -> Result<()> {
    let start = || store.start_continuous(trials.source(), BUSY);
    let mut runs = vec![start()?, start()?];
    let (loser, code) = wait::until("one of two runs to end", PATIENCE, || {
        let codes = runs.iter_mut().map(|run| run.command().exit_code()).collect::<Result<Vec<_>>>()?;
        Ok(codes.into_iter().enumerate().find_map(|(index, code)| Some((index, code?))))
    })?;
    let printed = runs.remove(loser).command().printed()?;
    ensure(code == 1, format!("a second run has ended with {code}:\n{printed}"))?;
    expect_text(&printed, "another")?;
    let mut winner = runs.remove(0);
    winner.wait_for_points(2)?;
    winner.kill()?;
    trials.check(store)?;
    println!("of two runs at once, one has ended with: {}", printed.lines().last().unwrap_or_default());
    Ok(())
}
