//! Type modifiers in PostgreSQL's encoding, which clients see.

use quire_error::sqlstate;

use crate::{Result, SqlError, Type};

/// The size of a value's header, which PostgreSQL adds to the modifiers of string and numeric types.
const HEADER: i32 = 4;
/// The maximum length of `varchar(n)` and `char(n)`, as in PostgreSQL.
const CHARACTERS_MAX: i64 = 10_485_760;
/// The maximum precision and scale of `numeric(p, s)`, as in PostgreSQL.
const DIGITS_MAX: i64 = 1000;
/// The maximum fractional digits of a second, since times have microsecond resolution.
const SECOND_DIGITS_MAX: u8 = 6;
/// The upper 16 bits of the modifier of an interval type that is not restricted to some fields.
const ALL_FIELDS: i32 = 0x7FFF;
/// The lower 16 bits of the modifier of an interval type whose seconds have full precision.
const ALL_DIGITS: i32 = 0xFFFF;

/// A field that can bound an interval type, as `day` and `second` do in `interval day to second`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IntervalField {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
}

/// The valid pairs of first and last field of an interval type. A column definition stores an index into this list.
const FIELD_RANGES: [(IntervalField, IntervalField); 13] = {
    use IntervalField::{Day as D, Hour as H, Minute as M, Month as O, Second as S, Year as Y};
    [(Y, Y), (O, O), (D, D), (H, H), (M, M), (S, S), (Y, O), (D, H), (D, M), (D, S), (H, M), (H, S), (M, S)]
};

impl IntervalField {
    const ALL: [IntervalField; 6] = [Self::Year, Self::Month, Self::Day, Self::Hour, Self::Minute, Self::Second];

    /// Returns the interval field's name in lower case, as `date_trunc` takes it.
    pub fn name(self) -> &'static str {
        ["year", "month", "day", "hour", "minute", "second"][self as usize]
    }

    pub(crate) fn named(name: &str) -> Option<IntervalField> {
        IntervalField::ALL.into_iter().find(|field| field.name().eq_ignore_ascii_case(name))
    }

    fn bit(self) -> i32 {
        1 << [2, 1, 3, 10, 11, 12][self as usize]
    }
}

impl Type {
    pub fn numeric(precision: u16, scale: i16) -> Type {
        Type::NUMERIC.with_modifier((i32::from(precision) << 16 | i32::from(scale) & 0x7FF) + HEADER)
    }

    /// Returns the precision and the scale of a `numeric(p, s)` type.
    pub fn digits(self) -> Option<(u16, i16)> {
        let packed = self.modifier - HEADER;
        (self.is(Type::NUMERIC) && packed >= 0).then_some(((packed >> 16) as u16, (((packed & 0x7FF) ^ 1024) - 1024) as i16))
    }

    pub(super) fn with_length(self, length: u32) -> Type {
        self.with_modifier(length as i32 + if matches!(self, Type::BIT | Type::VARBIT) { 0 } else { HEADER })
    }

    /// Returns the length `n` of a `varchar(n)`, `char(n)`, `bit(n)` or `bit varying(n)` type.
    pub fn length(self) -> Option<u32> {
        match self.plain() {
            Type::VARCHAR | Type::BPCHAR => u32::try_from(self.modifier - HEADER).ok(),
            Type::BIT | Type::VARBIT => u32::try_from(self.modifier).ok(),
            _ => None,
        }
    }

    /// Returns the dimensions `n` of a `vector(n)`, `halfvec(n)` or `sparsevec(n)` type.
    pub fn dimensions(self) -> Option<u32> {
        self.vector_kind().and(u32::try_from(self.modifier).ok())
    }

    /// Returns this time, timestamp or interval type with the given number of fractional digits of a second.
    pub fn with_second_digits(self, digits: u8) -> Type {
        let fields = if self.is(Type::INTERVAL) { self.modifier & ALL_FIELDS << 16 } else { 0 };
        self.with_modifier(fields | i32::from(digits.min(SECOND_DIGITS_MAX)))
    }

    /// Returns the precision `p` of a `timestamp(p)`, `time(p)` or `interval(p)` type.
    pub fn second_digits(self) -> Option<u8> {
        u8::try_from(self.modifier & ALL_DIGITS).ok().filter(|_| self.has_seconds())
    }

    fn has_seconds(self) -> bool {
        matches!(self.plain(), Type::TIME | Type::TIMETZ | Type::TIMESTAMP | Type::TIMESTAMPTZ | Type::INTERVAL)
    }

