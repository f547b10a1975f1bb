//! `pollux cluster bundle`.

mod archive;
mod parts;
mod secrets;

use crate::admin::context::Context;
use archive::{Archive, Part};
use base::FileError;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use terminal::{CommandResult, Page, Progress, Table, format_size, optional};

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
        // The file appears only at the end, so that an interruption leaves none. This finds a wrong path at once.
        write_new(&path, &[]).and_then(|()| std::fs::remove_file(&path)).map_err(FileError::on("creating", &path))?;
        let mut archive = Archive::new(name, now);
        let progress = Progress::waiting("Collecting");
        let collected = parts::collect(cluster, &mut archive).and_then(|()| archive.finish());
        let parts = collected.and_then(|(parts, bytes)| write_new(&path, &bytes).map(|()| parts));
        let parts = parts.map_err(FileError::on("writing", &path))?;
        drop(progress);
        let written = Written { file: path.display().to_string(), parts };
        context.output.show(&written, |page| written.describe(page))
    }
}

fn write_new(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = base::private_files::options().write(true).create_new(true).open(path)?;
    // The error of the write says more than that of the removal would.
    file.write_all(bytes).and_then(|()| file.sync_all()).inspect_err(|_| _ = std::fs::remove_file(path))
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
