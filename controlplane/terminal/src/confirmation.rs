//! The question before a command deletes something.

use super::escaping::escape;
use super::table::Table;
use crate::error::{CommandError, CommandResult};
use std::fs::File;
use std::io::{self, IsTerminal, Write};

#[derive(clap::Args, Debug, Clone, Copy)]
pub struct Confirmation {
    /// Do not ask first. The command asks only if its standard input is a terminal.
    #[arg(long, short = 'y', help_heading = None::<&str>)]
    yes: bool,
}

impl Confirmation {
    fn will_ask(self) -> bool {
        !self.yes && io::stdin().is_terminal()
    }

    /// Shows what the next question is about, in the same place as that question.
    pub fn preview(self, table: Table) -> CommandResult {
        if self.will_ask() { prompt(&format!("{}\n", table.render())).map_err(cannot_ask) } else { Ok(()) }
    }

    /// As `ask`, for a change that a script must not make by accident. Without a terminal, it needs `--yes`.
    pub fn insist(self, question: &str) -> CommandResult {
        if !self.yes && !self.will_ask() {
            let reason = "nothing was changed, because there is no terminal to ask on; confirm with --yes";
            return Err(CommandError::Failed(reason.to_owned()));
        }
        self.ask(question)
    }

    /// Asks a question such as "Delete the topic orders?", and fails unless the user agrees.
    pub fn ask(self, question: &str) -> CommandResult {
        if !self.will_ask() {
            return Ok(());
        }
        let mut answer = String::new();
        prompt(&format!("{} [y/N] ", escape(question)))
            .and_then(|()| io::stdin().read_line(&mut answer))
            .map_err(cannot_ask)?;
        match answer.trim().to_ascii_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(CommandError::Declined),
        }
    }
}

fn cannot_ask(error: io::Error) -> CommandError {
    CommandError::Failed(format!("asking on the terminal: {error}; confirm with --yes"))
}

/// The user must see the question even if the standard error goes to a file.
fn prompt(text: &str) -> io::Result<()> {
    match io::stderr().is_terminal() {
        true => io::stderr().write_all(text.as_bytes()),
        false => File::options().write(true).open("/dev/tty")?.write_all(text.as_bytes()),
    }
}
