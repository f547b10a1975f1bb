//! The credentials with which this process logs in.

pub(crate) mod login;

use crate::jaas::{Jaas, PLAIN_MODULE, SCRAM_MODULE};
use crate::kerberos::initiator::Initiator;
use crate::oauth::access_tokens::AccessTokens;
use crate::scram::client::Salting;
use crate::{Mechanism, SaslError, ScramMechanism, classes, salted_password};
use base::Secret;
use settings::SecurityProperties;
use std::sync::{Arc, OnceLock};

/// A clone is cheap, and shares the access token, the tickets and the salted password.
#[derive(Clone, Debug)]
pub struct SaslClient(Method);

#[derive(Clone, Debug)]
enum Method {
    Plain(Arc<Account>),
    Scram(ScramMechanism, Arc<Account>),
    OAuth(Arc<AccessTokens>),
    Kerberos(Arc<Initiator>),
}

#[derive(Debug)]
struct Account {
    user: String,
    password: Secret,
    /// The user is the id of a delegation token.
    is_token: bool,
    /// The first result of PBKDF2. All nodes have the same salt for a user, so later logins need no job. For a
    /// delegation token, each listener has its own salt.
    salted: OnceLock<(Salting, Secret<Vec<u8>>)>,
}

impl SaslClient {
    /// Takes the properties of a Kafka client. Reads files, but contacts no server.
    pub fn new(properties: &SecurityProperties) -> Result<SaslClient, SaslError> {
        let mechanism = Mechanism::parse("sasl.mechanism", properties.text("sasl.mechanism").unwrap_or("GSSAPI"))?;
        let client = SaslClient::with(properties, mechanism, &Jaas::of_client(properties, mechanism)?)?;
        client.check().map(|()| client)
    }

    /// `mechanism` is the value of `setting`.
    pub(crate) fn of_node(
        listener: &SecurityProperties,
        setting: &str,
        mechanism: &str,
    ) -> Result<SaslClient, SaslError> {
        let mechanism = Mechanism::parse(setting, mechanism)?;
        let properties = listener.for_mechanism(mechanism.name());
        SaslClient::with(&properties, mechanism, &Jaas::of_node(&properties, mechanism)?)
    }

    fn with(properties: &SecurityProperties, mechanism: Mechanism, jaas: &Jaas) -> Result<SaslClient, SaslError> {
        classes::check_client(properties, mechanism)?;
        Ok(SaslClient(match mechanism {
            Mechanism::Plain => Method::Plain(Account::read(jaas, PLAIN_MODULE)?),
            Mechanism::Scram(scram) => Method::Scram(scram, Account::read(jaas, SCRAM_MODULE)?),
            Mechanism::OAuthBearer => Method::OAuth(Arc::new(AccessTokens::new(properties, jaas)?)),
            Mechanism::Gssapi => Method::Kerberos(Arc::new(Initiator::new(properties, jaas)?)),
        }))
    }

    /// Loads the library of Kerberos, if the client needs it, and looks into the keytab.
    pub(crate) fn check(&self) -> Result<(), SaslError> {
        if let Method::Kerberos(initiator) = &self.0 { initiator.check() } else { Ok(()) }
    }

    pub(crate) fn mechanism(&self) -> Mechanism {
        match self.0 {
            Method::Plain(_) => Mechanism::Plain,
            Method::Scram(scram, _) => Mechanism::Scram(scram),
            Method::OAuth(_) => Mechanism::OAuthBearer,
            Method::Kerberos(_) => Mechanism::Gssapi,
        }
    }
}

impl Account {
    /// As in Kafka, each of the two modules serves both mechanisms. An error recommends `module`.
    fn read(jaas: &Jaas, module: &str) -> Result<Arc<Account>, SaslError> {
        let option = |name| jaas.option(&[PLAIN_MODULE, SCRAM_MODULE], name);
        let required =
            |name| option(name).ok_or_else(|| jaas.missing(module, "username=\"NAME\" password=\"PASSWORD\""));
        Ok(Arc::new(Account {
            user: required("username")?.to_owned(),
            password: Secret::new(required("password")?.to_owned()),
            is_token: option("tokenauth").is_some_and(|value| value.eq_ignore_ascii_case("true")),
            salted: OnceLock::new(),
        }))
    }

    fn known_salted_password(&self, salting: &Salting) -> Option<&[u8]> {
        self.salted.get().filter(|(known, _)| known == salting).map(|(_, salted)| &salted.expose()[..])
    }

    fn salt_password(&self, salting: &Salting) -> Vec<u8> {
        let salted = salted_password(salting.mechanism, self.password.expose(), &salting.salt, salting.iterations);
        self.salted.get_or_init(|| (salting.clone(), Secret::new(salted.clone())));
        salted
    }
}
