//! The port `tap`: the kernel is the other end of the link.
//!
//! Each frame costs one system call, and the kernel copies it. A virtio-net header precedes it (virtio 1.2, section
//! 5.1.6). So neither end calculates TCP checksums, and a frame may hold a segment of 64 KiB.

use crate::bond::queue::Member;
use crate::interface::{Port, PortCounts, PortFacts, PortLoss};
use base::Monotonic;
use packet::{Burst, ETHERNET_HEADER, Offloads, OutgoingFrame, ReceivedFrame, Transmit, VLAN_TAG};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::Range;
use tap_sys::{VIRTIO_HEADER, attach_tap_queue};

pub(crate) const TAP_OFFLOADS: Offloads = Offloads { checksum: true, segmentation: true };
/// Bytes of the longest frame: the longest payload of IPv6, and its headers.
pub(crate) const TAP_FRAME_MAX: usize = ETHERNET_HEADER + VLAN_TAG + 40 + u16::MAX as usize;
/// A burst ends when it has this many bytes, so that they are still in the CPU's cache when the stack copies them.
const BURST_BYTES: usize = 256 << 10;

/// The flags of the header.
const NEEDS_CSUM: u8 = 1;
const DATA_VALID: u8 = 2;
/// The kinds of segmentation.
const GSO_NONE: u8 = 0;
const GSO_TCPV4: u8 = 1;
const GSO_TCPV6: u8 = 4;
/// Where the checksum is in a TCP header.
const CSUM_OFFSET: u16 = 16;
/// Linux's EBADFD, with which each queue of a deleted device answers.
const DELETED: Errno = Errno::from_raw_os_error(77);

/// Opens the queues of an existing device. An error says what to do.
pub(crate) fn attach_queues(name: &str, queues: usize) -> Result<Vec<File>, String> {
    let is_other_kind = |error: &io::Error| error.kind() == io::ErrorKind::InvalidInput;
    let attach = |_| match attach_tap_queue(name, true) {
        Err(error) if is_other_kind(&error) && queues == 1 => attach_tap_queue(name, false),
        other => other,
    };
    (0..queues).map(attach).collect::<io::Result<_>>().map_err(|error| {
        let create = format!("`ip tuntap add {name} mode tap multi_queue user USER`");
        match error.kind() {
            io::ErrorKind::NotFound => format!("the device or /dev/net/tun does not exist; create it with {create}"),
            io::ErrorKind::ResourceBusy => "another process uses the device; stop that process".to_owned(),
            _ if is_other_kind(&error) => format!("it is no TAP device with several queues; create one with {create}"),
            _ => format!("{error}; this user needs access to /dev/net/tun, and a device from {create}"),
        }
    })
}

pub(crate) struct TapQueue {
    file: File,
    facts: PortFacts,
    /// The frames of the burst, each after its header.
    buffer: Vec<u8>,
    /// Where they are in `buffer`, with their headers.
    frames: Vec<Range<usize>>,
    counts: PortCounts,
    is_deleted: bool,
}

impl TapQueue {
    pub(crate) fn new(file: File, facts: PortFacts) -> TapQueue {
        let buffer = vec![0; BURST_BYTES + VIRTIO_HEADER + TAP_FRAME_MAX];
        TapQueue { file, facts, buffer, frames: Vec::new(), counts: PortCounts::default(), is_deleted: false }
    }

    pub(crate) fn into_file(self) -> File {
        self.file
    }
}

fn virtio_header(frame: &OutgoingFrame<'_>) -> [u8; VIRTIO_HEADER] {
    let mut header = [0; VIRTIO_HEADER];
    let Some(offload) = frame.offload else { return header };
    header[0] = NEEDS_CSUM;
    header[1] = offload.segment_size.map_or(GSO_NONE, |_| if offload.is_ipv6 { GSO_TCPV6 } else { GSO_TCPV4 });
    let words = [frame.headers.len() as u16, offload.segment_size.unwrap_or(0), offload.tcp_at.into(), CSUM_OFFSET];
    header[2..].copy_from_slice(words.map(u16::to_ne_bytes).as_flattened());
    header
}

impl Burst for TapQueue {
    fn count(&self) -> usize {
        self.frames.len()
    }

    fn frame(&self, index: usize) -> ReceivedFrame<'_> {
        let (header, bytes) = self.buffer[self.frames[index].clone()].split_at(VIRTIO_HEADER);
        ReceivedFrame { bytes, is_checked: header[0] & (NEEDS_CSUM | DATA_VALID) != 0 }
    }
}

impl Transmit for TapQueue {
    fn send(&mut self, frame: &OutgoingFrame<'_>) -> bool {
        let header = virtio_header(frame);
        let mut parts = [IoSlice::new(&header); 2 + OutgoingFrame::PIECES_MAX];
        parts[1..].iter_mut().zip(frame.parts()).for_each(|(place, part)| *place = IoSlice::new(part));
        match rustix::io::writev(&self.file, &parts[..2 + frame.payload.len()]) {
            Ok(_) => {}
            Err(Errno::AGAIN | Errno::INTR) => return false,
            // For example, the link is down. The frame is lost, as on a cable.
            Err(_) => self.counts.send_errors += 1,
        }
        self.counts.sent += 1;
        self.counts.segmented += u64::from(header[1] != GSO_NONE);
        true
    }
}

impl Port for TapQueue {
    fn facts(&self) -> PortFacts {
        self.facts
    }

    fn receive(&mut self, _: Monotonic, budget: usize) -> usize {
        assert!(self.frames.is_empty(), "the last burst was released");
        let mut end = 0;
        while self.frames.len() < budget && end <= BURST_BYTES {
            let place = &mut self.buffer[end..][..VIRTIO_HEADER + TAP_FRAME_MAX];
            let result = rustix::io::read(&self.file, &mut *place);
            // Any error means that there is no frame.
            let Ok(len @ VIRTIO_HEADER..) = result else {
                self.is_deleted |= result == Err(DELETED);
                break;
            };
            self.frames.push(end..end + len.min(place.len()));
            end += len;
        }
        self.counts.received += self.frames.len() as u64;
        self.frames.len()
    }

    fn release(&mut self) {
        self.frames.clear();
    }

    fn flush(&mut self, _: Monotonic) {}

    fn next_deadline(&self) -> Option<Monotonic> {
        None
    }

    fn held_bytes(&self) -> usize {
        0
    }

    /// A queue is writable while the kernel's interface is up, in whichever network namespace that is by now.
    fn is_link_up(&mut self) -> bool {
        let mut files = [PollFd::new(&self.file, PollFlags::OUT)];
        poll(&mut files, Some(&Timespec::default())).is_ok() && files[0].revents() == PollFlags::OUT
    }

    fn loss(&self) -> Option<PortLoss> {
        self.is_deleted.then_some(PortLoss::Removed)
    }

    fn counts(&self) -> PortCounts {
        self.counts
    }
}

impl Member for TapQueue {}
