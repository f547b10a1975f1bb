//! What the caller of the loop asks between two turns: whether the core has work, may sleep, or has to end.

use super::{Core, STOPPED_ANSWERS_FOR};
use base::{Monotonic, Now};
use net::Streams;
use nvme_log::StopReason;
use nvme_plan::Namespace;
use offload::Offload;

impl<S: Streams, N: Namespace, O: Offload> Core<S, N, O> {
    /// When the loop has work though nothing arrives.
    pub fn next_deadline(&self, now: Now) -> Option<Monotonic> {
        let services = self.services.as_ref();
        let has_work = self.runs_again
            || self.storage.has_work()
            || self.clients.has_work(self.gate(), self.context.mesh.slow_cores())
            || services.is_some_and(|services| services.has_work())
            || !self.device.is_empty();
        if has_work {
            return Some(now.monotonic);
        }
        let deadlines = [
            self.storage.next_deadline(),
            self.moves.next_deadline(),
            self.clients.next_deadline(now),
            self.context.net.next_deadline(),
            self.context.mesh.next_deadline(self.context.now.monotonic),
            self.device.next_deadline(),
            services.and_then(|services| services.next_deadline()),
            self.storage.failed().map(|(ends_at, _)| ends_at),
            self.memory.next_deadline(),
        ];
        Monotonic::earliest(deadlines)
    }

    /// Whether something has arrived from another core, the device or a helper thread. The last check before a sleep.
    /// Only the network is left, for which the loop sleeps.
    pub(crate) fn has_news(&mut self, now: Now) -> bool {
        !self.context.mesh.is_empty() || self.device.has_completions(now) || self.context.jobs.has_finished()
    }

    /// Whether the next turn has work. `has_news` and `next_deadline` say the same without asking the network.
    pub fn has_arrivals(&mut self, now: Now) -> bool {
        self.next_deadline(now).is_some_and(|at| at <= now.monotonic) || self.has_news(now) || self.context.net.look()
    }

    /// Tells the device and the other threads whether the loop is about to sleep. They wake no other loop.
    pub(crate) fn announce_sleep(&mut self, sleeping: bool) {
        self.device.announce_sleep(sleeping);
        let sleeper = self.context.mesh.sleeper();
        if sleeping {
            assert!(!self.runs_again, "the loop does not sleep on work that is left over");
            assert!(self.device.is_empty(), "the device has all requests before the loop sleeps");
            debug_assert!(!self.storage.has_work(), "the loop has handled all events of the log before it sleeps");
            sleeper.announce();
        } else {
            sleeper.retract();
        }
    }

    fn has_no_messages(&self) -> bool {
        self.context.mesh.is_empty() && !self.context.mesh.has_unsent()
    }

    /// Why the data plane must end, once waiting requests have been answered. The next process opens the namespace and
    /// finds out what the device has stored (nvme/README.md rule 6).
    pub fn failure(&self, now: Now) -> Option<StopReason> {
        let (ends_at, reason) = self.storage.failed()?;
        (now.monotonic >= ends_at).then_some(reason)
    }

    /// Whether this core has stopped and may end. `worked` says whether the last turn did anything: its answers leave
    /// with the next turn.
    pub fn is_done(&mut self, worked: bool) -> bool {
        let Some(since) = self.storage.stopped_at() else { return false };
        let now = self.context.now.monotonic;
        let is_quiet = !worked && self.has_no_messages();
        (is_quiet || now.since(since) >= STOPPED_ANSWERS_FOR)
            && self.services.as_ref().is_none_or(|services| services.is_done(now))
    }

    /// Stops the whole data plane, because the process got a signal. Only core 0 does so.
    pub fn on_signal(&mut self) {
        if let Some(services) = &mut self.services {
            services.stop(&mut self.context);
        }
    }
}
