//! Finds the effective values of a broker's settings by their names.

use crate::catalog::Catalog;
use crate::kind::Scope;
use crate::value::Value;

/// The values, by position in the catalog.
#[derive(Clone, Copy)]
pub(crate) struct ValuesByName<'a>(pub &'a [Value]);

impl<'a> ValuesByName<'a> {
    pub(crate) fn value(self, name: &str) -> Option<&'a Value> {
        Catalog::get().position(Scope::Broker, name).map(|at| &self.0[at])
    }

    pub(crate) fn list(self, name: &str) -> &'a [String] {
        self.value(name).and_then(Value::as_list).unwrap_or_default()
    }

    pub(crate) fn text(self, name: &str) -> Option<&'a str> {
        self.value(name).and_then(Value::as_text)
    }
}
