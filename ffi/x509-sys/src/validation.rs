//! Validates one path by RFC 5280, section 6.

use crate::bindings as c;
use crate::certificate::X509;
use crate::owned::{ErrorScope, Owned};
use aws_lc_sys::{NID_any_policy, X509_STORE_CTX};
use std::ffi::{CStr, c_int};

#[derive(Clone, Copy, Debug)]
pub struct PathFault {
    pub rule: PathRule,
    /// The position of the certificate at fault. The peer's own has 0.
    pub depth: usize,
    /// In the words of AWS-LC.
    pub text: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathRule {
    /// AWS-LC does not take the certificates for this path, so it has not applied their constraints.
    Linking,
    NameConstraints,
    Policies,
    CriticalExtensions,
    Other,
}

/// Checks signatures, basic constraints, name constraints, policies and critical extensions. The caller has to check
/// dates, purposes, common names and the strength of algorithms. The anchor need not sign itself.
pub fn validate_path(peer: &X509, intermediates: &[&X509], anchor: &X509) -> Result<(), PathFault> {
    let _errors = ErrorScope;
    let no_memory = fault(c::OUT_OF_MEM, 0);
    // SAFETY: the object is new, and comes with its own function for freeing.
    let store = unsafe { Owned::new(c::X509_STORE_new(), c::X509_STORE_free) }.ok_or(no_memory)?;
    // SAFETY: the object is new. Its function frees only the stack, and not the elements.
    let sent = unsafe { Owned::new(c::OPENSSL_sk_new_null(), c::OPENSSL_sk_free) }.ok_or(no_memory)?;
    // SAFETY: the object is new, and comes with its own function for freeing.
    let owned_context = unsafe { Owned::new(c::X509_STORE_CTX_new(), c::X509_STORE_CTX_free) }.ok_or(no_memory)?;
    let context = owned_context.pointer();
    // SAFETY: the context borrows the store, the stack and the certificates, and is dropped before all of them.
    let is_ready = unsafe {
        c::X509_STORE_add_cert(store.pointer(), anchor.pointer()) == 1
            && intermediates.iter().all(|it| c::OPENSSL_sk_push(sent.pointer(), it.pointer().cast()) > 0)
            && c::X509_STORE_CTX_init(context, store.pointer(), peer.pointer(), sent.pointer()) == 1
    };
    if !is_ready {
        return Err(no_memory);
    }
    // SAFETY: the context is initialised, and owns its parameters and its chain. The object for anyPolicy is static,
    // and AWS-LC never frees such an object.
    unsafe {
        let parameters = c::X509_STORE_CTX_get0_param(context);
        // Without a list of acceptable policies, AWS-LC refuses every path that requires one.
        if c::X509_VERIFY_PARAM_add0_policy(parameters, c::OBJ_nid2obj(NID_any_policy)) != 1 {
            return Err(no_memory);
        }
        c::X509_STORE_CTX_set_flags(context, c::FLAG_POLICY_CHECK | c::FLAG_PARTIAL_CHAIN | c::FLAG_NO_CHECK_TIME);
        c::X509_VERIFY_PARAM_set_hostflags(parameters, c::NEVER_CHECK_SUBJECT);
        c::X509_STORE_CTX_set_verify_cb(context, goes_on);
        if c::X509_verify_cert(context) != 1 {
            return Err(fault(c::X509_STORE_CTX_get_error(context), c::X509_STORE_CTX_get_error_depth(context)));
        }
        if c::OPENSSL_sk_num(c::X509_STORE_CTX_get0_chain(context)) != intermediates.len() + 2 {
            return Err(fault(c::UNABLE_TO_GET_ISSUER_CERT, 0));
        }
    }
    Ok(())
}

/// In RFC 5280 and in the JDK, the anchor is no part of the path. So its path length and unknown extensions do not count.
///
/// # Safety
/// `X509_verify_cert` is running with this context.
unsafe extern "C" fn goes_on(is_valid: c_int, context: *mut X509_STORE_CTX) -> c_int {
    // SAFETY: the context and its chain are alive. AWS-LC reports these two errors only when the chain has its anchor.
    let concerns_only_anchor = unsafe {
        let len = c::OPENSSL_sk_num(c::X509_STORE_CTX_get0_chain(context));
        matches!(c::X509_STORE_CTX_get_error(context), c::PATH_LENGTH_EXCEEDED | c::UNHANDLED_CRITICAL_EXTENSION)
            && usize::try_from(c::X509_STORE_CTX_get_error_depth(context) + 1) == Ok(len)
    };
    c_int::from(is_valid == 1 || concerns_only_anchor)
}

fn fault(code: c_int, depth: c_int) -> PathFault {
    let rule = match code {
        c::UNABLE_TO_GET_ISSUER_CERT
        | c::UNABLE_TO_GET_ISSUER_CERT_LOCALLY
        | c::DEPTH_ZERO_SELF_SIGNED_CERT
        | c::SELF_SIGNED_CERT_IN_CHAIN
        | c::CERT_SIGNATURE_FAILURE
        | c::INVALID_EXTENSION => PathRule::Linking,
        c::PERMITTED_VIOLATION | c::EXCLUDED_VIOLATION => PathRule::NameConstraints,
        c::NO_EXPLICIT_POLICY => PathRule::Policies,
        c::UNHANDLED_CRITICAL_EXTENSION => PathRule::CriticalExtensions,
        _ => PathRule::Other,
    };
    // SAFETY: the function returns a string literal for any code.
    let text = unsafe { CStr::from_ptr(c::X509_verify_cert_error_string(code.into())) };
    PathFault { rule, depth: depth.try_into().unwrap_or(0), text: text.to_str().unwrap_or_default() }
}
