//! Decides for the whole node which compacted logs are cleaned, and when (nvme/COMPACTION.md#scheduling). The schedule
//! asks every core for its dirtiest log, and lets the dirtiest of these be cleaned first. It shares out the memory and
//! the bytes per second that the settings allow.

use crate::mesh::message::CleanerOrder;
use base::limits::INFLATE_BYTES_MAX;
use base::{ColdSort, CoreId, Monotonic, PartitionId};
use nvme_log::PassOptions;
use settings::CleanerSettings;
use std::time::Duration;

/// The longest pause between two surveys while the namespace is short of space.
const URGENT_BACKOFF: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(crate) struct CleanerSchedule {
    settings: CleanerSettings,
    /// The namespace is short of space.
    is_urgent: bool,
    state: State,
    /// For each core that runs a pass, the memory that the pass may use.
    passes: Vec<Option<usize>>,
    /// Orders that the cores have not been sent yet, the oldest first.
    orders: Vec<(CoreId, CleanerOrder)>,
}

#[derive(Debug)]
enum State {
    NotStarted,
    /// The next survey begins `log.cleaner.backoff.ms` after this time.
    Pausing(Monotonic),
    Surveying(Survey),
}

#[derive(Debug)]
struct Survey {
    /// Cores that have not answered.
    unanswered: usize,
    /// The dirtiest log of each core that has one to clean, and its dirty ratio.
    found: Vec<(CoreId, PartitionId, f64)>,
    /// A pass has ended meanwhile. An answer may name the log of that pass, which is clean now.
    is_outdated: bool,
}

impl CleanerSchedule {
    pub(crate) fn new(cores: u16, settings: CleanerSettings) -> CleanerSchedule {
        let passes = vec![None; usize::from(cores)];
        CleanerSchedule { settings, is_urgent: false, state: State::NotStarted, passes, orders: Vec::new() }
    }

    /// The settings of the broker are known for certain. The first survey follows after one pause, in which the cores
    /// apply them to their logs. Further calls change nothing.
    pub(crate) fn start(&mut self, now: Monotonic) {
        if matches!(self.state, State::NotStarted) {
            self.state = State::Pausing(now);
        }
    }

    /// Passes that are under way keep their memory, and obey the new limit on bytes at once.
    pub(crate) fn set_settings(&mut self, settings: CleanerSettings) {
        let before = self.rate_of_one();
        self.settings = settings;
        self.share_rate(before);
    }

    pub(crate) fn set_urgent(&mut self, is_urgent: bool) {
        self.is_urgent = is_urgent;
    }

