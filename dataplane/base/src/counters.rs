//! The counters of the data cores, in memory that the control plane reads.
//!
//! Each core has its own pages in a shared mapping. Only the core's thread writes to them, so it needs no atomic
//! additions. The control plane adds up the counters of all cores. It does not read them all at the same moment. To add
//! a counter, add a line to a table below. Each core's pages begin with a hash of the tables, so that no process reads
//! the counters of another build wrongly.

use crate::CoreId;
use std::marker::PhantomData;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::time::Duration;

mod histogram;
pub use histogram::HistogramSnapshot;
use histogram::{BUCKETS, HEAD_WORDS};

macro_rules! metrics {
    ($(#[$doc:meta])* $type:ident: $($name:ident $text:literal $help:literal,)*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $type { $(#[doc = $help] $name,)* }

        impl $type {
            pub const ALL: &[$type] = &[$($type::$name,)*];

            /// The name in the metrics.
            pub fn name(self) -> &'static str {
                match self { $($type::$name => $text,)* }
            }

            pub fn help(self) -> &'static str {
                match self { $($type::$name => $help,)* }
            }
        }
    };
}

metrics! {
    /// A counter of a core. A total only grows, and its name ends with "_total". All others are gauges, which can also
    /// fall.
    Counter:
    Turns "loop_turns_total" "Turns of the loop.",
    BusyNanos "loop_busy_nanoseconds_total" "Time in turns that did some work.",
    SleptNanos "loop_slept_nanoseconds_total" "Time asleep in the kernel.",
    SlowDevice "loop_slow_turns_device_total" "Turns above 1 ms that spent most of it with the device.",
    SlowNet "loop_slow_turns_net_total" "Turns above 1 ms that spent most of it receiving or sending.",
    SlowSession "loop_slow_turns_session_total" "Turns above 1 ms that spent most of it decoding or encoding requests.",
    SlowHandoff "loop_slow_turns_handoff_total" "Turns above 1 ms that spent most of it with messages of other cores.",
    SlowPartition "loop_slow_turns_partition_total" "Turns above 1 ms that spent most of it with partitions.",
    SlowLog "loop_slow_turns_log_total" "Turns above 1 ms that spent most of it in the log.",
    SlowTimers "loop_slow_turns_timers_total" "Turns above 1 ms that spent most of it with timers.",
    SlowLink "loop_slow_turns_link_total" "Turns above 1 ms that spent most of it with the control plane.",
    SlowOffCpu "loop_slow_turns_off_cpu_total" "Turns above 1 ms that ran on a CPU for 1 ms or less. The core waited for a CPU or for a system call.",
    Connections "connections" "Open client connections.",
    ConnectionsOpened "connections_opened_total" "Client connections accepted.",
    ConnectionsClosed "connections_closed_total" "Client connections ended.",
    ConnectionsMoved "connections_moved_total" "Client connections that moved to the core that leads their partitions.",
    ConnectionsRefused "connections_refused_total" "Client connections refused by a limit.",
    AcceptErrors "accept_errors_total" "Clients that could not be accepted, for example because there were no file descriptors.",
    TlsHandshakes "tls_handshakes_total" "TLS handshakes of clients that have succeeded.",
    TlsHandshakesFailed "tls_handshakes_failed_total" "TLS handshakes of clients that failed, took too long, or made room for newer ones.",
    TlsHandshakesOpen "tls_handshakes_open" "TLS handshakes that have not ended yet.",
    TlsHeld "tls_held_bytes" "Memory with TLS records that have not arrived whole, are not read yet, or are not sent yet.",
    Logins "logins_total" "SASL logins that have succeeded, without re-authentications.",
    LoginsFailed "logins_failed_total" "SASL logins and re-authentications that have failed.",
    Reauthentications "reauthentications_total" "SASL re-authentications that have succeeded.",
    LoginsExpired "logins_expired_total" "Connections that were ended because their login had expired.",
    ThrottledRequests "throttled_requests_total" "Requests whose connection was muted because a quota was exceeded.",
    ThrottledMillis "throttled_milliseconds_total" "The sum of the throttle times of these requests.",
    BytesReceived "received_bytes_total" "Bytes from clients and replicas.",
    BytesSent "sent_bytes_total" "Bytes to clients and replicas.",
    FramesRefused "frames_refused_total" "Connections that this node ended, for example after an invalid request.",
    ReceiveUsed "receive_used_bytes" "Receive memory in use.",
    ReceiveCapacity "receive_capacity_bytes" "Receive memory of this core.",
    PortLinksUp "port_links_up" "Ports whose link is up. Core 0 counts them.",
    PortLinksDown "port_links_down" "Ports whose link is down. Core 0 counts them, and the log names them.",
    PortLinkLosses "port_link_losses_total" "Times that the link of a port went down.",
    PortAddressConflicts "port_address_conflicts_total" "Times that another host claimed an address of a port.",
    PortReceived "port_received_frames_total" "Frames that the cards gave to this core.",
    PortMissed "port_missed_frames_total" "Frames that the cards dropped, for example because a receive ring was full. Core 0 counts them.",
    PortInvalidFrames "port_invalid_frames_total" "Frames with a malformed header or a wrong checksum, and IP fragments.",
    PortPassed "port_passed_frames_total" "Frames that arrived on this core and belong to a connection of another.",
    PortRingDrops "port_ring_drops_total" "Frames that were dropped because the ring to another core was full.",
    PortSent "port_sent_frames_total" "Frames that this core gave to the cards. A segment that a card cuts counts once.",
    PortSendErrors "port_send_errors_total" "Frames that a card refused to send.",
    PortSegmented "port_segmented_frames_total" "Long TCP segments that a card cut into frames.",
    PortExternalBytes "port_external_bytes_total" "Bytes that the cards sent from the memory of the log, without a copy.",
    PortHeldBytes "port_held_bytes" "Bytes of the log's memory that the cards have not finished sending.",
    TcpConnections "tcp_connections" "TCP connections on ports, in any state.",
    TcpRetransmissions "tcp_retransmissions_total" "TCP segments that were sent again through a port.",
    TcpTimeouts "tcp_timeouts_total" "Times that the retransmission timer of a connection on a port expired.",
    TcpSynCookies "tcp_syn_cookies_total" "SYN cookies that ports sent because too many handshakes were open.",
    TcpResets "tcp_resets_total" "Resets that ports sent.",
    TcpRefused "tcp_refused_segments_total" "Segments from networks that may not connect to a port, or to which it has no route.",
    TcpBacklogDrops "tcp_backlog_drops_total" "Segments of handshakes that ports dropped because the backlog of a listener was full.",
    TcpMemoryDrops "tcp_memory_drops_total" "Segments whose payload ports dropped because their receive memory was full.",
    TcpJoined "tcp_joined_segments_total" "Received segments that ports joined to an earlier one of their burst.",
    TcpUnacknowledged "tcp_unacknowledged_bytes" "Bytes that were sent through ports and are not acknowledged yet.",
    TcpLateBytesCopied "tcp_late_copied_bytes_total" "Bytes that were copied because a client on a port did not acknowledge them for 200 ms.",
    TcpWaiting "tcp_waiting_bytes" "Receive memory for payload from ports that is out of order or not read yet.",
    ProduceBatches "produce_batches_total" "Batches appended for clients.",
    ProduceDirect "produce_direct_total" "Batches that the core of their connection appended directly.",
    ProduceInPlace "produce_in_place_total" "Batches that were written from the buffer in which they arrived.",
    ProduceBytes "produce_bytes_total" "Bytes appended for clients.",
    ProduceRefused "produce_refused_total" "Batches refused.",
    Recompressed "recompressed_batches_total" "Batches that were compressed again, or decompressed, because the compression.type of their topic names another codec.",
    Verifications "transaction_verifications_total" "Partitions for which the transaction coordinator was asked to confirm a transaction.",
    VerificationFailures "transaction_verification_failures_total" "Partitions for which the transaction coordinator refused a transaction, or did not answer.",
    CommitMarkers "transaction_commit_markers_total" "Commit markers appended to partitions.",
    AbortMarkers "transaction_abort_markers_total" "Abort markers appended to partitions.",
    MarkersRefused "transaction_markers_refused_total" "Transaction markers that got an error.",
    OpenTransactions "transaction_open_in_partitions" "Open transactions in the partitions that this core leads. A transaction counts once in each of its partitions.",
    OldestTransaction "transaction_oldest_open_unix_milliseconds" "When the oldest open transaction wrote its first batch. 0 if none is open.",
    StableOffsetLag "last_stable_offset_lag_max" "The largest distance between the last stable offset and the high watermark of a partition of this core, in offsets.",
    LateTransactions "partitions_with_late_transactions" "Partitions whose oldest open transaction has its last timestamp more than transaction.max.timeout.ms and 5 minutes ago.",
    FetchBytes "fetch_bytes_total" "Record bytes sent to clients and replicas.",
    FetchWaits "fetch_waits_total" "Fetches that waited for records.",
    FetchSessions "fetch_sessions" "Fetch sessions.",
    FetchSessionsEvicted "fetch_sessions_evicted_total" "Fetch sessions that ended to make room for another.",
    FetchSessionsRefused "fetch_sessions_refused_total" "Fetch sessions refused because there was no slot.",
    ShareSessions "share_sessions" "Share sessions.",
    ShareSessionsRefused "share_sessions_refused_total" "Share sessions refused at group.share.max.share.sessions.",
    SharePartitions "share_partitions" "Share partitions in memory.",
    ShareUsed "share_used_bytes" "Memory of the share partitions. network.share_budget limits it.",
    ShareLoads "share_partition_loads_total" "Share partitions loaded from the share coordinator.",
    ShareLoadsRefused "share_partition_loads_refused_total" "Share partitions not loaded because network.share_budget was used up.",
    ShareAcquired "share_records_acquired_total" "Deliveries of records to share consumers.",
    ShareAccepted "share_records_accepted_total" "Records that share consumers accepted.",
    ShareReleased "share_records_released_total" "Records that share consumers released, or held when their session ended.",
    ShareRejected "share_records_rejected_total" "Records that share consumers rejected.",
    ShareRenewed "share_records_renewed_total" "Acquisition locks that share consumers renewed.",
    ShareExpired "share_locks_expired_total" "Acquisition locks that expired.",
    ShareExhausted "share_records_exhausted_total" "Records that reached the limit of their delivery count.",
    ShareWrites "share_state_writes_total" "Writes of share partitions to the share coordinator.",
    ShareWritesFailed "share_state_writes_failed_total" "Writes to the share coordinator that it did not confirm.",
    Partitions "partitions" "Partitions this core owns.",
    Leaders "leader_partitions" "Partitions this core leads.",
    UnderReplicated "under_replicated_partitions" "Partitions this core leads that have a replica which is not in sync.",
    UnderMinIsr "under_min_isr_leader_partitions" "Partitions this core leads with fewer replicas in sync than min.insync.replicas. They refuse acks=all.",
    CutOffLeaders "cut_off_leader_partitions" "Partitions this core leads that refuse clients, because neither the controller nor an in-sync follower is in contact.",
    IsrShrinks "isr_shrinks_total" "Times that the controller removed lagging followers from an ISR at this leader's request.",
    IsrExpansions "isr_expansions_total" "Times that the controller added a follower to an ISR at this leader's request.",
    IsrUpdatesFailed "isr_updates_failed_total" "ISR changes of this leader that the controller refused.",
    ProduceWaiting "produce_waiting_batches" "Batches that are in the log and wait for followers: those with acks=all, and those of coordinators.",
    FollowerPartitions "follower_partitions" "Partitions that this core copies from another broker.",
    FollowerFailedPartitions "follower_failed_partitions" "Followed partitions that this node cannot store, for example because a batch is too large or the namespace is full. The log names them.",
    FollowerLagMax "follower_lag_max" "The largest distance between the leader's high watermark and the end of a followed partition, in offsets.",
    FollowerUnreachableLeaders "follower_unreachable_leaders" "Brokers that lead a partition of this core, and whose last connection has failed.",
    FollowerFetches "follower_fetches_total" "Fetch requests sent to leaders.",
    FollowerBytes "follower_bytes_total" "Bytes of batches copied from leaders.",
    FollowerTruncations "follower_truncations_total" "Times that a follower removed records which its leader does not have.",
    FollowerEmptyEpochs "follower_empty_epochs_total" "Times that a follower removed a leader epoch in which it had no record.",
    FollowerRestarts "follower_log_restarts_total" "Times that a follower emptied a log to continue at another offset, such as the leader's log start.",
    FollowerThrottledBytes "follower_throttled_bytes_total" "Copied bytes that count towards `follower.replication.throttled.rate`.",
    LeaderThrottledBytes "leader_throttled_bytes_total" "Bytes for followers that count towards `leader.replication.throttled.rate`.",
    FollowerYields "follower_yields_total" "Times that a follower which is not in sync gave way to clients.",
    FetchRedirects "fetch_redirects_total" "Times that a leader sent a consumer to a replica in the consumer's rack.",
    RepairPatchedBytes "repair_patched_bytes_total" "Bytes that were fetched from a leader to replace damaged ones.",
    RepairTruncations "repair_truncations_total" "Times that a damaged or suspect replica dropped records to fetch them again.",
    StaleRefills "stale_refills_total" "Times that a stale replica of a compacted topic emptied its log to fill it anew.",
    FollowerRemoteStates "follower_remote_states_total" "Times that a follower loaded epochs and producers from tiered storage.",
    FollowerRemoteStateErrors "follower_remote_state_errors_total" "Failed tries of a follower to load its state from tiered storage.",
    RemoteFetchTimeouts "tier_fetch_timeouts_total" "Times that a partition answered a fetch without records, because tiered storage was too slow.",
    EvictedSegments "tier_evicted_segments_total" "Copied segments that were deleted before their local retention had passed, because the namespace was nearly full.",
    Commits "log_commits_total" "Completed journal commits.",
    CommitBytes "log_commit_bytes_total" "Bytes of completed journal commits.",
    Flushes "device_flushes_total" "Completed flushes.",
    DeviceWrites "device_writes_total" "Completed writes.",
    DeviceWriteBytes "device_write_bytes_total" "Bytes of completed writes.",
    DeviceReads "device_reads_total" "Completed reads.",
    DeviceReadBytes "device_read_bytes_total" "Bytes of completed reads.",
    DeviceTrimBytes "device_trim_bytes_total" "Bytes of completed trims.",
    DeviceErrors "device_errors_total" "Device operations that failed or timed out.",
    DevicePunted "device_punted_total" "io_uring requests that the kernel ran in worker threads, which is slow.",
    DeviceKelvin "device_temperature_kelvin" "The drive's composite temperature. With SPDK only.",
    DeviceWarning "device_critical_warning" "The drive's Critical Warning bits. With SPDK only; any value other than 0 needs attention.",
    DeviceSpare "device_available_spare_percent" "The drive's remaining spare capacity. With SPDK only.",
    DeviceWear "device_endurance_used_percent" "The used part of the drive's life, by its own estimate. With SPDK only.",
    DeviceMediaErrors "device_media_errors_total" "Unrecovered errors in the drive's whole life. With SPDK only.",
    ReadsCorrupt "log_corrupt_reads_total" "Reads of stored data that failed its checksum.",
    ScrubReadBytes "scrub_read_bytes_total" "Bytes that the scrub has read.",
    ScrubCycleBegan "scrub_cycle_began_seconds" "The Unix time at which the last complete cycle of the scrub began. 0 until this process has completed one.",
    ScrubDamagedOffsets "scrub_damaged_offsets" "Offsets whose records the scrub cannot read. The log file names their topics.",
    ScrubRepairs "scrub_repairs_total" "Damaged indexes and copies of state that the scrub has stored again.",
    ScrubFailedRepairs "scrub_failed_repairs_total" "Damaged indexes and state that the scrub could not repair.",
    JournalUsed "journal_used_bytes" "Bytes of the journal in use.",
    JournalCapacity "journal_capacity_bytes" "Bytes of the journal.",
    BlockCacheUsed "block_cache_used_bytes" "Memory with blocks that were written last, or read ahead for consumers.",
    BlockCacheCapacity "block_cache_capacity_bytes" "The present limit of that memory. It grows with its use unless tail_cache or read_cache is set.",
    NamespaceUsed "namespace_used_bytes" "Bytes of this core's extents and checkpoints.",
    NamespaceFree "namespace_free_bytes" "Free bytes that this core has taken for its partitions, with its reserves.",
    NamespaceCapacity "namespace_capacity_bytes" "Bytes of the whole namespace; for a file, the size to which it can grow. Only core 0 has a value.",
    NamespaceTaken "namespace_taken_bytes" "Bytes of the whole namespace that are in use or kept in reserve. Producers are refused when this reaches the capacity. Only core 0 has a value.",
    NamespaceStopped "namespace_stopped" "1 after an error has stopped the namespace.",
    CleanerPasses "cleaner_passes_total" "Passes of the log cleaner whose result is durable.",
    CleanerInterruptedPasses "cleaner_interrupted_passes_total" "Passes that ended early because their log changed, for example by DeleteRecords.",
    CleanerFailedPasses "cleaner_failed_passes_total" "Passes that failed. The log file says why.",
    CleanerRunningPasses "cleaner_running_passes" "1 while this core cleans a log.",
    CleanerIoBytes "cleaner_io_bytes_total" "Bytes that completed passes have read and written.",
    CleanerRemovedBytes "cleaner_removed_bytes_total" "Bytes by which passes have shrunk their logs.",
    CleanerRemovedRecords "cleaner_removed_records_total" "Records that passes have removed.",
    CleanerMaxDirtyPercent "cleaner_max_dirty_percent" "The highest dirty share among the compacted logs of this core, when the cleaner last looked for work. Uncleanable logs do not count.",
    CleanerUncleanablePartitions "cleaner_uncleanable_partitions" "Partitions of this core whose last pass failed.",
    CleanerUncleanableBytes "cleaner_uncleanable_bytes" "Dirty bytes in the partitions whose last pass failed.",
    CleanerLastRun "cleaner_last_run_unix_milliseconds" "When the cleaner last looked for work. Core 0 sets it. 0 if it never did.",
    HandoffSent "handoff_sent_total" "Messages to other cores.",
    HandoffWakes "handoff_wakes_total" "Sleeping cores woken by this one.",
    HandoffNoCredit "handoff_no_credit_total" "Turns after which the ring to another core was full.",
    OffloadJobs "offload_jobs_total" "Jobs given to helper threads.",
    OffloadWaiting "offload_waiting" "Jobs that helper threads have not finished.",
    LinkUp "link_up" "1 while the control plane is connected.",
    LinkContact "link_last_contact_unix_milliseconds" "When the control plane last sent something. 0 if it never did.",
    LinkSent "link_sent_bytes_total" "Bytes to the control plane.",
    LinkForwarded "link_forwarded_bytes" "Bytes of forwarded requests that are not answered yet.",
    LinkNoCredit "link_no_credit_total" "Requests that had to wait until the control plane had answered others.",
    LinkDropped "link_dropped_total" "Messages dropped because the control plane did not read. Clients ask for these topics again.",
    LinkReceived "link_received_bytes_total" "Bytes from the control plane.",
    LogLinesDropped "log_lines_dropped_total" "Lines of the text log that were dropped because its reader was too slow.",
}

