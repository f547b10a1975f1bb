//! The result of a command on the standard output, and remarks on the standard error.

use super::escaping::{escape, to_json};
use super::table::Table;
use crate::error::{CommandError, CommandResult};
use serde::Serialize;
use std::fmt::Display;
use std::io::{self, Write};

/// The choice between text for people and JSON for programs.
#[derive(clap::Args, Debug, Clone, Copy)]
pub struct OutputChoice {
    /// Print the result as one line of JSON.
    #[arg(long, global = true, help_heading = None::<&str>, display_order = 900)]
    pub json: bool,
}

impl OutputChoice {
    /// Prints `result` as JSON, or the page that `describe` fills. A closed pipe is no error: the command goes on, and
    /// its exit code tells how its work has ended.
    pub fn show(self, result: &(impl Serialize + ?Sized), describe: impl FnOnce(&mut Page)) -> CommandResult {
        let mut page = Page::default();
        match self.json {
            true => page.push(&to_json(result)),
            false => describe(&mut page),
        }
        page.print()
    }
}

/// Text for people. It escapes all that it is given, and sets each table apart with empty lines.
#[derive(Default)]
pub struct Page {
    text: String,
    ends_with_table: bool,
}

impl Page {
    pub fn line(&mut self, line: &str) {
        if std::mem::take(&mut self.ends_with_table) {
            self.push("");
        }
        self.push(&escape(line));
    }

    pub fn table(&mut self, table: Table) {
        if !self.text.is_empty() {
            self.push("");
        }
        self.push(&table.render());
        self.ends_with_table = true;
    }

    /// The properties of one thing, each with its title on a line.
    pub fn facts(&mut self, facts: &[(&str, &dyn Display)]) {
        let mut table = Table::without_titles();
        for (title, value) in facts {
            table.row(&[title, value]);
        }
        self.table(table);
    }

    fn push(&mut self, lines: &str) {
        self.text.push_str(lines);
        self.text.push('\n');
    }

    fn print(&self) -> CommandResult {
        let mut out = io::stdout().lock();
        match out.write_all(self.text.as_bytes()).and_then(|()| out.flush()) {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(CommandError::Output(error)),
            _ => Ok(()),
        }
    }
}

/// Prints one escaped line on the standard error. If that fails, there is no place left to say so.
pub fn note(line: &str) {
    let _ = writeln!(io::stderr(), "{}", escape(line));
}
