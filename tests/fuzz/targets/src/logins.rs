//! Each message of a SASL login on both sides, JAAS, and signed tokens with their keys. Nonces are random, so a `$` in
//! a SCRAM message stands for the nonce of its login.

use crate::depth::reached;
use crate::memory::bounded;
use crate::sessions::{SessionFixture, frames_about_the_topic};
use base::{Monotonic, Now, WallMillis};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use bytes::{Bytes, BytesMut};
use net::sim::SimFaults;
use sasl::*;
use settings::{BrokerSettings, NodeConfig};
use std::sync::LazyLock;
use std::time::Duration;
use wire::messages::*;
use wire::{ApiKey, Request, Response};

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../golden/sasl");
const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username='alice' \
                      password=\"se\\143ret\" /* a comment */ user_alice=secret;";
const SCRAM: &str = "SCRAM-SHA-256";
const CHALLENGE: &str = "r=$x,s=c2FsdA==,i=4096";
const KEY: &str = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

static PASSWORDS: LazyLock<BrokerSettings> = LazyLock::new(|| settings("PLAIN,SCRAM-SHA-256"));
static CLIENT: LazyLock<SaslClient> = LazyLock::new(|| broker_client(&PASSWORDS).expect("valid").expect("with SASL"));
static SERVER: LazyLock<SaslServer> = LazyLock::new(|| {
    listener_server(&settings("PLAIN,SCRAM-SHA-256,OAUTHBEARER"), "PLAINTEXT").expect("valid").expect("with SASL")
});
static TOKENS: LazyLock<String> = LazyLock::new(|| golden("tokens.txt"));

fn golden(name: &str) -> String {
    std::fs::read_to_string(format!("{GOLDEN}/{name}")).expect("a golden file")
}

fn settings(mechanisms: &str) -> BrokerSettings {
    let set = [
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,OPEN:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=PLAINTEXT",
        "connections.max.reauth.ms=50",
        "connection.failed.authentication.delay.ms=5",
        "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256",
        "sasl.oauthbearer.expected.audience=kafka",
        "sasl.oauthbearer.expected.issuer=us",
        &format!("sasl.oauthbearer.jwks.endpoint.url=file:{GOLDEN}/keys.json"),
        &format!("sasl.enabled.mechanisms={mechanisms}"),
        &format!("listener.name.plaintext.plain.sasl.jaas.config={MODULE}"),
        &format!("listener.name.plaintext.scram-sha-256.sasl.jaas.config={MODULE}"),
    ];
    NodeConfig::laptop(&set.map(str::to_owned)).expect("valid settings").broker
}

