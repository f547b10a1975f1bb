//! Tests each API while the control plane is down. The data plane answers some requests itself. It keeps others until
//! the control plane is back, and after 10 s answers them with an error that clients retry, or closes the connection.
//! It never sends a request to the control plane twice.
//!
//! The processes run without a supervisor, so that the control plane stays down as long as the test needs.

mod groups;
pub mod requests;
mod share;
mod transactions;

use crate::raw::RawConnection;
use crate::transactional::error_codes;
use crate::{Result, crash, subject, wait};
use harness::cluster::Product;
use harness::process::prefixed;
use harness::{NodeProcess, free_ports, scratch_folder};
use requests::{TOPIC, TestedRequest};
use serde_json::Value;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};
use transactions::{JavaProducer, OpenTransaction};
use wire::ApiKey;

/// A response that needs no control plane arrives within this time.
const AT_ONCE: Duration = Duration::from_secs(1);
/// How long the data plane keeps a request for the control plane, and how precise that must be.
const PARKED: Duration = Duration::from_secs(10);
const SLACK: Duration = Duration::from_secs(2);
/// In one test, the control plane returns so long after the requests were sent.
const AWAY: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_secs(30);

struct Planes {
    address: SocketAddr,
    dataplane: NodeProcess,
    controlplane: NodeProcess,
    scratch: tempfile::TempDir,
}

fn launch(scratch: &tempfile::TempDir, address: SocketAddr, subcommand: &str, own: &[String]) -> Result<NodeProcess> {
    let mut command = prefixed(&[], subject::program()?.as_os_str());
    command.arg(subcommand).arg("--data").arg(scratch.path().join("data"));
    command.args(["--listen", &address.to_string(), "--set", "metrics=\"off\""]);
    for setting in own {
        command.args(["--set", setting]);
    }
    NodeProcess::launch(&mut command, Product::Pollux, &scratch.path().join(subcommand))
}

impl Planes {
    fn start(own: &[String]) -> Result<Planes> {
        let scratch = scratch_folder("outage")?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_ports(1)?[0]));
        let controlplane = launch(&scratch, address, "controlplane", own)?;
        let mut dataplane = launch(&scratch, address, "dataplane", own)?;
        dataplane.wait_until_ready(address)?;
        Ok(Planes { scratch, address, dataplane, controlplane })
    }

    fn ask(&self, asked: &TestedRequest) -> Result<(Value, Duration)> {
        let began = Instant::now();
        let answer = RawConnection::new(self.address).ask(asked.version, &asked.request)?;
        Ok((answer, began.elapsed()))
    }

    /// Sends all requests at the same time, each on its own connection.
    fn ask_all(&self, all: &[TestedRequest], meanwhile: impl FnOnce() -> Result<()>) -> Result<Vec<(Value, Duration)>> {
        std::thread::scope(|scope| {
            let asking: Vec<_> = all.iter().map(|asked| scope.spawn(|| self.ask(asked))).collect();
            meanwhile()?;
            asking.into_iter().map(|thread| thread.join().map_err(|_| "an asker panicked")?).collect()
        })
    }
}

fn is_answer(value: &Value) -> bool {
    value.get("answer").is_some()
}

pub fn run(own: &[String]) -> Result<()> {
    let mut pair = Planes::start(own)?;
    let result = scenes(&mut pair, own);
    result.map_err(|fault| format!("{fault}\n{}\n{}", pair.controlplane.tail(), pair.dataplane.tail()).into())
}

fn scenes(pair: &mut Planes, own: &[String]) -> Result<()> {
    let member = prepare(pair)?;
    let transaction = OpenTransaction::begin(&mut RawConnection::new(pair.address))?;
    let java = JavaProducer::start(pair.address, &pair.scratch.path().join("java"))?;
    let mut others: Vec<_> = requests::others(&member).into_iter().chain(transaction.others()).collect();
    others.extend(groups::join(&mut RawConnection::new(pair.address))?);
    let mut share_group = share::ShareGroup::begin(pair.address)?;
    others.extend(share_group.others()?);
    pair.controlplane.kill()?;
    answered(pair, &transaction)?;
    share_group.expect_refusal()?;
    every_api_is_asked(&others);
    parked_too_long(pair, &others, &transaction.first_batches())?;
    parked_in_time(pair, &others, own)?;
    sent_and_unanswered(pair, &others, &transaction.first_batches())?;
    pair.controlplane = launch(&pair.scratch, pair.address, "controlplane", own)?;
    back(pair)?;
    groups::expect_members(&mut RawConnection::new(pair.address), &others)?;
    share_group.expect_redelivery()?;
    transaction.commit(&mut RawConnection::new(pair.address))?;
    java.finish()?;
    pair.dataplane.expect_stop();
    pair.controlplane.stop()?;
    pair.dataplane.stop()?;
    Ok(())
}

/// Creates a topic with a record, and a group with a member and an offset. Returns the member id.
fn prepare(pair: &Planes) -> Result<String> {
    crash::create(pair.address, TOPIC, 2)?;
    let mut raw = RawConnection::new(pair.address);
    wait::until("the coordinator", PATIENCE, || {
        let found = raw.ask(4, &requests::find_coordinator().into())?;
        Ok((is_answer(&found) && error_codes(&found).is_empty()).then_some(()))
    })?;
    let id = raw.ask(4, &requests::init_producer().into())?["answer"]["ProducerId"].as_i64().ok_or("a producer id")?;
    let produced = raw.ask(11, &requests::produce(TOPIC, id, 0).into())?;
    let member = wait::until("a member", PATIENCE, || {
        let joined = raw.ask(3, &requests::join(requests::GROUP, "").into())?;
        let id = joined["answer"]["MemberId"].as_str().unwrap_or_default().to_owned();
        Ok((is_answer(&joined) && error_codes(&joined).is_empty()).then_some(id))
    })?;
    let synced = raw.ask(3, &requests::sync(&member).into())?;
    let committed = raw.ask(8, &requests::commit(&member).into())?;
    for told in [&produced, &synced, &committed] {
        if !is_answer(told) || !error_codes(told).is_empty() {
            return Err(format!("the beginning fails: {told}").into());
        }
    }
    Ok(member)
}

