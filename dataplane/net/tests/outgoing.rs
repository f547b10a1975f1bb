//! Connections that a node begins, over loopback.

use crate::common::{kernel_node, pattern};
use pollux_net::{CloseReason, Streams};
use socket2::{Domain, Socket, Type};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener};

#[test]
fn an_outgoing_stream_sends_early_bytes_and_needs_no_receive_memory() {
    let (mut node, _) = kernel_node(1 << 20);
    let _all_memory: Vec<_> = std::iter::from_fn(|| node.arena.try_allocate(4096)).collect();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let stream = node.streams.connect(listener.local_addr().unwrap(), Some(64 << 10)).unwrap();
    node.streams.send_copied(stream, b"hello");
    let peer = std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        let mut request = [0; 5];
        socket.read_exact(&mut request).unwrap();
        socket.write_all(&pattern(1, 300_000)).unwrap();
        request
    });
    node.until("the end", |node| node.closed.contains_key(&stream));
    assert_eq!(&peer.join().unwrap(), b"hello");
    assert!(node.received(stream) == pattern(1, 300_000));
}

#[test]
fn a_refused_connection_ends_with_the_error_of_the_system() {
    let (mut node, _) = kernel_node(1 << 20);
    let deaf = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    deaf.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
    let stream = node.streams.connect(deaf.local_addr().unwrap().as_socket().unwrap(), None).unwrap();
    node.streams.send_copied(stream, b"hello");
    node.until("the end", |node| node.closed.contains_key(&stream));
    let CloseReason::Failed(Some(number)) = node.closed[&stream] else { panic!("{:?}", node.closed) };
    assert_eq!(io::Error::from_raw_os_error(number).kind(), ErrorKind::ConnectionRefused);
}
