//! Frees what AWS-LC allocates.

use std::ptr::NonNull;

#[derive(Debug)]
pub(crate) struct Owned<T> {
    object: NonNull<T>,
    free: unsafe extern "C" fn(*mut T),
}

impl<T> Owned<T> {
    /// # Safety
    /// `object` is null, or the caller owns it and `free` releases it.
    pub(crate) unsafe fn new(object: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<Owned<T>> {
        Some(Owned { object: NonNull::new(object)?, free })
    }

    pub(crate) fn pointer(&self) -> *mut T {
        self.object.as_ptr()
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: this value owns the object, by the contract of `new`.
        unsafe { (self.free)(self.pointer()) }
    }
}

/// Empties the thread's queue of errors when it is dropped.
pub(crate) struct ErrorScope;

impl Drop for ErrorScope {
    fn drop(&mut self) {
        // SAFETY: the function touches only the state of this thread.
        unsafe { aws_lc_sys::ERR_clear_error() }
    }
}
