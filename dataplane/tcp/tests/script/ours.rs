//! Our stack as a subject, with a virtual clock. Its application sends only after a write or an event, as `net` does.

use super::player::play;
use super::subject::Subject;
use super::text::{Fields, Outcome, Script, all_scripts, chosen_scripts, parse};
use super::wire::{self, SUBJECT_PORT, host, mac};
use arena::{Arena, BufferRef};
use base::{CongestionControl, CoreId, Monotonic};
use packet::{Flow, Mac, Offloads};
use pollux_tcp::{ConnectionId, Stack, StackEvent, StackOptions};
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};

const START: Monotonic = Monotonic(1_000_000_000_000);
const MIB: usize = 1 << 20;
/// How often the clock of initial sequence numbers ticks.
const SEQUENCE_TICK_NANOS: u64 = 64;

struct Socket {
    id: ConnectionId,
    unsent: VecDeque<BufferRef>,
    may_send: bool,
    /// `Stack::finish` or `Stack::close`, to be called after the last byte.
    ending: Option<fn(&mut Stack, ConnectionId)>,
}

struct Ours {
    stack: Stack,
    now: Monotonic,
    is_ipv6: bool,
    /// The last injected frames. Their burst lasts while the script reads.
    burst: Vec<Vec<u8>>,
    sent: VecDeque<Vec<u8>>,
    sockets: Vec<Socket>,
    /// The memory of the application's writes.
    memory: Arena,
    address_events: Vec<&'static str>,
}

impl Ours {
    fn new(settings: &Fields, now: Monotonic) -> Ours {
        let (is_ipv6, size) =
            (settings.has("ipv6"), |name, default| settings.number(name).map_or(default, |n| n as usize));
        let network = format!("{}/{}", host("subject", is_ipv6), if is_ipv6 { 64 } else { 24 });
        let options = StackOptions {
            mac: Mac(mac("subject")),
            mtu: size("mtu", 1500) as u16,
            offloads: Offloads::default(),
            vlan: settings.number("vlan").map(|id| id as u16),
            addresses: vec![network.parse().unwrap()],
            gateways: vec![host("gateway", is_ipv6)],
            allowed: settings.get("allow").map(|network| vec![network.parse().unwrap()]),
            speaks_for_port: true,
            secret: [7; 16],
            congestion_control: if settings.has("cubic") {
                CongestionControl::Cubic
            } else {
                CongestionControl::NewReno
            },
            backlog: size("backlog", 16),
            receive_buffer: size("receive_buffer", MIB),
            send_buffer: MIB,
            receive_budget: size("receive_budget", 4 * MIB),
            send_budget: size("send_budget", 4 * MIB),
        };
        let (stack, memory) = (Stack::new(options, Arena::heap(CoreId(0), 8 * MIB), now), Arena::heap(CoreId(0), MIB));
        let (burst, sent, sockets, address_events) = Default::default();
        Ours { stack, now, is_ipv6, burst, sent, sockets, memory, address_events }
    }

    /// A time at which the initial sequence number for the default peer is so far before the wrap.
    fn time_before_wrap(settings: &Fields, distance: u32) -> Monotonic {
        let mut probe = Ours::new(&Fields::parse(if settings.has("ipv6") { "ipv6" } else { "" }), START);
        let syn = format!("S 0 from=peer from_mac=peer to=subject to_mac=subject port=40000 to_port={SUBJECT_PORT}");
        probe.listen();
        probe.inject(wire::encode(&Fields::parse_frame(&syn), &[], probe.is_ipv6));
        probe.turn();
        let isn = probe.sent.iter().find_map(|frame| wire::decode(frame).ok()?.0.number("seq")).unwrap_or(0) as u32;
        Monotonic(START.0 + SEQUENCE_TICK_NANOS * u64::from(isn.wrapping_add(distance).wrapping_neg()))
    }

    fn address(&self) -> SocketAddr {
        SocketAddr::new(host("subject", self.is_ipv6), SUBJECT_PORT)
    }

