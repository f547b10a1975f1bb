//! Which objects a segment has, and their keys. Keys do not have the prefix from the settings.

use base::{Offset, PartitionId, PartitionIndex, TopicId, is_valid_topic_name};
use std::ops::Range;
use tier_link::{RemoteSegment, SegmentId};

/// `LocalTieredStorage` keeps everything in this folder, and fails on unknown files when it traverses it.
const LOCAL_FOLDER: &str = "kafka-tiered-storage";
const CHECKSUMS_FOLDER: &str = "pollux-checksums";
/// For partitions whose folder in `LOCAL_FOLDER` would have a name that file systems refuse.
const LONG_NAMES_FOLDER: &str = "pollux-long-names";
const FILE_NAME_BYTES_MAX: usize = 255;
const ID_CHARACTERS: usize = 22;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// That of Aiven's plugin for Kafka.
    Aiven,
    /// That of Kafka's `LocalTieredStorage`.
    Local,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum IndexKind {
    Offset,
    Time,
    Producers,
    Epochs,
    Transactions,
}

impl IndexKind {
    /// In the order of the variants, which is also their order in stored objects.
    pub const ALL: [IndexKind; 5] =
        [IndexKind::Offset, IndexKind::Time, IndexKind::Producers, IndexKind::Epochs, IndexKind::Transactions];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectKind {
    Log,
    /// Only in the local layout. An empty transaction index has no object.
    Index(IndexKind),
    /// All indexes, in Aiven's layout.
    Indexes,
    Manifest,
    /// Only for segments that Pollux wrote.
    Checksums,
}

impl ObjectKind {
    fn suffix(self) -> &'static str {
        match self {
            ObjectKind::Log => "log",
            ObjectKind::Index(IndexKind::Offset) => "index",
            ObjectKind::Index(IndexKind::Time) => "timeindex",
            ObjectKind::Index(IndexKind::Producers) => "snapshot",
            ObjectKind::Index(IndexKind::Epochs) => "leader_epoch_checkpoint",
            ObjectKind::Index(IndexKind::Transactions) => "txnindex",
            ObjectKind::Indexes => "indexes",
            ObjectKind::Manifest => "rsm-manifest",
            ObjectKind::Checksums => "checksums",
        }
    }

    /// Whether each complete segment has this object, whoever wrote it.
    pub fn is_required(self) -> bool {
        !matches!(self, ObjectKind::Checksums | ObjectKind::Index(IndexKind::Transactions))
    }
}

/// Where the bytes of an index lie.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexLocation {
    pub object: ObjectKind,
    /// `None` for the whole object.
    pub range: Option<Range<u64>>,
}

/// What a key says about its segment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName {
    pub topic_name: String,
    pub partition: PartitionId,
    pub base: Offset,
    pub id: SegmentId,
}

impl SegmentName {
    pub fn of(segment: &RemoteSegment) -> SegmentName {
        let topic_name = segment.topic_name.clone();
        SegmentName { topic_name, partition: segment.partition, base: segment.base, id: segment.id }
    }
}

impl Layout {
    /// All objects that a segment can have, in the order of their deletion.
    pub fn objects(self) -> &'static [ObjectKind] {
        match self {
            Layout::Aiven => &[ObjectKind::Manifest, ObjectKind::Log, ObjectKind::Indexes, ObjectKind::Checksums],
            Layout::Local => &[
                ObjectKind::Index(IndexKind::Producers),
                ObjectKind::Log,
                ObjectKind::Index(IndexKind::Offset),
                ObjectKind::Index(IndexKind::Time),
                ObjectKind::Index(IndexKind::Epochs),
                ObjectKind::Index(IndexKind::Transactions),
                ObjectKind::Checksums,
            ],
        }
    }

    /// The object that Pollux and Kafka's plugins write after all others.
    pub fn final_object(self) -> ObjectKind {
        self.objects()[0]
    }

    pub fn key(self, segment: &RemoteSegment, kind: ObjectKind) -> String {
        self.key_of(&SegmentName::of(segment), kind)
    }

    pub fn key_of(self, name: &SegmentName, kind: ObjectKind) -> String {
        format!("{}/{:020}-{}.{}", self.folder(name, kind), name.base.0, name.id.0, kind.suffix())
    }

    fn folder(self, name: &SegmentName, kind: ObjectKind) -> String {
        let topic_name = &name.topic_name;
        let PartitionId { topic, index } = name.partition;
        match (self, kind) {
            (_, ObjectKind::Checksums) => format!("{CHECKSUMS_FOLDER}/{topic_name}/{index}-{topic}"),
            (Layout::Aiven, _) => format!("{topic_name}-{topic}/{index}"),
            (Layout::Local, _) => match format!("{topic_name}-{index}-{topic}") {
                folder if folder.len() <= FILE_NAME_BYTES_MAX => format!("{LOCAL_FOLDER}/{folder}"),
                _ => format!("{LONG_NAMES_FOLDER}/{topic_name}/{index}-{topic}"),
            },
        }
    }

    /// Each key of a topic with this name begins with one of these texts. Keys of other topics may do so too.
    pub fn topic_prefixes(self, topic_name: &str) -> Vec<String> {
        let checksums = format!("{CHECKSUMS_FOLDER}/{topic_name}/");
        match self {
            Layout::Aiven => vec![format!("{topic_name}-"), checksums],
            Layout::Local => {
                vec![format!("{LOCAL_FOLDER}/{topic_name}-"), format!("{LONG_NAMES_FOLDER}/{topic_name}/"), checksums]
            }
        }
    }

    /// The inverse of `key_of`. Returns `None` for every other key.
    pub fn parse_key(self, key: &str) -> Option<(SegmentName, ObjectKind)> {
        let (folder, file) = key.rsplit_once('/')?;
        let (stem, suffix) = file.split_once('.')?;
        let kind = *self.objects().iter().find(|kind| kind.suffix() == suffix)?;
        let (base, id) = stem.split_once('-')?;
        let (topic_name, partition) = parse_folder(folder)?;
        let name = SegmentName {
            topic_name: topic_name.to_owned(),
            partition,
            base: Offset(base.parse().ok()?),
            id: SegmentId(id.parse().ok()?),
        };
        (self.key_of(&name, kind) == key).then_some((name, kind))
    }
}

fn parse_folder(folder: &str) -> Option<(&str, PartitionId)> {
    let (top, rest) = folder.split_once('/')?;
    let (topic_name, index, topic) = if [LOCAL_FOLDER, CHECKSUMS_FOLDER, LONG_NAMES_FOLDER].contains(&top) {
        let (before, topic) = split_topic_id(rest)?;
        let (topic_name, index) = before.rsplit_once(['-', '/'])?;
        (topic_name, index, topic)
    } else {
        let (topic_name, topic) = split_topic_id(top)?;
        (topic_name, rest, topic)
    };
    let index = PartitionIndex(index.parse().ok().filter(|index| *index >= 0)?);
    is_valid_topic_name(topic_name).then_some((topic_name, PartitionId { topic, index }))
}

/// Splits `TEXT-ID`. Both parts may contain dashes.
fn split_topic_id(text: &str) -> Option<(&str, TopicId)> {
    let (before, id) = text.split_at_checked(text.len().checked_sub(ID_CHARACTERS)?)?;
    Some((before.strip_suffix('-')?, TopicId(id.parse().ok()?)))
}
