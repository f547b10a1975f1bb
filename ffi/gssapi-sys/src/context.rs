//! The keys that a client and a server share after the client has shown its ticket.

use crate::bindings::{Buffer, FLAG_INTEGRITY, Handle, KERBEROS, Oid};
use crate::owned::{OwnedBuffer, OwnedHandle};
use crate::{GssCredentials, GssError, Gssapi, Service};
use std::ptr;

/// An established security context.
pub struct SecurityContext {
    library: &'static Gssapi,
    raw: Handle,
}

/// A context as plain bytes. Any thread may keep or drop it, because that calls no function of the library.
pub struct SavedContext {
    library: &'static Gssapi,
    bytes: Vec<u8>,
}

/// A valid ticket.
pub struct Accepted {
    pub context: SecurityContext,
    /// With its realm. A backslash escapes the separators within a component.
    pub client: String,
    /// Empty unless the client has asked for mutual authentication.
    pub reply: Vec<u8>,
}

impl GssCredentials {
    /// Checks the first token of a client, and stores it in the replay cache. Contacts no KDC.
    pub fn accept(&self, token: &[u8]) -> Result<Accepted, GssError> {
        let library = self.library;
        let mut context = SecurityContext::empty(library);
        let mut client = OwnedHandle::for_name(library);
        let mut reply = OwnedBuffer::empty(library);
        // SAFETY: each pointer leads to a value that outlives the call, or is null where the argument is optional.
        library.call(|minor| unsafe {
            (library.functions.gss_accept_sec_context)(
                minor,
                &raw mut context.raw,
                self.handle.raw,
                &Buffer::of(token),
                ptr::null(),
                &raw mut client.raw,
                ptr::null_mut(),
                reply.place(),
                ptr::null_mut(),
                ptr::null_mut(),
                ptr::null_mut(),
            )
        })?;
        Ok(Accepted { context, client: library.display_name(&client)?, reply: reply.bytes().to_vec() })
    }

    /// Returns the first token for a server. Asks the KDC, unless the cache has a ticket for the service. The server
    /// proves itself with the first message that `SecurityContext::unwrap` accepts.
    pub fn initiate(&self, service: Service<'_>) -> Result<(SecurityContext, Vec<u8>), GssError> {
        let library = self.library;
        let server = library.service_name(service)?;
        let mut context = SecurityContext::empty(library);
        let mut token = OwnedBuffer::empty(library);
        // SAFETY: each pointer leads to a value that outlives the call, or is null where the argument is optional.
        library.call(|minor| unsafe {
            (library.functions.gss_init_sec_context)(
                minor,
                self.handle.raw,
                &raw mut context.raw,
                server.raw,
                &Oid::of(KERBEROS),
                FLAG_INTEGRITY,
                0,
                ptr::null(),
                ptr::null(),
                ptr::null_mut(),
                token.place(),
                ptr::null_mut(),
                ptr::null_mut(),
            )
        })?;
        Ok((context, token.bytes().to_vec()))
    }
}

impl SecurityContext {
    fn empty(library: &'static Gssapi) -> SecurityContext {
        SecurityContext { library, raw: ptr::null_mut() }
    }

    /// Signs a message, and does not encrypt it.
    pub fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        let input = Buffer::of(message);
        let mut token = OwnedBuffer::empty(self.library);
        // SAFETY: the context and both buffers are live, and the null argument is optional.
        self.library.call(|minor| unsafe {
            (self.library.functions.gss_wrap)(minor, self.raw, 0, 0, &input, ptr::null_mut(), token.place())
        })?;
        Ok(token.bytes().to_vec())
    }

    /// Fails unless the peer has signed the token.
    pub fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, GssError> {
        let input = Buffer::of(token);
        let mut message = OwnedBuffer::empty(self.library);
        let unwrap = self.library.functions.gss_unwrap;
        // SAFETY: the context and both buffers are live, and the null arguments are optional.
        self.library.call(|minor| unsafe {
            unwrap(minor, self.raw, &input, message.place(), ptr::null_mut(), ptr::null_mut())
        })?;
        Ok(message.bytes().to_vec())
    }

    pub fn save(mut self) -> Result<SavedContext, GssError> {
        let library = self.library;
        let mut bytes = OwnedBuffer::empty(library);
        // SAFETY: the context and the buffer are live. The function frees the context, and sets its handle to null.
        library.call(|minor| unsafe {
            (library.functions.gss_export_sec_context)(minor, &raw mut self.raw, bytes.place())
        })?;
        Ok(SavedContext { library, bytes: bytes.bytes().to_vec() })
    }
}

impl Drop for SecurityContext {
    fn drop(&mut self) {
        if !self.raw.is_null() {
            // SAFETY: the context is from the library, and is not used again.
            unsafe { (self.library.functions.gss_delete_sec_context)(&mut 0, &raw mut self.raw, ptr::null_mut()) };
        }
    }
}

impl SavedContext {
    pub fn restore(self) -> Result<SecurityContext, GssError> {
        let library = self.library;
        let mut context = SecurityContext::empty(library);
        // SAFETY: the bytes are what the library has exported, and all pointers lead to live values.
        library.call(|minor| unsafe {
            (library.functions.gss_import_sec_context)(minor, &Buffer::of(&self.bytes), &raw mut context.raw)
        })?;
        Ok(context)
    }
}
