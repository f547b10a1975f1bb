//! The pages of one core. They begin with a hash of the catalog, so that no process misreads those of another build.

use crate::catalog::{Counter, Histogram};
use crate::histogram::{self, BUCKETS, HEAD_WORDS, HistogramSnapshot};
use base::CoreId;
use base::limits::ERROR_CODES;
use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::time::Duration;

/// The number of API keys with their own distribution. The last one also counts all higher keys.
const API_KEYS: usize = 128;
const ERROR_WORDS: usize = (ERROR_CODES.end - ERROR_CODES.start) as usize;

const HEADER_WORDS: usize = 8;
const MAGIC: u64 = u64::from_be_bytes(*b"polluxco");
/// In place of `MAGIC` while a core sets its old counters to zero.
const CLEARING: u64 = 1;
const COUNTERS_AT: usize = HEADER_WORDS;
const API_ERRORS_AT: usize = COUNTERS_AT + Counter::ALL.len();
/// A bit for each API that has had an error. A reader skips the pages with the error codes of the others.
const HAS_ERRORS_AT: usize = API_ERRORS_AT + API_KEYS;
const WORD_BITS: usize = u64::BITS as usize;
/// For each distribution, the sum, the largest value and the count. They are apart from the buckets, so that a reader
/// sees which distributions are empty without reading their buckets: reading a page that was never written takes
/// memory.
const HEADS_AT: usize = HAS_ERRORS_AT + API_KEYS / WORD_BITS;
const DISTRIBUTIONS: usize = Histogram::ALL.len() + API_KEYS;
const BUCKETS_AT: usize = HEADS_AT + DISTRIBUTIONS * HEAD_WORDS;
const ERROR_CODES_AT: usize = BUCKETS_AT + DISTRIBUTIONS * BUCKETS;
const WORDS_PER_BLOCK: usize = base::BLOCK_SIZE / size_of::<u64>();
/// The pages of one core. They are whole blocks, so two cores never write to the same cache line.
const CORE_WORDS: usize = (ERROR_CODES_AT + API_KEYS * ERROR_WORDS).next_multiple_of(WORDS_PER_BLOCK);

/// The mapping with the pages of all cores, for example `arena::SharedPages`.
pub type Words = Arc<dyn AsRef<[AtomicU64]> + Send + Sync>;

/// The size of a mapping for this many cores. Unused pages take no memory.
pub fn mapping_bytes(cores: usize) -> usize {
    cores * CORE_WORDS * size_of::<u64>()
}

/// Memory from the heap, for tests and for a node without a file for its counters.
pub fn heap_words(cores: usize) -> Words {
    Arc::new((0..cores * CORE_WORDS).map(|_| AtomicU64::new(0)).collect::<Box<[AtomicU64]>>())
}

/// A hash of the names of all counters and histograms in their order.
fn fingerprint() -> u64 {
    let names = Counter::ALL.iter().map(|c| c.name()).chain(Histogram::ALL.iter().map(|h| h.name()));
    // FNV-1a.
    names.flat_map(|name| name.bytes().chain([0])).fold(0xCBF2_9CE4_8422_2325 ^ BUCKETS as u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01B3)
    })
}

/// The counters of one core, for writing. They stay on the thread that has created them. Clones write to the same
/// counters.
#[derive(Clone)]
pub struct CoreCounters {
    words: Words,
    start: usize,
    /// Makes the type not `Send`, because two writing threads would lose counts.
    on_its_thread: PhantomData<Rc<()>>,
}

impl CoreCounters {
    /// Sets all counters of `core` to zero. Called by that core's thread.
    pub fn new(words: Words, core: CoreId) -> CoreCounters {
        let start = usize::from(core.0) * CORE_WORDS;
        let all = (*words).as_ref();
        assert!(all.len() >= start + CORE_WORDS, "the mapping has no pages for core {core}");
        let page = &all[start..start + CORE_WORDS];
        // A new mapping is zero already, and even reading its pages would take memory. A mapping of an earlier run is
        // set to zero. If this process ends before that is complete, CLEARING makes the next run begin again.
        if page[0].load(Relaxed) != 0 {
            page[0].store(CLEARING, Relaxed);
            page.iter().skip(1).for_each(|word| word.store(0, Relaxed));
        }
        page[1].store(fingerprint(), Relaxed);
        page[2].store(u64::from(core.0), Relaxed);
        page[0].store(MAGIC, Release);
        CoreCounters { words, start, on_its_thread: PhantomData }
    }

