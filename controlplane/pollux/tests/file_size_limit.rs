//! A namespace that grows to the limit of `ulimit -f` is full, and the node goes on.

use crate::common::{PATIENCE, Running, until};
use base::WallMillis;
use harness::produce::one_record_at;
use perf::client::produce_request;
use wire::ErrorCode;

/// Above the size of a new file, and below the namespace's largest size.
const LIMIT_MIB: u64 = 150;

#[test]
fn a_namespace_at_the_limit_refuses_records_and_no_process_ends() {
    let folder = tempfile::tempdir().unwrap();
    let limit = format!("--fsize={}", LIMIT_MIB << 20);
    let mut node = Running::start_under(&folder.path().join("data"), &["prlimit", &limit]).ready();
    harness::topics::prepare_topic(node.address(), "large", 1, &[("retention.ms", "-1")]).unwrap();
    let request =
        produce_request("large", 0, one_record_at(WallMillis(4_000_000_000), &vec![7; 1_000_000]).into(), -1, PATIENCE);
    let mut client = node.client();
    let mut codes =
        (0..LIMIT_MIB).map(|_| client.call(11, &request).unwrap().responses[0].partition_responses[0].error_code);
    let refusal = codes.find(|code| *code != 0);
    assert_eq!(refusal, Some(ErrorCode::KafkaStorageError.code()));
    until("the reason in the log", || node.log().contains("the namespace cannot grow").then_some(()));
    node.stop();
}
