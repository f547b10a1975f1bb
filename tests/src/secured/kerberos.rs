//! A cluster whose nodes and clients all log in with Kerberos. Each node, also one of Apache Kafka, has to give the same
//! answers.

use super::program::step;
use crate::jvm::{Classes, Runner};
use crate::tools::{CONSUMER, PRODUCER, TOPICS, need};
use crate::{Result, wait};
use bytes::Bytes;
use harness::cluster::{Cluster, ClusterOptions, NodePlan, Product, Quorum, Roles, VOTERS, eventually};
use harness::kdc::{Kdc, NODE_PRINCIPAL};
use harness::process::{self, FinishedProcess};
use harness::secured_run::{CLIENT_USER, SecuredRun, kcat_arguments, properties_text, texts_of, tls_file};
use harness::{NODE_PATIENCE, subject};
use perf::client::{ClientSecurity, Connection, api_versions_request};
use sasl::{ClientLogin, SaslClient};
use settings::{SecurityProperties, SettingTexts};
use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use wire::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse};
use wire::{Decoder, ErrorCode, Message, RequestHeaderView, Response};

const TOPIC: &str = "orders";
/// The rule makes `alice` of it.
const ALICE: &str = "Alice/ops";
const RULES: &str = "sasl.kerberos.principal.to.local.rules=RULE:[2:$1]/L,DEFAULT";
const REFUSED: &str =
    "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI";
/// With Apache Kafka, the run waits until a ticket has expired by more than the skew.
const CLOCK_SKEW: Duration = Duration::from_secs(20);
const BRIEF_TICKET: Duration = Duration::from_secs(5);
/// Restarts of the active controller, until each product has been that.
const ELECTIONS_MAX: usize = 12;

/// `own` has settings of Pollux. With `has_kafka`, node 1 runs Apache Kafka.
pub fn run_with_kerberos(own: &[String], has_kafka: bool) -> Result<()> {
    let (kdc, _client_file) = SecuredRun::begin_with_kerberos()?;
    kdc.set_clock_skew(CLOCK_SKEW)?;
    kdc.add(ALICE, &[])?;
    let settings =
        [RULES, "connections.max.reauth.ms=5000", "offsets.topic.num.partitions=1"].map(str::to_owned).into();
    let options = ClusterOptions { settings, pollux_settings: own.to_vec(), ..ClusterOptions::of(Product::Pollux) };
    let mut cluster = Cluster::empty(&options)?;
    for id in 1..=VOTERS {
        let product = if has_kafka && id == 1 { Product::Kafka } else { Product::Pollux };
        cluster.add(&NodePlan::new(id, product, Roles::Both, Quorum::Static))?;
    }
    steps(&mut cluster, &kdc, has_kafka).map_err(|fault| cluster.explain(&fault))?;
    cluster.kill_all()
}

fn steps(cluster: &mut Cluster, kdc: &Kdc, has_kafka: bool) -> Result<()> {
    step("the nodes log in at each other", || {
        cluster.recover().and_then(|()| cluster.create_topic(TOPIC, VOTERS, &[]))
    })?;
    step("our commands write to each node, and the other nodes copy that", || commands(cluster))?;
    step("Java logs in, and ACLs see its mapped name", || java(cluster, kdc))?;
    step("kcat logs in", || kcat(cluster))?;
    let addresses = cluster.addresses();
    step("each node takes bare frames", || addresses.iter().try_for_each(|address| bare_frames(kdc, *address)))?;
    step("each node refuses a replayed ticket", || addresses.iter().try_for_each(|address| replay(kdc, *address)))?;
    if has_kafka {
        step("each product leads the quorum", || each_product_leads(cluster))?;
        step("each node refuses an expired ticket", || expired(kdc, &addresses))?;
    }
    step("each node refuses a ticket for a key that its keytab lacks", || {
        kdc.change_key(NODE_PRINCIPAL, &kdc.file("unused.keytab"))?;
        addresses.iter().try_for_each(|address| expect_refusal(*address, &first_message(kdc, ALICE)?.1))
    })
}

