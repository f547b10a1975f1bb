//! A line on the standard error that shows how long work advances.

use super::escaping::escape;
use super::output::note;
use client::parse_duration;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Work that ends sooner shows no progress.
const DEFAULT_DELAY: Duration = Duration::from_millis(500);
const DELAY_VARIABLE: &str = "POLLUX_PROGRESS_DELAY";
const REDRAW_INTERVAL: Duration = Duration::from_millis(100);

/// The line appears only on a terminal, and only after a delay. Dropping it erases it, so drop it before printing.
pub struct Progress {
    bar: ProgressBar,
    /// What the line shows once the total is known.
    bounded_template: &'static str,
    painter: Option<Painter>,
}

/// The thread that draws the line, also while the work waits. It ends when `stop` is dropped.
struct Painter {
    stop: Sender<()>,
    thread: JoinHandle<()>,
}

impl Progress {
    /// For work that cannot be counted. `activity` is for example "Reading the groups".
    pub fn waiting(activity: &str) -> Progress {
        let template = "{spinner} {msg} ({elapsed})";
        Progress::start(activity, template, template)
    }

    /// Counts things, such as records.
    pub fn counting(activity: &str) -> Progress {
        let bounded = "{msg} [{wide_bar}] {percent}% {human_pos} of {human_len}, {eta} left";
        Progress::start(activity, "{spinner} {msg}: {human_pos} ({elapsed})", bounded)
    }

    pub fn bytes(activity: &str) -> Progress {
        let bounded = "{msg} [{wide_bar}] {percent}% {bytes} of {total_bytes}, {eta} left";
        Progress::start(activity, "{spinner} {msg}: {bytes} ({elapsed})", bounded)
    }

    fn start(activity: &str, template: &str, bounded_template: &'static str) -> Progress {
        let bar = ProgressBar::hidden().with_style(style(template)).with_message(escape(activity).into_owned());
        let painter = io::stderr().is_terminal().then(|| Painter::start(bar.clone())).flatten();
        Progress { bar, bounded_template, painter }
    }

    /// Prints a line above the progress.
    pub fn note(&self, line: &str) {
        self.bar.suspend(|| note(line));
    }

    pub fn advance(&self, amount: u64) {
        self.bar.inc(amount);
    }

    /// Counts the bytes that are read from a file. A pipe has no total.
    pub fn reading(&self, file: File) -> impl Read + use<> {
        if let Some(metadata) = file.metadata().ok().filter(|metadata| metadata.is_file()) {
            self.set(0, metadata.len());
        }
        self.bar.wrap_read(file)
    }

    /// Shows a bar from now on.
    pub fn set(&self, done: u64, total: u64) {
        if self.bar.length() != Some(total) {
            self.bar.set_style(style(self.bounded_template));
            self.bar.set_length(total);
        }
        self.bar.set_position(done);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(Painter { stop, thread }) = self.painter.take() {
            drop(stop);
            let _ = thread.join();
            self.bar.force_draw();
        }
        self.bar.finish_and_clear();
    }
}

impl Painter {
    /// If the system refuses a thread, the work goes on without progress.
    fn start(bar: ProgressBar) -> Option<Painter> {
        let chosen = std::env::var(DELAY_VARIABLE).ok().and_then(|text| parse_duration(&text).ok());
        let delay = chosen.unwrap_or(DEFAULT_DELAY);
        let (stop, stopped) = mpsc::channel();
        let goes_on_after = move |time| stopped.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
        let paint = move || {
            if delay.is_zero() || goes_on_after(delay) {
                bar.set_draw_target(ProgressDrawTarget::stderr());
                while goes_on_after(REDRAW_INTERVAL) {
                    bar.tick();
                }
            }
        };
        let thread = thread::Builder::new().name("progress".to_owned()).spawn(paint).ok()?;
        Some(Painter { stop, thread })
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).expect("a valid template").progress_chars("=> ").tick_chars("|/-\\ ")
}
