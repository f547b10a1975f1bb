//! The traffic and the size of each topic. A scrape makes the main loop read them from the data cores, one page of each
//! core at a time. Nothing is sent while nobody scrapes.

use crate::prometheus::{Page, escaped};
use base::{CoreId, SortedMap, TopicId};
use link::{ToDataplane, TopicUsage, UsageCursor, UsagePage};
use node::TopicsImage;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// If a reading takes longer, scrapes show the one before. The supervisor waits 3 s for the whole page.
const READING_WAIT_MAX: Duration = Duration::from_secs(1);
/// With more topics and entries, another thread writes the text.
const ITEMS_ON_THE_LOOP_MAX: usize = 512;

/// The entries of each page.
type Pages = Vec<Vec<(TopicId, TopicUsage)>>;

pub(crate) struct TopicReader {
    series_max: usize,
    reading: Option<Reading>,
    /// The last complete reading. A partial one would make counters fall.
    complete: watch::Sender<Arc<Pages>>,
}

struct Reading {
    deadline: Instant,
    /// The page that each unfinished core has been asked for.
    awaited: SortedMap<CoreId, UsageCursor>,
    pages: Pages,
}

impl TopicReader {
    pub fn new(series_max: usize) -> TopicReader {
        TopicReader { series_max, reading: None, complete: watch::Sender::default() }
    }

    /// Begins a reading, unless one is under way. Returns the questions to the cores.
    pub fn begin(&mut self, cores: u16) -> Vec<ToDataplane> {
        if self.series_max == 0 || self.reading.is_some() {
            return Vec::new();
        }
        let from = UsageCursor::FIRST;
        let cores = (0..cores).map(CoreId);
        let awaited = cores.clone().map(|core| (core, from)).collect();
        self.reading = Some(Reading { deadline: Instant::now() + READING_WAIT_MAX, awaited, pages: Vec::new() });
        cores.map(|core| ToDataplane::ReadUsage { core, from }).collect()
    }

    /// Returns the next question. Ignores a page that an earlier control plane has asked for.
    pub fn on_page(&mut self, page: UsagePage) -> Option<ToDataplane> {
        let core = page.core;
        let reading = self.reading.as_mut().filter(|reading| reading.awaited.get(&core) == Some(&page.from))?;
        reading.pages.push(page.topics);
        if let Some(from) = page.next {
            reading.awaited.insert(core, from);
            return Some(ToDataplane::ReadUsage { core, from });
        }
        reading.awaited.remove(&core);
        if let Some(reading) = self.reading.take_if(|reading| reading.awaited.is_empty()) {
            self.complete.send_replace(Arc::new(reading.pages));
        }
        None
    }

    /// The link was opened or lost.
    pub fn reset(&mut self) {
        self.reading = None;
        self.complete.send_replace(Arc::default());
    }

    pub fn scrape(&self, topics: TopicsImage) -> TopicScrape {
        TopicScrape {
            topics,
            series_max: self.series_max,
            deadline: self.reading.as_ref().map(|reading| reading.deadline),
            complete: self.complete.subscribe(),
        }
    }
}

/// What one scrape needs to write the metrics of topics.
pub(crate) struct TopicScrape {
    topics: TopicsImage,
    series_max: usize,
    /// `None` if no reading is under way.
    deadline: Option<Instant>,
    complete: watch::Receiver<Arc<Pages>>,
}

impl TopicScrape {
    /// Counts all topics as omitted, and keeps the numbers of the whole node.
    pub fn without_names(self) -> TopicScrape {
        TopicScrape { series_max: 0, ..self }
    }

    pub async fn into_text(mut self) -> std::io::Result<String> {
        if let Some(deadline) = self.deadline
            && timeout_at(deadline, self.complete.changed()).await.is_err()
        {
            tracing::debug!("the data plane is slow; the metrics of topics repeat their last values");
        }
        let pages = Arc::clone(&self.complete.borrow());
        let entries: usize = pages.iter().map(Vec::len).sum();
        if entries + self.topics.len().min(self.series_max) <= ITEMS_ON_THE_LOOP_MAX {
            return Ok(self.write(&pages));
        }
        Ok(tokio::task::spawn_blocking(move || self.write(&pages)).await?)
    }

    fn write(&self, pages: &Pages) -> String {
        let mut sums: HashMap<TopicId, TopicUsage> = HashMap::new();
        for (topic, usage) in pages.iter().flatten() {
            *sums.entry(*topic).or_default() += *usage;
        }
        // All nodes choose the same topics, so a sum over the nodes is complete.
        let chosen = self.topics.names().take(self.series_max);
        let series: Vec<(String, &TopicUsage)> = chosen
            .filter_map(|(name, id)| sums.get(&id).map(|usage| (format!("topic=\"{}\"", escaped(name)), usage)))
            .collect();
        let mut page = Page::default();
        let mut put = |name, kind, help, value: fn(&TopicUsage) -> u64| {
            page.begin(name, kind, help);
            series.iter().for_each(|(labels, usage)| page.sample(name, labels, value(usage)));
        };
        let help = "Bytes of batches that this node has appended for producers, by topic.";
        put("topic_produce_bytes_total", "counter", help, |usage| usage.produced_bytes);
        let help = "Records that this node has appended for producers, by topic.";
        put("topic_produce_records_total", "counter", help, |usage| usage.produced_records);
        let help = "Bytes of batches in responses to consumers and share consumers, by topic. Followers do not count.";
        put("topic_consume_bytes_total", "counter", help, |usage| usage.fetched_bytes);
        let help = "Bytes in the logs that this node stores as leader or follower, by topic.";
        put("topic_size_bytes", "gauge", help, |usage| usage.stored_bytes);
        let help = "Producers that the partitions of this node remember. A producer counts once in each partition.";
        page.begin("producer_ids", "gauge", help);
        if !pages.is_empty() {
            page.sample("producer_ids", "", sums.values().map(|usage| usage.producer_ids).sum::<u64>());
        }
        let help = "Topics of the cluster that have no series because of metrics_series_max or metrics_names.";
        page.gauge("topics_omitted", help, self.topics.len().saturating_sub(self.series_max));
        page.into_text()
    }
}
