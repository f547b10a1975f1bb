//! Compares the checks with Kafka's. BatchVerdicts.java wrote down which batches Kafka's log accepts, and what it
//! stores.

use super::text::{load, unhex};
use base::{LeaderEpoch, Offset, WallMillis};
use pollux_batch::check::check_and_rebuild;
use pollux_batch::long_check::{CheckProgress, LongCheck};
use pollux_batch::{
    AppendOrigin, AppendRules, BatchHeader, BatchRefusal, BatchView, Codec, Compression, InflateLimits, TimestampType,
    inflate, stamp_offset,
};

const NOW: WallMillis = WallMillis(1_700_000_000_000);
const BASE: Offset = Offset(42);
const EPOCH: LeaderEpoch = LeaderEpoch(5);

/// Batches that are refused here, but not by Kafka: the case, Kafka's result, and ours.
const DIFFERENCES: [(&str, &str, &str); 6] = [
    // Kafka stores the batch, and the log has a gap in its offsets.
    ("numbered 1 in none", "NONE", "INVALID_RECORD"),
    // Kafka tries to renumber the records, and fails.
    ("numbered 1 in gzip", "UNKNOWN_SERVER_ERROR", "INVALID_RECORD"),
    // Kafka does not compare the length of a compressed record with its fields. Its consumers fail later.
    ("length too large in gzip", "NONE", "INVALID_RECORD"),
    ("length too small in gzip", "NONE", "INVALID_RECORD"),
    // The stream ends inside a member or a frame. Whether Java notices that depends on where its buffer ends.
    ("10 bytes of the second header in gzip", "NONE", "UNKNOWN_SERVER_ERROR"),
    ("a cut second frame in zstd", "NONE", "UNKNOWN_SERVER_ERROR"),
];

struct Case<'a> {
    name: &'a str,
    rules: AppendRules,
    sent: Vec<u8>,
    verdict: &'a str,
    named: Vec<u32>,
    stored: Vec<u8>,
}

fn parse(line: &str) -> Case<'_> {
    let fields: Vec<&str> = line.split('\t').collect();
    let [name, version, origin, topic, sent, verdict, named, stored] = fields[..] else { panic!("{line}") };
    let mut rules = AppendRules {
        origin: if origin == "CLIENT" { AppendOrigin::Client } else { AppendOrigin::Coordinator },
        batch_bytes_max: 1_048_588,
        segment_bytes: 1 << 30,
        inflate: InflateLimits { batch_bytes_max: 64 << 20, record_bytes_max: 2_147_483_639 },
        timestamp_type: TimestampType::CreateTime,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: 3_600_000,
        compacted: false,
        compression: None,
        zstd_allowed: version.parse::<u32>().expect("a version") >= 7,
    };
    for setting in topic.split(' ').filter(|setting| !setting.is_empty()) {
        let (key, value) = setting.split_once('=').expect("a setting");
        match key {
            "message.timestamp.type" => rules.timestamp_type = TimestampType::LogAppendTime,
            "message.timestamp.before.max.ms" => rules.timestamp_before_max_ms = value.parse().expect("a number"),
            "message.timestamp.after.max.ms" => rules.timestamp_after_max_ms = value.parse().expect("a number"),
            "cleanup.policy" => rules.compacted = value.contains("compact"),
            "max.message.bytes" => rules.batch_bytes_max = value.parse().expect("a number"),
            "max.decompressed.message.bytes" => rules.inflate.record_bytes_max = value.parse().expect("a number"),
            "compression.type" => rules.compression = Some(target(value)),
            _ => panic!("a setting without a rule: {setting}"),
        }
    }
    let named = named.split(',').filter(|index| !index.is_empty()).map(|index| index.parse().expect("an index"));
    Case { name, rules, sent: unhex(sent), verdict, named: named.collect(), stored: unhex(stored) }
}

