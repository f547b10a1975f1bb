//! Keeps the connections of a process to one target apart.
//!
//! SPDK returns an existing controller for a transport id and a host NQN that it knows, and ignores the host id. But
//! each namespace needs its own host id for its reservation. SPDK compares the TCP port as text, and has no option
//! against sharing. So each further connection writes the same port in another way, such as 04420.

use base::SortedSet;
use std::sync::{Mutex, MutexGuard};

const PORT_KEY: &str = "trsvcid:";
/// SPDK's limit for the text of a port.
const PORT_DIGITS_MAX: usize = 32;

fn in_use() -> MutexGuard<'static, SortedSet<String>> {
    static IN_USE: Mutex<SortedSet<String>> = Mutex::new(SortedSet::new());
    IN_USE.lock().expect("nothing panics under this lock")
}

/// A transport id as no other connection of this process writes it.
#[derive(Debug)]
pub(crate) struct Spelling {
    text: String,
    is_released_by_drop: bool,
}

impl Spelling {
    /// An id without a port stays as it is. If all spellings are in use, the port is too long, and SPDK refuses it.
    pub(crate) fn claim(transport: &str) -> Spelling {
        let Some((before, after)) = transport.split_once(PORT_KEY) else {
            return Spelling { text: transport.to_owned(), is_released_by_drop: false };
        };
        let digits = after.find(' ').unwrap_or(after.len());
        // A sign doubles the spellings, so that there are enough for the most drives of a node.
        let prefixes = (0..).flat_map(|count| {
            let zeroes = "0".repeat(count);
            let signed = (digits + count < PORT_DIGITS_MAX).then(|| format!("+{zeroes}"));
            std::iter::once(zeroes).chain(signed)
        });
        let mut in_use = in_use();
        let mut texts = prefixes.map(|prefix| format!("{before}{PORT_KEY}{prefix}{after}"));
        let text = texts.find(|text| in_use.insert(text.clone())).expect("the spellings have no end");
        Spelling { text, is_released_by_drop: true }
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// SPDK remembers an abandoned controller until the process ends.
    pub(crate) fn keep(&mut self) {
        self.is_released_by_drop = false;
    }
}

impl Drop for Spelling {
    fn drop(&mut self) {
        if self.is_released_by_drop {
            in_use().remove(&self.text);
        }
    }
}
