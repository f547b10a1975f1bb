//! The users of a cluster with logins, and the settings that make its listeners ask for them.

use crate::scenario::pick;
use base::Random;
use node::InitialUser;
use sasl::{Mechanism, SaslClient, ScramMechanism, salted_password, scram_credential};
use settings::SecurityProperties;
use std::fmt;

pub const NODE_USER: &str = "node";
pub const OPERATOR: &str = "operator";
/// The user of all workloads.
pub const WORKER: &str = "worker";
/// A user without any right.
pub const STRANGER: &str = "stranger";
/// Users whose rights change.
pub const GUESTS: [&str; 6] = ["guest0", "guest1", "guest2", "guest3", "guest4", "guest5"];
pub const SALT: &[u8] = b"simulated salt";
/// A `SaslClient` runs them only for its first login.
pub const ITERATIONS: i32 = ScramMechanism::ITERATIONS_MIN;
const MECHANISMS: [Mechanism; 3] =
    [Mechanism::Plain, Mechanism::Scram(ScramMechanism::Sha256), Mechanism::Scram(ScramMechanism::Sha512)];
/// With 0, a session does not end.
const SESSIONS_MS: [u32; 3] = [0, 4000, 15_000];

pub fn password_of(user: &str) -> String {
    format!("secret-of-{user}")
}

fn login_module(mechanism: Mechanism, user: &str, password: &str) -> String {
    let module = if mechanism == Mechanism::Plain { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
    format!("org.apache.kafka.common.security.{module} required username=\"{user}\" password=\"{password}\"")
}

pub fn account(mechanism: Mechanism, user: &str, password: &str) -> SaslClient {
    let properties = [
        ("security.protocol", "SASL_PLAINTEXT".to_owned()),
        ("sasl.mechanism", mechanism.name().to_owned()),
        ("sasl.jaas.config", login_module(mechanism, user, password) + ";"),
    ];
    let properties = SecurityProperties::of_client(properties.map(|(name, value)| (name.to_owned(), value)));
    SaslClient::new(&properties.expect("a client has these properties")).expect("the properties are valid")
}

pub fn plain_account(user: &str) -> SaslClient {
    account(Mechanism::Plain, user, &password_of(user))
}

/// The default has no logins.
#[derive(Clone, Default)]
pub struct Security {
    worker: Option<SaslClient>,
    operator: Option<SaslClient>,
    initial_users: Vec<InitialUser>,
}

impl Security {
    /// Chooses the mechanisms of the workloads and of the nodes, and adds the settings for them.
    pub fn with_logins(settings: &mut Vec<String>, random: &mut Random) -> Security {
        let of_workloads = pick(random, &MECHANISMS);
        let of_nodes = pick(random, &MECHANISMS);
        settings.extend([
            "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT".to_owned(),
            "inter.broker.listener.name=PLAINTEXT".to_owned(),
            format!("sasl.enabled.mechanisms={}", MECHANISMS.map(Mechanism::name).join(",")),
            format!("sasl.mechanism.inter.broker.protocol={}", of_nodes.name()),
            format!("sasl.mechanism.controller.protocol={}", of_nodes.name()),
            format!("connections.max.reauth.ms={}", pick(random, &SESSIONS_MS)),
        ]);
        for mechanism in MECHANISMS {
            let mut module = login_module(mechanism, NODE_USER, &password_of(NODE_USER));
            if mechanism == Mechanism::Plain {
                let users = [NODE_USER, OPERATOR, WORKER, STRANGER].into_iter().chain(GUESTS);
                module.extend(users.map(|user| format!(" user_{user}=\"{}\"", password_of(user))));
            }
            let name = mechanism.name().to_lowercase();
            for listener in ["plaintext", "controller"] {
                settings.push(format!("listener.name.{listener}.{name}.sasl.jaas.config={module};"));
            }
        }
        Security {
            worker: Some(account(of_workloads, WORKER, &password_of(WORKER))),
            operator: Some(plain_account(OPERATOR)),
            initial_users: scram_user(of_workloads, WORKER)
                .into_iter()
                .chain(scram_user(of_nodes, NODE_USER))
                .collect(),
        }
    }

    pub fn workload_login(&self) -> Option<SaslClient> {
        self.worker.clone()
    }

    pub fn operator_login(&self) -> Option<SaslClient> {
        self.operator.clone()
    }

    /// As with `pollux format --add-scram`.
    pub fn initial_users(&self) -> &[InitialUser] {
        &self.initial_users
    }

    /// The nonces of SCRAM come from the operating system. They have a fixed length, and decide nothing.
    pub fn has_random_bytes(&self) -> bool {
        self.worker.is_some()
    }
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.worker.fmt(f)
    }
}

fn scram_user(mechanism: Mechanism, name: &str) -> Option<InitialUser> {
    let Mechanism::Scram(mechanism) = mechanism else { return None };
    let salted = salted_password(mechanism, &password_of(name), SALT, ITERATIONS);
    let credential = scram_credential(mechanism, &salted, SALT, ITERATIONS);
    Some(InitialUser { name: name.to_owned(), mechanism, credential })
}
