//! The names of principals, realms and hosts.

use crate::bindings::{Buffer, HOST_BASED_NAME, Oid, PRINCIPAL_NAME};
use crate::owned::{Krb5Context, OwnedBuffer, OwnedHandle};
use crate::{GssError, Gssapi};
use socket2::SockAddr;
use std::ffi::{CStr, CString};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::ptr;

/// `NI_MAXHOST`.
const HOST_BYTES_MAX: usize = 1025;

/// For whom a client wants a ticket.
#[derive(Clone, Copy, Debug)]
pub enum Service<'a> {
    /// The principal `name/host`, in the realm that `krb5.conf` or the KDC gives the host.
    Literal { name: &'a str, host: &'a str },
    /// The same, after the library has looked the host up in DNS, as far as `krb5.conf` asks for that.
    Canonical { name: &'a str, host: &'a str },
}

impl Gssapi {
    pub fn default_realm(&'static self) -> Option<String> {
        let context = Krb5Context::new(self)?;
        let mut raw = ptr::null_mut();
        // SAFETY: the context is live. After a success, `raw` is a C string, which is copied before it is freed.
        unsafe {
            ((self.functions.krb5_get_default_realm)(context.raw, &raw mut raw) == 0).then(|| {
                let realm = CStr::from_ptr(raw).to_string_lossy().into_owned();
                (self.functions.krb5_free_default_realm)(context.raw, raw);
                realm
            })
        }
    }

    /// From the section `domain_realm` of `krb5.conf`. With an empty realm, the library asks the client's KDC.
    fn realm_of_host(&'static self, host: &str) -> Option<String> {
        let context = Krb5Context::new(self)?;
        let host = CString::new(host).ok()?;
        let mut list = ptr::null_mut();
        // SAFETY: the context and the host are live. After a success, `list` has C strings and then a null. The first
        // one is copied before the list is freed.
        unsafe {
            if (self.functions.krb5_get_host_realm)(context.raw, host.as_ptr(), &raw mut list) != 0 {
                return None;
            }
            let realm = (!(*list).is_null()).then(|| CStr::from_ptr(*list).to_string_lossy().into_owned());
            (self.functions.krb5_free_host_realm)(context.raw, list);
            realm
        }
    }

    pub(crate) fn service_name(&'static self, service: Service<'_>) -> Result<OwnedHandle, GssError> {
        match service {
            Service::Literal { name, host } => {
                self.principal_name(&format!("{name}/{host}@{}", self.realm_of_host(host).unwrap_or_default()))
            }
            Service::Canonical { name, host } => self.import_name(&format!("{name}@{host}"), HOST_BASED_NAME),
        }
    }

    pub(crate) fn principal_name(&'static self, principal: &str) -> Result<OwnedHandle, GssError> {
        self.import_name(principal, PRINCIPAL_NAME)
    }

    fn import_name(&'static self, text: &str, kind: &'static [u8]) -> Result<OwnedHandle, GssError> {
        let mut name = OwnedHandle::for_name(self);
        // SAFETY: all pointers lead to live values, and the library copies the text and the kind.
        self.call(|minor| unsafe {
            (self.functions.gss_import_name)(minor, &Buffer::of(text.as_bytes()), &Oid::of(kind), &raw mut name.raw)
        })?;
        Ok(name)
    }

    pub(crate) fn display_name(&'static self, name: &OwnedHandle) -> Result<String, GssError> {
        let mut text = OwnedBuffer::empty(self);
        // SAFETY: the name and the buffer are live, and the kind of the name is optional.
        self.call(|minor| unsafe {
            (self.functions.gss_display_name)(minor, name.raw, text.place(), ptr::null_mut())
        })?;
        String::from_utf8(text.bytes().to_vec()).map_err(|_| GssError::other("the principal is not UTF-8"))
    }
}

/// The name that the system has for an address, if that name also leads back to the address.
pub fn name_of_address(address: IpAddr) -> Option<String> {
    let socket = SockAddr::from(SocketAddr::new(address, 0));
    let mut host = [0_u8; HOST_BYTES_MAX];
    // SAFETY: both pointers lead to as many bytes as their lengths say, and the name of the port is optional.
    let status = unsafe {
        libc::getnameinfo(
            socket.as_ptr().cast(),
            socket.len(),
            host.as_mut_ptr().cast(),
            HOST_BYTES_MAX as libc::socklen_t,
            ptr::null_mut(),
            0,
            libc::NI_NAMEREQD,
        )
    };
    let name = CStr::from_bytes_until_nul(&host).ok().filter(|_| status == 0)?.to_str().ok()?;
    (name, 0).to_socket_addrs().ok()?.any(|found| found.ip() == address).then(|| name.to_owned())
}
