//! The partitions to read, and the offsets where reading begins and ends.

use base::{SortedMap, SortedSet};
use client::records::{Reader, ReaderOptions};
use client::{ClientError, Cluster, OffsetSpec, SeekPosition, TopicPartition};
use terminal::{CommandError, CommandResult, note, parse_position};

pub(super) type Offsets = SortedMap<TopicPartition, i64>;

#[derive(clap::Args, Debug)]
pub(super) struct SelectionArgs {
    /// One or more topics
    #[arg(required = true, value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Where to begin in each partition. The committed offsets of a group come first [default: start]
    #[arg(long, value_name = "POSITION", value_parser = parse_position, allow_negative_numbers = true)]
    from: Option<SeekPosition>,
    /// Stop before this position, or at the present end if that comes first [default: wait for new records]
    #[arg(long, value_name = "POSITION", value_parser = parse_position, allow_negative_numbers = true)]
    until: Option<SeekPosition>,
    /// Read only these partitions, such as 0,2
    #[arg(short, long, value_name = "NUMBER", value_delimiter = ',', conflicts_with = "group")]
    partition: Vec<i32>,
    /// Hide the records of open and aborted transactions
    #[arg(long)]
    read_committed: bool,
}

/// The positions become offsets once, when the command starts. So a rebalance does not move them.
pub(super) struct Selection {
    args: SelectionArgs,
    from: Offsets,
    until: Option<Offsets>,
}

impl SelectionArgs {
    pub fn resolve(mut self, cluster: &mut Cluster) -> CommandResult<Selection> {
        if self.is_reversed() {
            return Err(CommandError::Usage("--until lies before --from; swap them".to_owned()));
        }
        let mut properties = cluster.config().properties().clone();
        self.read_committed |= match properties.take_word("isolation.level").as_deref() {
            None | Some("read_uncommitted") => false,
            Some("read_committed") => true,
            Some(_) => Err(ClientError::usage("set isolation.level to read_committed or read_uncommitted"))?,
        };
        let from = match (self.from, properties.take_word("auto.offset.reset").as_deref()) {
            (Some(from), _) => from,
            (None, None | Some("earliest")) => SeekPosition::Start,
            (None, Some("latest")) => SeekPosition::End,
            (None, Some(_)) => Err(ClientError::usage("set auto.offset.reset to earliest or latest, or add --from"))?,
        };
        let partitions = self.partitions(cluster)?;
        let end = if self.read_committed { OffsetSpec::StableEnd } else { OffsetSpec::End };
        // An offset or a time may lie inside an open transaction.
        let is_absolute = matches!(from, SeekPosition::Offset(_) | SeekPosition::Time(_));
        let from = client::offsets_at(cluster, &partitions, from, if is_absolute { OffsetSpec::End } else { end })?;
        if let Some(SeekPosition::Offset(wanted)) = self.from {
            let moved = from.iter().filter(|(_, offset)| **offset != wanted);
            moved.for_each(|(partition, offset)| warn_of_jump(partition, wanted, *offset));
        }
        let until = self.until.map(|until| client::offsets_at(cluster, &partitions, until, end)).transpose()?;
        Ok(Selection { args: self, from, until })
    }

    /// The order of two positions of different kinds depends on the partition.
    fn is_reversed(&self) -> bool {
        use SeekPosition::{AfterStart, BeforeEnd, End, Offset, Start, Time};
        match self.from.zip(self.until) {
            Some((Offset(from), Offset(until)) | (Time(from), Time(until)) | (AfterStart(from), AfterStart(until))) => {
                from > until
            }
            Some((BeforeEnd(from), BeforeEnd(until))) => from < until,
            Some((End, Start | BeforeEnd(1..)) | (AfterStart(1..), Start)) => true,
            _ => false,
        }
    }

    fn partitions(&self, cluster: &mut Cluster) -> client::ClientResult<Vec<TopicPartition>> {
        let mut partitions = SortedSet::new();
        for name in &self.topics {
            let topic = cluster.topic(name)?;
            if self.partition.is_empty() {
                partitions.extend(topic.topic_partitions());
            }
            for index in &self.partition {
                if let Some(error) = topic.leader(*index).err().filter(|error| !error.is_retriable()) {
                    return Err(error);
                }
                partitions.insert(TopicPartition::new(name, *index));
            }
        }
        Ok(Vec::from_iter(partitions))
    }
}

impl Selection {
    pub fn has_chosen_start(&self) -> bool {
        self.args.from.is_some()
    }

    pub fn has_end(&self) -> bool {
        self.until.is_some()
    }

    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.from.keys().cloned().collect()
    }

    /// A group drops a deleted topic without a word.
    pub fn ensure_topics_exist(&self, cluster: &mut Cluster) -> client::ClientResult<()> {
        self.args.partitions(cluster).map(drop)
    }

    /// A partition that is younger than the command has only new records, so both its positions are the offset 0.
    pub fn reader(&self, partitions: &[TopicPartition], committed: &Offsets) -> Reader {
        let mut reader = Reader::new(ReaderOptions { read_committed: self.args.read_committed, ..Default::default() });
        for key in partitions {
            let from = committed.get(key).or(self.from.get(key)).copied().unwrap_or(0);
            let until = self.until.as_ref().map(|until| until.get(key).copied().unwrap_or(0));
            reader.assign(&key.topic, key.partition, from, until);
        }
        reader
    }

    /// The reader reports a cluster that is away, so an error here only postpones the search.
    pub fn add_new_partitions(&mut self, cluster: &mut Cluster, reader: &mut Reader) {
        let found = cluster.within(std::time::Duration::ZERO, |cluster| self.args.partitions(cluster));
        for key in found.unwrap_or_default() {
            self.from.entry(key).or_insert_with_key(|key| {
                reader.assign(&key.topic, key.partition, 0, None);
                0
            });
        }
    }
}

pub(super) fn warn_of_jump(partition: &TopicPartition, from: i64, to: i64) {
    note(&format!("warning: {} has no offset {from}; reading goes on at {to}", partition.subject()));
}
