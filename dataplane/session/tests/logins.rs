//! Connections of a listener with SASL: what they may do before their login, and after it has expired.

use crate::common::{self, Bench, TOPIC, frame};
use base::*;
use link::*;
use net::sim::{PeerState, SimFaults, SimPeer};
use pollux_session::limits::{CLIENT_LOGIN_TIME_MAX, FIRST_LOGIN_FRAME_TIME_MAX, LOGINS_BYTES_MAX};
use pollux_session::{EndReason, HelperJob, LoginCounts, Turn};
use sasl::{LOGIN_FRAME_BYTES_MAX, LOGIN_TIME_MAX, ScramMechanism};
use std::sync::Arc;
use std::time::Duration;
use view::{View, ViewBuilder};
use wire::messages::*;

const SASL: &[&str] = &[
    "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "inter.broker.listener.name=PLAINTEXT",
    "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
    "delegation.token.secret.key=key",
    "connections.max.reauth.ms=5000",
    "listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
     user_alice=secret;",
];

/// Has the user alice and the token t1.
fn view_with_credentials() -> Arc<View> {
    let credential = Some(sasl::scram_credential(ScramMechanism::Sha256, b"salted", b"salt", 4096));
    let token = Some(ViewToken { owner: "User:alice".into(), expires_at: i64::MAX });
    let mut changes = Vec::from_iter(common::view_of([("t".to_owned(), TOPIC)]).changes());
    changes.push(ViewChange::Security(SecurityChange::ScramUser { name: "alice".into(), mechanism: 1, credential }));
    changes.push(ViewChange::Security(SecurityChange::Token { id: "t1".into(), token }));
    let provenance = Provenance { cluster_id: "c".into(), quorum_epoch: 1, metadata_offset: 9, caught_up: true };
    let mut builder = ViewBuilder::new("c".into(), View::default());
    builder.apply(ViewPart { provenance, is_whole: true, last: true, changes }).unwrap().unwrap()
}

fn login(mechanism: &str, message: &'static str) -> Vec<u8> {
    let handshake = frame(1, &SaslHandshakeRequest { mechanism: mechanism.into() });
    [handshake, frame(1, &SaslAuthenticateRequest { auth_bytes: message.into(), ..Default::default() })].concat()
}

fn alice() -> Vec<u8> {
    login("PLAIN", "\0alice\0secret")
}

fn versions() -> Vec<u8> {
    frame(0, &ApiVersionsRequest::default())
}

/// The error code of each response that has arrived.
fn errors(peer: &mut SimPeer) -> Vec<i16> {
    let mut bytes = peer.read();
    let mut errors = Vec::new();
    while let Some(size) = bytes.first_chunk().map(|size| u32::from_be_bytes(*size) as usize) {
        errors.push(i16::from_be_bytes([bytes[8], bytes[9]]));
        bytes.drain(..4 + size);
    }
    errors
}

struct World {
    bench: Bench,
    random: Random,
}

impl World {
    fn new(view: Arc<View>, set: &[&str]) -> World {
        let mut bench = Bench::knowing(view, SimFaults::none(), 8 << 20, 1 << 20, set);
        let mut random = Random::from_seed(3);
        bench.sessions.on_link_up(&mut Turn {
            now: bench.now,
            random: &mut random,
            net: &mut bench.net,
            arena: &bench.arena,
        });
        World { bench, random }
    }

    fn secured(set: &[&str]) -> World {
        World::new(view_with_credentials(), &[SASL, set].concat())
    }

    fn pass(&mut self, millis: u64) {
        self.bench.now.monotonic = self.bench.now.monotonic + Duration::from_millis(millis);
        (0..6).for_each(|_| self.bench.turn(&mut self.random));
    }

    fn send(&mut self, peer: &mut SimPeer, bytes: &[u8]) {
        peer.write(bytes);
        self.pass(0);
    }

    fn connect(&mut self, bytes: &[u8]) -> SimPeer {
        let mut peer = common::connect(&self.bench.network);
        self.send(&mut peer, bytes);
        peer
    }

    /// Returns how many jobs there were.
    fn help(&mut self) -> usize {
        let Bench { now, arena, net, sessions, .. } = &mut self.bench;
        let jobs = std::mem::take(&mut sessions.outputs().work);
        let count = jobs.len();
        for HelperJob { request, mut work } in jobs {
            work.run();
            sessions.on_work(&mut Turn { now: *now, random: &mut self.random, net, arena }, request, work);
        }
        self.pass(0);
        count
    }

    #[track_caller]
    fn assert_ended(&mut self, peer: &mut SimPeer, why: &str) {
        assert!(errors(peer).is_empty() && peer.state() != PeerState::Open);
        let (_, reason) = self.bench.sessions.outputs().ended.pop().expect("a reason");
        assert!(reason.to_string().contains(why), "{reason}");
    }
}

