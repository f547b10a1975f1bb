//! Runs a test again in a process and a network namespace of its own.

use std::process::Command;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(30);
/// Inside the namespace, this variable has the number of the test's case.
const INSIDE: &str = "POLLUX_TEST_IN_NAMESPACE";
pub(crate) const TAP_PROBE: &str = "ip tuntap add tap0 mode tap";
const VETH_PROBE: &str = "ip link add type veth && ethtool veth0";

pub(crate) fn test_name() -> String {
    std::thread::current().name().unwrap().to_owned()
}

/// None outside the namespace.
pub(crate) fn case_number() -> Option<usize> {
    std::env::var(INSIDE).ok().map(|number| number.parse().unwrap())
}

/// Whether this command works in a new namespace. Says why a test is skipped.
pub(crate) fn can_run(probe: &str) -> bool {
    let works = Command::new("unshare").args(["-n", "sh", "-c", probe]).output().is_ok_and(|run| run.status.success());
    if !works {
        println!("skipped: {} needs root, and `{probe}` in a network namespace", test_name());
    }
    works
}

/// Runs one case of the calling test. Each variable has the form `NAME=VALUE`. An error has the test's output.
pub(crate) fn run_inside(case: usize, variables: &[String]) -> Result<(), String> {
    let mut again = Command::new("unshare");
    again.args(["-n", "env"]).args(variables).arg(std::env::current_exe().unwrap());
    let run = again
        .args(["--exact", &test_name(), "--nocapture", "--include-ignored"])
        .env(INSIDE, case.to_string())
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&[run.stdout, run.stderr].concat()).into_owned();
    output
        .lines()
        .filter(|line| line.contains("skipped: ") || line.contains("measured: "))
        .for_each(|line| println!("{line}"));
    if run.status.success() && output.contains("1 passed") { Ok(()) } else { Err(format!("{}{output}", run.status)) }
}

/// Outside, runs the calling test again in a new namespace, and returns false.
pub(crate) fn is_in_namespace(needs_dpdk: bool) -> bool {
    if case_number().is_some() {
        return true;
    }
    if needs_dpdk && !cfg!(feature = "dpdk") {
        println!("skipped: {} needs the feature `dpdk`", test_name());
    } else if can_run(if needs_dpdk { VETH_PROBE } else { TAP_PROBE }) {
        run_inside(0, &[]).unwrap_or_else(|output| panic!("{output}"));
    }
    false
}

pub(crate) fn shell(script: &str) {
    let run = Command::new("sh").args(["-ec", script]).env_remove("LD_PRELOAD").output().unwrap();
    assert!(run.status.success(), "{script}: {}", String::from_utf8_lossy(&run.stderr));
}

pub(crate) fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        std::thread::yield_now();
    }
}
