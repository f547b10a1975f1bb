//! The text of `/metrics`: the data plane's counters, which its file shares with this process, and the control plane's
//! own.

mod apis;
mod base_units;
mod dead_letters;
mod drives;
pub(crate) mod event_timer;
mod groups;
mod health;
pub(crate) mod lag;
pub(crate) mod telemetry;
pub(crate) mod tier;
pub(crate) mod topics;
mod transactions;

use crate::network::LoginCounts;
use crate::prometheus::{Durations, Page};
use apis::ControllerRequests;
use arena::SharedPages;
use counters::{CoreReadings, Counter, Histogram, HistogramSnapshot, Words};
use event_timer::EventTime;
use hdrhistogram::Histogram as HdrHistogram;
use node::{BrokerPhase, ControlPlaneStatus, ControllerAnswer, GroupStatistics};
use quorum::StateName;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use wire::ApiKey;

/// The histogram of event times goes from 1 us to 1 min and is exact to 1 %.
const EVENT_MICROS_MAX: u64 = 60_000_000;
const EVENT_DIGITS: u8 = 2;

/// These have many buckets, so the page has one histogram for all cores together.
const PRODUCE_STAGES: [Histogram; 3] = [Histogram::ProduceWait, Histogram::ProduceCommit, Histogram::ProduceFollowers];

/// Metrics of this process. Those of the control plane come from its status.
#[derive(Clone, Debug)]
pub(crate) struct ProcessMetrics {
    links_lost: u64,
    logins: LoginCounts,
    events: HdrHistogram<u64>,
    event_time: Duration,
    event_cpu: Durations,
    pending_jobs: usize,
    controller: ControllerRequests,
}

impl Default for ProcessMetrics {
    fn default() -> ProcessMetrics {
        let events = HdrHistogram::new_with_bounds(1, EVENT_MICROS_MAX, EVENT_DIGITS);
        ProcessMetrics {
            links_lost: 0,
            logins: LoginCounts::default(),
            events: events.expect("the bounds are right"),
            event_time: Duration::ZERO,
            event_cpu: Durations::default(),
            pending_jobs: 0,
            controller: ControllerRequests::default(),
        }
    }
}

impl ProcessMetrics {
    pub fn count_lost_link(&mut self) {
        self.links_lost += 1;
    }

    pub fn set_logins(&mut self, logins: LoginCounts) {
        self.logins = logins;
    }

    pub fn set_pending_jobs(&mut self, count: usize) {
        self.pending_jobs = count;
    }

    /// Counts the requests that an event has answered on controller listeners.
    pub fn record_answers(&mut self, answers: &[ControllerAnswer], event: EventTime) {
        answers.iter().for_each(|answer| self.controller.record(answer, event.wall));
    }

    /// Counts an event of the control plane with the time that it took.
    pub fn record(&mut self, took: EventTime) {
        self.events.saturating_record(u64::try_from(took.wall.as_micros()).unwrap_or(u64::MAX));
        self.event_time += took.wall;
        self.event_cpu.record(took.cpu);
    }
}

/// The counters of the data plane that runs or has run. `None` if there is no file, or if another build wrote it.
pub(crate) fn open_pages(path: &Path) -> Option<Words> {
    let pages = SharedPages::open(path).ok()?;
    let words: Words = Arc::new(pages);
    Some(words)
}

/// The data plane's metrics. The supervisor serves these alone while the control plane is down.
pub(crate) fn dataplane_metrics(counters: &Path) -> String {
    let mut page = Page::default();
    put_dataplane(&mut page, &read_cores(counters), false);
    page.into_text()
}

fn read_cores(counters: &Path) -> Vec<CoreReadings> {
    open_pages(counters).map(|words| counters::readings(&words)).unwrap_or_default()
}

