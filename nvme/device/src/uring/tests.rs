//! Cases that the store suite cannot produce: a kernel that does not answer, a sleeping loop, and a system without
//! io_uring.

use super::*;
use crate::file_options::FileOptions;
use crate::{Device, DeviceOpenError, DeviceOpenOptions, Engine};
use arena::Arena;
use base::{BLOCK_SIZE, Block, BlockRange, CoreId, WallMillis};
use nvme_plan::{Class, Promise, Token};
use rustix::event::{PollFd, PollFlags, poll};
use std::fs::File;

/// The open file has no name.
fn open(engine: Engine) -> Result<Device, DeviceOpenError> {
    let folder = tempfile::tempdir().unwrap();
    let file =
        FileOptions { create: Some(64 * BLOCK_SIZE as u64), ..FileOptions::new(folder.path().join("namespace")) };
    crate::open(&DeviceOpenOptions::File { file, engine })
}

fn attach() -> UringNamespace {
    let device = open(Engine::Uring).unwrap();
    UringNamespace::attach(device.file().unwrap().clone(), &[0]).unwrap()
}

fn now(nanos: u64) -> Now {
    Now { monotonic: Monotonic(nanos), wall: WallMillis(0) }
}

fn range(start: u64, count: u32) -> BlockRange {
    BlockRange::new(Block(start), count)
}

fn request(token: u64, operation: Operation) -> DeviceRequest {
    DeviceRequest { token: Token(token), class: Class::Commit, deadline: None, operation }
}

fn wait(queue: &mut UringNamespace) -> Completion {
    let (start, mut completions) = (Instant::now(), Vec::new());
    while queue.poll(now(0), 1, &mut completions) == 0 {
        assert!(start.elapsed() < Duration::from_secs(10), "the ring does not answer");
        std::thread::yield_now();
    }
    completions.remove(0)
}

/// Connects the queue to one end of a socket pair. A read there ends when the test writes to the other end.
fn never_answering(queue: &mut UringNamespace) -> File {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair().unwrap();
    queue.ring.submitter().unregister_files().unwrap();
    queue.ring.submitter().register_files(&[ours.as_raw_fd()]).unwrap();
    queue.nowait = false;
    File::from(OwnedFd::from(theirs))
}

#[test]
fn a_timed_out_read_keeps_its_buffer_until_the_kernel_is_done() {
    use std::io::Write;
    let mut queue = attach();
    let mut other_end = never_answering(&mut queue);
    let arena = Arena::heap(CoreId(0), 1 << 20);
    let into = arena.try_allocate(BLOCK_SIZE).unwrap();
    let mut read = request(7, Operation::Read { range: range(0, 1), into });
    read.deadline = Some(Monotonic(1000));
    assert!(queue.submit(now(1), read).is_ok());
    assert_eq!(queue.next_deadline(), Some(Monotonic(1000)));
    let mut completions = Vec::new();
    assert_eq!(queue.poll(now(999), 8, &mut completions), 0);
    assert_eq!(queue.poll(now(1000), 8, &mut completions), 1);
    assert_eq!((completions[0].token, completions[0].result), (Token(7), Err(DeviceError::TimedOut)));
    assert!(completions[0].operation.is_none());
    assert_eq!((queue.in_flight(), queue.in_flight.held()), (0, 1));
    assert_eq!(arena.used_bytes(), BLOCK_SIZE, "the kernel may still write there");
    other_end.write_all(&[1; BLOCK_SIZE]).unwrap();
    let start = Instant::now();
    while queue.counts().late == 0 {
        assert_eq!(queue.poll(now(2000), 8, &mut completions), 0);
        assert!(start.elapsed() < Duration::from_secs(10));
    }
    assert_eq!((queue.in_flight.held(), arena.used_bytes()), (0, 0));
}

#[test]
fn closing_gives_the_buffers_of_a_timed_out_read_up() {
    let mut queue = attach();
    let _other_end = never_answering(&mut queue);
    let arena = Arena::heap(CoreId(0), 1 << 20);
    let into = arena.try_allocate(BLOCK_SIZE).unwrap();
    let mut read = request(7, Operation::Read { range: range(0, 1), into });
    read.deadline = Some(Monotonic(1));
    assert!(queue.submit(now(0), read).is_ok());
    assert_eq!(queue.poll(now(2), 8, &mut Vec::new()), 1);
    let start = Instant::now();
    drop(queue);
    assert!(start.elapsed() < Duration::from_secs(1), "what timed out is not waited for");
    assert_eq!(arena.used_bytes(), BLOCK_SIZE, "given up, not given back");
}

