//! The device for SPDK against SPDK's own target, over TCP. These tests need the feature `spdk`.

use crate::suite::{self, Rig, range};
use base::Now;
use harness::nvme_target::{NvmeTarget, TargetOptions};
use harness::{NODE_PATIENCE, TargetFault, wait};
use nvme_plan::{Class, DeviceError, DeviceRequest, Namespace, Operation, Promise, Token};
use pollux_nvme_device::spdk::{NvmeOpenError, SpdkOptions};
use pollux_nvme_device::{Device, DeviceOpenError, DeviceOpenOptions, DeviceQueue, QueueOptions, open};
use std::cell::RefCell;
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

fn has_spdk() -> bool {
    NvmeTarget::is_usable(cfg!(feature = "spdk"))
}

fn queue(transport: &str) -> DeviceQueue {
    let device = open(&DeviceOpenOptions::Spdk(SpdkOptions::new(transport.parse().unwrap(), 1))).unwrap();
    device.attach(&QueueOptions::default()).unwrap()
}

fn rig(target: &NvmeTarget) -> Rig {
    Rig::real(Box::new(queue(&target.transport_id())))
}

#[test]
fn the_store_suite() {
    if !has_spdk() {
        return;
    }
    for sector_bytes in [512, 4096] {
        let current = RefCell::new(None);
        let open = |blocks| {
            let options = TargetOptions { bytes: blocks * 4096, sector_bytes, ..TargetOptions::default() };
            rig(current.borrow_mut().insert(NvmeTarget::start_new(options).unwrap()))
        };
        suite::run_all(open);
        suite::a_full_queue_of_the_largest_transfers(&mut open(65 << 10));
    }
}

#[test]
fn an_idle_queue_notices_that_its_target_has_died_or_removed_the_namespace() {
    if !has_spdk() {
        return;
    }
    for fault in [TargetFault::Death, TargetFault::Removal] {
        let mut target = NvmeTarget::start_new(TargetOptions::default()).unwrap();
        let mut rig = rig(&target);
        target.begin(fault).unwrap();
        target.end(fault).unwrap();
        let failure = wait::until("the failure", NODE_PATIENCE, || {
            rig.namespace.poll(rig.now(), 1, &mut Vec::new());
            Ok(rig.namespace.failure())
        });
        assert_eq!(failure.unwrap(), DeviceError::Gone);
    }
}

/// The write outlasts two aborts of 10 s each.
#[test]
fn a_run_begins_only_when_the_last_write_of_the_run_before_has_ended() {
    const DELAY: Duration = Duration::from_secs(23);
    // SPDK's target measures the delay with its own clock, which can run slightly fast. So it gets 100 ms more.
    const SLOW_WRITES: TargetFault = TargetFault::SlowWrites(DELAY.saturating_add(Duration::from_millis(100)));
    if !has_spdk() {
        return;
    }
    let mut target = NvmeTarget::start_new(TargetOptions { polls: true, delays: true, ..Default::default() }).unwrap();
    // These are more runs than the target has room for keys.
    (0..20).for_each(|version| rig(&target).write(range(0, 1), version, Promise::Flushed));
    target.begin(SLOW_WRITES).unwrap();
    // With another host NQN, SPDK does not give the old connection to the new run.
    let DeviceQueue::Spdk(mut old) = queue(&format!("{} hostnqn:nqn.2016-06.io.spdk:old", target.transport_id()))
    else {
        panic!("it is a queue of SPDK")
    };
    let began = Instant::now();
    for operation in [Operation::WriteZeroes { range: range(0, 1) }, Operation::Flush] {
        let request = DeviceRequest { token: Token(0), class: Class::Commit, deadline: None, operation };
        old.submit(Now::default(), request).unwrap();
    }
    // The answer to the flush shows that the target has the write.
    wait::until("the flush", NODE_PATIENCE, || Ok((old.poll(Now::default(), 1, &mut Vec::new()) > 0).then_some(())))
        .unwrap();
    assert!(began.elapsed() < DELAY / 2);
    // After an orderly shutdown, the target would abort the write by itself.
    old.prepare_exit();
    drop(old);
    target.end(SLOW_WRITES).unwrap();
    let mut new = rig(&target);
    assert!(began.elapsed() >= DELAY, "the run began after {:?}", began.elapsed());
    new.write(range(0, 1), 1, Promise::Flushed);
}

