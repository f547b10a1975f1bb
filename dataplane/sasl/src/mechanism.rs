//! The mechanisms that Pollux has.

use crate::{SaslError, ScramMechanism};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    Plain,
    Scram(ScramMechanism),
    OAuthBearer,
    /// Kerberos.
    Gssapi,
}

impl Mechanism {
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(scram) => scram.name(),
            Mechanism::OAuthBearer => "OAUTHBEARER",
            Mechanism::Gssapi => "GSSAPI",
        }
    }

    /// Reads a name that is the value of `setting`.
    pub fn parse(setting: &str, name: &str) -> Result<Mechanism, SaslError> {
        match name {
            "PLAIN" => Ok(Mechanism::Plain),
            "OAUTHBEARER" => Ok(Mechanism::OAuthBearer),
            "GSSAPI" => Ok(Mechanism::Gssapi),
            _ => ScramMechanism::from_name(name).map(Mechanism::Scram).ok_or_else(|| {
                SaslError::new(format!(
                    "{setting} names {name}, which Pollux does not support; set it to PLAIN, SCRAM-SHA-256, \
                     SCRAM-SHA-512, OAUTHBEARER or GSSAPI"
                ))
            }),
        }
    }
}
