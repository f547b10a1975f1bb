//! Our records against those of rustls.

use crate::common::{connect_to, properties};
use pollux_tls::rustls::{ClientConfig, ClientConnection, ConnectionCommon, Error, ServerConfig, ServerConnection};
use pollux_tls::*;
use std::io::{Read, Write};
use std::sync::Arc;

const SUITES: [&str; 6] = [
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
];

fn output<D>(peer: &mut ConnectionCommon<D>) -> Vec<u8> {
    let mut bytes = Vec::new();
    while peer.write_tls(&mut bytes).unwrap() > 0 {}
    bytes
}

/// Returns the plaintext.
fn feed<D>(peer: &mut ConnectionCommon<D>, mut bytes: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    while !bytes.is_empty() {
        peer.read_tls(&mut bytes).unwrap();
        peer.process_new_packets().unwrap();
        let _would_block = peer.reader().read_to_end(&mut plain);
    }
    plain
}

/// The bytes of the peer arrive one by one.
pub fn meet<D>(mut ours: Handshake, peer: &mut ConnectionCommon<D>) -> Result<Established, TlsError> {
    let mut arriving = std::collections::VecDeque::new();
    loop {
        arriving.extend(output(peer));
        if !ours.is_due() {
            ours.receive(&[arriving.pop_front().expect("the peer goes on")]);
            continue;
        }
        let mut answer = Vec::new();
        let end = ours.step(&mut answer)?;
        feed(peer, &answer);
        if let Some(end) = end {
            return Ok(end);
        }
    }
}

fn seal(records: &mut RecordLayer, content: &[u8]) -> Vec<u8> {
    let mut out = vec![0; content.len() + OVERHEAD_MAX];
    let len = records.seal(content, &mut out).unwrap();
    out[..len].to_vec()
}

fn open(records: &mut RecordLayer, mut bytes: &mut [u8], room: usize) -> Result<Vec<u8>, Error> {
    let mut plain = Vec::new();
    let mut into = vec![0; room];
    while !bytes.is_empty() {
        let len = record_len(bytes)?.min(bytes.len());
        let record = bytes.split_off_mut(..len).unwrap();
        match records.open(record, &mut into)? {
            RecordContent::Delivered(len) => plain.extend(&into[..len]),
            RecordContent::InRecord(range) => plain.extend(&record[range]),
            RecordContent::Control => {}
            RecordContent::Finished => plain.extend(b"finished"),
        }
    }
    Ok(plain)
}

fn converse<D>(ours: Side, peer: &mut ConnectionCommon<D>, is_tls13: bool) {
    let records = &mut meet(Handshake::new(ours), peer).unwrap().records;
    for (round, len) in [1, 15, 16, 17, 1000, 9, CONTENT_MAX].into_iter().enumerate() {
        let content: Vec<u8> = (0..len).map(|at| (at % 4) as u8).collect();
        if is_tls13 && round == 2 {
            peer.refresh_traffic_keys().unwrap();
        }
        if is_tls13 && round == 4 {
            records.limit_key(1000);
        }
        for room in [0, len, len + 1] {
            peer.writer().write_all(&content).unwrap();
            assert_eq!(open(records, &mut output(peer), room).unwrap(), content);
        }
        let sealed = seal(records, &content);
        let has_key_update = record_len(&sealed).unwrap() < sealed.len();
        assert_eq!(has_key_update, is_tls13 && [2, 5].contains(&round));
        assert_eq!(feed(peer, &sealed), content);
    }
    records.limit_key(0);
    assert!(is_tls13 || records.seal(b"x", &mut [0; 100]).is_err());
    peer.send_close_notify();
    assert_eq!(open(records, &mut output(peer), 9).unwrap(), b"finished");
    let mut end = [0; OVERHEAD_MAX];
    let len = records.seal_end(None, &mut end);
    feed(peer, &end[..len]);
    assert!(peer.process_new_packets().unwrap().peer_has_closed());
}

#[test]
fn each_cipher_suite_talks_with_rustls_on_both_sides() {
    for (suite, fragment) in SUITES.into_iter().flat_map(|suite| [(suite, None), (suite, Some(32))]) {
        let both = properties(&format!("key=node.pem|trust=ca.pem|cipher.suites={suite}"));
        let is_tls13 = !suite.contains("WITH");
        let mut client = ClientConfig::clone(&ClientTls::new(&both).unwrap().config());
        client.max_fragment_size = fragment;
        let mut client = ClientConnection::new(Arc::new(client), server_name("localhost").unwrap()).unwrap();
        converse(Side::server(both.clone()).unwrap(), &mut client, is_tls13);
        let mut server = ServerConfig::clone(&ServerTls::new(&both).unwrap().config());
        server.max_fragment_size = fragment;
        server.send_tls13_tickets = 3;
        let mut server = ServerConnection::new(Arc::new(server)).unwrap();
        converse(Side::client(both, "localhost").unwrap(), &mut server, is_tls13);
    }
}

#[test]
fn a_changed_repeated_or_missing_record_is_refused() {
    for suite in SUITES {
        let side = Side::server(properties(&format!("key=node.pem|cipher.suites={suite}"))).unwrap();
        let [mut server, mut client] = connect_to(side, "trust=ca.pem", "localhost").unwrap().map(|end| end.records);
        let [first, second] = [b"one", b"two"].map(|content| seal(&mut client, content));
        // The header's length only cuts the stream into records, so a shorter record stands for it.
        for (at, room) in (0..3).chain(HEADER_LEN..first.len()).flat_map(|at| [(at, 0), (at, 99)]) {
            let mut changed = first.clone();
            changed[at] ^= 1;
            assert!(open(&mut server, &mut changed, room).is_err(), "{suite}, byte {at}");
            assert!(server.open(&mut first.clone()[..at], &mut vec![0; room]).is_err());
        }
        assert!(open(&mut server, &mut second.clone(), 99).is_err());
        assert_eq!(open(&mut server, &mut first.clone(), 99).unwrap(), b"one");
        assert!(open(&mut server, &mut first.clone(), 99).is_err());
    }
}
