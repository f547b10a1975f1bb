//! A log of Apache Kafka in a Java process. `KafkaLog.java` describes the requests.

use base::Offset;
use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

const ENDED: &str = "the Java process has ended, and has printed why";

pub struct KafkaLog {
    process: Child,
    requests: BufWriter<ChildStdin>,
    answers: BufReader<ChildStdout>,
    folder: PathBuf,
}

impl KafkaLog {
    /// Starts Java with the jars in the folder `libs`.
    pub fn start(libs: &str) -> std::io::Result<KafkaLog> {
        // Kafka flushes every cleaned segment, which takes no time in memory.
        let parent = Some(Path::new("/dev/shm")).filter(|path| path.is_dir());
        let parent = parent.unwrap_or(Path::new(env!("CARGO_TARGET_TMPDIR")));
        let folder = parent.join(format!("pollux-kafka-log-{}", std::process::id()));
        let mut process = Command::new("java")
            .args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m", "-cp", &format!("{libs}/*")])
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cleaning/KafkaLog.java"))
            .arg(&folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let requests = BufWriter::new(process.stdin.take().expect("a pipe"));
        let answers = BufReader::new(process.stdout.take().expect("a pipe"));
        Ok(KafkaLog { process, requests, answers, folder })
    }

    /// Sends a request that has no answer.
    pub fn tell(&mut self, request: &str, numbers: &[i64]) {
        let words: String = numbers.iter().map(|number| format!(" {number}")).collect();
        writeln!(self.requests, "{request}{words}").expect(ENDED);
    }

    pub fn ask(&mut self, request: &str, numbers: &[i64]) -> Vec<i64> {
        self.tell(request, numbers);
        self.requests.flush().expect(ENDED);
        let mut line = String::new();
        assert!(self.answers.read_line(&mut line).expect(ENDED) > 0, "{ENDED}");
        line.split_whitespace().map(|word| word.parse().expect("a number")).collect()
    }

    pub fn append(&mut self, batch: &[u8]) {
        self.tell("append", &[batch.len() as i64]);
        self.requests.write_all(batch).expect(ENDED);
    }

    pub fn segment_bases(&mut self) -> Vec<Offset> {
        self.ask("segments", &[]).into_iter().map(Offset).collect()
    }

    /// Returns the bytes of all segments.
    pub fn read(&mut self) -> Vec<u8> {
        let mut bytes = vec![0; self.ask("read", &[])[0] as usize];
        self.answers.read_exact(&mut bytes).expect(ENDED);
        bytes
    }
}

impl Drop for KafkaLog {
    fn drop(&mut self) {
        // The process may have ended by itself, and before it made the folder.
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}
