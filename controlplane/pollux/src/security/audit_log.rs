//! Writes the events of `access::audit` as lines of JSON. A loop only puts a line into a bounded queue, and a thread
//! does the writing. Lines that find no room in the queue or on the disk are counted, and a later line has the count.

use crate::security::audit_files::AuditFiles;
use crate::security::listeners::has_secured_listener;
use crate::start_error::{StartError, system};
use access::audit::AUDIT_TARGET;
use base::FileError;
use settings::{AuditLog, NodeConfig};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};
use tracing::field::Field;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::{Context, Layer};

/// The lines that may wait for the thread, and their bytes.
const WAITING_LINES_MAX: usize = 16_384;
const WAITING_BYTES_MAX: usize = 4 << 20;
/// One write takes no further line when it has so many bytes.
const WRITE_BYTES: usize = 32 << 10;
/// The thread lets lines gather for this long, so that a busy loop need not wake it for each.
const GATHERING: Duration = Duration::from_millis(5);
/// How often the thread tries to write the count of dropped lines while no other line comes.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two warnings about dropped lines.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How long the end of the process waits for the last lines.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// Each process of a node gets an equal part of `audit_log_size`.
const PROCESSES: u64 = 2;

static QUEUE: OnceLock<Queue> = OnceLock::new();

type Output = Box<dyn FnMut(&str) -> io::Result<()> + Send>;

/// None if the node writes no files for its audit log.
pub fn audit_directory(config: &NodeConfig) -> Option<PathBuf> {
    let is_secured = config.broker.authorizer().is_some() || has_secured_listener(config);
    match &config.node.audit_log {
        AuditLog::Auto => is_secured.then(|| config.data.directory.join("audit")),
        AuditLog::Directory(directory) => Some(directory.clone()),
        AuditLog::Off | AuditLog::StandardError => None,
    }
}

/// Starts the audit log of this process, if the node has one. Call it once.
pub fn start(config: &NodeConfig, process: &str) -> Result<FlushOnDrop, StartError> {
    let output: Output = match audit_directory(config) {
        Some(directory) => {
            let mut files = AuditFiles::new(&directory, process, config.node.audit_log_size / PROCESSES);
            // A node on a full file system still serves what it has stored.
            if let Some(error) = files.current().err().filter(|error| !base::is_full(error.kind())) {
                return Err(FileError::new("opening the audit log in", &directory, error).into());
            }
            Box::new(move |lines| files.append(lines))
        }
        // The other process writes to the same pipe, where only short writes stay whole.
        None if config.node.audit_log == AuditLog::StandardError => {
            Box::new(|lines| lines.split_inclusive('\n').try_for_each(|line| io::stderr().write_all(line.as_bytes())))
        }
        None => return Ok(FlushOnDrop),
    };
    let (queue, lines) = Queue::new(config.node.id);
    let mut writer = LineWriter { queue: QUEUE.get_or_init(|| queue), lines, output, warned: None };
    let run = move || loop {
        writer.write_next();
    };
    std::thread::Builder::new().name("audit-log".into()).spawn(run).map_err(system("a thread for the audit log"))?;
    Ok(FlushOnDrop)
}

/// Waits for the lines in the queue when it is dropped.
pub struct FlushOnDrop;

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        let began = Instant::now();
        while QUEUE.get().is_some_and(|queue| queue.bytes.load(Relaxed) > 0) && began.elapsed() < FLUSH_TIMEOUT {
            std::thread::sleep(GATHERING);
        }
    }
}

/// Takes the audit events out of `tracing`.
pub struct AuditLayer;

impl<S: tracing::Subscriber> Layer<S> for AuditLayer {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        let Some(queue) = QUEUE.get().filter(|_| event.metadata().target() == AUDIT_TARGET) else { return };
        event.record(&mut |field: &Field, value: &dyn std::fmt::Debug| {
            if field.name() == "message" {
                queue.push(&format!("{value:?}"));
            }
        });
    }
}

struct Queue {
    node: i32,
    lines: SyncSender<String>,
    /// The bytes of the lines that are neither written nor dropped yet.
    bytes: AtomicUsize,
    /// The dropped lines that the log does not mention yet.
    dropped: AtomicUsize,
}

