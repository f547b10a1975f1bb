//! Kerberos with MIT's KDC. The program `secured --kerberos` adds Java, kcat and nodes of Apache Kafka.

mod logins;
mod nodes;
mod refusals;
mod stand_in;
mod starting;

use crate::common::{PATIENCE, Running, ports};
use harness::Skip;
use harness::kdc::Kdc;
use harness::process::{FinishedProcess, run};
use std::process::Command;

/// `None` if the host has no KDC.
fn kdc_with(principals: &[&str]) -> Option<Kdc> {
    let kdc = match Kdc::start() {
        Err(fault) if fault.is::<Skip>() => {
            println!("skipped: {fault}");
            return None;
        }
        started => started.unwrap(),
    };
    principals.iter().for_each(|principal| kdc.add(principal, &[]).unwrap());
    Some(kdc)
}

/// The executable in the KDC's folder. `line` has its arguments.
fn pollux(kdc: &Kdc, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    kdc.equip(&mut command).args(line.split(' ')).current_dir(kdc.file(""));
    command
}

fn finished(command: Command, input: &str) -> FinishedProcess {
    run(command, "pollux", input.as_bytes(), PATIENCE).unwrap()
}

/// Fails unless the command ends with this code, and prints this text.
#[track_caller]
fn expect(command: Command, code: i32, text: &str) {
    let ended = finished(command, "a record\n");
    assert!(ended.code == Some(code) && (ended.out.contains(text) || ended.err.contains(text)), "{text}: {ended:?}");
}

/// Writes `NAME.properties`, with which a client logs in by the keytab of this principal.
fn write_client(kdc: &Kdc, name: &str, principal: &str, further: &str) {
    let text =
        format!("security.protocol=SASL_PLAINTEXT\nsasl.jaas.config={}\n{further}\n", kdc.login_module(principal));
    std::fs::write(kdc.file(&format!("{name}.properties")), text).unwrap();
}

/// A node whose listeners all have GSSAPI, by Kafka's defaults and the JAAS file.
struct NodeFiles {
    name: &'static str,
    port: u16,
    metrics: u16,
}

impl NodeFiles {
    fn write(kdc: &Kdc, name: &'static str, principal: &str, further: &str) -> NodeFiles {
        let (port, metrics) = ports();
        let text = format!(
            "listen=127.0.0.1:{port}\nmetrics=127.0.0.1:{metrics}\nlog.dirs={name}\nsize=256MiB\nlane_ring=8MiB\ncores=1\n\
             durability=cache\nlistener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n\
             inter.broker.listener.name=PLAINTEXT\njaas_file=jaas.conf\n{further}\n"
        );
        std::fs::write(kdc.file(&format!("{name}.properties")), text).unwrap();
        std::fs::write(kdc.file("jaas.conf"), format!("KafkaServer {{ {} }};", kdc.login_module(principal))).unwrap();
        NodeFiles { name, port, metrics }
    }

    fn command(&self, kdc: &Kdc, line: &str) -> Command {
        pollux(kdc, &format!("{line} --config {}.properties", self.name))
    }

    fn spawn(&self, start: Command) -> Running {
        Running::spawn(start, self.port, self.metrics)
    }

    /// Waits until the data plane's audit log has a line with this text.
    #[track_caller]
    fn expect_audited(&self, kdc: &Kdc, text: &str) {
        let log = || std::fs::read_to_string(kdc.file(self.name).join("audit/dataplane.jsonl")).unwrap_or_default();
        let found = harness::wait::until(text, PATIENCE, || Ok(log().contains(text).then_some(())));
        assert!(found.is_ok(), "{text} is not in {}", log());
    }
}
