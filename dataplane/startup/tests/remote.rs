//! Fetches of remote records on two cores. Threads of the test play the tier process.

use crate::common::*;
use base::*;
use link::{TierCall, TierStep, TierToControlPlane, ToControlPlane, ToDataplane};
use std::io::{self, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::{Duration, Instant};
use tier_link::frame::{decode_message, decode_prefix, encode_head};
use tier_link::*;

/// More than one command of a fetch has. Partition 0 is local.
const PARTITIONS: i32 = 40;

/// The only batch of a partition.
fn batch_of(index: i32) -> bytes::Bytes {
    records(&[&format!("{index:7}").repeat([10, 3000, 100_000][index as usize % 3])])
}

fn read_message(socket: &mut UnixStream) -> io::Result<CoreToTier> {
    let mut prefix = [0; 8];
    socket.read_exact(&mut prefix)?;
    let mut message = vec![0; decode_prefix(prefix).unwrap().message];
    socket.read_exact(&mut message)?;
    Ok(decode_message(&message).unwrap())
}

fn accept(listener: &UnixListener) -> UnixStream {
    let mut accepted = None;
    wait_until("a core connects", || {
        accepted = listener.accept().ok();
        accepted.is_some()
    });
    let (mut socket, _) = accepted.unwrap();
    socket.set_nonblocking(false).unwrap();
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    assert!(matches!(read_message(&mut socket), Ok(CoreToTier::Hello { protocol_version: TIER_PROTOCOL_VERSION, .. })));
    socket
}

/// Ends with the connection.
fn serve(mut socket: UnixStream) -> io::Result<()> {
    let batches: Vec<_> = (0..PARTITIONS).map(batch_of).collect();
    loop {
        let CoreToTier::Request { id, partition, request } = read_message(&mut socket)? else { continue };
        let batch = &batches[partition.index.0 as usize];
        let length = batch.len() as u32;
        let (answer, from, count) = match request {
            RemoteRequest::Bytes { position, length, .. } => (RemoteAnswer::Bytes, position, length),
            RemoteRequest::Records(request) => {
                let records = RemoteRecords {
                    segment: SegmentId(Uuid(1)),
                    position: 0,
                    length,
                    first_batch: length,
                    next: Offset(1),
                    aborted: Vec::new(),
                    may_end_locally: false,
                };
                (RemoteAnswer::Records(records), 0, length.min(request.ready_max))
            }
            other => panic!("{other:?}"),
        };
        let mut frame = Vec::new();
        encode_head(&TierToCore::Answer { id, result: Ok(answer) }, count as usize, &mut frame);
        frame.extend_from_slice(&batch[from as usize..][..count as usize]);
        socket.write_all(&frame)?;
    }
}

/// Fetches all partitions, and returns those that have records.
fn fetch_all(client: &mut Client, min_bytes: i32, max_bytes: i32) -> Vec<i32> {
    let mut request = wire::messages::FetchRequest { min_bytes, max_bytes, ..fetch_request(0, 0, 60_000, 0) };
    let asked = |index| fetch_request(index, 0, 0, 1 << 20).topics.remove(0).partitions.remove(0);
    request.topics[0].partitions = (0..PARTITIONS).map(asked).collect();
    let mut served = Vec::new();
    for data in client.ask(11, &request).responses.remove(0).partitions {
        assert_eq!((data.error_code, data.high_watermark), (0, 1));
        if let Some(records) = data.records.filter(|records| !records.is_empty()) {
            // A leader sets the offset and the epoch.
            assert!(records[16..] == batch_of(data.partition_index)[16..]);
            served.push(data.partition_index);
        }
    }
    served
}

#[test]
fn local_records_are_served_while_the_tier_process_is_away_and_remote_ones_when_it_is_back() {
    let directory = tempfile::tempdir().unwrap();
    let store = format!("tier.store={:?}", directory.path().join("store").display());
    let dataplane = start(directory.path(), true, &["cores=2", "remote.log.storage.system.enable=true", &store]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state_with(10, 1, PARTITIONS, &[("remote.storage.enable", "true")], &[]);
    for index in 1..PARTITIONS {
        let partition = PartitionId { topic: TOPIC, index: PartitionIndex(index) };
        let step = TierStep::Adopt { log_start: Offset(0), end: Offset(1) };
        plane.say(ToDataplane::Tier(TierCall { id: index as u64, partition, leader_epoch: LeaderEpoch(1), step }));
        plane.wait(|up| matches!(up, ToControlPlane::Tier(TierToControlPlane::Surveyed { survey: Some(_), .. })));
    }
    let mut client = Client::connect(&dataplane);
    client.wait_until_served(0);
    assert_eq!(client.produce(0, batch_of(0)).error_code, 0);
    assert_eq!(fetch_all(&mut client, 1, i32::MAX), [0]);
    let began = Instant::now();
    assert_eq!(client.fetch(1, 0, 100).error_code, 0);
    assert!(began.elapsed() >= Duration::from_millis(90), "the consumer does not spin");

    let listener = UnixListener::bind(directory.path().join(CORES_SOCKET)).unwrap();
    listener.set_nonblocking(true).unwrap();
    let mut silent = [accept(&listener), accept(&listener)];
    assert_eq!(fetch_all(&mut client, i32::MAX, i32::MAX), [0]);
    silent[0].write_all(b"this is no frame").unwrap();
    silent[1].shutdown(std::net::Shutdown::Both).unwrap();

    let servers = [accept(&listener), accept(&listener)].map(|socket| std::thread::spawn(|| serve(socket)));
    wait_until("all partitions are served", || fetch_all(&mut client, i32::MAX, i32::MAX).len() == PARTITIONS as usize);
    let room = [0, 1, 3].map(|index| batch_of(index).len() as i32).iter().sum();
    wait_until("the response keeps its limit", || fetch_all(&mut client, 1, room) == [0, 1, 3]);
    plane.stop(dataplane);
    for server in servers {
        server.join().unwrap().unwrap_err();
    }
}
