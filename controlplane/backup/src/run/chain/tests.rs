use super::*;
use crate::format::point::{Partition, Topic};
use crate::run::pruning::Pruning;
use crate::run::renewal::copy_again;
use crate::scan::{Cursor, scan};
use std::path::Path;

const SERIES: &str = "forever";

/// A chain whose topics have one partition each. Their ids make a point of 400 topics large enough for a base.
fn chain_with(store: &Store, topics: u64) -> Chain<'_> {
    let mut chain = Chain::open(store).unwrap();
    let mut random = base::Random::from_seed(1);
    for index in 0..topics {
        let mut partition = Partition::default();
        copy_again(&mut partition, &mut chain.point.next_copy);
        let id = format!("{:x}{:x}", random.below(u64::MAX), random.below(u64::MAX));
        chain.point.topics.insert(index.to_string(), Topic { id, partitions: vec![partition], ..Topic::default() });
    }
    chain
}

/// Each offset of a partition stands for one byte.
fn append(chain: &mut Chain<'_>, topic: u64, count: i64) {
    let name = topic.to_string();
    let partition = &chain.point.topics[&name].partitions[0];
    let offsets = partition.log.end..partition.log.end + count;
    let batches = offsets.clone().map(|offset| offset as u8).collect();
    let position = chain.add(SERIES, Chunk { copy: partition.copy, offsets: offsets.clone(), batches });
    let partition = &mut chain.point.topics.get_mut(&name).unwrap().partitions[0];
    partition.series = SERIES.to_owned();
    partition.marks.add(offsets.start, position, count as u64);
    partition.log.end = offsets.end;
}

fn conclude(chain: &mut Chain<'_>) {
    chain.conclude(chain.point.number as i64, |_| ()).unwrap();
}

#[track_caller]
fn assert_whole(store: &Store, number: u64) {
    let point = Points::list(store).unwrap().read(number).unwrap();
    let mut cursors: Vec<_> = point.partitions().map(|partition| Cursor { partition, next: 0 }).collect();
    let damages = scan(store, &point, &mut cursors, &mut |_, chunk| {
        assert!(chunk.offsets.map(|offset| offset as u8).eq(chunk.batches.iter().copied()));
        Ok(())
    });
    assert!(damages.unwrap().is_empty() && cursors.iter().all(Cursor::is_done), "point {number}");
}

fn keys(store: &Store, prefix: &str) -> Vec<String> {
    store.list(prefix).unwrap().into_iter().map(|object| object.key).collect()
}

fn damaged_topics(chain: &Chain<'_>) -> Vec<String> {
    chain.point.topics.iter().filter(|(_, it)| it.partitions[0].is_damaged).map(|(name, _)| name.clone()).collect()
}

fn remove(folder: &Path, key: &str) {
    std::fs::remove_file(folder.join(key)).unwrap();
}

#[test]
fn merges_keep_each_point_whole_and_the_retention_leaves_only_what_counts() {
    const POINTS: u64 = 45;
    let folder = tempfile::tempdir().unwrap();
    let store = Store::in_directory(folder.path());
    let mut chain = chain_with(&store, 3);
    for number in 1..=POINTS {
        append(&mut chain, number % 3, if number == 20 { 1 << 20 } else { 10 });
        conclude(&mut chain);
        if number % 7 == 0 {
            chain = Chain::open(&store).unwrap();
        }
    }
    [1, 16, 17, 19, 20, 21, 37, POINTS].into_iter().for_each(|number| assert_whole(&store, number));
    Pruning::new(&store).run(Duration::ZERO).unwrap();
    assert_whole(&store, POINTS);
    // The first 19 points, the large pack, the next 16 points, and the last 9.
    assert_eq!(keys(&store, "packs/").len(), 1 + 1 + 1 + 9);
}

#[test]
fn a_lost_pack_marks_the_partitions_that_begin_no_later() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::in_directory(folder.path());
    let mut chain = chain_with(&store, 4);
    for (topic, count) in [(0, 1 << 20), (1, 1 << 20), (2, 10), (3, 10)] {
        append(&mut chain, topic, count);
        conclude(&mut chain);
    }
    let key = |position| chain.point.pack_key(SERIES, position).unwrap();
    assert!(damaged_topics(&Chain::open(&store).unwrap()).is_empty());
    remove(folder.path(), &key(0));
    assert_eq!(damaged_topics(&Chain::open(&store).unwrap()), ["0"]);
    remove(folder.path(), &key(2));
    assert_eq!(damaged_topics(&Chain::open(&store).unwrap()), ["0", "1", "2"]);

    // A merge notices it too, and the point remembers it, because the merged pack exists.
    append(&mut chain, 3, 1 << 20);
    conclude(&mut chain);
    assert_eq!(damaged_topics(&Chain::open(&store).unwrap()), ["0", "1", "2"]);
}

#[test]
fn a_base_stays_while_a_point_needs_it_and_a_lost_one_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::in_directory(folder.path());
    conclude(&mut chain_with(&store, 400));
    let mut chain = Chain::open(&store).unwrap();
    conclude(&mut chain);
    Pruning::new(&store).run(Duration::ZERO).unwrap();
    assert_eq!(keys(&store, "points/").len(), 1);
    assert_whole(&store, 2);
    let first = keys(&store, "bases/");
    assert_eq!(first.len(), 1);

    let object = std::fs::read(folder.path().join(&first[0])).unwrap();
    remove(folder.path(), &first[0]);
    conclude(&mut chain);
    assert_whole(&store, 3);
    std::fs::write(folder.path().join(&first[0]), object).unwrap();
    Pruning::new(&store).run(Duration::ZERO).unwrap();
    assert!(matches!(&keys(&store, "bases/")[..], [only] if *only != first[0]));
}
