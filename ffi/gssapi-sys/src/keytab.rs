//! Copies the keys of one principal from one keytab to another.

use crate::GssError;
use crate::bindings::{END_OF_KEYTAB, Handle, KeytabEntry};
use crate::owned::Krb5Context;
use std::ffi::CString;
use std::ptr;

/// A keytab in memory exists for as long as it is open here, or in a credential.
pub(crate) struct OpenKeytab<'a> {
    context: &'a Krb5Context,
    raw: Handle,
}

impl<'a> OpenKeytab<'a> {
    /// `name` begins with `FILE:` or `MEMORY:`.
    pub(crate) fn new(context: &'a Krb5Context, name: &str) -> Result<OpenKeytab<'a>, GssError> {
        let name = c_string(name)?;
        let mut raw = ptr::null_mut();
        // SAFETY: the context and the name are live.
        context.check(unsafe { (context.functions().krb5_kt_resolve)(context.raw, name.as_ptr(), &raw mut raw) })?;
        Ok(OpenKeytab { context, raw })
    }

    /// Copies all versions of the principal's keys.
    pub(crate) fn copy_keys(&self, principal: &str, target: &OpenKeytab<'_>) -> Result<(), GssError> {
        let context = self.context;
        let name = c_string(principal)?;
        let mut parsed = ptr::null_mut();
        // SAFETY: the context and the name are live. After a success, `parsed` is a principal until it is freed.
        unsafe {
            context.check((context.functions().krb5_parse_name)(context.raw, name.as_ptr(), &raw mut parsed))?;
            let copied = self.copy_entries(parsed, target);
            (context.functions().krb5_free_principal)(context.raw, parsed);
            if copied? == 0 { Err(GssError::other(format!("it has no key of {principal}"))) } else { Ok(()) }
        }
    }

    /// Returns the number of copied entries.
    ///
    /// # Safety
    /// `principal` is a live `krb5_principal`.
    unsafe fn copy_entries(&self, principal: Handle, target: &OpenKeytab<'_>) -> Result<usize, GssError> {
        let context = self.context;
        let functions = context.functions();
        let mut cursor = ptr::null_mut();
        let mut copied = 0;
        // SAFETY: the context and both keytabs are live, and the cursor is used only between its start and its end. Each
        // entry that was read is freed once, and the target makes its own copy.
        unsafe {
            context.check((functions.krb5_kt_start_seq_get)(context.raw, self.raw, &raw mut cursor))?;
            let mut status = 0;
            while status == 0 {
                let mut entry = KeytabEntry::default();
                status = (functions.krb5_kt_next_entry)(context.raw, self.raw, &raw mut entry, &raw mut cursor);
                if status != 0 {
                    break;
                }
                if (functions.krb5_principal_compare)(context.raw, entry.principal, principal) != 0 {
                    status = (functions.krb5_kt_add_entry)(context.raw, target.raw, &raw mut entry);
                    copied += 1;
                }
                (functions.krb5_free_keytab_entry_contents)(context.raw, &raw mut entry);
            }
            let result = if status == END_OF_KEYTAB { Ok(()) } else { context.check(status) };
            (functions.krb5_kt_end_seq_get)(context.raw, self.raw, &raw mut cursor);
            result.map(|()| copied)
        }
    }
}

impl Drop for OpenKeytab<'_> {
    fn drop(&mut self) {
        // SAFETY: the keytab is from `krb5_kt_resolve`, and is not used again.
        unsafe { (self.context.functions().krb5_kt_close)(self.context.raw, self.raw) };
    }
}

fn c_string(text: &str) -> Result<CString, GssError> {
    CString::new(text).map_err(|_| GssError::other("a name has a NUL character"))
}
