//! Damages each kind of object in each way, in both layouts of a directory.

use super::client::{Isolation, LOCAL_START, TopicClient};
use super::ledger::{Ledger, Seen};
use super::setup::*;
use super::writer::Writer;
use crate::Result;
use crate::node::{BrokerProcess, scratch_folder};
use crate::subject::Pollux;
use base::{Random, SortedMap, SortedSet};
use batch::BatchView;
use harness::cluster::eventually;
use std::fs;
use std::path::{Path, PathBuf};
use wire::ErrorCode;

const TOPIC: &str = "damaged";
/// The layouts, with the suffixes of their objects. Not every segment has a transaction index, so that comes first.
const LAYOUTS: [(&str, &[&str]); 2] = [
    ("local", &["txnindex", "log", "index", "timeindex", "snapshot", "leader_epoch_checkpoint", "checksums"]),
    ("aiven", &["log", "indexes", "rsm-manifest", "checksums"]),
];
/// A reader cannot do without these objects.
const ESSENTIAL: [&str; 2] = ["log", "checksums"];
/// The last byte of a batch's leader epoch. The CRC of the batch does not cover it.
const EPOCH_BYTE: usize = 15;

#[derive(Clone, Copy, Debug)]
enum Harm {
    RandomBit,
    EarlyBit,
    CutInHalf,
    Removed,
}

const HARMS: [Harm; 4] = [Harm::RandomBit, Harm::EarlyBit, Harm::CutInHalf, Harm::Removed];

/// An object of a segment whose other objects stay intact.
struct Victim {
    path: PathBuf,
    suffix: &'static str,
    harm: Harm,
    intact: Vec<u8>,
    base: i64,
    /// A timestamp in the segment, and the offset that a search found for it before the damage.
    search: (i64, i64),
}

pub fn damage(seed: u64) -> Result<String> {
    let mut results = Vec::new();
    for (layout, suffixes) in LAYOUTS {
        let folder = scratch_folder("tier")?;
        let store = [format!("tier.store={}", folder.path().display()), format!("tier.layout={layout}")];
        let result = with_node(&store, 128, |node| damage_layout(node, &store, folder.path(), suffixes, seed))?;
        results.push(format!("layout {layout}: {result}"));
    }
    Ok(results.join("; "))
}

fn damage_layout(
    node: &mut Pollux,
    store: &[String],
    folder: &Path,
    suffixes: &[&'static str],
    seed: u64,
) -> Result<String> {
    create_topic(node.address(), TOPIC, SMALL_SEGMENT, &[KEEP_NO_COPY])?;
    let mut client = TopicClient::new(&[node.address()], TOPIC);
    let mut writer = Writer::new(&[node.address()], TOPIC, SMALL_VALUE, seed)?;
    (0..(suffixes.len() + 1) * HARMS.len() * SMALL_SEGMENT / SMALL_VALUE).try_for_each(|_| writer.write())?;
    let end = writer.finish(SMALL_SEGMENT)?;
    client.wait_for(LOCAL_START, end)?;
    let victims = choose_victims(&mut client, folder, suffixes)?;
    // The restart empties the caches.
    node.stop()?;
    let mut random = Random::from_seed(seed);
    victims.iter().try_for_each(|victim| victim.damage(&mut random))?;
    node.start()?;
    let problems = tier_tool(node.address(), store, &["check", "--verify"])?["problems"].to_string();
    let mut errors = 0;
    for victim in &victims {
        let name = format!("{} ({:?})", victim.path.display(), victim.harm);
        errors += victim.read(&mut client, writer.ledger()).map_err(|fault| format!("{name}: {fault}"))?;
        ensure(problems.contains(&format!("{:020}", victim.base)), format!("the check misses {name}: {problems}"))?;
    }
    victims.iter().try_for_each(|victim| fs::write(&victim.path, &victim.intact))?;
    eventually(|| writer.ledger().verify(&mut client, 0..end, Isolation::Committed))?;
    Ok(format!("{} damaged objects gave {errors} errors and no wrong answer", victims.len()))
}

/// Adds the objects below a folder, by their suffix and the base offset of their segment.
fn list_objects(folder: &Path, objects: &mut SortedMap<String, SortedMap<i64, PathBuf>>) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type()?.is_dir() {
            list_objects(&entry.path(), objects)?;
        } else if let Some(((base, _), (_, suffix))) = name.split_once('-').zip(name.rsplit_once('.')) {
            objects.entry(suffix.to_owned()).or_default().insert(base.parse()?, entry.path());
        }
    }
    Ok(())
}

fn choose_victims(client: &mut TopicClient, folder: &Path, suffixes: &[&'static str]) -> Result<Vec<Victim>> {
    let mut objects = SortedMap::new();
    list_objects(folder, &mut objects)?;
    let mut taken = SortedSet::new();
    let mut victims = Vec::new();
    for suffix in suffixes {
        let mut free = objects.remove(*suffix).into_iter().flatten().filter(|(base, _)| taken.insert(*base));
        for harm in HARMS {
            let (base, path) = free.next().ok_or_else(|| format!("too few segments have a .{suffix}"))?;
            let records = client.fetch(base + 5, Isolation::Uncommitted)?.records.unwrap_or_default();
            let time = BatchView::parse(&records)?.0.header().max_timestamp.0;
            victims.push(Victim {
                intact: fs::read(&path)?,
                path,
                suffix,
                harm,
                base,
                search: (time, client.offset(time)?),
            });
        }
    }
    Ok(victims)
}

impl Victim {
    fn damage(&self, random: &mut Random) -> std::io::Result<()> {
        let mut bytes = self.intact.clone();
        let len = bytes.len();
        match self.harm {
            Harm::RandomBit => bytes[random.below(len as u64) as usize] ^= 1 << random.below(8),
            Harm::EarlyBit => bytes[EPOCH_BYTE.min(len - 1)] ^= 1,
            Harm::CutInHalf => bytes.truncate(len / 2),
            Harm::Removed => return fs::remove_file(&self.path),
        }
        fs::write(&self.path, bytes)
    }

    /// Fails unless each answer is right or is Kafka's error for a failed remote read. Returns the number of errors.
    fn read(&self, client: &mut TopicClient, ledger: &Ledger) -> Result<usize> {
        let failed = ErrorCode::UnknownServerError.code();
        let (time, offset) = self.search;
        let found = client.search(time)?;
        let mut errors = usize::from(found.error_code == failed);
        ensure(errors > 0 || found.offset == offset, format!("a search finds {found:?} instead of offset {offset}"))?;
        for (from, isolation) in
            [(self.base, Isolation::Uncommitted), (self.base, Isolation::Committed), (offset, Isolation::Committed)]
        {
            let fetched = client.fetch(from, isolation)?;
            if fetched.error_code == failed {
                errors += 1;
                continue;
            }
            ensure(from != self.base || !ESSENTIAL.contains(&self.suffix), "a fetch has not noticed the damage")?;
            ledger.compare(&fetched, &mut (from..ledger.end()), isolation, &mut Seen::default())?;
        }
        Ok(errors)
    }
}
