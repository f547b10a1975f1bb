//! A whole data plane in this process. The tests act as its control plane and its clients.

use crate::common;

use base::*;
use bytes::BytesMut;
use common::*;
use link::*;
use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use wire::messages::*;
use wire::{ApiKey, KafkaString, encode_request};

#[test]
fn produce_and_fetch_work_also_without_the_control_plane() {
    for set in [&["cores=[0]"][..], &["durability=\"cache\"", "cores=[0]"]] {
        let directory = TempDir::new().unwrap();
        let dataplane = start(directory.path(), false, &[set, &["size=\"256MiB\""]].concat());
        let mut plane = ControlPlane::connect(directory.path());
        plane.state(10, 0, 3);
        let mut client = Client::connect(&dataplane);
        let metadata = client.ask(12, &MetadataRequest { topics: None, ..Default::default() });
        assert_eq!(metadata.topics[0].partitions.len(), 3);
        let first = client.produce(1, records(&["a", "b"]));
        assert_eq!((first.error_code, first.base_offset), (0, 0));
        assert_eq!(client.produce(1, records(&["c"])).base_offset, 2);
        let expected = vec![(0, "a".to_owned()), (1, "b".to_owned()), (2, "c".to_owned())];
        let read = client.fetch(1, 0, 500);
        assert_eq!((values(&read), read.high_watermark), (expected.clone(), 3));
        drop(plane);
        assert_eq!(client.produce(2, records(&["alone"])).base_offset, 0);
        let ids = client.ask(4, &InitProducerIdRequest { transactional_id: None, ..Default::default() });
        assert_eq!((ids.error_code, ids.producer_id >= 1000), (0, true));
        assert_eq!(values(&client.fetch(2, 0, 500)).len(), 1);
        // The control plane comes back and stops the node. Acknowledged records are there after the next start.
        let mut plane = ControlPlane::connect(directory.path());
        plane.state(11, 0, 3);
        plane.stop(dataplane);
        let dataplane = start(directory.path(), false, &[set, &["size=\"256MiB\""]].concat());
        let mut plane = ControlPlane::connect(directory.path());
        assert!(plane.hello.as_ref().unwrap().clean_stop);
        plane.state(20, 1, 3);
        let mut client = Client::connect(&dataplane);
        assert_eq!(values(&client.fetch(1, 0, 500)), expected);
        assert_eq!(client.produce(1, records(&["d"])).base_offset, 3);
        plane.stop(dataplane);
    }
}

#[test]
fn large_batches_are_written_from_the_buffer_in_which_they_arrive() {
    // The loop checks the smaller batches, and a helper thread the larger ones.
    for size in [30_000, 300_000] {
        let directory = TempDir::new().unwrap();
        let dataplane = start(directory.path(), false, &["cores=[0]", "size=\"256MiB\""]);
        let mut plane = ControlPlane::connect(directory.path());
        plane.state(10, 0, 1);
        let mut client = Client::connect(&dataplane);
        let value = |offset: i64| format!("{offset:10}").repeat(size / 10);
        for offset in 0..20 {
            assert_eq!(client.produce(0, records(&[&value(offset)])).base_offset, offset);
        }
        for offset in 0..20 {
            assert!(values(&client.fetch(0, offset, 500))[0] == (offset, value(offset)));
        }
        let words: counters::Words =
            std::sync::Arc::new(arena::SharedPages::open(&directory.path().join("counters")).unwrap());
        let in_place = counters::readings(&words)[0].get(counters::Counter::ProduceInPlace);
        // The first batch of each extent is copied.
        assert!(in_place >= 10, "{in_place} of 20 batches of {size} bytes");
        plane.stop(dataplane);
    }
}

#[test]
fn a_core_that_coalesces_requests_answers_once_in_each_interval() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &["cores=[0]", "coalesce_us=1000"]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    let (mut client, began) = (Client::connect(&dataplane), Instant::now());
    for offset in 0..200 {
        assert_eq!(client.produce(0, records(&["a"])).base_offset, offset);
    }
    // A turn that leaves work over is followed by another one at once.
    assert!(began.elapsed() >= Duration::from_millis(150), "{:?}", began.elapsed());
    plane.stop(dataplane);
}

#[test]
fn a_waiting_fetch_is_answered_by_a_produce_or_after_its_time() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &[]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    let began = Instant::now();
    let mut consumer = Client::connect(&dataplane);
    assert_eq!(values(&consumer.fetch(0, 0, 200)), vec![]);
    assert!(began.elapsed() >= Duration::from_millis(200));
    let mut producer = Client::connect(&dataplane);
    let waiting = std::thread::spawn(move || values(&consumer.fetch(0, 0, 15_000)));
    producer.produce(0, records(&["news"]));
    assert_eq!(waiting.join().unwrap(), vec![(0, "news".to_owned())]);
    plane.stop(dataplane);
}

