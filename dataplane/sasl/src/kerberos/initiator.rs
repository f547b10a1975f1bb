//! The client's side: it gets tickets from the KDC, or from the cache of the user.

use super::attempts::Attempts;
use super::options::{self, KEYTAB_OPTIONS, TicketCache, check_keytab};
use super::{WITHOUT_LAYER, allows_no_layer, library};
use crate::SaslError;
use crate::durations::millis;
use crate::error::printable;
use crate::jaas::{Jaas, KERBEROS_MODULE};
use crate::refreshed::{Backoff, Fetched, Refreshed, Subject};
use base::SortedSet;
use gssapi_sys::{GssCredentials, Keytab, MemoryCache, SavedContext, Service, name_of_address};
use settings::SecurityProperties;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

const SERVICE: &str = "sasl.kerberos.service.name";
const DEFAULT_SERVICE: &str = "kafka";
/// How long a login waits for its ticket. A node that stops waits for this, too.
const TICKET_TIME_MAX: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), max: Duration::from_secs(10) };
const RENEWAL_PAUSE_MIN: Duration = Duration::from_secs(1);
const TICKET: Subject = Subject { what: "the ticket", mechanism: "GSSAPI", source: "the KDC" };

#[derive(Debug)]
pub(crate) struct Initiator {
    service: String,
    /// As in Java, it comes before the keytab.
    cache: Option<TicketCache>,
    keytab: Option<(Keytab, Refreshed<MemoryCache>)>,
    attempts: Attempts,
    /// The hosts that the KDC knows only under their canonical name.
    aliases: Mutex<SortedSet<String>>,
    was_refused: AtomicBool,
}

/// When a keytab is used again.
#[derive(Clone, Copy)]
struct Renewal {
    factor: f64,
    jitter: f64,
    pause_min: Duration,
}

impl Initiator {
    /// Does not load the library, because a node without peers may never log in.
    pub fn new(properties: &SecurityProperties, jaas: &Jaas) -> Result<Initiator, SaslError> {
        let keytab = options::keytab(jaas);
        // GSSAPI is the default, so only a client that names it or its service asks for the tickets of its user.
        let is_named = ["sasl.mechanism", SERVICE].iter().any(|name| properties.text(name).is_some());
        let is_of_user = is_named && jaas.is_empty() && properties.listener().is_empty();
        let cache = options::ticket_cache(jaas).or_else(|| is_of_user.then(TicketCache::default));
        if keytab.is_none() && cache.is_none() {
            return Err(jaas
                .missing(KERBEROS_MODULE, KEYTAB_OPTIONS)
                .within("the mechanism is GSSAPI (Kerberos, the default)"));
        }
        let renewal = Renewal::new(properties);
        Ok(Initiator {
            service: service(properties, jaas)?.to_owned(),
            cache,
            keytab: keytab
                .map(|keytab| (keytab.clone(), Refreshed::new(TICKET, BACKOFF, move || renewal.log_in(&keytab)))),
            attempts: Attempts::new(TICKET_TIME_MAX),
            aliases: Mutex::default(),
            was_refused: AtomicBool::new(false),
        })
    }

    /// Fails if the library is missing, or a keytab without which no login works. Contacts no server.
    pub fn check(&self) -> Result<(), SaslError> {
        match &self.keytab {
            Some((keytab, _)) if self.cache.is_none() => check_keytab(keytab),
            _ => library().map(drop),
        }
    }

    /// The server may have a new key. Then it refuses the ticket in the cache for as long as that lasts.
    pub fn on_refused(&self) {
        self.was_refused.store(true, Ordering::Relaxed);
    }

    /// The first message for the server on `host`. Waits for `TICKET_TIME_MAX` at most.
    pub fn show_ticket(self: &Arc<Self>, host: &str) -> Result<(SavedContext, Vec<u8>), SaslError> {
        let initiator = Arc::clone(self);
        let lower = host.trim_matches(['[', ']']).trim_end_matches('.').to_lowercase();
        self.attempts.run(host, move || initiator.with_credentials(|found| initiator.initiate(found, &lower)))
    }

    fn with_credentials<T>(&self, work: impl Fn(&GssCredentials) -> Result<T, SaslError>) -> Result<T, SaslError> {
        if let Some(TicketCache { name, principal }) = &self.cache {
            match library()?.cached_credentials(name.as_deref(), principal.as_deref()) {
                Ok(credentials) => return work(&credentials),
                Err(_) if self.keytab.is_some() => {}
                Err(error) => {
                    return Err(SaslError::new(format!("there is no ticket of Kerberos ({error}); run kinit")));
                }
            }
        }
        let (_, tickets) = self.keytab.as_ref().expect("a client without a cache has a keytab");
        let is_valid = |cache: &MemoryCache| cache.credentials().is_ok();
        // A ticket expires before its renewal if the host was suspended.
        if let Some(known) = tickets.current()
            && (self.was_refused.swap(false, Ordering::Relaxed) || !is_valid(&known))
        {
            tickets.ask_for_newer(&known);
        }
        let cache = tickets.wait_for(TICKET_TIME_MAX, is_valid)?;
        work(&cache.credentials().map_err(|error| SaslError::new(error.to_string()))?)
    }

