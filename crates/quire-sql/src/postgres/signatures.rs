//! What the functions of `pg_proc` take and give: which type an argument has that says nothing of its own, and which a call has.

use std::collections::HashMap;
use std::sync::LazyLock;

use arrow::array::AsArray;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use quire_types::SqlType;

use crate::postgres::{fixed_rows, relations};
use crate::values;

/// `None` stands for types of which there is no value here.
struct Signature {
    takes: Vec<Option<SqlType>>,
    gives: Option<SqlType>,
}

static ALL: LazyLock<HashMap<String, Vec<Signature>>> = LazyLock::new(|| read().unwrap_or_default());

fn read() -> Option<HashMap<String, Vec<Signature>>> {
    let batch = fixed_rows::batch(relations::find("pg_catalog", "pg_proc")?).ok()??;
    let names = cast(batch.column_by_name("proname")?, &DataType::Utf8).ok()?;
    let arguments = batch.column_by_name("proargtypes")?.as_list_opt::<i32>()?;
    let results = batch.column_by_name("prorettype")?.as_primitive_opt::<Int64Type>()?;
    let of_oid = |oid: Option<i64>| values::sql_type_of_oid(u32::try_from(oid?).ok()?);
    let mut all: HashMap<String, Vec<Signature>> = HashMap::new();
    for (row, name) in names.as_string_opt::<i32>()?.iter().enumerate() {
        let oids = arguments.value(row);
        let takes = oids.as_primitive_opt::<Int64Type>()?.iter().map(of_oid).collect();
        all.entry(name?.to_string()).or_default().push(Signature { takes, gives: of_oid(Some(results.value(row))) });
    }
    Some(all)
}

/// The forms of a function that take most of the arguments whose types are known as they are.
fn nearest(function: &str, known: &[Option<SqlType>]) -> Vec<&'static Signature> {
    let same = |signature: &Signature| {
        let pairs = signature.takes.iter().zip(known).filter_map(|(takes, given)| takes.zip(*given));
        pairs.filter(|(takes, given)| values::oid_of(*takes) == values::oid_of(*given)).count()
    };
    let fitting = ALL.get(function).into_iter().flatten().filter(|signature| signature.takes.len() == known.len());
    let most = fitting.clone().map(same).max();
    fitting.filter(|signature| Some(same(signature)) == most).collect()
}

/// The type of a call, if all of the [`nearest`] forms give one.
pub(crate) fn result(function: &str, known: &[Option<SqlType>]) -> Option<SqlType> {
    let forms = nearest(function, known);
    forms.first()?.gives.filter(|first| forms.iter().all(|form| form.gives == Some(*first)))
}

/// The type of a function's argument, which has none itself, by the [`nearest`] forms. Of several it is text, if one of them takes that.
pub(crate) fn argument(function: &str, known: &[Option<SqlType>], at: usize) -> Option<SqlType> {
    let types = nearest(function, known).iter().map(|signature| signature.takes[at]).collect::<Option<Vec<SqlType>>>()?;
    let first = *types.first()?;
    if types.iter().all(|ty| *ty == first) { Some(first) } else { types.contains(&SqlType::Text).then_some(SqlType::Text) }
}

/// Whether a function of so many arguments has a form with double precision at a place.
pub(crate) fn takes_floats(function: &str, count: usize, at: usize) -> bool {
    ALL.get(function)
        .is_some_and(|forms| forms.iter().any(|signature| signature.takes.len() == count && signature.takes[at] == Some(SqlType::Float8)))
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
