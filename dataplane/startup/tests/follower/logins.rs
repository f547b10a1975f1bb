//! A follower whose leader asks for a login.

use super::script::*;
use wire::ErrorCode;
use wire::messages::*;

fn start(mechanism: &str) -> Script {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required username=node password=secret;";
    let set = [
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=PLAINTEXT",
        "replica.socket.timeout.ms=600000",
        &format!("sasl.enabled.mechanisms={mechanism}"),
        &format!("sasl.mechanism.inter.broker.protocol={mechanism}"),
        &format!("listener.name.plaintext.{}.sasl.jaas.config={module}", mechanism.to_lowercase()),
    ];
    Script::start(1, &set)
}

/// Answers the handshake, and returns the follower's first message.
fn first_message(script: &mut Script) -> String {
    script.request::<SaslHandshakeRequest>();
    script.respond(&SaslHandshakeResponse::default());
    next_message(script)
}

fn next_message(script: &mut Script) -> String {
    String::from_utf8(script.request::<SaslAuthenticateRequest>().auth_bytes.to_vec()).unwrap()
}

#[test]
fn a_follower_tries_again_after_a_refusal_and_renews_its_login_between_fetches() {
    let mut script = start("PLAIN");
    first_message(&mut script);
    let error_code = ErrorCode::SaslAuthenticationFailed.code();
    script.respond(&SaslAuthenticateResponse { error_code, ..Default::default() });
    assert_eq!(first_message(&mut script), "\0node\0secret");
    script.respond(&SaslAuthenticateResponse { session_lifetime_ms: 1, ..Default::default() });
    assert_eq!(script.next_fetch().session_epoch, 0);
    std::thread::sleep(std::time::Duration::from_millis(2));
    script.answer(vec![]);
    first_message(&mut script);
    script.respond(&SaslAuthenticateResponse::default());
    assert_eq!(script.next_fetch().session_epoch, 1, "the fetch session goes on");
    script.stop();
}

#[test]
fn a_new_partition_does_not_wait_for_an_unanswered_login_after_a_failure() {
    let mut script = start("PLAIN");
    script.request::<SaslHandshakeRequest>();
    script.socket = None;
    script.request::<SaslHandshakeRequest>();
    script.move_leader("127.0.0.1");
    script.assign(1..2, 2, EPOCH);
    assert_eq!(first_message(&mut script), "\0node\0secret");
    script.respond(&SaslAuthenticateResponse::default());
    script.position(1);
    script.stop();
}

#[test]
fn a_follower_does_not_fetch_from_a_leader_that_cannot_prove_itself() {
    let mut script = start("SCRAM-SHA-256");
    let first = first_message(&mut script);
    let challenge = format!("{}x,s=c2FsdA==,i=4096", first.strip_prefix("n,,n=node,").unwrap());
    script.respond(&SaslAuthenticateResponse { auth_bytes: challenge.into(), ..Default::default() });
    assert!(next_message(&mut script).contains("x,p="));
    script.respond(&SaslAuthenticateResponse { auth_bytes: "v=AAAA".into(), ..Default::default() });
    assert_ne!(first_message(&mut script), first, "the next login has another nonce");
    script.stop();
}
