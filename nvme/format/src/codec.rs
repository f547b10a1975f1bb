//! Encoding and decoding of little-endian fields.

use crate::zeroes::is_zeroes;
use base::{
    Block, LaneId, LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, Position, ProducerEpoch, ProducerId,
    Sequence, ShardId, Tenancy, TopicId, Uuid, WallMillis,
};

/// Stored bytes do not have the expected layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the bytes do not have the layout of what they should be")]
pub struct Malformed;

/// The target of an encoder.
pub trait Sink {
    fn put(&mut self, bytes: &[u8]);
}

impl Sink for Vec<u8> {
    #[inline(always)]
    fn put(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}

/// Fills the slice from its start, and becomes the rest of it. The caller has computed the length before, so writing
/// past the end is a bug.
impl Sink for &mut [u8] {
    #[inline(always)]
    fn put(&mut self, bytes: &[u8]) {
        let (filled, rest) = std::mem::take(self).split_at_mut(bytes.len());
        filled.copy_from_slice(bytes);
        *self = rest;
    }
}

/// Counts the bytes that an encoder would write.
pub(crate) struct Length(pub usize);

impl Sink for Length {
    #[inline(always)]
    fn put(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }
}

/// A part of a stored structure.
pub trait Stored<'a>: Sized {
    fn encode(&self, sink: &mut impl Sink);

    fn decode(reader: &mut FieldReader<'a>) -> Result<Self, Malformed>;
}

/// Implements `Stored` for structs. Lists their fields in the order in which they are stored. A function behind `if`
/// returns whether the decoded values are possible. An attribute in front is for `encode`.
macro_rules! stored {
    ($($(#[$attribute:meta])? $type:ty { $($field:tt),* $(,)? } $(if $is_possible:expr)?;)*) => {$(
        impl<'a> $crate::codec::Stored<'a> for $type {
            $(#[$attribute])?
            fn encode(&self, sink: &mut impl $crate::codec::Sink) {
                $($crate::codec::Stored::encode(&self.$field, sink);)*
            }

            fn decode(reader: &mut $crate::codec::FieldReader<'a>) -> Result<Self, $crate::codec::Malformed> {
                let decoded = Self { $($field: reader.read()?),* };
                Some(decoded)$(.filter($is_possible))?.ok_or($crate::codec::Malformed)
            }
        }
    )*};
}
pub(crate) use stored;

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl Stored<'_> for $type {
            #[inline(always)]
            fn encode(&self, sink: &mut impl Sink) {
                sink.put(&self.to_le_bytes());
            }

            fn decode(reader: &mut FieldReader<'_>) -> Result<$type, Malformed> {
                reader.array().map(<$type>::from_le_bytes)
            }
        }
    )*};
}

/// For types that consist of one number.
macro_rules! units {
    ($($type:ty),*) => { stored! { $(#[inline(always)] $type { 0 };)* } };
}

numbers!(u8, u16, u32, u64, u128, i16, i32, i64);
units!(Block, LaneId, LeaderEpoch, NodeId, Offset, PartitionIndex, Position, ProducerEpoch, ProducerId);
units!(Sequence, ShardId, Tenancy, TopicId, WallMillis);
stored! { #[inline(always)] PartitionId { topic, index }; }

impl Stored<'_> for bool {
    #[inline(always)]
    fn encode(&self, sink: &mut impl Sink) {
        u8::from(*self).encode(sink);
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<bool, Malformed> {
        match reader.read::<u8>()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Malformed),
        }
    }
}

impl Stored<'_> for Uuid {
    #[inline(always)]
    fn encode(&self, sink: &mut impl Sink) {
        sink.put(&self.to_bytes());
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<Uuid, Malformed> {
        reader.array().map(Uuid::from_bytes)
    }
}

/// Writes the number of entries of a collection.
#[inline(always)]
pub(crate) fn encode_count(count: usize, sink: &mut impl Sink) {
    u32::try_from(count).expect("fewer than 2^32 entries are held in memory").encode(sink);
}

impl<'a> Stored<'a> for &'a [u8] {
    fn encode(&self, sink: &mut impl Sink) {
        encode_count(self.len(), sink);
        sink.put(self);
    }

    fn decode(reader: &mut FieldReader<'a>) -> Result<&'a [u8], Malformed> {
        let len = reader.read::<u32>()? as usize;
        reader.take(len)
    }
}

impl Stored<'_> for String {
    fn encode(&self, sink: &mut impl Sink) {
        self.as_bytes().encode(sink);
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<String, Malformed> {
        String::from_utf8(reader.read::<&[u8]>()?.to_vec()).map_err(|_| Malformed)
    }
}

impl<'a, T: Stored<'a>> Stored<'a> for Vec<T> {
    fn encode(&self, sink: &mut impl Sink) {
        encode_count(self.len(), sink);
        self.iter().for_each(|value| value.encode(sink));
    }

    /// A wrong count cannot cause a large allocation: the list grows with each entry that the bytes hold.
    fn decode(reader: &mut FieldReader<'a>) -> Result<Vec<T>, Malformed> {
        (0..reader.read::<u32>()?).map(|_| reader.read()).collect()
    }
}

impl<'a, T: Stored<'a>> Stored<'a> for Option<T> {
    fn encode(&self, sink: &mut impl Sink) {
        self.is_some().encode(sink);
        self.iter().for_each(|value| value.encode(sink));
    }

    fn decode(reader: &mut FieldReader<'a>) -> Result<Option<T>, Malformed> {
        if reader.read()? { reader.read().map(Some) } else { Ok(None) }
    }
}

impl<'a, A: Stored<'a>, B: Stored<'a>> Stored<'a> for (A, B) {
    fn encode(&self, sink: &mut impl Sink) {
        self.0.encode(sink);
        self.1.encode(sink);
    }

    fn decode(reader: &mut FieldReader<'a>) -> Result<(A, B), Malformed> {
        Ok((reader.read()?, reader.read()?))
    }
}

/// Reads fields from stored bytes. Every read fails if the bytes are malformed.
#[derive(Clone, Copy, Debug)]
pub struct FieldReader<'a> {
    bytes: &'a [u8],
}

impl<'a> FieldReader<'a> {
    pub fn new(bytes: &'a [u8]) -> FieldReader<'a> {
        FieldReader { bytes }
    }

    pub fn rest(&self) -> &'a [u8] {
        self.bytes
    }

    pub fn read<T: Stored<'a>>(&mut self) -> Result<T, Malformed> {
        T::decode(self)
    }

    pub(crate) fn take(&mut self, len: usize) -> Result<&'a [u8], Malformed> {
        let (taken, rest) = self.bytes.split_at_checked(len).ok_or(Malformed)?;
        self.bytes = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (taken, rest) = self.bytes.split_first_chunk::<N>().ok_or(Malformed)?;
        self.bytes = rest;
        Ok(*taken)
    }

    /// Checks that only zeroes follow.
    pub(crate) fn end(&self) -> Result<(), Malformed> {
        if is_zeroes(self.bytes) { Ok(()) } else { Err(Malformed) }
    }
}
