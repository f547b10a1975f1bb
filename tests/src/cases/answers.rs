//! The stored answers of Apache Kafka. Each holds for one hash of Kafka's jars, its settings and the sources of the case.
//!
//! The file is compressed with Zstandard. Each line has a case, its hash and its answer as JSON, separated by tabs.

use super::case::{Case, KafkaCannotRun};
use super::isolation;
use super::verdict::BrokerResult;
use crate::node::common_settings;
use crate::{Result, differential, jvm};
use base::SortedMap;
use crc32c::{crc32c, crc32c_append};
use serde_json::Value;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// These cases test our executable as a client of Kafka, which no stored answer can do.
const OUR_CLIENTS: [&str; 2] = ["commands/", "tools/pollux-perf"];
/// Stands in the place of an answer, before the reason.
const CANNOT_RUN: &str = "cannot run: ";
const COMPRESSION_LEVEL: i32 = 15;
const OUTDATED_SHOWN_MAX: usize = 5;

pub struct KafkaAnswers {
    file: PathBuf,
    /// Today's hash of each case whose answer can be stored.
    hashes: SortedMap<String, String>,
    /// The answers of the file that have today's hash.
    stored: SortedMap<String, String>,
    /// What Kafka has answered in this run.
    renewed: Mutex<SortedMap<String, String>>,
}

impl KafkaAnswers {
    /// A file that does not exist has no answers.
    pub fn read(file: &Path, cases: &[Case]) -> Result<KafkaAnswers> {
        let settings = format!("{:?}", [common_settings(), differential::broker_settings()]);
        let kafka = crc32c_append(hash_of(&jvm::jars()?)?.unwrap_or_default(), settings.as_bytes());
        KafkaAnswers::with_hashes(file, hashes(kafka, &jvm::folder(), cases)?).map_err(|fault| {
            format!("{}: {fault}; restore the file, or remove it and use --record", file.display()).into()
        })
    }

    fn with_hashes(file: &Path, hashes: SortedMap<String, String>) -> Result<KafkaAnswers> {
        let text = match fs::File::open(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            opened => String::from_utf8(zstd::decode_all(opened?)?)?,
        };
        let mut stored = SortedMap::new();
        for line in text.lines() {
            let [case, hash, answer] = line.splitn(3, '\t').collect::<Vec<_>>()[..] else {
                return Err("a line lacks its hash or its answer".into());
            };
            if hashes.get(case).is_some_and(|today| today == hash) {
                stored.insert(case.to_owned(), answer.to_owned());
            }
        }
        Ok(KafkaAnswers { file: file.to_owned(), hashes, stored, renewed: Mutex::default() })
    }

    pub(super) fn has(&self, case: &str) -> bool {
        self.stored.contains_key(case)
    }

    /// Returns whether the case could have a stored answer, and has none.
    pub fn lacks(&self, case: &str) -> bool {
        self.hashes.contains_key(case) && !self.has(case)
    }

    pub fn forget(&mut self, case: &str) {
        self.stored.remove(case);
    }

    pub(super) fn get(&self, case: &str) -> Option<BrokerResult> {
        let answer = self.stored.get(case)?;
        let result = match answer.strip_prefix(CANNOT_RUN) {
            Some(reason) => Err(KafkaCannotRun(reason.to_owned()).into()),
            None => serde_json::from_str(answer).map_err(Into::into),
        };
        Some(BrokerResult { broker: "kafka".to_owned(), result })
    }

    /// Notes Kafka's result in a case that has passed.
    pub(super) fn renew(&self, case: &str, result: &Result<Value>) {
        let answer = match result {
            _ if !self.hashes.contains_key(case) => return,
            Ok(value) => value.to_string(),
            Err(fault) if fault.is::<KafkaCannotRun>() => format!("{CANNOT_RUN}{fault}"),
            Err(_) => return,
        };
        self.renewed.lock().expect("no holder panics").insert(case.to_owned(), answer);
    }

    /// Replaces the file. Stale answers and those of removed cases are dropped.
    pub fn write(mut self) -> Result<()> {
        self.stored.extend(self.renewed.into_inner().expect("no holder panics"));
        let lines = self.stored.iter().map(|(case, answer)| format!("{case}\t{}\t{answer}\n", self.hashes[case]));
        let bytes = zstd::encode_all(lines.collect::<String>().as_bytes(), COMPRESSION_LEVEL)?;
        fs::write(&self.file, bytes).map_err(|error| format!("{}: {error}", self.file.display()))?;
        println!("{} has {} of {} answers", self.file.display(), self.stored.len(), self.hashes.len());
        Ok(())
    }