    fn add_socket(&mut self, id: ConnectionId) {
        self.sockets.push(Socket { id, unsent: VecDeque::new(), may_send: false, ending: None });
    }

    fn turn(&mut self) {
        self.stack.end_burst(&std::mem::take(&mut self.burst)[..]);
        self.stack.on_time(self.now);
        while let Some(event) = self.stack.next_event() {
            match event {
                StackEvent::News(id, news) => {
                    let sockets = self.sockets.iter_mut().filter(|socket| socket.id == id);
                    sockets.for_each(|socket| socket.may_send |= news.writable);
                }
                StackEvent::AddressConflict { is_given_up: true, .. } => self.address_events.push("given-up"),
                StackEvent::AddressConflict { .. } => self.address_events.push("defended"),
                StackEvent::AddressClaimed(_) => self.address_events.push("claimed"),
            }
        }
        self.sockets.iter_mut().for_each(|socket| socket.send(&mut self.stack));
        let mut frames = Vec::new();
        self.stack.transmit(self.now, &mut frames);
        self.sent.extend(frames);
    }

    fn end(&mut self, socket: usize, ending: fn(&mut Stack, ConnectionId)) {
        self.sockets[socket].ending = Some(ending);
        self.turn();
    }

    /// Whatever state a script has left, nothing remains after the application has closed its sockets.
    fn check_nothing_remains(&mut self) -> Outcome {
        while self.accept() {}
        self.sockets.drain(..).for_each(|socket| self.stack.close(socket.id));
        let deadline = self.now() + 200_000_000;
        while self.next_frame(deadline).is_some() {}
        Fields::parse("connections=0 unacknowledged=0 waiting=0 shared=0").check(&self.state())
    }
}

impl Socket {
    fn send(&mut self, stack: &mut Stack) {
        if std::mem::take(&mut self.may_send) && !self.unsent.is_empty() {
            let room = stack.send_room(self.id, self.unsent.iter().map(|bytes| bytes.len()).sum());
            let mut room = room.unwrap_or(0);
            while room > 0 {
                let first = &mut self.unsent[0];
                let bytes = first.split_to(room.min(first.len()));
                room -= bytes.len();
                stack.send(self.id, bytes);
                self.unsent.pop_front_if(|first| first.is_empty());
            }
        }
        if let Some(end) = self.ending.take_if(|_| self.unsent.is_empty()) {
            end(stack, self.id);
        }
    }
}

impl Subject for Ours {
    fn now(&self) -> i64 {
        (self.now.0 / 1000) as i64
    }

    /// A timer fires at the next tick of 1 ms.
    fn tolerance(&self, time: i64) -> (i64, i64) {
        (0, if time == 0 { 0 } else { 1000 })
    }

    fn long_timer(&self, name: &str) -> i64 {
        match name {
            "idle" => 7_200_000,
            "interval" => 75_000,
            "limit" => 1_000_000,
            _ => panic!("there is no variable ${name}"),
        }
    }

    fn inject(&mut self, frame: Vec<u8>) {
        self.inject_burst(vec![frame]);
    }

    fn inject_burst(&mut self, frames: Vec<Vec<u8>>) {
        self.turn();
        self.burst = frames;
        self.stack.on_burst(self.now, &self.burst[..]);
    }

    fn next_frame(&mut self, deadline: i64) -> Option<Vec<u8>> {
        let end = self.now.max(Monotonic(deadline.max(0) as u64 * 1000));
        for _ in 0..10_000 {
            self.turn();
            let next = self.stack.next_deadline().unwrap_or(Monotonic(u64::MAX));
            if !self.sent.is_empty() || (self.now == end && next > end) {
                return self.sent.pop_front();
            }
            self.now = next.clamp(self.now, end);
        }
        panic!("the stack always has work, but sends nothing");
    }

    fn listen(&mut self) {
        self.stack.listen(self.address()).unwrap();
    }

    fn accept(&mut self) -> bool {
        self.stack.accept(self.address()).map(|(id, _)| self.add_socket(id)).is_some()
    }

