//! The tip after a subcommand that does not exist.
//!
//! clap suggests any name that shares enough letters, and so answers `group reset` with `delete`. Here, a command that
//! changes something is suggested only for a slip of the finger, or by a table that has no destructive command.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, Error};
use std::ffi::OsString;

/// Words of Kafka's tools and of other programs, with the commands that do their work. The first that exists counts.
const SYNONYMS: &[(&[&str], &[&str])] = &[
    (&["reset", "reset-offsets", "rewind"], &["seek"]),
    (&["ls"], &["list", "show"]),
    (&["describe", "show", "get", "info", "status", "list", "lag", "offsets"], &["describe", "show", "list", "health"]),
    (&["add", "new", "create"], &["create", "set"]),
    (&["alter", "edit", "modify", "update", "set", "config", "configs"], &["alter", "set", "settings"]),
    (&["find-hanging"], &["hanging"]),
    (&["describe-producers"], &["producers"]),
    (&["reassign", "reassign-partitions"], &["move", "moves"]),
    (&["dump", "dump-log"], &["batches"]),
    (&["election", "leader-election"], &["elect"]),
];
/// These change nothing, or only lead to further subcommands. So clap's wider guesses may name them.
const HARMLESS: &[&str] = &[
    "acl",
    "batches",
    "check",
    "clients",
    "cluster",
    "completions",
    "console",
    "consume",
    "describe",
    "doctor",
    "drives",
    "dump",
    "features",
    "group",
    "hanging",
    "health",
    "help",
    "list",
    "maintenance",
    "may-stop",
    "migration",
    "moves",
    "nodes",
    "producers",
    "quorum",
    "quota",
    "settings",
    "show",
    "topic",
    "transaction",
    "user",
    "version",
];
/// A word of this length may be the beginning of a name.
const ABBREVIATION_MIN: usize = 3;
/// A name of this length may have two mistakes.
const LONG_NAME: usize = 8;

/// Replaces clap's suggestions of subcommands in the error about the command line `words`.
pub fn mend_subcommand_tips(error: &mut Error, root: impl FnOnce() -> Command, words: &[OsString]) {
    let typed = match error.kind() {
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand),
        // Kafka's tools have options such as --list in the place of subcommands.
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg),
        _ => None,
    };
    let Some(typed) = typed.map(ContextValue::to_string) else { return };
    let guesses = match error.remove(ContextKind::SuggestedSubcommand) {
        Some(ContextValue::Strings(guesses)) => guesses,
        _ => Vec::new(),
    };
    // An empty list of further tips would print an empty line.
    if matches!(error.get(ContextKind::Suggested), Some(ContextValue::StyledStrs(tips)) if tips.is_empty()) {
        error.remove(ContextKind::Suggested);
    }
    let mut root = root();
    root.build();
    let before = words.iter().skip(1).take_while(|word| word.to_string_lossy() != typed);
    let parent = before.fold(&root, |command, word| command.find_subcommand(word).unwrap_or(command));
    let visible = parent.get_subcommands().filter(|command| !command.is_hide_set());
    let tips = tips(&typed, &Vec::from_iter(visible.map(Command::get_name)), &guesses);
    if !tips.is_empty() {
        error.insert(
            ContextKind::SuggestedSubcommand,
            ContextValue::Strings(tips.into_iter().map(Into::into).collect()),
        );
    }
}

fn tips<'a>(typed: &str, names: &[&'a str], guesses: &[String]) -> Vec<&'a str> {
    let word = typed.trim_start_matches('-').to_lowercase();
    let synonyms = SYNONYMS.iter().filter(|(words, _)| words.contains(&&*word)).flat_map(|(_, meant)| *meant).copied();
    if let Some(name) = [&*word].into_iter().chain(synonyms).find_map(|meant| names.iter().find(|name| **name == meant))
    {
        return vec![name];
    }
    let is_guess = |name: &str| HARMLESS.contains(&name) && guesses.iter().any(|guess| guess == name);
    let slips: Vec<&str> =
        names.iter().copied().filter(|name| !typed.starts_with('-') && is_slip(&word, name)).collect();
    if slips.is_empty() { names.iter().copied().filter(|name| is_guess(name)).collect() } else { slips }
}

fn is_slip(word: &str, name: &str) -> bool {
    // Two more letters at the start make the opposite of a word, as in `register` and `unregister`.
    let edits_max = if name.len() >= LONG_NAME && word.get(..2) == name.get(..2) { 2 } else { 1 };
    (word.len() >= ABBREVIATION_MIN && name.starts_with(word)) || strsim::osa_distance(word, name) <= edits_max
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::EverydayCommand;
    use clap::Subcommand;

    fn tip(line: &str) -> String {
        let root = || EverydayCommand::augment_subcommands(Command::new("pollux"));
        let words: Vec<OsString> = ["pollux"].into_iter().chain(line.split(' ')).map(Into::into).collect();
        let mut error = root().try_get_matches_from(&words).expect_err(line);
        mend_subcommand_tips(&mut error, root, &words);
        error.get(ContextKind::SuggestedSubcommand).map(ContextValue::to_string).unwrap_or_default()
    }

    #[test]
    fn a_destructive_command_is_suggested_only_for_a_slip() {
        for (line, meant) in [
            ("group reset billing", "seek"),
            ("group -b one:9092 --reset-offsets", "seek"),
            ("group delete-offsets", ""),
            ("group delte billing", "delete"),
            ("topic DELETE", "delete"),
            ("topic select", ""),
            ("topic rename", ""),
            ("topic truncate", ""),
            ("topic --list", "list"),
            ("topic descriptions", "describe"),
            ("topics list", "topic"),
            ("user reset", ""),
            ("acl describe", "list"),
            ("cluster register", ""),
            ("cluster unregistr", "unregister"),
            ("cluster cordon", ""),
            ("cluster settings get", "show"),
            ("cluster features enable", ""),
            ("transaction find-hanging", "hanging"),
        ] {
            assert_eq!(tip(line), meant, "{line}");
        }
    }
}
