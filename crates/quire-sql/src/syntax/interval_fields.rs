//! Intervals of some fields only: `INTERVAL '90' DAY`, `x::interval hour to minute`.

use datafusion::sql::sqlparser::ast::{self, DataType, DateTimeField, Expr, IntervalFields, Value};

use crate::SqlError;
use crate::syntax::ast::call;
use crate::syntax::expressions::text_literal;
use crate::values::{Field, Fields, interval_within};

/// The text of a constant; `INTERVAL '90' DAY` and `INTERVAL '1:30' MINUTE TO SECOND` as what the fields make of it.
pub(crate) fn interval_text(interval: &ast::Interval) -> Result<Option<String>, SqlError> {
    let Expr::Value(value) = interval.value.as_ref() else { return Ok(None) };
    let Some(text) = value.clone().into_string() else { return Ok(None) };
    let field = |field: &DateTimeField| match field {
        DateTimeField::Year => Some(Field::Year),
        DateTimeField::Month => Some(Field::Month),
        DateTimeField::Day => Some(Field::Day),
        DateTimeField::Hour => Some(Field::Hour),
        DateTimeField::Minute => Some(Field::Minute),
        DateTimeField::Second => Some(Field::Second),
        _ => None,
    };
    let Some(first) = interval.leading_field.as_ref().and_then(field) else { return Ok(Some(text)) };
    let last = interval.last_field.as_ref().and_then(field).unwrap_or(first);
    let digits = interval.fractional_seconds_precision.or(interval.leading_precision).and_then(|digits| u32::try_from(digits).ok());
    Ok(Some(interval_within(&text, Some(Fields { first, last }), digits)?))
}

fn fields_of(data_type: &DataType) -> Option<Fields> {
    use Field::{Day, Hour, Minute, Month, Second, Year};
    let DataType::Interval { fields: Some(fields), .. } = data_type else { return None };
    let (first, last) = match fields {
        IntervalFields::Year => (Year, Year),
        IntervalFields::Month => (Month, Month),
        IntervalFields::Day => (Day, Day),
        IntervalFields::Hour => (Hour, Hour),
        IntervalFields::Minute => (Minute, Minute),
        IntervalFields::Second => (Second, Second),
        IntervalFields::YearToMonth => (Year, Month),
        IntervalFields::DayToHour => (Day, Hour),
        IntervalFields::DayToMinute => (Day, Minute),
        IntervalFields::DayToSecond => (Day, Second),
        IntervalFields::HourToMinute => (Hour, Minute),
        IntervalFields::HourToSecond => (Hour, Second),
        IntervalFields::MinuteToSecond => (Minute, Second),
    };
    Some(Fields { first, last })
}

/// `'5'::interval hour`: the fields say what the numbers of a constant count.
pub(super) fn read_constant(constant: &mut Expr, data_type: &DataType) -> Result<(), SqlError> {
    if let (Some(fields), Expr::Value(value)) = (fields_of(data_type), constant)
        && let Value::SingleQuotedString(text) = &mut value.value
    {
        *text = interval_within(text, Some(fields), None)?;
    }
    Ok(())
}

/// An interval without what is less than the type's last field.
pub(super) fn cut(interval: Expr, data_type: &DataType) -> Expr {
    let unit = match fields_of(data_type).map(|fields| fields.last) {
        None | Some(Field::Second) => return interval,
        Some(Field::Year) => "year",
        Some(Field::Month) => "month",
        Some(Field::Day) => "day",
        Some(Field::Hour) => "hour",
        Some(Field::Minute) => "minute",
    };
    call("date_trunc", vec![text_literal(unit.to_string()), interval])
}