    /// `.ci/run` repeats this line at its end.
    pub fn print_outdated(self) {
        let cases: Vec<String> = self.renewed.into_inner().expect("no holder panics").into_keys().collect();
        if !cases.is_empty() {
            let shown = cases[..cases.len().min(OUTDATED_SHOWN_MAX)].join(", ");
            let advice = "tests/conformance/README.md says how to record them";
            println!(
                "notice: Kafka ran {} cases that have no valid stored answer, such as {shown}; {advice}",
                cases.len()
            );
        }
    }
}

fn can_be_stored(case: &Case) -> bool {
    let has_our_client = OUR_CLIENTS.iter().any(|start| case.name.starts_with(start));
    !case.sources.is_empty() && !has_our_client && !isolation::sees_other_cases(&case.name)
}

/// `kafka` is the hash of the jars and the settings. The sources lie below `folder`.
fn hashes(kafka: u32, folder: &Path, cases: &[Case]) -> Result<SortedMap<String, String>> {
    let mut by_sources = SortedMap::new();
    let mut by_case = SortedMap::new();
    for case in cases.iter().filter(|case| can_be_stored(case)) {
        if !by_sources.contains_key(&case.sources) {
            by_sources.insert(&case.sources, hash_of_all(case.sources.iter().map(|source| folder.join(source)))?);
        }
        by_case.insert(case.name.clone(), format!("{kafka:08x}-{:08x}", by_sources[&case.sources]));
    }
    Ok(by_case)
}

/// Neither the names nor the order of the files count.
fn hash_of_all(paths: impl Iterator<Item = PathBuf>) -> Result<u32> {
    let mut hashes = Vec::new();
    for path in paths {
        hashes.extend(hash_of(&path).map_err(|fault| format!("{}: {fault}", path.display()))?);
    }
    hashes.sort_unstable();
    Ok(hashes.iter().fold(0, |all, one| crc32c_append(all, &one.to_be_bytes())))
}

/// `None` for a file that changes no answer, such as a document.
fn hash_of(path: &Path) -> Result<Option<u32>> {
    if fs::metadata(path)?.is_dir() {
        let entries: Vec<_> = fs::read_dir(path)?.collect::<std::io::Result<_>>()?;
        return hash_of_all(entries.iter().map(fs::DirEntry::path)).map(Some);
    }
    Ok(match path.extension().and_then(|extension| extension.to_str()) {
        Some("rs" | "java") => Some(crc32c(bare_code(&fs::read_to_string(path)?).as_bytes())),
        Some("jar" | "txt") => Some(crc32c(&fs::read(path)?)),
        _ => None,
    })
}

/// The code without comment lines, `use` items, indentation and line breaks.
fn bare_code(source: &str) -> String {
    let mut code = String::new();
    let mut is_in_use = false;
    for line in source.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        if is_in_use || line.starts_with("use ") {
            is_in_use = !line.contains(';');
        } else {
            code.push_str(line);
        }
    }
    code
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_answer_holds_until_kafka_or_the_code_of_its_case_changes() {
        let folder = tempfile::tempdir().unwrap();
        let names = ["trap/a", "trap/cannot", "trap/failed", "commands/a", "raw/Metadata/v1"];
        let cases = names.map(|name| Case::new(name, |_| Ok(Value::Null)).defined_in(&["a.rs"]));
        let read = |kafka, source| {
            fs::write(folder.path().join("a.rs"), source).unwrap();
            let hashes = hashes(kafka, folder.path(), &cases).unwrap();
            KafkaAnswers::with_hashes(&folder.path().join("answers"), hashes).unwrap()
        };
        let answers = read(1, "send(1);");
        for name in ["trap/a", "commands/a", "raw/Metadata/v1"] {
            answers.renew(name, &Ok(json!(["\t\n"])));
        }
        answers.renew("trap/cannot", &Err(KafkaCannotRun("why".to_owned()).into()));
        answers.renew("trap/failed", &Err("wrong".into()));
        answers.write().unwrap();

        let answers = read(1, "use a::{\n    b,\n};\n// Why.\n    send(1);\n");
        assert_eq!(names.map(|name| answers.has(name)), [true, true, false, false, false]);
        assert_eq!(answers.get("trap/a").unwrap().result.unwrap(), json!(["\t\n"]));
        assert!(answers.get("trap/cannot").unwrap().result.unwrap_err().is::<KafkaCannotRun>());
        assert!(read(2, "send(1);").lacks("trap/a"));
        assert!(read(1, "send(2);").lacks("trap/a"));
    }
}
