//! The device for SPDK over the fake, with the simulated disk as the medium.

use crate::suite::{self, Rig, range};
use arena::ArenaSize;
use base::{CoreId, Monotonic, Now, Random};
use nvme_plan::{Completion, DeviceError, DeviceRequest, Namespace, NvmeStatus, Operation, Plan, Promise, Token};
use pollux_nvme_device::spdk::{SimDrive, SpdkOptions};
use pollux_nvme_device::*;
use spdk_sys::fake::FakeFault;
use spdk_sys::{NvmeHealth, NvmeIdentity};
use std::sync::Arc;
use std::time::Duration;

pub(crate) const PCIE: bool = false;
pub(crate) const FABRICS: bool = true;
const SECOND: Duration = Duration::from_secs(1);
const WRITE_FAULT: u16 = 0x280;

/// A disk with the limit of SPDK's target: 128 KiB for a transfer.
pub(crate) fn disk(blocks: u64, volatile_write_cache: bool) -> SimDisk {
    let options = SimOptions { transfer_max: 32, volatile_write_cache, ..SimOptions::new(blocks) };
    SimDisk::new(options, Random::from_seed(blocks))
}

pub(crate) fn drive() -> SimDrive {
    SimDrive::new(&disk(256, true), |_| {})
}

pub(crate) fn connect(options: SpdkOptions) -> Result<Device, String> {
    open(&DeviceOpenOptions::Spdk(options)).map_err(|error| error.to_string())
}

pub(crate) fn attach(drive: &SimDrive, device: &Device, core: u16) -> Rig {
    Rig::simulated(drive.timed(device.attach(&QueueOptions { core: CoreId(core), ..Default::default() }).unwrap()))
}

pub(crate) fn rig(drive: &SimDrive, is_fabrics: bool) -> Rig {
    attach(drive, &connect(drive.options(is_fabrics)).unwrap(), 0)
}

fn at(time: Duration) -> Now {
    Now { monotonic: Monotonic::ZERO + time, ..Now::default() }
}

/// Submits the plan, and polls every 100 ms for so many seconds.
pub(crate) fn run_for(queue: &mut dyn Namespace, mut plan: Plan, seconds: std::ops::Range<u32>) -> Vec<Completion> {
    let mut completions = Vec::new();
    for now in (10 * seconds.start..10 * seconds.end).map(|step| at(SECOND * step / 10)) {
        queue.submit_plan(now, &mut plan);
        queue.poll(now, 1, &mut completions);
    }
    completions
}

#[test]
fn the_store_suite() {
    for (transport, has_cache, sector_bytes) in [(PCIE, true, 512), (PCIE, false, 4096), (FABRICS, true, 4096)] {
        let drive = |blocks| SimDrive::new(&disk(blocks, has_cache), |identity| identity.sector_bytes = sector_bytes);
        suite::run_all(|blocks| rig(&drive(blocks), transport));
    }
    suite::a_full_queue_of_the_largest_transfers(&mut rig(&SimDrive::new(&disk(65 << 10, false), |_| {}), PCIE));
}

#[test]
fn a_durable_write_takes_the_commands_that_its_transport_and_cache_need() {
    for (transport, has_cache, promise, commands) in [
        (PCIE, true, Promise::Durable, &["write with FUA"][..]),
        (PCIE, true, Promise::Flushed, &["write", "flush"]),
        (PCIE, false, Promise::Durable, &["write"]),
        (PCIE, false, Promise::Flushed, &["write"]),
        (FABRICS, true, Promise::Flushed, &["write", "flush"]),
        (FABRICS, false, Promise::Flushed, &["write", "flush"]),
    ] {
        let disk = disk(64, has_cache);
        let drive = SimDrive::new(&disk, |_| {});
        let mut rig = rig(&drive, transport);
        drive.fake().take_calls();
        let request = rig.request(Operation::Write { range: range(3, 2), bytes: rig.pattern(range(3, 2), 1), promise });
        rig.namespace.submit_plan(Now::default(), &mut Plan::from([request]));
        assert_eq!(drive.fake().take_calls(), commands[..1], "`submit_plan` itself sends the write");
        assert_eq!(rig.completions()[0].result, Ok(()));
        assert_eq!(drive.fake().take_calls(), commands[1..]);
        assert_eq!((disk.durable().used(), rig.namespace.geometry().durable_writes), (2, transport == PCIE));
    }
}

pub(crate) fn operation(rig: &Rig, kind: &str) -> Operation {
    let range = range(8, if kind.starts_with("split") { 70 } else { 1 });
    let write = |promise| Operation::Write { range, bytes: rig.pattern(range, 1), promise };
    match kind.trim_start_matches("split ") {
        "read" => Operation::Read { range, into: rig.buffer(range.count) },
        "write" => write(Promise::Accepted),
        "durable write" => write(Promise::Durable),
        "flushed write" => write(Promise::Flushed),
        "zeroes" => Operation::WriteZeroes { range },
        "trim" => Operation::Trim { range },
        _ => Operation::Flush,
    }
}

