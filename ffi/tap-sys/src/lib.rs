//! Attaches to a queue of a TAP device of Linux.
//!
//! These few calls of `ioctl` are all the unsafe code that the port `tap` in `dataplane/port` needs. The libraries for
//! TAP devices also create and configure the device, which is the operator's task here. Tests: `dataplane/port/tests`.

use std::fs::File;
use std::io;

/// Bytes of `struct virtio_net_hdr`, which precedes each frame in both directions.
pub const VIRTIO_HEADER: usize = 10;

/// Opens one more queue of the existing device. Reads and writes do not block. The kernel may leave TCP checksums
/// incomplete and segments uncut, and accepts such frames too.
#[cfg(target_os = "linux")]
pub fn attach_tap_queue(name: &str, is_multi_queue: bool) -> io::Result<File> {
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::OpenOptionsExt;
    let check = |result| if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) };
    // SAFETY: the struct consists of numbers and a pointer, and all of them may be zero.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    let place = request.ifr_name[..libc::IFNAMSIZ - 1].get_mut(..name.len()).ok_or(io::ErrorKind::NotFound)?;
    place.iter_mut().zip(name.bytes()).for_each(|(place, byte)| *place = byte as libc::c_char);
    // TUNSETIFF would create a device that is missing.
    // SAFETY: the name ends with a zero, because its last byte was not written.
    if unsafe { libc::if_nametoindex(request.ifr_name.as_ptr()) } == 0 {
        return Err(io::ErrorKind::NotFound.into());
    }
    let queues = if is_multi_queue { libc::IFF_MULTI_QUEUE } else { 0 };
    request.ifr_ifru.ifru_flags = (libc::IFF_TAP | libc::IFF_NO_PI | libc::IFF_VNET_HDR | queues) as libc::c_short;
    let file = File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open("/dev/net/tun")?;
    // SAFETY: the call reads and writes one `ifreq`.
    check(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, &raw mut request) })?;
    // The device remembers the length that its last user has set.
    let header = VIRTIO_HEADER as libc::c_int;
    // SAFETY: the call reads one `int`.
    check(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETVNETHDRSZ, &raw const header) })?;
    let offloads = libc::c_ulong::from(libc::TUN_F_CSUM | libc::TUN_F_TSO4 | libc::TUN_F_TSO6);
    // SAFETY: the argument is a number, and no pointer.
    check(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETOFFLOAD, offloads) })?;
    Ok(file)
}

#[cfg(not(target_os = "linux"))]
pub fn attach_tap_queue(_: &str, _: bool) -> io::Result<File> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux has such TAP devices"))
}