fn target(name: &str) -> Compression {
    let codec = Codec::ALL.into_iter().find(|codec| codec.name() == name || name == "uncompressed");
    codec.expect("a codec").into()
}

fn error_name(refusal: &BatchRefusal) -> &'static str {
    match refusal {
        BatchRefusal::Corrupt(_) => "CORRUPT_MESSAGE",
        BatchRefusal::Records(_) if refusal.is_timestamp() => "INVALID_TIMESTAMP",
        BatchRefusal::Invalid(_) | BatchRefusal::Records(_) => "INVALID_RECORD",
        BatchRefusal::TooLarge { .. } | BatchRefusal::InflatesTooFar { .. } => "MESSAGE_TOO_LARGE",
        BatchRefusal::LargerThanSegment { .. } => "RECORD_LIST_TOO_LARGE",
        BatchRefusal::ZstdNotAllowed => "UNSUPPORTED_COMPRESSION_TYPE",
        BatchRefusal::UnknownCodec(_) | BatchRefusal::Undecodable(_) => "UNKNOWN_SERVER_ERROR",
    }
}

#[test]
fn every_batch_is_judged_and_stored_as_by_kafka() {
    let text = String::from_utf8(load("verdicts.tsv")).expect("text");
    let mut wrong = Vec::new();
    let mut differences = 0;
    for case in text.lines().map(parse) {
        let result = check_and_rebuild(&case.sent, None, &case.rules, NOW);
        let mut stepwise = LongCheck::new(case.sent.clone().into(), None, case.rules, NOW);
        let mut nanos = usize::MAX;
        if matches!(stepwise.advance(&mut nanos), CheckProgress::Done) {
            assert_eq!(stepwise.into_outcome().is_ok(), result.is_ok(), "{} in steps", case.name);
        }
        let (verdict, named) = match &result {
            Ok(_) => ("NONE", Vec::new()),
            Err(refusal @ BatchRefusal::Records(records)) => {
                (error_name(refusal), records.iter().map(|record| record.index).collect())
            }
            Err(refusal) => (error_name(refusal), Vec::new()),
        };
        if let Some((_, kafkas, ours)) = DIFFERENCES.iter().find(|(name, ..)| *name == case.name) {
            assert_eq!((case.verdict, verdict), (*kafkas, *ours), "{}", case.name);
            differences += 1;
            continue;
        }
        if (case.verdict, &case.named) != (verdict, &named) {
            wrong.push(format!(
                "{}: Kafka {} {:?}, we {verdict} {named:?}: {:?}",
                case.name,
                case.verdict,
                case.named,
                result.err()
            ));
            continue;
        }
        if let Ok((mut batch, checked)) = result {
            let is_rebuilt = !case.sent.starts_with(&batch);
            stamp_offset(&mut batch, BASE, EPOCH);
            checked.timestamp.write(&mut batch, NOW);
            if !same_stored(&batch, &case.stored, is_rebuilt) {
                wrong.push(format!("{}: stored\n{:02x?}\nKafka\n{:02x?}", case.name, batch, case.stored));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(differences, DIFFERENCES.len());
}

/// The bytes have to be equal, unless another encoder has compressed them.
fn same_stored(ours: &[u8], kafkas: &[u8], rebuilt: bool) -> bool {
    let (our_view, _) = BatchView::parse(ours).expect("a batch");
    if !rebuilt || our_view.codec() == Ok(Codec::None) {
        return ours == kafkas;
    }
    let view = BatchView::parse_whole(kafkas).expect("a batch");
    our_view.check_crc().expect("its CRC");
    let but_bytes = |header: BatchHeader| BatchHeader { size: 0, crc: 0, ..header };
    let inflated = |view: &BatchView<'_>| inflate(view.codec().expect("a codec"), view.body(), 1 << 20);
    but_bytes(our_view.header()) == but_bytes(view.header()) && inflated(&our_view) == inflated(&view)
}