/// Returns the error of the request, and why the use of the namespace ends. A request has 10 s, and a trim any time.
fn expected(kind: &str, fault: FakeFault) -> (Option<DeviceError>, Option<DeviceError>) {
    let both = |error| (Some(error), Some(error));
    match fault {
        FakeFault::Status(WRITE_FAULT) => (Some(DeviceError::Nvme(NvmeStatus(WRITE_FAULT))), None),
        FakeFault::Status(0x083) => both(DeviceError::Nvme(NvmeStatus::RESERVATION_CONFLICT)),
        FakeFault::Full => (None, None),
        FakeFault::Stall(time) if time < 10 * SECOND || kind == "trim" => (None, None),
        FakeFault::Stall(time) if time < 30 * SECOND && kind.ends_with("read") => (Some(DeviceError::TimedOut), None),
        FakeFault::Stall(_) | FakeFault::Silence => both(DeviceError::TimedOut),
        _ => both(DeviceError::Gone),
    }
}

/// Returns false if the request has no such step.
fn inject(is_fabrics: bool, kind: &str, fault: FakeFault, step: u32) -> bool {
    let (case, disk) = (format!("{fault:?} at step {step} of a {kind}, fabrics: {is_fabrics}"), disk(256, true));
    let drive = SimDrive::new(&disk, |_| {});
    let device = connect(drive.options(is_fabrics)).unwrap();
    let (mut rig, mut other) = (attach(&drive, &device, 0), attach(&drive, &device, 1));
    let deadline = (kind != "trim").then(|| at(10 * SECOND).monotonic);
    let request = DeviceRequest { deadline, ..rig.request(operation(&rig, kind)) };
    let (arena, bytes) = (rig.arena.clone(), rig.arena.used_bytes());
    drive.fake().plan_fault(fault, step);
    let completions = run_for(&mut *rig.namespace, Plan::from([request]), 0..60);
    if drive.fake().cancel_fault() {
        return false;
    }
    let Ok([Completion { token: Token(1), result, operation }]) = <[_; 1]>::try_from(completions) else {
        panic!("{case}: the request does not complete exactly once");
    };
    assert_eq!((result.err(), device.failure()), expected(kind, fault), "{case}");
    assert_eq!(rig.namespace.in_flight(), 0, "{case}");
    if result.is_ok() && (kind.contains("flushed") || kind.contains("durable")) {
        assert_eq!(disk.durable().used() * base::BLOCK_SIZE, bytes, "{case}");
    }
    let has_ended = device.failure().is_some();
    let kept = if has_ended && operation.is_none() { bytes } else { 0 };
    // Nothing reconnects, although the drive is well again.
    drive.fake().set_fault(None);
    drive.fake().take_calls();
    assert_eq!(other.run(Operation::Flush).1.err(), has_ended.then_some(DeviceError::Gone), "{case}");
    drop((operation, rig, other, device));
    assert_eq!(drive.fake().take_calls().is_empty(), has_ended, "{case}: no command and no teardown follow the end");
    assert_eq!(arena.used_bytes(), kept, "{case}: an unanswered command keeps its buffer");
    true
}

#[test]
fn every_fault_at_every_step_of_every_request() {
    use FakeFault::*;
    let stalls = [1, 20, 50].map(|seconds| Stall(seconds * SECOND));
    let statuses = [WRITE_FAULT, 0x083, 0x00b, 0x370].map(Status);
    for (kind, steps) in [
        ("read", 3),
        ("split read", 7),
        ("write", 3),
        ("split durable write", 7),
        ("flushed write", 6),
        ("split flushed write", 10),
        ("zeroes", 3),
        ("trim", 3),
        ("flush", 3),
    ] {
        for fault in [Full, Silence, Reset, Disconnection, Removal].into_iter().chain(stalls).chain(statuses) {
            // Skip the durable writes over fabrics. The store uses a write and a flush there.
            for transport in [PCIE].into_iter().chain((!kind.contains("durable")).then_some(FABRICS)) {
                let count = (0..).take_while(|step| inject(transport, kind, fault, *step)).count();
                assert_eq!(count, steps, "{kind}, {fault:?}");
            }
        }
    }
}

