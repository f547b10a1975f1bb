//! The tools for a stopped node: `check`, `repair`, `dump`, `export` and `import`. `nvme_tools` does the work.

use crate::drives::for_tools::{ToolDrive, drives_named};
use crate::standard_output::{ignore_closed_output, print_line, print_result};
use crate::start_error::StartError;
use crate::topic_names::{PartitionName, TopicNames};
use base::{DeviceName, FileError, Offset, PartitionId};
use clap::Args;
use nvme_tools::{
    CheckOptions, CheckStatus, DumpLine, DumpTarget, DumpTargetError, RepairOptions, ToolError, TransferSummary,
};
use serde::Serialize;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::str::FromStr;
use tempfile::NamedTempFile;
use terminal::Progress;

/// The tool has failed. The codes below this one are results of `check`.
const EXIT_FAILED: u8 = 4;
const REPAIR_LOG: &str = "repair.log";

#[derive(Args, Debug, Clone)]
pub struct CheckArgs {
    /// The node's data directory, or a namespace itself (a file, a block device or an NVMe transport id).
    #[arg(value_name = "DIR")]
    pub data: DeviceName,
    /// Use only this drive of the data directory. Give its name or its directory id.
    #[arg(long, value_name = "DRIVE")]
    pub drive: Option<PathBuf>,
    /// Read only what a start reads, and not all records.
    #[arg(long)]
    pub quick: bool,
    /// Print the report as one JSON object.
    #[arg(long)]
    pub json: bool,
}

#[derive(Args, Debug, Clone)]
pub struct RepairArgs {
    /// The node's data directory, or a namespace itself (a file, a block device or an NVMe transport id).
    #[arg(value_name = "DIR")]
    pub data: DeviceName,
    /// Use only this drive of the data directory. Give its name or its directory id.
    #[arg(long, value_name = "DRIVE")]
    pub drive: Option<PathBuf>,
    /// Delete the damaged records that the command otherwise only lists. DIR/repair.log names what was deleted.
    #[arg(long)]
    pub accept_loss: bool,
    /// Read all records, as `check` does, and include those that can no longer be read. They do not keep a node from
    /// starting, and another replica may still have them.
    #[arg(long)]
    pub extents: bool,
    /// Print the report as one JSON object.
    #[arg(long)]
    pub json: bool,
}

#[derive(Args, Debug, Clone)]
pub struct DumpArgs {
    /// The node's data directory, or a namespace itself (a file, a block device or an NVMe transport id).
    #[arg(value_name = "DIR")]
    pub data: DeviceName,
    /// Use only this drive of the data directory. Give its name or its directory id.
    #[arg(long, value_name = "DRIVE")]
    pub drive: Option<PathBuf>,
    /// What to print: superblock, regions, roots, lanes, lane=N, partitions, or TOPIC-PARTITION for its batches. TOPIC is a
    /// name or an id.
    #[arg(value_name = "WHAT")]
    pub what: DumpSubject,
    /// Print each line as a JSON object.
    #[arg(long)]
    pub json: bool,
}

#[derive(Args, Debug, Clone)]
pub struct PartitionArgs {
    /// The node's data directory, or a namespace itself (a file, a block device or an NVMe transport id).
    #[arg(value_name = "DIR")]
    pub data: DeviceName,
    /// Use only this drive of the data directory. Give its name or its directory id.
    #[arg(long, value_name = "DRIVE")]
    pub drive: Option<PathBuf>,
    /// The partition as TOPIC-PARTITION, such as orders-0. TOPIC is a name or an id. `dump DIR partitions` lists both.
    #[arg(value_name = "PARTITION")]
    pub partition: PartitionName,
    /// The segment file. Kafka's tools expect a name such as 00000000000000000000.log.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
}

#[derive(Args, Debug, Clone)]
pub struct ExportArgs {
    #[command(flatten)]
    pub partition: PartitionArgs,
    /// The first offset to export. The file starts with the whole batch that has this offset.
    #[arg(long, default_value_t = 0)]
    pub from: i64,
    /// Export only records before this offset.
    #[arg(long, default_value_t = i64::MAX)]
    pub to: i64,
}

/// What `dump` prints.
#[derive(Debug, Clone)]
pub enum DumpSubject {
    Structure(DumpTarget),
    Batches(PartitionName),
}

impl FromStr for DumpSubject {
    type Err = DumpTargetError;

    fn from_str(text: &str) -> Result<DumpSubject, DumpTargetError> {
        text.parse().map(DumpSubject::Batches).or_else(|_| text.parse().map(DumpSubject::Structure))
    }
}

/// The exit code of a tool. An error is logged here.
pub fn exit_code(outcome: Result<ExitCode, StartError>) -> ExitCode {
    outcome.unwrap_or_else(|error| {
        tracing::error!("the command failed: {error}");
        ExitCode::from(EXIT_FAILED)
    })
}

/// For `map_err`. `attempt` is what the tool did with the segment file, for example "reading".
fn transfer_error(attempt: &'static str, segment: &Path) -> impl FnOnce(ToolError) -> StartError {
    move |error| match error {
        ToolError::Stream(error) => FileError::new(attempt, segment, error).into(),
        error => error.into(),
    }
}