impl Counter {
    /// What a drive tells about itself. Only core 0 asks, and some drives tell nothing.
    pub const HEALTH: [Counter; 5] = [
        Counter::DeviceMediaErrors,
        Counter::DeviceKelvin,
        Counter::DeviceWarning,
        Counter::DeviceSpare,
        Counter::DeviceWear,
    ];

    pub fn is_total(self) -> bool {
        self.name().ends_with("_total")
    }
}

metrics! {
    /// A distribution of durations. In addition, there is one for the requests of each API.
    Histogram:
    Turn "loop_turn_seconds" "Turns that did some work.",
    TurnOnCpu "loop_slow_turn_on_cpu_seconds" "CPU time of turns above 1 ms.",
    Commit "log_commit_seconds" "From closing a commit to its completion.",
    Append "log_append_seconds" "From the append of a batch to its acknowledgement.",
    DeviceRead "device_read_seconds" "From submitting a read to its completion.",
    Offload "offload_seconds" "From submitting a job to its result.",
    StepDevice "loop_step_device_seconds" "Time that a turn spent with the device, if 100 us or more.",
    StepNet "loop_step_net_seconds" "Time that a turn spent receiving or sending, if 100 us or more.",
    StepSession "loop_step_session_seconds" "Time that a turn spent decoding or encoding requests, if 100 us or more.",
    StepHandoff "loop_step_handoff_seconds" "Time that a turn spent with messages of other cores, if 100 us or more.",
    StepPartition "loop_step_partition_seconds" "Time that a turn spent with partitions, if 100 us or more.",
    StepLog "loop_step_log_seconds" "Time that a turn spent in the log, if 100 us or more.",
    StepTimers "loop_step_timers_seconds" "Time that a turn spent with timers, if 100 us or more.",
    StepLink "loop_step_link_seconds" "Time that a turn spent with the control plane, if 100 us or more.",
}

