//! The integration tests of `controlplane/tier/manager`.

mod records;
