//! The errors that one response has.

use crate::error_code::ErrorCode;
use base::limits::ERROR_CODES;

const WORD_BITS: usize = u64::BITS as usize;
const WORDS: usize = ((ERROR_CODES.end - ERROR_CODES.start) as usize).div_ceil(WORD_BITS);

/// A set of error codes. It never contains NONE.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErrorSet([u64; WORDS]);

impl ErrorSet {
    pub fn of(code: i16) -> ErrorSet {
        let mut set = ErrorSet::default();
        set.insert(code);
        set
    }

    /// As for Kafka's clients, an unknown code means UNKNOWN_SERVER_ERROR.
    #[inline]
    pub fn insert(&mut self, code: i16) {
        if code != ErrorCode::None.code() {
            self.insert_error(code);
        }
    }

    #[cold]
    fn insert_error(&mut self, code: i16) {
        let error = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        let bit = (error.code() - ERROR_CODES.start) as usize;
        self.0[bit / WORD_BITS] |= 1 << (bit % WORD_BITS);
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0 == [0; WORDS]
    }

    /// The codes in ascending order.
    pub fn codes(mut self) -> impl Iterator<Item = i16> {
        std::iter::from_fn(move || {
            let (index, word) = self.0.iter_mut().enumerate().find(|(_, word)| **word != 0)?;
            let lowest = word.trailing_zeros() as usize;
            *word &= !(1 << lowest);
            Some(ERROR_CODES.start + (index * WORD_BITS + lowest) as i16)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Response;
    use crate::messages::OffsetFetchResponse;
    use crate::messages::offset_fetch_response::OffsetFetchResponseGroup;

    #[test]
    fn every_error_fits() {
        for error in ErrorCode::ALL.iter().filter(|error| error.is_error()) {
            assert!(ErrorSet::of(error.code()).codes().eq([error.code()]), "{error}");
        }
        assert!(ErrorSet::of(0).is_empty());
        assert!(ErrorSet::of(i16::MAX).codes().eq([-1]));
    }

    #[test]
    fn a_response_has_only_the_errors_that_its_version_sends() {
        let groups = [69, 0, 16, 69].map(|error_code| OffsetFetchResponseGroup { error_code, ..Default::default() });
        let response = OffsetFetchResponse { error_code: 15, groups: groups.into(), ..Default::default() };
        assert!(response.errors(1).is_empty());
        assert!(response.errors(7).codes().eq([15]));
        assert!(response.errors(8).codes().eq([16, 69]));
    }
}
