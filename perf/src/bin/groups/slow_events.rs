//! Counts the events of Pollux's control plane that took too much CPU time, by phase of a scenario.

use base::SortedMap;
use harness::Result;
use std::time::Duration;

const BUCKET_METRIC: &str = "pollux_controlplane_event_cpu_seconds_bucket";
/// No event may take longer. This is the bound of a bucket.
const EVENT_TIME_MAX: Duration = Duration::from_millis(10);
/// Stands for the bound `+Inf`.
const UNBOUNDED: Duration = Duration::MAX;

/// For each bound, the events that took at most so long.
#[derive(Default)]
pub struct EventCounts(SortedMap<Duration, u64>);

impl EventCounts {
    pub fn parse(metrics_page: &str) -> Result<EventCounts> {
        let mut counts = SortedMap::new();
        for line in metrics_page.lines().filter(|line| line.starts_with(BUCKET_METRIC)) {
            let sample = line.split_once("le=\"").and_then(|(_, rest)| rest.split_once("\"} "));
            let (bound, count) = sample.ok_or_else(|| format!("the metrics have a malformed bucket: {line}"))?;
            let bound = Duration::try_from_secs_f64(bound.parse()?).unwrap_or(UNBOUNDED);
            *counts.entry(bound).or_default() += count.parse::<u64>()?;
        }
        if !counts.contains_key(&EVENT_TIME_MAX) || !counts.contains_key(&UNBOUNDED) {
            return Err(format!("the metrics have no {BUCKET_METRIC} for {EVENT_TIME_MAX:?}").into());
        }
        Ok(EventCounts(counts))
    }

    fn up_to(&self, bound: Duration) -> u64 {
        self.0.get(&bound).copied().unwrap_or(0)
    }
}

#[derive(Default)]
pub struct SlowEvents(SortedMap<&'static str, EventCounts>);

impl SlowEvents {
    /// Adds the events between two readings to a phase.
    pub fn add(&mut self, phase: &'static str, before: &EventCounts, after: &EventCounts) -> Result<()> {
        let sums = self.0.entry(phase).or_default();
        for (bound, count) in &after.0 {
            let added = count.checked_sub(before.up_to(*bound)).ok_or("the control plane has restarted")?;
            *sums.0.entry(*bound).or_default() += added;
        }
        Ok(())
    }

    /// Prints a line for each phase. Returns the phases that had slow events.
    pub fn report(&self) -> Vec<String> {
        let mut missed = Vec::new();
        for (phase, counts) in &self.0 {
            let all = counts.up_to(UNBOUNDED);
            let slow = all.saturating_sub(counts.up_to(EVENT_TIME_MAX));
            let mut line = format!("events above {EVENT_TIME_MAX:?} in \"{phase}\": {slow} of {all}");
            if let Some((bound, _)) = counts.0.range(..UNBOUNDED).find(|(_, count)| **count == all) {
                line += &format!(", the longest at most {bound:?}");
            }
            println!("  {line}; required: none");
            if slow > 0 {
                missed.push(line);
            }
        }
        missed
    }
}
