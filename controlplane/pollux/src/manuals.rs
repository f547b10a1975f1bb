//! Shell completions and man pages, generated from the definition of the command line.

use base::FileError;
use clap::{ArgGroup, Command};
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};
use rustix::fs::Mode;
use std::io::{self, Write};
use std::path::Path;
use terminal::{CommandError, CommandResult};

pub const COMPLETIONS_HELP: &str = "\
Examples:
  source <(pollux completions bash)    in ~/.bashrc
  source <(pollux completions zsh)     in ~/.zshrc, after compinit
  pollux completions fish | source     in ~/.config/fish/config.fish";

pub fn print_completions(root: Command, shell: Shell) -> CommandResult {
    // The generator panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut without_hidden(&built(root)), "pollux", &mut script);
    io::stdout().write_all(&script).and_then(|()| io::stdout().flush()).map_err(CommandError::Output)
}

pub fn write_man_pages(root: Command, directory: &Path) -> CommandResult {
    // Unlike the files of a node, these are for all users.
    rustix::process::umask(Mode::WGRP | Mode::WOTH);
    std::fs::create_dir_all(directory).map_err(FileError::on("creating", directory))?;
    Ok(write_pages_of(&built(root), None, directory)?)
}

/// Adds the deferred arguments. The command `help` would repeat the whole tree at each level.
fn built(root: Command) -> Command {
    let mut root = root.disable_help_subcommand(true);
    root.build();
    root
}

fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set())
}

/// A copy of a built command. clap_complete offers hidden commands and options, and clap cannot remove them.
fn without_hidden(command: &Command) -> Command {
    let arguments = || command.get_arguments().filter(|argument| !argument.is_hide_set());
    let groups = command.get_groups().map(|group| {
        let members = group.get_args().filter(|id| arguments().any(|argument| argument.get_id() == *id));
        ArgGroup::new(group.get_id()).args(members).multiple(true)
    });
    Command::new(&*command.get_name().to_owned().leak())
        .about(summary(command))
        .version(env!("CARGO_PKG_VERSION"))
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .disable_version_flag(true)
        .args(arguments().map(|argument| argument.clone().global(false)))
        .groups(groups)
        .subcommands(visible_subcommands(command).map(without_hidden))
}

/// The first sentence of a command's description.
fn summary(command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    about.split(". ").next().unwrap_or_default().to_owned()
}

fn write_pages_of(command: &Command, parent: Option<&str>, directory: &Path) -> Result<(), FileError> {
    let name = command.get_display_name().unwrap_or(command.get_name());
    let path = directory.join(format!("{name}.1"));
    let written = page(command, name, parent).and_then(|page| std::fs::write(&path, page));
    written.map_err(FileError::on("writing", &path))?;
    visible_subcommands(command).try_for_each(|subcommand| write_pages_of(subcommand, Some(name), directory))
}

fn page(command: &Command, name: &str, parent: Option<&str>) -> io::Result<Vec<u8>> {
    let description = command.get_long_about().or(command.get_about()).cloned().unwrap_or_default();
    let shown = command.clone().about(summary(command)).long_about(description).after_help(None);
    let source = concat!("Pollux ", env!("CARGO_PKG_VERSION"));
    let mut page = Vec::new();
    // The page has no date, so that each build gives the same bytes.
    Man::new(shown).title(name.to_uppercase()).date("\"\"").source(source).manual("Pollux Manual").render(&mut page)?;
    let mut ending = Roff::new();
    if let Some(notes) = command.get_after_help() {
        // clap_mangen would join the lines of the examples.
        ending.control("SH", ["NOTES"]).control("na", []);
        for line in notes.to_string().lines() {
            ending.text([roman(line)]).control("br", []);
        }
    }
    if let Some(parent) = parent {
        ending.control("SH", ["SEE ALSO"]).text([bold(parent), roman("(1)")]);
    }
    ending.to_writer(&mut page)?;
    Ok(page)
}
