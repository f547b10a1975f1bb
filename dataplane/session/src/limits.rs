//! Limits of a core's sessions, apart from those that Kafka has a setting for.

use std::time::Duration;

/// How many bits of a fetch session's id name its core.
pub(crate) const FETCH_SESSION_ID_CORE_BITS: u32 = base::CORES_MAX.ilog2();

/// A fetch session may be evicted when it was not used for this long, or when it is this old. This is Kafka's
/// `min.incremental.fetch.session.eviction.ms`.
pub(crate) const FETCH_SESSION_IDLE_BEFORE_EVICTION: Duration = Duration::from_secs(120);

/// Memory of the consumers' fetch sessions on one core. With more, the largest one ends.
pub(crate) const FETCH_SESSIONS_BYTES_MAX: usize = 256 << 20;

/// Partitions in the sessions of all followers on one core, at about 250 bytes each. A session that exceeds this ends.
pub(crate) const FOLLOWED_PARTITIONS_MAX: usize = 1_000_000;

/// Partitions of a follower's request that a core enters into the session at once. It takes about 0.1 us for each.
pub(crate) const FOLLOWER_ITEMS_A_STEP: usize = 1024;

/// A new high watermark or log start waits this long for records, with which it reaches a follower at no cost.
pub(crate) const FOLLOWER_OFFSETS_DELAY: Duration = Duration::from_millis(10);

/// A session notes at most this often that its follower fetches.
pub(crate) const FOLLOWER_ALIVE_INTERVAL: Duration = Duration::from_millis(100);

/// Partitions in the share sessions of one core, at about 100 bytes each. A session that exceeds this ends.
pub(crate) const SHARE_SESSION_PARTITIONS_MAX: usize = 1_000_000;
/// Ranges of offsets with one kind of acknowledgement, for one partition. None has so many records in flight.
pub(crate) const ACKNOWLEDGED_RANGES_MAX: usize = 50_000;
/// The same for all partitions of a request, at 24 bytes each.
pub(crate) const ACKNOWLEDGED_RANGES_A_REQUEST: usize = 1_000_000;
/// A helper thread reads a longer ShareFetch or ShareAcknowledge.
pub(crate) const SHARE_REQUEST_ON_THE_LOOP_BYTES: usize = 4 << 10;

/// Linux joins whole TCP segments into packets of up to 64 KiB (GSO). This many bytes fit into one such packet, on loopback
/// and at an MTU of 1,500. Windows are multiples of this size, because a few more bytes would cost another packet.
const PACKET_BYTES: u32 = 62 << 10;

/// Records of a response are read into memory in windows of this size.
pub(crate) const WINDOW_BYTES: u32 = base::limits::RESPONSE_WINDOW as u32 / PACKET_BYTES * PACKET_BYTES;

/// Ranges in a response that name records by their place on the device, at about 100 bytes each. Further records take
/// one range for each partition, so a client that asks for much and takes little holds little.
pub(crate) const STORED_RANGES_MAX: usize = 512;

/// The memory of the spare lists for the parts of responses, and of those for the pieces of windows. Each has room for
/// two lists of 4,096 small batches.
pub(crate) const SPARE_PARTS_BYTES: usize = 1536 << 10;

/// Ranges that a core reads for one window. It takes about 2 us for each.
pub(crate) const WINDOW_RANGES_MAX: usize = 64;

/// The window for a client whose socket was full. Most of a larger one would have to be dropped again.
pub(crate) const WINDOW_BYTES_SLOW: u32 = PACKET_BYTES;

/// The network gets at most this many bytes of a connection before it has sent them. That is a window, and some room for
/// the header of its response.
pub(crate) const SEND_AHEAD_BYTES: usize = base::limits::RESPONSE_WINDOW;

/// While a socket is full, the network keeps a copy of the next bytes to send, at most this many. A closing
/// connection keeps up to `UNREAD_BYTES_MAX`.
pub const FULL_SOCKET_BYTES: usize = 4 << 10;

/// While the network has this many unsent bytes of a connection, no further request of the connection begins. So a
/// client that sends requests and reads nothing takes this much memory and one response.
pub const UNREAD_BYTES_MAX: usize = 16 << 10;

/// How long a client may take to send a request, from its first byte to its last.
pub const FRAME_TIME_MAX: Duration = Duration::from_secs(60);

/// The same while receive memory is short.
pub(crate) const FRAME_TIME_SHORT_MEMORY: Duration = Duration::from_secs(2);

/// While others wait for memory for large requests, a large request has to arrive at a steady pace. One that is shorter
/// than this has to come as fast as one of this size: 8 MiB within `FRAME_TIME_MAX` are 140 KB/s.
pub(crate) const PACED_REQUEST_BYTES_MIN: usize = 8 << 20;

/// While memory is short, a client that sends too slowly is looked for this often.
pub(crate) const SLOW_CLIENT_INTERVAL: Duration = Duration::from_millis(50);

/// Produce requests that are evaluated at once on one connection. With more, the client is not read.
pub(crate) const PIPELINED_PRODUCES_MAX: usize = 64;

/// Partitions in one command. A core takes up to 5 us for each, and nothing may hold a loop for more than 200 us.
pub const ENTRIES_A_COMMAND: usize = 32;

/// Batches of an ordinary Produce that a core appends at once: on the direct path, or for one command. It takes up to
/// 3 us for each.
pub const BATCHES_AT_ONCE: usize = 64;

/// Batches in an ordinary Produce. The loop reads one in 0.1 us. A request with more takes the general path.
pub const ORDINARY_BATCHES_MAX: usize = 1024;

/// So many batches on the direct path count as a further request towards `REQUESTS_A_TURN`.
pub(crate) const BATCHES_A_REQUEST: usize = 4;

