//! Keytabs and ticket caches. Each call names its own, so nothing depends on the state of the process.

use crate::bindings::{KERBEROS, KeyValue, KeyValueSet, Oid, OidSet, USAGE_ACCEPT, USAGE_INITIATE};
use crate::keytab::OpenKeytab;
use crate::owned::{Krb5Context, OwnedHandle};
use crate::{GssError, Gssapi};
use std::ffi::{CStr, CString, c_int};
use std::ptr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The library's default file. Without this name, a variable or `krb5.conf` could switch the cache off.
const REPLAY_CACHE: &str = "dfl:";
/// Without a keytab of its own, the library would use a default one.
const EMPTY_KEYTAB: &str = "MEMORY:pollux-empty";

/// The keys of a principal. The library reads the file at each use.
#[derive(Clone, Debug)]
pub struct Keytab {
    pub path: String,
    /// Without it, a client is the first principal of the file.
    pub principal: Option<String>,
}

/// The keys of a server, or the tickets of a client.
pub struct GssCredentials {
    pub(crate) library: &'static Gssapi,
    pub(crate) handle: OwnedHandle,
}

/// A ticket cache in the memory of this process. Many threads may use it at once.
#[derive(Debug)]
pub struct MemoryCache {
    library: &'static Gssapi,
    name: String,
    /// Of its ticket-granting ticket, when that was new.
    pub lifetime: Duration,
}

impl Gssapi {
    /// Fails if the keytab lacks the principal. Contacts no KDC.
    ///
    /// A server with a name would take only the key whose version number a ticket names. Java tries another one too, and
    /// keytabs for Active Directory often have the wrong number. A server without a name tries each key of its keytab,
    /// so it gets one with only those of its principal.
    pub fn server_credentials(&'static self, keytab: &Keytab) -> Result<GssCredentials, GssError> {
        let acquire =
            |name: &str| self.acquire(USAGE_ACCEPT, None, &[(c"keytab", name), (c"rcache", REPLAY_CACHE)], None);
        let file = format!("FILE:{}", keytab.path);
        let Some(principal) = &keytab.principal else { return acquire(&file) };
        let context = Krb5Context::new(self).ok_or_else(|| GssError::other("krb5.conf is malformed"))?;
        let name = name_in_memory();
        let own_keys = OpenKeytab::new(&context, &name)?;
        OpenKeytab::new(&context, &file)?.copy_keys(principal, &own_keys)?;
        acquire(&name)
    }

    /// The tickets in a cache such as `kinit` fills. Both arguments default to those of the user.
    pub fn cached_credentials(
        &'static self,
        cache: Option<&str>,
        principal: Option<&str>,
    ) -> Result<GssCredentials, GssError> {
        let mut store = vec![(c"client_keytab", EMPTY_KEYTAB)];
        store.extend(cache.map(|cache| (c"ccache", cache)));
        let mut seconds = 0;
        let credentials = self.acquire(USAGE_INITIATE, principal, &store, Some(&mut seconds))?;
        if seconds == 0 { Err(GssError::other("the ticket has expired")) } else { Ok(credentials) }
    }

    /// Gets a ticket-granting ticket from the KDC, as `kinit -k` does.
    pub fn log_in(&'static self, keytab: &Keytab) -> Result<MemoryCache, GssError> {
        let mut cache = MemoryCache { library: self, name: name_in_memory(), lifetime: Duration::ZERO };
        let store = [(c"client_keytab", &*format!("FILE:{}", keytab.path)), (c"ccache", &cache.name)];
        let mut seconds = 0;
        self.acquire(USAGE_INITIATE, keytab.principal.as_deref(), &store, Some(&mut seconds))?;
        cache.lifetime = Duration::from_secs(seconds.into());
        Ok(cache)
    }

    fn acquire(
        &'static self,
        usage: c_int,
        principal: Option<&str>,
        store: &[(&CStr, &str)],
        seconds_left: Option<&mut u32>,
    ) -> Result<GssCredentials, GssError> {
        let name = principal.map(|principal| self.principal_name(principal)).transpose()?;
        let values = store.iter().map(|(_, value)| CString::new(*value)).collect::<Result<Vec<_>, _>>();
        let values = values.map_err(|_| GssError::other("the name of a file has a NUL character"))?;
        let entry = |(key, value): (&CStr, &CString)| KeyValue { key: key.as_ptr(), value: value.as_ptr() };
        let entries: Vec<KeyValue> = store.iter().map(|(key, _)| *key).zip(&values).map(entry).collect();
        let mechanism = Oid::of(KERBEROS);
        let mut handle = OwnedHandle::for_credential(self);
        // SAFETY: each pointer leads to a value that outlives the call, or is null where the argument is optional.
        self.call(|minor| unsafe {
            (self.functions.gss_acquire_cred_from)(
                minor,
                name.as_ref().map_or(ptr::null_mut(), |name| name.raw),
                0,
                &OidSet { count: 1, elements: &raw const mechanism },
                usage,
                &KeyValueSet { count: entries.len() as u32, elements: entries.as_ptr() },
                &raw mut handle.raw,
                ptr::null_mut(),
                seconds_left.map_or(ptr::null_mut(), ptr::from_mut),
            )
        })?;
        Ok(GssCredentials { library: self, handle })
    }
}

/// For a new ticket cache or keytab.
fn name_in_memory() -> String {
    static NAMES: AtomicU64 = AtomicU64::new(0);
    format!("MEMORY:pollux-{}", NAMES.fetch_add(1, Ordering::Relaxed))
}

impl MemoryCache {
    pub fn credentials(&self) -> Result<GssCredentials, GssError> {
        self.library.cached_credentials(Some(&self.name), None)
    }
}

impl Drop for MemoryCache {
    fn drop(&mut self) {
        let functions = &self.library.functions;
        let (Some(context), Ok(name)) = (Krb5Context::new(self.library), CString::new(&*self.name)) else { return };
        let mut cache = ptr::null_mut();
        // SAFETY: the context and the name are live, and the handle is not used after its destruction. The library
        // counts the references to a cache in memory, so credentials that still have one stay valid.
        unsafe {
            if (functions.krb5_cc_resolve)(context.raw, name.as_ptr(), &raw mut cache) == 0 {
                (functions.krb5_cc_destroy)(context.raw, cache);
            }
        }
    }
}
