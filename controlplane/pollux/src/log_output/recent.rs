//! The last lines of this process, for `pollux cluster bundle`. The thread that writes the log keeps them.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Mutex;

const LINES_MAX: usize = 1000;
/// A longer line is cut.
const LINE_BYTES_MAX: usize = 1000;
const NO_PANIC: &str = "keeping a line cannot panic";

static LINES: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());

/// The standard error. It gets each line in one call.
pub(super) struct RememberingStderr;

impl Write for RememberingStderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        remember(&mut LINES.lock().expect(NO_PANIC), &String::from_utf8_lossy(bytes));
        io::stderr().write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

fn remember(lines: &mut VecDeque<String>, line: &str) {
    if lines.len() == LINES_MAX {
        lines.pop_front();
    }
    // A line ends at a space, because a part of a URL could not be told from a password in it.
    let kept = match line.len() > LINE_BYTES_MAX {
        true => line[..line.floor_char_boundary(LINE_BYTES_MAX)].rsplit_once(' ').map_or("", |(words, _)| words),
        false => line.trim_end(),
    };
    lines.push_back(kept.to_owned());
}

pub(super) fn lines() -> Vec<String> {
    LINES.lock().expect(NO_PANIC).iter().cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_lines_stay_and_a_long_one_is_cut_between_words() {
        let mut lines = VecDeque::new();
        (0..LINES_MAX).for_each(|number| remember(&mut lines, &format!("{number}\n")));
        remember(&mut lines, &format!("at https://user:{}@host\n", "ü".repeat(LINE_BYTES_MAX)));
        assert_eq!((lines.len(), lines[0].as_str(), lines[LINES_MAX - 1].as_str()), (LINES_MAX, "1", "at"));
    }
}