/// Finished ordinary Produce requests whose memory a core keeps. Each has about 100 bytes for each of its batches.
pub(crate) const SPARE_PRODUCES_MAX: usize = 1024;

/// The same for requests with more than `BATCHES_AT_ONCE` batches.
pub(crate) const SPARE_LONG_PRODUCES_MAX: usize = 32;

/// Lists of answered Produce commands that a core keeps. Each has about 200 bytes for each of its batches.
pub(crate) const SPARE_COMMANDS_MAX: usize = 256;

/// Outstanding commands of a Produce with more than `ITEMS_ON_THE_LOOP_MAX` partitions. With several, one commit of a
/// journal gets many of its batches.
pub const PRODUCE_COMMANDS_MAX: usize = 16;

/// Elements in the arrays of a request, or partitions in a response, that a loop handles itself. A helper thread
/// handles requests with more.
pub const ITEMS_ON_THE_LOOP_MAX: usize = 256;

/// The same for the partitions of a Fetch. One without news takes a tenth of the time of the others.
pub const FETCHED_ON_THE_LOOP_MAX: usize = 1024;

/// A fetch asks the core of a partition for this long after that core's last answer, even without news. A core that
/// hangs publishes nothing, so its partitions would look quiet for ever.
pub(crate) const QUIET_CORE_TRUSTED_FOR: Duration = Duration::from_secs(5);

/// Waiting fetches that one turn answers after news of their partitions.
pub(crate) const WOKEN_FETCHES_A_TURN: usize = 32;

/// Producers in one DescribeProducers response, which then has 300 MB. A request may name a partition many times.
pub const DESCRIBED_PRODUCERS_MAX: usize = 8_000_000;

/// In a long fetch response, records of a partition are copied if they have at most this many bytes. So the records in
/// memory that are not copied, at most `RESPONSE_WINDOW` bytes, have no more parts than a loop handles at once.
pub(crate) const COPIED_RECORDS_MAX: usize = base::limits::RESPONSE_WINDOW / ITEMS_ON_THE_LOOP_MAX;

/// If the view has more topics, a helper thread makes responses about all of them.
pub(crate) const TOPICS_ON_THE_LOOP_MAX: usize = 32;

/// The event loop builds a Metadata response with at most so many topics and partitions. A helper thread builds larger
/// ones, because the response has many fields for each.
pub(crate) const DESCRIBED_ON_THE_LOOP_MAX: usize = 64;

/// The first buffer for a request that arrived in part. Its size quadruples as bytes really come, so a client that
/// announces much and sends little takes little memory.
pub(crate) const PARTIAL_FRAME_BYTES_FIRST: usize = 16 << 10;

/// How long a request waits for the control plane if its client sends no more. It may be a JoinGroup that waits for
/// other members. Nearly always the client is gone, and the request only keeps its socket open.
pub const FINISHED_PEER_TIME_MAX: Duration = Duration::from_secs(5);

/// How long after a start requests about the cluster wait for this node to be unfenced. Then they are answered from the
/// saved view.
pub const UNFENCED_TIME_MAX: Duration = Duration::from_secs(10);

/// How long a request waits for a control plane that is down (dataplane/README.md rule 20).
pub(crate) const FORWARD_WAIT_MAX: Duration = Duration::from_secs(10);

/// Bytes of the requests on one core that wait so.
pub(crate) const FORWARD_WAIT_BYTES_MAX: usize = 4 << 20;

/// Topics of which a connection remembers that it may write them, at 16 bytes each. Further ones are decided each time.
pub(crate) const REMEMBERED_TOPICS_MAX: usize = 1024;

/// A connection remembers what was decided about a client id or a transactional id of up to this length.
pub(crate) const REMEMBERED_TEXT_BYTES_MAX: usize = 512;

/// The other cores learn within this time what a client has used of its quota.
pub(crate) const QUOTA_REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// Quotas in one message to another core.
pub(crate) const QUOTA_USES_A_REPORT: usize = 128;

/// When the time of a turn is shared out among its requests, so many bytes weigh as much as a further request.
pub(crate) const BYTES_LIKE_A_REQUEST: usize = 16 << 10;

/// The most that such a weight pays of a turn. A longer turn has had other work, for example for followers.
pub(crate) const REQUEST_SHARE_MAX: Duration = Duration::from_micros(100);

/// What the muted connections of one core may have sent ahead. With more, the one with the most bytes ends.
pub(crate) const MUTED_BYTES_MAX: usize = 64 << 20;

/// Requests that begin on a core in one turn. The others begin in the next turn.
pub const REQUESTS_A_TURN: usize = 64;

/// A client of a listener with SASL has this long for its first frame.
pub const FIRST_LOGIN_FRAME_TIME_MAX: Duration = Duration::from_secs(30);

/// And this long for its whole login. A consumer of Kafka may take only one step of it in each call of `poll`.
pub const CLIENT_LOGIN_TIME_MAX: Duration = Duration::from_secs(600);

/// What the connections of one listener and core that have never logged in may have sent together.
pub const LOGINS_BYTES_MAX: usize = 16 << 20;

/// What each of them counts for beside its bytes. This limits their number.
pub(crate) const LOGIN_BYTES_MIN: usize = 1 << 10;

/// Timers that fire in one turn. The others fire in the next turn.
pub(crate) const TIMERS_A_TURN: usize = 32;

const _: () = {
    // The records that are being read, and the bytes that the network has.
    assert!(WINDOW_BYTES as usize + SEND_AHEAD_BYTES <= 2 * base::limits::RESPONSE_WINDOW);
    assert!(WINDOW_BYTES_SLOW <= WINDOW_BYTES && FULL_SOCKET_BYTES < UNREAD_BYTES_MAX);
};
