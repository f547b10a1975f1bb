//! The server's side: it checks a ticket with its keytab, and never contacts a KDC.

use super::name_rules::NameRules;
use super::options::{self, KEYTAB_OPTIONS, check_keytab};
use super::{WITHOUT_LAYER, allows_no_layer, library};
use crate::SaslError;
use crate::error::printable;
use crate::jaas::{Jaas, KERBEROS_MODULE};
use crate::server::cause::Cause;
use base::Principal;
use gssapi_sys::{Accepted, GssError, Gssapi, Keytab, SavedContext};
use rustix::fs::{Access, access};
use settings::SecurityProperties;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

const RULES: &str = "sasl.kerberos.principal.to.local.rules";
const JAVA_REALM: &str = "java.security.krb5.realm";

#[derive(Debug)]
pub(crate) struct Acceptor {
    library: &'static Gssapi,
    keytab: Keytab,
    rules: NameRules,
}

/// A client has shown a valid ticket. It still has to prove that it has the ticket's key.
pub(crate) struct ShownTicket {
    context: SavedContext,
    client: String,
}

/// The server's answers to a valid ticket.
pub(crate) struct TicketReplies {
    /// Only for a client that has asked for mutual authentication. It answers with an empty message.
    pub proof: Option<Vec<u8>>,
    /// The security layers.
    pub offer: Vec<u8>,
}

impl Acceptor {
    /// Loads the library, and reads `krb5.conf` and the keytab.
    pub fn new(properties: &SecurityProperties, jaas: &Jaas) -> Result<Acceptor, SaslError> {
        let keytab = options::keytab(jaas).filter(|keytab| keytab.principal.is_some()).ok_or_else(|| {
            let missing = jaas.missing(KERBEROS_MODULE, KEYTAB_OPTIONS);
            missing.within("sasl.enabled.mechanisms names GSSAPI (Kerberos, the default)")
        })?;
        check_keytab(&keytab)?;
        check_replay_cache()?;
        let library = library()?;
        let realm = library.default_realm();
        // The default realm decides whom the rule DEFAULT lets in.
        if let Some(wanted) = properties.java_options().bare_property(JAVA_REALM)
            && realm.as_deref() != Some(wanted)
        {
            let text = format!("Pollux cannot apply -D{JAVA_REALM}; set default_realm = {wanted} in krb5.conf");
            return Err(SaslError::new(text));
        }
        let rules = NameRules::new(&properties.list(RULES), realm);
        Ok(Acceptor { library, keytab, rules: rules.map_err(|reason| SaslError::new(reason).within(RULES))? })
    }

    /// Takes the client's first message. Reads the keytab, so a replaced one counts at once.
    pub fn check_ticket(&self, token: &[u8]) -> Result<(ShownTicket, TicketReplies), Cause> {
        let keys = self.library.server_credentials(&self.keytab);
        let keys = keys.map_err(|error| cause(&format!("cannot use the keytab {}", self.keytab.path), &error))?;
        let Accepted { mut context, client, reply } =
            keys.accept(token).map_err(|error| cause("the ticket is refused", &error))?;
        let failure = |error| cause("cannot answer the ticket", &error).of_user(&client);
        let offer = context.wrap(&WITHOUT_LAYER).map_err(failure)?;
        let context = context.save().map_err(failure)?;
        Ok((ShownTicket { context, client }, TicketReplies { proof: (!reply.is_empty()).then_some(reply), offer }))
    }

    /// Takes the client's answer to the offer. As in Kafka, an authorization id in it has no effect.
    pub fn check_choice(&self, ticket: ShownTicket, token: &[u8]) -> Result<Principal, Cause> {
        let ShownTicket { context, client } = ticket;
        let choice = context.restore().and_then(|mut context| context.unwrap(token));
        let choice = choice.map_err(|error| cause("the last GSSAPI message is refused", &error).of_user(&client))?;
        if !allows_no_layer(&choice) {
            return Err(Cause::hidden("the client wants a security layer of GSSAPI; use TLS").of_user(&client));
        }
        match self.rules.short_name(&client) {
            Ok(name) => Ok(Principal::user(&name)),
            Err(reason) => Err(Cause::hidden(format!("{RULES}: {}", printable(&reason))).of_user(&client)),
        }
    }
}

fn cause(what: &str, error: &GssError) -> Cause {
    Cause::hidden(format!("{what}: {}", printable(&error.to_string())))
}

/// The library opens its replay cache only for a valid ticket. If it cannot, it refuses every client.
fn check_replay_cache() -> Result<(), SaslError> {
    let named = ["KRB5RCACHEDIR", "TMPDIR"].iter().find_map(std::env::var_os);
    let folder = named.map_or_else(|| PathBuf::from("/var/tmp"), PathBuf::from);
    let user = rustix::process::geteuid().as_raw();
    let file = folder.join(format!("krb5_{user}.rcache2"));
    let usable = match file.symlink_metadata() {
        Ok(found) if found.uid() != user || !found.is_file() => Err("it is not a file of this user".to_owned()),
        Ok(_) => access(&file, Access::WRITE_OK).map_err(|error| error.to_string()),
        Err(_) => access(&folder, Access::WRITE_OK).map_err(|error| error.to_string()),
    };
    usable.map_err(|why| {
        SaslError::new(format!(
            "Kerberos cannot write its replay cache {} ({why}); name a folder of this user in the variable KRB5RCACHEDIR",
            file.display()
        ))
    })
}
