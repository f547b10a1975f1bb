//! Which algorithms count, and those of the JDK that rustls lacks. AWS-LC does their cryptography.

pub(crate) mod p521;
pub(crate) mod pss_keys;
pub(crate) mod signatures;
