//! How the supervisor finds a process that hangs. The control plane and the tier process give it signs of life, and the
//! control plane says whether the data plane answers. No process is watched while it loads its log.

use daemon::{DATAPLANE_HANG_MAX, LoopReport};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::io::Write;
use std::time::{Duration, Instant};

/// How often the supervisor looks. A look that comes late counts the same, so a pause of the whole node is no hang.
pub const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// A process hangs if it is silent for so much longer than a session. The broker of a control plane is fenced by then.
const SESSION_MARGIN: Duration = Duration::from_secs(6);
const SILENCE_MIN: Duration = Duration::from_secs(15);
/// One that works, or waits for a CPU, gets so many times as long.
const BUSY_FACTOR: u32 = 10;

const EVENTS: [(LoopReport, &str); 3] = [
    (LoopReport::Alive, "alive"),
    (LoopReport::DataplaneHung, "dataplane-hung"),
    (LoopReport::DataplaneMissing, "dataplane-missing"),
];

/// Prints a sign of life. It is dropped if the pipe is full, so a stopped supervisor does not stop this process.
pub fn tell_supervisor(report: LoopReport) {
    let Some((_, event)) = EVENTS.iter().find(|(known, _)| *known == report) else { return };
    let mut out = std::io::stdout();
    if poll(&mut [PollFd::new(&out, PollFlags::OUT)], Some(&Timespec::default())) == Ok(1) {
        // This fails only if the supervisor has ended.
        let _ = writeln!(out, "{}", serde_json::json!({ "event": event }));
    }
}

pub fn report_of(event: &str) -> Option<LoopReport> {
    EVENTS.iter().find(|(_, name)| *name == event).map(|(report, _)| *report)
}

/// `listens_since` is `None` while the data plane recovers its log.
pub fn is_dataplane_hung(report: LoopReport, listens_since: Option<Instant>) -> bool {
    listens_since.is_some_and(|since| match report {
        // An earlier report may be about the process before.
        LoopReport::DataplaneHung => since.elapsed() >= LOOK_INTERVAL,
        LoopReport::DataplaneMissing => since.elapsed() >= DATAPLANE_HANG_MAX,
        LoopReport::Ready | LoopReport::Alive => false,
    })
}

/// Watches a process that gives signs of life.
pub struct LifeWatch {
    limit: Duration,
    /// The process that has given the last sign of life.
    pid: Option<u32>,
    silence: Duration,
}

impl LifeWatch {
    pub fn new(session: Duration) -> LifeWatch {
        LifeWatch { limit: SILENCE_MIN.max(session + SESSION_MARGIN), pid: None, silence: Duration::ZERO }
    }

    pub fn on_sign_of_life(&mut self, pid: Option<u32>) {
        self.pid = pid;
        self.silence = Duration::ZERO;
    }

    /// Call this after each `LOOK_INTERVAL`. Returns true once if the process hangs.
    pub fn look(&mut self, pid: Option<u32>) -> bool {
        let Some(pid) = pid.filter(|_| pid == self.pid) else { return false };
        let is_busy = self.silence > LOOK_INTERVAL && is_runnable(pid);
        self.silence += if is_busy { LOOK_INTERVAL / BUSY_FACTOR } else { LOOK_INTERVAL };
        self.pid.take_if(|_| self.silence > self.limit).is_some()
    }
}

/// Whether the main thread runs or waits for a CPU. Without /proc, it is taken to do so.
fn is_runnable(pid: u32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/status")).map_or(true, |status| status.contains("State:\tR"))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_loads_its_log_does_not_hang() {
        let mut watch = LifeWatch::new(Duration::from_secs(9));
        watch.on_sign_of_life(Some(1));
        assert!((0..1000).all(|_| !watch.look(Some(std::process::id()))));
        assert!(!is_dataplane_hung(LoopReport::DataplaneMissing, None));
        assert!(!is_dataplane_hung(LoopReport::DataplaneMissing, Some(Instant::now())));
    }

    #[test]
    fn a_silent_control_plane_hangs_only_after_its_session() {
        let mut watch = LifeWatch::new(Duration::from_secs(60));
        let pid = Some(std::process::id());
        watch.on_sign_of_life(pid);
        let hangs: Vec<u32> = (0..1000).filter(|_| watch.look(pid)).collect();
        assert!(matches!(hangs[..], [look] if look > 60), "{hangs:?}");
    }
}