/// Prints a report.
fn print(report: &(impl Display + Serialize), json: bool) -> Result<(), StartError> {
    let mut out = io::stdout().lock();
    let printed = if json {
        serde_json::to_writer(&mut out, report).map_err(io::Error::from).and_then(|()| writeln!(out))
    } else {
        write!(out, "{report}")
    };
    printed.or_else(ignore_closed_output)
}

/// Appends what a repair has deleted to the repair log.
fn log_repair(data: &Path, audit: &[String]) -> Result<(), FileError> {
    let path = data.join(REPAIR_LOG);
    let write = || {
        let mut log = base::private_files::options().append(true).create(true).open(&path)?;
        let seconds = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        for line in audit {
            writeln!(log, "{seconds} {line}")?;
        }
        log.sync_all()
    };
    write().map_err(FileError::on("writing", &path))
}

/// The line of progress disappears when the result is dropped.
fn show_progress(activity: &str) -> impl FnMut(nvme_tools::BytesRead) + use<> {
    let progress = Progress::bytes(activity);
    move |read| progress.set(read.done_bytes, read.all_bytes)
}

/// Runs a tool on each drive, and returns the highest of their exit codes. With several drives, one that fails does not
/// keep the tool from the others, and the JSON object has the reports in `drives`.
fn report_on_each<R: Display + Serialize>(
    drives: &[ToolDrive],
    json: bool,
    mut tool: impl FnMut(&ToolDrive) -> Result<(R, u8), StartError>,
) -> Result<ExitCode, StartError> {
    if let [only] = drives {
        let (report, code) = tool(only)?;
        print(&report, json)?;
        return Ok(ExitCode::from(code));
    }
    let mut highest = 0;
    let mut objects = Vec::new();
    for drive in drives {
        let (mut object, text, code) = match tool(drive) {
            Ok((report, code)) => (serde_json::json!(report), report.to_string(), code),
            Err(error) => (serde_json::json!({ "error": error.to_string() }), format!("failed: {error}"), EXIT_FAILED),
        };
        highest = highest.max(code);
        object["drive"] = drive.title().into();
        objects.push(object);
        if !json {
            print_line(format!("drive {}\n{}\n", drive.title(), text.trim_end()))?;
        }
    }
    if json {
        print_line(serde_json::json!({ "drives": objects }))?;
    }
    Ok(ExitCode::from(highest))
}

pub fn check(args: &CheckArgs) -> Result<ExitCode, StartError> {
    let options = CheckOptions { quick: args.quick };
    report_on_each(&drives_named(&args.data, args.drive.as_deref())?, args.json, |drive| {
        let report = nvme_tools::check_namespace(&drive.device, options, &mut show_progress("Checking"))?;
        let code = report.status.exit_code();
        Ok((report, code))
    })
}

pub fn repair(args: &RepairArgs) -> Result<ExitCode, StartError> {
    let options = RepairOptions { extents: args.extents };
    report_on_each(&drives_named(&args.data, args.drive.as_deref())?, args.json, |drive| {
        let report = nvme_tools::repair(&drive.device, options, args.accept_loss)?;
        if report.accepted
            && let DeviceName::Path(data) = &args.data
            && data.is_dir()
        {
            log_repair(data, &report.audit)?;
        }
        let status = match report.losses.is_empty() || report.accepted {
            true if report.left.is_empty() => CheckStatus::Clean,
            true => CheckStatus::Damaged,
            false => CheckStatus::Suspect,
        };
        Ok((report, status.exit_code()))
    })
}

pub fn dump(args: &DumpArgs) -> Result<ExitCode, StartError> {
    let mut drives = drives_named(&args.data, args.drive.as_deref())?;
    let (target, names) = match &args.what {
        DumpSubject::Structure(target @ (DumpTarget::Superblock | DumpTarget::Regions | DumpTarget::Roots)) => {
            (*target, TopicNames::default())
        }
        DumpSubject::Structure(target) => (*target, TopicNames::read(&args.data, &drives)?),
        DumpSubject::Batches(partition) => {
            let names = TopicNames::read(&args.data, &drives)?;
            let id = names.resolve(partition)?;
            let device = names.device_of(id, &drives)?;
            drives.retain(|drive| drive.device == device);
            (DumpTarget::Batches(id), names)
        }
    };
    let mut code = ExitCode::SUCCESS;
    for drive in &drives {
        match dump_drive(drive, target, &names, args.json) {
            Err(error) if drives.len() > 1 => {
                tracing::error!("the drive {} cannot be dumped: {error}", drive.title());
                code = ExitCode::from(EXIT_FAILED);
            }
            dumped => dumped?,
        }
    }
    Ok(code)
}

