//! A whole data plane of one core on the fake of SPDK.

use crate::common::*;
use base::{DeviceName, Random};
use counters::Counter;
use nvme_device::spdk::SimDrive;
use nvme_device::{Latency, SimDisk, SimOptions};
use spdk_sys::NvmeHealth;
use spdk_sys::fake::FakeFault;
use startup::{DataplaneError, DataplaneOptions, DriveOptions, claim_cpus, format_namespace, run_dataplane};
use std::sync::{Arc, mpsc};
use std::time::Instant;
use tempfile::TempDir;

const HEALTH: NvmeHealth =
    NvmeHealth { media_errors: 5, kelvin: 350, critical_warning: 2, available_spare: 90, percentage_used: 7 };

/// Waits until the metrics show `HEALTH`.
fn wait_for_health(directory: &TempDir) {
    let words: counters::Words = Arc::new(arena::SharedPages::open(&directory.path().join("counters")).unwrap());
    let (read, began) = (|| Counter::HEALTH.map(|name| counters::readings(&words)[0].get(name)), Instant::now());
    while read() != [5, 350, 2, 90, 7] {
        assert!(began.elapsed() < DEADLINE, "the metrics are {:?}", read());
        std::thread::yield_now();
    }
}

/// Runs the data plane three times. Its drive is removed under load in the first run, and without load in the second.
/// In the third run, the drive refuses three connections, and later answers only after many polls.
fn run_three_times(options: DataplaneOptions, listening: &mpsc::Sender<String>) {
    let disk = SimDisk::new(SimOptions { latency: Latency::NONE, ..SimOptions::new(64 << 10) }, Random::from_seed(1));
    let drive = SimDrive::new(&disk, |_| {});
    let with_drive = |over_tcp, id, is_new| {
        let device = DeviceName::Nvme(drive.options(over_tcp).transport);
        let drives = vec![DriveOptions { device, id: base::Uuid(id), is_new, ..options.drives[0].clone() }];
        DataplaneOptions { drives, has_run: !is_new, ..options.clone() }
    };
    let cpus = claim_cpus(&options.config.node.cores).unwrap();
    let run = |seed, on_listening: &dyn Fn(String)| {
        drive.fake().set_fault((seed == 3).then_some(FakeFault::Away(3)));
        run_dataplane(
            DataplaneOptions { seed, ..with_drive(false, 99, seed <= 1) },
            cpus.plan.clone(),
            &mut |address, _| on_listening(address),
        )
    };
    assert!(matches!(run(0, &drop), Err(DataplaneError::NotFormatted(_))) && disk.seen().used() == 0);
    format_namespace(&with_drive(false, 99, true), 0, false).unwrap();
    let formatted = disk.seen();
    let intruder = with_drive(true, 1, true);
    assert!(matches!(run_dataplane(intruder, cpus.plan.clone(), &mut |_, _| ()), Err(DataplaneError::Identity { .. })));
    assert!(disk.seen() == formatted && drive.fake().registrations().0 == 0, "another node leaves no trace");
    let under_load = run(1, &|address| {
        drive.fake().plan_fault(FakeFault::Removal, 600);
        listening.send(address).unwrap();
    });
    assert!(matches!(under_load, Err(DataplaneError::DeviceLost(_))), "{under_load:?}");
    assert!(drive.fake().take_calls().contains(&"write with FUA"));
    disk.power_loss(&mut Random::from_seed(2));
    let idle = run(2, &|_| drive.fake().set_fault(Some(FakeFault::Removal)));
    assert!(matches!(idle, Err(DataplaneError::DeviceLost(_))), "{idle:?}");
    drive.fake().set_health(HEALTH);
    let last = run(3, &|address| {
        // A loop that slept while it has a request would need minutes for these polls.
        drive.fake().set_fault(Some(FakeFault::Busy(100_000)));
        listening.send(address).unwrap();
    });
    last.unwrap();
}

#[test]
fn a_removal_ends_the_data_plane_and_the_next_one_has_all_acknowledged_records() {
    let directory = TempDir::new().unwrap();
    let options = options(directory.path(), false, &["listen=\"127.0.0.1:0\"", "cores=[0]"]);
    let (listening, addresses) = mpsc::channel();
    let thread = std::thread::spawn(move || run_three_times(options, &listening));
    let mut dataplane = Dataplane { thread, address: addresses.recv_timeout(DEADLINE).unwrap() };
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    let mut client = Client::connect(&dataplane);
    // Every tenth batch is written directly to its extent.
    let value = |offset: i64| offset.to_string().repeat(if offset % 10 == 9 { 6000 } else { 1 });
    let mut acknowledged = Vec::new();
    for offset in 0.. {
        match client.try_produce(0, records(&[&value(offset)])).map(|answer| answer.error_code) {
            Ok(0) => acknowledged.push((offset, value(offset))),
            // On a busy machine, the data plane may end between two requests.
            Err(_) if offset > 10 => break,
            Ok(code) if code == wire::ErrorCode::KafkaStorageError.code() && offset > 10 => break,
            other => panic!("{other:?} at offset {offset}"),
        }
    }
    dataplane.address = addresses.recv_timeout(DEADLINE).unwrap();
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(20, 1, 1);
    let (mut client, mut read) = (Client::connect(&dataplane), Vec::new());
    let began = Instant::now();
    while read.len() < acknowledged.len() {
        // On a busy machine, the polls of the slow drive outlast the deadline of a read.
        let answer = client.fetch(0, read.len() as i64, 500);
        let is_late = answer.error_code == wire::ErrorCode::KafkaStorageError.code() && began.elapsed() < DEADLINE;
        let more = values(&answer);
        assert!(is_late || !more.is_empty(), "record {} is lost: {answer:?}", read.len());
        read.extend(more);
    }
    assert!(read.starts_with(&acknowledged));
    wait_for_health(&directory);
    plane.stop(dataplane);
}
