//! A node with an authorizer, whose clients have certificates.

use super::*;
use crate::common::plane::Plane;
use crate::common::{formatted, options};
use crate::log::{change, logged_and_audited, setting};
use access::AclOperation::{Create, Read};
use access::AclResource::Topic;
use base::Now;
use link::{SecurityChange, ToControlPlane, ToDataplane, ViewChange};
use std::time::{Duration, Instant};
use wire::ErrorCode;
use wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use wire::messages::create_delegation_token_request::CreatableRenewers;
use wire::messages::delete_acls_request::DeleteAclsFilter;

const TOKENS: &str = "delegation.token.secret.key=hush";
const BROKER: i8 = 4;

fn secured(settings: &[&str]) -> World {
    let own = [
        AUTHORIZER,
        "super.users=User:admin",
        "listeners=PLAINTEXT://localhost:9092",
        "inter.broker.listener.name=PLAINTEXT",
        "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:SSL",
    ];
    let mut world = World::start(options(&[&own[..], settings].concat()), formatted(), Now::default()).unwrap();
    world.connect(Plane::new(1));
    world.settle();
    world.principal = Principal::user("admin");
    world
}

/// What the data plane has got on this connection.
fn in_view(world: &mut World) -> Vec<SecurityChange> {
    let parts =
        world.plane().heard.iter().filter_map(|it| if let ToDataplane::View(it) = it { Some(it) } else { None });
    let changes = parts.flat_map(|part| &part.changes);
    changes.filter_map(|it| if let ViewChange::Security(it) = it { Some(it.clone()) } else { None }).collect()
}

fn mutation_rate(value: f64) -> AlterClientQuotasRequest {
    let entity = vec![EntityData { entity_type: "user".into(), entity_name: None, ..Default::default() }];
    let ops = vec![OpData { key: "controller_mutation_rate".into(), value, ..Default::default() }];
    AlterClientQuotasRequest { entries: vec![EntryData { entity, ops, ..Default::default() }], ..Default::default() }
}

/// One filter for each name. `None` means all ACLs.
fn deletion(names: impl IntoIterator<Item = Option<String>>) -> DeleteAclsRequest {
    let filter = |name: Option<String>| DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: name.map(Into::into),
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    DeleteAclsRequest { filters: names.into_iter().map(filter).collect(), ..Default::default() }
}

#[test]
fn the_view_gets_each_change_and_after_a_restart_the_whole() {
    let mut world = secured(&[TOKENS]);
    world.ask(3, &acls([allow("ann", Read, Topic("t"))]));
    world.ask(0, &password("ann", "salt"));
    let hmac = world.ask(3, &CreateDelegationTokenRequest::default()).hmac;
    world.ask(1, &mutation_rate(1.0));
    let changes = in_view(&mut world);
    assert_eq!(changes.len(), 4);
    let mut world = world.restart_node();
    assert_eq!(in_view(&mut world), changes);
    world.principal = Principal::user("admin");
    assert_eq!(world.ask(2, &RenewDelegationTokenRequest { hmac, ..Default::default() }).error_code, 0);
    world.ask(3, &deletion([None]));
    assert!(matches!(in_view(&mut world).pop(), Some(SecurityChange::Acl { acl: None, .. })));
}

/// `POLLUX_ACLS=100000` runs it at full size.
#[test]
fn many_acls_are_stored_sent_and_deleted() {
    let count: usize = std::env::var("POLLUX_ACLS").map_or(11_000, |text| text.parse().unwrap());
    let mut world = secured(&[]);
    let began = Instant::now();
    let all: Vec<_> = (0..count).map(|at| allow(&format!("u{at}"), Create, Topic(&format!("t{at}")))).collect();
    assert_eq!(world.ask(3, &acls(all.clone())).results[0].error_code, ErrorCode::PolicyViolation.code());
    for some in all.chunks(controller::RECORDS_MAX) {
        assert!(world.ask(3, &acls(some.to_vec())).results.iter().all(|result| result.error_code == 0));
    }
    println!("created {count} ACLs in {:?}", began.elapsed());
    let refused = world.ask(3, &deletion([None])).filter_results;
    assert_eq!(refused[0].error_code, ErrorCode::InvalidRequest.code());
    let deleted = world.ask(3, &deletion((0..1000).map(|at| Some(format!("t{at}"))))).filter_results;
    assert!(deleted.iter().all(|result| result.matching_acls.len() == 1));
    let began = Instant::now();
    let mut world = world.restart_node();
    println!("restarted in {:?}", began.elapsed());
    assert_eq!(in_view(&mut world).len(), count - 1000);
    for (at, error) in [(999, ErrorCode::TopicAuthorizationFailed), (1000, ErrorCode::None)] {
        world.principal = Principal::user(&format!("u{at}"));
        assert_eq!(world.ask(7, &topic(&format!("t{at}"), 1)).topics[0].error_code, error.code());
    }
}