/// A host that is switched off does not refuse a connection. Neither does a listener whose backlog is full.
#[test]
fn a_target_that_drops_packets_is_away_and_not_lost() {
    if !has_spdk() {
        return;
    }
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    rustix::net::listen(&listener, 0).unwrap();
    let address = listener.local_addr().unwrap();
    let _backlog = TcpStream::connect(address).unwrap();
    let transport = format!("trtype:TCP traddr:127.0.0.1 trsvcid:{} subnqn:nqn.silent ns:1", address.port());
    for seed in 0..2 {
        let error = open(&DeviceOpenOptions::Spdk(SpdkOptions::new(transport.parse().unwrap(), seed))).unwrap_err();
        assert!(matches!(error, DeviceOpenError::Nvme { error: NvmeOpenError::Away(_), .. }), "{error}");
    }
}

/// SPDK would give all of them one controller, and so one host id.
#[test]
fn many_namespaces_of_one_target_open_at_once() {
    if !has_spdk() {
        return;
    }
    let target = NvmeTarget::start_new(TargetOptions::default()).unwrap();
    let transports: Vec<String> = (2..=6).map(|id| target.add_small_namespace(id).unwrap()).collect();
    let connect = |(transport, seed): (&String, u64)| {
        open(&DeviceOpenOptions::Spdk(SpdkOptions::new(transport.parse().unwrap(), seed))).unwrap()
    };
    let mut devices: Vec<Device> = std::thread::scope(|scope| {
        let threads: Vec<_> = transports.iter().zip(0..).map(|named| scope.spawn(move || connect(named))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    devices.push(connect((&target.transport_id(), 9)));
    let mut rigs: Vec<Rig> = devices.iter().map(rig_of).collect();
    rigs.iter_mut().zip(0..).for_each(|(rig, version)| rig.write(range(0, 1), version, Promise::Flushed));
    target.remove_namespace(2).unwrap();
    wait::until("the failure", NODE_PATIENCE, || {
        rigs.iter_mut().for_each(|rig| _ = rig.namespace.poll(rig.now(), 1, &mut Vec::new()));
        Ok(devices[0].failure())
    })
    .unwrap();
    for (rig, version) in rigs.iter_mut().zip(0..).skip(1) {
        assert!(*rig.read(range(0, 1)) == *rig.pattern(range(0, 1), version));
    }
}

fn rig_of(device: &Device) -> Rig {
    Rig::real(Box::new(device.attach(&QueueOptions::default()).unwrap()))
}

#[test]
fn a_drive_opens_and_stays_connected_while_another_target_is_silent() {
    if !has_spdk() {
        return;
    }
    let [mut silent, target] = [(); 2].map(|()| NvmeTarget::start_new(TargetOptions::default()).unwrap());
    silent.begin(TargetFault::Stall).unwrap();
    let connect = |transport: String| {
        let options = SpdkOptions::new(transport.parse().unwrap(), 1);
        open(&DeviceOpenOptions::Spdk(SpdkOptions { keep_alive: Duration::from_secs(2), ..options }))
    };
    let transport = silent.transport_id();
    let waiting = std::thread::spawn(move || connect(transport).map(drop));
    let device = connect(target.transport_id()).unwrap();
    assert!(!waiting.is_finished());
    assert!(waiting.join().unwrap().is_err());
    // SPDK's target rounds the timeout of the keep-alive up to 10 s, and looks at it as often.
    std::thread::sleep(Duration::from_secs(15));
    rig_of(&device).write(range(0, 1), 1, Promise::Flushed);
}