/// The number of API keys with their own distribution. The last one also counts all higher keys.
const API_KEYS: usize = 128;
/// The error codes that are counted for each API.
pub const ERROR_CODES: Range<i16> = -1..191;
const ERROR_WORDS: usize = (ERROR_CODES.end - ERROR_CODES.start) as usize;

const HEADER_WORDS: usize = 8;
const MAGIC: u64 = u64::from_be_bytes(*b"polluxco");
/// In place of `MAGIC` while a core sets its old counters to zero.
const CLEARING: u64 = 1;
const COUNTERS_AT: usize = HEADER_WORDS;
const API_ERRORS_AT: usize = COUNTERS_AT + Counter::ALL.len();
/// A bit for each API that has had an error. A reader skips the pages with the error codes of the others.
const HAS_ERRORS_AT: usize = API_ERRORS_AT + API_KEYS;
const WORD_BITS: usize = u64::BITS as usize;
/// For each distribution, the sum, the largest value and the count. They are apart from the buckets, so that a reader
/// sees which distributions are empty without reading their buckets: reading a page that was never written takes
/// memory.
const HEADS_AT: usize = HAS_ERRORS_AT + API_KEYS / WORD_BITS;
const DISTRIBUTIONS: usize = Histogram::ALL.len() + API_KEYS;
const BUCKETS_AT: usize = HEADS_AT + DISTRIBUTIONS * HEAD_WORDS;
const ERROR_CODES_AT: usize = BUCKETS_AT + DISTRIBUTIONS * BUCKETS;
const WORDS_PER_BLOCK: usize = crate::BLOCK_SIZE / size_of::<u64>();
/// The pages of one core. They are whole blocks, so two cores never write to the same cache line.
const CORE_WORDS: usize = (ERROR_CODES_AT + API_KEYS * ERROR_WORDS).next_multiple_of(WORDS_PER_BLOCK);

