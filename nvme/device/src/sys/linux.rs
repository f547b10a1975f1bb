//! System calls of Linux: O_DIRECT, vectored writes with RWF_DSYNC, fallocate, memfd, and facts from /proc and /sys.

use rustix::fs::{FallocateFlags, IFlags, OFlags};
use rustix::io::{IoSlice, ReadWriteFlags};
use rustix::ioctl::{Opcode, Setter, ioctl, opcode};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};

/// Largest number of pieces in one call (UIO_MAXIOV).
const PIECES_MAX: usize = 1024;

/// The first version of Linux whose ext4 uses large folios. No interface tells whether a file has them.
const EXT4_LARGE_FOLIOS_SINCE: (u32, u32) = (6, 16);

/// A write can be durable by itself (RWF_DSYNC).
pub(crate) const DURABLE_WRITES: bool = true;

/// Makes a file in memory without a name. It ends with its last descriptor.
pub(crate) fn memory_file(name: &str) -> io::Result<File> {
    Ok(File::from(rustix::fs::memfd_create(name, rustix::fs::MemfdFlags::CLOEXEC)?))
}

/// Opens a file with O_DIRECT. File systems without it return EINVAL, here or at the first transfer.
pub(crate) fn open_direct(options: &mut std::fs::OpenOptions, path: &Path, exclusive: bool) -> io::Result<File> {
    let mut flags = OFlags::DIRECT;
    if exclusive {
        flags |= OFlags::EXCL;
    }
    options.custom_flags(flags.bits() as i32).open(path)
}

pub(crate) fn open_plain(options: &mut std::fs::OpenOptions, path: &Path, exclusive: bool) -> io::Result<File> {
    let flags = if exclusive { OFlags::EXCL } else { OFlags::empty() };
    options.custom_flags(flags.bits() as i32).open(path)
}

/// Returns a path by which the open file can be opened again, even if it was renamed.
pub(crate) fn path_of(file: &File) -> Option<PathBuf> {
    Some(PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))).filter(|path| path.exists())
}

/// Switches the descriptor to transfers through the page cache. It keeps its lock.
pub(crate) fn leave_direct(file: &File) -> io::Result<()> {
    let flags = rustix::fs::fcntl_getfl(file)?;
    Ok(rustix::fs::fcntl_setfl(file, flags - OFlags::DIRECT)?)
}

/// Returns whether the error means that the file system has no O_DIRECT, or needs a larger alignment.
pub(crate) fn refuses_direct(error: &io::Error) -> bool {
    const EINVAL: i32 = 22;
    error.raw_os_error() == Some(EINVAL)
}

/// Writes the pieces one after the other, beginning at `at`. `durable`: they are on the medium when the call returns.
pub(crate) fn write_pieces(file: &File, pieces: &mut [IoSlice<'_>], mut at: u64, durable: bool) -> io::Result<()> {
    let flags = if durable { ReadWriteFlags::DSYNC } else { ReadWriteFlags::empty() };
    let mut rest = pieces;
    while !rest.is_empty() {
        let count = rest.len().min(PIECES_MAX);
        let written = match rustix::io::pwritev2(file, &rest[..count], at, flags) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => written,
            Err(rustix::io::Errno::INTR) => continue,
            Err(error) => return Err(error.into()),
        };
        at += written as u64;
        IoSlice::advance_slices(&mut rest, written);
    }
    Ok(())
}

/// Drops the flushed pages of a range from the page cache. The length 0 stands for the rest of the file.
pub(crate) fn evict(file: &File, at: u64, bytes: u64) -> io::Result<()> {
    Ok(rustix::fs::fadvise(file, at, std::num::NonZero::new(bytes), rustix::fs::Advice::DontNeed)?)
}

/// Frees the space of the bytes. They read as zeroes from then on.
pub(crate) fn punch_hole(file: &File, at: u64, bytes: u64) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    Ok(rustix::io::retry_on_intr(|| rustix::fs::fallocate(file, flags, at, bytes))?)
}

