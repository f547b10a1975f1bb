//! Times and decimals as text.

use crate::limits::DECIMAL_DIGITS_MAX;
use apache_avro::schema::{DecimalSchema, InnerDecimalSchema};
use apache_avro::{BigDecimal, Decimal, Schema};
use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::Offset;

const NANOSECOND: i128 = 1;
const MICROSECOND: i128 = 1000;
const MILLISECOND: i128 = 1_000_000;
const DAY: i128 = 86_400_000 * MILLISECOND;
/// A byte holds more than two digits.
const DECIMAL_BYTES_MAX: usize = DECIMAL_DIGITS_MAX / 2;

/// A logical type that counts units of time since 1970 or since midnight.
#[derive(Clone, Copy)]
pub struct TimeType {
    kind: Kind,
    unit_nanos: i128,
}

#[derive(Clone, Copy)]
enum Kind {
    Date,
    TimeOfDay,
    Instant,
    Local,
}

impl TimeType {
    pub fn of(schema: &Schema) -> Option<TimeType> {
        let (kind, unit_nanos) = match schema {
            Schema::Date => (Kind::Date, DAY),
            Schema::TimeMillis => (Kind::TimeOfDay, MILLISECOND),
            Schema::TimeMicros => (Kind::TimeOfDay, MICROSECOND),
            Schema::TimestampMillis => (Kind::Instant, MILLISECOND),
            Schema::TimestampMicros => (Kind::Instant, MICROSECOND),
            Schema::TimestampNanos => (Kind::Instant, NANOSECOND),
            Schema::LocalTimestampMillis => (Kind::Local, MILLISECOND),
            Schema::LocalTimestampMicros => (Kind::Local, MICROSECOND),
            Schema::LocalTimestampNanos => (Kind::Local, NANOSECOND),
            _ => return None,
        };
        Some(TimeType { kind, unit_nanos })
    }

    pub fn example(self) -> &'static str {
        let is_coarse = self.unit_nanos == 1_000_000;
        match self.kind {
            Kind::Date => r#"a date such as "2026-05-01""#,
            Kind::TimeOfDay if is_coarse => r#"a time in whole milliseconds, such as "14:30:00.250""#,
            Kind::Instant if is_coarse => r#"a time in whole milliseconds, such as "2026-05-01T14:30:00.250Z""#,
            Kind::Local if is_coarse => r#"a time in whole milliseconds, such as "2026-05-01T14:30:00.250""#,
            Kind::TimeOfDay => r#"a time such as "14:30:00""#,
            Kind::Instant => r#"a time such as "2026-05-01T14:30:00Z""#,
            Kind::Local => r#"a time such as "2026-05-01T14:30:00""#,
        }
    }

    /// `None` if the calendar has no such time.
    pub fn show(self, count: i64) -> Option<String> {
        let nanos = i128::from(count) * self.unit_nanos;
        let range = Timestamp::MIN.as_nanosecond()..=Timestamp::MAX.as_nanosecond();
        let instant = Timestamp::from_nanosecond(range.contains(&nanos).then_some(nanos)?).ok()?;
        let civil = Offset::UTC.to_datetime(instant);
        match self.kind {
            Kind::Date => Some(civil.date().to_string()),
            Kind::TimeOfDay => (0..DAY).contains(&nanos).then(|| civil.time().to_string()),
            Kind::Instant => Some(instant.to_string()),
            Kind::Local => Some(civil.to_string()),
        }
    }

    /// `None` also if the type would lose a part of the text: a zone, a day, or digits of the second.
    pub fn parse(self, text: &str) -> Option<i64> {
        let in_utc = |civil: DateTime| Offset::UTC.to_timestamp(civil).ok();
        let instant = match (self.kind, text.parse::<Timestamp>()) {
            (Kind::Instant, instant) => instant.ok()?,
            (_, Ok(_)) => return None,
            (Kind::Date | Kind::Local, _) => in_utc(text.parse().ok()?)?,
            (Kind::TimeOfDay, _) if text.contains(['-', '+']) => return None,
            (Kind::TimeOfDay, _) => in_utc(Date::constant(1970, 1, 1).to_datetime(text.parse::<Time>().ok()?))?,
        };
        let nanos = instant.as_nanosecond();
        i64::try_from(nanos / self.unit_nanos).ok().filter(|_| nanos % self.unit_nanos == 0)
    }
}

fn too_many_digits() -> String {
    format!("a decimal exceeds the limit of {DECIMAL_DIGITS_MAX} digits")
}

pub fn show_decimal(decimal: &Decimal, schema: &DecimalSchema) -> Result<String, String> {
    let number = BigDecimal::new(decimal.clone().into(), schema.scale as i64);
    if schema.scale > DECIMAL_DIGITS_MAX || number.as_bigint_and_scale().0.bits() > 8 * DECIMAL_BYTES_MAX as u64 {
        return Err(too_many_digits());
    }
    Ok(number.to_plain_string())
}

pub fn parse_decimal(text: &str, schema: &DecimalSchema) -> Result<Decimal, String> {
    let DecimalSchema { precision, scale, inner } = schema;
    let size = if let InnerDecimalSchema::Fixed(fixed) = inner { Some(fixed.size) } else { None };
    if text.len() > 2 * DECIMAL_DIGITS_MAX || *scale > DECIMAL_DIGITS_MAX || size > Some(DECIMAL_BYTES_MAX) {
        return Err(too_many_digits());
    }
    let number: BigDecimal = text.parse().map_err(|_| format!(r#"{text} is no decimal; write one such as "12.50""#))?;
    if number.fractional_digit_count().unsigned_abs() > DECIMAL_DIGITS_MAX as u64 {
        return Err(too_many_digits());
    }
    let scaled = number.with_scale(*scale as i64);
    let bytes = scaled.as_bigint_and_scale().0.to_signed_bytes_be();
    if scaled != number || scaled.digits() > precision.get() as u64 || size.is_some_and(|size| bytes.len() > size) {
        return Err(format!("{text} does not fit into {precision} digits, of which {scale} follow the point"));
    }
    Decimal::new(bytes).map_err(|error| error.to_string())
}
