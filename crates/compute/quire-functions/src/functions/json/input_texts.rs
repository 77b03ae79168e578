//! Converts JSON values to the texts that the input functions of SQL types read.

use quire_types::SqlType;
use quire_values::json::{self, items, kind, member};
use quire_values::{TimeContext, ValueError};

/// Converts a JSON value to text for the input function of the type `ty`; `None` for JSON `null`.
pub fn input_text(value: &str, ty: SqlType, time_context: &TimeContext<'_>) -> Result<Option<String>, ValueError> {
    let value = quire_values::trimmed(value);
    Ok(match (kind(value), ty) {
        (json::Kind::Null, _) => None,
        (_, SqlType::Json | SqlType::Jsonb) => Some(value.to_string()),
        (json::Kind::String, _) => Some(json::plain(value).into_owned()),
        (json::Kind::Array, SqlType::Array(item)) => {
            // JSON has no other way to write several dimensions.
            let are_lists =
                items(value).any(|part| kind(part) == json::Kind::Array) && !matches!(item.ty(), SqlType::Json | SqlType::Jsonb);
            let of = if are_lists { ty } else { item.ty() };
            let items = items(value).map(|part| input_text(part, of, time_context)).collect::<Result<Vec<_>, _>>()?;
            Some(quire_values::array_literal(&items, are_lists))
        }
        (json::Kind::Object, SqlType::Hstore) => {
            let pair = |(key, part)| Ok((json::plain(key).into_owned(), input_text(part, SqlType::Text, time_context)?));
            Some(quire_values::hstore::write(quire_values::hstore::ordered(
                quire_types::json::members(value).map(pair).collect::<Result<_, ValueError>>()?,
            )))
        }
        (json::Kind::Object, SqlType::Composite(id)) => {
            let attributes = time_context.attributes(id)?;
            let present = attributes.iter().filter(|attribute| !attribute.is_dropped);
            let parts = present.map(|attribute| match member(value, &json::Key::of(&attribute.name), false) {
                Some(part) => input_text(part, attribute.ty, time_context),
                None => Ok(None),
            });
            Some(quire_values::joined(&parts.collect::<Result<Vec<_>, _>>()?))
        }
        _ => Some(value.to_string()),
    })
}