/// On a block device, discards the bytes. In a file, punches a hole. A block device gets no hole, because Linux would
/// make the drive write zeroes.
#[allow(unsafe_code)]
pub(crate) fn trim(file: &File, at: u64, bytes: u64) -> io::Result<()> {
    const BLKDISCARD: Opcode = opcode::none(0x12, 119);
    if !file.metadata()?.file_type().is_block_device() {
        return punch_hole(file, at, bytes);
    }
    // SAFETY: BLKDISCARD only reads its argument, which is the start and the length as two u64.
    Ok(unsafe { ioctl(file, Setter::<BLKDISCARD, [u64; 2]>::new([at, bytes])) }?)
}

/// Allocates space for the bytes, and extends the file if necessary.
pub(crate) fn allocate(file: &File, at: u64, bytes: u64) -> io::Result<()> {
    Ok(rustix::io::retry_on_intr(|| rustix::fs::fallocate(file, FallocateFlags::empty(), at, bytes))?)
}

/// Returns whether the error means that the file system has no `fallocate`, as FUSE, ext2 and some NFS mounts.
pub(crate) fn lacks_allocation(error: &io::Error) -> bool {
    const ENOSYS: i32 = 38;
    const EOPNOTSUPP: i32 = 95;
    matches!(error.raw_os_error(), Some(ENOSYS | EOPNOTSUPP))
}

/// Returns whether the file is overwritten in place although its file system copies on write.
pub(crate) fn is_overwritten_in_place(file: &File) -> bool {
    rustix::fs::ioctl_getflags(file).is_ok_and(|flags| flags.contains(IFlags::NOCOW))
}

/// Switches copy-on-write off for an empty file.
pub(crate) fn overwrite_in_place(file: &File) -> io::Result<()> {
    let flags = rustix::fs::ioctl_getflags(file)?;
    Ok(rustix::fs::ioctl_setflags(file, flags | IFlags::NOCOW)?)
}

/// Restricts the calling thread to these CPUs. A container may not allow that.
pub(crate) fn place_thread(cpus: &[usize]) {
    let mut set = rustix::thread::CpuSet::new();
    for cpu in cpus.iter().filter(|cpu| **cpu < rustix::thread::CpuSet::MAX_CPU) {
        set.set(*cpu);
    }
    if let Err(error) = rustix::thread::sched_setaffinity(None, &set) {
        tracing::warn!(%error, ?cpus, "the I/O thread could not be restricted to these CPUs");
    }
}

/// Returns the process that holds a lock on the file, if the kernel shows it.
pub(crate) fn lock_holder(file: &File) -> Option<u32> {
    let metadata = file.metadata().ok()?;
    let (major, minor) = (rustix::fs::major(metadata.dev()), rustix::fs::minor(metadata.dev()));
    let inode = format!("{major:02x}:{minor:02x}:{}", metadata.ino());
    find_holder(&std::fs::read_to_string("/proc/locks").ok()?, &inode)
}

/// Parses lines such as `1: FLOCK  ADVISORY  WRITE 4711 fe:00:1234 0 EOF`. Lines of waiting processes have `->` behind
/// the number.
fn find_holder(locks: &str, inode: &str) -> Option<u32> {
    locks.lines().find_map(|line| {
        let mut words = line.split_whitespace().skip(1);
        if words.next()? != "FLOCK" {
            return None;
        }
        let (pid, place) = (words.nth(2)?, words.next()?);
        if place == inode { pid.parse().ok() } else { None }
    })
}

/// Takes a name that one process of the network namespace can have at a time. The name is free when the socket closes.
pub(crate) fn claim_name(name: &str) -> io::Result<UnixDatagram> {
    UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name)?)
}

/// Properties of a block device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BlockDevice {
    pub(crate) volatile_write_cache: bool,
    pub(crate) trims: bool,
    pub(crate) logical_block: u32,
    pub(crate) write_unit: u32,
}

pub(crate) fn block_device(file: &File) -> io::Result<BlockDevice> {
    let base = sysfs_folder(file.metadata()?.rdev());
    Ok(BlockDevice {
        // If the kernel does not know the cache, it is assumed to be volatile.
        volatile_write_cache: queue_attribute(&base, "write_cache").as_deref() != Some("write through"),
        trims: queue_attribute(&base, "discard_max_bytes")
            .and_then(|bytes| bytes.parse::<u64>().ok())
            .is_some_and(|bytes| bytes > 0),
        logical_block: rustix::fs::ioctl_blksszget(file)?,
        write_unit: queue_attribute(&base, "minimum_io_size").and_then(|bytes| bytes.parse().ok()).unwrap_or(0),
    })
}

