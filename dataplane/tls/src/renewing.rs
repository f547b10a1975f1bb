//! Follows the stores when their files or their settings change.

use crate::config::{ClientTls, ServerTls};
use crate::error::TlsError;
use crate::stores::file_version::FileVersion;
use crate::stores::{KEY_STORE_LOCATION, TRUST_STORE_LOCATION};
use settings::SecurityProperties;

/// What can be made from the stores.
pub trait FromProperties: Sized {
    /// Completes "the stores for" in the log.
    const PURPOSE: &str;
    fn load(properties: &SecurityProperties) -> Result<Self, TlsError>;
}

impl FromProperties for ServerTls {
    const PURPOSE: &str = "incoming connections";
    fn load(properties: &SecurityProperties) -> Result<Self, TlsError> {
        ServerTls::new(properties)
    }
}

impl FromProperties for ClientTls {
    const PURPOSE: &str = "outgoing connections";
    fn load(properties: &SecurityProperties) -> Result<Self, TlsError> {
        ClientTls::new(properties)
    }
}

#[derive(Debug)]
pub struct Renewing<T> {
    current: T,
    /// The settings that name the trust store of `current`.
    trust_source: [Option<String>; 2],
    /// What the last attempt has read, also if it has failed.
    properties: SecurityProperties,
    files: [Option<FileVersion>; 2],
}

impl<T: FromProperties> Renewing<T> {
    pub fn new(properties: SecurityProperties) -> Result<Renewing<T>, TlsError> {
        let files = file_versions(&properties);
        Ok(Renewing { current: T::load(&properties)?, trust_source: trust_source(&properties), properties, files })
    }

    /// From the last stores that could be read.
    pub fn current(&self) -> &T {
        &self.current
    }

    /// As `current`, for a new connection. It fails while the settings name another trust store that cannot be used,
    /// because the old one may have an authority that was removed on purpose.
    pub fn usable(&self) -> Result<&T, TlsError> {
        if self.trust_source == trust_source(&self.properties) {
            return Ok(&self.current);
        }
        Err(TlsError::new(
            "the stores that the settings name cannot be used; an earlier line of this log has the cause",
        ))
    }

    /// Reads the stores again if they have changed, and returns whether `current` is new. Without a change, this takes
    /// a few system calls. A failure is logged once.
    pub fn refresh(&mut self, properties: &SecurityProperties) -> bool {
        let files = file_versions(properties);
        if files == self.files && *properties == self.properties {
            return false;
        }
        self.files = files;
        self.properties = properties.clone();
        let listener = properties.listener();
        match T::load(properties) {
            Ok(loaded) => {
                self.current = loaded;
                self.trust_source = trust_source(properties);
                tracing::info!(listener, "read the TLS stores for {} again", T::PURPOSE);
                true
            }
            Err(error) => {
                tracing::warn!(listener, %error, "cannot use the new TLS stores for {}", T::PURPOSE);
                false
            }
        }
    }
}

fn trust_source(properties: &SecurityProperties) -> [Option<String>; 2] {
    properties.trust_source().map(|text| text.map(str::to_owned))
}

fn file_versions(properties: &SecurityProperties) -> [Option<FileVersion>; 2] {
    [KEY_STORE_LOCATION, TRUST_STORE_LOCATION].map(|name| FileVersion::of(properties.text(name)?))
}
