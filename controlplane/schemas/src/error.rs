//! Why a record or a schema cannot be used.

/// A reason may quote a record or a schema, which may be large.
const REASON_BYTES_MAX: usize = 600;

pub(crate) type Result<T> = std::result::Result<T, SchemaError>;

/// The reason in words for the user. It may quote a record, a schema or a registry, so escape it like their text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SchemaError(String);

impl SchemaError {
    pub(crate) fn new(reason: impl ToString) -> SchemaError {
        let mut reason = reason.to_string();
        if reason.len() > REASON_BYTES_MAX {
            reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
            reason.push_str("...");
        }
        SchemaError(reason)
    }

    /// `path` has steps such as `.name` and `[2]`. It is empty for the whole record.
    pub(crate) fn in_field(path: &str, reason: impl ToString) -> SchemaError {
        match path.strip_prefix('.').unwrap_or(path) {
            "" => SchemaError::new(reason),
            path => SchemaError::new(reason).within(format!("the field {path}")),
        }
    }

    pub(crate) fn within(self, subject: impl AsRef<str>) -> SchemaError {
        SchemaError::new(format!("{}: {self}", subject.as_ref()))
    }
}