fn answered(pair: &Planes, transaction: &OpenTransaction) -> Result<()> {
    let (id, _) = pair.ask(&TestedRequest { request: requests::init_producer().into(), version: 4, error: 0 })?;
    let id = id["answer"]["ProducerId"].as_i64().ok_or_else(|| format!("no producer id: {id}"))?;
    for asked in requests::answered(id).into_iter().chain(transaction.answered()) {
        let (told, took) = pair.ask(&asked)?;
        let wanted = if asked.error == 0 { Vec::new() } else { vec![asked.error] };
        let api = asked.request.api();
        if !is_answer(&told) || error_codes(&told) != wanted || took > AT_ONCE {
            return Err(format!("{api} v{} is answered with {told} after {took:?}", asked.version).into());
        }
        println!("{api}: answered in {took:?}");
    }
    Ok(())
}

/// Checks that the lists contain every API of the node.
fn every_api_is_asked(others: &[TestedRequest]) {
    let asked: Vec<ApiKey> = requests::answered(0).iter().chain(others).map(|asked| asked.request.api()).collect();
    for api in session::route::served().filter(|api| !share::SESSION_APIS.contains(api)) {
        assert!(asked.contains(&api), "no request of {api} is tried while the control plane is down");
    }
}

fn refused(asked: &TestedRequest, told: &Value) -> Result<()> {
    let closed = told == "closed" && asked.error < 0;
    let refused = is_answer(told) && error_codes(told) == [asked.error];
    if closed || refused {
        return Ok(());
    }
    Err(format!("{} v{} is answered with {told}", asked.request.api(), asked.version).into())
}

/// The first batches of a transaction do not have to wait that long.
fn parked_too_long(pair: &Planes, others: &[TestedRequest], first_batches: &[TestedRequest]) -> Result<()> {
    let all = [others, first_batches].concat();
    for (asked, (told, took)) in all.iter().zip(pair.ask_all(&all, || Ok(()))?) {
        refused(asked, &told)?;
        if (took + SLACK < PARKED && asked.request.api() != ApiKey::Produce) || took > PARKED + SLACK {
            return Err(format!("{} is refused after {took:?}", asked.request.api()).into());
        }
        println!("{}: parked for {took:?}, then {}", asked.request.api(), short(&told));
    }
    Ok(())
}

fn short(told: &Value) -> String {
    if is_answer(told) { format!("error {:?}", error_codes(told)) } else { told.to_string() }
}

fn parked_in_time(pair: &mut Planes, others: &[TestedRequest], own: &[String]) -> Result<()> {
    let (scratch, address) = (&pair.scratch, pair.address);
    let mut started = None;
    let told = pair.ask_all(others, || {
        std::thread::sleep(AWAY);
        started = Some(launch(scratch, address, "controlplane", own)?);
        Ok(())
    });
    pair.controlplane = started.ok_or("the control plane was not started")?;
    for (asked, (told, took)) in others.iter().zip(told?) {
        let api = asked.request.api();
        if !is_answer(&told) || took < AWAY || took > PARKED {
            return Err(format!("{api} is answered with {told} after {took:?}, the control plane being back").into());
        }
        println!("{api}: parked for {took:?}, then answered, {}", short(&told));
        if error_codes(&told).contains(&wire::ErrorCode::UnknownServerError.code().into()) {
            return Err(format!("{api} is answered with {told}, which is fatal to clients").into());
        }
        // The member of the group is still known.
        let heartbeat = asked.request.api() == ApiKey::Heartbeat;
        if heartbeat && !error_codes(&told).is_empty() {
            return Err(format!("the member's heartbeat is answered with {told}").into());
        }
    }
    Ok(())
}

/// The control plane receives the requests but is stopped, and then it is killed.
fn sent_and_unanswered(pair: &mut Planes, others: &[TestedRequest], first_batches: &[TestedRequest]) -> Result<()> {
    pair.controlplane.freeze()?;
    let others = [others, first_batches].concat();
    let began = Instant::now();
    let told = pair.ask_all(&others, || {
        std::thread::sleep(AWAY);
        pair.controlplane.begin_kill()
    })?;
    pair.controlplane.kill()?;
    for (asked, (told, took)) in others.iter().zip(told) {
        refused(asked, &told)?;
        if took > AWAY + SLACK {
            return Err(format!("{} is refused {took:?} after it was sent", asked.request.api()).into());
        }
        println!("{}: sent, unanswered, then {}", asked.request.api(), short(&told));
    }
    println!("all that was sent is refused after {:?}", began.elapsed());
    Ok(())
}

/// Checks that topics and groups are still there.
fn back(pair: &Planes) -> Result<()> {
    let began = Instant::now();
    crash::create(pair.address, "afterwards", 1)?;
    println!("admin works {:?} after the control plane's start", began.elapsed());
    let mut raw = RawConnection::new(pair.address);
    let mut told = Value::Null;
    wait::until("the group's offset", PATIENCE, || {
        told = raw.ask(8, &requests::offsets().into())?;
        let offset = &told["answer"]["Groups"][0]["Topics"][0]["Partitions"][0]["CommittedOffset"];
        Ok((error_codes(&told).is_empty() && offset == 1).then_some(()))
    })
    .map_err(|fault| format!("{fault}: {told}").into())
}
