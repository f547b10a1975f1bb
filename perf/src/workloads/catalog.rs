//! The workloads, and their requirements.

use super::figures::Figure::{self, Cpu, P50, P99, Rate};
use super::figures::Limit::{self, AtLeast, AtMost};
use super::figures::Side::{self, Cache, Flush};
use harness::Result;

/// Stands for the file of JSON values in the arguments of a client.
pub(super) const JSON_FILE: &str = "JSON";
pub(super) const KEYS: &str =
    "--key-distribution random --record-key-range 1000000 --connections 4 --command-property linger.ms=5";
const BACKLOG_RECORDS: u64 = 1_000_000;

/// A record has 1 KiB unless the arguments say otherwise. Each text of arguments is split at its spaces.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Load {
    /// `pollux perf produce`.
    Produce { seconds: f64, arguments: &'static [&'static str] },
    /// `pollux perf end-to-end`, one record at a time.
    EndToEnd { records: u64 },
    /// `pollux perf consume` reads a backlog that was written once, before the first window.
    Consume { records: u64 },
    /// `kafka-producer-perf-test`. Its JVM compiles the client during the first half of the records.
    JavaProduce { records: u64, arguments: &'static [&'static str] },
    /// `kafka-consumer-perf-test` reads the backlog.
    JavaConsume { records: u64 },
    /// A consumer catches up beside producers, while retention deletes.
    CatchUp,
    /// Clients connect, send one request, and leave.
    Connect { seconds: f64 },
}

#[derive(Debug)]
pub(super) struct Workload {
    /// The topic has this name, too.
    pub name: &'static str,
    pub partitions: i32,
    pub load: Load,
    /// These *main requirements* replace the usual ones of `Workload::limit`. Each has a row in the table of the minimal
    /// broker, so one may repeat a usual requirement.
    pub limits: &'static [(Side, Figure, Limit)],
}

impl Workload {
    /// Unless the workload says otherwise, `cache` must be no worse than Kafka, and `flush` has no requirement.
    pub fn limit(&self, side: Side, figure: Figure) -> Option<Limit> {
        let own = self.limits.iter().find(|limit| (limit.0, limit.1) == (side, figure)).map(|(_, _, limit)| *limit);
        // Two brokers that both keep up with an offered rate differ a little, by the wait for the last records.
        let usual = if figure == Rate { AtLeast(0.98) } else { AtMost(1.0) };
        own.or((side == Cache).then_some(usual))
    }
}

const WORKLOADS: &[Workload] = &[
    Workload {
        name: "keys-100",
        partitions: 100,
        load: Load::Produce { seconds: 5.0, arguments: &["--throughput 20000", KEYS] },
        limits: &[(Cache, Cpu, AtMost(0.4))],
    },
    Workload {
        name: "keys-1000",
        partitions: 1000,
        load: Load::Produce { seconds: 5.0, arguments: &["--throughput 20000", KEYS] },
        limits: &[(Cache, Cpu, AtMost(0.4))],
    },
    Workload {
        name: "keys-100-lz4",
        partitions: 100,
        load: Load::Produce {
            seconds: 5.0,
            arguments: &["--throughput 20000 --compression lz4 --payload-file", JSON_FILE, KEYS],
        },
        limits: &[(Cache, Cpu, AtMost(0.5))],
    },
    Workload {
        name: "keys-100-zstd",
        partitions: 100,
        load: Load::Produce {
            seconds: 5.0,
            arguments: &["--throughput 10000 --compression zstd --payload-file", JSON_FILE, KEYS],
        },
        limits: &[(Cache, Cpu, AtMost(0.5))],
    },
    Workload {
        name: "bulk-lz4",
        partitions: 6,
        load: Load::Produce {
            seconds: 5.0,
            arguments: &[
                "--throughput 60000 --compression lz4 --payload-file",
                JSON_FILE,
                "--command-property linger.ms=5 batch.size=131072",
            ],
        },
        limits: &[(Cache, Cpu, AtMost(0.6))],
    },
    Workload {
        name: "small-flat-out",
        partitions: 6,
        load: Load::Produce { seconds: 4.0, arguments: &["--record-size 100"] },
        limits: &[(Cache, Cpu, AtMost(0.5)), (Cache, Rate, AtLeast(1.0))],
    },
    Workload {
        name: "end-to-end",
        partitions: 1,
        load: Load::EndToEnd { records: 15_000 },
        limits: &[
            (Cache, Cpu, AtMost(0.5)),
            (Cache, P50, AtMost(0.35)),
            (Cache, P99, AtMost(0.35)),
            (Flush, P50, AtMost(0.7)),
            (Flush, P99, AtMost(1.0)),
        ],
    },
    Workload {
        name: "backlog",
        partitions: 12,
        load: Load::Consume { records: BACKLOG_RECORDS },
        limits: &[(Cache, Cpu, AtMost(1.0)), (Cache, Rate, AtLeast(1.0))],
    },
    Workload {
        name: "java-producer",
        partitions: 100,
        load: Load::JavaProduce {
            records: 200_000,
            arguments: &[
                "--throughput 10000 --key-distribution random --record-key-range 1000000 --payload-file",
                JSON_FILE,
                "--command-property linger.ms=5 compression.type=lz4",
            ],
        },
        limits: &[],
    },
    Workload {
        name: "java-consumer",
        partitions: 12,
        load: Load::JavaConsume { records: BACKLOG_RECORDS },
        limits: &[],
    },
    Workload { name: "catch-up", partitions: 12, load: Load::CatchUp, limits: &[] },
];

