//! Finds the jars of Apache Kafka, compiles against them, and starts a JVM.

use crate::error::Result;
use crate::process::{self, prefixed};
use std::ffi::OsStr;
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
    command.arg("-cp").arg(std::env::join_paths([&[&*jars()?.join("*")], folders].concat())?);
    Ok(command)
}

/// Compiles the Java files of the folder `sources` into the folder `classes`.
pub fn compile(sources: &Path, classes: &Path) -> Result<()> {
    // Unlike the command `javac`, this JVM has the class path of the archive.
    let mut command = java(&quick_options(), &[])?;
    command.args(["com.sun.tools.javac.Main", "-Xlint:all,-processing", "-Werror", "-d"]).arg(classes);
    let mut found = false;
    for entry in std::fs::read_dir(sources)? {
        let path = entry?.path();
        if path.extension().is_some_and(|e| e == "java") {
            command.arg(path);
            found = true;
        }
    }
    if !found {
        return Err(format!("no Java sources in {}", sources.display()).into());
    }
    let finished = process::run(command, "javac", b"", COMPILING)?;
    if finished.success { Ok(()) } else { Err(format!("javac:\n{}{}", finished.out, finished.err).into()) }
}