fn dump_drive(drive: &ToolDrive, target: DumpTarget, names: &TopicNames, json: bool) -> Result<(), StartError> {
    let mut out = BufWriter::new(io::stdout().lock());
    let dumped = nvme_tools::dump(&drive.device, target, &mut |mut line| {
        let partition = match target {
            DumpTarget::Batches(id) => Some(id),
            _ => partition_of(&line),
        };
        line.values.extend(partition.map(|id| ("topic", names.topic_of(id).into())));
        line.values.extend(drive.name.is_some().then(|| ("drive", drive.title().into())));
        if json { writeln!(out, "{}", line.to_json()) } else { writeln!(out, "{line}") }
    });
    match dumped {
        Err(ToolError::Stream(error)) => ignore_closed_output(error)?,
        dumped => dumped?,
    }
    out.flush().or_else(ignore_closed_output)
}

/// The partition that a line of a dump is about.
fn partition_of(line: &DumpLine) -> Option<PartitionId> {
    let (_, value) = line.values.iter().find(|(key, _)| *key == "partition")?;
    value.as_str()?.parse::<PartitionName>().ok()?.as_id()
}

pub fn export(args: &ExportArgs) -> Result<ExitCode, StartError> {
    let PartitionArgs { data, drive, partition, file } = &args.partition;
    let drives = drives_named(data, drive.as_deref())?;
    let names = TopicNames::read(data, &drives)?;
    let id = names.resolve(partition)?;
    let device = names.device_of(id, &drives)?;
    let mut out = BufWriter::new(unfinished_file(file).map_err(FileError::on("creating", file))?);
    let mut progress = show_progress(&format!("Exporting {partition}"));
    let exported = nvme_tools::export(&device, id, Offset(args.from)..Offset(args.to), &mut out, &mut progress);
    let written = out.into_inner().map_err(|error| FileError::new("writing", file, error.into_error()))?;
    // What could be read of a damaged log is worth keeping.
    let is_salvage = matches!(exported, Err(ToolError::Damaged(_)));
    if exported.is_ok() || (is_salvage && written.as_file().metadata().is_ok_and(|written| written.len() > 0)) {
        written.as_file().sync_all().map_err(FileError::on("writing", file))?;
        written.persist_noclobber(file).map_err(|refusal| FileError::new("creating", file, refusal.error))?;
    }
    drop(progress);
    print_transfer(exported.map_err(transfer_error("writing", file))?, id, &names)
}

/// An export gets its name when it is complete. Otherwise an import could take a part of it for the whole.
fn unfinished_file(file: &Path) -> io::Result<NamedTempFile> {
    if file.symlink_metadata().is_ok() {
        return Err(rustix::io::Errno::EXIST.into());
    }
    let folder = file.parent().filter(|folder| *folder != Path::new("")).unwrap_or(Path::new("."));
    tempfile::Builder::new().prefix("unfinished-export-").tempfile_in(folder)
}

pub fn import(args: &PartitionArgs) -> Result<ExitCode, StartError> {
    let segment = File::open(&args.file).map_err(FileError::on("opening", &args.file))?;
    let drives = drives_named(&args.data, args.drive.as_deref())?;
    let names = TopicNames::read(&args.data, &drives)?;
    let id = names.resolve(&args.partition)?;
    let device = names.device_of(id, &drives)?;
    let progress = Progress::bytes(&format!("Importing {}", args.partition));
    let imported = nvme_tools::import(&device, id, &mut progress.reading(segment));
    drop(progress);
    match imported {
        Ok(summary) => print_transfer(summary, id, &names),
        Err(error @ ToolError::ImportUnconfirmed(_)) => Err(error.into()),
        Err(error) => {
            let reason = transfer_error("reading", &args.file)(error);
            Err(StartError::Invalid(format!("nothing was imported into {}: {reason}", args.partition)))
        }
    }
}

fn print_transfer(summary: TransferSummary, id: PartitionId, names: &TopicNames) -> Result<ExitCode, StartError> {
    let mut line = serde_json::json!(summary);
    line["partition"] = id.to_string().into();
    line["topic"] = names.topic_of(id).into();
    print_result(line)
}

#[cfg(test)]
mod tests {
    use crate::cli::{Cli, Command};
    use clap::Parser;

    #[test]
    fn the_arguments_of_each_tool() {
        let parse = |words: &[&str]| Cli::try_parse_from(words).map(|cli| cli.command);
        assert!(matches!(parse(&["pollux", "check", "d", "--quick"]), Ok(Command::Check(args)) if args.quick));
        assert!(matches!(parse(&["pollux", "repair", "d"]), Ok(Command::Repair(args)) if !args.accept_loss));
        assert!(matches!(parse(&["pollux", "repair", "d", "--extents"]), Ok(Command::Repair(args)) if args.extents));
        assert!(parse(&["pollux", "dump", "d", "lane=1", "--json"]).is_ok());
        assert!(parse(&["pollux", "dump", "d", "nonsense"]).is_err());
        let id = "AAAAAAAAAAAAAAAAAAAD6A-0";
        assert!(
            matches!(parse(&["pollux", "export", "d", id, "f", "--from", "7"]), Ok(Command::Export(a)) if a.from == 7)
        );
        assert!(parse(&["pollux", "import", "d", "regions", "f"]).is_err());
    }
}
