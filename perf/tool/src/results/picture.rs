//! Draws the percentiles of latencies as an SVG picture.

use crate::results::latencies::Latencies;
use std::fmt::Write;

const WIDTH: f64 = 960.0;
const HEIGHT: f64 = 540.0;
const LEFT: f64 = 80.0;
const RIGHT: f64 = 40.0;
const TOP: f64 = 80.0;
const BOTTOM: f64 = 70.0;
const ROOM_FOR_LABEL: f64 = 90.0;
/// The axis of percentiles ends at 99.9999 % at the latest.
const DECADES_MAX: f64 = 6.0;
/// Latencies below a microsecond are not measured.
const MILLIS_MIN: f64 = 0.001;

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

/// The mapping of percentiles and milliseconds to positions. Both axes are logarithmic: one step on the horizontal axis
/// divides the share of slower records by ten.
struct Scale {
    decades: f64,
    /// Powers of ten.
    bottom: f64,
    top: f64,
}

impl Scale {
    fn of(latencies: &Latencies) -> Scale {
        let bottom = latencies.percentile(0.0).max(MILLIS_MIN).log10().floor();
        let top = latencies.max().max(MILLIS_MIN).log10().ceil().max(bottom + 1.0);
        let decades = (latencies.count().max(10) as f64).log10().ceil().min(DECADES_MAX);
        Scale { decades, bottom, top }
    }

    /// The position of the percentile at which one record in `10^decade` is slower.
    fn x(&self, decade: f64) -> f64 {
        LEFT + (WIDTH - LEFT - RIGHT) * decade / self.decades
    }

    fn y(&self, millis: f64) -> f64 {
        let share = (millis.max(MILLIS_MIN).log10() - self.bottom) / (self.top - self.bottom);
        HEIGHT - BOTTOM - (HEIGHT - TOP - BOTTOM) * share
    }
}

/// The percentile at which one record in `10^decade` is slower.
fn percent(decade: f64) -> f64 {
    100.0 * (1.0 - 10f64.powf(-decade))
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// The picture as the text of an SVG file. `subtitle` says how it was measured.
pub(crate) fn picture(title: &str, subtitle: &str, latencies: &Latencies) -> String {
    let (scale, title, subtitle) = (Scale::of(latencies), escaped(title), escaped(subtitle));
    let mut out = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\">\n\
         <title>{title}</title>\n<style>\n{STYLE}\n</style>\n\
         <text class=\"title\" x=\"{LEFT}\" y=\"34\">{title}</text>\n\
         <text class=\"quiet\" x=\"{LEFT}\" y=\"56\">{subtitle}</text>\n"
    );
    axes(&scale, &mut out)
        .and_then(|()| curve(&scale, latencies, &mut out))
        .expect("writing to a string does not fail");
    out + "</svg>\n"
}

fn axes(scale: &Scale, out: &mut String) -> std::fmt::Result {
    let (right, bottom) = (WIDTH - RIGHT, HEIGHT - BOTTOM);
    for decade in 0..=scale.decades as i32 {
        let x = scale.x(f64::from(decade));
        // As many decimals as the number needs: 0, 90, 99, 99.9, 99.99.
        let (percent, decimals) = (percent(f64::from(decade)), (decade - 2).max(0) as usize);
        writeln!(out, "<line class=\"grid\" x1=\"{x:.1}\" y1=\"{TOP}\" x2=\"{x:.1}\" y2=\"{bottom}\"/>")?;
        writeln!(out, "<text x=\"{x:.1}\" y=\"{}\" text-anchor=\"middle\">{percent:.decimals$}</text>", bottom + 22.0)?;
    }
    let steps: &[f64] = if scale.top - scale.bottom > 3.0 { &[1.0] } else { &[1.0, 2.0, 5.0] };
    for power in scale.bottom as i32..=scale.top as i32 {
        for step in steps {
            let millis = step * 10f64.powi(power);
            if millis.log10() > scale.top + 1e-9 {
                break;
            }
            let (y, decimals) = (scale.y(millis), (-power).max(0) as usize);
            writeln!(out, "<line class=\"grid\" x1=\"{LEFT}\" y1=\"{y:.1}\" x2=\"{right}\" y2=\"{y:.1}\"/>")?;
            let x = LEFT - 10.0;
            writeln!(out, "<text x=\"{x}\" y=\"{:.1}\" text-anchor=\"end\">{millis:.decimals$}</text>", y + 5.0)?;
        }
    }
    let (middle, center) = ((LEFT + right) / 2.0, (TOP + bottom) / 2.0);
    writeln!(out, "<text x=\"{middle}\" y=\"{}\" text-anchor=\"middle\">Percentile (%)</text>", HEIGHT - 18.0)?;
    writeln!(out, "<text transform=\"translate(22 {center}) rotate(-90)\" text-anchor=\"middle\">Latency (ms)</text>")
}

fn curve(scale: &Scale, latencies: &Latencies, out: &mut String) -> std::fmt::Result {
    const POINTS_PER_DECADE: i32 = 20;
    write!(out, "<polyline class=\"curve\" points=\"")?;
    for point in 0..=scale.decades as i32 * POINTS_PER_DECADE {
        let decade = f64::from(point) / f64::from(POINTS_PER_DECADE);
        write!(out, "{:.1},{:.1} ", scale.x(decade), scale.y(latencies.percentile(percent(decade))))?;
    }
    writeln!(out, "\"/>")?;
    for percent in [50.0, 99.0, 99.9, 99.99] {
        let decade = -(1.0f64 - percent / 100.0).log10();
        if decade > scale.decades {
            break;
        }
        let millis = latencies.percentile(percent);
        let (x, y) = (scale.x(decade), scale.y(millis));
        writeln!(out, "<circle class=\"mark\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"4\"/>")?;
        // Above the curve, or below it where the axis is near.
        let (x, y, anchor) =
            if x < LEFT + ROOM_FOR_LABEL { (x + 8.0, y + 20.0, "start") } else { (x - 8.0, y - 10.0, "end") };
        writeln!(out, "<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{millis:.3} ms</text>")?;
    }
    Ok(())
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
        assert!(heights.iter().all(|y| (TOP..=HEIGHT - BOTTOM).contains(y)));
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