    /// For several counters at once: to find the core's pages takes longer than to count.
    #[inline]
    pub fn page(&self) -> CounterPage<'_> {
        CounterPage(&(*self.words).as_ref()[self.start..self.start + CORE_WORDS])
    }

    #[inline]
    pub fn add(&self, counter: Counter, by: u64) {
        self.page().add(counter, by);
    }

    pub fn subtract(&self, gauge: Counter, by: u64) {
        debug_assert!(!gauge.is_total(), "a total never falls");
        self.page().raise(COUNTERS_AT + gauge as usize, by.wrapping_neg());
    }

    pub fn set(&self, gauge: Counter, value: u64) {
        debug_assert!(!gauge.is_total(), "a total is only added to");
        self.page().0[COUNTERS_AT + gauge as usize].store(value, Relaxed);
    }

    pub fn get(&self, counter: Counter) -> u64 {
        self.page().0[COUNTERS_AT + counter as usize].load(Relaxed)
    }

    pub fn record(&self, histogram: Histogram, took: Duration) {
        self.page().record(histogram, took);
    }

    /// Counts an answered request. `failed` says whether the answer has an error. The call takes 96 instructions: 6 ns
    /// if the counters are in the CPU's caches, and 60 ns if not (`cargo run --release -p pollux-perf --bin counting`).
    #[inline]
    pub fn record_request(&self, api_key: i16, took: Duration, failed: bool) {
        let (api, page) = (api_index(api_key), self.page());
        page.record_in(Histogram::ALL.len() + api, took, 1);
        if failed {
            page.raise(API_ERRORS_AT + api, 1);
        }
    }

    /// Counts a response that has these error codes.
    #[cold]
    pub fn record_errors(&self, api_key: i16, codes: impl IntoIterator<Item = i16>) {
        let api = api_index(api_key);
        let page = self.page();
        for code in codes.into_iter().filter(|code| ERROR_CODES.contains(code)) {
            page.raise(error_index(api, code), 1);
        }
        page.0[HAS_ERRORS_AT + api / WORD_BITS].fetch_or(1 << (api % WORD_BITS), Relaxed);
    }
}

/// The pages of one core, for writing.
#[derive(Clone, Copy)]
pub struct CounterPage<'a>(&'a [AtomicU64]);

impl CounterPage<'_> {
    #[inline]
    fn raise(self, index: usize, by: u64) {
        let word = &self.0[index];
        // There is only one writer, so a plain load and store are enough.
        word.store(word.load(Relaxed).wrapping_add(by), Relaxed);
    }

    #[inline]
    pub fn add(self, counter: Counter, by: u64) {
        self.raise(COUNTERS_AT + counter as usize, by);
    }

    #[inline]
    pub fn record(self, histogram: Histogram, took: Duration) {
        self.record_in(histogram as usize, took, 1);
    }

    /// Records the same time `count` times.
    #[inline]
    pub fn record_many(self, histogram: Histogram, took: Duration, count: u64) {
        self.record_in(histogram as usize, took, count);
    }

    #[inline]
    fn record_in(self, distribution: usize, took: Duration, count: u64) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let head = HEADS_AT + distribution * HEAD_WORDS;
        self.raise(head + histogram::SUM, nanos.wrapping_mul(count));
        let largest = &self.0[head + histogram::LARGEST];
        if nanos > largest.load(Relaxed) {
            largest.store(nanos, Relaxed);
        }
        self.raise(head + histogram::COUNT, count);
        self.raise(BUCKETS_AT + distribution * BUCKETS + histogram::bucket(nanos), count);
    }
}

fn api_index(api_key: i16) -> usize {
    usize::try_from(api_key).unwrap_or(API_KEYS).min(API_KEYS - 1)
}

fn error_index(api: usize, code: i16) -> usize {
    ERROR_CODES_AT + api * ERROR_WORDS + (code - ERROR_CODES.start) as usize
}

/// The counters of one core, for reading.
#[derive(Clone)]
pub struct CoreReadings {
    words: Words,
    start: usize,
}

/// The counters of all cores that have started. Empty if another build has written the mapping.
pub fn readings(words: &Words) -> Vec<CoreReadings> {
    let all = (**words).as_ref();
    let cores = all.as_chunks::<CORE_WORDS>().0.iter().enumerate();
    cores
        .filter(|(core, page)| {
            page[0].load(Acquire) == MAGIC
                && page[1].load(Relaxed) == fingerprint()
                && page[2].load(Relaxed) == *core as u64
        })
        .map(|(core, _)| CoreReadings { words: words.clone(), start: core * CORE_WORDS })
        .collect()
}

