//! Draws axes, lines and dots as elements of SVG. The caller supplies the styles of their classes.

/// The axis of percentiles ends at 99.9999 % at the latest.
const DECADES_MAX: f64 = 6.0;
/// Latencies below a microsecond are not measured.
const MILLIS_MIN: f64 = 0.001;
/// No axis goes higher, whatever a file says.
const VALUE_MAX: f64 = 1e12;
const ROOM_FOR_LABEL: f64 = 90.0;

/// The values on the horizontal and on the vertical axis.
pub(crate) type Point = (f64, f64);

/// Makes text safe for an element or an attribute of HTML and SVG.
pub(crate) fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// The percentile at which one record in `10^decade` is slower.
pub(crate) fn percent_at(decade: f64) -> f64 {
    100.0 * (1.0 - 10f64.powf(-decade))
}

/// The inverse of `percent_at`.
pub(crate) fn decade_of(percent: f64) -> f64 {
    -(1.0 - percent / 100.0).log10()
}

/// How far the percentiles of so many records reach.
pub(crate) fn decades_of(count: u64) -> u32 {
    (count.max(10) as f64).log10().ceil().min(DECADES_MAX) as u32
}

/// The edges of the grid. The labels of the axes are to the left of it and below it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Area {
    pub left: f64,
    pub right: f64,
    pub top: f64,
    pub bottom: f64,
}

#[derive(Clone, Debug)]
pub(crate) struct Axis {
    title: &'static str,
    low: f64,
    high: f64,
    is_logarithmic: bool,
    ticks: Vec<(f64, String)>,
}

impl Axis {
    /// Its values are decades: one step divides the share of slower records by ten.
    pub fn percentiles(decades: u32) -> Axis {
        // As many decimals as the number needs: 0, 90, 99, 99.9, 99.99.
        let tick = |decade: u32| {
            let decimals = decade.saturating_sub(2) as usize;
            (f64::from(decade), format!("{:.decimals$}", percent_at(f64::from(decade))))
        };
        let ticks = (0..=decades).map(tick).collect();
        Axis { title: "Percentile (%)", low: 0.0, high: f64::from(decades), is_logarithmic: false, ticks }
    }

    /// A logarithmic axis between two powers of ten.
    pub fn millis(least: f64, most: f64) -> Axis {
        let bottom = least.clamp(MILLIS_MIN, VALUE_MAX).log10().floor() as i32;
        let top = (most.clamp(MILLIS_MIN, VALUE_MAX).log10().ceil() as i32).max(bottom + 1);
        let label = |millis: f64| format!("{millis:.*}", (-(millis.log10() + 1e-9).floor()).max(0.0) as usize);
        Axis::logarithmic("Latency (ms)", 10f64.powi(bottom), 10f64.powi(top), label)
    }

    /// A logarithmic axis with some room at both ends.
    pub fn rates(least: f64, most: f64) -> Axis {
        let label = |rate: f64| match rate {
            1e6.. => format!("{} M", rate / 1e6),
            1e3.. => format!("{} k", rate / 1e3),
            _ => rate.to_string(),
        };
        let least = least.clamp(1.0, VALUE_MAX);
        Axis::logarithmic("Records per second", least / 1.6, most.clamp(least, VALUE_MAX) * 1.6, label)
    }

    fn logarithmic(title: &'static str, low: f64, high: f64, label: impl Fn(f64) -> String) -> Axis {
        let steps: &[f64] = if high / low > 1001.0 { &[1.0] } else { &[1.0, 2.0, 5.0] };
        let powers = low.log10().floor() as i32..=high.log10().ceil() as i32;
        let values = powers.flat_map(|power| steps.iter().map(move |step| step * 10f64.powi(power)));
        let inside = values.filter(|value| (low * 0.999..=high * 1.001).contains(value));
        Axis { title, low, high, is_logarithmic: true, ticks: inside.map(|value| (value, label(value))).collect() }
    }

    /// A linear axis from zero.
    pub fn seconds(most: f64) -> Axis {
        let high = most.clamp(0.001, VALUE_MAX);
        let power = 10f64.powf((high / 10.0).log10().floor());
        let mut steps = [1.0, 2.0, 5.0].into_iter().map(|step| step * power);
        let step = steps.find(|step| high / step <= 10.001).unwrap_or(10.0 * power);
        let decimals = (-(step.log10() + 1e-9).floor()).max(0.0) as usize;
        let values = (0..=(high / step + 1e-9) as u32).map(|number| f64::from(number) * step);
        let ticks = values.map(|value| (value, format!("{value:.decimals$}"))).collect();
        Axis { title: "Scheduled send (s)", low: 0.0, high, is_logarithmic: false, ticks }
    }

