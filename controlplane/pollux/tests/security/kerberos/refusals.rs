//! What a node does with each kind of ticket, message by message.

use super::stand_in::StandIn;
use super::{NodeFiles, expect, kdc_with, pollux, write_client};
use crate::common::{Running, until};
use bytes::{Bytes, BytesMut};
use harness::kdc::{Kdc, NODE_PRINCIPAL};
use perf::client::{CallError, Connection, api_versions_request};
use std::fs;
use std::time::{Duration, Instant};
use wire::ErrorCode;
use wire::messages::{ApiVersionsRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest};

const KAFKAS_MESSAGE: &str =
    "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI";

/// With a new ticket from the KDC.
fn client_of(kdc: &Kdc, user: &str) -> (StandIn, Bytes) {
    write_client(kdc, user, user, "");
    until("a ticket", || StandIn::take_ticket(pollux(kdc, &format!("topic list --command-config {user}.properties"))))
}

fn after_handshake(node: &Running, version: i16) -> Connection {
    let mut connection = node.client();
    assert_eq!(connection.call(version, &SaslHandshakeRequest { mechanism: "GSSAPI".into() }).unwrap().error_code, 0);
    connection
}

fn tell(connection: &mut Connection, message: &Bytes) -> Result<SaslAuthenticateResponse, CallError> {
    connection.call(1, &SaslAuthenticateRequest { auth_bytes: message.clone(), ..Default::default() })
}

fn show(node: &Running, ticket: &Bytes) -> Result<SaslAuthenticateResponse, CallError> {
    tell(&mut after_handshake(node, 1), ticket)
}

#[track_caller]
fn expect_failure(response: Result<SaslAuthenticateResponse, CallError>) {
    let response = response.unwrap();
    assert_eq!(response.error_code, ErrorCode::SaslAuthenticationFailed.code());
    assert_eq!(response.error_message.as_deref(), Some(KAFKAS_MESSAGE));
}

fn sized(message: &[u8]) -> Vec<u8> {
    [&(message.len() as u32).to_be_bytes(), message].concat()
}

/// The last message gets no reply, so a request that is larger than a frame of a login follows it at once.
fn log_in_with_bare_frames(kdc: &Kdc, node: &Running) {
    let (mut client, ticket) = client_of(kdc, "alice");
    let mut connection = after_handshake(node, 0);
    connection.send_bytes(&sized(&ticket)).unwrap();
    let choice = client.challenge(connection.receive_frame().unwrap()).unwrap();
    let mut request = BytesMut::new();
    wire::encode_request(&mut request, 3, 77, Some(&"x".repeat(30_000)), &api_versions_request()).unwrap();
    connection.send_bytes(&[&sized(&choice), &request[..]].concat()).unwrap();
    assert_eq!(connection.receive::<ApiVersionsRequest>(3, 77).unwrap().error_code, 0);
}

#[test]
fn a_replayed_a_foreign_and_an_expired_ticket_are_refused_as_kafka_refuses_them() {
    let Some(kdc) = kdc_with(&[NODE_PRINCIPAL, "alice"]) else { return };
    let files = NodeFiles::write(&kdc, "node", NODE_PRINCIPAL, "connection.failed.authentication.delay.ms=0");
    let mut start = files.command(&kdc, "start");
    start.env("KRB5RCACHETYPE", "none");
    let node = files.spawn(start).ready();
    log_in_with_bare_frames(&kdc, &node);
    files.expect_audited(&kdc, "\"User:alice\"");
    kdc.add("brief", &["-maxlife", "2s"]).unwrap();
    let brief_ticket = client_of(&kdc, "brief").1;
    let expired_at = Instant::now() + Duration::from_secs(5);

    // A ticket alone is no login, and a client answers only a server with the key.
    let (mut client, ticket) = client_of(&kdc, "alice");
    let mut connection = after_handshake(&node, 1);
    let silence = kdc.pause().unwrap();
    let offer = tell(&mut connection, &ticket).unwrap().auth_bytes;
    assert!(!offer.is_empty(), "a node needs no KDC to check a ticket");
    drop(silence);
    expect_failure(tell(&mut connection, &offer));
    assert_eq!(client.challenge(offer.slice(..offer.len() - 1)), None);

    expect_failure(show(&node, &ticket));
    files.expect_audited(&kdc, "Request is a replay");
    for garbage in [Bytes::new(), ticket.slice(..ticket.len() / 2), Bytes::from(vec![0x60; 100_000])] {
        expect_failure(show(&node, &garbage));
    }

    // The node's keytab is wrong until it is replaced.
    kdc.change_key(NODE_PRINCIPAL, &kdc.file("new.keytab")).unwrap();
    let ticket = client_of(&kdc, "alice").1;
    expect_failure(show(&node, &ticket));
    files.expect_audited(&kdc, "keytab is likely out of date");
    fs::rename(kdc.keytab(NODE_PRINCIPAL), kdc.file("old.keytab")).unwrap();
    fs::rename(kdc.file("new.keytab"), kdc.keytab(NODE_PRINCIPAL)).unwrap();
    assert_eq!(show(&node, &ticket).unwrap().error_code, 0);
    fs::rename(kdc.file("old.keytab"), kdc.keytab(NODE_PRINCIPAL)).unwrap();

    kdc.set_clock_skew(Duration::from_secs(1)).unwrap();
    let expired_at = expired_at.max(Instant::now() + Duration::from_millis(1100));
    until("the end of the ticket", || (Instant::now() > expired_at).then_some(()));
    expect_failure(show(&node, &brief_ticket));
    files.expect_audited(&kdc, "Ticket expired");
}

/// The entries of a keytab, without its header. Each ends with the version number of its key, which this replaces.
fn entries_with_version(keytab: &[u8], version: u32) -> Vec<u8> {
    let mut entries = keytab[2..].to_vec();
    let mut end = 0;
    while end < entries.len() {
        end += 4 + u32::from_be_bytes(entries[end..end + 4].try_into().unwrap()) as usize;
        entries[end - 4..end].copy_from_slice(&version.to_be_bytes());
    }
    entries
}

#[test]
fn a_key_counts_under_any_version_number_but_only_for_the_principal_of_the_listener() {
    const OTHER: &str = "other/localhost";
    let Some(kdc) = kdc_with(&[NODE_PRINCIPAL, OTHER, "alice"]) else { return };
    let [own, other] = [NODE_PRINCIPAL, OTHER].map(|principal| fs::read(kdc.keytab(principal)).unwrap());
    // As with Active Directory, another principal of the account has the same key, and comes first.
    let mut alias = entries_with_version(&own, 77);
    while let Some(at) = alias.windows(5).position(|bytes| bytes == b"kafka") {
        alias[at..at + 5].copy_from_slice(b"alias");
    }
    fs::write(kdc.keytab(NODE_PRINCIPAL), [other, alias, entries_with_version(&own, 77)].concat()).unwrap();
    let files = NodeFiles::write(&kdc, "node", NODE_PRINCIPAL, "connection.failed.authentication.delay.ms=0");
    let node = files.spawn(files.command(&kdc, "start")).ready();
    for (service, code, text) in [("kafka", 0, ""), ("other", 1, "SASL_AUTHENTICATION_FAILED")] {
        write_client(&kdc, "alice", "alice", &format!("sasl.kerberos.service.name={service}"));
        let line = format!("topic list --command-config alice.properties -b localhost:{}", node.address().port());
        expect(pollux(&kdc, &line), code, text);
    }
}
