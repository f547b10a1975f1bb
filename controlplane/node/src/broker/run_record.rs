//! The file `dataplane-run`. It names the last run of the data plane and the incarnation id of its broker. With it, a
//! control plane that restarts knows whether the data plane has restarted too (controlplane/README.md rule 3).
//! From a start until the broker registers, the file also says where the unserved tail of the metadata log begins.
//! In a cluster, it has the epoch of each drive.

use crate::broker::lineage::Lineage;
use crate::broker::unserved_tail::UnservedTail;
use base::{Offset, PartitionId, SortedMap, SortedSet, Uuid, WallMillis};
use bytes::Bytes;
use image::BrokerRegistration;
use link::Drive;

/// The file remembers so many earlier incarnation ids.
const FORMER_MAX: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RunRecord {
    pub run: Uuid,
    /// The kernel's id of the host's last start.
    pub boot_id: String,
    pub incarnation: Uuid,
    /// The epoch of the registration that this incarnation replaces. `None` for a new broker, and if the previous run
    /// may have lost acknowledged records. The node reads it again if it failed before it registered the broker.
    pub previous_epoch: Option<i64>,
    pub unserved: Option<UnservedTail>,
    /// A power cut may lose records that this run has acknowledged. The next run cannot always tell: a run between the
    /// two may have stopped cleanly without ever registering. A node that no other can join never sets this.
    pub is_unflushed: bool,
    /// The broker is new to this directory or to a recovered quorum. The metadata may place replicas here whose logs the
    /// node lacks, and does not say so yet.
    pub is_first_start: bool,
    /// `None` if nothing proves that the metadata continues what the data plane has applied.
    pub lineage: Option<Lineage>,
    /// Earlier incarnation ids, the newest first. The controller may still have one of them, or get its request late.
    pub former: Vec<Uuid>,
    /// This run has begun a clean stop. That is durable before the broker asks for a controlled shutdown.
    pub is_stopping: bool,
    /// By directory id. Only drives that have served in a cluster.
    pub drives: SortedMap<Uuid, RecordedDrive>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordedDrive {
    /// A drive with a lower epoch is an older copy.
    pub epoch: u64,
    /// `Drive::identity` as one word.
    identity: String,
}

impl RecordedDrive {
    pub fn new(epoch: u64, identity: &str) -> RecordedDrive {
        RecordedDrive { epoch, identity: identity.replace(char::is_whitespace, "_") }
    }

    /// Whether the drive is known to be another file or device.
    pub fn is_other_than(&self, drive: &Drive) -> bool {
        !self.identity.is_empty() && !drive.identity.is_empty() && *self != Self::new(self.epoch, &drive.identity)
    }

    fn encode(&self, id: Uuid) -> String {
        format!("drive={id} {} {}\n", self.epoch, self.identity)
    }

    fn decode(line: &str) -> Option<(Uuid, RecordedDrive)> {
        let mut words = line.strip_prefix("drive=")?.split(' ');
        let id = words.next()?.parse().ok()?;
        let epoch = words.next()?.parse().ok()?;
        Some((id, RecordedDrive::new(epoch, words.next().unwrap_or_default())))
    }
}

impl RunRecord {
    /// Whether this directory has chosen the incarnation id.
    pub fn has_chosen(&self, incarnation: Uuid) -> bool {
        self.incarnation == incarnation || self.former.contains(&incarnation)
    }

    /// The ids that a record with this incarnation id has as `former`.
    pub fn former_of(&self, next: Uuid) -> Vec<Uuid> {
        let all = std::iter::once(self.incarnation).chain(self.former.iter().copied());
        all.filter(|id| *id != next).take(FORMER_MAX).collect()
    }

    /// Whether the run has asked for a controlled shutdown after the file was copied.
    pub fn has_missed_stop(&self, registered: &BrokerRegistration) -> bool {
        registered.incarnation == self.incarnation && registered.in_controlled_shutdown && !self.is_stopping
    }

    pub fn encode(&self) -> Bytes {
        let previous = self.previous_epoch.unwrap_or(-1);
        let lines = |tail: UnservedTail| format!("unserved.start={}\nunserved.since={}\n", tail.start.0, tail.since.0);
        let unserved = self.unserved.map(lines).unwrap_or_default();
        let unflushed = if self.is_unflushed { "unflushed=true\n" } else { "" };
        let first = if self.is_first_start { "first.start=true\n" } else { "" };
        let lineage = self.lineage.as_ref().map(|it| format!("lineage={}\n", it.encode())).unwrap_or_default();
        let former: String = self.former.iter().map(|id| format!("former={id}\n")).collect();
        let stopping = if self.is_stopping { "stopping=true\n" } else { "" };
        let drives: String = self.drives.iter().map(|(id, drive)| drive.encode(*id)).collect();
        Bytes::from(format!(
            "# The last run of the dataplane, written by pollux\nversion=1\nrun={}\nboot={}\nincarnation={}\nprevious.epoch={previous}\n{unserved}{unflushed}{first}{former}{stopping}{drives}{lineage}",
            self.run,
            self.boot_id.replace(['\n', '\r'], " "),
            self.incarnation,
        ))
    }

    /// Reads the file. An invalid one gives a record that matches no run and no registration.
    pub fn read(bytes: &[u8]) -> RunRecord {
        RunRecord::decode(bytes).unwrap_or_else(|error| {
            tracing::warn!(error, "the file dataplane-run is invalid; the broker registers as if the node were new");
            RunRecord::default()
        })
    }

    fn decode(bytes: &[u8]) -> Result<RunRecord, String> {
        let text = std::str::from_utf8(bytes).map_err(|_| "the file is not UTF-8".to_owned())?;
        let value = |key: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
            line.ok_or_else(|| format!("the line {key}= is missing"))
        };
        if value("version")? != "1" {
            return Err(format!("the version {} is unknown", value("version")?));
        }
        let id = |key: &str| value(key)?.parse::<Uuid>().map_err(|error| format!("{key}: {error}"));
        let number = |key: &str| value(key)?.parse::<i64>().map_err(|error| format!("{key}: {error}"));
        let previous = number("previous.epoch")?;
        let unserved = match (number("unserved.start"), number("unserved.since")) {
            (Ok(start), Ok(since)) => Some(UnservedTail { start: Offset(start), since: WallMillis(since) }),
            _ => None,
        };
        Ok(RunRecord {
            run: id("run")?,
            boot_id: value("boot")?.to_owned(),
            incarnation: id("incarnation")?,
            previous_epoch: (previous >= 0).then_some(previous),
            unserved,
            is_unflushed: value("unflushed").is_ok(),
            is_first_start: value("first.start").is_ok(),
            lineage: value("lineage").ok().and_then(Lineage::decode),
            former: text.lines().filter_map(|line| line.strip_prefix("former=")?.parse().ok()).collect(),
            is_stopping: value("stopping").is_ok(),
            drives: text.lines().filter_map(RecordedDrive::decode).collect(),
        })
    }
}

