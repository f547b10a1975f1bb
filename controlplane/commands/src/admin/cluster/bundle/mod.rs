//! `pollux cluster bundle`.

mod archive;
mod parts;
mod secrets;

use crate::admin::context::Context;
use crate::error::CommandResult;
use crate::terminal::{Page, Progress, Table, optional};
use crate::values::format_size;
use archive::{Archive, Part};
use base::FileError;
use std::path::PathBuf;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The archive has no secrets and no records. It has the names of hosts, topics, groups and users.

Examples:
  pollux cluster bundle
  pollux cluster bundle report.tar.gz"
)]
pub(super) struct Bundle {
    /// The archive to write. It must not exist [default: pollux-bundle-TIME.tar.gz].
    file: Option<PathBuf>,
}

#[derive(serde::Serialize)]
struct Written {
    file: String,
    parts: Vec<Part>,
}

impl Bundle {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let now = jiff::Timestamp::now();
        let name = format!("pollux-bundle-{}", now.strftime("%Y%m%dT%H%M%SZ"));
        let path = self.file.unwrap_or_else(|| format!("{name}.tar.gz").into());
        let cluster = context.cluster()?;
        let created = base::private_files::options().write(true).create_new(true).open(&path);
        let mut archive = Archive::new(created.map_err(FileError::on("creating", &path))?, name, now);
        let progress = Progress::waiting("Collecting");
        let parts = parts::collect(cluster, &mut archive).and_then(|()| archive.finish()).map_err(|error| {
            // The error of the write says more than that of the removal would.
            let _ = std::fs::remove_file(&path);
            FileError::new("writing", &path, error)
        })?;
        drop(progress);
        let written = Written { file: path.display().to_string(), parts };
        context.output.show(&written, |page| written.describe(page))
    }
}

impl Written {
    fn describe(&self, page: &mut Page) {
        let mut table = Table::new(&["PART", "SIZE", "NOTE"]);
        for part in &self.parts {
            table.row(&[&part.name, &optional(part.size_bytes.map(format_size)), &optional(part.note.as_ref())]);
        }
        page.table(table);
        page.line(&format!("Wrote {}. It has no secrets and no records.", self.file));
        page.line("It has the names of hosts, topics, groups and users, so read it before you pass it on.");
    }
}
