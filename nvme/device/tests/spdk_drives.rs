//! Several drives with SPDK in one process, over the fake.

use crate::spdk_fake::{FABRICS, PCIE, attach, connect, disk, drive, operation, rig, run_for};
use crate::suite::{Rig, range};
use nvme_plan::{Operation, Plan, Promise};
use pollux_nvme_device::spdk::{SimDrive, SpdkOptions};
use pollux_nvme_device::{Device, DeviceQueue, QueueOptions};
use spdk_sys::NvmeHealth;
use spdk_sys::fake::FakeFault;

fn write_and_read(rig: &mut Rig, version: u64) {
    rig.write(range(5, 2), version, Promise::Flushed);
    assert!(*rig.read(range(5, 2)) == *rig.pattern(range(5, 2), version));
}

#[test]
fn eleven_of_twelve_drives_fail_in_turn_and_the_others_go_on_with_their_memory() {
    use FakeFault::*;
    let drives: Vec<SimDrive> = (0..12).map(|_| drive()).collect();
    let mut rigs: Vec<Rig> = drives.iter().zip([PCIE, FABRICS].repeat(6)).map(|(drive, on)| rig(drive, on)).collect();
    for (index, fault) in [Removal, Silence, Reset, Disconnection, Status(0x370)].repeat(3)[..11].iter().enumerate() {
        let mut failing = rigs.remove(0);
        let read = Operation::Read { range: range(100, 70), into: failing.buffer(70) };
        let operations = [operation(&failing, "write"), read, Operation::Flush, Operation::Trim { range: range(0, 1) }];
        let plan = Plan::from(operations.map(|operation| failing.request(operation)));
        drives[index].fake().plan_fault(*fault, 0);
        let completions = run_for(&mut *failing.namespace, plan, 0..40);
        assert_eq!(completions.len(), 4, "{fault:?}");
        assert!(completions.iter().any(|completion| completion.result.is_err()), "{fault:?}");
        assert!(failing.namespace.failure().is_some(), "{fault:?}");
        let arena = failing.arena.clone();
        drives[index].fake().take_calls();
        drop(failing);
        assert!(drives[index].fake().take_calls().is_empty(), "{fault:?}: a teardown would wait for the drive");
        for (rig, version) in rigs.iter_mut().zip(12 * index as u64..) {
            let own = std::mem::replace(&mut rig.arena, arena.clone());
            write_and_read(rig, version);
            rig.arena = own;
        }
    }
    assert!(drives[11].fake().take_calls().contains(&"write"));
}

#[test]
fn memory_stays_registered_when_its_drive_is_closed() {
    let drives = [drive(), drive()];
    let arena = rig(&drives[0], PCIE).arena;
    assert!(drives[0].fake().take_calls().contains(&"disconnect"));
    let mut later = rig(&drives[1], FABRICS);
    later.arena = arena;
    write_and_read(&mut later, 1);
}

/// Two namespaces of one controller.
fn pair(is_fabrics: bool) -> ([SimDrive; 2], [SpdkOptions; 2]) {
    let drives = [1, 2].map(|id| SimDrive::new(&disk(256, true), |identity| identity.namespace_id = id));
    let first = drives[0].options(is_fabrics);
    let second = drives[1].options_beside(&first);
    (drives, [first, second])
}

#[test]
fn two_namespaces_on_pcie_share_the_controller_and_its_fate() {
    let (drives, options) = pair(PCIE);
    let devices = options.map(|options| connect(options).unwrap());
    assert_eq!(drives[0].fake().take_connections().len(), 1, "a second reset would end the commands of the first");
    let mut rigs = [0, 1].map(|index| attach(&drives[index], &devices[index], 0));
    rigs[0].write(range(5, 2), 1, Promise::Flushed);
    write_and_read(&mut rigs[1], 2);
    assert!(*rigs[0].read(range(5, 2)) == *rigs[0].pattern(range(5, 2), 1));
    drives[0].fake().set_fault(Some(FakeFault::Removal));
    run_for(&mut *rigs[0].namespace, Plan::new(), 1..2);
    assert!(devices.iter().all(|device| device.failure().is_some()));
}

#[test]
fn a_controller_serves_each_namespace_once_and_ends_with_the_last() {
    let (drives, [first, second]) = pair(PCIE);
    let with_queues = |options: &SpdkOptions, queues| connect(SpdkOptions { queues, ..options.clone() });
    let device = with_queues(&first, 5).unwrap();
    assert!(with_queues(&first, 1).unwrap_err().contains("named twice"));
    assert!(with_queues(&second, 4).unwrap_err().contains("has 8 I/O queue pairs, and each of 9 cores"));
    let other = with_queues(&second, 3).unwrap();
    drop(device);
    write_and_read(&mut attach(&drives[1], &other, 0), 1);
    drop(with_queues(&first, 5).unwrap());
    assert!(!drives[0].fake().take_calls().contains(&"disconnect"));
    drop(other);
    assert_eq!(drives[0].fake().take_calls(), ["disconnect"]);
}

#[test]
fn each_namespace_of_a_controller_learns_its_health() {
    let (drives, options) = pair(PCIE);
    let health = NvmeHealth { percentage_used: 7, ..NvmeHealth::default() };
    drives[0].fake().set_health(health);
    let devices = options.map(|options| connect(options).unwrap());
    let mut queues = devices.each_ref().map(|device| device.attach(&QueueOptions::default()).unwrap());
    // Each queue may take the answer that the other one waits for.
    for second in 0..100 {
        queues.iter_mut().for_each(|queue| drop(run_for(queue, Plan::new(), second..second + 1)));
    }
    assert_eq!(devices.each_ref().map(Device::failure), [None, None]);
    assert!(queues.iter().all(|queue| matches!(queue, DeviceQueue::Spdk(queue) if queue.health() == Some(health))));
}

#[test]
fn two_namespaces_of_a_target_have_a_reservation_and_a_fate_each() {
    let (drives, options) = pair(FABRICS);
    let devices = options.map(|options| connect(options).unwrap());
    assert!(drives.iter().all(|drive| drive.fake().registrations() == (1, false)));
    let mut rigs = [0, 1].map(|index| attach(&drives[index], &devices[index], 0));
    drives[1].fake().plan_fault(FakeFault::Status(0x00b), 0);
    let write = operation(&rigs[1], "write");
    assert!(rigs[1].run(write).1.is_err() && devices[1].failure().is_some());
    write_and_read(&mut rigs[0], 1);
}
