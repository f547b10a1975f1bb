//! Keeps secrets out of `ps`. Every user can read the command line of a process, and only its owner can read its
//! environment. So settings travel in a variable, and the new process puts them back among its arguments.

use crate::own_executable::own_executable;
use crate::start_error::{StartError, system};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use settings::{override_has_secret, url_may_have_secret};
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Holds a list in JSON with the position and the text of each hidden argument.
const VARIABLE: &str = "POLLUX_HIDDEN_ARGUMENTS";

/// Reads the arguments of this process, or ends it. The error does not quote a stray argument that may be a secret.
pub fn parse_command_line<T: clap::Parser>() -> T {
    let words = whole_command_line();
    T::try_parse_from(&words).unwrap_or_else(|mut error| {
        commands::mend_subcommand_tips(&mut error, T::command, &words);
        let quoted = match error.kind() {
            ErrorKind::UnknownArgument => ContextKind::InvalidArg,
            ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
            _ => ContextKind::InvalidValue,
        };
        let is_no_option = error.get(quoted).is_some_and(|word| !word.to_string().starts_with("--"));
        if is_no_option && words.iter().any(|word| word.to_str().is_some_and(has_secret)) {
            error.insert(quoted, ContextValue::String("[hidden]".to_owned()));
        }
        error.exit()
    })
}

/// The command line of this process, with its hidden arguments.
fn whole_command_line() -> Vec<OsString> {
    let mut words: Vec<OsString> = std::env::args_os().collect();
    let hidden: Option<Vec<(usize, String)>> =
        std::env::var(VARIABLE).ok().and_then(|list| serde_json::from_str(&list).ok());
    for (position, word) in hidden.unwrap_or_default() {
        words.insert(position.min(words.len()), word.into());
    }
    words
}

/// Gives a command of this executable its next arguments, and hides those with settings or secrets. Call it once.
pub fn add_arguments(command: &mut Command, words: impl IntoIterator<Item = impl Into<OsString>>) {
    let mut hidden = Vec::new();
    let mut follows_set = false;
    for (position, word) in (command.get_args().len() + 1..).zip(words) {
        let word: OsString = word.into();
        match word.to_str().filter(|word| follows_set || *word == "--set" || has_secret(word)) {
            Some(text) => hidden.push((position, text.to_owned())),
            None => _ = command.arg(&word),
        }
        follows_set = word == "--set";
    }
    command.env(VARIABLE, serde_json::json!(hidden).to_string());
}

/// If the command line shows a secret, runs the same command again in this process, without showing it.
pub fn hide_own_secrets() -> Result<(), StartError> {
    if !std::env::args_os().skip(1).any(|word| word.to_str().is_some_and(has_secret)) {
        return Ok(());
    }
    let mut command = Command::new(own_executable()?);
    add_arguments(&mut command, whole_command_line().into_iter().skip(1));
    Err(system("a start without passwords on the command line")(command.exec()))
}

fn has_secret(word: &str) -> bool {
    let value = word.strip_prefix("--").and_then(|option| option.split_once('=')).map_or(word, |(_, value)| value);
    // `pollux migration check` takes `ID:NAME=VALUE`.
    let value = value.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == ':');
    let sets_secret = override_has_secret(value) || value.to_ascii_lowercase().contains("password");
    url_may_have_secret(word) || (value.contains('=') && sets_secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_hidden_in_every_spelling() {
        let line = "--set cores=1 --set=ssl.keystore.key=a --data=keys -S SCRAM-SHA-256=[name=a,password=b] \
                    --command-property acks=1 sasl.jaas.config=c --set=4:ssl.keystore.key=d";
        let mut command = Command::new("pollux");
        add_arguments(&mut command, line.split(' '));
        assert_eq!(command.get_args().collect::<Vec<_>>(), ["--data=keys", "-S", "--command-property", "acks=1"]);
    }

    #[test]
    fn a_url_with_a_login_or_a_query_is_hidden() {
        let line = "--schema-registry https://a:b@h --console-schema-registry=http://a:b@h s3://bucket/k?signature=c \
                    -X sasl.oauthbearer.jwks.endpoint.url=https://a:b@h -Xschema.registry.url=https://a:b@h \
                    -Xbasic.auth.user.info=a:b https://h/open";
        let mut command = Command::new("pollux");
        add_arguments(&mut command, line.split(' '));
        assert_eq!(command.get_args().collect::<Vec<_>>(), ["--schema-registry", "-X", "https://h/open"]);
    }
}