#[test]
fn a_completion_wakes_a_loop_that_announced_its_sleep() {
    let mut queue = attach();
    let watched = |queue: &UringNamespace, millis: i64| {
        let descriptor = queue.wake_descriptor();
        let timeout = rustix::event::Timespec { tv_sec: 0, tv_nsec: millis * 1_000_000 };
        poll(&mut [PollFd::new(&descriptor, PollFlags::IN)], Some(&timeout)).unwrap()
    };
    for round in 0..3 {
        assert!(queue.submit(now(0), request(round, Operation::Flush)).is_ok());
        wait(&mut queue);
        assert_eq!(watched(&queue, 0), 0, "an awake loop is not signalled");
        queue.announce_sleep(true);
        assert!(queue.submit(now(0), request(round, Operation::Flush)).is_ok());
        assert_eq!(watched(&queue, 900), 1, "the flush in a worker thread wakes the loop");
        queue.announce_sleep(false);
        // The loop watches for edges, but this test looks at the level.
        assert_eq!(rustix::io::read(&queue.eventfd, &mut [0u8; 8]), Ok(8));
        wait(&mut queue);
    }
    assert_eq!(queue.counts().worker_operations, 6);
}

#[test]
fn writes_over_written_blocks_are_not_punted() {
    let arena = Arena::heap(CoreId(0), 1 << 20);
    let mut queue = attach();
    let direct = queue.file.is_direct();
    for (round, promise) in (0..40).zip([Promise::Accepted, Promise::Durable].into_iter().cycle()) {
        if round == 4 {
            // The first round allocates space, which may have to wait.
            queue.counts.punted = 0;
        }
        let bytes = arena.copy(&[round as u8; 4 * BLOCK_SIZE]).unwrap();
        let write = Operation::Write { range: range(round % 2 * 4, 4), bytes, promise };
        assert!(queue.submit(now(0), request(round, write)).is_ok());
        assert_eq!(wait(&mut queue).result, Ok(()));
    }
    if direct {
        assert_eq!(queue.counts().punted, 0);
    } else {
        println!("skipped: {} has no O_DIRECT", std::env::temp_dir().display());
    }
}

fn flushed_write(arena: &Arena, token: u64, blocks: u32) -> DeviceRequest {
    let bytes = arena.copy(&vec![7; blocks as usize * BLOCK_SIZE]).unwrap();
    request(token, Operation::Write { range: range(0, blocks), bytes, promise: Promise::Flushed })
}

#[test]
fn a_write_and_its_flush_wake_the_loop_once() {
    let arena = Arena::heap(CoreId(0), 1 << 20);
    let mut queue = attach();
    if !queue.chains {
        println!("skipped: the kernel cannot leave out an answer");
        return;
    }
    for token in 0..20 {
        queue.announce_sleep(true);
        assert!(queue.submit(now(0), flushed_write(&arena, token, 2)).is_ok());
        let mut signals = [0; 8];
        let start = Instant::now();
        while rustix::io::read(&queue.eventfd, &mut signals).is_err() {
            assert!(start.elapsed() < Duration::from_secs(10), "nothing wakes the loop");
        }
        assert_eq!(u64::from_ne_bytes(signals), 1);
        queue.announce_sleep(false);
        let mut completions = Vec::new();
        assert_eq!(queue.poll(now(0), 8, &mut completions), 1, "the completion is there before the wake");
        assert_eq!((completions[0].token, completions[0].result), (Token(token), Ok(())));
        assert_eq!(arena.used_bytes(), 2 * BLOCK_SIZE, "the completion has the buffer");
    }
    assert_eq!(queue.counts().punted, 0);
}

