//! Memory and handles of the library, which are freed at their drop.

use crate::bindings::{Buffer, Functions, Handle, Release};
use crate::{GssError, Gssapi};
use std::ffi::CStr;
use std::{ptr, slice};

pub struct OwnedBuffer {
    library: &'static Gssapi,
    raw: Buffer,
}

impl OwnedBuffer {
    pub fn empty(library: &'static Gssapi) -> OwnedBuffer {
        OwnedBuffer { library, raw: Buffer { length: 0, value: ptr::null() } }
    }

    /// For one function of the library to fill.
    pub fn place(&mut self) -> *mut Buffer {
        &raw mut self.raw
    }

    pub fn bytes(&self) -> &[u8] {
        if self.raw.value.is_null() {
            return &[];
        }
        // SAFETY: the library has allocated and written so many bytes, and they stay until the drop.
        unsafe { slice::from_raw_parts(self.raw.value, self.raw.length) }
    }
}

impl Drop for OwnedBuffer {
    fn drop(&mut self) {
        // SAFETY: the buffer is empty or from the library, and is not used again.
        unsafe { (self.library.functions.gss_release_buffer)(&mut 0, &raw mut self.raw) };
    }
}

/// A name or a credential. It is null until the library has filled it.
pub struct OwnedHandle {
    pub raw: Handle,
    release: Release,
}

impl OwnedHandle {
    pub fn for_name(library: &Gssapi) -> OwnedHandle {
        OwnedHandle { raw: ptr::null_mut(), release: library.functions.gss_release_name }
    }

    pub fn for_credential(library: &Gssapi) -> OwnedHandle {
        OwnedHandle { raw: ptr::null_mut(), release: library.functions.gss_release_cred }
    }
}

impl Drop for OwnedHandle {
    fn drop(&mut self) {
        if !self.raw.is_null() {
            // SAFETY: the handle is of the kind that `release` frees, and is not used again.
            unsafe { (self.release)(&mut 0, &raw mut self.raw) };
        }
    }
}

/// The content of `krb5.conf`, which the functions with `krb5` in their name need.
pub struct Krb5Context {
    library: &'static Gssapi,
    pub raw: Handle,
}

impl Krb5Context {
    /// `None` if the file is malformed.
    pub fn new(library: &'static Gssapi) -> Option<Krb5Context> {
        let mut raw = ptr::null_mut();
        // SAFETY: the pointer leads to a live value.
        let status = unsafe { (library.functions.krb5_init_context)(&raw mut raw) };
        (status == 0).then(|| Krb5Context { library, raw })
    }

    pub fn functions(&self) -> &'static Functions {
        &self.library.functions
    }

    /// Turns the status of a function that has used this context into its error.
    pub fn check(&self, status: i32) -> Result<(), GssError> {
        if status == 0 {
            return Ok(());
        }
        // SAFETY: the context is live. The function returns a C string for any status, which is copied before it is freed.
        unsafe {
            let raw = (self.functions().krb5_get_error_message)(self.raw, status);
            let text = CStr::from_ptr(raw).to_string_lossy().into_owned();
            (self.functions().krb5_free_error_message)(self.raw, raw);
            Err(GssError::other(text))
        }
    }
}

impl Drop for Krb5Context {
    fn drop(&mut self) {
        // SAFETY: the context is from `krb5_init_context`, and is not used again.
        unsafe { (self.library.functions.krb5_free_context)(self.raw) };
    }
}
