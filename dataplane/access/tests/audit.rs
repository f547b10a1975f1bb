//! What the audit log records.

use base::Principal;
use pollux_access::{AclOperation, AclResource, Acls, Authorizer, Caller, Rights, audit};
use serde_json::{Value, json};
use wire::ApiKey;

/// The entries that `act` causes.
fn entries(act: impl FnOnce()) -> Vec<Value> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(file.reopen().unwrap()).without_time().with_level(false);
    tracing::subscriber::with_default(subscriber.finish(), act);
    let entry = |line: &str| serde_json::from_str(line.strip_prefix("audit: ").unwrap()).unwrap();
    std::fs::read_to_string(&file).unwrap().lines().map(entry).collect()
}

fn no_rights() -> Rights {
    let caller = Caller { principal: Principal::user("eve"), address: "::ffff:10.0.0.9".parse().unwrap() };
    Authorizer::standard([], false).with_acls(&Acls::default()).rights(ApiKey::Produce, caller)
}

#[test]
fn a_denial_is_one_line_and_a_flood_is_cut_short() {
    let rights = no_rights();
    let recorded = entries(|| {
        assert!(!rights.allows_quietly(AclOperation::Write, AclResource::Topic("listed")));
        assert!(!rights.allows(AclOperation::Write, AclResource::Topic("a\"\n{}")));
    });
    let expected = json!({
        "event": "denial", "principal": "User:eve", "address": "10.0.0.9", "api": "Produce",
        "operation": "Write", "resource_type": "Topic", "resource": "a\"\n{}",
    });
    assert_eq!(recorded, [expected]);
    let long = "€".repeat(10_000);
    let flood = entries(|| {
        for _ in 0..10_000 {
            audit::denial(rights.caller(), ApiKey::Produce, AclOperation::Write, AclResource::Topic(&long));
            audit::login(rights.caller().address, "SASL_SSL", "PLAIN", None, Some("the password is wrong"));
        }
        audit::admin_change(rights.caller(), ApiKey::DeleteTopics, "deleted t");
    });
    assert!((60..1000).contains(&flood.len()), "{}", flood.len());
    assert!(flood.iter().all(|entry| entry.to_string().len() < 1000));
    assert_eq!(flood.last().unwrap()["change"], "deleted t", "a flood hides no change");
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "checks.rs does not name Read on Topic for Produce")]
fn a_handler_cannot_ask_for_a_right_that_the_table_lacks() {
    no_rights().allows_quietly(AclOperation::Read, AclResource::Topic("t"));
}
