//! Damages one object of a backup at a time. A restore must then be right, or fail and go on after the repair.

use super::logs::Restored;
use super::store::{BackupStore, Point};
use super::trials::{Trials, with_target};
use crate::Result;
use crate::cluster::tier::setup::ensure;
use crate::commands::invocation::expect_text;
use base::Random;
use std::fs;
use std::path::{Path, PathBuf};

const POINTS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Damage {
    Bit,
    Removal,
    Cut,
    /// The object gets the content of another one of its kind, whose checksums are right.
    Swap,
}

const DAMAGES: [Damage; 4] = [Damage::Bit, Damage::Removal, Damage::Cut, Damage::Swap];

pub(super) fn run(trials: &mut Trials, folder: &Path, rounds: usize) -> Result<()> {
    if rounds == 0 {
        return Ok(());
    }
    let store = BackupStore::directory(folder);
    let numbers = (0..POINTS).map(|_| Ok(trials.back_up(&store)?.number)).collect::<Result<Vec<_>>>()?;
    let packs = without_merged(files_below(&folder.join("packs"))?)?;
    let mut points = files_below(&folder.join("points"))?;
    // A slow run also saves its progress in points.
    let number_of = |path: &PathBuf| path.file_name()?.to_str()?.parse().ok();
    points.retain(|path| number_of(path).is_some_and(|number| numbers.contains(&number)));
    ensure(packs.len() >= 2 && points.len() == POINTS, format!("the store has {packs:?} and {points:?}"))?;
    let last_pack = packs.len() - 1;
    let victims = [(&packs, last_pack), (&points, POINTS - 1), (&packs, 0), (&points, 0)];
    let mut failed_restores = 0;
    for round in 0..rounds {
        let (objects, index) = victims[round % victims.len()];
        let damage = DAMAGES[(round + round / victims.len()) % DAMAGES.len()];
        let path = &objects[index];
        let whole = fs::read(path)?;
        apply(damage, path, &objects[usize::from(index != 1)], trials.random())?;
        // The newest point needs no older one, and nothing tells that a store has had a newer one.
        let is_visible = objects == &packs || (index > 0 && damage != Damage::Removal);
        if objects == &points {
            let verified = store.command(trials.source(), &format!("verify --point {}", numbers[index])).run()?;
            ensure(verified.code == Some(1), format!("{damage:?} of {}: verify says {verified:?}", path.display()))?;
        }
        let newest = numbers[POINTS - 1 - usize::from(path == &points[POINTS - 1] && damage == Damage::Removal)];
        let has_failed = trial(trials, &store, newest, is_visible, || Ok(fs::write(path, &whole)?));
        failed_restores +=
            usize::from(has_failed.map_err(|fault| format!("{damage:?} of {}: {fault}", path.display()))?);
    }
    ensure(failed_restores > 0, "no damage has stopped a restore")?;
    println!("of {rounds} damaged objects, {failed_restores} have stopped a restore until their repair");
    Ok(())
}

/// Returns whether the damage has stopped the restore.
fn trial(
    trials: &mut Trials,
    store: &BackupStore,
    newest: u64,
    is_visible: bool,
    repair: impl Fn() -> Result<()>,
) -> Result<bool> {
    let verified = store.command(trials.source(), "verify").run()?;
    ensure(verified.code == Some(1) || verified.success && !is_visible, format!("verify says {verified:?}"))?;
    let has_failed = with_target(|target| {
        let first = store.command(target, "restore --yes --json").run()?;
        if first.success {
            let point = Point::of(&serde_json::from_str(&first.out)?)?;
            ensure(point.number == newest, format!("the restore has taken {point:?}"))?;
            return trials.audit(target, point).map(|_| false);
        }
        ensure(
            first.code == Some(1) && !verified.success,
            format!("verify says {verified:?}, and a restore {first:?}"),
        )?;
        expect_text(&first.err, "packs/").or_else(|_| expect_text(&first.err, "point"))?;
        let partial = Restored::read(target)?;
        trials.load().ledger().ensure_nothing_foreign(&partial)?;
        ensure(partial.groups.values().all(|offsets| offsets.is_empty()), "a failed restore has left offsets")?;
        repair()?;
        trials.audit(target, Point::of(&store.restore(target, "")?)?).map(|_| true)
    })?;
    repair()?;
    store.verify(trials.source()).map(|()| has_failed)
}

fn apply(damage: Damage, path: &Path, other: &Path, random: &mut Random) -> Result<()> {
    let mut bytes = fs::read(path)?;
    let position = random.below(bytes.len() as u64) as usize;
    match damage {
        Damage::Bit => bytes[position] ^= 1 << random.below(8),
        Damage::Removal => return Ok(fs::remove_file(path)?),
        Damage::Cut => bytes.truncate(position),
        Damage::Swap => bytes = fs::read(other)?,
    }
    Ok(fs::write(path, bytes)?)
}

/// A final pack has replaced the small packs that were written before it, so the newest point does not need those.
fn without_merged(packs: Vec<PathBuf>) -> Result<Vec<PathBuf>> {
    let is_small = |path: &Path| path.parent().is_some_and(|folder| folder.to_string_lossy().ends_with("-small"));
    let times = packs.iter().map(|path| path.metadata()?.modified()).collect::<std::io::Result<Vec<_>>>()?;
    let last_final = packs.iter().zip(&times).filter(|(path, _)| !is_small(path)).map(|(_, time)| *time).max();
    let needed = packs.into_iter().zip(times).filter(|(path, time)| !is_small(path) || Some(*time) >= last_final);
    Ok(needed.map(|(path, _)| path).collect())
}

/// In the order of their names, which is that of their age.
fn files_below(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        files.extend(if path.is_dir() { files_below(&path)? } else { vec![path] });
    }
    files.sort();
    Ok(files)
}