fn expect_in(finished: FinishedProcess, expected: &str) -> Result<()> {
    let printed = finished.out + &finished.err;
    if printed.contains(expected) { Ok(()) } else { Err(format!("{expected} is missing in: {printed}").into()) }
}

fn commands(cluster: &mut Cluster) -> Result<()> {
    let run = |address: SocketAddr, line: &str, input: &str| {
        let mut command = Command::new(subject::program()?);
        command.args(line.split(' ')).arg(format!("--bootstrap-server={address}"));
        command.args(["--sasl-mechanism=GSSAPI", "--tls-ca", &tls_file("ca.pem")]);
        need(process::run(command, line, input.as_bytes(), NODE_PATIENCE)?, line)
    };
    let addresses = cluster.addresses();
    run(addresses[0], &format!("acl create alice --producer --consumer --topic {TOPIC} --group {TOPIC}"), "")?;
    // Each node leads one partition, and a record needs all replicas of the ISR.
    for (partition, address) in addresses.into_iter().enumerate() {
        run(address, &format!("produce {TOPIC} --partition {partition}"), "from pollux\n")?;
    }
    cluster.recover()
}

fn java(cluster: &Cluster, kdc: &Kdc) -> Result<()> {
    let mut java = Runner::start(&Arc::new(Classes::compile()?), &kdc.file("java.log"))?;
    let file = kdc.file("alice.properties").display().to_string();
    std::fs::write(&file, properties_text(&properties_of(kdc, ALICE)))?;
    let bootstrap = cluster.bootstrap();
    let mut run = |class: &str, line: &str| {
        let mut words = vec!["--bootstrap-server", &bootstrap, "--command-config", &file];
        words.extend(line.split(' '));
        java.tool(class, &words, "from java")
    };
    need(run(PRODUCER, &format!("--topic {TOPIC} --sync"))?, "the producer")?;
    let all = "--from-beginning --max-messages 4 --timeout-ms 60000";
    expect_in(run(CONSUMER, &format!("--topic {TOPIC} --group {TOPIC} {all}"))?, "from pollux")?;
    expect_in(run(TOPICS, "--create --topic other")?, "Authorization failed")?;
    java.finish()
}

/// Unlike Java and Pollux, librdkafka asks the server to prove itself before the offer.
fn kcat(cluster: &Cluster) -> Result<()> {
    let mut command = Command::new("kcat");
    command.args(["-b", &cluster.bootstrap(), "-C", "-e", "-t", TOPIC]).args(kcat_arguments());
    let read = need(process::run(command, "kcat", b"", NODE_PATIENCE)?, "kcat")?;
    let mut records: Vec<&str> = read.out.lines().collect();
    records.sort_unstable();
    match records[..] {
        ["from java", "from pollux", "from pollux", "from pollux"] => Ok(()),
        _ => Err(format!("kcat has read {records:?}").into()),
    }
}

/// Brokers of each product then talk to a controller of each product.
fn each_product_leads(cluster: &mut Cluster) -> Result<()> {
    let mut leaders = Vec::new();
    for round in 0..ELECTIONS_MAX {
        let active = eventually(|| cluster.active_controller())?;
        cluster.create_topic(&format!("round-{round}"), VOTERS, &[])?;
        leaders.push(cluster.member(active).product);
        if leaders.contains(&Product::Kafka) && leaders.contains(&Product::Pollux) {
            return Ok(());
        }
        cluster.member(active).restart()?;
        cluster.recover()?;
    }
    Err(format!("the quorum was led by {leaders:?}").into())
}

fn properties_of(kdc: &Kdc, principal: &str) -> SettingTexts {
    let mut texts = SecuredRun::of_program().map(SecuredRun::client_properties).unwrap_or_default();
    texts.insert("sasl.jaas.config".to_owned(), kdc.login_module(principal));
    texts
}