fn put_dataplane(page: &mut Page, cores: &[CoreReadings], controlplane_up: bool) {
    page.gauge("controlplane_up", "1 while the control plane runs.", flag(controlplane_up));
    let times = |counter| cores.iter().map(move |core| core.get(counter)).filter(|time| *time > 0);
    let help = "Time since the data plane last got a message from the control plane. No sample before the first.";
    put_age(page, "controlplane_contact_age_seconds", help, times(Counter::LinkContact).max());
    let help = "Time since the log cleaner last looked for work. No sample before the first time.";
    put_age(page, "cleaner_last_run_age_seconds", help, times(Counter::CleanerLastRun).max());
    let help = "Time since the oldest open transaction wrote its first batch. No sample while none is open.";
    put_age(page, "transaction_oldest_open_age_seconds", help, times(Counter::OldestTransaction).min());
    for counter in Counter::ALL {
        let kind = if counter.is_total() { "counter" } else { "gauge" };
        page.begin(counter.name(), kind, counter.help());
        for core in cores.iter().filter(|core| !Counter::HEALTH.contains(counter) || drives::knows_health(core)) {
            page.sample(counter.name(), &format!("core=\"{}\"", core.core()), core.get(*counter));
        }
        base_units::put_in_seconds(page, *counter, kind, cores);
    }
    for stage in PRODUCE_STAGES {
        let mut sum = HistogramSnapshot::empty();
        cores.iter().for_each(|core| sum.merge(&core.histogram(stage)));
        page.fine_histogram(stage.name(), stage.help(), &sum);
    }
    for histogram in Histogram::ALL.iter().filter(|histogram| !PRODUCE_STAGES.contains(histogram)) {
        page.begin(histogram.name(), "histogram", histogram.help());
        for core in cores {
            let labels = format!("core=\"{}\"", core.core());
            page.distribution(histogram.name(), &labels, &core.histogram(*histogram));
        }
    }
    put_wear(page, cores);
    put_requests(page, cores);
    apis::put_broker_errors(page, cores);
}

fn put_wear(page: &mut Page, cores: &[CoreReadings]) {
    let sum = |counter| cores.iter().map(|core| core.get(counter)).sum::<u64>() as f64;
    let help = "How often a day the node overwrites its drives: device_daily_write_bytes by namespace_capacity_bytes.";
    page.begin("drive_writes_per_day", "gauge", help);
    let capacity = sum(Counter::NamespaceCapacity);
    if capacity > 0.0 {
        page.sample("drive_writes_per_day", "", sum(Counter::DeviceDailyBytes) / capacity);
    }
}

/// The time since an event. `time` says when it happened, in milliseconds since 1970.
fn put_age(page: &mut Page, name: &str, help: &str, time: Option<u64>) {
    page.begin(name, "gauge", help);
    if let Some(time) = time {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        page.sample(name, "", now.saturating_sub(Duration::from_millis(time)).as_secs_f64());
    }
}

/// The requests of all cores together.
fn put_requests(page: &mut Page, cores: &[CoreReadings]) {
    let of = |api: ApiKey| {
        let mut sum = HistogramSnapshot::empty();
        cores.iter().for_each(|core| sum.merge(&core.requests(api.code())));
        let errors: u64 = cores.iter().map(|core| core.request_errors(api.code())).sum();
        (api, sum, errors)
    };
    let seen: Vec<_> = ApiKey::ALL.iter().map(|api| of(*api)).filter(|(_, sum, _)| sum.count() > 0).collect();
    page.begin(
        "request_seconds",
        "histogram",
        "Time from the last byte of a request to the first byte of its response, by API.",
    );
    for (api, sum, _) in &seen {
        page.distribution("request_seconds", &format!("api=\"{}\"", api.name()), sum);
    }
    let help = "Quantiles of request_seconds since the start, exact to 0.8 %. Quantile 1 is the longest request.";
    page.begin("request_latency_seconds", "summary", help);
    for (api, sum, _) in &seen {
        page.summary("request_latency_seconds", &format!("api=\"{}\"", api.name()), sum);
    }
    page.begin(
        "request_errors_total",
        "counter",
        "Produce and Fetch requests with an error for at least one partition, by API.",
    );
    for (api, _, errors) in &seen {
        page.sample("request_errors_total", &format!("api=\"{}\"", api.name()), errors);
    }
}

/// The whole text of `/metrics`.
pub(crate) fn metrics(
    status: &ControlPlaneStatus,
    groups: &GroupStatistics,
    own: &ProcessMetrics,
    counters: &Path,
) -> String {
    let mut page = Page::default();
    let cores = read_cores(counters);
    put_dataplane(&mut page, &cores, true);
    drives::put_drives(&mut page, &status.drives, &cores);
    put_quorum(&mut page, status);
    put_cluster(&mut page, status);
    put_repairs(&mut page, status);
    health::put_health(&mut page, &status.health);
    put_link(&mut page, status, own);
    dead_letters::put_dead_letters(&mut page, &status.dead_letters);
    put_events(&mut page, own);
    own.controller.put(&mut page);
    groups::put_groups(&mut page, groups);
    transactions::put_transactions(&mut page, &groups.transactions);
    page.into_text()
}

fn flag(value: bool) -> u8 {
    u8::from(value)
}