/// The mapping with the pages of all cores, for example `arena::SharedPages`.
pub type Words = Arc<dyn AsRef<[AtomicU64]> + Send + Sync>;

/// The size of a mapping for this many cores. Unused pages take no memory.
pub fn mapping_bytes(cores: usize) -> usize {
    cores * CORE_WORDS * size_of::<u64>()
}

/// Memory from the heap, for tests and for a node without a file for its counters.
pub fn heap_words(cores: usize) -> Words {
    Arc::new((0..cores * CORE_WORDS).map(|_| AtomicU64::new(0)).collect::<Box<[AtomicU64]>>())
}

/// A hash of the names of all counters and histograms in their order.
fn fingerprint() -> u64 {
    let names = Counter::ALL.iter().map(|c| c.name()).chain(Histogram::ALL.iter().map(|h| h.name()));
    // FNV-1a.
    names.flat_map(|name| name.bytes().chain([0])).fold(0xCBF2_9CE4_8422_2325 ^ BUCKETS as u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01B3)
    })
}

/// The counters of one core, for writing. They stay on the thread that has created them. Clones write to the same
/// counters.
#[derive(Clone)]
pub struct CoreCounters {
    words: Words,
    start: usize,
    /// Makes the type not `Send`, because two writing threads would lose counts.
    on_its_thread: PhantomData<Rc<()>>,
}

