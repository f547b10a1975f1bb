//! Polls the admin queue: for the keep-alive, for events, and for the health of the drive.

use super::connection::Connection;
use crate::spdk_options::COMMAND_TIMEOUT;
use base::TransportId;
use nvme_plan::DeviceError;
use spdk_sys::NvmeHealth;
use std::time::Duration;

/// Time between two requests for the health. They also show that the controller is alive, since SPDK does not wait for
/// the answer to a keep-alive.
const HEALTH_INTERVAL: Duration = Duration::from_secs(10);

/// The bits of Critical Warning, from the lowest (NVMe Base Specification 2.0, 5.16.1.3).
const WARNINGS: [&str; 6] = [
    "few spare blocks are left",
    "the temperature is out of range",
    "errors have degraded its reliability",
    "it has become read-only",
    "its power-loss protection has failed",
    "its persistent memory is unreliable",
];

/// All times are those of `SpdkNamespace::watched`.
#[derive(Default)]
pub(super) struct Admin {
    next_request: Duration,
    unanswered_since: Option<Duration>,
    /// The answers of the controller that this drive has seen.
    answers: u64,
    health: Option<NvmeHealth>,
}

impl Admin {
    pub(super) fn poll(&mut self, now: Duration, connection: &Connection) {
        if connection.poll_admin() {
            self.next_request = now;
        }
        if connection.failure().is_some() {
            return;
        }
        let answers = connection.shared().health();
        if std::mem::replace(&mut self.answers, answers.count) != answers.count {
            self.on_health(answers.newest, connection.transport());
        }
        if now >= self.next_request {
            self.next_request = now + HEALTH_INTERVAL;
            self.unanswered_since.get_or_insert(now);
            connection.controller().request_health();
        }
        if self.unanswered_since.is_some_and(|since| now - since >= COMMAND_TIMEOUT) {
            connection
                .fail(DeviceError::TimedOut, format_args!("the admin queue gave no answer in {COMMAND_TIMEOUT:?}"));
        }
    }

    pub(super) fn health(&self) -> Option<NvmeHealth> {
        self.health
    }

    fn on_health(&mut self, health: NvmeHealth, device: &TransportId) {
        self.unanswered_since = None;
        // A controller that refuses the log page has not taken back its warning.
        if health == NvmeHealth::default() {
            return;
        }
        let before = self.health.replace(health).unwrap_or_default();
        match health.critical_warning {
            bits if bits == before.critical_warning => {}
            0 => tracing::info!(%device, "the drive no longer reports a critical warning"),
            bits => {
                let set = (0..).zip(WARNINGS).filter(|(bit, _)| bits >> bit & 1 == 1);
                let meaning = set.map(|(_, text)| text).collect::<Vec<_>>().join(", ");
                tracing::error!(
                    %device,
                    bits,
                    meaning,
                    "the drive reports a critical SMART warning; check its cooling, or replace it"
                );
            }
        }
    }
}
