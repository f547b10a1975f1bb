//! What a health check concludes from the portraits of the nodes. Nodes with the same finding share a line.

use super::portraits::Portrait;
use base::{SortedMap, SortedSet};
use inquiry::{ListenerCertificate, OverriddenSetting};
use std::time::Duration;

/// The alert PolluxCertificateExpires has the same limit.
const CERTIFICATE_NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);

/// Where a certificate is in use.
#[derive(Default)]
struct Holders<'a> {
    nodes: SortedSet<i32>,
    listeners: SortedSet<&'a str>,
}

/// `now` is in seconds since 1970.
pub(crate) fn of_portraits(portraits: &SortedMap<i32, Portrait>, now: u64) -> Vec<String> {
    let mut certificates: SortedMap<(u64, bool, &str), Holders<'_>> = SortedMap::new();
    let mut settings: SortedMap<&OverriddenSetting, SortedSet<i32>> = SortedMap::new();
    for (node, Portrait { report, overridden, .. }) in portraits {
        overridden.iter().for_each(|setting| _ = settings.entry(setting).or_default().insert(*node));
        for found in report.certificates.iter().filter(|found| needs_attention(found, now)) {
            let Holders { nodes, listeners } =
                certificates.entry((found.expires_at, found.trusted, &found.subject)).or_default();
            nodes.insert(*node);
            listeners.extend(Some(found.listener.as_str()).filter(|name| !name.is_empty()));
        }
    }
    let mut warnings = Vec::new();
    let silent: SortedSet<i32> = portraits.iter().filter(|(_, it)| it.is_incomplete).map(|(node, _)| *node).collect();
    if !silent.is_empty() {
        warnings.push(format!(
            "the records, the object store and the certificates of {} were not checked; try again",
            named(&silent)
        ));
    }
    warnings.extend(of_stores(portraits, false));
    for ((expires_at, is_trusted, subject), Holders { nodes, listeners }) in certificates {
        let kind = if is_trusted { "trusted certificate" } else { "certificate" };
        let on =
            if listeners.is_empty() { String::new() } else { format!(" on {}", Vec::from_iter(listeners).join(", ")) };
        let verb = if expires_at < now { "expired" } else { "expires" };
        let time = i64::try_from(expires_at).ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
        let time = time.unwrap_or_default();
        warnings.push(format!("the {kind} {subject} of {}{on} {verb} at {time}; renew it", named(&nodes)));
    }
    for (setting, nodes) in settings {
        let OverriddenSetting { in_file, stored, .. } = setting;
        let cure = setting.cure(nodes.first().copied().unwrap_or_default());
        warnings.push(format!(
            "{in_file} in the configuration of {} has no effect, because the cluster stores {stored}; change that with \
             {cure}, or remove the setting from the configuration",
            named(&nodes)
        ));
    }
    warnings
}

/// The failures of the object store that keep consumers from reading, or the others.
pub(crate) fn of_stores(portraits: &SortedMap<i32, Portrait>, stops_reads: bool) -> Vec<String> {
    let mut failures: SortedMap<&str, SortedSet<i32>> = SortedMap::new();
    for (node, portrait) in portraits.iter().filter(|(_, it)| it.report.has_unreadable_segments == stops_reads) {
        portrait.report.store_failure.iter().for_each(|failure| _ = failures.entry(failure).or_default().insert(*node));
    }
    let effect = match stops_reads {
        true => {
            "consumers cannot read remote segments until it works. See the log of the node, and `pollux tier check`"
        }
        false => "segments stay local until it works",
    };
    let line = |(failure, nodes)| {
        format!("the object store of tiered storage fails for {}: {failure}; {effect}", named(&nodes))
    };
    failures.into_iter().map(line).collect()
}

/// A bundle of public authorities keeps some that ended long ago. Whoever needed one of them has noticed by now.
fn needs_attention(certificate: &ListenerCertificate, now: u64) -> bool {
    let is_near = certificate.expires_at.abs_diff(now) < CERTIFICATE_NOTICE.as_secs();
    is_near || (certificate.expires_at < now && !certificate.trusted)
}

fn named(nodes: &SortedSet<i32>) -> String {
    let ids: Vec<String> = nodes.iter().map(i32::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "the nodes" }, ids.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use inquiry::NodeReport;

    const DAY: u64 = 24 * 3600;

    #[test]
    fn a_missing_report_is_named() {
        let portraits = [(2, Portrait { is_incomplete: true, ..Default::default() })].into();
        assert!(of_portraits(&portraits, 0)[0].contains("of node 2 were not checked"));
    }

    #[test]
    fn a_certificate_is_named_once_from_two_weeks_before_its_end() {
        let warnings = |day: u64, trusted: bool| {
            let on = |listener: &str| ListenerCertificate {
                listener: listener.to_owned(),
                trusted,
                subject: "CN=a".to_owned(),
                expires_at: 100 * DAY,
            };
            let report = NodeReport { certificates: vec![on("A"), on("B")], ..Default::default() };
            of_portraits(
                &[1, 2].map(|id| (id, Portrait { report: report.clone(), ..Default::default() })).into(),
                day * DAY,
            )
        };
        let soon = "the certificate CN=a of the nodes 1, 2 on A, B expires at 1970-04-11T00:00:00Z; renew it";
        assert_eq!(warnings(87, false), [soon]);
        assert_eq!(warnings(500, false), [soon.replace("expires", "expired")]);
        assert_eq!(warnings(87, true), [soon.replace("certificate", "trusted certificate")]);
        assert!(warnings(86, false).is_empty() && warnings(500, true).is_empty());
    }
}