    fn connect(&mut self, name: &str, port: u16) {
        let flow = Flow { local: self.address(), remote: SocketAddr::new(host(name, self.is_ipv6), port) };
        let id = self.stack.connect(self.now, flow).unwrap();
        self.add_socket(id);
    }

    fn read(&mut self, socket: usize, into: &mut [u8]) -> io::Result<usize> {
        self.stack.receive(self.sockets[socket].id, &self.burst[..], into)
    }

    fn write(&mut self, socket: usize, bytes: &[u8]) -> io::Result<()> {
        let socket = &mut self.sockets[socket];
        if let Some(error) = self.stack.send_room(socket.id, 0).err().filter(|e| e.kind() != ErrorKind::WouldBlock) {
            return Err(error);
        }
        socket.unsent.push_back(self.memory.copy(bytes).unwrap());
        socket.may_send = true;
        self.turn();
        Ok(())
    }

    fn shutdown(&mut self, socket: usize) {
        self.end(socket, Stack::finish);
    }

    fn close(&mut self, socket: usize) {
        self.end(socket, Stack::close);
    }

    fn state(&mut self) -> Fields {
        self.turn();
        let (counts, mut state) = (self.stack.counts(), Fields::default());
        state.set("connections", counts.connections);
        state.set("unacknowledged", counts.unacknowledged_bytes);
        state.set("waiting", counts.waiting_bytes);
        state.set("joined", counts.joined_segments);
        state.set("shared", self.memory.used_bytes());
        self.address_events.drain(..).for_each(|event| state.set(event, ""));
        state
    }
}

/// Plays the script twice. The second time, the stack's sequence numbers wrap in its third segment.
fn play_on_ours(script: &Script) -> Outcome {
    let play_from = |start| {
        let mut ours = Ours::new(&script.settings, start);
        play(script, &mut ours)?;
        ours.check_nothing_remains().map_err(|why| format!("{}\nafter the script: {why}\n", script.name))
    };
    let both = || play_from(START).and_then(|()| play_from(Ours::time_before_wrap(&script.settings, 2500)));
    catch_unwind(AssertUnwindSafe(both)).unwrap_or_else(|_| Err(format!("{}\npanicked\n", script.name)))
}

#[test]
fn our_stack_passes_the_scripts() {
    let scripts = chosen_scripts();
    let failures: Vec<String> = scripts.iter().filter_map(|script| play_on_ours(script).err()).collect();
    println!("our stack passed {} of {} scripts", scripts.len() - failures.len(), scripts.len());
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

#[test]
fn at_least_150_scripts_test_an_rfc() {
    assert!(all_scripts().iter().filter(|script| script.is_shared).count() >= 150);
}

#[test]
fn the_second_run_wraps_the_sequence_numbers() {
    let settings = Fields::default();
    let script = &parse("", "== RFC 9293\nlisten\n< S 0\n> S. 0 isn_step=-2500")[0];
    play(script, &mut Ours::new(&settings, Ours::time_before_wrap(&settings, 2500))).unwrap();
}

#[test]
fn each_kind_of_wrong_expectation_fails() {
    let run = |steps: &str| play_on_ours(&parse("", &format!("== RFC 9293\nopen\n{}", steps.replace(';', "\n")))[0]);
    run("write 10; > . 1:11; > . 1:11 after=200").unwrap();
    let wrong = [
        "write 10",
        "write 10; > . 1:12",
        "write 10; > F. 1:11",
        "write 10; > . 1:11 ts",
        "write 10; > . 1:11 !psh",
        "write 10; > . 1:11 port=1",
        "write 10; > . 1:11; > . 1:11 after=0..190",
        "write 10; > . 1:11; > . 1:11 after=210..300",
        "write 10; > . 1:11; quiet 300",
        "write 10; >> 1:10",
        "write 10; >> 1:11 fin",
        "write 10; ignore 10 len=0",
        "< . 1:11 ack=1; acked 12",
        "< . 1:11 ack=1; read 11; acked 11",
        "< . 1:11 ack=1 junk; read 10; acked 11",
        "read end",
        "accept",
    ];
    wrong.iter().for_each(|steps| assert!(run(steps).is_err(), "{steps}"));
}
