//! Who a visitor is: logins and sessions. What the operator lets visitors do.

mod attempts;
pub(crate) mod gate;
pub(crate) mod mode;
pub(crate) mod session;
pub(crate) mod slots;
mod table;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// A panic in one request must not fail all later ones.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
