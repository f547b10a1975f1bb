//! What a client gets from a server whose other clients have used something up.

use arena::Arena;
use base::{CongestionControl, CoreId, Monotonic};
use packet::{Flow, Mac, Offloads};
use pollux_tcp::{ConnectionId, Stack, StackEvent, StackOptions};
use std::net::SocketAddr;

const NOW: Monotonic = Monotonic::ZERO;
const NO_BURST: &[Vec<u8>] = &[];
const SERVER: u8 = 1;
const CLIENT: u8 = 2;
const MIB: usize = 1 << 20;

fn address(host: u8, port: u16) -> SocketAddr {
    ([10, 0, 0, host], port).into()
}

fn stack(host: u8, receive_budget: usize) -> Stack {
    let options = StackOptions {
        mac: Mac([2, 0, 0, 0, 0, host]),
        mtu: 1500,
        offloads: Offloads::default(),
        vlan: None,
        addresses: vec![format!("10.0.0.{host}/24").parse().unwrap()],
        gateways: Vec::new(),
        allowed: None,
        speaks_for_port: true,
        secret: [host; 16],
        congestion_control: CongestionControl::Cubic,
        backlog: 16,
        receive_buffer: MIB,
        send_buffer: MIB,
        receive_budget,
        send_budget: MIB,
    };
    Stack::new(options, Arena::heap(CoreId(0), MIB), NOW)
}

/// Two stacks on a link without faults. The time stands still, so no timer helps them.
struct Link {
    server: Stack,
    client: Stack,
}

impl Link {
    fn new(server_budget: usize) -> Link {
        let mut server = stack(SERVER, server_budget);
        server.listen(address(SERVER, 9092)).unwrap();
        Link { server, client: stack(CLIENT, MIB) }
    }

    /// Passes frames until both stacks are silent.
    fn settle(&mut self) {
        let pass = |from: &mut Stack, to: &mut Stack| {
            let mut frames = Vec::new();
            from.transmit(NOW, &mut frames);
            to.on_burst(NOW, &frames[..]);
            to.end_burst(&frames[..]);
            frames.len()
        };
        while pass(&mut self.client, &mut self.server) + pass(&mut self.server, &mut self.client) > 0 {}
    }

    fn connect(&mut self, port: u16) -> ConnectionId {
        let id = self.client.connect(NOW, Flow { local: address(CLIENT, port), remote: address(SERVER, 9092) });
        self.settle();
        id.unwrap()
    }

    fn accept(&mut self) -> ConnectionId {
        self.server.accept(address(SERVER, 9092)).unwrap().0
    }
}

fn write(stack: &mut Stack, id: ConnectionId, bytes: &[u8]) {
    assert_eq!(stack.send_room(id, bytes.len()).unwrap(), bytes.len());
    stack.send_copied(id, bytes);
}

#[test]
fn many_connections_in_time_wait_or_fin_wait_2_do_not_cost_a_client_its_last_response() {
    let mut link = Link::new(MIB);
    for port in 1..=17_000 {
        let (client, server) = (link.connect(port), link.accept());
        write(&mut link.server, server, b"bye");
        link.server.close(server);
        link.settle();
        assert_eq!(link.client.receive(client, NO_BURST, &mut [0; 8]).ok(), Some(3), "client {port}");
        if port % 2 == 0 {
            link.client.close(client);
        }
    }
    assert!(link.server.counts().connections <= 16_384);
}

#[test]
fn a_window_that_closed_for_lack_of_memory_before_the_accept_opens_after_it() {
    let mut link = Link::new(0);
    let client = link.connect(1);
    write(&mut link.client, client, b"request");
    link.settle();
    let window = |link: &Link| link.client.connections(0).next().unwrap().1.send_window;
    assert_eq!(window(&link), 0);
    let server = link.accept();
    while let Some(event) = link.server.next_event() {
        if matches!(event, StackEvent::News(_, news) if news.readable) {
            link.server.receive(server, NO_BURST, &mut [0; 8]).unwrap_err();
        }
    }
    link.settle();
    assert!(window(&link) > 0);
}
