//! Finds a schema in the cache, or at one of the addresses of a registry.

use super::choice::SchemaChoice;
use super::fetching::{self, Found};
use super::http::{Endpoint, Failure};
use crate::error::{Result, SchemaFailure};
use crate::limits::{CACHE_BYTES_MAX, CACHE_ENTRIES_MAX, FAILURE_TIME};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// `RegistryOptions::open` makes one. A clone is cheap, and shares the cache.
#[derive(Clone)]
pub struct SchemaRegistry {
    /// The addresses of one registry.
    endpoints: Arc<[Endpoint]>,
    cache: Arc<Mutex<Cache>>,
}

#[derive(Default)]
struct Cache {
    /// With the time of each answer. An id always names the same schema, so only failures expire.
    answers: HashMap<SchemaChoice, (Instant, Result<Found>)>,
    bytes: usize,
    /// No address has answered. Without this note, each new id would wait for the timeout.
    outage: Option<(Instant, SchemaFailure)>,
    /// The index of the address that has answered last.
    working: usize,
}

impl SchemaRegistry {
    pub(super) fn new(endpoints: Vec<Endpoint>) -> SchemaRegistry {
        SchemaRegistry { endpoints: endpoints.into(), cache: Arc::default() }
    }

    /// Holds no lock while it waits. So a slow request delays no thread whose schema is in the cache.
    pub(crate) fn find(&self, choice: &SchemaChoice) -> Result<Found> {
        if let Some(answer) = self.cache().answer(choice) {
            return answer;
        }
        let first = self.cache().working;
        let mut outage = SchemaFailure::new("the schema registry has no address");
        let mut broken = None;
        for index in (first..self.endpoints.len()).chain(0..first) {
            let (answer, bytes) = match fetching::fetch(&self.endpoints[index], choice) {
                Ok((found, bytes)) => (Ok(found), bytes),
                Err(Failure::Refused(error)) => (Err(error), 0),
                Err(Failure::Broken(error)) => {
                    broken = Some(error);
                    continue;
                }
                Err(Failure::Away(error)) => {
                    outage = error;
                    continue;
                }
            };
            let mut cache = self.cache();
            cache.working = index;
            cache.keep(choice, &answer, bytes);
            return answer;
        }
        if let Some(answer) = broken.map(Err) {
            self.cache().keep(choice, &answer, 0);
            return answer;
        }
        self.cache().outage = Some((Instant::now(), outage.clone()));
        Err(outage)
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cache {
    fn answer(&self, choice: &SchemaChoice) -> Option<Result<Found>> {
        match (self.answers.get(choice), &self.outage) {
            (Some((time, answer)), _) if answer.is_ok() || time.elapsed() < FAILURE_TIME => Some(answer.clone()),
            (_, Some((time, error))) if time.elapsed() < FAILURE_TIME => Some(Err(error.clone())),
            _ => None,
        }
    }

    fn keep(&mut self, choice: &SchemaChoice, answer: &Result<Found>, bytes: usize) {
        // A subject gets new versions.
        if matches!(choice, SchemaChoice::Subject { .. }) {
            return;
        }
        if self.answers.len() >= CACHE_ENTRIES_MAX || self.bytes + bytes > CACHE_BYTES_MAX {
            self.answers.clear();
            self.bytes = 0;
        }
        self.bytes += bytes;
        self.answers.insert(choice.clone(), (Instant::now(), answer.clone()));
    }
}