impl CoreReadings {
    fn words(&self) -> &[AtomicU64] {
        &(*self.words).as_ref()[self.start..self.start + CORE_WORDS]
    }

    pub fn core(&self) -> CoreId {
        CoreId((self.start / CORE_WORDS) as u16)
    }

    pub fn get(&self, counter: Counter) -> u64 {
        self.words()[COUNTERS_AT + counter as usize].load(Relaxed)
    }

    pub fn histogram(&self, histogram: Histogram) -> HistogramSnapshot {
        self.distribution(histogram as usize)
    }

    /// The durations of the requests of an API.
    pub fn requests(&self, api_key: i16) -> HistogramSnapshot {
        self.distribution(Histogram::ALL.len() + api_index(api_key))
    }

    /// How many requests of an API were answered with an error.
    pub fn request_errors(&self, api_key: i16) -> u64 {
        self.words()[API_ERRORS_AT + api_index(api_key)].load(Relaxed)
    }

    /// Each error code that responses of an API have had, with the number of these responses.
    pub fn errors_by_code(&self, api_key: i16) -> Vec<(i16, u64)> {
        let api = api_index(api_key);
        let words = self.words();
        if words[HAS_ERRORS_AT + api / WORD_BITS].load(Relaxed) & (1 << (api % WORD_BITS)) == 0 {
            return Vec::new();
        }
        let counts = ERROR_CODES.map(|code| (code, words[error_index(api, code)].load(Relaxed)));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    fn distribution(&self, number: usize) -> HistogramSnapshot {
        let (head, buckets) = (HEADS_AT + number * HEAD_WORDS, BUCKETS_AT + number * BUCKETS);
        HistogramSnapshot::read(&self.words()[head..head + HEAD_WORDS], &self.words()[buckets..buckets + BUCKETS])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_see_what_each_core_wrote() {
        let words = heap_words(3);
        let (a, c) = (CoreCounters::new(words.clone(), CoreId(0)), CoreCounters::new(words.clone(), CoreId(2)));
        a.add(Counter::Turns, 5);
        a.clone().add(Counter::Turns, 1);
        c.add(Counter::Turns, 10);
        c.set(Counter::Connections, 7);
        c.subtract(Counter::Connections, 3);
        c.record(Histogram::Turn, Duration::from_micros(10));
        c.record_request(3, Duration::from_millis(1), true);
        c.record_request(i16::MAX, Duration::from_millis(1), false);
        c.record_request(-1, Duration::from_millis(1), false);
        c.record_errors(127, [-2, -1, 190, 191]);
        c.record_errors(127, [190]);
        let seen = readings(&words);
        assert_eq!(seen[1].errors_by_code(127), [(-1, 1), (190, 2)]);
        assert_eq!(seen[1].errors_by_code(126), []);
        assert_eq!(seen.iter().map(CoreReadings::core).collect::<Vec<_>>(), [CoreId(0), CoreId(2)]);
        assert_eq!(seen.iter().map(|core| core.get(Counter::Turns)).sum::<u64>(), 16);
        assert_eq!(seen[1].get(Counter::Connections), 4);
        assert_eq!(seen[1].histogram(Histogram::Turn).count(), 1);
        assert_eq!((seen[1].requests(3).count(), seen[1].request_errors(3)), (1, 1));
        assert_eq!((seen[1].requests(500).count(), seen[1].request_errors(500)), (2, 0));
        assert_eq!(seen[0].requests(3).count(), 0);
    }

    #[test]
    fn a_new_run_starts_at_zero_and_another_layout_is_not_read() {
        let words = heap_words(1);
        CoreCounters::new(words.clone(), CoreId(0)).add(Counter::Turns, 5);
        let again = CoreCounters::new(words.clone(), CoreId(0));
        assert_eq!(again.get(Counter::Turns), 0);
        (*words).as_ref()[1].store(1, Relaxed);
        assert!(readings(&words).is_empty());
        assert_eq!(mapping_bytes(1) % base::BLOCK_SIZE, 0);
    }

    #[test]
    fn names_are_distinct_and_tell_totals_from_gauges() {
        let mut names: Vec<_> = Counter::ALL.iter().map(|c| c.name()).collect();
        names.extend(Histogram::ALL.iter().map(|h| h.name()));
        names.sort_unstable();
        assert!(names.windows(2).all(|pair| pair[0] != pair[1]));
        for counter in Counter::ALL {
            assert!(counter.help().ends_with('.'));
        }
        assert!(Counter::Turns.is_total() && !Counter::Connections.is_total());
        assert!(Histogram::ALL.iter().all(|h| h.name().ends_with("_seconds") && h.help().ends_with('.')));
    }
}