const TLS_LIMITS: &[(Side, Figure, Limit)] = &[(Cache, Cpu, AtMost(0.7)), (Cache, Rate, AtLeast(1.0))];
const TLS_WORKLOADS: &[Workload] = &[
    Workload {
        name: "tls-produce",
        partitions: 6,
        load: Load::Produce { seconds: 1.5, arguments: &[] },
        limits: TLS_LIMITS,
    },
    Workload {
        name: "tls-backlog",
        partitions: 12,
        load: Load::Consume { records: BACKLOG_RECORDS },
        limits: TLS_LIMITS,
    },
    Workload {
        name: "tls-handshakes",
        partitions: 1,
        load: Load::Connect { seconds: 4.0 },
        limits: &[(Cache, Rate, AtLeast(1.0))],
    },
];

/// The workloads with these names, in the order of the catalog. No name chooses all.
pub(super) fn choose(names: &[String], has_tls: bool) -> Result<Vec<&'static Workload>> {
    let all = if has_tls { TLS_WORKLOADS } else { WORKLOADS };
    let known: Vec<&str> = all.iter().map(|workload| workload.name).collect();
    if let Some(unknown) = names.iter().find(|name| !known.contains(&name.as_str())) {
        return Err(format!("there is no workload {unknown}: choose from {}", known.join(", ")).into());
    }
    Ok(all.iter().filter(|workload| names.is_empty() || names.iter().any(|name| name == workload.name)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_chooses_one_workload_and_a_wrong_one_is_refused() {
        let chosen = choose(&["backlog".to_owned(), "keys-100".to_owned()], false).expect("both exist");
        assert_eq!(chosen.iter().map(|workload| workload.name).collect::<Vec<_>>(), ["keys-100", "backlog"]);
        assert_eq!(choose(&[], false).expect("all").len(), WORKLOADS.len());
        assert!(choose(&["keys".to_owned()], false).is_err_and(|error| error.to_string().contains("keys-1000")));
    }

    #[test]
    fn the_limits_of_a_workload_override_the_usual_ones() {
        let limit =
            |name: &str, side, figure| choose(&[name.to_owned()], false).expect("it exists")[0].limit(side, figure);
        assert_eq!(limit("keys-100", Cache, Cpu), Some(AtMost(0.4)));
        assert_eq!(limit("keys-100", Cache, Rate), Some(AtLeast(0.98)));
        assert_eq!(limit("keys-100", Cache, P99), Some(AtMost(1.0)));
        assert_eq!(limit("keys-100", Flush, Cpu), None);
        assert_eq!(limit("backlog", Cache, Rate), Some(AtLeast(1.0)));
        assert_eq!(limit("end-to-end", Flush, P50), Some(AtMost(0.7)));
    }
}