impl CoreCounters {
    /// Sets all counters of `core` to zero. Called by that core's thread.
    pub fn new(words: Words, core: CoreId) -> CoreCounters {
        let start = usize::from(core.0) * CORE_WORDS;
        let all = (*words).as_ref();
        assert!(all.len() >= start + CORE_WORDS, "the mapping has no pages for core {core}");
        let page = &all[start..start + CORE_WORDS];
        // A new mapping is zero already, and even reading its pages would take memory. A mapping of an earlier run is
        // set to zero. If this process ends before that is complete, CLEARING makes the next run begin again.
        if page[0].load(Relaxed) != 0 {
            page[0].store(CLEARING, Relaxed);
            page.iter().skip(1).for_each(|word| word.store(0, Relaxed));
        }
        page[1].store(fingerprint(), Relaxed);
        page[2].store(u64::from(core.0), Relaxed);
        page[0].store(MAGIC, Release);
        CoreCounters { words, start, on_its_thread: PhantomData }
    }

    /// For several counters at once: to find the core's pages takes longer than to count.
    #[inline]
    pub fn page(&self) -> CounterPage<'_> {
        CounterPage(&(*self.words).as_ref()[self.start..self.start + CORE_WORDS])
    }

    #[inline]
    pub fn add(&self, counter: Counter, by: u64) {
        self.page().add(counter, by);
    }

    pub fn subtract(&self, gauge: Counter, by: u64) {
        debug_assert!(!gauge.is_total(), "a total never falls");
        self.page().raise(COUNTERS_AT + gauge as usize, by.wrapping_neg());
    }

    pub fn set(&self, gauge: Counter, value: u64) {
        debug_assert!(!gauge.is_total(), "a total is only added to");
        self.page().0[COUNTERS_AT + gauge as usize].store(value, Relaxed);
    }

    pub fn get(&self, counter: Counter) -> u64 {
        self.page().0[COUNTERS_AT + counter as usize].load(Relaxed)
    }

    pub fn record(&self, histogram: Histogram, took: Duration) {
        self.page().record(histogram, took);
    }

    /// Counts an answered request. `failed` says whether the answer has an error. The call takes 96 instructions: 6 ns
    /// if the counters are in the CPU's caches, and 60 ns if not (`cargo run --release -p pollux-perf --bin counting`).
    pub fn record_request(&self, api_key: i16, took: Duration, failed: bool) {
        let (api, page) = (api_index(api_key), self.page());
        page.record_in(Histogram::ALL.len() + api, took, 1);
        if failed {
            page.raise(API_ERRORS_AT + api, 1);
        }
    }

    /// Counts a response that has these error codes.
    #[cold]
    pub fn record_errors(&self, api_key: i16, codes: impl IntoIterator<Item = i16>) {
        let api = api_index(api_key);
        let page = self.page();
        for code in codes.into_iter().filter(|code| ERROR_CODES.contains(code)) {
            page.raise(error_index(api, code), 1);
        }
        page.0[HAS_ERRORS_AT + api / WORD_BITS].fetch_or(1 << (api % WORD_BITS), Relaxed);
    }
}