/// The run file of a broker that changes to a recovered quorum. Without a lineage, the broker keeps each partition that
/// the new metadata does not assign to it.
pub fn run_file_for_new_quorum(content: &[u8]) -> Bytes {
    RunRecord { unserved: None, is_first_start: true, lineage: None, ..RunRecord::read(content) }.encode()
}

/// The stray partitions that the broker kept at its last start. `None` if no start has looked for them yet.
pub fn kept_strays(run_file: &[u8]) -> Option<SortedSet<PartitionId>> {
    RunRecord::read(run_file).lineage.map(|lineage| lineage.kept().clone())
}

/// The run file with which the next start deletes these partitions, if they are still stray.
pub fn run_file_without_strays(content: &[u8], partitions: &SortedSet<PartitionId>) -> Bytes {
    let mut record = RunRecord::read(content);
    record.lineage.iter_mut().for_each(|lineage| lineage.release(partitions));
    record.encode()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_read_back_and_an_invalid_file_is_an_error() {
        for previous_epoch in [None, Some(17)] {
            let boot_id = "6f1c-8\n=x".to_owned();
            let incarnation = Uuid(u128::MAX);
            let record = RunRecord { run: Uuid(500), boot_id, incarnation, previous_epoch, ..RunRecord::default() };
            let read = RunRecord::decode(&record.encode()).unwrap();
            assert_eq!(read, RunRecord { boot_id: "6f1c-8 =x".to_owned(), ..record.clone() });
            let starting = RunRecord {
                unserved: Some(UnservedTail { start: Offset(3), since: WallMillis(9) }),
                is_unflushed: true,
                is_first_start: true,
                lineage: Some(Lineage::default()),
                former: vec![Uuid(700), Uuid(600)],
                is_stopping: true,
                drives: [(Uuid(800), RecordedDrive::new(4, "a b\n")), (Uuid(801), RecordedDrive::new(5, ""))].into(),
                ..read
            };
            assert_eq!(RunRecord::decode(&starting.encode()).unwrap(), starting);
            let whole = record.encode();
            for cut in 0..whole.len() - 3 {
                assert!(RunRecord::decode(&whole[..cut]).is_err(), "{cut}");
            }
        }
        assert!(RunRecord::decode(&[0xFF]).is_err());
        assert!(RunRecord::decode(b"version=2\n").unwrap_err().contains("unknown"));
    }
}