#[test]
fn what_would_not_fit_into_the_log_is_refused() {
    let mut world = secured(&[TOKENS]);
    let long = "x".repeat(32_767);
    let refused = ErrorCode::PolicyViolation.code();
    let large = acls((0..300).map(|at| allow(&at.to_string(), Read, Topic(&long))));
    assert_eq!(world.ask(3, &large).results[0].error_code, refused);
    assert_eq!(world.ask(0, &password("a", &long)).results[0].error_code, ErrorCode::UnacceptableCredential.code());
    for (name, count) in [(&long[..], 1), (&long[..5000], 1), ("", 17)] {
        let one =
            CreatableRenewers { principal_type: "User".into(), principal_name: name.into(), ..Default::default() };
        let request = CreateDelegationTokenRequest { renewers: vec![one; count], ..Default::default() };
        assert_eq!(world.ask(3, &request).error_code, refused);
    }
    assert_eq!(in_view(&mut world), []);
}

#[test]
fn one_user_cannot_take_all_tokens() {
    let mut world = secured(&[TOKENS]);
    let creation = CreateDelegationTokenRequest::default();
    assert_eq!((0..2010).filter(|_| world.ask(3, &creation).error_code == 0).count(), 2000);
    world.principal = Principal::user("ann");
    assert_eq!(world.ask(3, &creation).error_code, 0);
}

#[test]
fn a_token_lives_as_long_as_the_settings_say() {
    let mut world = secured(&[
        TOKENS,
        "delegation.token.expiry.time.ms=4000",
        "delegation.token.max.lifetime.ms=6000",
        "delegation.token.expiry.check.interval.ms=5000",
    ]);
    let token = world.ask(3, &CreateDelegationTokenRequest::default());
    assert_eq!([token.expiry_timestamp_ms, token.max_timestamp_ms], [4000, 6000]);
    assert_eq!(token.hmac, sasl::token_hmac("hush", &token.token_id));
    let renewal = RenewDelegationTokenRequest { hmac: token.hmac, ..Default::default() };
    for error in [ErrorCode::None, ErrorCode::DelegationTokenExpired, ErrorCode::DelegationTokenNotFound] {
        world.pass(Duration::from_millis(3500));
        assert_eq!(world.ask(2, &renewal).error_code, error.code());
    }
    assert!(matches!(in_view(&mut world).pop(), Some(SecurityChange::Token { token: None, .. })));
    let of_same_seed = secured(&[TOKENS]).ask(3, &CreateDelegationTokenRequest::default());
    assert_ne!(of_same_seed.token_id, token.token_id);
}

#[test]
fn tokens_need_a_secret_and_a_real_login() {
    let creation = CreateDelegationTokenRequest::default();
    assert_eq!(secured(&[]).ask(3, &creation).error_code, ErrorCode::DelegationTokenAuthDisabled.code());
    let mut world = secured(&[TOKENS]);
    let for_other = CreateDelegationTokenRequest {
        owner_principal_type: Some("Other".into()),
        owner_principal_name: Some("admin".into()),
        ..Default::default()
    };
    assert_eq!(world.ask(3, &for_other).error_code, ErrorCode::InvalidPrincipalType.code());
    let renewal = RenewDelegationTokenRequest { hmac: world.ask(3, &creation).hmac, ..Default::default() };
    for principal in [Principal::anonymous(), Principal::user("admin").with_token_authenticated(true)] {
        world.principal = principal;
        let refused = ErrorCode::DelegationTokenRequestNotAllowed.code();
        assert_eq!(world.ask(3, &creation).error_code, refused);
        assert_eq!(world.ask(2, &renewal).error_code, refused);
        assert_eq!(world.ask(3, &DescribeDelegationTokenRequest::default()).error_code, refused);
    }
}

