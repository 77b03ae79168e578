//! What the functions of `pg_proc` take: which type an argument has that says nothing of its own.

use std::collections::HashMap;
use std::sync::LazyLock;

use arrow::array::AsArray;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use quire_types::SqlType;

use crate::postgres::{fixed_rows, relations};
use crate::values;

/// The types of arguments, `None` for those of which there is no value here.
type Signature = Vec<Option<SqlType>>;

static ALL: LazyLock<HashMap<String, Vec<Signature>>> = LazyLock::new(|| read().unwrap_or_default());

fn read() -> Option<HashMap<String, Vec<Signature>>> {
    let batch = fixed_rows::batch(relations::find("pg_catalog", "pg_proc")?).ok()??;
    let names = cast(batch.column_by_name("proname")?, &DataType::Utf8).ok()?;
    let arguments = batch.column_by_name("proargtypes")?.as_list_opt::<i32>()?;
    let mut all: HashMap<String, Vec<Signature>> = HashMap::new();
    for (row, name) in names.as_string_opt::<i32>()?.iter().enumerate() {
        let oids = arguments.value(row);
        let types = oids.as_primitive_opt::<Int64Type>()?.iter().map(|oid| values::sql_type_of_oid(u32::try_from(oid?).ok()?));
        all.entry(name?.to_string()).or_default().push(types.collect());
    }
    Some(all)
}

/// The type of a function's argument, which has none itself, by the types of those that have one: that of the function which takes most of these as
/// they are. Of several it is text, if one of them takes that.
pub(crate) fn argument(function: &str, known: &[Option<SqlType>], at: usize) -> Option<SqlType> {
    let plain = |ty: SqlType| values::oid_of(ty);
    let same = |signature: &Signature| {
        let pairs = signature.iter().zip(known).filter_map(|(takes, given)| takes.zip(*given));
        pairs.filter(|(takes, given)| plain(*takes) == plain(*given)).count()
    };
    let fitting = ALL.get(function)?.iter().filter(|signature| signature.len() == known.len());
    let most = fitting.clone().map(same).max()?;
    let types: Option<Vec<SqlType>> = fitting.filter(|signature| same(signature) == most).map(|signature| signature[at]).collect();
    let types = types?;
    let first = *types.first()?;
    if types.iter().all(|ty| *ty == first) { Some(first) } else { types.contains(&SqlType::Text).then_some(SqlType::Text) }
}

/// Whether a function of so many arguments has a form with double precision at a place.
pub(crate) fn takes_floats(function: &str, count: usize, at: usize) -> bool {
    ALL.get(function).is_some_and(|forms| forms.iter().any(|signature| signature.len() == count && signature[at] == Some(SqlType::Float8)))
}

#[cfg(test)]
mod tests {
    use quire_types::SqlType;

    use super::argument;

    #[test]
    fn arguments_have_the_types_of_the_nearest_function() {
        let check = |function: &str, known: &[Option<SqlType>], at: usize, expected: Option<SqlType>| {
            assert_eq!(argument(function, known, at), expected, "{function} {known:?}");
        };
        check("lpad", &[None, None], 1, Some(SqlType::Int4));
        check("generate_series", &[Some(SqlType::Int4), None], 1, Some(SqlType::Int4));
        check("generate_series", &[Some(SqlType::Timestamptz), None, None], 2, Some(SqlType::Interval));
        check("length", &[None], 0, Some(SqlType::Text));
        check("no_such_function", &[None], 0, None);
    }
}