#[test]
fn requests_after_the_login_have_its_principal_however_the_bytes_are_cut() {
    let bytes = [versions(), alice(), frame(0, &ListGroupsRequest::default())].concat();
    for piece in [1, 7, bytes.len()] {
        let mut world = World::secured(&[]);
        let mut peer = world.connect(&[]);
        bytes.chunks(piece).for_each(|piece| world.send(&mut peer, piece));
        assert_eq!(errors(&mut peer), [0, 0, 0]);
        let up = &world.bench.sessions.outputs().up;
        assert!(matches!(&up[..], [ToControlPlane::Forward(request)] if request.principal == "User:alice"), "{up:?}");
    }
}

#[test]
fn no_other_api_is_served_before_or_during_a_login_or_after_a_failed_one() {
    let mut world = World::secured(&[]);
    let others = pollux_session::route::served().filter(|api| ![17, 18, 36].contains(&api.code()));
    for api in others {
        let mut header = bytes::BytesMut::new();
        wire::put_request_header(&mut header, api, api.versions().min, 1, None).unwrap();
        let request = [&(header.len() as i32 + 64).to_be_bytes(), &header[..], &[0; 64]].concat();
        for (before, responses) in [(vec![], 0), (login("SCRAM-SHA-256", "n,,n=alice,r=x"), 2), (login("PLAIN", ""), 2)]
        {
            let mut peer = world.connect(&[before, request.clone()].concat());
            world.pass(101);
            let codes = errors(&mut peer);
            assert_eq!(codes.len(), responses, "{api}");
            world.assert_ended(&mut peer, "login has failed");
            let outputs = world.bench.sessions.outputs();
            assert!(!outputs.has_news());
            let answered: Vec<_> = outputs.answered.drain(..).map(|request| request.api.name()).collect();
            assert_eq!(answered, ["SaslHandshake", "SaslAuthenticate"][..responses]);
            let counted = outputs.errors.drain(..).flat_map(|(_, errors)| errors.codes());
            assert!(counted.eq(codes.into_iter().filter(|code| *code != 0)));
        }
    }
}

#[test]
fn a_failure_is_told_after_the_delay_also_to_a_client_that_sends_more() {
    let mut world = World::secured(&["connection.failed.authentication.delay.ms=700"]);
    let mut peer = world.connect(&login("PLAIN", "\0alice\0guess"));
    world.send(&mut peer, &alice().repeat(200));
    world.pass(690);
    assert_eq!(errors(&mut peer), [0]);
    world.pass(20);
    assert_eq!(errors(&mut peer), [58]);
    world.assert_ended(&mut peer, "Invalid username or password");
    assert_eq!(world.bench.sessions.login_counts(), LoginCounts { failed: 1, ..Default::default() });
}

#[test]
fn a_login_has_little_time_and_small_frames() {
    for (set, size) in [(&[][..], LOGIN_FRAME_BYTES_MAX as i32), (&["sasl.server.max.receive.size=100"], 100)] {
        let mut world = World::secured(set);
        let mut slow = world.connect(&size.to_be_bytes());
        let mut large = world.connect(&(size + 1).to_be_bytes());
        world.pass(FIRST_LOGIN_FRAME_TIME_MAX.as_millis() as u64 - 10);
        world.assert_ended(&mut large, &format!("a login allows {size}"));
        world.send(&mut slow, &[0]);
        world.pass(20);
        world.assert_ended(&mut slow, "has not logged in within");
    }
}

#[test]
fn a_consumer_that_polls_rarely_gets_in_but_no_login_lasts_forever() {
    let mut world = World::secured(&["connections.max.idle.ms=-1"]);
    let [mut slow, mut stuck] = [(); 2].map(|()| world.connect(&versions()));
    world.pass(CLIENT_LOGIN_TIME_MAX.as_millis() as u64 - 100);
    world.send(&mut slow, &alice());
    assert_eq!([errors(&mut slow), errors(&mut stuck)], [vec![0; 3], vec![0]]);
    world.pass(200);
    world.assert_ended(&mut stuck, "has not logged in within");
}

#[test]
fn half_logins_hold_no_receive_memory_and_displace_only_each_other() {
    let mut world = World::secured(&[]);
    let mut renewing = world.connect(&alice());
    let free = world.bench.arena.free_bytes();
    world.send(&mut renewing, &alice()[..40]);
    let elsewhere = world.bench.network.connect("127.0.0.1:9092".parse().unwrap(), "10.0.0.8:1".parse().unwrap());
    let mut elsewhere = elsewhere.unwrap();
    world.send(&mut elsewhere, &alice()[..40]);
    let half = [&8001i32.to_be_bytes()[..], &[0; 8000]].concat();
    let mut flood: Vec<SimPeer> = (0..2500).map(|_| common::connect(&world.bench.network)).collect();
    flood.iter_mut().for_each(|peer| peer.write(&half));
    (0..60).for_each(|_| world.pass(0));
    let open = flood.iter().filter(|peer| peer.state() == PeerState::Open).count();
    assert!(open > 1000 && open * half.len() <= LOGINS_BYTES_MAX, "{open} are open");
    assert!(world.bench.arena.free_bytes() >= free);
    world.assert_ended(&mut flood[0], "too many clients");
    world.send(&mut renewing, &alice()[40..]);
    world.send(&mut elsewhere, &alice()[40..]);
    assert_eq!(errors(&mut elsewhere), [0; 2]);
    assert_eq!(errors(&mut renewing), [0; 4]);
    assert_eq!(errors(&mut world.connect(&alice())), [0, 0]);
}

