//! One line of `pollux doctor`.

use std::fmt;

pub(super) type Verdict = (Severity, String);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Severity {
    Fine,
    /// The node works, but more slowly than it could.
    Slow,
    /// The node works, but strangers can use it or read its files.
    Exposed,
    /// The node works, but without some of its replicas.
    Degraded,
    /// The node starts once it is formatted.
    Unformatted,
    /// The node does not start, or cannot serve its clients.
    Obstacle,
}

#[derive(Debug)]
pub struct HostFinding {
    severity: Severity,
    subject: String,
    text: String,
}

impl HostFinding {
    pub(super) fn new(subject: &str, (severity, text): Verdict) -> HostFinding {
        HostFinding { severity, subject: subject.to_owned(), text }
    }

    /// The obstacles that `rehearse_start` has found.
    pub fn of_start(obstacles: Vec<String>) -> Vec<HostFinding> {
        let finding = |severity, text| HostFinding { severity, subject: "start".to_owned(), text };
        if obstacles.is_empty() {
            return vec![finding(Severity::Fine, "the CPUs, addresses and data of the node are usable".to_owned())];
        }
        obstacles.into_iter().map(|text| finding(Severity::Obstacle, text)).collect()
    }

    pub fn of_awaited_format(reason: String) -> HostFinding {
        HostFinding::new("format", (Severity::Unformatted, reason))
    }

    pub fn of_exposure(warning: String) -> HostFinding {
        HostFinding::new("security", (Severity::Exposed, warning))
    }

    pub fn of_failed_drive(warning: String) -> HostFinding {
        HostFinding::new("drive", (Severity::Degraded, warning))
    }

    pub fn is_obstacle(&self) -> bool {
        self.severity == Severity::Obstacle
    }
}

impl fmt::Display for HostFinding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = match self.severity {
            Severity::Fine => "ok",
            Severity::Slow | Severity::Exposed | Severity::Degraded | Severity::Unformatted => "advice",
            Severity::Obstacle => "PROBLEM",
        };
        write!(out, "{word:8}{}: {}", self.subject, self.text)
    }
}
