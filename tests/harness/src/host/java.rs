//! Finds the jars of Apache Kafka, compiles against them, and starts a JVM.

use crate::process::{self, need, prefixed};
use crate::{Result, scratch_folder_in};
use std::ffi::OsStr;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const COMPILING: Duration = Duration::from_secs(180);

/// The root folder of the repository.
pub fn workspace() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The folder with the jars of Apache Kafka: KAFKA_LIBS, or `target/kafka-libs`.
pub fn jars() -> Result<PathBuf> {
    let default = || workspace().join("target/kafka-libs");
    let path = std::env::var_os("KAFKA_LIBS").map_or_else(default, PathBuf::from);
    let broker = path.join("kafka_2.13-4.4.0.jar");
    if broker.is_file() {
        return Ok(path);
    }
    Err(format!(
        "{} is missing: run mvn -f tests/conformance/reference/pom.xml dependency:copy-dependencies \
         -DoutputDirectory=$PWD/target/kafka-libs, or name the folder of the jars in KAFKA_LIBS",
        broker.display()
    )
    .into())
}

/// The same for Apache Kafka 3.9: KAFKA_39_LIBS, or `target/kafka-3.9-libs`.
pub fn jars_of_39() -> Result<PathBuf> {
    let default = || workspace().join("target/kafka-3.9-libs");
    let folder = std::env::var_os("KAFKA_39_LIBS").map_or_else(default, PathBuf::from);
    match folder.join("kafka_2.13-3.9.1.jar").is_file() {
        true => Ok(folder),
        false => Err(format!("{} lacks Kafka 3.9: run `.ci/run jars`, or set KAFKA_39_LIBS", folder.display()).into()),
    }
}

/// JVM options for a short start and little memory. The JVM does not verify the bytecode of Kafka's jars.
pub fn quick_options() -> Vec<String> {
    let options = [
        "-Xshare:auto",
        "-XX:+UseSerialGC",
        "-XX:TieredStopAtLevel=1",
        "-Xmx768m",
        "-XX:+UnlockDiagnosticVMOptions",
        "-XX:-BytecodeVerificationRemote",
    ];
    options.map(str::to_owned).into_iter().chain(class_archive_options().into_iter().flatten()).collect()
}

/// `.ci/run class-archive` leaves the parsed classes of Kafka beside its jars. A JVM uses them if its class path begins
/// with those jars. Otherwise it ignores them, and must not say so on the standard output.
fn class_archive_options() -> Option<[String; 2]> {
    let archive = jars().ok()?.join("classes.jsa");
    archive.is_file().then(|| [format!("-XX:SharedArchiveFile={}", archive.display()), "-Xlog:cds*=off".to_owned()])
}

/// The JVM options of Kafka's own start script, for measurements.
pub fn kafka_options() -> Vec<String> {
    [
        "-Xmx1G",
        "-Xms1G",
        "-server",
        "-XX:+UseG1GC",
        "-XX:MaxGCPauseMillis=20",
        "-XX:InitiatingHeapOccupancyPercent=35",
        "-XX:+ExplicitGCInvokesConcurrent",
        "-XX:MaxInlineLevel=15",
        "-Djava.awt.headless=true",
    ]
    .map(str::to_owned)
    .into()
}

/// A JVM command with Kafka's jars. The caller adds the main class and its arguments.
pub fn java(options: &[String], prefix: &[String]) -> Result<Command> {
    java_with_classes(options, prefix, &[])
}

/// The same with more folders on the class path.
pub fn java_with_classes(options: &[String], prefix: &[String], folders: &[&Path]) -> Result<Command> {
    let mut command = prefixed(prefix, OsStr::new("java"));
    let logging = workspace().join("tests/conformance/java/log4j2.properties");
    command.args(options).arg(format!("-Dlog4j2.configurationFile={}", logging.display()));
    command.args(std::env::var("KRB5_CONFIG").map(|path| format!("-Djava.security.krb5.conf={path}")));
    command.arg("-cp").arg(std::env::join_paths([&[&*jars()?.join("*")], folders].concat())?);
    Ok(command)
}

/// Compiles the Java files of the folder `sources` into the folder `classes`. `target/java-classes` keeps the result
/// for later programs.
pub fn compile(sources: &Path, classes: &Path) -> Result<()> {
    let files = files_of(sources, "java")?;
    if files.is_empty() {
        return Err(format!("no Java sources in {}", sources.display()).into());
    }
    let mut hasher = DefaultHasher::new();
    // The names of the jars have their versions, and so has the real path of the JVM.
    files_of(&jars()?, "jar")?.hash(&mut hasher);
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).find_map(|folder| folder.join("java").canonicalize().ok()).hash(&mut hasher);
    for file in &files {
        fs::read(file)?.hash(&mut hasher);
    }
    let cache = workspace().join("target/java-classes");
    let kept = cache.join(format!("{:016x}", hasher.finish()));
    if !kept.exists() {
        let fresh = scratch_folder_in(&cache, "classes")?;
        // Unlike the command `javac`, this JVM has the class path of the archive.
        let mut command = java(&quick_options(), &[])?;
        command
            .args(["com.sun.tools.javac.Main", "-Xlint:all,-processing", "-Werror", "-d"])
            .arg(fresh.path())
            .args(files);
        need(process::run(command, "javac", b"", COMPILING)?, "javac")?;
        // Another program may have been quicker.
        fs::rename(&fresh, &kept).or_else(|error| if kept.exists() { Ok(()) } else { Err(error) })?;
    }
    fs::create_dir_all(classes)?;
    let mut copy = Command::new("cp");
    copy.arg("-R").arg(kept.join(".")).arg(classes);
    need(process::run(copy, "cp", b"", COMPILING)?, "cp").map(drop)
}

/// Returns the sorted paths of the files in `folder` that have this extension.
fn files_of(folder: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let mut files = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|found| found == extension));
    files.sort();
    Ok(files)
}