/// The pages of one core, for writing.
#[derive(Clone, Copy)]
pub struct CounterPage<'a>(&'a [AtomicU64]);

impl CounterPage<'_> {
    #[inline]
    fn raise(self, index: usize, by: u64) {
        let word = &self.0[index];
        // There is only one writer, so a plain load and store are enough.
        word.store(word.load(Relaxed).wrapping_add(by), Relaxed);
    }

    #[inline]
    pub fn add(self, counter: Counter, by: u64) {
        self.raise(COUNTERS_AT + counter as usize, by);
    }

    #[inline]
    pub fn record(self, histogram: Histogram, took: Duration) {
        self.record_in(histogram as usize, took, 1);
    }

    /// Records the same time `count` times.
    #[inline]
    pub fn record_many(self, histogram: Histogram, took: Duration, count: u64) {
        self.record_in(histogram as usize, took, count);
    }

    #[inline]
    fn record_in(self, distribution: usize, took: Duration, count: u64) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let head = HEADS_AT + distribution * HEAD_WORDS;
        self.raise(head + histogram::SUM, nanos.wrapping_mul(count));
        let largest = &self.0[head + histogram::LARGEST];
        if nanos > largest.load(Relaxed) {
            largest.store(nanos, Relaxed);
        }
        self.raise(head + histogram::COUNT, count);
        self.raise(BUCKETS_AT + distribution * BUCKETS + histogram::bucket(nanos), count);
    }
}

