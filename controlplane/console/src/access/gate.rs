//! Decides whether visitors log in, and gives each request its session.

use super::attempts::Attempts;
use super::lock;
use super::mode::restrict;
use super::session::Session;
use super::table::Table;
use crate::failure::Failure;
use client::{AnonymousConfig, ClientError, ConnectionOptions, Properties, VisitorLogin};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// The login form proposes the first one that the cluster offers.
const MECHANISMS: [&str; 3] = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"];

pub(crate) enum Gate {
    /// All visitors are the same user.
    Open(Arc<Session>),
    Login(Box<Logins>),
}

pub(crate) struct Logins {
    anonymous: AnonymousConfig,
    mechanisms: Vec<&'static str>,
    is_read_only: bool,
    attempts: Mutex<Attempts>,
    table: Mutex<Table<Arc<Session>>>,
}

impl Gate {
    /// Asks the cluster whether it wants a login. If it does not answer, the options decide.
    pub fn new(
        options: &ConnectionOptions,
        shares_credentials: bool,
        is_read_only: bool,
    ) -> client::ClientResult<Gate> {
        if shares_credentials {
            let config = restrict(options.config()?, is_read_only);
            return Ok(Gate::Open(Arc::new(Session::new(config.user().map(str::to_owned), config))));
        }
        let mut properties = options.properties()?;
        properties.set_default("client.id", "pollux-console");
        if AnonymousConfig::drops_part_of(&properties) || options.user.is_some() {
            tracing::warn!("the console ignores its own login and client certificate; see --share-credentials");
        }
        let protocol = properties.get("security.protocol").unwrap_or_default().to_ascii_uppercase();
        let expects_login = protocol.starts_with("SASL") || options.sasl_mechanism.is_some() || options.user.is_some();
        let anonymous = AnonymousConfig::new(properties)?;
        let offered = anonymous.offered_mechanisms().unwrap_or_else(|error| {
            tracing::warn!(%error, "the console starts, although the cluster does not answer");
            MECHANISMS.iter().filter(|_| expects_login).map(ToString::to_string).collect()
        });
        if offered.is_empty() && !expects_login {
            return Ok(Gate::Open(Arc::new(Session::new(None, restrict(anonymous.config().clone(), is_read_only)))));
        }
        let mut mechanisms = MECHANISMS.to_vec();
        mechanisms.retain(|name| offered.iter().any(|other| other == name));
        mechanisms.sort_by_key(|name| anonymous.config().properties().get("sasl.mechanism") != Some(name));
        if mechanisms.is_empty() {
            let error = ClientError::usage(format!("the listener checks no login with {}", MECHANISMS.join(", ")));
            return Err(error.with_advice("name one that does with --bootstrap-server"));
        }
        let table = Mutex::new(Table::new());
        Ok(Gate::Login(Box::new(Logins { anonymous, mechanisms, is_read_only, attempts: Mutex::default(), table })))
    }

    pub fn has_login(&self) -> bool {
        matches!(self, Gate::Login(_))
    }

    /// Those of the operator. Their file may be a pipe, which cannot be read again.
    pub fn properties(&self) -> &Properties {
        match self {
            Gate::Open(session) => session.properties(),
            Gate::Login(logins) => logins.anonymous.config().properties(),
        }
    }

    pub fn mechanisms(&self) -> &[&str] {
        match self {
            Gate::Open(_) => &[],
            Gate::Login(logins) => &logins.mechanisms,
        }
    }

    pub fn session(&self, secret: &str) -> Option<Arc<Session>> {
        match self {
            Gate::Open(session) => Some(session.clone()),
            Gate::Login(logins) => lock(&logins.table).find(secret, Instant::now()).cloned(),
        }
    }

    /// Lets the cluster check the login, and returns the secret of a new session. This blocks.
    pub fn log_in(&self, login: &VisitorLogin, source: IpAddr) -> Result<String, Failure> {
        let Gate::Login(logins) = self else { return Err(Failure::Invalid("This console has no login.".into())) };
        let began = Instant::now();
        lock(&logins.attempts).begin(source, began)?;
        let config = restrict(logins.anonymous.for_visitor(login)?, logins.is_read_only);
        let session = Session::new(Some(login.username.clone()), config);
        let checked = session.with_cluster(|_| Ok(()));
        if !matches!(checked, Err(Failure::LoginFailed(_))) {
            lock(&logins.attempts).forget(source, began);
        }
        if let Err(error) = checked {
            // The log omits the name, which may be a password. The answer tells a stranger nothing about the cluster.
            tracing::warn!(%source, ?error, "a login at the console has failed");
            return Err(match error {
                Failure::LoginFailed(_) => Failure::LoginFailed("The cluster refuses this login.".into()),
                _ => Failure::Cluster("The cluster does not answer. The log of the console says why.".into()),
            });
        }
        tracing::info!(%source, user = session.user(), "a user has logged in at the console");
        lock(&logins.table).add(&login.username, Arc::new(session), Instant::now())
    }

    pub fn log_out(&self, secret: &str) {
        if let Gate::Login(logins) = self {
            lock(&logins.table).remove(secret);
        }
    }

    pub fn sweep(&self, now: Instant) {
        match self {
            Gate::Open(session) => session.close_old_connections(now),
            Gate::Login(logins) => {
                let mut table = lock(&logins.table);
                table.expire(now);
                table.sessions().for_each(|session| session.close_old_connections(now));
            }
        }
    }
}
