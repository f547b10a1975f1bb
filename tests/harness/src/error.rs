//! The error type of all functions that run nodes.

use wire::ErrorCode;

/// A text for the person who runs the test.
pub type Fault = Box<dyn std::error::Error + Send + Sync>;
pub type Result<T> = std::result::Result<T, Fault>;

/// Turns the error code of a response into an error. `None` stands for a response that lacks the code.
pub fn succeeded(api: &str, code: Option<i16>) -> Result<()> {
    match code {
        Some(0) => Ok(()),
        Some(code) => Err(format!("{api} answered {}", ErrorCode::name_of(code)).into()),
        None => Err(format!("{api} answered without a result").into()),
    }
}

/// The case cannot run here, for this reason.
#[derive(Debug)]
pub struct Skip(pub String);

impl std::fmt::Display for Skip {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Skip {}