fn put_quorum(page: &mut Page, status: &ControlPlaneStatus) {
    page.begin("quorum_state", "gauge", "1 for the current state of this node in the quorum.");
    for (state, name) in [
        (StateName::Leader, "leader"),
        (StateName::Candidate, "candidate"),
        (StateName::Follower, "follower"),
        (StateName::Observer, "observer"),
        (StateName::Prospective, "prospective"),
        (StateName::Resigned, "resigned"),
        (StateName::Unattached, "unattached"),
    ] {
        page.sample("quorum_state", &format!("state=\"{name}\""), flag(state == status.quorum_state));
    }
    page.gauge("quorum_epoch", "Epoch of the quorum.", status.quorum_epoch);
    let leader = status.quorum_leader.unwrap_or(-1);
    page.gauge("quorum_leader", "Id of the node that leads the quorum. -1 if unknown.", leader);
    let watermark = status.high_watermark;
    page.gauge("quorum_high_watermark", "High watermark of the metadata log.", watermark);
    page.gauge("quorum_log_end", "End offset of the metadata log.", status.log_end);
    page.gauge("quorum_log_start", "Start offset of the metadata log.", status.log_start);
    let snapshot = status.latest_snapshot.unwrap_or(-1);
    page.gauge("quorum_latest_snapshot", "End offset of the newest metadata snapshot. -1 if there is none.", snapshot);
}

fn put_cluster(page: &mut Page, status: &ControlPlaneStatus) {
    page.gauge("active_controller", "1 if this node is the active controller.", flag(status.active_controller));
    page.gauge("metadata_offset", "Last metadata offset that is published.", status.published_offset);
    let level = status.metadata_version.unwrap_or(-1);
    page.gauge("metadata_version", "Finalized level of metadata.version. -1 if there is none.", level);
    page.gauge("active_brokers", "Registered brokers that are not fenced.", status.active_brokers);
    page.gauge("fenced_brokers", "Registered brokers that are fenced.", status.fenced_brokers);
    page.gauge("topics", "Topics of the cluster.", status.topics);
    page.gauge("cluster_partitions", "Partitions of the cluster.", status.partitions);
    page.gauge("offline_partitions", "Partitions without a leader.", status.offline_partitions);
    let under = status.under_min_isr_partitions;
    page.gauge("under_min_isr_partitions", "Partitions with fewer in-sync replicas than min.insync.replicas.", under);
    let help = "Partitions with exactly as many in-sync replicas as min.insync.replicas.";
    page.gauge("at_min_isr_partitions", help, status.at_min_isr_partitions);
    let help = "Partitions that have lost in-sync replicas down to min.insync.replicas. One more loss stops acks=all.";
    page.gauge("at_min_isr_under_replicated_partitions", help, status.at_min_isr_under_replicated_partitions);
    let help = "Partitions whose replicas are moving to other brokers.";
    page.gauge("reassigning_partitions", help, status.reassigning_partitions);
    let help = "Leaders that this node has elected as the active controller, although they may lack committed records.";
    page.counter("unclean_leader_elections_total", help, status.unclean_elections);
    let moved = status.non_preferred_leaders;
    page.gauge("non_preferred_leaders", "Partitions whose leader is not the preferred replica.", moved);
    let help = "Topics that automatic balancing does not move, because their targets might delete or refuse records.";
    page.gauge("balance_held_back_topics", help, status.held_back_topics);
    page.begin("broker_state", "gauge", "1 for the current state of this node's broker.");
    for (state, name) in [
        (BrokerPhase::Waiting, "waiting"),
        (BrokerPhase::Registering, "registering"),
        (BrokerPhase::Unfencing, "unfencing"),
        (BrokerPhase::Serving, "serving"),
    ] {
        page.sample("broker_state", &format!("state=\"{name}\""), flag(state == status.broker));
    }
}

fn put_repairs(page: &mut Page, status: &ControlPlaneStatus) {
    let repairs = status.repairs;
    page.gauge("defective_replicas", "Replicas of this node that are damaged, suspect or stale.", repairs.defective);
    page.gauge("repairing_replicas", "Replicas of this node that are offline for a repair.", repairs.repairing);
    let withheld = "Replicas of this node that may lack records, and so do not lead a partition without a leader.";
    page.gauge("withheld_replicas", withheld, repairs.withheld);
    page.counter("repairs_total", "Times that a replica was whole again after a repair.", repairs.completed);
    let postponed = "Times that a replica returned with its defect, to be repaired later.";
    page.counter("repairs_postponed_total", postponed, repairs.postponed);
}

