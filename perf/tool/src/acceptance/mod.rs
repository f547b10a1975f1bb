//! `pollux perf acceptance` finds the highest rate at which a cluster keeps a p99, and verifies every record.
//! `pollux perf compare` shows two such runs side by side. `controlplane/pollux/docs/acceptance.md` has the method.

mod options;
mod page;
mod report;
mod schedule;
mod search;
mod stages;
mod steps;
mod tally;
mod topics;
mod values;
mod verdict;
mod verifier;
mod worker;

pub(crate) use options::AcceptanceArgs;

use crate::error::PerfError;
use crate::results::files::{check_writable, share_new_files, write_file};
use crate::results::report::print_line;
use base::FileError;
use clap::Args;
use report::{FORMAT, Report, VERSION};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use steps::{Steps, save};
use topics::{OwnTopics, REPLICAS};
use verdict::{limit_sentence, rate_sentence, verification_sentence};

/// The cluster may have to elect a controller before it can delete the topics.
const DELETION_PATIENCE: Duration = Duration::from_secs(30);

/// Returns whether the run is complete, all records are right, and a rate has kept the goal.
pub(crate) fn run(args: &AcceptanceArgs, stop: &AtomicBool, out: &mut dyn Write) -> Result<bool, PerfError> {
    let started = jiff::Timestamp::now();
    let setup = args.setup(&started.strftime("%Y%m%d-%H%M%S").to_string())?;
    share_new_files();
    check_writable(&setup.json)?;
    check_writable(&setup.html)?;
    let mut admin = setup.clients.admin()?;
    let brokers = admin.metadata(&[])?.brokers.len();
    if brokers < usize::from(REPLICAS) {
        return Err(PerfError::Cluster(format!(
            "the acceptance run needs {REPLICAS} brokers for its replicas, and the cluster has {brokers}: \
             start more brokers, or measure with `pollux perf produce`"
        )));
    }
    stages::check_metrics(&setup.metrics)?;
    let mut report = Report {
        format: FORMAT.to_owned(),
        version: VERSION,
        label: setup.label.clone(),
        started: started.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        client_version: env!("CARGO_PKG_VERSION").to_owned(),
        bootstrap_servers: setup.clients.servers.clone(),
        brokers,
        settings: setup.settings.clone(),
        // The files are written after each step. They keep this text if the process is killed.
        problem: Some("the run has not come to its end".to_owned()),
        ..Report::default()
    };
    let mut topics = OwnTopics::new(admin);
    let measured = Steps::new(&setup, &mut topics, &mut report, stop).run(out);
    let deleted = topics.delete_all(DELETION_PATIENCE);
    let problems: Vec<String> = [measured, deleted].into_iter().filter_map(|it| Some(it.err()?.to_string())).collect();
    report.problem = (!problems.is_empty()).then(|| problems.join("; "));
    problems.iter().for_each(|problem| tracing::error!("{problem}"));
    let may_write = report.has_measured_step() || !(setup.json.is_file() || setup.html.is_file());
    let saved = if may_write { save(&report, &setup) } else { Ok(()) };
    if !report.steps.is_empty() {
        print_line(out, &rate_sentence(&report))?;
        print_line(out, &limit_sentence(&report))?;
    }
    print_line(out, &verification_sentence(&report.verification))?;
    saved?;
    let files = format!("{} and {}", setup.json.display(), setup.html.display());
    let deed = if may_write { "Wrote" } else { "No step was measured, so the run has not replaced" };
    print_line(out, &format!("{deed} {files}"))?;
    Ok(report.is_accepted())
}

#[derive(Args, Debug, Clone)]
pub struct CompareArgs {
    /// The JSON file of one acceptance run.
    first: PathBuf,
    /// That of the other run.
    second: PathBuf,
    /// The file for the page.
    #[arg(long, value_name = "FILE", default_value = "comparison.html")]
    html: PathBuf,
}

fn read_report(path: &Path) -> Result<Report, PerfError> {
    let text = std::fs::read_to_string(path).map_err(FileError::on("reading the report in", path))?;
    Report::from_json(&text, &path.display().to_string())
}

pub(crate) fn compare(args: &CompareArgs, out: &mut dyn Write) -> Result<(), PerfError> {
    let reports = [read_report(&args.first)?, read_report(&args.second)?];
    let is_page =
        |path: &Path| path.canonicalize().is_ok_and(|path| args.html.canonicalize().is_ok_and(|it| it == path));
    if is_page(&args.first) || is_page(&args.second) {
        return Err(PerfError::Usage("the page would overwrite a report: give --html another name".to_owned()));
    }
    share_new_files();
    write_file(&args.html, &page::page(&reports))?;
    print_line(out, &format!("Wrote {}", args.html.display()))
}