fn seeds(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

fn contains(bytes: &[u8], part: &str) -> bool {
    bytes.windows(part.len()).any(|window| window == part.as_bytes())
}

fn request(version: i16, body: &impl Request) -> Vec<u8> {
    let mut frame = BytesMut::new();
    wire::encode_request(&mut frame, version, 1, None, body).expect("a valid request");
    frame.into()
}

fn handshake(version: i16, mechanism: &str) -> Vec<u8> {
    request(version, &SaslHandshakeRequest { mechanism: mechanism.into() })
}

fn authenticate(message: &[u8]) -> Vec<u8> {
    request(1, &SaslAuthenticateRequest { auth_bytes: Bytes::copy_from_slice(message), ..Default::default() })
}

/// Replaces the first `$` by the nonce in an earlier frame.
fn with_nonce(message: &[u8], earlier: &[u8]) -> Vec<u8> {
    let earlier = String::from_utf8_lossy(earlier);
    let nonce = earlier.split_once("r=").and_then(|(_, rest)| rest.split(',').next()).expect("a nonce");
    message.splitn(2, |byte| *byte == b'$').collect::<Vec<_>>().join(nonce.as_bytes())
}

fn server_of(mechanism: &str) -> ServerLogin {
    let mut login = ServerLogin::new(SERVER.clone());
    login.on_frame(Now::default(), &handshake(1, mechanism)[4..]);
    login
}

fn tell_server(login: &mut ServerLogin, message: &[u8]) -> ServerStep {
    let now = Now::default();
    let step = bounded(message, 16, 16 << 10, || login.on_frame(now, &authenticate(message)[4..]));
    let step = finish_step(login, now, step);
    assert_eq!(login.is_valid(now.monotonic), matches!(step, ServerStep::Accept(_)));
    step
}

/// Runs the jobs and lookups that a frame has caused. Every user exists.
fn finish_step(login: &mut ServerLogin, now: Now, mut step: ServerStep) -> ServerStep {
    loop {
        step = match step {
            ServerStep::LookUp(_) => {
                let credential = scram_credential(ScramMechanism::Sha256, b"salted", b"salt", 4096);
                login.on_credential(now, Some(Credential::User(credential)))
            }
            ServerStep::Work(job) | ServerStep::WorkLater(job) => login.on_job(now, job.run()),
            _ => break,
        };
    }
    if let ServerStep::Refuse(refusal) = &step {
        assert!(!refusal.reason.contains(char::is_control), "the reason fits into one log line");
    }
    step
}

pub fn plain_message(data: &[u8]) {
    let step = tell_server(&mut server_of("PLAIN"), data);
    assert_eq!(matches!(step, ServerStep::Accept(_)), plain_message_seeds().iter().any(|seed| seed == data));
    if !matches!(step, ServerStep::Refuse(Refusal { user: None, .. })) {
        reached();
    }
}

pub fn plain_message_seeds() -> Vec<Vec<u8>> {
    seeds(&["\0alice\0secret", "alice\0alice\0secret"])
}

pub fn scram_client_first(data: &[u8]) {
    match tell_server(&mut server_of(SCRAM), data) {
        ServerStep::Reply(_) => reached(),
        step => assert!(matches!(step, ServerStep::Refuse(_))),
    }
}

pub fn scram_client_first_seeds() -> Vec<Vec<u8>> {
    seeds(&["n,,n=alice,r=rOprNGfwEbeRWgbNEkqO", "n,a=a=2C=3D,n=a=2C=3D,r=x,e=1", "n,,n=id,r=abc,tokenauth=true"])
}

/// No input can have the proof for a random nonce.
pub fn scram_client_final(data: &[u8]) {
    let mut login = server_of(SCRAM);
    let ServerStep::Reply(challenge) = tell_server(&mut login, b"n,,n=alice,r=abc") else { panic!("no challenge") };
    let ServerStep::Refuse(refusal) = tell_server(&mut login, &with_nonce(data, &challenge)) else { panic!("let in") };
    if refusal.reason.contains("password") {
        reached();
    }
}

pub fn scram_client_final_seeds() -> Vec<Vec<u8>> {
    seeds(&[&format!("c=biws,r=$,p={KEY}"), &format!("c=biws,r=abc$,extension=value,p={KEY}")])
}

pub fn bearer_message(data: &[u8]) {
    match tell_server(&mut server_of("OAUTHBEARER"), data) {
        ServerStep::Refuse(_) => return,
        ServerStep::Accept(_) => assert!(TOKENS.lines().any(|token| contains(data, token))),
        _ => assert!(!bearer_message_seeds().iter().any(|seed| seed == data), "a valid token is refused"),
    }
    reached();
}

pub fn bearer_message_seeds() -> Vec<Vec<u8>> {
    TOKENS.lines().map(|token| format!("n,a=alice,\x01auth=Bearer {token}\x01name=value\x01\x01").into()).collect()
}

/// The number of a valid token, and another header for it. The header is read before the signature is checked, and
/// mutations of its Base64 seldom give JSON.
pub fn token_header(data: &[u8]) {
    static KEYS: LazyLock<KeySet> = LazyLock::new(|| KeySet::parse(&golden("keys.json")).expect("valid keys"));
    let Some((number, header)) = data.split_first() else { return };
    let valid = TOKENS.lines().nth(usize::from(*number) % TOKENS.lines().count()).expect("a token");
    let token = BASE64_URL_SAFE_NO_PAD.encode(header) + &valid[valid.find('.').expect("a header")..];
    assert_eq!(KEYS.verify(&token).is_ok(), token == valid);
    if serde_json::from_slice::<serde_json::Value>(header).is_ok() {
        reached();
    }
}

pub fn token_header_seeds() -> Vec<Vec<u8>> {
    let header = |token: &str| BASE64_URL_SAFE_NO_PAD.decode(token.split_once('.')?.0).ok();
    TOKENS.lines().zip(0..).map(|(token, number)| [vec![number], header(token).expect("a header")].concat()).collect()
}

/// Frames in any order and for all mechanisms, as a controller listener hands them to its login. A byte before each
/// frame lets time pass, so that sessions expire. Without a password or a token, no request is served.
pub fn login_frames(data: &[u8]) {
    const TICK: Duration = Duration::from_millis(10);
    let mut login = ServerLogin::new(SERVER.clone());
    let mut now = Now::default();
    let mut is_accepted = false;
    let mut rest = data;
    while let Some((&[ticks, ref size @ ..], after)) = rest.split_first_chunk::<5>() {
        now.monotonic = now.monotonic + TICK * u32::from(ticks);
        let size = u32::from_be_bytes(*size);
        if !login.is_valid(now.monotonic) && size as usize > login.frame_bytes_max() {
            assert!(matches!(login.on_invalid_size(size.cast_signed()), ServerStep::Refuse(_) | ServerStep::Expired));
            return;
        }
        let Some((frame, after)) = after.split_at_checked(size as usize) else { return };
        rest = after;
        let step = login.on_frame(now, frame);
        match finish_step(&mut login, now, step) {
            ServerStep::Accept(_) => {
                assert!(TOKENS.lines().chain(["\0alice\0secret"]).any(|secret| contains(frame, secret)));
                is_accepted = true;
            }
            ServerStep::Serve => assert!(is_accepted && login.is_valid(now.monotonic)),
            ServerStep::Refuse(_) | ServerStep::Expired => return assert!(!login.is_valid(now.monotonic)),
            ServerStep::Reply(_) => reached(),
            _ => {}
        }
    }
}

pub fn login_frames_seeds() -> Vec<Vec<u8>> {
    let versions = request(3, &ApiVersionsRequest::default());
    let mut seeds = Vec::new();
    for (mechanism, messages) in
        [("PLAIN", plain_message_seeds()), (SCRAM, scram_client_first_seeds()), ("OAUTHBEARER", bearer_message_seeds())]
    {
        let bare = [&(messages[0].len() as u32).to_be_bytes(), &messages[0][..]].concat();
        for (version, message) in [(0, bare), (1, authenticate(&messages[0]))] {
            let login = [&[200], &handshake(version, mechanism)[..], &[0], &message, &[1], &versions].concat();
            seeds.push([&[0], &versions[..], &login, &login].concat());
        }
    }
    seeds
}

/// Without its size.
fn response(body: &impl Response) -> Vec<u8> {
    let mut frame = BytesMut::new();
    wire::encode_response(&mut frame, 1, i32::MAX, body).expect("a valid response");
    frame[4..].to_vec()
}

fn server_message(message: Vec<u8>) -> Vec<u8> {
    response(&SaslAuthenticateResponse { auth_bytes: message.into(), ..Default::default() })
}

fn new_client() -> ClientLogin {
    let mut login = ClientLogin::new(CLIENT.clone());
    login.begin_if_due(Monotonic::ZERO).expect("a handshake");
    login
}

/// Also returns the frame that has this challenge.
fn client_before(challenge: &[u8]) -> (ClientLogin, Vec<u8>) {
    let mut login = new_client();
    let first = login.on_frame_blocking(Monotonic::ZERO, &response(&SaslHandshakeResponse::default()));
    (login, server_message(with_nonce(challenge, &first.expect("no error").expect("a message"))))
}

/// No input can have the server's signature for a random nonce.
fn tell_client(mut login: ClientLogin, frame: &[u8]) -> Result<(), String> {
    let step = bounded(frame, 64, 16 << 10, || login.on_frame(Monotonic::ZERO, frame));
    assert!(!login.is_complete() && !matches!(step, Ok(ClientStep::Done)));
    step.map(drop).map_err(|error| error.to_string()).inspect_err(|text| assert!(!text.contains(char::is_control)))
}

/// A whole response, to SaslHandshake and to SaslAuthenticate.
pub fn sasl_response(data: &[u8]) {
    let results = [new_client(), client_before(b"").0].map(|login| tell_client(login, data));
    if !results.iter().all(|result| result.as_ref().is_err_and(|error| error.contains("does not fit"))) {
        reached();
    }
}

pub fn sasl_response_seeds() -> Vec<Vec<u8>> {
    let mechanisms = vec!["PLAIN".into(), SCRAM.into()];
    vec![
        response(&SaslHandshakeResponse { error_code: 33, mechanisms }),
        response(&SaslAuthenticateResponse { error_code: 58, error_message: Some("no".into()), ..Default::default() }),
        server_message(CHALLENGE.into()),
    ]
}

pub fn scram_server_first(data: &[u8]) {
    let (login, frame) = client_before(data);
    if tell_client(login, &frame).is_ok() {
        reached();
    }
}

pub fn scram_server_first_seeds() -> Vec<Vec<u8>> {
    seeds(&[CHALLENGE, &format!("r=$hvYDpWUa2RaTCAfuxFIlj,s={KEY},i=16384,extension=value")])
}

pub fn scram_server_final(data: &[u8]) {
    let (mut login, challenge) = client_before(CHALLENGE.as_bytes());
    login.on_frame_blocking(Monotonic::ZERO, &challenge).expect("a valid challenge");
    if tell_client(login, &server_message(data.to_vec())).expect_err("no valid signature").contains("cannot prove") {
        reached();
    }
}

pub fn scram_server_final_seeds() -> Vec<Vec<u8>> {
    seeds(&[&format!("v={KEY},extension=value"), "e=invalid-proof"])
}

/// What is read can be written and read again, and no error shows the password.
pub fn jaas_text(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let setting = parse_jaas_config(&text).map(|module| vec![module]);
    let file = bounded(data, 128, 4096, || parse_jaas_file(&text)).map(|file| file.into_values().flatten().collect());
    let quoted = |text: &str| {
        format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'").replace('\n', "\\n").replace('\r', "\\r"))
    };
    for result in [setting, file] {
        for module in result.inspect_err(|error| assert!(!error.to_string().contains("secret"))).unwrap_or_default() {
            let options = module.options.iter().map(|(name, value)| quoted(name) + "=" + &quoted(value.expose()));
            let written = format!("{} required {};", quoted(&module.class), options.collect::<String>());
            assert_eq!(parse_jaas_config(&written), Ok(module));
            reached();
        }
    }
}

pub fn jaas_text_seeds() -> Vec<Vec<u8>> {
    seeds(&[MODULE, &format!("// A file.\nKafkaServer {{\n{MODULE}\n{MODULE}\n}};\n\"b\" {{ c optional; }};")])
}

/// A token in the first line, and then a JWKS.
pub fn signing_keys(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let Some((token, keys)) = text.split_once('\n') else { return };
    let Ok(keys) = bounded(data, 256, 4096, || KeySet::parse(keys)) else { return };
    if let Ok(claims) = keys.verify(token) {
        assert!(claims.is_object() && !token.ends_with('.'));
    }
    reached();
}

pub fn signing_keys_seeds() -> Vec<Vec<u8>> {
    TOKENS.lines().map(|token| format!("{token}\n{}", golden("keys.json")).into()).collect()
}

/// Mutated tokens fail at their signature, so their claims need a target of their own.
pub fn token_claims(data: &[u8]) {
    static RULES: LazyLock<ClaimRules> =
        LazyLock::new(|| ClaimRules::new(&PASSWORDS.security_properties("PLAINTEXT")).expect("valid rules"));
    let Ok(claims) = String::from_utf8_lossy(data).parse() else { return };
    if let Ok(accepted) = RULES.check(&claims, WallMillis(1_000_000)) {
        assert!(claims["iss"] == "us" && claims["aud"].to_string().contains("\"kafka\""));
        assert!(accepted.expires_at > WallMillis(970_000) && !accepted.subject.is_empty());
    }
    reached();
}

pub fn token_claims_seeds() -> Vec<Vec<u8>> {
    seeds(&[
        r#"{"sub":"alice","aud":"kafka","iss":"us","iat":900,"exp":1100}"#,
        r#"{"sub":" a","aud":["x","kafka"],"iss":"us","iat":0.5,"nbf":1020,"exp":9e99}"#,
    ])
}

/// Like `socket::connection`, on a listener with SASL. Without the password, no request begins.
pub fn login_connection(data: &[u8]) {
    let Some((piece, stream)) = data.split_first() else { return };
    let seed = stream.iter().fold(u64::from(*piece), |seed, byte| seed.wrapping_mul(31) ^ u64::from(*byte));
    let mut fixture = SessionFixture::with_settings(seed, SimFaults::none(), PASSWORDS.clone(), "OPEN");
    fixture.hostile(&stream.chunks(usize::from(*piece) + 1).take(200).map(<[u8]>::to_vec).collect::<Vec<_>>());
    let counts = fixture.close();
    if counts.answers + counts.commands + counts.forwards > 0 {
        assert!(contains(stream, "\0alice\0secret"), "{counts:?}");
        reached();
    }
}

pub fn login_connection_seeds() -> Vec<Vec<u8>> {
    let versions = request(0, &ApiVersionsRequest::default());
    let requests = [ApiKey::Metadata, ApiKey::Produce].map(|api| frames_about_the_topic(api).pop().unwrap_or_default());
    let logins = [
        [handshake(1, "PLAIN"), authenticate(b"\0alice\0secret")],
        [handshake(0, "PLAIN"), b"\0\0\0\x0d\0alice\0secret".to_vec()],
        [handshake(1, "PLAIN"), authenticate(b"\0alice\0guess")],
        [handshake(1, SCRAM), authenticate(b"n,,n=alice,r=abc")],
    ];
    let twice = |login: &[Vec<u8>; 2]| [login.concat(), requests.concat()].concat().repeat(2);
    logins
        .iter()
        .flat_map(|login| [40, 120, 255].map(|piece| [&[piece], &versions[..], &twice(login)].concat()))
        .collect()
}
