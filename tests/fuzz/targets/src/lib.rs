//! Every decoder that meets bytes from outside, as a function of those bytes that asserts what must hold of any: it
//! never panics, never takes memory out of proportion to its input, what it accepts survives being written and read
//! again, and a borrowed view says what the owned form says.
//!
//! The libFuzzer executable in `../fuzz` calls the targets. So does `tests/short.rs`, which runs each of them on a
//! fixed count of seeded mutations. `sessions` goes further:
//! whole connections over the simulated network, beside a client that behaves (`tests/sessions.rs`). It knows only what
//! the rooms make public. Invariant: a target's outcome depends on its input alone, so that an input that failed can be
//! kept; those stand in `regressions/` by target and are run by `tests/short.rs`.
#![forbid(unsafe_code)]

pub mod batches;
pub mod checkpoints;
pub mod cleaning;
pub mod coordinate;
pub mod depth;
pub mod frames;
pub mod golden;
pub mod key_stores;
pub mod logins;
pub mod media;
pub mod memory;
pub mod messages;
pub mod metadata;
pub mod mutate;
pub mod options;
pub mod peers;
pub mod pushes;
pub mod replicas;
pub mod schema_records;
pub mod sessions;
pub mod socket;
pub mod stacks;
pub mod tiers;
pub mod tls_clients;
pub mod topic_requests;

/// A decoder that is fuzzed.
#[derive(Clone, Copy)]
pub struct Target {
    /// The name of the function, and of its corpus.
    pub name: &'static str,
    pub run: fn(&[u8]),
    /// Valid inputs, which the mutations start from.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Number of mutated inputs in the short run. Slow targets have fewer.
    pub short_runs: u32,
    pub exposure: Exposure,
}

/// Who can choose the input of a target.
#[derive(Clone, Copy)]
pub enum Exposure {
    /// Anybody who reaches a listener.
    BeforeLogin,
    /// A client that has logged in, another node, an operator, or damaged media.
    Inside,
}

impl Exposure {
    pub fn campaign_seconds(self) -> u32 {
        match self {
            Exposure::BeforeLogin => 300,
            Exposure::Inside => 30,
        }
    }
}

macro_rules! targets {
    ($($module:ident::$run:ident, $seeds:ident, $short_runs:literal, $exposure:ident;)*) => {
        /// All targets.
        pub const TARGETS: &[Target] = &[
            $(Target {
                name: stringify!($run),
                run: $module::$run,
                seeds: $module::$seeds,
                short_runs: $short_runs,
                exposure: Exposure::$exposure,
            }),*
        ];
    };
}

targets! {
    messages::request, request_seeds, 15000, BeforeLogin;
    messages::response, response_seeds, 15000, Inside;
    messages::message, message_seeds, 30000, Inside;
    messages::metadata_record, metadata_record_seeds, 15000, Inside;
    messages::coordinator_record, coordinator_record_seeds, 15000, Inside;
    messages::control_record, control_record_seeds, 6000, Inside;
    batches::record_batch, record_batch_seeds, 8000, Inside;
    batches::inner_records, inner_records_seeds, 4000, Inside;
    batches::compressed, compressed_seeds, 4000, Inside;
    cleaning::compacted_log, compacted_log_seeds, 4000, Inside;
    media::superblock, superblock_seeds, 3000, Inside;
    media::journal_commit, journal_commit_seeds, 10000, Inside;
    media::journal_record, journal_record_seeds, 30000, Inside;
    media::root, root_seeds, 5000, Inside;
    media::index_blocks, index_blocks_seeds, 2000, Inside;
    media::region_map, region_map_seeds, 10000, Inside;
    checkpoints::partition_blob, partition_blob_seeds, 30000, Inside;
    checkpoints::directory, directory_seeds, 20000, Inside;
    checkpoints::state_page, state_page_seeds, 10000, Inside;
    peers::link_up, link_up_seeds, 20000, Inside;
    peers::link_down, link_down_seeds, 15000, Inside;
    peers::saved_view, saved_view_seeds, 10000, Inside;
    replicas::quorum_directory, quorum_directory_seeds, 1500, Inside;
    replicas::quorum_message, quorum_message_seeds, 15000, Inside;
    replicas::quorum_conversation, quorum_conversation_seeds, 1000, Inside;
    metadata::metadata_log, metadata_log_seeds, 2000, Inside;
    metadata::controller_request, controller_request_seeds, 1000, Inside;
    coordinate::offsets_partition, offsets_partition_seeds, 1500, Inside;
    coordinate::group_request, group_request_seeds, 1500, Inside;
    options::setting_value, setting_value_seeds, 30000, Inside;
    options::setting_changes, setting_changes_seeds, 2000, Inside;
    options::config_file, config_file_seeds, 1500, Inside;
    pushes::client_metrics, client_metrics_seeds, 2000, Inside;
    schema_records::schema_record, schema_record_seeds, 3000, Inside;
    key_stores::jks_store, jks_store_seeds, 600, Inside;
    key_stores::pkcs12_store, pkcs12_store_seeds, 200, Inside;
    key_stores::pem_store, pem_store_seeds, 500, Inside;
    key_stores::certificate, certificate_seeds, 2000, BeforeLogin;
    key_stores::principal_rules, principal_rules_seeds, 1500, Inside;
    key_stores::tls_handshake, tls_handshake_seeds, 400, BeforeLogin;
    tls_clients::certificate_chain, certificate_chain_seeds, 200, BeforeLogin;
    tls_clients::tls_records, tls_records_seeds, 200, BeforeLogin;
    socket::connection, connection_seeds, 300, Inside;
    logins::plain_message, plain_message_seeds, 1500, BeforeLogin;
    logins::scram_client_first, scram_client_first_seeds, 1500, BeforeLogin;
    logins::scram_client_final, scram_client_final_seeds, 1500, BeforeLogin;
    logins::bearer_message, bearer_message_seeds, 600, BeforeLogin;
    logins::token_header, token_header_seeds, 600, BeforeLogin;
    logins::login_frames, login_frames_seeds, 600, BeforeLogin;
    logins::sasl_response, sasl_response_seeds, 1500, Inside;
    logins::scram_server_first, scram_server_first_seeds, 1500, Inside;
    logins::scram_server_final, scram_server_final_seeds, 500, Inside;
    logins::jaas_text, jaas_text_seeds, 1500, Inside;
    logins::signing_keys, signing_keys_seeds, 500, Inside;
    logins::token_claims, token_claims_seeds, 1500, BeforeLogin;
    logins::login_connection, login_connection_seeds, 100, BeforeLogin;
    tiers::tier_frame, tier_frame_seeds, 5000, Inside;
    tiers::tier_metadata, tier_metadata_seeds, 2000, Inside;
    tiers::tier_object, tier_object_seeds, 5000, Inside;
    frames::ethernet_frame, ethernet_frame_seeds, 30000, BeforeLogin;
    stacks::tcp_stack, tcp_stack_seeds, 4000, BeforeLogin;
}

pub fn find_target(name: &str) -> Option<&'static Target> {
    TARGETS.iter().find(|target| target.name == name)
}
