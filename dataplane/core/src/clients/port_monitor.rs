//! Tells the operator about one core's ports: their metrics, the state of their links and members, conflicts about
//! their addresses, and their connections. The driver calls it between two turns.

use base::{CoreId, Monotonic, RepeatedEvents};
use counters::{CoreCounters, Counter};
use inspect::{ConnectionLister, ConnectionRow, ListingPlace};
use net::{PortId, PortNotice, PortStatus, Ports};
use port::{MEMBERS_MAX, MemberState, PortLoss};
use std::net::IpAddr;
use std::time::Duration;
use tcp::{ConnectionInfo, StackEvent, TcpState};

/// How often the metrics and the log are brought up to date.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// The log names a member of a bond by its setting.
const MEMBER_SETTINGS: [&str; MEMBERS_MAX] = ["device", "second_device"];

pub struct PortMonitor {
    core: CoreId,
    /// By `PortId`.
    names: Vec<String>,
    /// By `PortId`: what the log has last said about the members of a bond.
    members: Vec<[Option<MemberState>; MEMBERS_MAX]>,
    lister: ConnectionLister,
    /// Addresses that another host uses too, each logged once.
    conflicts: RepeatedEvents<(IpAddr, bool)>,
    next_report: Monotonic,
    /// The first port that was lost. Only core 0 looks for one.
    lost: Option<(PortId, PortLoss)>,
}

impl PortMonitor {
    pub fn new(core: CoreId, names: Vec<String>, lister: ConnectionLister) -> PortMonitor {
        PortMonitor {
            core,
            members: vec![[None; MEMBERS_MAX]; names.len()],
            names,
            lister,
            conflicts: RepeatedEvents::default(),
            next_report: Monotonic::ZERO,
            lost: None,
        }
    }

    /// The name of a port that is lost, and the reason.
    pub(crate) fn lost_port(&self) -> Option<(&str, PortLoss)> {
        self.lost.map(|(port, loss)| (self.names[port.0].as_str(), loss))
    }

    /// A loop with ports never sleeps for long, so this needs no deadline.
    pub(crate) fn poll(&mut self, now: Monotonic, ports: &mut Ports, counters: &CoreCounters) {
        self.lister.poll(|ListingPlace { port, first, count }, add| {
            ports.connections(PortId(port), first, count, |index, info| add(index, row(self.core, &info)));
        });
        if now >= self.next_report {
            self.report(now, ports, counters);
        }
    }

    #[cold]
    fn report(&mut self, now: Monotonic, ports: &mut Ports, counters: &CoreCounters) {
        self.next_report = now + REPORT_INTERVAL;
        // All cores see the same links and the same frames about addresses, so only core 0 reports them.
        let is_first = self.core == CoreId(0);
        while let Some((port, notice)) = ports.next_notice() {
            if is_first {
                self.log(now, port, notice, counters);
            }
        }
        for ((port, logged), status) in self.names.iter().zip(&mut self.members).zip(ports.statuses()) {
            let before = std::mem::replace(logged, status.port.members);
            for member in (0..MEMBERS_MAX).filter(|member| logged[*member] != before[*member]) {
                logged[member].inspect(|state| log_member(port, MEMBER_SETTINGS[member], *state));
            }
        }
        if is_first && self.lost.is_none() {
            self.lost = ports.statuses().enumerate().find_map(|(index, status)| Some((PortId(index), status.loss?)));
            if let Some((port, loss)) = self.lost_port() {
                tracing::warn!(port, ?loss, "a port no longer works, so the data plane stops");
            }
        }
        let sums = ports.statuses().map(|status| metrics(status, is_first)).reduce(|mut sums, more| {
            sums.iter_mut().zip(more).for_each(|((_, sum), (_, value))| *sum += value);
            sums
        });
        for (counter, value) in sums.into_iter().flatten() {
            if counter.is_total() {
                counters.add(counter, value.saturating_sub(counters.get(counter)));
            } else {
                counters.set(counter, value);
            }
        }
    }

    fn log(&mut self, now: Monotonic, port: PortId, notice: PortNotice, counters: &CoreCounters) {
        let port = &self.names[port.0];
        match notice {
            PortNotice::Link { is_up: true } => tracing::info!(port, "the link is up"),
            PortNotice::Link { is_up: false } => {
                counters.add(Counter::PortLinkLosses, 1);
                tracing::warn!(port, "the link is down, so no client reaches this port; check cable and switch");
            }
            PortNotice::Address(StackEvent::AddressConflict { address, other, is_given_up }) => {
                counters.add(Counter::PortAddressConflicts, 1);
                if self.conflicts.begins(now, (address, is_given_up)) {
                    let result = match is_given_up {
                        true => "this node does not claim the address until that host is gone",
                        false => "clients may reach the wrong host",
                    };
                    tracing::error!(port, %address, %other, "another host uses an address of this port, and {result}; give one of them another address");
                }
            }
            PortNotice::Address(StackEvent::AddressClaimed(address)) => {
                tracing::info!(port, %address, "the other host with this address is gone, and this node has claimed it");
            }
            PortNotice::Address(StackEvent::News(..)) => unreachable!("the network handles the news of connections"),
        }
    }
}

