//! Reads from the nodes' metrics where produce requests spend their time. It assumes no bounds and no labels.

use super::report::{NodeStages, Stage, Stages};
use crate::error::PerfError;
use base::{ColdSort, SortedMap};
use std::time::Duration;
use ureq::http::Uri;

/// In the order of the fields of `Stages`.
const HISTOGRAMS: [&str; 3] =
    ["pollux_produce_wait_seconds", "pollux_produce_commit_seconds", "pollux_produce_followers_seconds"];
const TIMEOUT: Duration = Duration::from_secs(5);
const PAGE_BYTES_MAX: u64 = 64 << 20;
/// The page that asks nothing of the data cores.
const DEFAULT_PATH: &str = "/metrics?series=node";

/// Completes `HOST:PORT` or `http://HOST:PORT` to the URL of a node's metrics.
pub(super) fn metrics_url(text: &str) -> Result<String, String> {
    let wrong = || "write it as HOST:PORT or http://HOST:PORT/PATH, without TLS and without a login".to_owned();
    let url = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
    let url: Uri = url.parse().map_err(|_| wrong())?;
    let authority = url.authority().filter(|it| url.scheme_str() == Some("http") && !it.as_str().contains('@'));
    let path = url.path_and_query().map(|path| path.as_str()).filter(|path| *path != "/");
    Ok(format!("http://{}{}", authority.ok_or_else(wrong)?, path.unwrap_or(DEFAULT_PATH)))
}

/// The URL for the report, which users share. A query of the user may hold the token of a proxy.
fn without_own_query(url: &str) -> &str {
    if url.ends_with(DEFAULT_PATH) && url.matches('?').count() == 1 {
        return url;
    }
    url.split_once('?').map_or(url, |(start, _)| start)
}

/// One series of a histogram.
#[derive(Clone, Debug, Default)]
struct Histogram {
    /// Upper bounds in seconds, each with the number of samples that do not exceed it.
    buckets: Vec<(f64, f64)>,
    sum: f64,
    count: f64,
}

impl Histogram {
    fn up_to(&self, bound: f64) -> f64 {
        self.buckets.iter().filter(|(other, _)| *other <= bound).map(|(_, count)| *count).fold(0.0, f64::max)
    }

    /// The samples since `earlier`. If the count has fallen, the node has restarted, and all samples are new.
    fn since(&self, earlier: Option<&Histogram>) -> Histogram {
        let Some(earlier) = earlier.filter(|earlier| earlier.count <= self.count) else { return self.clone() };
        Histogram {
            buckets: self.buckets.iter().map(|(bound, count)| (*bound, count - earlier.up_to(*bound))).collect(),
            sum: (self.sum - earlier.sum).max(0.0),
            count: self.count - earlier.count,
        }
    }
}

/// The series of each stage, by their labels.
#[derive(Debug, Default)]
struct Page([SortedMap<String, Histogram>; 3]);

impl Page {
    fn parse(text: &str) -> Page {
        let mut page = Page::default();
        for line in text.lines() {
            for (name, series) in HISTOGRAMS.iter().zip(&mut page.0) {
                let Some(sample) = line.strip_prefix(name).and_then(Sample::parse) else { continue };
                let histogram = series.entry(sample.labels).or_default();
                match (sample.suffix, sample.bound) {
                    ("_bucket", Some(bound)) => histogram.buckets.push((bound, sample.value)),
                    ("_sum", _) => histogram.sum = sample.value,
                    ("_count", _) => histogram.count = sample.value,
                    _ => {}
                }
            }
        }
        page
    }

    fn since(&self, earlier: &Page) -> [Vec<Histogram>; 3] {
        std::array::from_fn(|stage| {
            self.0[stage].iter().map(|(labels, histogram)| histogram.since(earlier.0[stage].get(labels))).collect()
        })
    }
}

/// A line of Prometheus's text format, after the name of the histogram.
struct Sample<'a> {
    suffix: &'a str,
    /// All but `le`.
    labels: String,
    bound: Option<f64>,
    value: f64,
}