/// The file of the transfers is replaced by one that refuses all writes, and by a socket that takes only a part.
#[test]
fn a_failed_or_short_write_is_not_flushed_and_fails_once() {
    let arena = Arena::heap(CoreId(0), 8 << 20);
    for is_short in [false, true] {
        for chains in [true, false] {
            let mut queue = attach();
            queue.chains &= chains;
            let (ours, _theirs) = std::os::unix::net::UnixStream::pair().unwrap();
            ours.set_nonblocking(true).unwrap();
            let read_only = File::open("/proc/self/exe").unwrap();
            let transfers = if is_short { ours.as_raw_fd() } else { read_only.as_raw_fd() };
            // A flush of a socket fails, so the result tells whether there was one.
            let descriptors = [transfers, ours.as_raw_fd()];
            queue.ring.submitter().unregister_files().unwrap();
            queue.ring.submitter().register_files(&descriptors).unwrap();
            assert!(queue.submit(now(0), flushed_write(&arena, 1, 64)).is_ok());
            let expected = if is_short { EIO } else { libc::EBADF as u32 };
            assert_eq!(wait(&mut queue).result, Err(DeviceError::Errno(expected)));
            // A second answer would find an empty slot, and fail an assertion.
            assert!(queue.submit(now(0), request(2, Operation::Flush)).is_ok());
            let flushed = wait(&mut queue);
            assert_eq!((flushed.token, flushed.result), (Token(2), Err(DeviceError::Errno(libc::EINVAL as u32))));
            assert_eq!((queue.in_flight(), arena.used_bytes()), (0, 0));
        }
    }
}

#[test]
fn a_chain_that_the_kernel_has_cut_is_never_complete() {
    let arena = Arena::heap(CoreId(0), 1 << 20);
    let mut queue = attach();
    if !queue.chains {
        println!("skipped: the kernel cannot leave out an answer");
        return;
    }
    assert!(queue.take(flushed_write(&arena, 1, 1)).is_ok());
    // SAFETY: the kernel takes one of the two entries. What they point to stays in place, because the queue holds it.
    let taken = unsafe { queue.ring.submitter().enter::<libc::sigset_t>(1, 0, 0, None) };
    assert_eq!((taken.unwrap(), queue.ring.submission().len()), (1, 1));
    queue.give_up_cut_chain(1);
    let completion = wait(&mut queue);
    assert_eq!((completion.token, completion.result), (Token(1), Err(DeviceError::TimedOut)));
    // The flush is sent alone now. Its answer is that of nobody.
    assert!(queue.submit(now(1), request(2, Operation::Flush)).is_ok());
    assert_eq!((wait(&mut queue).token, queue.in_flight()), (Token(2), 0));
    assert_eq!((queue.in_flight.held(), arena.used_bytes()), (1, BLOCK_SIZE), "the kernel may still read the buffer");
}

/// Forbids io_uring_setup to the calling thread, as a container's seccomp profile does.
fn forbid_io_uring(errno: i32) {
    const ALLOW: u32 = 0x7fff_0000;
    const ERRNO: u32 = 0x0005_0000;
    let load_number = libc::sock_filter { code: 0x20, jt: 0, jf: 0, k: 0 };
    let is_setup = libc::sock_filter { code: 0x15, jt: 0, jf: 1, k: libc::SYS_io_uring_setup as u32 };
    let returns = |k| libc::sock_filter { code: 0x06, jt: 0, jf: 0, k };
    let mut program = [load_number, is_setup, returns(ERRNO | errno as u32), returns(ALLOW)];
    let filter = libc::sock_fprog { len: program.len() as u16, filter: program.as_mut_ptr() };
    // SAFETY: both calls only read their arguments, which live until they return; the filter binds this thread alone.
    unsafe {
        assert_eq!(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 0);
        assert_eq!(libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &filter), 0);
    }
}

#[test]
fn where_io_uring_is_refused_a_thread_takes_over() {
    for errno in [libc::EPERM, libc::ENOSYS] {
        let refused = move || {
            forbid_io_uring(errno);
            match open(Engine::Uring) {
                Err(DeviceOpenError::UringRefused { reason }) => assert!(!reason.is_empty()),
                other => panic!("{other:?}"),
            }
            let device = open(Engine::Automatic).unwrap();
            assert!(device.to_string().contains("an I/O thread"), "{device}");
            let mut queue = device.attach(&crate::QueueOptions::default()).unwrap();
            assert!(queue.submit(now(0), request(1, Operation::Flush)).is_ok());
            while queue.poll(now(0), 1, &mut Vec::new()) == 0 {
                std::thread::yield_now();
            }
        };
        std::thread::spawn(refused).join().unwrap();
    }
}
