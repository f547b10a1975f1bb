//! What a node finds wrong with its own data plane and with the disk of its metadata.

use super::drive_signs::DriveSigns;
use super::messages::Condition;
use super::patience::{COMMIT_MEMORY, PATIENCE_MIN, Patience, SLOW_COMMIT, SLOW_FOR, TICK};
use crate::dataplane::link_end::DataplaneLink;
use crate::events::DiskWork;
use base::health::Illness;
use base::{Monotonic, NodeId, SortedSet};
use link::Vitals;
use quorum::DiskLane;
use std::collections::VecDeque;
use std::time::Duration;

/// A wait of this length is a stall. Other nodes may have it too, and then it is nobody's illness.
const STALL_MIN: Duration = PATIENCE_MIN.checked_div(2).unwrap();
/// Stalls with a common cause end up to this far apart. The last of them is no illness.
pub(super) const STALL_MEMORY: Duration = Duration::from_secs(1);
/// A node is idle when its last commit is so old.
const IDLE_AFTER: Duration = Duration::from_secs(1);
/// A healthy disk may take so many sessions for a snapshot.
const SNAPSHOT_SESSIONS: u32 = 6;
/// A check of health names a drive for which clients have waited so long.
const NOTICED_HANG: Duration = Duration::from_secs(5);
/// A link may be down for so long while it is negotiated anew.
const LINK_DOWN_FOR: Duration = Duration::from_secs(1);

/// It starts anew with each connection of the link.
#[derive(Debug, Default)]
struct DataplaneSigns {
    /// The data plane has applied its first images. That is long work, and no hang.
    has_served: bool,
    pinged_at: Option<Monotonic>,
    /// For how long a message is overdue: the answer to a ping, or the first ones of a connection.
    silence: Duration,
    vitals: Vitals,
    drives: DriveSigns,
    /// The brokers that fetch from this one.
    followers: SortedSet<NodeId>,
    /// The node rested for so long during the first round of the waits in `vitals`.
    rest: Duration,
    /// The drive began to hang while all cores still answered. A core that hangs later probably waits for it.
    has_drive_hung_first: bool,
    link_down_for: Duration,
    /// When the last commit ended, and how long it took.
    last_commit: Option<(Monotonic, Duration)>,
    /// The sum of the slow commits since the last fast one.
    slow_for: Duration,
}

impl DataplaneSigns {
    fn has_waits(&self) -> bool {
        self.vitals.core_rounds > 0 || self.vitals.drive_rounds > 0 || self.vitals.flush_rounds > 0
    }
}

#[derive(Debug, Default)]
struct MetadataDisk {
    /// For each open job, whether it belongs to a snapshot.
    jobs: VecDeque<bool>,
    /// When the disk began the first of them.
    began: Monotonic,
    wait: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Symptoms {
    /// The time between two ticks, and so between two rounds of the vitals.
    period: Duration,
    dataplane: DataplaneSigns,
    disk: MetadataDisk,
    /// For what waits for CPU time or for the network.
    host_patience: Patience,
    disk_patience: Patience,
    /// What is left of the `STALL_MEMORY`.
    stall_memory: Duration,
    /// The data plane waits long for each Fetch now. So it also names followers that have stopped before.
    is_lenient: bool,
}

/// Events.
impl Symptoms {
    pub fn on_link_lost(&mut self) {
        self.dataplane = DataplaneSigns::default();
    }

    /// Any message shows that core 0 runs.
    pub fn on_message(&mut self) {
        self.dataplane.silence = Duration::ZERO;
    }

    pub fn on_pong(&mut self, now: Monotonic) {
        if let Some(sent) = self.dataplane.pinged_at.take().filter(|_| self.dataplane.has_served) {
            self.host_patience.on_delay(now.since(sent), now);
        }
    }

