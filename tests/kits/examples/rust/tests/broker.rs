//! Uses the crate as a user's project does. The client is kcat.

use pollux_testkit::Pollux;
use std::io::Write;
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

fn kcat(pollux: &Pollux, arguments: &[&str], input: &str) -> String {
    let mut command = Command::new("timeout");
    command.args(["60", "kcat", "-m", "60", "-b", pollux.bootstrap_servers()]).args(arguments);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success());
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_record_comes_back() {
    let pollux = Pollux::start().unwrap();
    kcat(&pollux, &["-P", "-t", "greetings"], "hello\n");
    assert_eq!(kcat(&pollux, &["-C", "-t", "greetings", "-c", "1"], ""), "hello\n");
}

#[test]
fn a_cluster_has_its_settings_and_outlives_the_thread_that_started_it() {
    let builder = Pollux::builder().nodes(3).set("num.partitions", 5).set("group.initial.rebalance.delay.ms", 1);
    let pollux = std::thread::spawn(|| builder.start().unwrap()).join().unwrap();
    kcat(&pollux, &["-P", "-t", "greetings"], "hello\n");
    let listing = kcat(&pollux, &["-L", "-t", "greetings"], "");
    assert!(listing.contains("3 brokers") && listing.contains("5 partitions"), "{listing}");
}

#[test]
fn a_dropped_broker_stops() {
    let pollux = Pollux::start().unwrap();
    let address = pollux.bootstrap_servers().to_owned();
    assert!(pollux.log().contains("starting pollux"));
    drop(pollux);
    assert!(TcpStream::connect(address).is_err());
}

#[test]
fn a_failed_start_says_why() {
    let cases = [
        (Pollux::builder().set("durabilty", "cache"), "did you mean durability?"),
        (Pollux::builder().executable("/no/such/pollux"), "set POLLUX_BIN"),
        (Pollux::builder().executable("echo"), "instead of its address"),
        (Pollux::builder().executable("false"), "log is empty, which a full TMPDIR can cause"),
        // This node waits for ever to read its configuration from its own output.
        (Pollux::builder().argument("--config=/dev/stdout").timeout(Duration::from_millis(50)), "not ready after 50ms"),
    ];
    for (builder, reason) in cases {
        let error = builder.start().unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}
