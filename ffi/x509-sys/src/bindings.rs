//! Declarations from `x509.h`, `obj.h` and `stack.h`. aws-lc-sys has them only with its feature `all-bindings`,
//! which needs libclang on systems for which it has no prepared file.

use aws_lc_sys::{ASN1_OBJECT, EVP_PKEY, X509, X509_CRL, X509_NAME, X509_STORE, X509_STORE_CTX, X509_VERIFY_PARAM};
use std::ffi::{c_char, c_int, c_long, c_uint, c_ulong, c_void};

pub(crate) const FLAG_POLICY_CHECK: c_ulong = 0x80;
pub(crate) const FLAG_PARTIAL_CHAIN: c_ulong = 0x8_0000;
pub(crate) const FLAG_NO_CHECK_TIME: c_ulong = 0x20_0000;
pub(crate) const NEVER_CHECK_SUBJECT: c_uint = 0x20;

pub(crate) const UNABLE_TO_GET_ISSUER_CERT: c_int = 2;
pub(crate) const CERT_SIGNATURE_FAILURE: c_int = 7;
pub(crate) const OUT_OF_MEM: c_int = 17;
pub(crate) const DEPTH_ZERO_SELF_SIGNED_CERT: c_int = 18;
pub(crate) const SELF_SIGNED_CERT_IN_CHAIN: c_int = 19;
pub(crate) const UNABLE_TO_GET_ISSUER_CERT_LOCALLY: c_int = 20;
pub(crate) const PATH_LENGTH_EXCEEDED: c_int = 25;
pub(crate) const UNHANDLED_CRITICAL_EXTENSION: c_int = 34;
pub(crate) const INVALID_EXTENSION: c_int = 41;
pub(crate) const NO_EXPLICIT_POLICY: c_int = 43;
pub(crate) const PERMITTED_VIOLATION: c_int = 47;
pub(crate) const EXCLUDED_VIOLATION: c_int = 48;

type Stack = c_void;
type Callback = unsafe extern "C" fn(c_int, *mut X509_STORE_CTX) -> c_int;

/// aws-lc-sys puts its version before each symbol. So with another version, the linker fails until somebody has compared
/// this file with the new headers, and has changed the prefix.
macro_rules! functions {
    ($($name:ident($($argument:ident: $kind:ty),*) $(-> $result:ty)?;)*) => {
        unsafe extern "C" {
            $(
                #[link_name = concat!("aws_lc_0_48_0_", stringify!($name))]
                pub(crate) fn $name($($argument: $kind),*) $(-> $result)?;
            )*
        }
    };
}

functions! {
    d2i_X509(reused: *mut *mut X509, input: *mut *const u8, len: c_long) -> *mut X509;
    X509_free(certificate: *mut X509);
    X509_get0_pubkey(certificate: *const X509) -> *mut EVP_PKEY;
    X509_get_issuer_name(certificate: *const X509) -> *mut X509_NAME;
    X509_get_subject_name(certificate: *const X509) -> *mut X509_NAME;
    X509_verify(certificate: *mut X509, key: *mut EVP_PKEY) -> c_int;
    d2i_X509_CRL(reused: *mut *mut X509_CRL, input: *mut *const u8, len: c_long) -> *mut X509_CRL;
    X509_CRL_free(list: *mut X509_CRL);
    X509_CRL_get_issuer(list: *const X509_CRL) -> *mut X509_NAME;
    X509_CRL_get0_by_cert(list: *mut X509_CRL, entry: *mut *mut c_void, certificate: *mut X509) -> c_int;
    X509_CRL_verify(list: *mut X509_CRL, key: *mut EVP_PKEY) -> c_int;
    X509_NAME_cmp(one: *const X509_NAME, other: *const X509_NAME) -> c_int;
    X509_STORE_new() -> *mut X509_STORE;
    X509_STORE_free(store: *mut X509_STORE);
    X509_STORE_add_cert(store: *mut X509_STORE, certificate: *mut X509) -> c_int;
    X509_STORE_CTX_new() -> *mut X509_STORE_CTX;
    X509_STORE_CTX_free(context: *mut X509_STORE_CTX);
    X509_STORE_CTX_init(context: *mut X509_STORE_CTX, store: *mut X509_STORE, peer: *mut X509, sent: *mut Stack) -> c_int;
    X509_STORE_CTX_get0_chain(context: *mut X509_STORE_CTX) -> *mut Stack;
    X509_STORE_CTX_get0_param(context: *mut X509_STORE_CTX) -> *mut X509_VERIFY_PARAM;
    X509_STORE_CTX_get_error(context: *mut X509_STORE_CTX) -> c_int;
    X509_STORE_CTX_get_error_depth(context: *mut X509_STORE_CTX) -> c_int;
    X509_STORE_CTX_set_flags(context: *mut X509_STORE_CTX, flags: c_ulong);
    X509_STORE_CTX_set_verify_cb(context: *mut X509_STORE_CTX, callback: Callback);
    X509_VERIFY_PARAM_add0_policy(parameters: *mut X509_VERIFY_PARAM, policy: *mut ASN1_OBJECT) -> c_int;
    X509_VERIFY_PARAM_set_hostflags(parameters: *mut X509_VERIFY_PARAM, flags: c_uint);
    X509_verify_cert(context: *mut X509_STORE_CTX) -> c_int;
    X509_verify_cert_error_string(code: c_long) -> *const c_char;
    OBJ_nid2obj(number: c_int) -> *mut ASN1_OBJECT;
    OPENSSL_sk_new_null() -> *mut Stack;
    OPENSSL_sk_free(stack: *mut Stack);
    OPENSSL_sk_num(stack: *const Stack) -> usize;
    OPENSSL_sk_push(stack: *mut Stack, element: *mut c_void) -> usize;
}