impl Queue {
    fn new(node: i32) -> (Queue, Receiver<String>) {
        let (lines, receiver) = sync_channel(WAITING_LINES_MAX);
        (Queue { node, lines, bytes: AtomicUsize::new(0), dropped: AtomicUsize::new(0) }, receiver)
    }

    /// The object with the time and the node as its first members.
    fn line(&self, object: &str) -> String {
        let time = timestamp();
        format!("{{\"time\":\"{time}\",\"node\":{},{}\n", self.node, object.strip_prefix('{').unwrap_or(object))
    }

    fn push(&self, object: &str) {
        let line = self.line(&terminal::escape_json(object.to_owned()));
        let bytes = line.len();
        if self.bytes.fetch_add(bytes, Relaxed) + bytes > WAITING_BYTES_MAX || self.lines.try_send(line).is_err() {
            self.bytes.fetch_sub(bytes, Relaxed);
            self.dropped.fetch_add(1, Relaxed);
        }
    }
}

/// The present time as the text log has it: RFC 3339 in UTC.
pub fn timestamp() -> String {
    let mut time = String::new();
    SystemTime.format_time(&mut Writer::new(&mut time)).expect("writing to a string cannot fail");
    time
}

struct LineWriter<'a> {
    queue: &'a Queue,
    lines: Receiver<String>,
    output: Output,
    warned: Option<Instant>,
}

impl LineWriter<'_> {
    /// Waits for lines, and makes one write.
    fn write_next(&mut self) {
        let wait = |_| self.lines.recv_timeout(RETRY_INTERVAL).inspect(|_| std::thread::sleep(GATHERING));
        let mut text = self.lines.try_recv().or_else(wait).unwrap_or_default();
        while text.len() < WRITE_BYTES
            && let Ok(line) = self.lines.try_recv()
        {
            text.push_str(&line);
        }
        let taken = text.len();
        let dropped = self.queue.dropped.swap(0, Relaxed);
        if dropped > 0 {
            text.push_str(&self.queue.line(&format!("{{\"event\":\"dropped\",\"lines\":{dropped}}}")));
        }
        if text.is_empty() {
            return;
        }
        if let Err(error) = (self.output)(&text) {
            self.queue.dropped.fetch_add(dropped + text[..taken].lines().count(), Relaxed);
            self.warn(&error.to_string());
        } else if dropped > 0 {
            self.warn("they came faster than they could be written");
        }
        self.queue.bytes.fetch_sub(taken, Relaxed);
    }

    fn warn(&mut self, reason: &str) {
        if self.warned.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            self.warned = Some(Instant::now());
            tracing::warn!(reason, "the audit log has dropped lines; check the place that audit_log names");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_name_neither_ends_a_line_nor_controls_a_terminal() {
        let name = "a\n\u{2028}\u{85}\u{9b}\x1b";
        let (queue, lines) = Queue::new(7);
        queue.push(&json!({ "principal": name }).to_string());
        let line = lines.try_recv().unwrap();
        assert!(line.trim_end().bytes().all(|byte| byte.is_ascii_graphic()), "{line:?}");
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["principal"], name);
    }

    #[test]
    fn each_line_is_written_or_counted_with_a_full_queue_and_a_full_disk() {
        for (padding, pushed) in [(0, WAITING_LINES_MAX + 10), (WAITING_BYTES_MAX / 50, 60)] {
            let (queue, lines) = Queue::new(7);
            let object = json!({ "event": "login", "padding": " ".repeat(padding) }).to_string();
            (0..pushed).for_each(|_| queue.push(&object));
            assert!(queue.dropped.load(Relaxed) >= 10);
            let (disk, written) = std::sync::mpsc::channel();
            let mut failures = 0..3;
            let output: Output = Box::new(move |text| match failures.next() {
                Some(_) => Err(io::ErrorKind::StorageFull.into()),
                None => disk.send(text.to_owned()).map_err(io::Error::other),
            });
            let mut writer = LineWriter { queue: &queue, lines, output, warned: None };
            while queue.bytes.load(Relaxed) > 0 {
                writer.write_next();
            }
            let text: String = written.try_iter().collect();
            let events = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
            assert_eq!(events.map(|event| event["lines"].as_u64().unwrap_or(1)).sum::<u64>(), pushed as u64);
        }
    }
}
