//! Judges steps and runs, and puts the results into words for the terminal and the page.

use super::report::{Limit, Miss, Report, Settings, Step, Verification};

/// A thread that works for this share of its time cannot be trusted to keep a schedule.
const BUSY_MAX: f64 = 0.9;
/// A lag below this share of the goal is never blamed for a miss.
const HARMLESS_LAG: f64 = 0.1;

/// Fills in why the step has missed the goal, and whether the client is to blame.
pub(super) fn judge(step: &mut Step, settings: &Settings, is_aborted: bool) {
    let reasons = [
        (Miss::Aborted, is_aborted || step.unanswered > 0),
        (Miss::Failed, step.failed > 0),
        (Miss::UnderReplicated, step.under_replicated_partitions > 0),
        (Miss::P99, step.produce_ms.p99 > settings.p99_ms),
        (Miss::EndToEndP99, step.end_to_end_ms.p99 > settings.end_to_end_p99_ms),
        (Miss::Unsent, step.unsent > 0),
    ];
    step.misses = reasons.into_iter().filter_map(|(miss, applies)| applies.then_some(miss)).collect();
    let lag = step.client_lag_ms.p99;
    let lag_explains = |p99: f64, goal: f64| lag >= goal * HARMLESS_LAG && (p99 - lag <= goal || lag >= p99 / 2.0);
    let is_busy = step.client_busy >= BUSY_MAX;
    step.client_is_limit = match step.misses.first() {
        Some(Miss::P99) => is_busy || lag_explains(step.produce_ms.p99, settings.p99_ms),
        Some(Miss::EndToEndP99) => is_busy || lag_explains(step.end_to_end_ms.p99, settings.end_to_end_p99_ms),
        Some(Miss::Unsent) => is_busy,
        Some(Miss::Aborted | Miss::Failed | Miss::UnderReplicated) | None => false,
    };
}

/// Fills in the highest rate and its limit.
pub(super) fn conclude(report: &mut Report) {
    report.highest_rate = report.best_step().map(|step| step.rate);
    report.limit = match report.limiting_step() {
        None => Limit::NotReached,
        Some(step) if step.client_is_limit => Limit::Client,
        Some(_) => Limit::Cluster,
    };
}

/// With commas between thousands.
pub(super) fn grouped(number: u64) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1000), number % 1000),
    }
}