#[test]
fn core_0_notices_a_loss_without_a_request_and_ends_the_requests_of_other_cores() {
    for fault in [FakeFault::Removal, FakeFault::Reset, FakeFault::Disconnection, FakeFault::Silence] {
        let drive = drive();
        let device = connect(drive.options(FABRICS)).unwrap();
        let (mut first, mut second) = (attach(&drive, &device, 0), attach(&drive, &device, 1));
        assert_eq!(first.namespace.next_deadline(), Some(at(SECOND / 100).monotonic));
        assert_eq!(second.namespace.next_deadline(), None);
        second.submit(operation(&second, "read"));
        drive.fake().set_fault(Some(fault));
        run_for(&mut *first.namespace, Plan::new(), 0..31);
        assert_eq!(second.completions()[0].result, Err(first.namespace.failure().expect("it is lost")));
    }
}

#[test]
fn a_pause_of_the_process_does_not_count_against_the_controller() {
    let drive = drive();
    let mut rig = rig(&drive, PCIE);
    drive.fake().set_fault(Some(FakeFault::Silence));
    rig.submit(Operation::Flush);
    for seconds in [0..1, 500..501] {
        assert!(run_for(&mut *rig.namespace, Plan::new(), seconds).is_empty());
    }
}

#[test]
fn an_event_brings_the_new_health_at_once_and_a_warning_is_logged() {
    let (mut logged, log) = std::io::pipe().unwrap();
    let logging = tracing::subscriber::set_default(tracing_subscriber::fmt().with_writer(Arc::new(log)).finish());
    let drive = drive();
    let queue = connect(drive.options(PCIE)).unwrap().attach(&QueueOptions::default()).unwrap();
    let DeviceQueue::Spdk(mut queue) = queue else { panic!("it is a queue of SPDK") };
    for (second, critical_warning) in [(0, 0), (1, 2)] {
        let health = NvmeHealth { kelvin: 350, critical_warning, ..NvmeHealth::default() };
        drive.fake().set_health(health);
        run_for(&mut queue, Plan::new(), second..second + 1);
        assert_eq!(queue.health(), Some(health));
    }
    drive.fake().set_health(NvmeHealth::default());
    run_for(&mut queue, Plan::new(), 2..20);
    assert_eq!(queue.health().unwrap().critical_warning, 2, "a refused log page ends no warning");
    drop(logging);
    let logged = std::io::read_to_string(&mut logged).unwrap();
    let warnings: Vec<&str> = logged.lines().filter(|line| line.contains("critical SMART warning")).collect();
    assert!(matches!(warnings[..], [line] if line.contains("the temperature is out of range")), "{logged}");
}

#[test]
fn memory_that_the_iommu_has_not_mapped_is_found_at_the_start() {
    let drive = drive();
    let (mut rig, mut times) = (rig(&drive, PCIE), (0..).map(|step| at(SECOND * step / 100)));
    let size = ArenaSize { bytes: 1 << 20, oversized_max: 0 };
    let mut arena = || arena_for(&mut *rig.namespace, &mut || times.next().unwrap(), CoreId(0), size);
    assert!(arena().is_ok());
    drive.fake().set_fault(Some(FakeFault::NoMappings));
    assert!(matches!(arena(), Err(ArenaError::Unreachable)));
}

#[test]
#[should_panic(expected = "is not registered with the device")]
fn a_buffer_outside_registered_memory_fails_an_assertion() {
    let into = arena::Arena::heap(CoreId(0), 4096).try_allocate(4096).unwrap();
    rig(&drive(), FABRICS).submit(Operation::Read { range: range(0, 1), into });
}

#[test]
fn an_unfit_namespace_is_refused_with_the_reason() {
    let refusal = |adjust: fn(&mut NvmeIdentity)| {
        let drive = SimDrive::new(&disk(64, true), adjust);
        connect(SpdkOptions { queues: 4, ..drive.options(FABRICS) }).unwrap_err()
    };
    assert!(refusal(|identity| identity.queue_pairs = 3).contains("has 3 I/O queue pairs, and each of 4 cores"));
    assert!(refusal(|identity| identity.sector_bytes = 520).contains("520 bytes"));
    assert!(refusal(|identity| identity.metadata_bytes = 8).contains("8 bytes of metadata"));
    assert!(refusal(|identity| identity.is_conventional = false).contains("zoned"));
    assert!(refusal(|identity| identity.reservations = false).contains("no reservations"));
    let drive = drive();
    let options = drive.options(FABRICS);
    let transport = options.transport.to_string().replace("ns:1", "ns:2").parse().unwrap();
    assert!(connect(SpdkOptions { transport, ..options }).unwrap_err().contains("no such namespace"));
}

#[test]
fn a_host_opens_a_namespace_once_at_a_time() {
    let drive = drive();
    let options = drive.options(FABRICS);
    let first = connect(options.clone()).unwrap();
    assert!(connect(options.clone()).unwrap_err().contains("another process"));
    let second_address = options.transport.to_string().replace("192.0.2.1", "192.0.2.2").parse().unwrap();
    let by_another_path = SpdkOptions { transport: second_address, ..options.clone() };
    assert!(connect(by_another_path).unwrap_err().contains("another process"));
    drop(first);
    connect(options).unwrap();
}