    /// Java takes the name of a host as it is written, and looks an address up. librdkafka leaves both to the library.
    /// This tries Java's way first, so that the principals for either of them work.
    fn initiate(&self, credentials: &GssCredentials, host: &str) -> Result<(SavedContext, Vec<u8>), SaslError> {
        let name = self.service.as_str();
        let canonical = || credentials.initiate(Service::Canonical { name, host });
        let is_alias = self.aliases().contains(host);
        let outcome = if is_alias {
            canonical().inspect_err(|_| _ = self.aliases().remove(host))
        } else {
            let named = host.parse().ok().and_then(name_of_address).map(|found| found.to_lowercase());
            match credentials.initiate(Service::Literal { name, host: named.as_deref().unwrap_or(host) }) {
                Err(error) if error.is_unknown_service => {
                    canonical().inspect(|_| _ = self.aliases().insert(host.to_owned())).map_err(|_| error)
                }
                outcome => outcome,
            }
        };
        outcome.and_then(|(context, token)| Ok((context.save()?, token))).map_err(|error| {
            let advice = match error.is_unknown_service {
                true => format!("check {SERVICE}, and the host name that the node advertises"),
                false => "check the KDC and krb5.conf".to_owned(),
            };
            let error = printable(&error.to_string());
            SaslError::new(format!("cannot get a ticket for the service {name} on {host} ({error}); {advice}"))
        })
    }

    fn aliases(&self) -> MutexGuard<'_, SortedSet<String>> {
        self.aliases.lock().expect("no holder of the lock panics")
    }
}

/// Answers the server's offer. Only a server with the key of the service can sign an offer.
pub(crate) fn choose_layer(context: SavedContext, token: &[u8]) -> Result<Vec<u8>, SaslError> {
    let failure = |error| SaslError::new(format!("the server has not proved that it has the service's key ({error})"));
    let mut context = context.restore().map_err(failure)?;
    if !allows_no_layer(&context.unwrap(token).map_err(failure)?) {
        return Err(SaslError::new("the server wants a security layer of GSSAPI, which Pollux does not have; use TLS"));
    }
    context.wrap(&WITHOUT_LAYER).map_err(failure)
}

fn service<'a>(properties: &'a SecurityProperties, jaas: &'a Jaas) -> Result<&'a str, SaslError> {
    match (options::option(jaas, "serviceName"), properties.text(SERVICE).filter(|name| !name.is_empty())) {
        (Some(option), Some(setting)) if option != setting => Err(SaslError::new(format!(
            "the login module has serviceName={option}, but {SERVICE} is {setting}; remove one of them"
        ))),
        (option, setting) => Ok(option.or(setting).unwrap_or(DEFAULT_SERVICE)),
    }
}

impl Renewal {
    fn new(properties: &SecurityProperties) -> Renewal {
        let fraction = |name| {
            let number = properties.text(name).and_then(|text| text.parse::<f64>().ok());
            number.filter(|number| number.is_finite()).unwrap_or_default().clamp(0.0, 1.0)
        };
        Renewal {
            factor: fraction("sasl.kerberos.ticket.renew.window.factor"),
            jitter: fraction("sasl.kerberos.ticket.renew.jitter"),
            pause_min: millis(properties, "sasl.kerberos.min.time.before.relogin").unwrap_or_default(),
        }
    }

    fn log_in(self, keytab: &Keytab) -> Result<Fetched<MemoryCache>, SaslError> {
        let cache = library()?.log_in(keytab).map_err(|error| {
            SaslError::new(format!(
                "the KDC gives no ticket for the keytab {} ({}); try `kinit -k -t` with it",
                keytab.path,
                printable(&error.to_string())
            ))
        })?;
        let random = f64::from(getrandom::u32().unwrap_or_default()) / f64::from(u32::MAX);
        Ok(Fetched { refresh_after: self.pause(cache.lifetime, random), value: cache })
    }

    /// `random` is between 0 and 1. The shortest pause counts only if the ticket outlasts it.
    fn pause(self, lifetime: Duration, random: f64) -> Duration {
        let planned = lifetime.mul_f64((self.factor + self.jitter * random).min(1.0));
        let pause_min = if self.pause_min < lifetime { self.pause_min } else { Duration::ZERO };
        planned.max(pause_min).max(RENEWAL_PAUSE_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_is_renewed_as_the_settings_say() {
        let pause = |set: &[(&str, &str)], seconds, random| {
            let pairs = set.iter().map(|(name, value)| (format!("sasl.kerberos.{name}"), value.to_string()));
            let renewal = Renewal::new(&SecurityProperties::of_client(pairs).unwrap());
            renewal.pause(Duration::from_secs(seconds), random).as_secs_f64().round()
        };
        assert_eq!([pause(&[], 1000, 0.0), pause(&[], 1000, 1.0)], [800.0, 850.0]);
        assert_eq!([pause(&[], 70, 0.0), pause(&[], 50, 0.0), pause(&[], 0, 0.0)], [60.0, 40.0, 1.0]);
        let own = [("ticket.renew.window.factor", "0.5"), ("ticket.renew.jitter", "0.2")];
        assert_eq!(pause(&own, 1000, 0.5), 600.0);
        assert_eq!(pause(&[("min.time.before.relogin", "900000")], 1000, 0.0), 900.0);
        assert_eq!(pause(&[("ticket.renew.window.factor", "7")], 1000, 1.0), 1000.0);
    }
}
