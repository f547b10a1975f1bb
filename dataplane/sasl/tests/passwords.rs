//! PLAIN, SCRAM and delegation tokens, and the order of a login's requests.

use crate::common::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use pollux_sasl::*;
use wire::ErrorCode;
use wire::messages::*;

const ALICE: &str = "username=alice password=secret";

fn peer(set: &[&str]) -> Peer {
    let users = "user_alice=secret user_bob=other user_empty=\"\"";
    let jaas = format!("{PREFIX}.plain.sasl.jaas.config={PACKAGE}.plain.PlainLoginModule required {users};");
    Peer::new(&server(&[&["sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", &jaas], set].concat()))
}

fn handshake(mechanism: &str) -> SaslHandshakeRequest {
    SaslHandshakeRequest { mechanism: mechanism.into() }
}

fn message(text: &'static str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest { auth_bytes: text.into(), ..Default::default() }
}

#[test]
fn only_the_right_password_logs_in_and_an_unknown_user_gets_the_same_message() {
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let mut good = peer(&[]);
        assert_eq!(good.log_in(&user(mechanism, ALICE)).unwrap().principal, base::Principal::user("alice"));
        assert!(matches!(good.ask(1, &MetadataRequest::default()), ServerStep::Serve) && good.jobs == 0);
        for options in ["username=alice password=other", "username=eve password=secret"] {
            let mut bad = peer(&[]);
            let scram = format!("during authentication due to invalid credentials with SASL mechanism {mechanism}");
            let expected = if mechanism == "PLAIN" { "Invalid username or password" } else { &scram };
            assert_has(bad.log_in(&user(mechanism, options)).unwrap_err().told, expected);
            assert!(bad.log_in(&user(mechanism, ALICE)).is_err(), "a connection has one try");
        }
    }
}

#[test]
fn malformed_messages_and_foreign_authorization_ids_get_the_errors_of_kafka() {
    for (mechanism, text, error) in [
        ("PLAIN", "alice\0secret", "expected 3 tokens, got 2"),
        ("PLAIN", "\0alice\0secret\0\0", "expected 3 tokens, got 4"),
        ("PLAIN", "\0\0secret", "username not specified"),
        ("PLAIN", "\0empty\0", "password not specified"),
        ("PLAIN", "\0eve\0", "password not specified"),
        ("PLAIN", "bob\0alice\0secret", "authorization id that is different"),
        ("SCRAM-SHA-256", "n,a=bob,n=alice,r=x", "authorization id that is different"),
        ("SCRAM-SHA-256", "p=tls-unique,,n=alice,r=x", "invalid credentials"),
    ] {
        let mut peer = peer(&[]);
        peer.ask(1, &handshake(mechanism));
        let ServerStep::Refuse(refusal) = peer.ask(2, &message(text)) else { panic!("{text:?} is not refused") };
        let response: SaslAuthenticateResponse = response(&refusal.reply.unwrap(), 2);
        assert_eq!(response.error_code, ErrorCode::SaslAuthenticationFailed.code());
        assert_has(response.error_message.unwrap(), error);
    }
}

#[test]
fn requests_out_of_order_end_the_login() {
    let is_silent_end = |step| matches!(step, ServerStep::Refuse(Refusal { reply: None, .. }));
    assert!(is_silent_end(peer(&[]).ask(1, &MetadataRequest::default())));
    assert!(is_silent_end(peer(&[]).ask(1, &message("\0alice\0secret"))));
    let mut curious = peer(&[]);
    let steps = (0..10).map(|_| curious.ask(0, &ApiVersionsRequest::default()));
    assert_eq!(steps.filter(|step| matches!(step, ServerStep::AnswerApiVersions)).count(), 4);

    let mut twice = peer(&[]);
    twice.ask(1, &handshake("PLAIN"));
    for (mut peer, error) in [(twice, ErrorCode::IllegalSaslState), (peer(&[]), ErrorCode::UnsupportedSaslMechanism)] {
        let ServerStep::Refuse(refusal) = peer.ask(1, &handshake("GSSAPI")) else { panic!("no {error:?}") };
        assert_eq!(response::<SaslHandshakeResponse>(&refusal.reply.unwrap(), 1).error_code, error.code());
    }
}

#[test]
fn after_handshake_version_0_the_messages_have_no_header() {
    let mut peer = peer(&[]);
    peer.ask(0, &handshake("PLAIN"));
    assert!(matches!(peer.take(b"alice\0alice\0secret"), ServerStep::Accept(it) if it.reply == [0; 4]));
}

#[test]
fn a_delegation_token_logs_in_as_its_owner_until_it_expires() {
    let token = |id: &str, key: &str| {
        let password = BASE64_STANDARD.encode(token_hmac(key, id));
        user("SCRAM-SHA-512", &format!("username={id} password=\"{password}\" tokenauth=true"))
    };
    let with_key = || peer(&["delegation.token.secret.key=key"]);
    let mut good = with_key();
    let principal = good.log_in(&token("t1", "key")).unwrap().principal;
    assert!(principal.as_str() == "User:alice" && principal.is_token_authenticated() && good.jobs == 1);
    good.pass(4999);
    assert!(good.is_valid());
    good.pass(1);
    assert!(!good.is_valid());
    assert_has(good.log_in(&token("t1", "key")).unwrap_err().reason, "has expired");
    assert_has(with_key().log_in(&token("t2", "key")).unwrap_err().reason, "no delegation token");
    assert_has(with_key().log_in(&token("t1", "guess")).unwrap_err().reason, "password is wrong");
    assert_has(peer(&[]).log_in(&token("t1", "")).unwrap_err().reason, "delegation.token.secret.key");
}

#[test]
fn a_client_renews_its_session_before_the_end() {
    for mechanism in ["PLAIN", "SCRAM-SHA-256"] {
        let mut peer = peer(&[&format!("{PREFIX}.{}.connections.max.reauth.ms=10000", mechanism.to_lowercase())]);
        let mut client = ClientLogin::new(user(mechanism, ALICE));
        for round in 0..3 {
            assert_eq!(peer.converse(&mut client).unwrap().is_reauthentication, round > 0);
            peer.pass(8000);
            assert!(client.begin_if_due(peer.now.monotonic).is_none());
            peer.pass(1000);
            assert!(peer.is_valid());
        }
        peer.pass(1000);
        assert!(matches!(peer.ask(1, &MetadataRequest::default()), ServerStep::Expired));
    }
}

#[test]
fn a_reauthentication_keeps_principal_and_mechanism_and_has_a_limited_rate() {
    let alice = user("PLAIN", ALICE);
    let logged_in = |session_ms: i64| {
        let mut peer = peer(&[&format!("connections.max.reauth.ms={session_ms}")]);
        peer.log_in(&alice).unwrap();
        peer
    };
    let failure = logged_in(9000).log_in(&user("PLAIN", "username=bob password=other")).unwrap_err();
    assert_has(failure.told, "Cannot change principals during re-authentication from User.alice: User.bob");
    assert_has(logged_in(9000).log_in(&user("SCRAM-SHA-256", ALICE)).unwrap_err().reason, "change the mechanism");
    let mut hasty = logged_in(i64::MAX);
    hasty.log_in(&alice).unwrap();
    for mut peer in [hasty, logged_in(0)] {
        assert_has(peer.log_in(&alice).unwrap_err().told, "ILLEGAL_SASL_STATE");
        assert!(peer.is_valid());
    }
}
