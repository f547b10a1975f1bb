//! The stages of a produce request, and which sources belong to each of them.

pub struct Stage {
    pub name: &'static str,
    /// A place is the beginning of a source's path from the root of the repository. `PATH:FUNCTION` means only
    /// functions of this name there. Of the places that fit, the longest one with a function decides, or else the
    /// longest one.
    places: &'static [&'static str],
}

/// Instructions belong to the innermost function with a place, also if that function was inlined. So a new file belongs
/// to the stage of its folder, until it is named here.
pub const STAGES: &[Stage] = &[
    // With the driver of DPDK, which is a helper.
    Stage { name: "port", places: &["dataplane/port/"] },
    Stage { name: "packet headers, checksums", places: &["dataplane/packet/"] },
    Stage { name: "TCP", places: &["dataplane/tcp/"] },
    Stage { name: "TLS", places: &["dataplane/tls/", "dataplane/net/src/secure/"] },
    Stage {
        name: "receive, cut frames",
        places: &[
            "dataplane/net/",
            "dataplane/session/src/produce/arriving_batch.rs",
            "dataplane/session/src/connection/mod.rs",
            "dataplane/session/src/connection/frame_assembler.rs",
        ],
    },
    Stage {
        name: "decode, find partitions",
        places: &["dataplane/access/", "dataplane/replication/", "dataplane/session/", "dataplane/view/"],
    },
    Stage { name: "validate", places: &["dataplane/batch/", "dataplane/partition/src/producers/sequence.rs"] },
    Stage {
        name: "append",
        places: &[
            "dataplane/partition/",
            "nvme/log/src/write/append.rs",
            "nvme/log/src/write/admission.rs",
            "nvme/log/src/write/lent_buffers.rs",
            "nvme/log/src/lists/",
            "nvme/log/src/partition/",
            "nvme/log/src/partition_table.rs",
        ],
    },
    Stage {
        name: "read records",
        places: &[
            "dataplane/partition/src/fetch/mod.rs",
            "dataplane/partition/src/fetch/fetch_answer.rs",
            "dataplane/partition/src/fetch/recent_records.rs",
            "dataplane/partition/src/read/log_read.rs",
            "dataplane/partition/src/fetch/read_window.rs",
            "nvme/log/src/read/locate.rs",
            "nvme/log/src/read/relocate.rs",
            "nvme/log/src/read/read_cache.rs",
            "nvme/log/src/read/read_ahead.rs",
            "nvme/log/src/read/read_scheduler.rs",
            "nvme/log/src/read/wanted_read.rs",
            "nvme/log/src/read/block_cache.rs:take",
        ],
    },
    Stage { name: "commit", places: &["nvme/format/", "nvme/log/"] },
    Stage {
        name: "device",
        places: &[
            "dataplane/core/src/storage/device_requests.rs",
            "nvme/device/",
            "nvme/log/src/device/device_requests.rs",
            "nvme/log/src/device/io_batch.rs",
            "nvme/plan/",
        ],
    },
    Stage {
        name: "acknowledge",
        places: &[
            "dataplane/partition/src/produce/acknowledgements.rs",
            "dataplane/partition/src/effects.rs",
            "dataplane/session/src/request/partition_request.rs",
            "dataplane/session/src/request/pending_requests.rs",
            "nvme/log/src/write/acknowledge.rs",
        ],
    },
    Stage {
        name: "encode and send responses",
        places: &[
            "dataplane/net/:flush",
            "dataplane/net/:send",
            "dataplane/net/:send_copied",
            "dataplane/net/:send_to",
            "dataplane/net/src/send_queue.rs",
            "dataplane/net/src/stream.rs",
            "dataplane/session/src/produce/mod.rs:finish",
            "dataplane/session/src/request/response.rs",
            "dataplane/session/src/connection/response_queue.rs",
        ],
    },
    // What is only looked at in most turns: copies to extents, checkpoints, retention.
    Stage {
        name: "background work",
        places: &[
            "nvme/log/src/write/changes.rs",
            "nvme/log/src/checkpoint/checkpointer.rs",
            "nvme/log/src/write/copy_out.rs",
            "nvme/log/src/deletion/retention.rs",
            "nvme/log/src/journal/ring_zeroes.rs",
            "nvme/log/src/space/slab_pool.rs",
            "nvme/log/src/device/superblocks.rs",
            "nvme/log/src/read/tail_cache.rs",
            "nvme/log/src/deletion/truncations.rs",
            "nvme/log/src/checkpoint/saved_view.rs",
            "nvme/log/src/space/unused_blocks.rs",
            "nvme/log/src/scrub/",
        ],
    },
    Stage { name: "loop, messages of cores", places: &["dataplane/core/", "dataplane/handoff/", "dataplane/offload/"] },
    Stage {
        name: "watchdog, clocks",
        places: &["dataplane/core/src/driver/clock.rs", "dataplane/core/src/driver/watchdog.rs"],
    },
    Stage {
        name: "timers",
        places: &[
            "dataplane/:next_deadline",
            "dataplane/:on_time",
            "dataplane/base/src/time/timer_wheel.rs",
            "nvme/:next_deadline",
        ],
    },
    Stage { name: OTHER, places: FOLDERS },
];