impl Sample<'_> {
    fn parse(line: &str) -> Option<Sample<'_>> {
        let (suffix, mut rest) = line.split_at(line.find(['{', ' '])?);
        let mut labels = String::new();
        let mut bound = None;
        if rest.starts_with('{') {
            loop {
                rest = rest.trim_start_matches(['{', ',', ' ']);
                if let Some(after) = rest.strip_prefix('}') {
                    rest = after;
                    break;
                }
                let (name, quoted) = rest.split_once("=\"")?;
                let mut is_escaped = false;
                let length = quoted.find(|c| {
                    let is_end = c == '"' && !is_escaped;
                    is_escaped = c == '\\' && !is_escaped;
                    is_end
                })?;
                match name {
                    "le" => bound = quoted[..length].parse().ok(),
                    _ => labels += &format!("{name}=\"{}\"", &quoted[..length]),
                }
                rest = &quoted[length + 1..];
            }
        }
        let value = rest.split_whitespace().next()?.parse().ok().filter(|value: &f64| value.is_finite())?;
        Some(Sample { suffix, labels, bound, value })
    }
}

fn stage(series: &[Histogram]) -> Stage {
    let count: f64 = series.iter().map(|histogram| histogram.count).sum();
    if count < 1.0 {
        return Stage::default();
    }
    let mut bounds: Vec<f64> = series.iter().flat_map(|it| &it.buckets).map(|(bound, _)| *bound).collect();
    bounds.retain(|bound| bound.is_finite());
    bounds.cold_sort_by(f64::total_cmp);
    bounds.dedup();
    let percentile = |share: f64| {
        let reaches = |bound: &&f64| series.iter().map(|it| it.up_to(**bound)).sum::<f64>() >= count * share;
        bounds.iter().find(reaches).map(|seconds| (seconds * 1e9).round() / 1e6)
    };
    Stage {
        requests: count as u64,
        mean_ms: series.iter().map(|histogram| histogram.sum).sum::<f64>() / count * 1e3,
        p50_ms: percentile(0.5),
        p99_ms: percentile(0.99),
    }
}

/// `None` without samples.
fn stages([wait, commit, followers]: &[Vec<Histogram>; 3]) -> Option<Stages> {
    let stages = Stages { wait: stage(wait), commit: stage(commit), followers: stage(followers) };
    Some(stages).filter(|stages| *stages != Stages::default())
}

fn scrape(url: &str) -> Result<Page, ureq::Error> {
    let config = ureq::Agent::config_builder().proxy(None).max_redirects(0).timeout_global(Some(TIMEOUT)).build();
    let mut response = config.new_agent().get(url).call()?;
    Ok(Page::parse(&response.body_mut().with_config().limit(PAGE_BYTES_MAX).read_to_string()?))
}

/// Finds a wrong URL before the run begins.
pub(super) fn check_metrics(urls: &[String]) -> Result<(), PerfError> {
    for url in urls {
        let wrong = |error| PerfError::Usage(format!("the metrics at {url} cannot be read ({error}): check --metrics"));
        if scrape(url).map_err(wrong)?.0.iter().all(SortedMap::is_empty) {
            tracing::warn!("{url} has no histogram {}, so it may not show where the time goes", HISTOGRAMS[0]);
        }
    }
    Ok(())
}

/// The histograms of all nodes at one moment.
pub(super) struct Snapshot<'a> {
    urls: &'a [String],
    /// `None` for a node that has not answered.
    pages: Vec<Option<Page>>,
}