    /// When `on_time` has something to do.
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        let backoff = if self.is_urgent { self.settings.backoff.min(URGENT_BACKOFF) } else { self.settings.backoff };
        match self.state {
            State::Pausing(since) if self.settings.enabled => Some(since + backoff),
            _ => None,
        }
    }

    pub(crate) fn on_time(&mut self, now: Monotonic) {
        if self.next_deadline().is_some_and(|at| at <= now) {
            self.begin_survey();
        }
    }

    /// A core has looked at all its logs. Returns whether it was the last one.
    pub(crate) fn on_surveyed(&mut self, now: Monotonic, core: CoreId, dirtiest: Option<(PartitionId, f64)>) -> bool {
        let State::Surveying(survey) = &mut self.state else { unreachable!("a core answers only when it is asked") };
        survey.found.extend(dirtiest.map(|(partition, ratio)| (core, partition, ratio)));
        survey.unanswered -= 1;
        if survey.unanswered > 0 {
            return false;
        }
        if survey.is_outdated {
            self.begin_survey();
        } else {
            let found = std::mem::take(&mut survey.found);
            self.state = State::Pausing(now);
            self.begin_passes(found);
        }
        true
    }

    /// The pass of a core has ended, with or without success. The next survey begins at once.
    pub(crate) fn on_pass_ended(&mut self, core: CoreId) {
        self.forget_pass(core);
        match &mut self.state {
            State::Surveying(survey) => survey.is_outdated = true,
            State::NotStarted | State::Pausing(_) => self.begin_survey(),
        }
    }

    /// A core has begun no pass, because the log has changed since the survey or the core stops. The next survey waits
    /// for its time, so that a core that always refuses causes no busy loop.
    pub(crate) fn on_pass_refused(&mut self, core: CoreId) {
        self.forget_pass(core);
    }

    /// The orders for the cores. Each core must get them in this order.
    pub(crate) fn take_orders(&mut self) -> impl Iterator<Item = (CoreId, CleanerOrder)> {
        self.orders.drain(..)
    }

    fn begin_survey(&mut self) {
        let cores = self.passes.len();
        self.state = State::Surveying(Survey { unanswered: cores, found: Vec::new(), is_outdated: false });
        self.orders.extend((0..cores).map(|core| (CoreId(core as u16), CleanerOrder::Survey)));
    }

    fn begin_passes(&mut self, mut found: Vec<(CoreId, PartitionId, f64)>) {
        let CleanerSettings { threads, map_bytes, load_factor, .. } = self.settings;
        // Passes from before a change of the settings may have more memory than their share.
        let in_use: usize = self.passes.iter().flatten().map(|bytes| bytes.div_ceil(map_bytes)).sum();
        found.retain(|(core, ..)| self.passes[usize::from(core.0)].is_none());
        found.cold_sort_by(|(.., one), (.., other)| other.total_cmp(one));
        found.truncate(threads.saturating_sub(in_use));
        // The passes under way slow down before the new ones begin.
        let (before, bytes_per_second) = (self.rate_of_one(), self.rate_among(self.running() + found.len()));
        if bytes_per_second != before {
            self.limit_passes(bytes_per_second);
        }
        let options = PassOptions { map_bytes, load_factor, bytes_per_second, inflate_max: INFLATE_BYTES_MAX };
        for (core, partition, _) in found {
            self.passes[usize::from(core.0)] = Some(map_bytes);
            self.orders.push((core, CleanerOrder::Clean { partition, options }));
        }
    }

    fn forget_pass(&mut self, core: CoreId) {
        let before = self.rate_of_one();
        self.passes[usize::from(core.0)].take().expect("the core was told to clean");
        self.share_rate(before);
    }

    fn running(&self) -> usize {
        self.passes.iter().flatten().count()
    }

    /// The bytes per second of each pass that is under way.
    fn rate_of_one(&self) -> Option<u64> {
        self.rate_among(self.running())
    }

    fn rate_among(&self, passes: usize) -> Option<u64> {
        self.settings.bytes_per_second.map(|rate| (rate / passes.max(1) as u64).max(1))
    }

    /// Tells the passes their share of the bytes per second, if it differs from the one `before`.
    fn share_rate(&mut self, before: Option<u64>) {
        if self.rate_of_one() != before {
            self.limit_passes(self.rate_of_one());
        }
    }

    fn limit_passes(&mut self, bytes_per_second: Option<u64>) {
        let cleaning = (0..).map(CoreId).zip(&self.passes).filter(|(_, pass)| pass.is_some());
        self.orders.extend(cleaning.map(|(core, _)| (core, CleanerOrder::Limit { bytes_per_second })));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{PartitionIndex, TopicId, Uuid};
    use settings::NodeConfig;
    use std::time::Duration;

    const CORES: u16 = 3;
    const MIB: usize = 1 << 20;
    const START: Monotonic = Monotonic(1_000);

    fn settings(set: &[&str]) -> CleanerSettings {
        let set: Vec<String> = set.iter().map(|set| format!("log.cleaner.{set}")).collect();
        CleanerSettings::of(&NodeConfig::laptop(&set).unwrap().broker)
    }

    fn started(set: &[&str]) -> CleanerSchedule {
        let mut schedule = CleanerSchedule::new(CORES, settings(set));
        schedule.start(START);
        schedule
    }

    /// The orders of a schedule by their kinds, each with its core.
    #[derive(Debug, Default)]
    struct Orders {
        surveys: Vec<u16>,
        passes: Vec<(u16, PassOptions)>,
        limits: Vec<(u16, Option<u64>)>,
    }

    impl Orders {
        fn of(schedule: &mut CleanerSchedule) -> Orders {
            let mut orders = Orders::default();
            for (core, order) in schedule.take_orders() {
                match order {
                    CleanerOrder::Survey => orders.surveys.push(core.0),
                    CleanerOrder::Clean { partition, options } => {
                        assert_eq!(partition, log_of(core.0));
                        orders.passes.push((core.0, options));
                    }
                    CleanerOrder::Limit { bytes_per_second } => {
                        assert!(orders.passes.is_empty(), "passes slow down before others begin");
                        orders.limits.push((core.0, bytes_per_second));
                    }
                }
            }
            orders
        }

        fn cleaning(&self) -> Vec<u16> {
            self.passes.iter().map(|(core, _)| *core).collect()
        }
    }

    fn log_of(core: u16) -> PartitionId {
        PartitionId { topic: TopicId(Uuid(7)), index: PartitionIndex(core.into()) }
    }

    /// Each core answers a survey with the ratio of its dirtiest log. With 0, it has nothing to clean.
    fn answer(schedule: &mut CleanerSchedule, now: Monotonic, ratios: [f64; CORES as usize]) -> Orders {
        for (core, ratio) in (0..).zip(ratios) {
            let is_last = schedule.on_surveyed(now, CoreId(core), (ratio > 0.0).then(|| (log_of(core), ratio)));
            assert_eq!(is_last, core + 1 == CORES);
        }
        Orders::of(schedule)
    }

    /// Waits for the next survey, and answers it.
    fn survey(schedule: &mut CleanerSchedule, ratios: [f64; CORES as usize]) -> Orders {
        let now = schedule.next_deadline().expect("the schedule pauses");
        schedule.on_time(now);
        assert_eq!(Orders::of(schedule).surveys, [0, 1, 2]);
        answer(schedule, now, ratios)
    }

    #[test]
    fn an_idle_node_is_surveyed_once_in_each_backoff() {
        let mut schedule = CleanerSchedule::new(CORES, settings(&["backoff.ms=2000"]));
        assert_eq!(schedule.next_deadline(), None, "the settings of the cluster are not known yet");
        schedule.start(START);
        for round in 1..=3 {
            let due = START + Duration::from_secs(2 * round);
            schedule.start(Monotonic(due.0 - 1));
            schedule.on_time(Monotonic(due.0 - 1));
            assert_eq!((schedule.next_deadline(), schedule.take_orders().count()), (Some(due), 0));
            let orders = survey(&mut schedule, [0.0; 3]);
            assert!(orders.surveys.is_empty() && orders.passes.is_empty() && orders.limits.is_empty());
        }
        schedule.set_settings(settings(&["backoff.ms=0"]));
        assert_eq!(schedule.next_deadline(), Some(START + Duration::from_millis(6010)), "a pause remains");
    }

    #[test]
    fn a_cleaner_that_is_not_enabled_never_looks_for_work() {
        let mut schedule = started(&["enable=false"]);
        schedule.on_time(START + Duration::from_secs(3600));
        assert_eq!((schedule.next_deadline(), schedule.take_orders().count()), (None, 0));
    }

    #[test]
    fn the_dirtiest_log_of_the_node_comes_first_and_the_next_one_follows_at_once() {
        let mut schedule = started(&[]);
        assert_eq!(survey(&mut schedule, [0.6, 0.9, 0.7]).cleaning(), [1]);
        assert!(survey(&mut schedule, [1.0, 0.9, 0.7]).cleaning().is_empty(), "one pass runs at a time");
        schedule.on_pass_ended(CoreId(1));
        assert_eq!(Orders::of(&mut schedule).surveys, [0, 1, 2]);
        assert_eq!(answer(&mut schedule, START, [0.6, 0.0, 0.7]).cleaning(), [2]);
    }

    #[test]
    fn threads_share_the_memory_and_a_core_runs_one_pass() {
        let mut schedule = started(&["threads=2", "dedupe.buffer.size=67108864", "io.buffer.load.factor=0.5"]);
        let (core, options) = survey(&mut schedule, [0.0, 0.9, 0.0]).passes[0];
        assert_eq!((core, options.map_bytes, options.load_factor), (1, 32 * MIB, 0.5));
        assert_eq!(survey(&mut schedule, [0.6, 0.9, 0.7]).cleaning(), [2]);
        assert!(survey(&mut schedule, [0.6, 0.9, 0.7]).cleaning().is_empty());
    }

    #[test]
    fn more_threads_wait_for_the_memory_of_an_earlier_pass() {
        let mut schedule = started(&[]);
        assert_eq!(survey(&mut schedule, [0.9, 0.0, 0.0]).passes[0].1.map_bytes, 128 * MIB);
        schedule.set_settings(settings(&["threads=2"]));
        assert!(survey(&mut schedule, [0.9, 0.8, 0.7]).cleaning().is_empty());
        schedule.on_pass_ended(CoreId(0));
        assert_eq!(answer(&mut schedule, START, [0.0, 0.8, 0.7]).cleaning(), [1, 2]);
    }

    #[test]
    fn passes_share_the_bytes_per_second() {
        let mut schedule = started(&["threads=3", "io.max.bytes.per.second=6000"]);
        let rates =
            |orders: &Orders| orders.passes.iter().map(|(_, options)| options.bytes_per_second).collect::<Vec<_>>();
        assert_eq!(rates(&survey(&mut schedule, [0.9, 0.0, 0.0])), [Some(6000)]);
        let orders = survey(&mut schedule, [0.9, 0.8, 0.7]);
        assert_eq!((rates(&orders), orders.limits), (vec![Some(2000); 2], vec![(0, Some(2000))]));
        schedule.on_pass_ended(CoreId(1));
        assert_eq!(Orders::of(&mut schedule).limits, [(0, Some(3000)), (2, Some(3000))]);
        schedule.set_settings(settings(&["threads=3"]));
        assert_eq!(Orders::of(&mut schedule).limits, [(0, None), (2, None)]);
    }

    #[test]
    fn a_survey_during_which_a_pass_ends_is_repeated() {
        let mut schedule = started(&[]);
        survey(&mut schedule, [0.9, 0.0, 0.0]);
        schedule.on_time(schedule.next_deadline().unwrap());
        assert_eq!(Orders::of(&mut schedule).surveys, [0, 1, 2]);
        schedule.on_pass_ended(CoreId(0));
        let orders = answer(&mut schedule, START, [0.9, 0.6, 0.0]);
        assert_eq!((orders.cleaning(), orders.surveys), (vec![], vec![0, 1, 2]));
        assert_eq!(answer(&mut schedule, START, [0.0, 0.6, 0.0]).cleaning(), [1]);
    }

    #[test]
    fn a_refused_pass_is_followed_by_a_pause() {
        let mut schedule = started(&[]);
        survey(&mut schedule, [0.9, 0.0, 0.0]);
        schedule.on_pass_refused(CoreId(0));
        assert_eq!(schedule.take_orders().count(), 0);
        assert_eq!(survey(&mut schedule, [0.0, 0.9, 0.0]).cleaning(), [1]);
    }
}
