//! The steps of the program, in their order.

use super::guards;
use super::libraries::Library;
use super::login::Login;
use super::secured_node::SecuredNode;
use super::tools::KafkaTools;
use crate::Result;
use harness::BrokerProcess;
use std::time::Instant;

/// `own` has settings of Pollux.
pub fn run(own: &[String]) -> Result<()> {
    let mut node = SecuredNode::start(own)?;
    steps(&mut node).map_err(|fault| format!("{}\n{fault}", node.pollux.log_tail()))?;
    node.pollux.stop()
}

pub(super) fn step<T>(name: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    let result = work().map_err(|fault| format!("{name}: {fault}"))?;
    println!("ok   {name} ({:.1} s)", began.elapsed().as_secs_f64());
    Ok(result)
}

fn steps(node: &mut SecuredNode) -> Result<()> {
    let mut tools = KafkaTools::start(node)?;
    let token = step("Kafka's tools make users, ACLs and a delegation token", || tools.set_up(node))?;
    let logins = Login::of_every_kind(token.clone());
    step("Kafka's tools work with each login", || logins.iter().try_for_each(|login| tools.use_as(node, login)))?;
    for library in [Library::Java, Library::Librdkafka, Library::FranzGo] {
        let name = format!("{library:?} writes, reads and re-authenticates");
        step(&name, || library.check(node, &logins, &mut tools))?;
    }
    step("certificates are renewed without a restart", || guards::renewals(node, &mut tools))?;
    step("wrong logins and foreign topics are refused", || guards::only_rightful_use(node, &logins))?;
    step("all that holds without the control plane", || guards::without_control_plane(node, &logins))?;
    step("an expired token and a deleted user are refused", || tools.revoke(node, &token))?;
    step("the audit log has each principal", || guards::audited(node, &logins))?;
    tools.finish()
}