#[test]
fn a_target_with_short_transfers_can_be_reserved() {
    let drive = SimDrive::new(&disk(64, true), |identity| identity.transfer_bytes = 4096);
    rig(&drive, FABRICS).write(range(0, 3), 1, Promise::Flushed);
}

#[test]
fn runs_of_a_node_have_its_host_nqn_and_different_host_ids() {
    let drive = drive();
    for options in [drive.options(FABRICS), drive.options(FABRICS)] {
        connect(SpdkOptions { transport: options.transport.clone().for_node(base::NodeId(7)), ..options }).unwrap();
    }
    let [first, second] = &drive.fake().take_connections()[..] else { panic!("each run connects once") };
    let nqn = "nqn.2014-08.org.nvmexpress:uuid:706f6c6c-7578-4000-8000-000000000007";
    assert!(first.host_nqn == nqn && second.host_nqn == nqn && first.host_id != second.host_id);
}

#[test]
fn each_run_shuts_out_the_one_before_and_a_reader_shuts_out_nobody() {
    let drive = drive();
    for _ in 0..20 {
        let mut old = rig(&drive, FABRICS);
        let reader = connect(SpdkOptions { access: Access::ReadOnly, ..drive.options(FABRICS) }).unwrap();
        attach(&drive, &reader, 0).read(range(0, 1));
        old.write(range(0, 1), 1, Promise::Flushed);
        // The old run stays shut out when the new one has ended.
        drop(rig(&drive, FABRICS));
        assert_eq!(old.run(operation(&old, "write")).1, Err(DeviceError::Nvme(NvmeStatus::RESERVATION_CONFLICT)));
        assert_eq!(drive.fake().registrations(), (1, false));
    }
}

#[test]
fn a_run_waits_for_old_writes_however_long_they_take_and_wherever_the_run_before_it_died() {
    for step in 0.. {
        let drive = drive();
        connect(drive.options(FABRICS)).unwrap();
        drive.fake().delay_aborts(if step == 0 { 40 } else { 2 });
        drive.fake().plan_fault(FakeFault::Disconnection, step);
        if connect(drive.options(FABRICS)).is_ok() {
            return assert!(step > 50 && drive.fake().cancel_fault());
        }
        drive.fake().set_fault(None);
        connect(drive.options(FABRICS)).unwrap();
        assert_eq!(drive.fake().registrations(), (1, false), "step {step}");
    }
}

#[test]
fn attempts_that_die_at_the_same_step_again_and_again_do_not_fill_the_list_of_keys() {
    for step in 0..15 {
        let drive = drive();
        connect(drive.options(FABRICS)).unwrap();
        for _ in 0..40 {
            drive.fake().plan_fault(FakeFault::Disconnection, step);
            assert!(connect(drive.options(FABRICS)).unwrap_err().contains("was lost"), "step {step}");
            drive.fake().set_fault(None);
        }
        connect(drive.options(FABRICS)).unwrap();
        assert_eq!(drive.fake().registrations(), (1, false));
    }
}

#[test]
fn a_controller_that_falls_silent_while_it_starts_is_lost_and_not_away() {
    let drive = drive();
    for (fault, text) in [(FakeFault::Silence, "was lost"), (FakeFault::Disconnection, "cannot reach")] {
        drive.fake().set_fault(Some(fault));
        assert!(connect(drive.options(FABRICS)).unwrap_err().contains(text));
    }
}

#[test]
fn an_exit_does_not_wait_for_a_late_trim() {
    let drive = drive();
    let queue = connect(drive.options(PCIE)).unwrap().attach(&QueueOptions::default()).unwrap();
    let DeviceQueue::Spdk(mut queue) = queue else { panic!("it is a queue of SPDK") };
    let (class, operation) = (nvme_plan::Class::Background, Operation::Trim { range: range(0, 1) });
    queue.submit(Now::default(), DeviceRequest { token: Token(0), class, deadline: None, operation }).unwrap();
    queue.prepare_exit();
    drop(queue);
    assert_eq!(drive.fake().take_calls(), ["deallocate"]);
}

#[test]
fn a_queue_waits_until_the_target_has_freed_its_id() {
    let drive = drive();
    let device = connect(drive.options(FABRICS)).unwrap();
    drive.fake().set_fault(Some(FakeFault::QueueIdInUse));
    attach(&drive, &device, 0).write(range(0, 1), 1, Promise::Flushed);
    drive.fake().set_fault(Some(FakeFault::Disconnection));
    drive.fake().take_calls();
    assert!(device.attach(&QueueOptions::default()).is_err());
    assert_eq!(drive.fake().take_calls(), ["refuse queue"], "it does not wait for a target that is gone");
}
