//! Reads `--add-scram`, which has the syntax of `kafka-storage format`. No error quotes the argument, because any part
//! of a mistyped one may belong to the password.

use crate::device::is_formatted;
use crate::start_error::StartError;
use base::SortedMap;
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use daemon::InitialUser;
use sasl::ScramMechanism;
use settings::{ConfigProviders, NodeConfig};

const SYNTAX: &str = "write SCRAM-SHA-256=[name=NAME,password=PASSWORD], with double quotes around a value that has a \
                      comma; the other fields are iterations, salt and saltedpassword";
const FIELDS: [&str; 5] = ["name", "password", "iterations", "salt", "saltedpassword"];

/// The users for a new data directory. Later, the providers may no longer have the passwords.
pub fn initial_users(arguments: &[String], config: &NodeConfig) -> Result<Vec<InitialUser>, StartError> {
    let mut users: Vec<InitialUser> = Vec::new();
    if arguments.is_empty() || is_formatted(config)? {
        return Ok(users);
    }
    for (number, argument) in (1..).zip(arguments) {
        let refusal =
            |reason| StartError::Invalid(format!("nothing was changed: --add-scram number {number}: {reason}"));
        let user = read_user(argument, config.broker.providers()).map_err(refusal)?;
        if users.iter().any(|earlier| earlier.name == user.name && earlier.mechanism == user.mechanism) {
            return Err(refusal("an earlier one has the same name and mechanism; remove one".to_owned()));
        }
        users.push(user);
    }
    Ok(users)
}

/// For a start, after it has formatted what it formats without users.
pub fn warn_if_unused(arguments: &[String], config: &NodeConfig) -> Result<(), StartError> {
    if !arguments.is_empty() && is_formatted(config)? {
        tracing::warn!(
            "--add-scram is ignored, because the cluster exists already; add users with `pollux user create`"
        );
    }
    Ok(())
}

fn read_user(argument: &str, providers: &ConfigProviders) -> Result<InitialUser, String> {
    let (mechanism, list) = argument.split_once('=').ok_or(SYNTAX)?;
    let mechanism = ScramMechanism::from_name(mechanism.trim());
    let mechanism = mechanism.ok_or("it has to begin with SCRAM-SHA-256 or SCRAM-SHA-512")?;
    let mut fields = SortedMap::new();
    for (field, value) in split_fields(list).ok_or(SYNTAX)? {
        if providers.lacks_provider_for(value) {
            return Err(format!("{field} has a placeholder whose provider is missing in config.providers"));
        }
        // A file with a password usually ends with a line feed.
        let value = providers.resolve(value)?.trim_end_matches('\n').to_owned();
        if value.is_empty() {
            return Err(format!("{field} is empty"));
        }
        fields.insert(field, value);
    }
    let name = fields.remove("name").filter(|name| i16::try_from(name.len()).is_ok());
    let name = name.ok_or("it needs a name of at most 32767 bytes")?;
    let allowed = ScramMechanism::ITERATIONS_MIN..=ScramMechanism::ITERATIONS_MAX;
    let iterations = fields.get("iterations").map_or(Some(*allowed.start()), |text| text.trim().parse().ok());
    let iterations = iterations.filter(|count| allowed.contains(count));
    let iterations =
        iterations.ok_or_else(|| format!("iterations has to be from {} to {}", allowed.start(), allowed.end()))?;
    let bytes = |field: &str| {
        let decoded = fields.get(field).map(|text| BASE64_STANDARD_NO_PAD.decode(text.trim_end_matches('=')));
        decoded.transpose().map_err(|_| format!("{field} has to be in Base64"))
    };
    let salt = bytes("salt")?.unwrap_or_else(|| sasl::random_text().into_bytes());
    let salted = match (fields.get("password"), bytes("saltedpassword")?) {
        (Some(password), None) => sasl::salted_password(mechanism, password, &salt, iterations),
        (None, Some(salted)) if fields.contains_key("salt") => salted,
        _ => return Err("it needs either password, or saltedpassword with its salt".to_owned()),
    };
    let credential = sasl::scram_credential(mechanism, &salted, &salt, iterations);
    let hash_len = credential.stored_key.expose().len();
    if salted.len() != hash_len {
        return Err(format!("saltedpassword has to have {hash_len} bytes for this mechanism"));
    }
    Ok(InitialUser { name, mechanism, credential })
}

/// Reads `[FIELD=VALUE,...]`. None if a field is unknown or repeated.
fn split_fields(list: &str) -> Option<SortedMap<&str, &str>> {
    let mut rest = list.trim().strip_prefix('[')?.strip_suffix(']')?;
    let mut fields = SortedMap::new();
    while !rest.is_empty() {
        let (field, text) = rest.split_once('=')?;
        let (value, after) = match text.strip_prefix('"') {
            Some(quoted) => quoted.split_once("\",").or_else(|| Some((quoted.strip_suffix('"')?, "")))?,
            None => text.split_once(',').unwrap_or((text, "")),
        };
        if !FIELDS.contains(&field.trim()) || fields.insert(field.trim(), value).is_some() {
            return None;
        }
        rest = after;
    }
    Some(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(fields: &str) -> Result<InitialUser, String> {
        read_user(&format!("SCRAM-SHA-256=[{fields}]"), &ConfigProviders::default())
    }

    #[test]
    fn a_password_and_its_salted_form_give_the_same_credential() {
        let salted =
            BASE64_STANDARD_NO_PAD.encode(sasl::salted_password(ScramMechanism::Sha256, "b,c=]", b"salt", 4097));
        let credential = |fields: &str| read(&format!("name=a,{fields}")).unwrap().credential;
        assert_eq!(
            credential("password=\"b,c=]\",salt=c2FsdA,iterations=4097"),
            credential(&format!("iterations=4097,salt=\"c2FsdA==\",saltedpassword=\"{salted}=\""))
        );
        assert_ne!(credential("password=b"), credential("password=b"), "the salt is random");
    }

    #[test]
    fn a_mistake_is_explained_without_the_password() {
        for (fields, expected) in [
            ("name=a,password=b,canary=c", "double quotes"),
            ("password=canary", "needs a name"),
            ("name=a,password=", "password is empty"),
            ("name=a,password=canary,iterations=1", "from 4096"),
            ("name=a,saltedpassword=canary12", "with its salt"),
            ("name=a,salt=YQ,saltedpassword=canary12", "32 bytes"),
            ("name=a,password=${env:canary}", "config.providers"),
        ] {
            let reason = read(fields).map(drop).unwrap_err();
            assert!(reason.contains(expected) && !reason.contains("canary"), "{reason}");
        }
    }
}
