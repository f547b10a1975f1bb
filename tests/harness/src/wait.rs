//! Waits for conditions, and tells a deadline that has passed from any other failure.

use crate::{Fault, Result};
use client::connection::CallError;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

/// Pause between two checks of a condition.
const BETWEEN_LOOKS: Duration = Duration::from_millis(5);
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(50);

/// A deadline has passed. That says nothing about the broker's answers, because a machine may stall.
#[derive(Debug)]
pub struct TimedOut(pub String);

impl std::fmt::Display for TimedOut {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for TimedOut {}

/// Checks `condition` until it returns a value. After `patience`, the error is `TimedOut`.
pub fn until<T>(what: &str, patience: Duration, mut condition: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let end = Instant::now() + patience;
    loop {
        if let Some(found) = condition()? {
            return Ok(found);
        }
        if Instant::now() >= end {
            return Err(TimedOut(format!("waited {patience:?} in vain for {what}")).into());
        }
        std::thread::sleep(BETWEEN_LOOKS);
    }
}

/// Repeats an attempt until it succeeds. After `patience`, the error is `TimedOut`, with the text of the last attempt.
pub fn until_success<T>(what: &str, patience: Duration, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut last = String::new();
    let found = until(what, patience, || {
        let outcome = attempt().inspect_err(|_| std::thread::sleep(BETWEEN_ATTEMPTS));
        Ok(outcome.map_err(|fault| last = fault.to_string()).ok())
    });
    found.map_err(|fault| reworded(&fault, format!("{fault}: {last}")))
}

/// The type of the fault decides, and never its text.
pub fn is_timeout(fault: &Fault) -> bool {
    let is_late = |error: &std::io::Error| error.kind() == ErrorKind::TimedOut;
    match fault.downcast_ref::<CallError>() {
        Some(CallError::TimedOut) => true,
        Some(CallError::Io(error)) => is_late(error),
        Some(CallError::Closed | CallError::Malformed(_)) => false,
        None => fault.is::<TimedOut>() || fault.downcast_ref().is_some_and(is_late),
    }
}

/// The fault with another text. A timeout stays one.
pub fn reworded(fault: &Fault, text: String) -> Fault {
    if is_timeout(fault) { TimedOut(text).into() } else { text.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_is_looked_at_until_it_holds_or_time_is_up() {
        let mut looks = 0;
        let found = until("three looks", Duration::from_secs(5), || {
            looks += 1;
            Ok((looks == 3).then_some(looks))
        });
        assert_eq!(found.ok(), Some(3));
        let error = until::<()>("nothing", Duration::from_millis(1), || Ok(None)).expect_err("it never holds");
        assert!(error.to_string().contains("nothing"));
        assert!(until::<()>("a fault", Duration::from_secs(5), || Err("fault".into())).is_err());
    }

    #[test]
    fn only_a_deadline_that_has_passed_is_a_timeout() {
        let late = until::<()>("nothing", Duration::ZERO, || Ok(None)).expect_err("it never holds");
        assert!(is_timeout(&late) && is_timeout(&reworded(&late, "more".to_owned())));
        let wrong = until::<()>("nothing", Duration::ZERO, || Err(late.to_string().into())).expect_err("it fails");
        assert!(!is_timeout(&wrong) && !is_timeout(&reworded(&wrong, "timed out".to_owned())));
        assert!(is_timeout(&CallError::TimedOut.into()));
        assert!(!is_timeout(&CallError::Closed.into()));
    }
}
