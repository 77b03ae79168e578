//! Finds the data loss that a column's type would cause: values in the files that it would round or truncate.

use super::columns::{Column, Target};
use super::copy_text::Family;
use super::value::Class;

/// The number of fractional-second digits that the server stores.
const SECOND_DIGITS_MAX: i64 = 6;

/// Describes each way in which the target type would round or drop the column's data. Each string completes a sentence that begins with the
/// column's name.
pub(super) fn of(column: &Column, target: &Target) -> Vec<String> {
    let losses = match target.conversion.family {
        Family::Integer | Family::Decimal => Vec::from_iter(of_numbers(column, target)),
        Family::Date | Family::Time => of_times(column, target),
        Family::Json if target.sql_type == "jsonb" => {
            column.profile.repeated_key.iter().map(|example| format!("keeps only the last value of a repeated key in {example}")).collect()
        }
        _ => vec![],
    };
    let nanoseconds = column.nanoseconds_in.iter().map(|file| format!("drops the nanoseconds in {file}"));
    losses.into_iter().chain(nanoseconds).map(|loss| format!("is {}, which {loss}", target.sql_type)).collect()
}

pub(super) fn has_zone(sql_type: &str) -> bool {
    sql_type.contains("tz") || sql_type.contains("with time zone")
}

/// Splits an SQL type into its first word and the numbers in its parentheses.
fn name_and_modifiers(sql_type: &str) -> (&str, Vec<i64>) {
    let modifiers = sql_type.split(['(', ')']).nth(1).unwrap_or_default().split(',').filter_map(|number| number.trim().parse().ok());
    (sql_type.split([' ', '(']).next().unwrap_or_default(), modifiers.collect())
}

fn of_numbers(column: &Column, target: &Target) -> Option<String> {
    let digits = column.profile.digits(target.conversion.mark);
    let (name, modifiers) = name_and_modifiers(&target.sql_type);
    let scale = match (name, &modifiers[..]) {
        ("real", _) => return digits.beyond_real.as_ref().map(|example| format!("rounds {example}")),
        ("double" | "float8" | "float", _) => return digits.beyond_double.as_ref().map(|example| format!("rounds {example}")),
        ("money", _) => 2,
        // The server rejects text with decimals for an integer column, but rounds a number from Parquet.
        _ if target.conversion.family == Family::Integer && column.is_in_parquet => 0,
        (_, [_]) => 0,
        (_, [_, scale]) => *scale,
        _ => return None,
    };
    match digits.needed_scale {
        0 if scale < 0 => Some(format!("rounds the last {} digits before the point", -scale)),
        needed => (needed as i64 > scale).then(|| format!("rounds the values that have {needed} decimals")),
    }
}

fn of_times(column: &Column, target: &Target) -> Vec<String> {
    let (profile, (name, modifiers)) = (&column.profile, name_and_modifiers(&target.sql_type));
    if name == "date" {
        return profile.after_midnight.iter().map(|example| format!("drops the time of {example}")).collect();
    }
    let kept = modifiers.first().map_or(SECOND_DIGITS_MAX, |digits| SECOND_DIGITS_MAX.min(*digits));
    let losses = [
        ("drops the date of", profile.example_of(Class::Date).filter(|_| name == "time")),
        ("drops the zone of", profile.with_zone.as_ref().filter(|_| !has_zone(&target.sql_type))),
        ("rounds", profile.finest_time.as_ref().filter(|(digits, _)| i64::from(*digits) > kept).map(|(_, example)| example)),
    ];
    losses.into_iter().filter_map(|(loss, example)| Some(format!("{loss} {}", example?))).collect()
}