#[test]
fn the_bucket_of_mutations_has_the_size_of_its_windows() {
    let mut world = secured(&["controller.quota.window.num=2", "controller.quota.window.size.seconds=3"]);
    world.ask(1, &mutation_rate(2.0));
    assert_eq!(world.ask(7, &topic("a", 20)).throttle_time_ms, 0);
    let refused = world.ask(7, &topic("b", 1));
    assert_eq!(refused.topics[0].error_code, ErrorCode::ThrottlingQuotaExceeded.code());
    assert_eq!(refused.throttle_time_ms, 4000);
    world.pass(Duration::from_secs(4));
    assert_eq!(world.ask(7, &topic("b", 1)).topics[0].error_code, 0);
}

#[test]
fn the_controller_listener_mutes_a_throttled_tool() {
    let world = &mut secured(&[]);
    world.ask(1, &mutation_rate(1.0));
    connect_tool(world, Some("admin"));
    assert_eq!(send_as_tool(world, 5, &topic("a", 14)), "a response");
    assert_eq!(send_as_tool(world, 5, &topic("b", 1)), "nothing");
    world.pass(Duration::from_millis(2999));
    assert_eq!(what_the_tool_got(world), "nothing");
    world.pass(Duration::from_millis(1));
    assert_eq!(what_the_tool_got(world), "a response");
}

#[test]
fn a_client_does_not_get_the_rights_of_the_node() {
    let mut world = secured(&[]);
    world.ask(3, &acls([allow("ann", Create, Topic("allowed"))]));
    world.principal = Principal::user("ann");
    let found = world.ask(3, &FindCoordinatorRequest { key: "g".into(), ..Default::default() });
    assert_eq!(found.error_code, ErrorCode::GroupAuthorizationFailed.code());
    world.event(ControlPlaneEvent::Message(ToControlPlane::AutoCreateTopics {
        topics: vec!["allowed".into(), "other".into(), "__consumer_offsets".into()],
        principal: "User:ann".into(),
        token_authenticated: false,
        client_host: "127.0.0.1".into(),
        client_id: None,
    }));
    world.settle();
    assert_eq!(Vec::from_iter(world.plane().topics.keys()), ["allowed"]);
}

#[test]
fn the_audit_log_has_changes_and_denials_but_no_secret() {
    let mut world = secured(&[TOKENS]);
    let lines = logged_and_audited(|| {
        world.ask(3, &acls([allow("ann", Read, Topic("t"))]));
        world.ask(3, &deletion([None]));
        world.ask(0, &password("ann", "hush"));
        world.ask(1, &change(BROKER, "1", setting("listener.name.plaintext.ssl.key.password", 0, "hush")));
        world.ask(7, &topic("t", 0));
        world.principal = Principal::user("ann");
        world.ask(7, &topic("t", 1));
    });
    let expected = [
        ("User:admin", "created ACL: Allow Read on literal Topic t for User:ann from 127.0.0.1"),
        ("User:admin", "deleted ACL: Allow Read on literal Topic t"),
        ("User:admin", "set the SCRAM-SHA-256 password of ann"),
        ("User:admin", "ssl.key.password of broker 1 to [hidden]"),
        ("User:admin", "refused: INVALID_PARTITIONS"),
        ("User:ann", r#""event":"denial""#),
    ];
    for (principal, text) in expected {
        let parts = [principal, text, r#""address":"127.0.0.1""#];
        assert!(lines.iter().any(|line| parts.iter().all(|part| line.contains(part))), "{text}: {lines:#?}");
    }
    assert!(!lines.concat().contains("hush"), "{lines:#?}");
    let flood =
        logged_and_audited(|| (0..300).for_each(|_| drop(world.ask(2, &RenewDelegationTokenRequest::default()))));
    assert!(flood.len() <= 100);
}

#[test]
fn stores_are_checked_after_the_right_and_before_the_change() {
    let mut world = secured(&["ssl.keystore.location=old"]);
    world.node.check_stores_with(|current, proposed| {
        let files = [current, proposed].map(|properties| properties.text("ssl.keystore.location").unwrap());
        if files == ["old", "good"] { Ok(()) } else { Err(format!("no file {}", files[1])) }
    });
    let cases = [
        ("ann", "bad", ErrorCode::ClusterAuthorizationFailed),
        ("admin", "bad", ErrorCode::InvalidRequest),
        ("admin", "good", ErrorCode::None),
    ];
    for (user, file, error) in cases {
        world.principal = Principal::user(user);
        let request = change(BROKER, "1", setting("listener.name.plaintext.ssl.keystore.location", 0, file));
        assert_eq!(world.ask(1, &request).responses[0].error_code, error.code(), "{user} {file}");
    }
}
