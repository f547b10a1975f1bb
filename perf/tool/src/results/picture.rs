//! Draws the percentiles of latencies as an SVG picture.

use crate::results::latencies::Latencies;
use crate::results::plot::{Area, Axis, Plot, decade_of, decades_of, escaped, percent_at};

const WIDTH: f64 = 960.0;
const HEIGHT: f64 = 540.0;
const AREA: Area = Area { left: 80.0, right: WIDTH - 40.0, top: 80.0, bottom: HEIGHT - 70.0 };
const POINTS_PER_DECADE: u32 = 20;
/// The curve rises to the right, so a label on that side has to be lower.
const BELOW_CURVE: f64 = 30.0;

/// Colours follow the settings of the reader's system.
const STYLE: &str = "\
svg { font: 14px system-ui, sans-serif; background: #ffffff; color: #1c2330 }
text { fill: currentColor }
.title { font-size: 20px; font-weight: 600 }
.quiet { opacity: 0.7 }
.grid { stroke: currentColor; stroke-opacity: 0.15 }
.curve { stroke: #0b6bcb; stroke-width: 2.5; fill: none; stroke-linejoin: round }
.mark { fill: #0b6bcb }
@media (prefers-color-scheme: dark) {
svg { background: #12161d; color: #e4e8ee }
.curve { stroke: #6cb2ff }
.mark { fill: #6cb2ff }
}";

/// The picture as the text of an SVG file. `subtitle` says how it was measured.
pub(crate) fn picture(title: &str, subtitle: &str, latencies: &Latencies) -> String {
    let decades = decades_of(latencies.count());
    let millis = Axis::millis(latencies.percentile(0.0), latencies.max());
    let mut plot = Plot::new(AREA, Axis::percentiles(decades), millis);
    let steps = (0..=decades * POINTS_PER_DECADE).map(|point| f64::from(point) / f64::from(POINTS_PER_DECADE));
    plot.line("curve", steps.map(|decade| (decade, latencies.percentile(percent_at(decade)))));
    for percent in [50.0, 99.0, 99.9, 99.99] {
        let point = (decade_of(percent), latencies.percentile(percent));
        if point.0 <= f64::from(decades) {
            plot.dot("mark", point, &format!("{percent} %"));
            plot.label(point, BELOW_CURVE, &format!("{:.3} ms", point.1));
        }
    }
    let title = escaped(title);
    let left = AREA.left;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\">\n\
         <title>{title}</title>\n<style>\n{STYLE}\n</style>\n\
         <text class=\"title\" x=\"{left}\" y=\"34\">{title}</text>\n\
         <text class=\"quiet\" x=\"{left}\" y=\"56\">{}</text>\n{}</svg>\n",
        escaped(subtitle),
        plot.finish()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers_after<'a>(text: &'a str, mark: &str) -> Vec<&'a str> {
        text.split(mark).skip(1).map(|rest| rest.split(['<', '"']).next().unwrap_or_default()).collect()
    }

    #[test]
    fn the_axes_have_percentiles_milliseconds_and_a_rising_curve() {
        let mut latencies = Latencies::new();
        (1..=100_000).for_each(|n| latencies.record_micros(200 + 1_000_000 / n));
        let picture = picture("a <title>", "how", &latencies);
        assert!(picture.contains("a &lt;title&gt;") && picture.contains("prefers-color-scheme: dark"));
        assert_eq!(
            numbers_after(&picture, "text-anchor=\"middle\">"),
            ["0", "90", "99", "99.9", "99.99", "99.999", "Percentile (%)", "Latency (ms)"]
        );
        assert!(numbers_after(&picture, "text-anchor=\"end\">").starts_with(&["0.1", "1", "10", "100", "1000"]));
        let points = numbers_after(&picture, "points=\"")[0].split_whitespace();
        let heights: Vec<f64> = points.map(|p| p.split_once(',').expect("x,y").1.parse().expect("a number")).collect();
        assert_eq!(heights.len(), 101);
        assert!(heights.iter().rev().is_sorted(), "slower records are higher up");
        assert!(heights.iter().all(|y| (AREA.top..=AREA.bottom).contains(y)));
    }

    #[test]
    fn few_or_no_latencies_give_a_picture_too() {
        let mut latencies = Latencies::new();
        assert!(picture("none", "", &latencies).ends_with("</svg>\n"));
        latencies.record_micros(5);
        let one = picture("one", "", &latencies);
        assert!(!one.contains("NaN") && !one.contains("inf"));
    }
}
