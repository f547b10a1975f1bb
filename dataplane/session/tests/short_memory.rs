//! Frames that each have a part of the receive memory and wait for more.

use crate::common;

use base::*;
use bytes::{Bytes, BytesMut};
use common::{Bench, TOPIC};
use handoff::Command;
use net::Streams;
use net::sim::{SimFaults, SimPeer};
use pollux_session::{EndReason, Turn};
use std::time::Duration;
use wire::encode_request;
use wire::messages::ProduceRequest;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};

const MEMORY: usize = 2 << 20;
const CLIENTS: usize = 9;

fn large_frame(bytes: usize) -> Vec<u8> {
    let records = Some(Bytes::from(vec![7; bytes]));
    let data = PartitionProduceData { index: 0, records, ..Default::default() };
    let topic = TopicProduceData { topic_id: TOPIC.0, partition_data: vec![data], ..Default::default() };
    let request = ProduceRequest { acks: -1, timeout_ms: 1000, topic_data: vec![topic], ..Default::default() };
    let mut out = BytesMut::new();
    encode_request(&mut out, 13, 1, None, &request).expect("it can be written");
    out.to_vec()
}

/// Together the frames are larger than the memory, and all begin before any is complete. Each request is answered, and
/// no connection ends.
#[test]
fn frames_that_wait_for_each_others_memory_are_received_one_after_another() {
    let Bench { mut now, arena, network, mut net, mut sessions } =
        Bench::new(SimFaults::none(), MEMORY, MEMORY / 2, &[]);
    let mut random = Random::from_seed(1);
    let frame = large_frame(700 << 10);
    let mut peers: Vec<SimPeer> = (0..CLIENTS).map(|_| common::connect(&network)).collect();
    let (mut sent, mut produced) = (0, 0);
    for _ in 0..20_000 {
        if sent < frame.len() {
            let end = (sent + 50_000).min(frame.len());
            peers.iter_mut().for_each(|peer| peer.write(&frame[sent..end]));
            sent = end;
        }
        let mut events = Vec::new();
        net.poll(now, 64, &mut events);
        let mut turn = Turn { now, random: &mut random, net: &mut net, arena: &arena };
        for event in events {
            common::on_event(&mut sessions, &mut turn, event);
        }
        sessions.on_events_taken(&mut turn);
        sessions.on_time(&mut turn);
        produced += sessions.outputs().commands.drain(..).filter(|(_, one)| matches!(one, Command::Produce(_))).count();
        assert!(sessions.outputs().ended.is_empty(), "{:?}", sessions.outputs().ended);
        net.flush(now);
        now.monotonic = now.monotonic + Duration::from_micros(100);
        if produced == CLIENTS {
            return;
        }
    }
    panic!("{produced} of {CLIENTS} frames were read in two seconds; {} bytes are free", arena.free_bytes());
}

/// Two clients send frames that are larger than the receive memory. The first sends so many bytes every 100 ms, and the
/// second all at once. Returns how many frames were read in 10 s, and why connections ended.
fn send_two_oversized_frames(bytes_a_step: usize) -> (usize, Vec<EndReason>) {
    let Bench { mut now, arena, network, mut net, mut sessions } =
        Bench::new(SimFaults::none(), MEMORY, MEMORY / 2, &[]);
    let mut random = Random::from_seed(1);
    let frame = large_frame(3 << 20);
    let (mut slow, mut fast) = (common::connect(&network), common::connect(&network));
    let mut pieces = frame.chunks(bytes_a_step);
    let (mut produced, mut ended) = (0, Vec::new());
    for millis in 0..10_000 {
        if let Some(piece) = (millis % 100 == 0).then(|| pieces.next()).flatten() {
            slow.write(piece);
        }
        if millis == 50 {
            fast.write(&frame);
        }
        let mut events = Vec::new();
        net.poll(now, 64, &mut events);
        let mut turn = Turn { now, random: &mut random, net: &mut net, arena: &arena };
        for event in events {
            common::on_event(&mut sessions, &mut turn, event);
        }
        sessions.on_events_taken(&mut turn);
        sessions.on_time(&mut turn);
        produced += sessions.outputs().commands.drain(..).filter(|(_, one)| matches!(one, Command::Produce(_))).count();
        ended.extend(sessions.outputs().ended.drain(..).map(|(_, reason)| reason));
        net.flush(now);
        now.monotonic = now.monotonic + Duration::from_millis(1);
    }
    (produced, ended)
}

#[test]
fn oversized_frames_that_take_seconds_are_received_one_after_another() {
    assert_eq!(send_two_oversized_frames(50_000), (2, Vec::new()));
}

#[test]
fn a_client_that_trickles_loses_the_oversized_buffer_to_one_that_waits() {
    assert_eq!(send_two_oversized_frames(100), (1, vec![EndReason::SlowOversizedRequest]));
}
