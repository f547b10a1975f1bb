//! The producers of Java and librdkafka push their metrics (KIP-714). One then closes, and the other is killed.

use super::libraries::python_program;
use crate::cases::case::CaseContext;
use crate::cases::telemetry_node::TelemetryNode;
use crate::raw::RawConnection;
use crate::{Result, jvm, tools, topics, wait};
use harness::process::Process;
use harness::{NODE_PATIENCE, scratch_folder};
use serde_json::{Value, json};
use std::io::Write;
use std::time::Duration;

const TOPIC: &str = "observed";
const JAVA: &str = "java";
const LIBRDKAFKA: &str = "librdkafka";
/// Less than the minute after which a node forgets a silent client anyway.
const FORGETTING: Duration = Duration::from_secs(30);

pub(super) fn producers(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut python = python_program("telemetry.py")?;
    let node = TelemetryNode::start(context)?;
    let address = node.address().to_string();
    node.tool(
        context,
        "--alter --name java --interval 200 --metrics org.apache.kafka.producer.record. --match client_id=java",
    )?;
    node.tool(context, "--alter --name python --interval 200 --metrics * --match client_software_name=.*-python")?;
    // A broker that has the topic also has the subscriptions.
    topics::create(&mut RawConnection::new(node.address()), TOPIC, 1, &[])?;

    let logs = scratch_folder("telemetry")?;
    python.args([&address, TOPIC, LIBRDKAFKA]);
    let mut python = Process::start(python, LIBRDKAFKA, &logs.path().join(LIBRDKAFKA), false)?;
    let mut java = jvm::java(&jvm::quick_options(), &[])?;
    java.args([tools::PRODUCER, "--bootstrap-server", &address, "--topic", TOPIC]);
    java.args(["--command-property", "client.id=java", "--command-property", "linger.ms=0"]);
    let mut java = Process::start(java, JAVA, &logs.path().join(JAVA), false)?;

    // Each record is in another push, so the node has to add them up.
    for sent in [1.0, 2.0, 3.0] {
        produce(&mut java)?;
        await_value(&node, JAVA, "pollux_client_producer_record_send_total", |value| value == sent)?;
    }
    produce(&mut python)?;
    await_value(&node, LIBRDKAFKA, "pollux_client_producer_node_request_latency_avg", |value| value > 0.0)?;
    let names = |client| node.received(client).map(|sums| sums.into_keys().collect::<Vec<_>>());
    let seen = json!({ JAVA: names(JAVA)?, LIBRDKAFKA: names(LIBRDKAFKA)? });

    drop(java.child().stdin.take());
    python.kill()?;
    if !wait::until("the end of the Java producer", NODE_PATIENCE, || java.ended())?.success() {
        return Err(format!("the Java producer has failed:\n{}", java.tail()).into());
    }
    for client in [JAVA, LIBRDKAFKA] {
        wait::until("the end of a client's series", FORGETTING, || Ok(node.has_forgotten(client)?.then_some(())))?;
    }
    node.stop()?;
    Ok(seen)
}

fn produce(producer: &mut Process) -> Result<()> {
    Ok(writeln!(producer.child().stdin.as_mut().ok_or("the input is piped")?, "a record")?)
}

fn await_value(node: &TelemetryNode, client: &str, name: &str, is_right: impl Fn(f64) -> bool) -> Result<f64> {
    wait::until(&format!("{name} of {client}"), NODE_PATIENCE, || {
        Ok(node.received(client)?.remove(name).filter(|value| is_right(*value)))
    })
}
