//! Decides from a node's log and exit status whether something has happened that the test did not plan.

use crate::cluster::Product;
use rustix::process::Signal;
use serde_json::Value;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

/// A process of Pollux has lost its drive or its network card.
pub const EXIT_DEVICE_LOST: i32 = 69;
/// A process of Pollux cannot work now, for example on a full disk.
pub const EXIT_TEMPORARY: i32 = 75;
/// Any other error that a process of Pollux reports.
pub const EXIT_FAILURE: i32 = 1;
const EXIT_PANIC: i32 = 101;
/// A JVM has run its shutdown hooks after SIGTERM.
const EXIT_JVM_TERMINATED: i32 = 143;

/// No test can plan these lines. The second is a panic in a JSON log, and the last comes from `start --nodes`.
const CRASHES: [&str; 4] = ["panicked", r#""target":"panic""#, "has crashed while stopping", "a node has ended"];
const RESTART: &str = "a process of the node has ended";
const CONSOLE_RESTART: &str = "the console has ended";
const HANG: &str = "a process of the node hangs";
const SLOW_STOP: &str = "did not stop in time";
/// The supervisor ends the node after these lines.
const FAILURES: [&str; 3] =
    ["a process of the node has failed", "a process of the node could not start", "ephemeral node is lost"];

/// What a test has done to a node, or expects of it. Processes have the names of their subcommands.
#[derive(Debug, Default)]
pub(super) struct PlannedEnds {
    pub is_stopped: bool,
    pub is_killed: bool,
    /// The node has to end by itself, with an error.
    pub must_fail: bool,
    /// One entry for each SIGKILL to a supervised process.
    pub kills: Vec<String>,
    pub restarts: Vec<AllowedRestart>,
    pub slow_stops: Vec<String>,
    pub hangs: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct AllowedRestart {
    pub process: String,
    pub code: i32,
}

impl PlannedEnds {
    pub(super) fn has_end(&self) -> bool {
        self.is_stopped || self.is_killed || self.must_fail
    }

    pub(super) fn allows_status(&self, status: ExitStatus, product: Product) -> bool {
        match status.code() {
            Some(code) if self.must_fail => code != 0 && code != EXIT_PANIC,
            Some(code) => self.is_stopped && (code == 0 || (product == Product::Kafka && code == EXIT_JVM_TERMINATED)),
            None => self.is_killed && status.signal() == Some(Signal::KILL.as_raw()),
        }
    }

    /// The first line in a log of Pollux that the plan does not explain.
    pub(super) fn unplanned_line<'a>(&self, log: &'a str) -> Option<&'a str> {
        let mut kills = self.kills.clone();
        // The supervisor announces each of its own kills.
        kills.extend(log.lines().filter(|line| line.contains(HANG)).map(|line| field(line, "process")));
        let mut take_kill =
            |process: &str| kills.iter().position(|it| it == process).map(|at| kills.remove(at)).is_some();
        log.split_inclusive('\n').find(|line| {
            let has_any = |texts: &[&str]| texts.iter().any(|text| line.contains(text));
            let process = || field(line, "process");
            if has_any(&CRASHES) {
                true
            } else if !line.ends_with('\n') {
                // The node is still writing the fields of this line.
                false
            } else if line.contains(RESTART) {
                match field(line, "code").parse() {
                    Ok(code) => !self.restarts.contains(&AllowedRestart { process: process(), code }),
                    Err(_) => !(field(line, "signal").parse() == Ok(Signal::KILL.as_raw()) && take_kill(&process())),
                }
            } else if line.contains(CONSOLE_RESTART) {
                !(line.contains("SIGKILL") && take_kill("console"))
            } else if line.contains(HANG) {
                !self.hangs.contains(&process())
            } else if line.contains(SLOW_STOP) {
                !self.slow_stops.contains(&process())
            } else {
                has_any(&FAILURES) && !self.must_fail
            }
        })
    }
}

/// A field of a line in either format of the log. It is empty if the line lacks it.
fn field(line: &str, name: &str) -> String {
    let value = match serde_json::from_str::<Value>(line) {
        Ok(json) => json["fields"].get(name).map(Value::to_string),
        Err(_) => {
            line.split_whitespace().find_map(|word| word.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
        }
    };
    value.unwrap_or_default().replace('"', "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_planned_hang_explains_one_kill_for_each_announcement() {
        let plan = PlannedEnds { hangs: vec!["dataplane".to_owned()], ..PlannedEnds::default() };
        let end = format!("WARN {RESTART} process=dataplane signal=9\n");
        let hang = format!("ERROR {HANG} process=dataplane\n{end}");
        assert_eq!(plan.unplanned_line(&hang.repeat(2)), None);
        assert!(plan.unplanned_line(&hang.replace("dataplane", "controlplane")).is_some());
        assert!(plan.unplanned_line(&(hang + &end)).is_some());
    }

    #[test]
    fn a_plan_explains_only_its_own_process_cause_and_count() {
        let plan = PlannedEnds {
            kills: vec!["dataplane".to_owned()],
            restarts: vec![AllowedRestart { process: "controlplane".to_owned(), code: EXIT_TEMPORARY }],
            slow_stops: vec!["dataplane".to_owned()],
            ..PlannedEnds::default()
        };
        for (message, fields, times, is_planned) in [
            (RESTART, r#"process="dataplane" signal=9"#, 1, true),
            (RESTART, r#"process="dataplane" signal=9"#, 2, false),
            (RESTART, r#"process="dataplane" signal=11"#, 1, false),
            (RESTART, r#"process="dataplane" code=75"#, 1, false),
            (RESTART, r#"process="controlplane" code=75"#, 3, true),
            (RESTART, r#"process="controlplane" code=0"#, 1, false),
            (RESTART, r#"process="controlplane" signal=9"#, 1, false),
            (SLOW_STOP, r#"process="dataplane""#, 1, true),
            (SLOW_STOP, r#"process="controlplane""#, 1, false),
            (FAILURES[0], r#"process="dataplane" code=65"#, 1, false),
        ] {
            let log = format!("WARN {message} {fields}\n").repeat(times);
            assert_eq!(plan.unplanned_line(&log).is_none(), is_planned, "{log}");
        }
    }
}
