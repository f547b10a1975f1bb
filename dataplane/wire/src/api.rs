//! The table of APIs. The macro `apis!` makes the enums of all APIs, requests and responses from the list that the
//! generator emits.

pub use crate::messages::ApiKey;
use codec::{Message, VersionRange};
use std::fmt;

pub trait Request: Message {
    const API: ApiKey;
    type Response: Response;
}

pub trait Response: Message {
    const API: ApiKey;

    /// The errors that this version sends, for the whole request and for its parts.
    fn errors(&self, version: i16) -> crate::ErrorSet;
}

/// What never changes about an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiInfo {
    /// Kafka's name, such as `OffsetForLeaderEpoch`.
    pub name: &'static str,
    /// All versions that can be decoded.
    pub versions: VersionRange,
    /// Kafka does not advertise the newest version, unless unstable versions are enabled.
    pub latest_unstable: bool,
    pub request_flexible_since: Option<i16>,
    pub response_flexible_since: Option<i16>,
    /// Brokers serve the API.
    pub on_broker: bool,
}

impl ApiKey {
    pub const fn code(self) -> i16 {
        self as i16
    }

    pub fn name(self) -> &'static str {
        self.info().name
    }

    /// All versions that can be decoded.
    pub fn versions(self) -> VersionRange {
        self.info().versions
    }

    pub fn supports(self, version: i16) -> bool {
        self.versions().contains(version)
    }

    /// The versions that Kafka 4.4 does not call unstable.
    #[inline]
    pub fn stable_versions(self) -> VersionRange {
        let VersionRange { min, max } = self.versions();
        VersionRange { min, max: max - i16::from(self.info().latest_unstable) }
    }

    /// The versions that an ApiVersions response has. Produce is advertised from 0 on, although versions 0 to 2 are
    /// refused: otherwise old versions of librdkafka give up (KAFKA-18659).
    pub fn advertised_versions(self) -> VersionRange {
        let stable = self.stable_versions();
        if self == ApiKey::Produce { VersionRange { min: 0, ..stable } } else { stable }
    }

    /// 1, or 2 with tagged fields.
    #[inline]
    pub fn request_header_version(self, version: i16) -> i16 {
        1 + i16::from(self.info().request_flexible_since.is_some_and(|since| version >= since))
    }

    /// 0, or 1 with tagged fields. The response to ApiVersions always has 0, since the client may not know tagged
    /// fields.
    #[inline]
    pub fn response_header_version(self, version: i16) -> i16 {
        let is_flexible = self.info().response_flexible_since.is_some_and(|since| version >= since);
        i16::from(self != ApiKey::ApiVersions && is_flexible)
    }
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

macro_rules! apis {
    ($($name:ident = $id:literal, $request:ident, $response:ident, $unstable:literal, $broker:literal;)*) => {
        /// The APIs of Kafka 4.4.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i16)]
        pub enum ApiKey {
            $($name = $id),*
        }

        impl ApiKey {
            pub const ALL: &'static [ApiKey] = &[$(ApiKey::$name),*];

            /// `None` if no API has this key, or if all its versions were removed (4 to 7).
            #[inline]
            pub const fn from_code(code: i16) -> Option<ApiKey> {
                match code {
                    $($id => Some(ApiKey::$name),)*
                    _ => None,
                }
            }

            #[inline]
            pub const fn info(self) -> &'static crate::api::ApiInfo {
                use crate::Message;
                match self {
                    $(ApiKey::$name => const { &crate::api::ApiInfo {
                        name: stringify!($name),
                        versions: $request::VERSIONS,
                        latest_unstable: $unstable,
                        request_flexible_since: $request::FLEXIBLE_SINCE,
                        response_flexible_since: $response::FLEXIBLE_SINCE,
                        on_broker: $broker,
                    } },)*
                }
            }
        }

        $(
            impl crate::Request for $request {
                const API: ApiKey = ApiKey::$name;
                type Response = $response;
            }

            impl crate::Response for $response {
                const API: ApiKey = ApiKey::$name;

                fn errors(&self, version: i16) -> crate::ErrorSet {
                    let mut errors = crate::ErrorSet::default();
                    if let Some(version) = <Self as crate::Message>::message_version(version) {
                        self.collect_errors(version, &mut errors);
                    }
                    errors
                }
            }
        )*

        crate::api::kinds! { RequestKind, "The request of any API.", $($name $request;)* }
        crate::api::kinds! { ResponseKind, "The response of any API.", $($name $response;)* }

        impl ResponseKind {
            pub fn errors(&self, version: i16) -> crate::ErrorSet {
                match self {
                    $(ResponseKind::$name(response) => crate::Response::errors(response, version)),*
                }
            }
        }
    };
}
pub(crate) use apis;

macro_rules! kinds {
    ($kind:ident, $doc:literal, $($name:ident $message:ident;)*) => {
        #[doc = $doc]
        #[derive(Clone, Debug, PartialEq)]
        pub enum $kind {
            $($name($message)),*
        }

        impl $kind {
            pub fn api(&self) -> ApiKey {
                match self {
                    $($kind::$name(_) => ApiKey::$name),*
                }
            }

            pub fn decode(
                api: ApiKey,
                version: i16,
                d: &mut crate::Decoder<'_>,
            ) -> Result<$kind, crate::DecodeError> {
                use crate::Message;
                match api {
                    $(ApiKey::$name => $message::decode(d, version).map($kind::$name)),*
                }
            }

            pub fn encode(&self, out: &mut bytes::BytesMut, version: i16) -> Result<(), crate::EncodeError> {
                use crate::Message;
                match self {
                    $($kind::$name(message) => message.encode(out, version)),*
                }
            }
        }

        $(impl From<$message> for $kind {
            fn from(message: $message) -> $kind {
                $kind::$name(message)
            }
        })*
    };
}
pub(crate) use kinds;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_api_of_kafka_4_4_is_there() {
        assert_eq!(ApiKey::ALL.len(), 91);
        for (index, api) in ApiKey::ALL.iter().enumerate() {
            let gap = if index < 4 { 0 } else { 4 };
            assert_eq!(api.code(), index as i16 + gap);
            assert_eq!(ApiKey::from_code(api.code()), Some(*api));
        }
        assert_eq!(ApiKey::from_code(5), None);
        assert_eq!(ApiKey::from_code(95), None);
    }

    #[test]
    fn header_versions_are_those_of_kafka() {
        assert_eq!(ApiKey::ApiVersions.request_header_version(127), 2);
        assert_eq!(ApiKey::ApiVersions.response_header_version(4), 0);
        assert_eq!(ApiKey::Produce.request_header_version(8), 1);
        assert_eq!((ApiKey::Produce.request_header_version(9), ApiKey::Produce.response_header_version(9)), (2, 1));
        assert_eq!(ApiKey::SaslHandshake.request_header_version(1), 1);
    }

    #[test]
    fn unstable_versions_are_not_advertised_and_refused_ones_are() {
        assert_eq!(ApiKey::InitProducerId.stable_versions(), VersionRange::new(0, 5));
        assert_eq!(ApiKey::InitProducerId.versions(), VersionRange::new(0, 6));
        assert_eq!(ApiKey::Produce.advertised_versions(), VersionRange::new(0, 13));
        assert!(!ApiKey::Produce.supports(2));
    }
}