/// With about three digits, and at most to a microsecond.
pub(super) fn millis(value: f64) -> String {
    match value {
        100.0.. => grouped(value.round() as u64),
        10.0.. => format!("{value:.1}"),
        1.0.. => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

/// A few words, with the first reason of a miss.
pub(super) fn step_result(step: &Step) -> &'static str {
    match step.misses.first() {
        None => "kept",
        Some(_) if step.client_is_limit => "client too slow",
        Some(Miss::P99) => "p99 missed",
        Some(Miss::EndToEndP99) => "consumers late",
        Some(Miss::Unsent) => "rate missed",
        Some(Miss::Failed) => "records failed",
        Some(Miss::UnderReplicated) => "replicas missing",
        Some(Miss::Aborted) => "aborted",
    }
}

pub(super) fn rate_sentence(report: &Report) -> String {
    let goal = report.settings.p99_ms;
    let Some(rate) = report.highest_rate else { return format!("No step has kept a p99 of {goal} ms.") };
    let mib = rate as f64 * report.settings.record_bytes as f64 / f64::from(1 << 20);
    format!("The highest rate with a p99 of at most {goal} ms is {} records/s ({mib:.1} MiB/s).", grouped(rate))
}

pub(super) fn limit_sentence(report: &Report) -> String {
    let Some(step) = report.limiting_step() else {
        if report.problem.is_some() && report.steps.last().is_none_or(|step| !step.has_kept_goal()) {
            return "The limit is unknown, because the run has ended early.".to_owned();
        }
        return "The run has not reached a limit, because it has measured no higher rate.".to_owned();
    };
    let rate = grouped(step.rate);
    let lag = millis(step.client_lag_ms.p99);
    let client = format!("was {:.0} % busy and sent {lag} ms late (p99)", step.client_busy * 100.0);
    if step.client_is_limit {
        format!(
            "The client is the limit: at {rate} records/s, it {client}. The cluster may take more. \
             Give the client idle CPUs and more threads."
        )
    } else {
        format!("The cluster is the limit: {} at {rate} records/s, while the client {client}.", step_result(step))
    }
}

pub(super) fn verification_sentence(found: &Verification) -> String {
    let acknowledged = grouped(found.acknowledged);
    if found.has_faults() {
        let Verification { lost, doubled, reordered, corrupted, .. } = found;
        format!(
            "The verification has FAILED: {lost} lost, {doubled} doubled, {reordered} reordered and {corrupted} \
             corrupted among {acknowledged} acknowledged records. The first fault: {}.",
            found.first_fault.as_deref().unwrap_or("unknown")
        )
    } else if found.unread > 0 {
        format!("The verification is not complete: {} reads were missing when the run ended.", grouped(found.unread))
    } else if found.acknowledged == 0 {
        "No record was acknowledged, so none was verified.".to_owned()
    } else {
        format!("Each consumer has read all {acknowledged} acknowledged records once, in order, with the right bytes.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acceptance::report::Distribution;

    /// The goal is a p99 of 10 ms.
    fn judged(p99: f64, lag: f64, busy: f64, change: impl FnOnce(&mut Step)) -> Step {
        let with_p99 = |p99| Distribution { p99, ..Distribution::default() };
        let mut step =
            Step { produce_ms: with_p99(p99), client_lag_ms: with_p99(lag), client_busy: busy, ..Step::default() };
        change(&mut step);
        judge(&mut step, &Settings { p99_ms: 10.0, end_to_end_p99_ms: 110.0, ..Settings::default() }, false);
        step
    }

    #[test]
    fn the_client_is_blamed_only_if_it_explains_the_miss() {
        let result = |p99, lag, busy| step_result(&judged(p99, lag, busy, |_| {}));
        assert_eq!(result(10.0, 9.0, 1.0), "kept");
        assert_eq!(result(200.0, 8.0, 0.5), "p99 missed");
        assert_eq!(result(10.1, 0.2, 0.5), "p99 missed");
        assert_eq!(result(12.0, 3.0, 0.5), "client too slow");
        assert_eq!(result(900.0, 800.0, 0.5), "client too slow");
        assert_eq!(result(50.0, 0.1, 0.95), "client too slow");
    }

    #[test]
    fn a_good_p99_is_not_enough() {
        assert_eq!(judged(1.0, 0.0, 0.1, |step| step.end_to_end_ms.p99 = 111.0).misses, [Miss::EndToEndP99]);
        assert_eq!(judged(1.0, 0.0, 0.1, |step| step.unanswered = 1).misses, [Miss::Aborted]);
        assert_eq!(judged(1.0, 0.0, 0.1, |step| step.unsent = 1).misses, [Miss::Unsent]);
        assert_eq!(judged(1.0, 0.0, 0.1, |step| step.under_replicated_partitions = 1).misses, [Miss::UnderReplicated]);
        assert_eq!(step_result(&judged(1.0, 0.0, 1.0, |step| step.failed = 1)), "records failed");
    }

    #[test]
    fn the_step_next_above_the_best_one_names_the_limit() {
        let at = |rate, p99, busy| judged(p99, 0.0, busy, |step| step.rate = rate);
        let mut report = Report::default();
        for (step, limit) in [
            (at(1000, 1.0, 0.1), Limit::NotReached),
            (at(2000, 50.0, 1.0), Limit::Client),
            (at(1500, 50.0, 0.5), Limit::Cluster),
        ] {
            report.steps.push(step);
            conclude(&mut report);
            assert_eq!((report.highest_rate, report.limit), (Some(1000), limit));
        }
        assert!(report.is_accepted());
        report.verification.doubled = 1;
        assert!(!report.is_accepted());
    }
}
