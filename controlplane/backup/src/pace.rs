//! The rate limit.

use std::time::{Duration, Instant};

#[derive(clap::Args, Clone, Copy, Debug)]
pub(crate) struct RateOption {
    /// Copy at most so many bytes in a second, such as 50MiB.
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    rate: Option<u64>,
}

pub(crate) struct Pace {
    bytes_per_second: Option<u64>,
    /// When the bytes so far are paid for.
    due: Instant,
}

/// After a pause, the work may run ahead of the rate by so much.
const CREDIT_MAX: Duration = Duration::from_millis(100);

fn parse_rate(text: &str) -> Result<u64, String> {
    match terminal::parse_size(text.strip_suffix("/s").unwrap_or(text))? {
        0 => Err("write a rate above 0, or leave the option out for no limit".to_owned()),
        rate => Ok(rate),
    }
}

impl Pace {
    pub fn new(option: RateOption) -> Pace {
        Pace { bytes_per_second: option.rate, due: Instant::now() }
    }

    /// The most bytes to ask for at once, so that the load is even.
    pub fn step_bytes(&self) -> u64 {
        self.bytes_per_second.map_or(u64::MAX, |rate| rate.div_ceil(4))
    }

    /// Sleeps until the rate allows these bytes.
    pub fn spend(&mut self, bytes: usize) {
        let Some(rate) = self.bytes_per_second else { return };
        let now = Instant::now();
        let earliest = now.checked_sub(CREDIT_MAX).unwrap_or(now);
        self.due = self.due.max(earliest) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        std::thread::sleep(self.due.saturating_duration_since(now));
    }
}