/// Both Produce requests begin when the Fetch is answered. Only the first one takes the direct path, because the second
/// one names a topic that does not exist.
#[test]
fn batches_of_a_connection_keep_their_order_when_they_have_waited_for_a_fetch() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &["cores=[0]"]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 2);
    let mut client = Client::connect(&dataplane);
    let mut requests = BytesMut::new();
    encode_request(&mut requests, 11, 1, None, &fetch_request(1, 0, 20, 1 << 20)).unwrap();
    encode_request(&mut requests, 9, 2, None, &produce_request(&["t"], 0, records(&["first"]))).unwrap();
    encode_request(&mut requests, 9, 3, None, &produce_request(&["t", "unknown"], 0, records(&["second"]))).unwrap();
    client.socket.write_all(&requests).unwrap();
    (0..3).for_each(|_| drop(client.frame()));
    assert_eq!(values(&client.fetch(0, 0, 0)), [(0, "first".to_owned()), (1, "second".to_owned())]);
    plane.stop(dataplane);
}

#[test]
fn every_core_serves_clients_for_the_partitions_of_all_cores() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &["cores=3"]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 12);
    let mut clients: Vec<Client> = (0..6).map(|_| Client::connect(&dataplane)).collect();
    for (c, client) in clients.iter_mut().enumerate() {
        for partition in 0..12 {
            let text = format!("{c}-{partition}");
            assert_eq!(client.produce(partition, records(&[&text])).base_offset, c as i64);
        }
    }
    for client in &mut clients {
        for partition in 0..12 {
            assert_eq!(values(&client.fetch(partition, 0, 500)).len(), 6);
        }
    }
    assert_eq!(ApiKey::Fetch.code(), 1);
    plane.stop(dataplane);
}

/// Two old bugs. Other cores than core 0 knew no topics until the control plane had connected, and clients believed
/// that their topics were deleted. And a restarted node that led under its old epoch could use an offset twice.
#[test]
fn without_a_control_plane_a_restarted_node_knows_its_topics_and_leads_none() {
    let directory = TempDir::new().unwrap();
    let set = &["cores=3", "size=\"256MiB\""];
    let dataplane = start(directory.path(), false, set);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 12);
    plane.stop(dataplane);
    let dataplane = start(directory.path(), false, set);
    let mut clients: Vec<Client> = (0..6).map(|_| Client::connect(&dataplane)).collect();
    for client in &mut clients {
        let metadata = client.ask(12, &MetadataRequest { topics: None, ..Default::default() });
        let known: Vec<usize> = metadata.topics.iter().map(|topic| topic.partitions.len()).collect();
        assert_eq!((metadata.brokers.len(), known), (1, vec![12]));
        let refused = wire::ErrorCode::NotLeaderOrFollower.code();
        assert_eq!(client.produce(0, records(&["early"])).error_code, refused);
        assert_eq!(client.fetch(0, 0, 0).error_code, refused);
    }
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(11, 1, 12);
    clients[0].wait_until_served(0);
    assert_eq!(clients[0].produce(0, records(&["led"])).error_code, 0);
    plane.stop(dataplane);
}

/// A helper thread answers a long request, and the next request of the connection waits.
#[test]
fn a_long_metadata_request_is_answered_in_order() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &[]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    let mut client = Client::connect(&dataplane);
    let name = |number: usize| KafkaString::from(format!("a-topic-that-nobody-has-made-{number:04}"));
    let topic = |number| metadata_request::MetadataRequestTopic { name: Some(name(number)), ..Default::default() };
    for round in 0..3 {
        let topics = Some((0..400).map(topic).collect());
        let answer = client.ask(9, &MetadataRequest { topics, ..Default::default() });
        assert_eq!(answer.topics.len(), 400);
        for (number, topic) in answer.topics.iter().enumerate() {
            let unknown = wire::ErrorCode::UnknownTopicOrPartition.code();
            assert_eq!((topic.error_code, topic.name.clone()), (unknown, Some(name(number))));
        }
        assert_eq!(client.produce(0, records(&["between"])).base_offset, round);
    }
    plane.stop(dataplane);
}