#[test]
fn scram_waits_for_the_first_view_and_leaving_counts_as_a_failure() {
    let mut world = World::new(Arc::default(), SASL);
    let [mut patient, mut pushy] = [(); 2].map(|()| world.connect(&login("SCRAM-SHA-256", "n,,n=alice,r=x")));
    world.pass(3000);
    assert_eq!([errors(&mut patient), errors(&mut pushy)], [[0], [0]]);
    world.send(&mut pushy, &[0; LOGIN_FRAME_BYTES_MAX + 1]);
    world.assert_ended(&mut pushy, "without waiting");
    world.bench.sessions.on_view(view_with_credentials());
    world.pass(101);
    assert_eq!(errors(&mut patient), [0]);
    patient.finish();
    world.pass(0);
    assert_eq!(world.bench.sessions.login_counts().failed, 2);
}

#[test]
fn the_helpers_get_one_token_at_a_time() {
    let mut world = World::secured(&[]);
    let token = login("SCRAM-SHA-256", "n,,n=t1,r=x,tokenauth=true");
    let _too_late = [world.connect(&token), world.connect(&token)];
    world.pass(LOGIN_TIME_MAX.as_millis() as u64 + 1);
    let mut peer = world.connect(&token);
    assert_eq!(errors(&mut peer), [0]);
    assert_eq!([world.help(), world.help(), world.help()], [1, 1, 0]);
    assert_eq!(errors(&mut peer), [0]);
}

#[test]
fn an_expired_login_can_only_be_renewed() {
    let mut world = World::secured(&[]);
    let [mut early, mut late, mut never, mut halfway] = [(); 4].map(|()| {
        let mut peer = world.connect(&alice());
        assert_eq!(errors(&mut peer), [0, 0]);
        peer
    });
    world.pass(4000);
    world.send(&mut early, &alice());
    world.send(&mut halfway, &versions()[..9]);
    world.pass(2000);
    world.send(&mut early, &versions());
    world.send(&mut halfway, &versions()[9..]);
    world.pass(60_000);
    world.send(&mut late, &[alice(), versions()].concat());
    world.send(&mut never, &versions());
    assert_eq!([errors(&mut early), errors(&mut late)], [[0; 3]; 2]);
    for peer in [&mut never, &mut halfway] {
        world.assert_ended(peer, &EndReason::LoginExpired.to_string());
    }
    assert_eq!(
        world.bench.sessions.login_counts(),
        LoginCounts { logins: 4, reauthentications: 2, failed: 0, expired: 2 }
    );
}

#[test]
fn a_login_moves_with_its_connection_but_not_while_it_is_under_way() {
    use net::{StreamEvent, Streams};
    let mut world = World::secured(&[]);
    let mut peer = common::connect(&world.bench.network);
    let mut events = Vec::new();
    world.bench.net.poll(world.bench.now, 64, &mut events);
    let [StreamEvent::Opened { stream, listener, peer: address, .. }] = events[..] else { panic!("{events:?}") };
    world.bench.sessions.on_opened(world.bench.now, stream, listener, address, Principal::anonymous());
    assert!(!world.bench.sessions.may_move(stream));
    world.send(&mut peer, &alice());

    let Bench { now, arena, net, sessions, .. } = &mut world.bench;
    assert!(sessions.may_move(stream));
    let moving = sessions.start_move(stream);
    *sessions = common::sessions_on(CoreId(0), *now, view_with_credentials(), 1 << 20, SASL);
    sessions.on_moved(&mut Turn { now: *now, random: &mut world.random, net, arena }, stream, moving);
    world.send(&mut peer, &versions());
    assert_eq!(errors(&mut peer), [0; 3]);
    world.pass(5000);
    world.send(&mut peer, &versions());
    world.assert_ended(&mut peer, "has expired");
}

#[test]
fn a_listener_without_sasl_answers_illegal_state_and_goes_on() {
    let mut world = World::new(view_with_credentials(), &[]);
    assert_eq!(errors(&mut world.connect(&[alice(), versions()].concat())), [34, 34, 0]);
    // Its length field is invalid, which shows that a large message is not decoded.
    let mut large = frame(1, &SaslAuthenticateRequest { auth_bytes: vec![0; 9000].into(), ..Default::default() });
    large[18..].fill(0x7f);
    assert_eq!(errors(&mut world.connect(&large)), [34]);
}
