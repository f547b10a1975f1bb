//! The errors of each API, and the requests of controller listeners.

use crate::prometheus::{Durations, Page};
use base::SortedMap;
use counters::CoreReadings;
use node::ControllerAnswer;
use std::time::Duration;
use wire::{ApiKey, ErrorCode};

/// The number of responses by API and error code.
type ErrorCounts = SortedMap<(ApiKey, i16), u64>;

/// The errors on the broker's listeners, of all cores together.
pub(super) fn put_broker_errors(page: &mut Page, cores: &[CoreReadings]) {
    let mut counts = ErrorCounts::new();
    for api in ApiKey::ALL {
        for (code, count) in cores.iter().flat_map(|core| core.errors_by_code(api.code())) {
            *counts.entry((*api, code)).or_default() += count;
        }
    }
    let help = "Responses that have an error, by API and error. A response counts once for each different error.";
    put_errors(page, "api_errors_total", help, &counts);
}

fn put_errors(page: &mut Page, name: &str, help: &str, counts: &ErrorCounts) {
    page.begin(name, "counter", help);
    for ((api, code), count) in counts {
        page.sample(name, &format!("api=\"{}\",error=\"{}\"", api.name(), ErrorCode::name_of(*code)), count);
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct ControllerRequests {
    durations: SortedMap<ApiKey, Durations>,
    errors: ErrorCounts,
}

impl ControllerRequests {
    /// `event` is the duration of the event that has answered the request.
    pub fn record(&mut self, answer: &ControllerAnswer, event: Duration) {
        self.durations.entry(answer.api).or_default().record(answer.waited + event);
        for code in answer.errors.codes() {
            *self.errors.entry((answer.api, code)).or_default() += 1;
        }
    }

    pub fn put(&self, page: &mut Page) {
        let name = "controller_request_seconds";
        page.begin(name, "histogram", "Time from a request on a controller listener to its response, by API.");
        for (api, durations) in &self.durations {
            page.durations(name, &format!("api=\"{}\"", api.name()), durations);
        }
        let help = "Responses on controller listeners that have an error, by API and error.";
        put_errors(page, "controller_api_errors_total", help, &self.errors);
    }
}