    pub fn on_vitals(&mut self, vitals: Vitals, now: Monotonic) {
        let signs = &mut self.dataplane;
        signs.drives.on_vitals(&vitals.drives, self.period, now);
        // A wait has ended if its count has fallen. On average, it began half a round before the count did.
        let ended = |rounds: fn(&Vitals) -> u32| match rounds(&signs.vitals) {
            before if rounds(&vitals) < before => signs.rest + self.period * before + TICK / 2,
            _ => Duration::ZERO,
        };
        let core_delay = ended(|it| it.core_rounds);
        let drive_delay = ended(|it| it.drive_rounds).max(ended(|it| it.flush_rounds));
        self.host_patience.on_delay(core_delay, now);
        self.disk_patience.on_delay(drive_delay, now);
        if !core_delay.is_zero() || !drive_delay.is_zero() {
            signs.rest = Duration::ZERO;
        }
        if let Some(took) = vitals.commit_time.filter(|_| vitals.core_rounds == 0) {
            // One long commit is no slow drive.
            signs.slow_for = if took >= SLOW_COMMIT { signs.slow_for + took.min(SLOW_FOR / 3) } else { Duration::ZERO };
            signs.last_commit = Some((now, took));
        }
        let is_credible = |id: &NodeId| !self.is_lenient || signs.followers.contains(id);
        signs.followers = vitals.followers.iter().copied().filter(is_credible).collect();
        signs.vitals = vitals;
        self.note_stall();
    }

    fn note_stall(&mut self) {
        let is_snapshot = self.disk.jobs.front() == Some(&true);
        let disk_wait = if is_snapshot { Duration::ZERO } else { self.disk.wait };
        if self.core_wait().max(self.time_of(self.dataplane.vitals.drive_rounds)).max(disk_wait) >= STALL_MIN {
            self.stall_memory = STALL_MEMORY;
        }
    }

    pub(super) fn set_lenient(&mut self, is_lenient: bool) {
        if std::mem::replace(&mut self.is_lenient, is_lenient) && !is_lenient {
            self.dataplane.followers.clone_from(&self.dataplane.vitals.followers);
        }
    }

    pub fn on_disk_work(&mut self, work: &[DiskWork], now: Monotonic) {
        if self.disk.jobs.is_empty() {
            self.disk.began = now;
        }
        self.disk
            .jobs
            .extend(work.iter().map(|work| matches!(work, DiskWork::Job(job) if job.lane == DiskLane::Snapshots)));
    }

    pub fn on_disk_done(&mut self, now: Monotonic) {
        if self.disk.jobs.pop_front() == Some(false) && self.dataplane.has_served {
            self.disk_patience.on_delay(now.since(self.disk.began), now);
        }
        self.disk.began = now;
        self.disk.wait = Duration::ZERO;
    }

    /// This process or a pulse has been held up.
    pub(super) fn on_delay(&mut self, length: Duration, now: Monotonic) {
        self.host_patience.on_delay(length, now);
    }

    /// Adds the period to each wait, and pings the data plane. `rest` has come between the period and this tick.
    pub(super) fn on_tick(&mut self, period: Duration, rest: Duration, link: &mut DataplaneLink, now: Monotonic) {
        self.period = period;
        self.host_patience.update(now);
        self.disk_patience.update(now);
        if !self.disk.jobs.is_empty() {
            self.disk.wait += (period + rest).min(now.since(self.disk.began));
        }
        self.dataplane.has_drive_hung_first =
            self.has_hung_drive() && (self.dataplane.has_drive_hung_first || !self.has_hung_core());
        let signs = &mut self.dataplane;
        signs.has_served |= link.is_initialized() && link.applied().view >= 0;
        signs.link_down_for = if signs.vitals.is_link_down { signs.link_down_for + period } else { Duration::ZERO };
        if signs.last_commit.take_if(|(ended, _)| now.since(*ended) > COMMIT_MEMORY).is_some() {
            signs.slow_for = Duration::ZERO;
        }
        if signs.pinged_at.is_some() || (!link.is_initialized() && link.stored().is_none()) {
            signs.silence += period;
        } else if link.is_initialized() {
            signs.pinged_at = Some(now);
            if !signs.has_waits() {
                signs.rest = rest;
            }
            link.ping();
        }
        self.stall_memory = self.stall_memory.saturating_sub(period + rest);
        self.note_stall();
    }
}

/// Findings.
impl Symptoms {
    pub(super) fn host_patience(&self) -> Duration {
        self.host_patience.limit().max(self.period * 2)
    }

    /// A thread that completes writes needs CPU time too.
    pub(super) fn disk_patience(&self) -> Duration {
        self.disk_patience.limit().max(self.host_patience())
    }

    /// For how long some core has not answered.
    pub(super) fn core_wait(&self) -> Duration {
        self.dataplane.silence.max(self.time_of(self.dataplane.vitals.core_rounds))
    }

    pub(super) fn has_hung_core(&self) -> bool {
        self.dataplane.has_served && self.core_wait() >= self.host_patience()
    }

