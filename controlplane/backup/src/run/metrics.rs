//! The metrics of a running backup.

use crate::format::finding::FindingKind;
use crate::now_ms;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use terminal::{CommandError, CommandResult, note};

/// Serves a text at `/metrics` until the process ends.
pub type ServeMetrics = fn(TcpListener, Box<dyn Fn() -> String + Send + Sync>) -> io::Result<()>;

#[derive(Default)]
pub(super) struct Metrics {
    /// The time of the newest restore point, or the start of the process.
    time_ms: AtomicI64,
    point: AtomicU64,
    copied_bytes: AtomicU64,
    failures: AtomicU64,
    missing: AtomicU64,
    retention_failing: AtomicU64,
    /// In the order of `FindingKind`.
    findings: [AtomicU64; FindingKind::NAMES.len()],
}

impl Metrics {
    pub fn start(address: Option<SocketAddr>, serve: ServeMetrics) -> CommandResult<Arc<Metrics>> {
        let metrics = Arc::new(Metrics { time_ms: now_ms().into(), ..Metrics::default() });
        let Some(address) = address else { return Ok(metrics) };
        let shown = Arc::clone(&metrics);
        let served = TcpListener::bind(address).and_then(|listener| {
            note(&format!("Serving metrics on http://{}/metrics", listener.local_addr()?));
            serve(listener, Box::new(move || shown.text()))
        });
        served.map_err(|error| CommandError::Failed(format!("--metrics {address}: {error}; choose another port")))?;
        Ok(metrics)
    }

    pub fn set_point(&self, number: Option<u64>, time_ms: i64) {
        if let Some(number) = number {
            self.point.store(number, Relaxed);
            self.time_ms.store(time_ms, Relaxed);
        }
    }

    pub fn set_missing(&self, count: usize) {
        self.missing.store(count as u64, Relaxed);
    }

    /// Returns the value before.
    pub fn set_retention_failing(&self, is_failing: bool) -> bool {
        self.retention_failing.swap(is_failing.into(), Relaxed) > 0
    }

    pub fn count_bytes(&self, bytes: usize) {
        self.copied_bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub fn count_failure(&self) {
        self.failures.fetch_add(1, Relaxed);
    }

    pub fn count_finding(&self, kind: FindingKind) {
        self.findings[kind as usize].fetch_add(1, Relaxed);
    }

    fn text(&self) -> String {
        let age = now_ms().saturating_sub(self.time_ms.load(Relaxed)).max(0) as f64 / 1000.0;
        let plain = |value: &AtomicU64| vec![format!(" {}", value.load(Relaxed))];
        let findings = FindingKind::NAMES
            .map(|(kind, name)| format!("{{kind=\"{name}\"}} {}", self.findings[kind as usize].load(Relaxed)));
        let families = [
            (
                "age_seconds",
                "gauge",
                "The age of the newest restore point, or else of this process.",
                vec![format!(" {age}")],
            ),
            ("point", "gauge", "The number of the newest restore point, or 0.", plain(&self.point)),
            ("missing", "gauge", "What was asked for and is not in the newest restore point.", plain(&self.missing)),
            ("retention_failing", "gauge", "1 while --keep cannot be applied.", plain(&self.retention_failing)),
            ("copied_bytes_total", "counter", "The bytes of the batches that were copied.", plain(&self.copied_bytes)),
            ("failures_total", "counter", "The attempts that have ended in an error.", plain(&self.failures)),
            ("findings_total", "counter", "What the backup has noticed and reported.", findings.into()),
        ];
        let mut text = String::new();
        for (name, kind, help, samples) in families {
            text += &format!("# HELP pollux_backup_{name} {help}\n# TYPE pollux_backup_{name} {kind}\n");
            text.extend(samples.iter().map(|sample| format!("pollux_backup_{name}{sample}\n")));
        }
        text
    }
}
