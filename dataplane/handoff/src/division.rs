//! Takes the part of a command out that concerns a partition which moves to another core
//! (dataplane/DRIVES.md#moves-between-cores).

use crate::command::*;
use crate::fetched::FetchEntry;
use crate::follower_round::FollowerCommand;
use base::PartitionId;

/// What `divide` makes of a command.
#[derive(Debug)]
pub enum Division {
    /// The command does not name the partition.
    Stays(Command),
    /// All of it has to go to the core of the partition.
    Goes(Command),
    /// The first one stays, and the second one goes. Each has its own outcome.
    Both(Command, Command),
}

/// Takes the entries of the partition out of `$command`, and makes a command of them with `$rest` of its fields.
macro_rules! divide {
    ($kind:ident, $command:ident . $list:ident, $is_its:expr, { $($rest:tt)* }) => {{
        match $command.$list.iter().filter(|entry| $is_its(*entry)).count() {
            0 => Division::Stays(Command::$kind($command)),
            count if count == $command.$list.len() => Division::Goes(Command::$kind($command)),
            _ => {
                let $list = $command.$list.extract_if(.., |entry| $is_its(&*entry)).collect();
                let part = $kind { $list, $($rest)* ..$command };
                Division::Both(Command::$kind($command), Command::$kind(part))
            }
        }
    }};
}

/// A read of stored ranges and a request of a coordinator are never cut in two.
pub fn divide(command: Command, partition: PartitionId) -> Division {
    match command {
        Command::Produce(mut it) => divide!(Produce, it.entries, |entry: &ProduceEntry| entry.partition == partition, {
            transactional_id: it.transactional_id.clone(),
            answers: Vec::new(),
        }),
        Command::Fetch(mut it) => divide!(Fetch, it.entries, |entry: &FetchEntry| entry.partition == partition, {
            read_from: it.read_from.clone(),
            follower: it.follower.as_ref().map(|follower| FollowerCommand::boxed(follower.fetch)),
        }),
        Command::ListOffsets(mut it) => {
            divide!(ListOffsets, it.entries, |entry: &ListOffsetsEntry| entry.partition == partition, {})
        }
        Command::EpochEnds(mut it) => {
            divide!(EpochEnds, it.entries, |entry: &EpochEndsEntry| entry.partition == partition, {})
        }
        Command::DeleteRecords(mut it) => {
            divide!(DeleteRecords, it.entries, |entry: &DeleteRecordsEntry| entry.partition == partition, {})
        }
        Command::DescribeProducers(mut it) => {
            divide!(DescribeProducers, it.entries, |entry: &DescribeProducersEntry| entry.partition == partition, {})
        }
        // The old core still has to describe its drive.
        Command::DescribeLogs(mut it) if it.lists_futures && it.partitions.contains(&partition) => {
            it.partitions.retain(|id| *id != partition);
            let part = DescribeLogs { lists_futures: false, partitions: vec![partition], ..it };
            Division::Both(Command::DescribeLogs(it), Command::DescribeLogs(part))
        }
        Command::DescribeLogs(mut it) => divide!(DescribeLogs, it.partitions, |id: &PartitionId| *id == partition, {}),
        _ if command.find_partition(|id| *id == partition).is_some() => Division::Goes(command),
        _ => Division::Stays(command),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::PendingRequestId;
    use base::{CoreId, PartitionIndex};

    #[test]
    fn the_entries_of_one_partition_leave_and_keep_their_order() {
        let id = |index| PartitionId { index: PartitionIndex(index), ..PartitionId::default() };
        let request_id = PendingRequestId { core: CoreId(1), slot: 2, generation: 3 };
        let command = |indexes: &[i32]| {
            Command::DescribeLogs(DescribeLogs {
                request_id,
                lists_futures: false,
                partitions: indexes.iter().copied().map(id).collect(),
            })
        };
        assert!(matches!(divide(command(&[1, 2]), id(3)), Division::Stays(_)));
        assert!(matches!(divide(command(&[3, 3]), id(3)), Division::Goes(_)));
        let Division::Both(stays, goes) = divide(command(&[2, 3, 1]), id(3)) else { panic!("it names others too") };
        let [Command::DescribeLogs(first), Command::DescribeLogs(second)] = [&stays, &goes] else { unreachable!() };
        assert_eq!([&first.partitions[..], &second.partitions[..]], [&[id(2), id(1)][..], &[id(3)]]);
        assert_eq!(goes.request_id(), Some(request_id));
    }
}