    /// Where a value is, from 0 to 1. A value outside the axis is at its end.
    fn share(&self, value: f64) -> f64 {
        let value = value.max(self.low).min(self.high);
        match self.is_logarithmic {
            true => (value / self.low).ln() / (self.high / self.low).ln(),
            false => (value - self.low) / (self.high - self.low),
        }
    }
}

pub(crate) struct Plot {
    area: Area,
    horizontal: Axis,
    vertical: Axis,
    elements: String,
}

impl Plot {
    pub fn new(area: Area, horizontal: Axis, vertical: Axis) -> Plot {
        let mut plot = Plot { area, horizontal, vertical, elements: String::new() };
        plot.elements = plot.axes();
        plot
    }

    fn x(&self, value: f64) -> f64 {
        self.area.left + (self.area.right - self.area.left) * self.horizontal.share(value)
    }

    fn y(&self, value: f64) -> f64 {
        self.area.bottom - (self.area.bottom - self.area.top) * self.vertical.share(value)
    }

    fn axes(&self) -> String {
        let Area { left, right, top, bottom } = self.area;
        let mut out = String::new();
        for (value, label) in &self.horizontal.ticks {
            let x = self.x(*value);
            out += &format!("<line class=\"grid\" x1=\"{x:.1}\" y1=\"{top}\" x2=\"{x:.1}\" y2=\"{bottom}\"/>\n");
            out += &format!("<text x=\"{x:.1}\" y=\"{}\" text-anchor=\"middle\">{label}</text>\n", bottom + 20.0);
        }
        for (value, label) in &self.vertical.ticks {
            let y = self.y(*value);
            out += &format!("<line class=\"grid\" x1=\"{left}\" y1=\"{y:.1}\" x2=\"{right}\" y2=\"{y:.1}\"/>\n");
            out += &format!("<text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\">{label}</text>\n", left - 8.0, y + 4.5);
        }
        let below = format!("x=\"{}\" y=\"{}\"", (left + right) / 2.0, bottom + 42.0);
        let beside = format!("transform=\"translate({} {}) rotate(-90)\"", left - 54.0, (top + bottom) / 2.0);
        out += &format!("<text {below} text-anchor=\"middle\">{}</text>\n", self.horizontal.title);
        out + &format!("<text {beside} text-anchor=\"middle\">{}</text>\n", self.vertical.title)
    }

    pub fn line(&mut self, class: &str, points: impl Iterator<Item = Point>) {
        let points: String = points.map(|(x, y)| format!("{:.1},{:.1} ", self.x(x), self.y(y))).collect();
        self.elements += &format!("<polyline class=\"{class}\" points=\"{points}\"/>\n");
    }

    /// A horizontal line across the grid.
    pub fn level(&mut self, class: &str, value: f64) {
        self.line(class, [(self.horizontal.low, value), (self.horizontal.high, value)].into_iter());
    }

    /// A browser shows `tip` while the pointer is on the dot.
    pub fn dot(&mut self, class: &str, (x, y): Point, tip: &str) {
        let place = format!("cx=\"{:.1}\" cy=\"{:.1}\"", self.x(x), self.y(y));
        self.elements +=
            &format!("<circle class=\"{class}\" {place} r=\"4\"><title>{}</title></circle>\n", escaped(tip));
    }

    /// Text above a point. Where the axis is near, it is to the right of the point, and lower by `drop`.
    pub fn label(&mut self, (x, y): Point, drop: f64, text: &str) {
        let place = match (self.x(x), self.y(y)) {
            (x, y) if x < self.area.left + ROOM_FOR_LABEL => {
                format!("x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"start\"", x + 8.0, y - 10.0 + drop)
            }
            (x, y) => format!("x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"end\"", x - 8.0, y - 10.0),
        };
        self.elements += &format!("<text {place}>{}</text>\n", escaped(text));
    }

    /// The content of an element `svg`.
    pub fn finish(self) -> String {
        self.elements
    }
}
