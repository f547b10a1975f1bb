//! The declarations that this crate uses of `gssapi.h` (RFC 2744), `gssapi_ext.h` and `krb5.h`.

use libloading::Library;
use std::ffi::{c_char, c_int, c_void};

/// A name, a credential, a context, a keytab or a ticket cache.
pub type Handle = *mut c_void;
/// Frees a handle of the GSS-API, and sets it to null.
pub type Release = unsafe extern "C" fn(*mut u32, *mut Handle) -> u32;

pub const COMPLETE: u32 = 0;
pub const USAGE_INITIATE: c_int = 1;
pub const USAGE_ACCEPT: c_int = 2;
pub const STATUS_OF_GSS: c_int = 1;
pub const STATUS_OF_MECHANISM: c_int = 2;
pub const FLAG_INTEGRITY: u32 = 32;
/// `KRB5_KT_END`.
pub const END_OF_KEYTAB: i32 = -1_765_328_202;

/// 1.2.840.113554.1.2.2
pub const KERBEROS: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
/// 1.2.840.113554.1.2.2.1
pub const PRINCIPAL_NAME: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01";
/// 1.2.840.113554.1.2.1.4
pub const HOST_BASED_NAME: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04";

#[repr(C)]
pub struct Buffer {
    pub length: usize,
    pub value: *const u8,
}

impl Buffer {
    /// The result must not outlive `bytes`.
    pub fn of(bytes: &[u8]) -> Buffer {
        Buffer { length: bytes.len(), value: bytes.as_ptr() }
    }
}

#[repr(C)]
pub struct Oid {
    length: u32,
    elements: *const u8,
}

impl Oid {
    pub fn of(encoded: &'static [u8]) -> Oid {
        Oid { length: encoded.len() as u32, elements: encoded.as_ptr() }
    }
}

#[repr(C)]
pub struct OidSet {
    pub count: usize,
    pub elements: *const Oid,
}

#[repr(C)]
pub struct KeyValue {
    pub key: *const c_char,
    pub value: *const c_char,
}

#[repr(C)]
pub struct KeyValueSet {
    pub count: u32,
    pub elements: *const KeyValue,
}

/// `krb5_keytab_entry`.
#[repr(C)]
#[derive(Default)]
pub struct KeytabEntry {
    magic: i32,
    pub principal: Handle,
    timestamp: i32,
    version: u32,
    key: KeyBlock,
}

#[repr(C)]
#[derive(Default)]
struct KeyBlock {
    magic: i32,
    encryption_type: i32,
    length: u32,
    contents: *mut u8,
}

macro_rules! functions {
    ($($name:ident($($argument:ty),* $(,)?) $(-> $result:ty)?;)*) => {
        pub struct Functions {
            $(pub $name: unsafe extern "C" fn($($argument),*) $(-> $result)?,)*
        }

        impl Functions {
            /// # Safety
            /// `library` must be that of MIT Kerberos, and must stay loaded while the result is used.
            pub unsafe fn find(library: &Library) -> Result<Functions, libloading::Error> {
                // SAFETY: each field has the type that the headers of that library give the function of its name.
                unsafe { Ok(Functions { $($name: *library.get(stringify!($name))?,)* }) }
            }
        }
    };
}

// The first argument of each function of the GSS-API takes the minor status. The functions with `krb5` come from a
// library that the first one depends on.
functions! {
    gss_import_name(*mut u32, *const Buffer, *const Oid, *mut Handle) -> u32;
    gss_display_name(*mut u32, Handle, *mut Buffer, *mut *const Oid) -> u32;
    gss_release_name(*mut u32, *mut Handle) -> u32;
    gss_acquire_cred_from(
        *mut u32, Handle, u32, *const OidSet, c_int, *const KeyValueSet, *mut Handle, *mut *mut OidSet, *mut u32,
    ) -> u32;
    gss_release_cred(*mut u32, *mut Handle) -> u32;
    gss_init_sec_context(
        *mut u32, Handle, *mut Handle, Handle, *const Oid, u32, u32, *const c_void, *const Buffer, *mut *const Oid,
        *mut Buffer, *mut u32, *mut u32,
    ) -> u32;
    gss_accept_sec_context(
        *mut u32, *mut Handle, Handle, *const Buffer, *const c_void, *mut Handle, *mut *const Oid, *mut Buffer,
        *mut u32, *mut u32, *mut Handle,
    ) -> u32;
    gss_export_sec_context(*mut u32, *mut Handle, *mut Buffer) -> u32;
    gss_import_sec_context(*mut u32, *const Buffer, *mut Handle) -> u32;
    gss_delete_sec_context(*mut u32, *mut Handle, *mut Buffer) -> u32;
    gss_wrap(*mut u32, Handle, c_int, u32, *const Buffer, *mut c_int, *mut Buffer) -> u32;
    gss_unwrap(*mut u32, Handle, *const Buffer, *mut Buffer, *mut c_int, *mut u32) -> u32;
    gss_release_buffer(*mut u32, *mut Buffer) -> u32;
    gss_display_status(*mut u32, u32, c_int, *const Oid, *mut u32, *mut Buffer) -> u32;
    krb5_init_context(*mut Handle) -> i32;
    krb5_free_context(Handle);
    krb5_get_default_realm(Handle, *mut *mut c_char) -> i32;
    krb5_free_default_realm(Handle, *mut c_char);
    krb5_get_host_realm(Handle, *const c_char, *mut *mut *mut c_char) -> i32;
    krb5_free_host_realm(Handle, *const *mut c_char) -> i32;
    krb5_get_error_message(Handle, i32) -> *const c_char;
    krb5_free_error_message(Handle, *const c_char);
    krb5_parse_name(Handle, *const c_char, *mut Handle) -> i32;
    krb5_principal_compare(Handle, Handle, Handle) -> u32;
    krb5_free_principal(Handle, Handle);
    krb5_kt_resolve(Handle, *const c_char, *mut Handle) -> i32;
    krb5_kt_close(Handle, Handle) -> i32;
    krb5_kt_start_seq_get(Handle, Handle, *mut Handle) -> i32;
    krb5_kt_next_entry(Handle, Handle, *mut KeytabEntry, *mut Handle) -> i32;
    krb5_kt_end_seq_get(Handle, Handle, *mut Handle) -> i32;
    krb5_kt_add_entry(Handle, Handle, *mut KeytabEntry) -> i32;
    krb5_free_keytab_entry_contents(Handle, *mut KeytabEntry) -> i32;
    krb5_cc_resolve(Handle, *const c_char, *mut Handle) -> i32;
    krb5_cc_destroy(Handle, Handle) -> i32;
}
