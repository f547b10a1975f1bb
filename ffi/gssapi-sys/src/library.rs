//! Loads the library, and turns its status codes into errors.

use crate::GssError;
use crate::bindings::{COMPLETE, Functions, STATUS_OF_GSS, STATUS_OF_MECHANISM};
use crate::owned::OwnedBuffer;
use libloading::Library;
use std::error::Error;
use std::sync::LazyLock;
use std::{fmt, ptr};

/// The library of macOS is another implementation, and lacks functions.
#[cfg(target_os = "macos")]
const LIBRARY: &str = "/opt/homebrew/opt/krb5/lib/libgssapi_krb5.dylib";
#[cfg(not(target_os = "macos"))]
const LIBRARY: &str = "libgssapi_krb5.so.2";

/// The loaded library. It stays until the process ends.
pub struct Gssapi {
    pub(crate) functions: Functions,
    _library: Library,
}

impl Gssapi {
    pub fn load() -> Result<&'static Gssapi, GssError> {
        static LOADED: LazyLock<Result<Gssapi, GssError>> = LazyLock::new(|| {
            Gssapi::open().map_err(|error| {
                let cause = error.source().map_or_else(|| error.to_string(), ToString::to_string);
                GssError::other(format!("cannot load {LIBRARY} ({cause})"))
            })
        });
        LOADED.as_ref().map_err(GssError::clone)
    }

    fn open() -> Result<Gssapi, libloading::Error> {
        // SAFETY: the library with this name is that of MIT Kerberos, whose initialisers any thread may run.
        let library = unsafe { Library::new(LIBRARY)? };
        // SAFETY: the same, and the result keeps the library loaded.
        let functions = unsafe { Functions::find(&library)? };
        Ok(Gssapi { functions, _library: library })
    }

    /// `function` gets the place for the minor status, and returns the major one. Only a complete call succeeds.
    pub(crate) fn call(&'static self, function: impl FnOnce(*mut u32) -> u32) -> Result<(), GssError> {
        let mut minor = 0;
        let major = function(&raw mut minor);
        if major == COMPLETE {
            return Ok(());
        }
        // The library renumbers the minor status 0, and then calls it a success.
        let detail = self.describe(minor, STATUS_OF_MECHANISM).filter(|text| minor != 0 && text != "Success");
        let text = detail.or_else(|| self.describe(major, STATUS_OF_GSS));
        Err(GssError::of_status(minor, text.unwrap_or_else(|| format!("status {major:#x} of the GSS-API"))))
    }

    /// The library keeps the details of an error for the thread that has caused it.
    fn describe(&'static self, status: u32, kind: std::ffi::c_int) -> Option<String> {
        let mut text = OwnedBuffer::empty(self);
        let mut position = 0;
        // SAFETY: all pointers lead to live values, and a null mechanism is the default one.
        let major = unsafe {
            (self.functions.gss_display_status)(&mut 0, status, kind, ptr::null(), &raw mut position, text.place())
        };
        (major == COMPLETE).then(|| String::from_utf8_lossy(text.bytes()).into_owned())
    }
}

impl fmt::Debug for Gssapi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(LIBRARY)
    }
}