/// Returns whether the device of a file carries out a durable write as one command: it has FUA (force unit access), or
/// no volatile cache. Returns `None` if the kernel does not say.
pub(crate) fn forces_unit_access(file: &File) -> Option<bool> {
    let metadata = file.metadata().ok()?;
    let device = if metadata.file_type().is_block_device() { metadata.rdev() } else { metadata.dev() };
    one_command(&sysfs_folder(device))
}

fn one_command(base: &Path) -> Option<bool> {
    let fua = queue_attribute(base, "fua")?;
    Some(fua == "1" || queue_attribute(base, "write_cache").as_deref() == Some("write through"))
}

/// Returns whether writes to the file get large folios, and never wait while the device reads such a folio. They do wait
/// if the device needs *stable writes*, for example to compute a checksum.
pub(crate) fn has_large_folios(file: &File) -> bool {
    let Ok(metadata) = file.metadata() else { return false };
    let is_ext4 = rustix::fs::fstatfs(file).is_ok_and(|facts| facts.f_type == libc::EXT4_SUPER_MAGIC);
    let version = kernel_version(&rustix::system::uname().release().to_string_lossy());
    let stable_writes = queue_attribute(&sysfs_folder(metadata.dev()), "stable_writes");
    is_ext4 && version >= Some(EXT4_LARGE_FOLIOS_SINCE) && stable_writes.as_deref() == Some("0")
}

/// Parses the first two numbers of a release such as `6.16.3-1-generic`.
fn kernel_version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|letter: char| !letter.is_ascii_digit()).map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}

fn sysfs_folder(device: u64) -> PathBuf {
    format!("/sys/dev/block/{}:{}", rustix::fs::major(device), rustix::fs::minor(device)).into()
}

/// Reads an attribute of a device's queue. A partition has the queue of its disk.
fn queue_attribute(base: &Path, name: &str) -> Option<String> {
    let own = std::fs::read_to_string(base.join("queue").join(name));
    let text = own.or_else(|_| std::fs::read_to_string(base.join("../queue").join(name)));
    text.ok().map(|text| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_holder_of_a_lock_is_found_among_others() {
        let locks = "1: POSIX  ADVISORY  WRITE 11 fe:00:1234 0 EOF\n\
                     2: FLOCK  ADVISORY  WRITE 4711 fe:00:1234 0 EOF\n\
                     2: -> FLOCK  ADVISORY  WRITE 4712 fe:00:1234 0 EOF\n\
                     3: FLOCK  ADVISORY  READ 13 fe:00:99 0 EOF\n";
        assert_eq!(find_holder(locks, "fe:00:1234"), Some(4711));
        assert_eq!(find_holder(locks, "fe:00:99"), Some(13));
        assert_eq!(find_holder(locks, "fe:00:9"), None);
        assert_eq!(find_holder("garbage\n1: FLOCK\n", "fe:00:9"), None);
    }

    #[test]
    fn versions_of_the_kernel_are_compared_as_numbers() {
        assert!(kernel_version("6.8.0-45-generic") < Some(EXT4_LARGE_FOLIOS_SINCE));
        assert_eq!(kernel_version("6.16-rc1"), Some((6, 16)));
        assert_eq!(kernel_version("custom"), None);
    }

    #[test]
    fn one_command_makes_a_write_durable_where_the_queue_says_so() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().join("queue");
        let (disk, partition) = (root.join("disk"), root.join("disk/part"));
        std::fs::create_dir_all(disk.join("queue")).unwrap();
        std::fs::create_dir_all(&partition).unwrap();
        assert_eq!(one_command(&disk), None, "an old kernel, or no block device");
        for (fua, cache, expected) in
            [("0", "write back", false), ("1", "write back", true), ("0", "write through", true)]
        {
            std::fs::write(disk.join("queue/fua"), format!("{fua}\n")).unwrap();
            std::fs::write(disk.join("queue/write_cache"), format!("{cache}\n")).unwrap();
            assert_eq!((one_command(&disk), one_command(&partition)), (Some(expected), Some(expected)));
        }
        std::fs::remove_dir_all(&root).unwrap();
    }
}