/// Gives the client a response, and returns its next message.
fn next_message(login: &mut ClientLogin, response: &impl Response) -> Result<Bytes> {
    let mut frame = bytes::BytesMut::new();
    wire::encode_response(&mut frame, 1, i32::MAX, response)?;
    let request = login.on_frame_blocking(base::Monotonic::ZERO, &frame[4..])?.ok_or("the login has ended early")?;
    let mut decoder = Decoder::new(&request[4..]);
    RequestHeaderView::decode(&mut decoder)?;
    Ok(SaslAuthenticateRequest::decode(&mut decoder, 1)?.auth_bytes)
}

/// It has a new ticket from the KDC.
fn first_message(kdc: &Kdc, principal: &str) -> Result<(ClientLogin, Bytes)> {
    let client = SaslClient::new(&SecurityProperties::of_client(properties_of(kdc, principal))?)?;
    let mut login = ClientLogin::new(client).at_host("localhost");
    login.begin_if_due(base::Monotonic::ZERO);
    let message = next_message(&mut login, &SaslHandshakeResponse::default())?;
    Ok((login, message))
}

fn after_handshake(address: SocketAddr, version: i16) -> Result<Connection> {
    let tls = texts_of(&[("security.protocol", "SSL"), ("ssl.truststore.location", &tls_file("ca.pem"))]);
    let mut connection = Connection::open_secured(address, NODE_PATIENCE, &ClientSecurity::from_pairs(tls)?)?;
    connection.call(version, &SaslHandshakeRequest { mechanism: "GSSAPI".into() })?;
    Ok(connection)
}

fn show(address: SocketAddr, message: &Bytes) -> Result<SaslAuthenticateResponse> {
    let request = SaslAuthenticateRequest { auth_bytes: message.clone(), ..Default::default() };
    Ok(after_handshake(address, 1)?.call(1, &request)?)
}

fn expect_refusal(address: SocketAddr, message: &Bytes) -> Result<()> {
    let response = show(address, message)?;
    if response.error_code != ErrorCode::SaslAuthenticationFailed.code()
        || response.error_message.as_deref() != Some(REFUSED)
    {
        return Err(format!("{address} answers {response:?}").into());
    }
    Ok(())
}

/// After SaslHandshake version 0, the last message gets no reply.
fn bare_frames(kdc: &Kdc, address: SocketAddr) -> Result<()> {
    let sized = |message: Bytes| [&(message.len() as u32).to_be_bytes(), &message[..]].concat();
    let (mut login, ticket) = first_message(kdc, CLIENT_USER)?;
    let mut connection = after_handshake(address, 0)?;
    connection.send_bytes(&sized(ticket))?;
    let offer = SaslAuthenticateResponse { auth_bytes: connection.receive_frame()?, ..Default::default() };
    connection.send_bytes(&sized(next_message(&mut login, &offer)?))?;
    harness::succeeded("ApiVersions", Some(connection.call(3, &api_versions_request())?.error_code))
}

fn replay(kdc: &Kdc, address: SocketAddr) -> Result<()> {
    let ticket = first_message(kdc, ALICE)?.1;
    harness::succeeded("SaslAuthenticate", Some(show(address, &ticket)?.error_code))?;
    expect_refusal(address, &ticket)
}

fn expired(kdc: &Kdc, addresses: &[SocketAddr]) -> Result<()> {
    kdc.add("brief", &["-maxlife", &format!("{}s", BRIEF_TICKET.as_secs())])?;
    let ticket = first_message(kdc, "brief")?.1;
    let refused_at = Instant::now() + BRIEF_TICKET + CLOCK_SKEW + Duration::from_secs(2);
    wait::until("the end of the ticket", NODE_PATIENCE, || Ok((Instant::now() > refused_at).then_some(())))?;
    addresses.iter().try_for_each(|address| expect_refusal(*address, &ticket))
}
