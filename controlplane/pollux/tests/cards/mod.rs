//! Whole nodes on the fake cards of `tests/cards` at the root of the repository, and with the files of `hw-configs`.

#[path = "../../../../tests/cards/fake_cards.rs"]
mod fake_cards;
mod hw_configs;
mod serving;

use crate::common::records::{is_final_response, one_record};
use crate::common::{DEFAULT_METRICS_PORT, PATIENCE, Running, until};
use fake_cards::{FakeCard, can_preload, environment};
use harness::network_namespace::NetworkNamespace;
use perf::client::{Connection, produce_request};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const POLLUX: &str = env!("CARGO_BIN_EXE_pollux");
const TOPIC: &str = "orders";
const SMALL: &str = "size=256MiB lane_ring=8MiB receive_budget=16MiB copy_out_window=32MiB tail_cache=32MiB \
                     read_cache=32MiB";

/// A network namespace, a folder, and the cards that a test has plugged in.
struct Host {
    namespace: NetworkNamespace,
    folder: TempDir,
}

impl Host {
    /// Moves this thread into a new namespace. None if the test cannot run.
    fn enter() -> Option<Host> {
        let made = NetworkNamespace::new().and_then(|namespace| {
            namespace.run("ip tuntap add dev probe mode tap")?;
            Ok(namespace)
        });
        let namespace = made.inspect_err(|_| println!("skipped: a TAP port needs root, iproute2 and /dev/net/tun"));
        let namespace = namespace.ok()?;
        namespace.enter().unwrap();
        Some(Host { namespace, folder: tempfile::tempdir().unwrap() })
    }

    fn enter_with_dpdk() -> Option<Host> {
        can_preload(Path::new(POLLUX)).then(Host::enter)?
    }

    fn run(&self, line: &str) {
        self.namespace.run(line).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The card's wire ends at an interface with the name of the driver and with the address `kernel`.
    fn plug_in(&self, driver: &str, kernel: &str, mtu: u16) -> FakeCard {
        self.run(&format!("ip tuntap add dev {driver} mode tap"));
        self.run(&format!("ip address add {kernel} dev {driver}"));
        self.run(&format!("ip link set {driver} mtu {mtu} up"));
        FakeCard::plug_in(&self.path("bus"), driver, driver)
    }

    /// A subcommand for a small node whose directory has the name `node`. Spaces separate the settings.
    fn command(&self, subcommand: &str, node: &str, settings: &str) -> Command {
        let mut command = Command::new("env");
        if self.path("bus").exists() {
            command.args(environment(&self.path("bus")));
        }
        command.args([POLLUX, subcommand]).arg(format!("--set=directory={}", self.path(node).display()));
        command.args(SMALL.split(' ').chain(settings.split_whitespace()).map(|setting| format!("--set={setting}")));
        command
    }

    fn spawn(&self, command: Command) -> Running {
        Running::spawn(command, 9092, DEFAULT_METRICS_PORT)
    }
}

/// A port does not answer while it probes for its address, and the kernel would repeat its SYN only after a second.
fn connect(address: &str) -> Connection {
    let attempt = || std::net::TcpStream::connect_timeout(&address.parse().unwrap(), Duration::from_millis(200)).ok();
    Connection::over(until("a connection", attempt), PATIENCE).unwrap()
}

/// Returns the error code.
fn try_write(client: &mut Connection, partition: i32, value: &[u8]) -> i16 {
    let request = produce_request(TOPIC, partition, one_record(value).into(), -1, PATIENCE / 2);
    client.call(12, &request).unwrap().responses[0].partition_responses[0].error_code
}

fn write(client: &mut Connection, partition: i32, value: &[u8]) {
    let attempt = || Some(try_write(client, partition, value)).filter(|code| is_final_response(*code));
    assert_eq!(until("a final response to a produce request", attempt), 0);
}

fn values(client: &mut Connection, partition: i32) -> Vec<Vec<u8>> {
    let records = crate::common::records::read(client, TOPIC, partition, 0).unwrap();
    records.into_iter().map(|(_, value)| value).collect()
}