impl<'a> Snapshot<'a> {
    pub fn take(urls: &'a [String]) -> Snapshot<'a> {
        let page = |url: &String| {
            scrape(url).inspect_err(|error| tracing::warn!("the step has no metrics of {url}: {error}")).ok()
        };
        Snapshot { urls, pages: urls.iter().map(page).collect() }
    }

    /// What has happened since `earlier`: in all nodes together, and in each.
    pub fn since(&self, earlier: &Snapshot<'_>) -> (Option<Stages>, Vec<NodeStages>) {
        let mut together: [Vec<Histogram>; 3] = Default::default();
        let mut nodes = Vec::new();
        for ((url, page), earlier) in self.urls.iter().zip(&self.pages).zip(&earlier.pages) {
            let new =
                page.as_ref().zip(earlier.as_ref()).map(|(page, earlier)| page.since(earlier)).unwrap_or_default();
            nodes.push(NodeStages { url: without_own_query(url).to_owned(), stages: stages(&new) });
            together.iter_mut().zip(new).for_each(|(all, new)| all.extend(new));
        }
        (stages(&together), nodes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last bucket has all samples.
    fn series(labels: &str, buckets: &[(&str, u64)], sum: f64) -> String {
        let name = HISTOGRAMS[1];
        let line = |(bound, count): &(&str, u64)| format!("{name}_bucket{{le=\"{bound}\",{labels}}} {count} 1700\n");
        let count = buckets.last().unwrap().1;
        let totals =
            format!("# TYPE {name} histogram\n{name}_sum{{{labels}}} {sum}\n{name}_count{{{labels}}} {count}\n");
        totals + &buckets.iter().map(line).collect::<String>()
    }

    fn between(before: &[Option<&str>], after: &[Option<&str>]) -> (Option<Stages>, Vec<NodeStages>) {
        let urls = vec![String::new(); before.len()];
        let snapshot = |pages: &[Option<&str>]| Snapshot {
            urls: &urls,
            pages: pages.iter().map(|it| it.map(Page::parse)).collect(),
        };
        snapshot(after).since(&snapshot(before))
    }

    #[test]
    fn a_step_has_the_new_samples_of_all_series_whatever_their_bounds_are() {
        let odd = r#"note="a \"},le=\"9\\""#;
        let before = series("core=\"0\"", &[("1e-5", 500), ("0.002", 1000), ("+Inf", 1000)], 1.0);
        let after = series("core=\"0\"", &[("1e-5", 560), ("0.002", 1060), ("+Inf", 1060)], 1.0006)
            + &series(odd, &[("0.00003", 20), ("+Inf", 20)], 0.0004);
        let other = series("", &[("0.0005", 19), ("+Inf", 20)], 0.009);
        let (all, nodes) = between(&[Some(&before), Some("")], &[Some(&after), Some(&other)]);
        let all = all.unwrap();
        assert_eq!((all.commit.requests, all.commit.p50_ms, all.commit.p99_ms), (100, Some(0.01), Some(0.5)));
        assert!((all.commit.mean_ms - 0.1).abs() < 1e-6);
        assert_eq!(all.wait, Stage::default());
        assert_eq!(nodes[0].stages.as_ref().unwrap().commit.p99_ms, Some(0.03));
        assert_eq!(nodes[1].stages.as_ref().unwrap().commit.p99_ms, None, "it is above the last bound");
    }

    #[test]
    fn a_restart_a_silent_node_and_a_foreign_page_do_no_harm() {
        let old = series("", &[("0.001", 900), ("+Inf", 900)], 0.5);
        let new = series("", &[("0.001", 7), ("+Inf", 7)], 0.007);
        let foreign = format!("<html>\n{0}_count{{a=\"\n{0}_sum NaN\n{0}", HISTOGRAMS[0]);
        let (all, nodes) = between(&[Some(&old), None, Some("")], &[Some(&new), Some(&old), Some(&foreign)]);
        assert_eq!(all.unwrap().commit.requests, 7);
        assert!(nodes[1].stages.is_none() && nodes[2].stages.is_none());
    }

    #[test]
    fn a_report_has_no_query_of_the_user() {
        let urls = ["one:1", "http://two:1/metrics?token=hunter"].map(|text| metrics_url(text).unwrap());
        let snapshot = Snapshot { urls: &urls, pages: vec![None, None] };
        let (_, nodes) = snapshot.since(&snapshot);
        assert_eq!(Vec::from_iter(nodes.iter().map(|node| &node.url)), [&urls[0], "http://two:1/metrics"]);
    }

    #[test]
    fn an_address_is_completed_to_a_url() {
        assert_eq!(metrics_url("[::1]:9644").unwrap(), "http://[::1]:9644/metrics?series=node");
        assert_eq!(metrics_url("http://one:1/metrics").unwrap(), "http://one:1/metrics");
        for wrong in ["", "a b", "https://one:1", "http://user:secret@one:1"] {
            assert!(metrics_url(wrong).is_err(), "{wrong}");
        }
    }
}