fn put_link(page: &mut Page, status: &ControlPlaneStatus, own: &ProcessMetrics) {
    page.gauge("dataplane_up", "1 while the data plane is connected.", flag(status.link_up));
    page.gauge("ready", "1 while the node can serve clients.", flag(status.ready));
    page.gauge(
        "caught_up",
        "1 once the replicas of this node have been in sync since its start.",
        flag(status.has_caught_up),
    );
    let silence = status.link_silence.unwrap_or(Duration::ZERO).as_secs_f64();
    page.gauge("link_silence_seconds", "Time since the last message from the data plane.", silence);
    page.counter("links_lost_total", "Lost connections to the data plane.", own.links_lost);
    let help = "Peers that TLS or SASL has let in on a controller listener, with re-authentications.";
    page.counter("controller_logins_total", help, own.logins.accepted);
    let help = "TLS handshakes and SASL logins that have failed on a controller listener.";
    page.counter("controller_logins_failed_total", help, own.logins.refused);
    page.begin("link_metadata_offset", "gauge", "Metadata offsets that the data plane was sent and has applied.");
    for (what, state, offset) in [
        ("assignments", "sent", status.sent.assignments),
        ("assignments", "applied", status.applied.assignments),
        ("view", "sent", status.sent.view),
        ("view", "applied", status.applied.view),
    ] {
        page.sample("link_metadata_offset", &format!("what=\"{what}\",state=\"{state}\""), offset);
    }
    page.gauge(
        "stray_partitions",
        "Stored partitions that the metadata does not assign to this node.",
        status.stray_partitions,
    );
    let forwarded = status.forwarded_requests;
    page.counter(
        "forwarded_requests_total",
        "Requests of clients that the data plane forwarded to the control plane.",
        forwarded,
    );
    page.counter("forwarded_answers_total", "Responses to forwarded requests.", status.answered_requests);
    let malformed = status.malformed_requests;
    page.counter(
        "forwarded_malformed_total",
        "Forwarded requests that are invalid or not allowed for clients.",
        malformed,
    );
    page.gauge(
        "answers_held",
        "Responses that wait for a metadata commit or for the data plane.",
        status.pending_responses,
    );
}

fn put_events(page: &mut Page, own: &ProcessMetrics) {
    page.begin("controlplane_event_seconds", "summary", "Time that the control plane takes for one event.");
    for quantile in [0.5, 0.99, 0.999, 1.0] {
        let value = Duration::from_micros(own.events.value_at_quantile(quantile)).as_secs_f64();
        page.sample("controlplane_event_seconds", &format!("quantile=\"{quantile}\""), value);
    }
    page.sample("controlplane_event_seconds_sum", "", own.event_time.as_secs_f64());
    page.sample("controlplane_event_seconds_count", "", own.events.len());
    let help = "CPU time that the control plane takes for one event. A value may be up to 0.2 ms too high.";
    page.histogram("controlplane_event_cpu_seconds", help, &own.event_cpu);
    let help = "The highest value of controlplane_event_cpu_seconds since the control plane started.";
    page.gauge("controlplane_event_cpu_max_seconds", help, own.event_cpu.longest().as_secs_f64());
    let help =
        "Assignments, regular expressions and batches of dead letters that are being computed, or wait for a thread.";
    page.gauge("group_jobs_pending", help, own.pending_jobs);
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::CoreId;

    #[test]
    fn only_the_stages_of_produce_have_buckets_of_ten_microseconds() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("counters");
        let words: Words = Arc::new(SharedPages::create(&path, counters::mapping_bytes(2)).unwrap());
        let cores = [0, 1].map(|core| counters::CoreCounters::new(words.clone(), CoreId(core)));
        for (core, micros) in [(0, 15), (1, 25), (0, 965), (1, 975), (1, 1200)] {
            cores[core].record(Histogram::ProduceCommit, Duration::from_micros(micros));
        }
        let text = dataplane_metrics(&path);
        let expected = [("0.00001", 0), ("0.00002", 1), ("0.00003", 2), ("0.00096", 2), ("0.00097", 3)];
        for (bound, count) in expected.into_iter().chain([("0.00098", 4), ("0.001", 4), ("0.0015", 5)]) {
            assert!(
                text.contains(&format!("pollux_produce_commit_seconds_bucket{{le=\"{bound}\"}} {count}\n")),
                "{bound}"
            );
        }
        let buckets = |start| text.lines().filter(|line| line.starts_with(start)).count();
        assert_eq!(buckets("pollux_produce_wait_seconds_bucket"), 119);
        assert_eq!(buckets("pollux_log_commit_seconds_bucket{core=\"0\""), 35);
    }

    #[test]
    fn only_a_core_that_knows_the_health_of_the_drive_shows_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("counters");
        let words: Words = Arc::new(SharedPages::create(&path, counters::mapping_bytes(2)).unwrap());
        let cores = [0, 1].map(|core| counters::CoreCounters::new(words.clone(), CoreId(core)));
        cores[0].set(Counter::DeviceKelvin, 300);
        let text = dataplane_metrics(&path);
        let spare: Vec<&str> = text.lines().filter(|line| line.starts_with("pollux_device_available_spare")).collect();
        assert_eq!(spare, ["pollux_device_available_spare_percent{core=\"0\"} 0"]);
        assert!(text.contains("pollux_device_reads_total{core=\"1\"} 0"));
    }
}
