//! Views: arrays, bytes and whole messages that are read from a frame without copying or allocating.

use crate::decoder::Decoder;
use crate::error::DecodeError;
use crate::message::Message;
use crate::string::TextView;
use crate::version::MessageVersion;
use base::Uuid;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Range;

/// A value that can be read from a frame and points into it. `Wire` is the same for values that own their memory.
pub trait ReadView<'a>: Sized {
    fn read_view(d: &mut Decoder<'a>, v: MessageVersion) -> Result<Self, DecodeError>;
}

/// A view of a whole message.
pub trait MessageView<'a>: ReadView<'a> {
    type Owned: Message;

    /// Reads and checks the whole message, inner arrays included, so that iterating over them later cannot fail.
    fn decode_view(d: &mut Decoder<'a>, version: i16) -> Result<Self, DecodeError> {
        let unsupported = DecodeError::UnsupportedVersion { message: Self::Owned::NAME, version };
        Self::read_view(d, Self::Owned::message_version(version).ok_or(unsupported)?)
    }
}

/// Bytes of a frame with their position, so that the owner of the frame's buffer can keep a slice of it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct BytesView<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl<'a> BytesView<'a> {
    pub fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// The position of the bytes in the slice from which the decoder was made.
    pub fn range(self) -> Range<usize> {
        self.position..self.position + self.bytes.len()
    }
}

impl fmt::Debug for BytesView<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes at {}", self.bytes.len(), self.position)
    }
}

/// An array whose elements are decoded during iteration. `decode_view` has checked them before.
pub struct ArrayView<'a, T> {
    first: Decoder<'a>,
    count: usize,
    v: MessageVersion,
    element: PhantomData<fn() -> T>,
}

impl<'a, T: ReadView<'a>> ArrayView<'a, T> {
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn iter(&self) -> impl Iterator<Item = T> + use<'a, T> {
        let (mut rest, v) = (self.first, self.v);
        (0..self.count).map_while(move |_| {
            let element = T::read_view(&mut rest, v);
            debug_assert!(element.is_ok(), "the array was checked when the message was read");
            element.ok()
        })
    }
}

impl<T> Clone for ArrayView<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for ArrayView<'_, T> {}

impl<T> Default for ArrayView<'_, T> {
    fn default() -> Self {
        ArrayView { first: Decoder::default(), count: 0, v: MessageVersion::default(), element: PhantomData }
    }
}

impl<T> fmt::Debug for ArrayView<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "array of {}", self.count)
    }
}

impl<'a, T: ReadView<'a>> ReadView<'a> for Option<ArrayView<'a, T>> {
    #[inline]
    fn read_view(d: &mut Decoder<'a>, v: MessageVersion) -> Result<Self, DecodeError> {
        let Some(count) = d.nullable_count(v.flexible)? else { return Ok(None) };
        let first = *d;
        for _ in 0..count {
            T::read_view(d, v)?;
        }
        Ok(Some(ArrayView { first, count, v, element: PhantomData }))
    }
}

impl<'a, T: ReadView<'a>> ReadView<'a> for ArrayView<'a, T> {
    #[inline]
    fn read_view(d: &mut Decoder<'a>, v: MessageVersion) -> Result<Self, DecodeError> {
        Option::read_view(d, v)?.ok_or(DecodeError::NullNotAllowed)
    }
}

impl<'a> ReadView<'a> for Option<TextView<'a>> {
    #[inline]
    fn read_view(d: &mut Decoder<'a>, v: MessageVersion) -> Result<Self, DecodeError> {
        d.nullable_text(v.flexible)
    }
}

impl<'a> ReadView<'a> for TextView<'a> {
    #[inline]
    fn read_view(d: &mut Decoder<'a>, v: MessageVersion) -> Result<Self, DecodeError> {
        d.nullable_text(v.flexible)?.ok_or(DecodeError::NullNotAllowed)
    }
}

impl<'a> ReadView<'a> for Option<BytesView<'a>> {
    #[inline]
    fn read_view(d: &mut Decoder<'a>, v: MessageVersion) -> Result<Self, DecodeError> {
        let bytes = d.nullable_slice(v.flexible)?;
        Ok(bytes.map(|bytes| BytesView { bytes, position: d.position() - bytes.len() }))
    }
}

impl<'a> ReadView<'a> for BytesView<'a> {
    #[inline]
    fn read_view(d: &mut Decoder<'a>, v: MessageVersion) -> Result<Self, DecodeError> {
        Option::read_view(d, v)?.ok_or(DecodeError::NullNotAllowed)
    }
}

macro_rules! copied {
    ($($kind:ty: $read:ident),*) => {
        $(impl<'a> ReadView<'a> for $kind {
            #[inline]
            fn read_view(d: &mut Decoder<'a>, _: MessageVersion) -> Result<Self, DecodeError> {
                d.$read()
            }
        })*
    };
}

copied!(bool: boolean, i8: i8, i16: i16, i32: i32, i64: i64, u16: u16, u32: u32, f64: f64, Uuid: uuid);