fn log_member(port: &str, member: &str, state: MemberState) {
    match state {
        MemberState::Carrying => tracing::info!(port, member, "a member of the bond carries frames"),
        MemberState::Backup => tracing::info!(port, member, "a member of the bond is ready to take over"),
        MemberState::Negotiating => tracing::info!(port, member, "a member of the bond waits for the switch to agree"),
        MemberState::NoLink => tracing::warn!(port, member, "a member of the bond has no link; check cable and switch"),
        MemberState::Lost(loss) => {
            tracing::warn!(port, member, "a member of the bond is out until the data plane restarts, because {loss}");
        }
        MemberState::NoPartner => tracing::warn!(
            port,
            member,
            "a member of the bond has a link, but hears no LACP; switch LACP on for this link at the switch, or use active-backup"
        ),
        MemberState::OtherPartner => tracing::warn!(
            port,
            member,
            "a member of the bond leads to another LACP group than the other member, so it only stands by; put both links into one group at the switch"
        ),
    }
}

/// What one port adds to the metrics of a core.
fn metrics(status: PortStatus, counts_links: bool) -> [(Counter, u64); 27] {
    let PortStatus { is_link_up, port, held_bytes, tcp, .. } = status;
    let members = |is_up: bool| port.members.iter().flatten().filter(|state| state.is_up() == is_up).count() as u64;
    [
        (Counter::PortLinksUp, u64::from(counts_links && is_link_up)),
        (Counter::PortLinksDown, u64::from(counts_links && !is_link_up)),
        (Counter::PortMembersUp, members(true)),
        (Counter::PortMembersDown, members(false)),
        (Counter::PortMemberLosses, port.member_losses),
        (Counter::PortReceived, port.received),
        (Counter::PortMissed, port.missed),
        (Counter::PortPassed, port.passed),
        (Counter::PortRingDrops, port.ring_drops),
        (Counter::PortSent, port.sent),
        (Counter::PortSendErrors, port.send_errors),
        (Counter::PortSegmented, port.segmented),
        (Counter::PortExternalBytes, port.external_bytes),
        (Counter::PortHeldBytes, held_bytes as u64),
        (Counter::PortInvalidFrames, tcp.invalid_frames),
        (Counter::TcpRefused, tcp.refused_segments),
        (Counter::TcpBacklogDrops, tcp.backlog_drops),
        (Counter::TcpMemoryDrops, tcp.memory_drops),
        (Counter::TcpJoined, tcp.joined_segments),
        (Counter::TcpRetransmissions, tcp.retransmissions),
        (Counter::TcpTimeouts, tcp.timeouts),
        (Counter::TcpSynCookies, tcp.cookies_sent),
        (Counter::TcpResets, tcp.resets_sent),
        (Counter::TcpLateBytesCopied, tcp.late_bytes_copied),
        (Counter::TcpConnections, tcp.connections),
        (Counter::TcpUnacknowledged, tcp.unacknowledged_bytes),
        (Counter::TcpWaiting, tcp.waiting_bytes),
    ]
}

fn row(core: CoreId, info: &ConnectionInfo) -> ConnectionRow {
    let state = match info.state {
        TcpState::SynSent => "SYN-SENT",
        TcpState::SynReceived => "SYN-RECEIVED",
        TcpState::Established => "ESTABLISHED",
        TcpState::FinWait1 => "FIN-WAIT-1",
        TcpState::FinWait2 => "FIN-WAIT-2",
        TcpState::CloseWait => "CLOSE-WAIT",
        TcpState::Closing => "CLOSING",
        TcpState::LastAck => "LAST-ACK",
        TcpState::TimeWait => "TIME-WAIT",
        TcpState::Closed => "CLOSED",
    };
    ConnectionRow {
        core: core.0,
        local: info.flow.local,
        peer: info.flow.remote,
        state: state.into(),
        round_trip_micros: info.round_trip.map(|time| time.as_micros() as u64),
        retransmissions: info.retransmissions,
        congestion_window: info.congestion_window,
        send_window: info.send_window,
        receive_window: info.receive_window,
        unacknowledged: info.unacknowledged,
        unread: info.unread,
    }
}