/// Records that no cache has are read from the device.
#[test]
fn a_backlog_larger_than_the_caches_is_read_to_its_end() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &["tail_cache=\"4MiB\"", "read_cache=\"4MiB\""]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    let mut client = Client::connect(&dataplane);
    let text = "y".repeat(64_000);
    let batch = records(&[&text]);
    let total = 1_000;
    for offset in 0..total {
        assert_eq!(client.produce(0, batch.clone()).base_offset, offset);
    }
    let mut next = 0;
    while next < total {
        let read = client.fetch(0, next, 500);
        assert_eq!(read.error_code, 0, "at {next}");
        let values = values(&read);
        assert_eq!(values.first().map(|value| value.0), Some(next));
        next += values.len() as i64;
    }
    // A long response to a client that reads fast. The socket is never full, so no event of the network continues it.
    let mut asked = 0;
    while asked < total {
        let read = client.fetch_of(0, asked, 500, 40 << 20);
        let values = values(&read);
        assert_eq!(values.first().map(|value| value.0), Some(asked));
        asked += values.len() as i64;
    }
    plane.stop(dataplane);
}

#[test]
fn sockets_get_their_settings() {
    let directory = TempDir::new().unwrap();
    let set = [
        "cores=[0]",
        "socket.listen.backlog.size=17",
        "socket.send.buffer.bytes=20000",
        "socket.receive.buffer.bytes=30000",
    ];
    let dataplane = start(directory.path(), true, &set);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    let mut client = Client::connect(&dataplane);
    assert!(is_served(&mut client));
    let port = client.socket.local_addr().unwrap().port();
    let ss = |words: &[&str]| {
        let ss = std::process::Command::new("ss").args(words).output().ok()?;
        Some(String::from_utf8_lossy(&ss.stdout).into_owned())
    };
    let listening = dataplane.address.rsplit_once(':').unwrap().1;
    match ss(&["-ltnH", "sport", &format!("= :{listening}")]) {
        Some(listener) => {
            let words: Vec<&str> = listener.split_whitespace().collect();
            assert_eq!(words[..3], ["LISTEN", "0", "17"], "{listener}");
            // Linux doubles the sizes, for its own data.
            let served = ss(&["-tmnH", "dport", &format!("= :{port}")]).unwrap();
            assert!(served.contains("rb60000") && served.contains("tb40000"), "{served}");
        }
        None => println!("skipped: ss is not installed"),
    }
    plane.stop(dataplane);
}

#[test]
fn old_records_are_deleted_in_the_configured_interval() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &["cores=[0]", "log.retention.check.interval.ms=50"]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    let mut client = Client::connect(&dataplane);
    // The records are years old, and a topic keeps a week.
    assert_eq!(client.produce(0, records(&["a", "b"])).error_code, 0);
    let began = Instant::now();
    while client.fetch(0, 0, 0).error_code != wire::ErrorCode::OffsetOutOfRange.code() {
        assert!(began.elapsed() < DEADLINE, "the old records are not deleted");
    }
    plane.stop(dataplane);
}

#[test]
fn the_hello_has_the_nodes_id_and_listeners() {
    for id in ["node.id=7", "broker.id=7"] {
        let directory = TempDir::new().unwrap();
        let set = [
            "cores=[0]",
            id,
            "listeners=\"PLAINTEXT://127.0.0.1:0,INSIDE://127.0.0.1:0\"",
            "advertised.listeners=\"PLAINTEXT://example.org:1234,INSIDE://127.0.0.1:0\"",
            "listener.security.protocol.map=\"PLAINTEXT:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT\"",
        ];
        let dataplane = start_with(directory.path(), true, &set);
        let mut plane = ControlPlane::connect(directory.path());
        let hello = plane.hello.clone().unwrap();
        assert_eq!(hello.node_id, NodeId(7));
        let listeners: Vec<_> = hello.listeners.iter().map(|l| (l.name.as_str(), l.advertised_host.as_str())).collect();
        assert_eq!(listeners, [("PLAINTEXT", "example.org"), ("INSIDE", "127.0.0.1")]);
        assert_eq!(hello.listeners[0].advertised_port, 1234);
        // The hello has the port that the system chose for port 0.
        let mut client =
            Client { socket: TcpStream::connect(("127.0.0.1", hello.listeners[1].advertised_port)).unwrap(), next: 0 };
        client.socket.set_read_timeout(Some(DEADLINE)).unwrap();
        assert!(is_served(&mut client));
        plane.say(ToDataplane::Hello(ControlPlaneHello {
            protocol_version: PROTOCOL_VERSION,
            cluster_id: CLUSTER.into(),
            node_id: NodeId(7),
            incarnation: Uuid(5),
        }));
        plane.stop(dataplane);
    }
}
