//! Scalar forms of casts. A text that is too long goes to the kernel, so explicit casts and assignments share their forms.

use quire_types::SqlType::{self, Bool, Char, Enum, Exact, Float4, Float8, Int2, Int4, Int8, Json, Jsonb, Numeric, Text, Uuid, Varchar};
use quire_types::TypeId;
use quire_values::exact::{RoundingMode, nearest_float};
use quire_values::{LazyTimeContext, RowValue, Style, characters, json, vectors};

use super::datetime;
use super::form::{ScalarForm, unary};
use super::numbers::float;
use super::strings::RESULT_BYTES_MAX;

impl ScalarForm {
    /// Returns the single-row implementation of the cast from `char(length)` to `bpchar`, which keeps the trailing blanks.
    pub fn padding(length: u32) -> Option<ScalarForm> {
        unary(move |value| printed(value, Char(length), "UTC", Style::default()))
    }

    /// Returns the single-row implementation of the cast from `bpchar` to another string type, which drops the trailing blanks.
    pub fn trimming(to: SqlType) -> Option<ScalarForm> {
        matches!(to, Text | Varchar(_) | Char(_)).then(|| unary(move |value| fitted(value.without_blanks(), to)))?
    }
}

pub(super) fn cast(from: SqlType, to: SqlType, time_context: LazyTimeContext<'_>) -> Option<ScalarForm> {
    match (from, to) {
        _ if RowValue::is_unchanged_by_cast(from, to) => unary(|value| Some(value.clone())),
        (_, Text | Varchar(_) | Char(_)) => to_text(from, to, time_context),
        (Text | Varchar(_) | Char(_), _) => from_text(to, time_context),
        (Int2 | Int4 | Int8, Int2 | Int4) => unary(move |value| RowValue::checked_int(value.as_int()?, to)),
        (Int2 | Int4 | Int8, Float8) => unary(|value| Some(RowValue::Float(value.as_int()? as f64))),
        (Int2 | Int4 | Int8, Float4) => unary(|value| Some(RowValue::Float((value.as_int()? as f32).into()))),
        (Int2 | Int4 | Int8, Exact(None)) => unary(|value| Some(RowValue::Decimal(value.as_int()?.into(), 0))),
        (Int2 | Int4 | Int8 | Numeric { .. } | Exact(_), Numeric { precision, scale }) => {
            unary(move |value| RowValue::of_short(value.as_short()?.within(precision.into(), scale.into())?))
        }
        (Numeric { .. } | Exact(_), Int2 | Int4 | Int8) => {
            unary(move |value| RowValue::checked_int(value.as_short()?.cut(0, RoundingMode::Round)?.unscaled.try_into().ok()?, to))
        }
        (Numeric { .. } | Exact(_), Float8) => unary(|value| nearest_float(value.as_short()?).map(RowValue::Float)),
        (Float4 | Float8, Int2 | Int4 | Int8) => unary(move |value| {
            let rounded = Some(value.as_float()?.round_ties_even()).filter(|rounded| rounded.abs() < i64::MAX as f64)?;
            RowValue::checked_int(rounded as i64, to)
        }),
        (Float8, Float4) => unary(|value| value.as_float().and_then(|number| float(number, Float4, number == 0.0))),
        (Bool, Int4) => unary(|value| Some(RowValue::Int(value.is_true().into()))),
        (Int4, Bool) => unary(|value| Some(RowValue::Bool(value.as_int()? != 0))),
        (Json, Jsonb) => from_text(to, time_context),
        (SqlType::Vector(kind, _), SqlType::Vector(wanted, Some(declared))) if kind == wanted => {
            unary(move |value| (vectors::dimensions(kind, value.as_bytes()?) == declared).then(|| value.clone()))
        }
        _ => datetime::cast(from, to, time_context),
    }
}

/// Whether [`RowValue::write_text`] can format this type's values as text, apart from unusual values, without an Arrow kernel.
pub(super) fn is_printed(ty: SqlType) -> bool {
    matches!(ty, Bool | Int2 | Int4 | Int8 | Float4 | Float8 | Numeric { .. } | Exact(_))
        || matches!(ty, SqlType::Date | SqlType::Time | SqlType::Timestamp | SqlType::Timestamptz)
        || RowValue::is_unchanged_by_cast(ty, Text)
}

pub(super) fn printed(value: &RowValue, ty: SqlType, zone: &str, style: Style) -> Option<RowValue> {
    /// Initial size of the output buffer, enough for numbers and timestamps.
    const USUAL_BYTES: usize = 48;
    let mut out = Vec::with_capacity(USUAL_BYTES);
    value.write_text(ty, zone, style, &mut out).then(|| RowValue::text(&String::from_utf8_lossy(&out)))
}

fn to_text(from: SqlType, to: SqlType, time_context: LazyTimeContext<'_>) -> Option<ScalarForm> {
    match from {
        _ if RowValue::is_unchanged_by_cast(from, Text) => unary(move |value| fitted(value.clone(), to)),
        Bool => unary(move |value| fitted(RowValue::text(if value.is_true() { "true" } else { "false" }), to)),
        Int2 | Int4 | Int8 => unary(move |value| fitted(RowValue::text(itoa::Buffer::new().format(value.as_int()?)), to)),
        _ if is_printed(from) => {
            let time_context = time_context();
            unary(move |value| fitted(printed(value, from, time_context.zone(), time_context.style())?, to))
        }
        _ => None,
    }
}

fn fitted(text: RowValue, to: SqlType) -> Option<RowValue> {
    let (text, length) = match to {
        Varchar(Some(length)) => (text, length as usize),
        Char(length) => (text.without_blanks(), length as usize),
        _ => return Some(text),
    };
    (text.as_bytes()?.len() <= length || characters::count(text.as_str()?) <= length).then_some(text)
}

fn from_text(to: SqlType, time_context: LazyTimeContext<'_>) -> Option<ScalarForm> {
    match to {
        Bool | Int2 | Int4 | Int8 | Numeric { .. } | Exact(None) | Uuid => unary(move |value| RowValue::parse_plain(value.as_str()?, to)),
        Jsonb => unary(|value| Some(RowValue::text(&json::canonical(value.as_str().filter(|text| text.len() <= RESULT_BYTES_MAX)?).ok()?))),
        Enum(id) => to_enum(id, time_context),
        _ => None,
    }
}

fn to_enum(id: TypeId, time_context: LazyTimeContext<'_>) -> Option<ScalarForm> {
    let time_context = time_context();
    unary(move |value| time_context.labels(id).ok()?.iter().any(|label| Some(label.as_bytes()) == value.as_bytes()).then(|| value.clone()))
}
