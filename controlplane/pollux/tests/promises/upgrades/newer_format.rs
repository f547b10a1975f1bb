//! The start and every tool name a media format that is newer than their own, and leave the namespace alone.

use crate::promises::executable::Executable;
use crate::promises::stored::{Ending, StoredDirectory};
use base::BLOCK_SIZE;
use nvme_format::superblock::{MEDIA_FORMAT, media_format};
use std::fs;
use std::os::unix::fs::FileExt;

/// Where a superblock has its format.
const FORMAT_AT: usize = 8;

#[test]
fn a_newer_format_is_named_and_left_alone() {
    let data = StoredDirectory { format: MEDIA_FORMAT, ending: Ending::Stopped }.unpack();
    let namespace = data.path().join("namespace");
    let mut bytes = fs::read(&namespace).expect("read");
    let is_superblock =
        |block: &[u8]| block.starts_with(b"POLLUXSB") && (0..4).any(|copy| media_format(block, copy).is_some());
    let file = fs::File::options().write(true).open(&namespace).expect("opened");
    let blocks = (0..).step_by(BLOCK_SIZE).zip(bytes.as_chunks_mut::<BLOCK_SIZE>().0);
    for (position, block) in blocks.filter(|(_, block)| is_superblock(block.as_slice())) {
        block[FORMAT_AT..][..4].copy_from_slice(&(MEDIA_FORMAT + 1).to_le_bytes());
        nvme_format::crc::seal_block(block);
        file.write_all_at(block, position).expect("written");
    }
    let assert_named = |text: &str| {
        assert!(
            text.contains(&format!("media format {}", MEDIA_FORMAT + 1)) && text.contains("newer release"),
            "{text}"
        );
        assert!(!text.contains("intact superblock") && !text.contains("replace-device"), "{text}");
    };

    let pollux = Executable::current();
    let mut node = pollux.spawn(&["start"], data.path(), 1);
    assert_eq!(node.wait_for_failure(), 65);
    assert_named(&node.log());
    let [path, segment, other] = ["", "segment", "other"].map(|name| data.path().join(name).display().to_string());
    let device = format!("device={:?}", namespace.display().to_string());
    for (words, code) in [
        (&["check", &path][..], 4),
        (&["repair", &path], 4),
        (&["repair", &path, "--accept-loss"], 4),
        (&["dump", &path, "superblock"], 4),
        (&["dump", &path, "partitions"], 4),
        (&["export", &path, "plain-0", &segment], 4),
        (&["import", &path, "late-1", "/dev/null"], 4),
        (&["doctor", &path], 0),
        (&["format", "--data", &other, "--set", &device], 78),
    ] {
        let outcome = pollux.run(words);
        assert_eq!(outcome.code, code, "{words:?}: {}", outcome.log);
        assert_named(&(outcome.out + &outcome.log));
    }
    assert!(fs::read(&namespace).expect("read") == bytes, "the namespace was changed");
}