fn api_index(api_key: i16) -> usize {
    usize::try_from(api_key).unwrap_or(API_KEYS).min(API_KEYS - 1)
}

fn error_index(api: usize, code: i16) -> usize {
    ERROR_CODES_AT + api * ERROR_WORDS + (code - ERROR_CODES.start) as usize
}

/// The counters of one core, for reading.
#[derive(Clone)]
pub struct CoreReadings {
    words: Words,
    start: usize,
}

/// The counters of all cores that have started. Empty if another build has written the mapping.
pub fn readings(words: &Words) -> Vec<CoreReadings> {
    let all = (**words).as_ref();
    let cores = all.chunks_exact(CORE_WORDS).enumerate();
    cores
        .filter(|(core, page)| {
            page[0].load(Acquire) == MAGIC
                && page[1].load(Relaxed) == fingerprint()
                && page[2].load(Relaxed) == *core as u64
        })
        .map(|(core, _)| CoreReadings { words: words.clone(), start: core * CORE_WORDS })
        .collect()
}

impl CoreReadings {
    fn words(&self) -> &[AtomicU64] {
        &(*self.words).as_ref()[self.start..self.start + CORE_WORDS]
    }

    pub fn core(&self) -> CoreId {
        CoreId((self.start / CORE_WORDS) as u16)
    }

