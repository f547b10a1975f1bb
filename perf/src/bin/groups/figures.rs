//! The measured values of one broker, and their comparison with those of the other one.

use perf::compare::{Comparison, spread};

/// Two brokers that wait for the same number of intervals still differ by the noise of the machine.
const SAME_TIME_RATIO_MAX: f64 = 1.02;

/// What the median of Pollux divided by Kafka must be.
#[derive(Clone, Copy, PartialEq)]
pub enum Required {
    Lower,
    Higher,
    /// For a time that the intervals decide.
    NoLonger,
    Nothing,
}

impl Required {
    fn remark(self) -> String {
        match self {
            Required::Lower => "required: below 1".to_owned(),
            Required::Higher => "required: above 1".to_owned(),
            Required::NoLonger => format!("required: at most {SAME_TIME_RATIO_MAX}"),
            Required::Nothing => "not judged".to_owned(),
        }
    }

    fn is_met_by(self, ratio: f64) -> bool {
        match self {
            Required::Lower => ratio < 1.0,
            Required::Higher => ratio > 1.0,
            Required::NoLonger => ratio <= SAME_TIME_RATIO_MAX,
            Required::Nothing => true,
        }
    }
}

struct Figure {
    name: &'static str,
    required: Required,
    /// One for each pair.
    values: Vec<f64>,
}

/// In the order of their first values.
#[derive(Default)]
pub struct Figures(Vec<Figure>);

impl Figures {
    pub fn add(&mut self, name: &'static str, required: Required, value: f64) {
        match self.0.iter_mut().find(|figure| figure.name == name) {
            Some(figure) => figure.values.push(value),
            None => self.0.push(Figure { name, required, values: vec![value] }),
        }
    }

    pub fn values(&self, name: &str) -> &[f64] {
        self.0.iter().find(|figure| figure.name == name).map_or(&[], |figure| &figure.values)
    }

    /// Prints each figure, with its ratio to that of Kafka if there is one. Returns the figures that miss.
    pub fn report(&self, kafka: &Figures) -> Vec<String> {
        let mut missed = Vec::new();
        for Figure { name, required, values } in &self.0 {
            if let Some(row) = Comparison::of_pairs(name, kafka.values(name), values) {
                let Comparison { reference, subject, ratio, .. } = row;
                let remark = required.remark();
                println!("  {name:36} kafka {reference:.2}  pollux {subject:.2}  ratio {ratio:.3}  {remark}");
                if !required.is_met_by(ratio.median) {
                    missed.push(format!("the ratio of \"{name}\" is {ratio:.3}"));
                }
            } else if let Some(alone) = spread(values) {
                println!("  {name:36} {alone:.2}");
            }
        }
        missed
    }
}