    fn has_hung_drive(&self) -> bool {
        self.drive_wait() >= self.disk_patience()
    }

    /// Omits the pause of an idle node (`REST`). If all drives stall together, the other idle nodes then have time to
    /// report their stalls before this node reports a hang.
    fn drive_wait(&self) -> Duration {
        self.period * self.dataplane.vitals.drive_rounds
    }

    /// The illness of each drive, if the node has several. If all of them hang, the whole node is ill.
    pub(super) fn judge_drives(&mut self, now: Monotonic) -> Vec<Option<Illness>> {
        let (patience, is_lenient) = (self.host_patience(), self.is_lenient || self.has_hung_drive());
        self.dataplane.drives.judge(self.period, patience, is_lenient, now)
    }

    /// What keeps the clients of each drive from writing.
    pub(super) fn of_drives(&self) -> Vec<Option<Illness>> {
        let symptom = |rounds: u32, is_full: bool| {
            let hangs = self.period * rounds >= self.disk_patience().max(NOTICED_HANG);
            hangs.then_some(Illness::HungDrive).or(is_full.then_some(Illness::Full))
        };
        let vitals = &self.dataplane.vitals;
        match &vitals.drives[..] {
            [] => vec![symptom(vitals.drive_rounds, vitals.is_full)],
            several => several.iter().map(|drive| symptom(drive.rounds, drive.is_full)).collect(),
        }
    }

    pub(super) fn strain(&self) -> Duration {
        self.core_wait().max(self.drive_wait()).max(self.disk.wait)
    }

    pub(super) fn has_stalled(&self) -> bool {
        !self.stall_memory.is_zero()
    }

    fn time_of(&self, rounds: u32) -> Duration {
        if rounds == 0 { Duration::ZERO } else { self.dataplane.rest + self.period * rounds }
    }

    /// No count of ticks or rounds is running.
    pub(super) fn is_calm(&self) -> bool {
        let signs = &self.dataplane;
        signs.pinged_at.is_none() && !signs.has_waits() && !signs.drives.has_waits() && !signs.vitals.is_link_down
    }

    /// Nobody writes to this node, and its disk does no work.
    pub(super) fn is_idle(&self, now: Monotonic) -> bool {
        let is_written = self.dataplane.last_commit.is_some_and(|(ended, _)| now.since(ended) < IDLE_AFTER);
        self.is_calm() && !is_written && self.disk.jobs.is_empty()
    }

    pub(super) fn metadata_disk_wait(&self) -> Duration {
        self.disk.wait
    }

    /// A snapshot may take long on a healthy disk.
    pub(super) fn is_metadata_disk_stalled(&self) -> bool {
        self.disk.jobs.front() == Some(&false) && self.disk.wait >= self.disk_patience() * 3 / 2
    }

    pub(super) fn has_followers(&self) -> bool {
        !self.dataplane.followers.is_empty()
    }

    pub(super) fn is_cut_from_brokers(&self) -> bool {
        self.dataplane.vitals.is_cut_from_brokers
    }

    /// The worst symptom. Clients do not wait for the metadata disk, so that has a whole `session`.
    pub(super) fn worst(&self, session: Duration) -> Option<Illness> {
        let signs = &self.dataplane;
        let sessions = if self.disk.jobs.front() == Some(&true) { SNAPSHOT_SESSIONS } else { 1 };
        let symptoms = [
            (Illness::HungCore, self.has_hung_core() && !(signs.has_drive_hung_first && self.has_hung_drive())),
            (Illness::HungDrive, self.has_hung_drive()),
            (Illness::HungMetadataDisk, self.disk.wait >= (session * sessions).max(self.disk_patience())),
            (Illness::LinkDown, signs.link_down_for >= LINK_DOWN_FOR),
            (Illness::Full, signs.vitals.is_full),
            (Illness::SlowDrive, signs.slow_for >= SLOW_FOR),
        ];
        symptoms.into_iter().find_map(|(illness, is_found)| is_found.then_some(illness))
    }

    /// The node's part of a pulse.
    pub(super) fn condition(&self, session: Duration) -> Condition {
        Condition {
            symptom: self.worst(session),
            strain: self.strain(),
            has_stalled: self.has_stalled(),
            commit_time: self.dataplane.last_commit.map(|(_, took)| took),
            patience: self.host_patience(),
            followers: self.dataplane.followers.clone(),
            ..Condition::default()
        }
    }
}
