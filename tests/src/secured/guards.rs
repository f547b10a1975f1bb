//! What the node must refuse, keep and record. These steps use our own client, which never tries again.

use super::login::{Login, Proof};
use super::secured_node::{SecuredListener, SecuredNode};
use super::tools::KafkaTools;
use crate::tools::CONFIGS;
use crate::{Result, process, wait};
use base::WallMillis;
use harness::produce::one_record_at;
use harness::secured_run::tls_file;
use harness::usage::PausedProcesses;
use harness::{BrokerProcess, NODE_PATIENCE, ProcessesToKill};
use perf::client::{api_versions_request, fetch_request, produce_request};
use settings::SecurityProperties;
use std::net::TcpStream;
use std::time::Duration;
use wire::ErrorCode;

/// Each login can use its own topic and not that of the next one. It fails with a wrong proof.
pub(super) fn only_rightful_use(node: &SecuredNode, logins: &[Login]) -> Result<()> {
    for (login, other) in logins.iter().zip(logins.iter().cycle().skip(1)) {
        let mut connection = login.connect(node)?;
        for (owner, expected) in [(login.user, 0), (other.user, ErrorCode::TopicAuthorizationFailed.code())] {
            let topic = format!("{owner}-tools");
            let written = connection.call(
                11,
                &produce_request(&topic, 0, one_record_at(WallMillis(1), b"value").into(), -1, NODE_PATIENCE),
            )?;
            let read = connection.call(12, &fetch_request(&topic, 0, 0, 1 << 20, Duration::ZERO))?;
            let codes =
                [written.responses[0].partition_responses[0].error_code, read.responses[0].partitions[0].error_code];
            if codes != [expected; 2] {
                return Err(format!("{} gets the codes {codes:?} for {topic}", login.user).into());
            }
        }
        if !login.spoiled().is_refused(node)? {
            return Err(format!("the node has accepted {:?}", login.spoiled()).into());
        }
    }
    Ok(())
}

pub(super) fn without_control_plane(node: &mut SecuredNode, logins: &[Login]) -> Result<()> {
    let pids = node.pollux.pids()?;
    // A supervisor that stands still restarts nothing.
    let supervisor = PausedProcesses::begin(vec![node.pollux.supervisor()?])?;
    node.pollux.kill(ProcessesToKill::ControlPlane)?;
    wait::until("the end of the control plane", NODE_PATIENCE, || {
        Ok(pids.iter().find(|pid| !process::is_alive(**pid)))
    })?;
    only_rightful_use(node, logins)?;
    drop(supervisor);
    wait::until("the control plane", NODE_PATIENCE, || {
        Ok(node.pollux.metric("pollux_ready").ok().filter(|is| *is > 0.0))
    })?;
    Ok(())
}

/// The certificate that a new connection gets.
fn served_certificate(node: &SecuredNode, listener: SecuredListener) -> Result<Vec<u8>> {
    let client = tls::ClientTls::new(&SecurityProperties::of_client(Login::admin().java_settings(node))?)?;
    let mut session = tls::rustls::ClientConnection::new(client.config(), tls::server_name("127.0.0.1")?)?;
    let mut socket = TcpStream::connect(node.address(listener))?;
    socket.set_read_timeout(Some(NODE_PATIENCE))?;
    session.complete_io(&mut socket)?;
    Ok(session.peer_certificates().and_then(<[_]>::first).ok_or("the node has sent no certificate")?.to_vec())
}

/// One listener gets a new file, and another a dynamic setting.
pub(super) fn renewals(node: &SecuredNode, tools: &mut KafkaTools) -> Result<()> {
    let renewed = tls_file("node-renewed.pem");
    let anonymous = Login { user: "ANONYMOUS", listener: SecuredListener::Ssl, proof: Proof::Nothing };
    renewal(node, &anonymous, || Ok(std::fs::copy(&renewed, node.file("node.pem")).map(drop)?))?;
    let line = format!("--alter --broker 1 --add-config listener.name.sasl.ssl.keystore.location={renewed}");
    renewal(node, &Login::admin(), || tools.run(node, &Login::admin(), CONFIGS, &line).map(drop))
}

fn renewal(node: &SecuredNode, login: &Login, renew: impl FnOnce() -> Result<()>) -> Result<()> {
    let expiries = || node.pollux.metric("pollux_certificate_expiry_timestamp_seconds");
    let mut open = login.connect(node)?;
    let old_certificate = served_certificate(node, login.listener)?;
    let old_expiries = expiries()?;
    renew()?;
    wait::until("the new certificate and its metric", NODE_PATIENCE, || {
        Ok((served_certificate(node, login.listener)? != old_certificate && expiries()? != old_expiries).then_some(()))
    })?;
    open.call(3, &api_versions_request())?;
    Ok(())
}

pub(super) fn audited(node: &SecuredNode, logins: &[Login]) -> Result<()> {
    let expect = |event: &str, user: &str| {
        wait::until(&format!("the event {event} of {user}"), NODE_PATIENCE, || {
            Ok(node.audit_log()?.into_iter().find(|line| {
                line["event"] == event && line["principal"] == format!("User:{user}") && line["address"] == "127.0.0.1"
            }))
        })
    };
    for login in logins {
        expect("denial", login.user)?;
        expect("admin_change", login.user)?;
        if !matches!(login.proof, Proof::Nothing) {
            expect("login", login.user)?;
        }
    }
    expect("failed_login", "sue").map(drop)
}