/// The stage of what belongs to no other.
pub const OTHER: &str = "other";

/// The folders with the code of a node.
const FOLDERS: &[&str] = &["controlplane/", "dataplane/", "nvme/"];

/// Code of ours that all stages use. It belongs to the stage of its caller, like the standard library, the allocator,
/// and all other code that is not ours.
const HELPERS: &[&str] =
    &["dataplane/arena/", "dataplane/base/", "dataplane/checksum/", "dataplane/counters/", "dataplane/wire/"];

/// Returns the stage of a function in this source file. `None` if it belongs to the stage of its caller.
pub fn find(file: &str, function: &str) -> Option<usize> {
    let file = relative(file)?;
    let staged =
        STAGES.iter().enumerate().flat_map(|(stage, it)| it.places.iter().map(move |place| (place, Some(stage))));
    let rules = staged.chain(HELPERS.iter().map(|place| (place, None))).filter_map(|(place, stage)| {
        let (path, name) = place.split_once(':').map_or((*place, None), |(path, name)| (path, Some(name)));
        let fits = file.starts_with(path) && name.is_none_or(|name| name == function);
        fits.then_some(((name.is_some(), path.len()), stage))
    });
    rules.max_by_key(|(rank, _)| *rank).and_then(|(_, stage)| stage)
}

/// The path from the root of the repository, wherever that was when the node was built. `None` for the sources of
/// others.
pub fn relative(file: &str) -> Option<&str> {
    let begins = FOLDERS.iter().filter_map(|folder| {
        let inner = file.rfind(&format!("/{folder}")).map(|at| at + 1);
        inner.or_else(|| file.starts_with(folder).then_some(0))
    });
    begins.max().map(|at| &file[at..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn the_most_exact_place_decides() {
        let name = |file, function| find(file, function).map(|stage| STAGES[stage].name);
        for (file, function, expected) in [
            ("/home/a/dataplane/net/src/new.rs", "poll", Some("receive, cut frames")),
            ("dataplane/net/src/new.rs", "send", Some("encode and send responses")),
            ("/home/nvme/pollux/dataplane/net/src/new.rs", "next_deadline", Some("timers")),
            ("/home/a/nvme/log/src/new.rs", "new", Some("commit")),
            ("/home/a/nvme/new/src/lib.rs", "new", Some(OTHER)),
            ("/home/a/dataplane/base/src/collections/slots.rs", "get", None),
            ("/rustc/1234/library/alloc/src/vec/mod.rs", "push", None),
        ] {
            assert_eq!(name(file, function), expected, "{file} {function}");
        }
    }

    #[test]
    fn all_places_are_in_the_repository() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for place in STAGES.iter().flat_map(|stage| stage.places).chain(HELPERS) {
            let path = place.split(':').next().unwrap_or_default();
            assert!(root.join(path).exists(), "{place} has moved: name its new place in stages.rs");
        }
    }
}
