//! A server with a few users, and a client that talks to it.

use base::{Monotonic, Now, WallMillis};
use link::ViewToken;
use pollux_sasl::*;
use settings::{BrokerSettings, ConfigSources, NodeConfig, SecurityProperties};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use wire::{Decoder, Request, Response};

pub const PACKAGE: &str = "org.apache.kafka.common.security";
pub const LISTENER: &str = "SASL_PLAINTEXT";
pub const PREFIX: &str = "listener.name.sasl_plaintext";

pub fn settings(set: &[&str]) -> BrokerSettings {
    settings_with_java(set, "")
}

pub fn settings_with_java(set: &[&str], options: &str) -> BrokerSettings {
    let base = ["listeners=SASL_PLAINTEXT://127.0.0.1:0", "inter.broker.listener.name=SASL_PLAINTEXT"];
    let overrides = &base.iter().chain(set).map(|text| text.to_string()).collect::<Vec<_>>();
    let variables = [("KAFKA_OPTS".to_owned(), options.to_owned())].into();
    NodeConfig::from_sources(&ConfigSources { overrides, variables, ..ConfigSources::default() }).unwrap().broker
}

pub fn server(set: &[&str]) -> SaslServer {
    listener_server(&settings(set), LISTENER).unwrap().unwrap()
}

pub fn client(set: &[&str]) -> Result<SaslClient, SaslError> {
    let pairs = set.iter().map(|text| text.split_once('=').unwrap()).map(|(name, value)| (name.into(), value.into()));
    SaslClient::new(&SecurityProperties::of_client(pairs).unwrap())
}

pub fn user(mechanism: &str, options: &str) -> SaslClient {
    let jaas = format!("sasl.jaas.config={PACKAGE}.scram.ScramLoginModule required {options};");
    client(&[&format!("sasl.mechanism={mechanism}"), &jaas]).unwrap()
}

pub fn seconds_since_1970() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64
}

pub fn response<R: Response>(frame: &[u8], version: i16) -> R {
    let mut decoder = Decoder::new(&frame[4..]);
    wire::read_response_header(&mut decoder, R::API, version).unwrap();
    R::decode(&mut decoder, version).unwrap()
}

/// What the operator and the client learn of a failed login.
#[derive(Debug)]
pub struct Failure {
    pub reason: String,
    pub told: String,
}

/// The server's end of a connection.
pub struct Peer {
    pub login: ServerLogin,
    pub now: Now,
    pub jobs: usize,
    token_expires_at: i64,
}

impl Peer {
    pub fn new(server: &SaslServer) -> Peer {
        let now = Now { monotonic: Monotonic(1), wall: WallMillis(seconds_since_1970() * 1000) };
        Peer { login: ServerLogin::new(server.clone()), now, jobs: 0, token_expires_at: now.wall.0 + 5000 }
    }

    pub fn pass(&mut self, millis: u64) {
        self.now.monotonic = self.now.monotonic + Duration::from_millis(millis);
        self.now.wall.0 += millis as i64;
    }

    pub fn is_valid(&self) -> bool {
        self.login.is_valid(self.now.monotonic)
    }

    /// Alice has the password `secret`, and the token `t1` for 5 s.
    fn look_up(&self, query: CredentialQuery) -> Option<Credential> {
        match query {
            CredentialQuery::User { name, mechanism } if name == "alice" => {
                let salted = salted_password(mechanism, "secret", b"salt", 4096);
                Some(Credential::User(scram_credential(mechanism, &salted, b"salt", 4096)))
            }
            CredentialQuery::Token { id } if id == "t1" => {
                Some(Credential::Token(ViewToken { owner: "User:alice".into(), expires_at: self.token_expires_at }))
            }
            _ => None,
        }
    }

    pub fn take(&mut self, frame: &[u8]) -> ServerStep {
        let began = Instant::now();
        let mut step = self.login.on_frame(self.now, frame);
        loop {
            step = match step {
                ServerStep::LookUp(query) => self.login.on_credential(self.now, self.look_up(query)),
                ServerStep::WorkLater(job) => {
                    assert!(began.elapsed() < LOGIN_TIME_MAX, "the keys do not come");
                    std::thread::sleep(Duration::from_millis(1));
                    ServerStep::Work(job)
                }
                ServerStep::Work(job) => {
                    self.jobs += 1;
                    self.login.on_job(self.now, job.run())
                }
                step => return step,
            };
        }
    }

    pub fn ask(&mut self, version: i16, request: &impl Request) -> ServerStep {
        let mut frame = bytes::BytesMut::new();
        wire::encode_request(&mut frame, version, 7, None, request).unwrap();
        self.take(&frame[4..])
    }

    pub fn log_in(&mut self, client: &SaslClient) -> Result<Acceptance, Failure> {
        self.converse(&mut ClientLogin::new(client.clone()))
    }

    pub fn converse(&mut self, client: &mut ClientLogin) -> Result<Acceptance, Failure> {
        let now = self.now.monotonic;
        let mut request = client.begin_if_due(now).expect("a login is due");
        let mut pass_on = |reply: &[u8]| client.on_frame_blocking(now, &reply[4..]).map_err(|error| error.to_string());
        loop {
            match self.take(&request[4..]) {
                ServerStep::Reply(reply) => {
                    request = pass_on(&reply).map_err(|told| Failure { reason: String::new(), told })?.unwrap();
                    assert!(!self.is_valid());
                }
                ServerStep::Accept(acceptance) => {
                    assert_eq!(pass_on(&acceptance.reply), Ok(None));
                    return Ok(acceptance);
                }
                ServerStep::Refuse(Refusal { reply, reason, .. }) => {
                    assert!(!self.is_valid());
                    return Err(Failure {
                        reason,
                        told: reply.map(|it| pass_on(&it).unwrap_err()).unwrap_or_default(),
                    });
                }
                step => panic!("{step:?}"),
            }
        }
    }
}

#[track_caller]
pub fn assert_has(text: impl ToString, part: &str) {
    assert!(text.to_string().contains(part), "{part:?} is not in {:?}", text.to_string());
}