    pub fn get(&self, counter: Counter) -> u64 {
        self.words()[COUNTERS_AT + counter as usize].load(Relaxed)
    }

    pub fn histogram(&self, histogram: Histogram) -> HistogramSnapshot {
        self.distribution(histogram as usize)
    }

    /// The durations of the requests of an API.
    pub fn requests(&self, api_key: i16) -> HistogramSnapshot {
        self.distribution(Histogram::ALL.len() + api_index(api_key))
    }

    /// How many requests of an API were answered with an error.
    pub fn request_errors(&self, api_key: i16) -> u64 {
        self.words()[API_ERRORS_AT + api_index(api_key)].load(Relaxed)
    }

    /// Each error code that responses of an API have had, with the number of these responses.
    pub fn errors_by_code(&self, api_key: i16) -> Vec<(i16, u64)> {
        let api = api_index(api_key);
        let words = self.words();
        if words[HAS_ERRORS_AT + api / WORD_BITS].load(Relaxed) & (1 << (api % WORD_BITS)) == 0 {
            return Vec::new();
        }
        let counts = ERROR_CODES.map(|code| (code, words[error_index(api, code)].load(Relaxed)));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    fn distribution(&self, number: usize) -> HistogramSnapshot {
        let (head, buckets) = (HEADS_AT + number * HEAD_WORDS, BUCKETS_AT + number * BUCKETS);
        HistogramSnapshot::read(&self.words()[head..head + HEAD_WORDS], &self.words()[buckets..buckets + BUCKETS])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_see_what_each_core_wrote() {
        let words = heap_words(3);
        let (a, c) = (CoreCounters::new(words.clone(), CoreId(0)), CoreCounters::new(words.clone(), CoreId(2)));
        a.add(Counter::Turns, 5);
        a.clone().add(Counter::Turns, 1);
        c.add(Counter::Turns, 10);
        c.set(Counter::Connections, 7);
        c.subtract(Counter::Connections, 3);
        c.record(Histogram::Turn, Duration::from_micros(10));
        c.record_request(3, Duration::from_millis(1), true);
        c.record_request(i16::MAX, Duration::from_millis(1), false);
        c.record_request(-1, Duration::from_millis(1), false);
        c.record_errors(127, [-2, -1, 190, 191]);
        c.record_errors(127, [190]);
        let seen = readings(&words);
        assert_eq!(seen[1].errors_by_code(127), [(-1, 1), (190, 2)]);
        assert_eq!(seen[1].errors_by_code(126), []);
        assert_eq!(seen.iter().map(CoreReadings::core).collect::<Vec<_>>(), [CoreId(0), CoreId(2)]);
        assert_eq!(seen.iter().map(|core| core.get(Counter::Turns)).sum::<u64>(), 16);
        assert_eq!(seen[1].get(Counter::Connections), 4);
        assert_eq!(seen[1].histogram(Histogram::Turn).count(), 1);
        assert_eq!((seen[1].requests(3).count(), seen[1].request_errors(3)), (1, 1));
        assert_eq!((seen[1].requests(500).count(), seen[1].request_errors(500)), (2, 0));
        assert_eq!(seen[0].requests(3).count(), 0);
    }

    #[test]
    fn a_new_run_starts_at_zero_and_another_layout_is_not_read() {
        let words = heap_words(1);
        CoreCounters::new(words.clone(), CoreId(0)).add(Counter::Turns, 5);
        let again = CoreCounters::new(words.clone(), CoreId(0));
        assert_eq!(again.get(Counter::Turns), 0);
        (*words).as_ref()[1].store(1, Relaxed);
        assert!(readings(&words).is_empty());
        assert_eq!(mapping_bytes(1) % crate::BLOCK_SIZE, 0);
    }

    #[test]
    fn names_are_distinct_and_tell_totals_from_gauges() {
        let mut names: Vec<_> = Counter::ALL.iter().map(|c| c.name()).collect();
        names.extend(Histogram::ALL.iter().map(|h| h.name()));
        names.sort_unstable();
        assert!(names.windows(2).all(|pair| pair[0] != pair[1]));
        for counter in Counter::ALL {
            assert!(counter.help().ends_with('.'));
        }
        assert!(Counter::Turns.is_total() && !Counter::Connections.is_total());
        assert!(Histogram::ALL.iter().all(|h| h.name().ends_with("_seconds") && h.help().ends_with('.')));
    }
}