    /// Returns the interval type that is restricted to the fields from `first` to `last`.
    pub fn interval(first: IntervalField, last: IntervalField) -> Type {
        let fields: i32 = IntervalField::ALL.into_iter().filter(|field| (first..=last).contains(field)).map(IntervalField::bit).sum();
        Type::INTERVAL.with_modifier(fields << 16 | ALL_DIGITS)
    }

    /// Returns the first and last field of an interval type that is restricted to some fields.
    pub fn interval_fields(self) -> Option<(IntervalField, IntervalField)> {
        let bits = Some(self.modifier >> 16 & ALL_FIELDS).filter(|bits| self.is(Type::INTERVAL) && *bits != ALL_FIELDS)?;
        let mut fields = IntervalField::ALL.into_iter().filter(|field| bits & field.bit() != 0);
        let first = fields.next()?;
        Some((first, fields.next_back().unwrap_or(first)))
    }

    /// Encodes the modifier of a time or interval type in the byte that a column definition has for it. The low three bits are the
    /// fractional digits of a second, or all set; the others are 0, or one more than the index of an interval's fields in [`FIELD_RANGES`].
    pub fn column_digits(self) -> Option<u8> {
        match FIELD_RANGES.iter().position(|fields| Some(*fields) == self.interval_fields()) {
            Some(place) => Some((place as u8 + 1) << 3 | self.second_digits().unwrap_or(7)),
            None => self.second_digits(),
        }
    }

    /// Returns this time or interval type with the modifier that [`Type::column_digits`] encoded as `packed`.
    pub fn with_column_digits(self, packed: u8) -> Type {
        let fields = usize::from(packed >> 3).checked_sub(1).and_then(|place| FIELD_RANGES.get(place));
        let ty = fields.map_or(self, |(first, last)| Type::interval(*first, *last));
        if packed & 7 == 7 { ty } else { ty.with_second_digits(packed & 7) }
    }

    /// Checks the numbers in parentheses after a type's name, and returns the type with the modifier that they give.
    pub(crate) fn modified(self, name: &str, numbers: &[i64]) -> Result<Type> {
        let invalid = |message: String| Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
        let with_length = |name: &str, length: i64, max: i64| match length {
            ..1 => invalid(format!("length for type {name} must be at least 1")),
            _ if length > max => invalid(format!("length for type {name} cannot exceed {max}")),
            _ => Ok(self.with_length(length as u32)),
        };
        match (self.plain(), numbers) {
            (_, []) => Ok(self),
            _ if let Some(kind) = self.vector_kind() => match (numbers, kind.dimensions_max()) {
                (&[count], _) if i32::try_from(count).is_err() => {
                    Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value \"{count}\" is out of range for type integer")))
                }
                (&[count], _) if count < 1 => invalid(format!("dimensions for type {name} must be at least 1")),
                (&[count], max) if count > i64::from(max) => invalid(format!("dimensions for type {name} cannot exceed {max}")),
                (&[count], _) => Ok(self.with_modifier(count as i32)),
                _ => invalid("invalid type modifier".into()),
            },
            (Type::VARCHAR, &[length]) => with_length(name, length, CHARACTERS_MAX),
            (Type::BPCHAR, &[length]) => with_length("char", length, CHARACTERS_MAX),
            (Type::BIT | Type::VARBIT, &[length]) => with_length(name, length, 8 * CHARACTERS_MAX),
            (Type::NUMERIC, &[precision]) => self.modified(name, &[precision, 0]),
            (Type::NUMERIC, &[precision, _]) if !(1..=DIGITS_MAX).contains(&precision) => {
                invalid(format!("NUMERIC precision {precision} must be between 1 and {DIGITS_MAX}"))
            }
            (Type::NUMERIC, &[_, scale]) if !(-DIGITS_MAX..=DIGITS_MAX).contains(&scale) => {
                invalid(format!("NUMERIC scale {scale} must be between -{DIGITS_MAX} and {DIGITS_MAX}"))
            }
            (Type::NUMERIC, &[precision, scale]) => Ok(Type::numeric(precision as u16, scale as i16)),
            (_, &[digits]) if digits >= 0 && self.has_seconds() => Ok(self.with_second_digits(u8::try_from(digits).unwrap_or(u8::MAX))),
            (Type::VARCHAR | Type::BPCHAR | Type::BIT | Type::VARBIT | Type::NUMERIC, _) => invalid("invalid type modifier".into()),
            _ => Err(SqlError::syntax(format!("type modifier is not allowed for type \"{name}\""))),
        }
    }
}
