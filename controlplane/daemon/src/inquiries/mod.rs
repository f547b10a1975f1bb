//! Answers the inquiries that the control plane has admitted. Each is a task, which asks the main loop for what it needs.

mod clients;
mod file_system;
pub(crate) mod sources;

use crate::http::metrics_server::{Pages, StatusRequest};
use crate::http::series::Series;
use base::health::Illness;
use inquiry::{Inquiry, InquiryAnswer, LogLevels, NodeReport, ProcessLog};
use sources::LoopFacts;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

/// The log of all processes of the node.
#[derive(Clone, Copy, Debug)]
pub struct LogAccess {
    pub levels: fn() -> LogLevels,
    /// Puts levels in force, unless newer ones are. It waits for the other processes, and so does `recent_lines`.
    pub change_levels: fn(LogLevels),
    pub recent_lines: fn() -> Vec<ProcessLog>,
}

pub(crate) struct Inquiries {
    pages: Arc<Pages>,
    build: String,
    /// Of the control plane.
    directory: PathBuf,
    log: LogAccess,
    /// The data cores list their connections for one inquiry at a time.
    listing: Mutex<()>,
}

impl Inquiries {
    pub fn new(pages: Arc<Pages>, build: String, directory: PathBuf, log: LogAccess) -> Arc<Inquiries> {
        Arc::new(Inquiries { pages, build, directory, log, listing: Mutex::default() })
    }

    pub fn change_log_levels(&self, levels: LogLevels) {
        let change = self.log.change_levels;
        spawn_blocking(move || change(levels));
    }

    /// The main loop gets the answer as `StatusRequest::Answered`.
    pub fn begin(self: &Arc<Self>, id: u64, inquiry: Inquiry) {
        let this = Arc::clone(self);
        tokio::spawn(async move {
            let failed = |error: io::Error| InquiryAnswer::Failed(error.to_string());
            let answer = this.answer(inquiry).await.unwrap_or_else(failed);
            // To encode thousands of clients would hold up the main loop.
            let encoded = spawn_blocking(move || answer.to_tags()).await;
            let answer = encoded.unwrap_or_else(|error| failed(error.into()).to_tags());
            this.pages.tell_loop(StatusRequest::Answered { id, answer }).await;
        });
    }

    async fn answer(&self, inquiry: Inquiry) -> io::Result<InquiryAnswer> {
        Ok(match inquiry {
            Inquiry::Status => InquiryAnswer::Status(Box::new(self.status().await?)),
            Inquiry::Clients { during_ms } => {
                let during = during_ms.map(Duration::from_millis);
                InquiryAnswer::Clients(clients::list(&self.pages, &self.listing, during).await?)
            }
            Inquiry::Metrics => InquiryAnswer::Metrics(self.pages.metrics(Series::Node).await?),
            Inquiry::Log => InquiryAnswer::Log(spawn_blocking(self.log.recent_lines).await?),
        })
    }

    async fn status(&self) -> io::Result<NodeReport> {
        let LoopFacts { settings, status, store, controllers } = self.pages.ask_loop(StatusRequest::Facts).await?;
        let store_failure = match store {
            Some(store) => store.failure().await,
            None => None,
        };
        let drives_with = |illness: Illness| {
            let drives = status.drives.iter().zip(&status.health.drive_symptoms);
            let ill = drives.filter(|(drive, symptom)| !drive.has_failed && **symptom == Some(illness));
            Vec::from_iter(ill.map(|(drive, _)| drive.name.clone()))
        };
        // The drives have their own lists, and a node with a hung core does not tell its space.
        let symptom = status.health.symptom.filter(|it| matches!(it, Illness::LinkDown | Illness::HungMetadataDisk));
        let is_full = file_system::is_full(self.directory.clone()).await;
        Ok(NodeReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            build: self.build.clone(),
            controllers,
            certificates: self.pages.certificates().first_to_expire(settings).await,
            has_unreadable_segments: store_failure.as_ref().is_some_and(|failure| failure.stops_reads),
            store_failure: store_failure.map(|failure| failure.reason),
            full_drives: drives_with(Illness::Full),
            hung_drives: drives_with(Illness::HungDrive),
            symptom: symptom.map(|illness| illness.description().to_owned()),
            full_directory: is_full.then(|| self.directory.display().to_string()),
            defects: status.leader_defects,
        })
    }
}
