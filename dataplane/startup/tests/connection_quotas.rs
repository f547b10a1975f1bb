//! Limits on connections, and their idle time, on a running data plane.

use crate::common;

use common::*;
use std::io::Read;
use std::time::{Duration, Instant};
use tempfile::TempDir;

#[test]
fn connections_above_the_limit_of_an_address_are_refused() {
    let directory = TempDir::new().unwrap();
    let set = ["cores=2", "max.connections.per.ip=3", "max.connections.per.ip.overrides=\"10.9.9.9:1\""];
    let dataplane = start(directory.path(), true, &set);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    let mut clients: Vec<Client> = (0..3).map(|_| Client::connect(&dataplane)).collect();
    assert!(clients.iter_mut().all(is_served));
    assert!(!is_served(&mut Client::connect(&dataplane)), "the fourth connection is closed");
    assert!(clients.iter_mut().all(is_served), "the other connections stay");
    clients.pop();
    // The data plane needs some time to notice that the client has gone.
    let began = Instant::now();
    while !is_served(&mut Client::connect(&dataplane)) {
        assert!(began.elapsed() < DEADLINE, "the limit still counts the closed connection");
    }
    plane.stop(dataplane);
}

#[test]
fn clients_above_max_connections_wait() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &["cores=2", "max.connections=2"]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    let mut clients: Vec<Client> = (0..2).map(|_| Client::connect(&dataplane)).collect();
    assert!(clients.iter_mut().all(is_served));
    let waiting: Vec<_> = (0..3)
        .map(|_| {
            let mut client = Client::connect(&dataplane);
            std::thread::spawn(move || is_served(&mut client))
        })
        .collect();
    // The loop has run many turns meanwhile, and has admitted none of the waiting clients.
    for _ in 0..200 {
        assert!(clients.iter_mut().all(is_served));
    }
    assert!(waiting.iter().all(|client| !client.is_finished()));
    drop(clients);
    for client in waiting {
        assert!(client.join().unwrap(), "a waiting client is served when another has gone");
    }
    plane.stop(dataplane);
}

#[test]
fn an_address_can_have_its_own_limit() {
    let directory = TempDir::new().unwrap();
    let set = ["cores=2", "max.connections.per.ip=3", "max.connections.per.ip.overrides=\"127.0.0.1:1,10.9.9.9:5\""];
    let dataplane = start(directory.path(), true, &set);
    let plane = ControlPlane::connect(directory.path());
    let mut client = Client::connect(&dataplane);
    assert!(is_served(&mut client));
    assert!(!is_served(&mut Client::connect(&dataplane)), "the second connection is closed");
    assert!(is_served(&mut client));
    plane.stop(dataplane);
}

#[test]
fn a_host_name_can_have_its_own_limit() {
    let directory = TempDir::new().unwrap();
    let set = ["max.connections.per.ip=0", "max.connections.per.ip.overrides=\"localhost:1\""];
    let dataplane = start(directory.path(), true, &set);
    let plane = ControlPlane::connect(directory.path());
    let began = Instant::now();
    let mut client = Client::connect(&dataplane);
    while !is_served(&mut client) {
        assert!(began.elapsed() < DEADLINE, "the name is not looked up");
        client = Client::connect(&dataplane);
    }
    assert!(!is_served(&mut Client::connect(&dataplane)), "the second connection is closed");
    plane.stop(dataplane);
}

#[test]
fn clients_are_accepted_at_a_limited_rate() {
    // With two windows of one second, 20 clients are served at once, and then one every 50 ms.
    let (burst, late) = (20, 8);
    let directory = TempDir::new().unwrap();
    let set = ["cores=2", "max.connection.creation.rate=20", "quota.window.num=2", "quota.window.size.seconds=1"];
    let dataplane = start(directory.path(), true, &set);
    let plane = ControlPlane::connect(directory.path());
    let began = Instant::now();
    let mut clients: Vec<Client> = (0..burst + late).map(|_| Client::connect(&dataplane)).collect();
    assert!(clients[..burst].iter_mut().all(is_served));
    let at_once = began.elapsed();
    assert!(clients[burst..].iter_mut().all(is_served), "the others wait, and none is refused");
    let all = began.elapsed();
    assert!(
        all >= Duration::from_millis(50 * (late as u64 - 1)),
        "{late} more were served within {all:?} ({at_once:?})"
    );
    plane.stop(dataplane);
}

#[test]
fn an_idle_connection_is_closed() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &["cores=2", "connections.max.idle.ms=400"]);
    let plane = ControlPlane::connect(directory.path());
    let (mut silent, mut busy) = (Client::connect(&dataplane), Client::connect(&dataplane));
    assert!(is_served(&mut silent));
    let began = Instant::now();
    silent.socket.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
    // The other client keeps sending requests.
    let ended = loop {
        assert!(is_served(&mut busy), "a busy connection is not idle");
        assert!(began.elapsed() < DEADLINE, "the idle connection is not closed");
        match silent.socket.read(&mut [0; 16]) {
            Ok(0) => break began.elapsed(),
            Ok(count) => panic!("{count} unexpected bytes"),
            Err(_) => {}
        }
    };
    assert!(ended >= Duration::from_millis(390), "the connection was closed after {ended:?}");
    while began.elapsed() < 3 * ended {
        assert!(is_served(&mut busy));
    }
    plane.stop(dataplane);
}
