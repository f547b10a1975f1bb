//! A clean stop, in three steps. The broker leaves the cluster as Kafka's does, so that other brokers take over its
//! partitions. The data plane makes all records durable. The quorum writes the rest of its log. Each step has a
//! deadline, and together they end before the supervisor kills this process: within 5.5 s, or 13.5 s with peers.

use crate::events::ExitReason;
use base::Monotonic;
use std::time::Duration;

/// For the controller to move leaderships to other brokers.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same in a cluster, where the quorum may have to elect a controller first, and the broker waits for producers.
const CLUSTER_LEAVE_TIMEOUT: Duration = Duration::from_secs(10);
/// For the data plane. It may continue after this process has ended.
const DATAPLANE_TIMEOUT: Duration = Duration::from_millis(2500);
/// For the quorum's last writes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ShutdownStep {
    StopDataplane,
    CloseMetadata,
    Exit(ExitReason),
}

/// How far the components are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShutdownProgress {
    /// The controller has released the broker, or the broker was not active.
    pub broker_has_left: bool,
    /// The data plane is connected and has its images.
    pub dataplane_is_served: bool,
    pub dataplane_is_connected: bool,
    pub metadata_is_closed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The broker's heartbeats ask the controller to release it.
    LeavingCluster,
    StoppingDataplane,
    ClosingMetadata,
}

#[derive(Debug, Default)]
pub(crate) struct Shutdown {
    /// The stage and its deadline. `None` before the stop has begun.
    stage: Option<(Stage, Monotonic)>,
}

impl Shutdown {
    /// Returns false if the stop has already begun.
    pub fn begin(&mut self, now: Monotonic, has_peers: bool) -> bool {
        let begins = !self.has_begun();
        let timeout = if has_peers { CLUSTER_LEAVE_TIMEOUT } else { LEAVE_TIMEOUT };
        self.stage.get_or_insert((Stage::LeavingCluster, now + timeout));
        begins
    }

    pub fn has_begun(&self) -> bool {
        self.stage.is_some()
    }

    pub fn on_dataplane_stopped(&mut self) {
        if let Some((Stage::StoppingDataplane, deadline)) = &mut self.stage {
            *deadline = Monotonic::ZERO;
        }
    }

    /// Returns the next step if the current stage is done or out of time.
    pub fn advance(&mut self, now: Monotonic, progress: ShutdownProgress) -> Option<ShutdownStep> {
        let (stage, deadline) = self.stage?;
        let is_late = now >= deadline;
        match stage {
            Stage::LeavingCluster if progress.broker_has_left || is_late => {
                // Without images, a data plane has nothing to stop.
                let timeout = if progress.dataplane_is_served { DATAPLANE_TIMEOUT } else { Duration::ZERO };
                self.stage = Some((Stage::StoppingDataplane, now + timeout));
                Some(ShutdownStep::StopDataplane)
            }
            Stage::StoppingDataplane if !progress.dataplane_is_connected || is_late => {
                self.stage = Some((Stage::ClosingMetadata, now + CLOSE_TIMEOUT));
                Some(ShutdownStep::CloseMetadata)
            }
            Stage::ClosingMetadata if progress.metadata_is_closed => Some(ShutdownStep::Exit(ExitReason::Stopped)),
            Stage::ClosingMetadata if is_late => {
                let error = format!("the metadata log was not closed within {CLOSE_TIMEOUT:?}");
                Some(ShutdownStep::Exit(ExitReason::Fault(error)))
            }
            _ => None,
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.stage.map(|(_, deadline)| deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVING: ShutdownProgress = ShutdownProgress {
        broker_has_left: false,
        dataplane_is_served: true,
        dataplane_is_connected: true,
        metadata_is_closed: false,
    };

    #[test]
    fn each_step_follows_when_the_one_before_is_done() {
        let mut shutdown = Shutdown::default();
        assert_eq!(shutdown.advance(Monotonic::ZERO, SERVING), None);
        assert!(shutdown.begin(Monotonic::ZERO, false) && !shutdown.begin(Monotonic::ZERO, false));
        assert_eq!(shutdown.advance(Monotonic::ZERO, SERVING), None);
        let left = ShutdownProgress { broker_has_left: true, ..SERVING };
        assert_eq!(shutdown.advance(Monotonic::ZERO, left), Some(ShutdownStep::StopDataplane));
        assert_eq!(shutdown.advance(Monotonic::ZERO, left), None);
        shutdown.on_dataplane_stopped();
        assert_eq!(shutdown.advance(Monotonic::ZERO, left), Some(ShutdownStep::CloseMetadata));
        let closed = ShutdownProgress { metadata_is_closed: true, ..left };
        assert_eq!(shutdown.advance(Monotonic::ZERO, closed), Some(ShutdownStep::Exit(ExitReason::Stopped)));
    }

    #[test]
    fn a_stop_ends_in_time_though_nothing_answers() {
        let mut shutdown = Shutdown::default();
        shutdown.begin(Monotonic::ZERO, false);
        let mut steps = Vec::new();
        let mut now = Monotonic::ZERO;
        while !matches!(steps.last(), Some(ShutdownStep::Exit(_))) {
            now = shutdown.next_deadline().unwrap();
            steps.extend(shutdown.advance(now, SERVING));
        }
        assert!(matches!(&steps[..], [_, _, ShutdownStep::Exit(ExitReason::Fault(_))]), "{steps:?}");
        assert_eq!(now, Monotonic::ZERO + Duration::from_millis(5500));
    }
}
