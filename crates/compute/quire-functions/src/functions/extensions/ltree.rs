//! Functions and operators of `ltree`. An operator over an array tests whether any element matches, or returns the first that does.

use arrow::array::{Array, ArrayRef, AsArray, StringViewArray};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_kit::cancel;
use quire_types::SqlType;
use quire_values::Arrays;
use quire_values::ltree::{Condition, LABELS_MAX, Pattern, labels};

use crate::functions::base::array_arguments::arrays_of;
use crate::functions::base::column_builders::{Row, bools, int4s};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::Kind::{Any, Bool, Int4};
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, each2, each3, form, variadic};

const PATH: Kind = Kind::Of(SqlType::Ltree);

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let (path, number) = (ResultType::Is(PATH), ResultType::Is(Int4));
    let test = |name, run| Function::udf(name, vec![form(&[Any, Any], ResultType::Is(Bool), run)]);
    let first = |name, run| Function::udf(name, vec![form(&[Any, Any], path, run)]);
    vec![
        Function::udf(
            "nlevel",
            vec![form(&[PATH], number, |call| int4s(each1(call.text(0), |path| Ok(Some(labels(path).count() as i32)))))],
        ),
        Function::udf("subltree", vec![form(&[PATH, Int4, Int4], path, subltrees)]),
        Function::udf("subpath", vec![form(&[PATH, Int4], path, subpaths), form(&[PATH, Int4, Int4], path, subpaths)]),
        Function::udf("index", vec![form(&[PATH, PATH], number, indexes), form(&[PATH, PATH, Int4], number, indexes)]),
        Function::udf("lca", vec![variadic(&[Any], path, ancestors)]),
        Function::udf("ltree_addltree", vec![form(&[PATH, PATH], path, |call| call.texts(each2(call.text(0), call.text(1), joined)))]),
        test("ltree_isparent", |call| any_passes(call, ancestor_of)),
        test("ltree_risparent", |call| any_passes(call, descendant_of)),
        test("ltq_regex", |call| any_passes(call, matching)),
        test("ltxtq_exec", |call| any_passes(call, satisfying)),
        first("_ltree_extract_isparent", |call| first_passing(call, ancestor_of)),
        first("_ltree_extract_risparent", |call| first_passing(call, descendant_of)),
        first("_ltq_extract_regex", |call| first_passing(call, matching)),
        first("_ltxtq_extract_exec", |call| first_passing(call, satisfying)),
    ]
}

/// An argument of an `ltree` function, which has either one value or an array of values in each row.
struct Operand {
    values: StringViewArray,
    arrays: Option<Arrays>,
}

impl Operand {
    fn of(column: &ArrayRef) -> Result<Operand> {
        let arrays = column.data_type().is_nested().then(|| arrays_of(column)).transpose()?;
        let values = arrow::compute::cast(arrays.as_ref().map_or(column, |arrays| arrays.lists.values()), &SqlType::Ltree.arrow())?;
        Ok(Operand { values: values.as_string_view().clone(), arrays })
    }

    fn at(&self, row: usize) -> Result<impl Iterator<Item = &str> + Clone, SqlError> {
        let places = match &self.arrays {
            Some(arrays) if arrays.shape(row).dimensions().len() > 1 => {
                return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array must be one-dimensional"));
            }
            Some(arrays) => arrays.lists.value_offsets()[row] as usize..arrays.lists.value_offsets()[row + 1] as usize,
            None => row..row + 1,
        };
        if places.clone().any(|place| self.values.is_null(place)) {
            return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"));
        }
        Ok(places.map(|place| self.values.value(place)))
    }
}

/// A predicate on `ltree` paths, which an operator builds from its right operand.
type Test<'a> = Box<dyn Fn(&str) -> Result<bool, SqlError> + 'a>;
type MakeTest = fn(&str) -> Result<Test<'_>, SqlError>;

fn is_ancestor(ancestor: &str, path: &str) -> bool {
    ancestor.is_empty() || path.strip_prefix(ancestor).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

fn ancestor_of(other: &str) -> Result<Test<'_>, SqlError> {
    Ok(Box::new(move |path| Ok(is_ancestor(path, other))))
}

fn descendant_of(other: &str) -> Result<Test<'_>, SqlError> {
    Ok(Box::new(move |path| Ok(is_ancestor(other, path))))
}

fn matching(pattern: &str) -> Result<Test<'_>, SqlError> {
    let pattern = Pattern::parse(pattern)?;
    Ok(Box::new(move |path| pattern.matches(path)))
}

fn satisfying(condition: &str) -> Result<Test<'_>, SqlError> {
    let condition = Condition::parse(condition)?;
    Ok(Box::new(move |path| Ok(condition.holds(path))))
}

/// Returns, for each row, the first path of the left operand that matches a query of the right. A right operand is parsed again only when
/// it changes.
fn search<'a>(call: &Call, paths: &'a Operand, queries: &'a Operand, make: MakeTest) -> impl Iterator<Item = Row<Option<&'a str>>> {
    let mut tests: Vec<(&'a str, Test<'a>)> = vec![];
    call.strict(move |row| {
        let queries = queries.at(row)?;
        if !queries.clone().eq(tests.iter().map(|(query, _)| *query)) {
            tests = queries.map(|query| Ok((query, make(query)?))).collect::<Result<_, SqlError>>()?;
        }
        for path in paths.at(row)? {
            for (_, test) in &tests {
                cancel::check().map_err(|_| SqlError::cancelled())?;
                if test(path)? {
                    return Ok(Some(Some(path)));
                }
            }
        }
        Ok(Some(None))
    })
}

fn any_passes(call: &Call, make: MakeTest) -> Result<ArrayRef> {
    let (paths, queries) = (Operand::of(&call.arrays[0])?, Operand::of(&call.arrays[1])?);
    bools(search(call, &paths, &queries, make).map(|row| Ok(row?.map(|first| first.is_some()))))
}

fn first_passing(call: &Call, make: MakeTest) -> Result<ArrayRef> {
    let (paths, queries) = (Operand::of(&call.arrays[0])?, Operand::of(&call.arrays[1])?);
    call.texts(search(call, &paths, &queries, make).map(|row| Ok(row?.flatten())))
}

fn joined(first: &str, second: &str) -> Row<String> {
    let all: Vec<&str> = labels(first).chain(labels(second)).collect();
    if all.len() > LABELS_MAX {
        return Err(SqlError::new(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            format!("number of ltree levels ({}) exceeds the maximum allowed ({LABELS_MAX})", all.len()),
        ));
    }
    Ok(Some(all.join(".")))
}

/// Returns the subpath of an `ltree` from the label `start` up to, but not including, `end`.
fn between(path: &str, start: i64, end: i64) -> Row<String> {
    let all: Vec<&str> = labels(path).collect();
    if !(0..all.len() as i64).contains(&start) || end < start {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "invalid positions"));
    }
    Ok(Some(all[start as usize..all.len().min(end as usize)].join(".")))
}

fn subltrees(call: &Call) -> Result<ArrayRef> {
    call.texts(each3(call.text(0), call.int4(1), call.int4(2), |path, start, end| between(path, start.into(), end.into())))
}

fn third(call: &Call, row: usize) -> Option<i64> {
    (call.arrays.len() > 2).then(|| call.int4(2).value(row).into())
}

fn subpaths(call: &Call) -> Result<ArrayRef> {
    call.texts(call.strict(|row| {
        let path = call.text(0).value(row);
        let count = labels(path).count() as i64;
        let from_end = |offset: i64| if offset < 0 { offset + count } else { offset };
        // In PostgreSQL 15 an offset before the first label counts from the end once more.
        let start = from_end(from_end(call.int4(1).value(row).into()));
        between(path, start, third(call, row).map_or(count, |length| if length < 0 { count + length } else { start + length }))
    }))
}

fn indexes(call: &Call) -> Result<ArrayRef> {
    int4s(call.strict(|row| {
        let (path, part) = (call.text(0).value(row), call.text(1).value(row));
        let offset = third(call, row).unwrap_or(0);
        let skipped = (if offset < 0 { offset + labels(path).count() as i64 } else { offset }).max(0) as usize;
        let rest = format!(".{}.", labels(path).skip(skipped).collect::<Vec<_>>().join("."));
        let found = rest.find(&format!(".{part}.")).filter(|_| !part.is_empty());
        Ok(Some(found.map_or(-1, |at| (skipped + rest[..at].matches('.').count()) as i32)))
    }))
}

/// Computes `lca`: the longest path that is a proper ancestor of all given paths. The empty path has no ancestor.
fn ancestors(call: &Call) -> Result<ArrayRef> {
    let operands = call.arrays.iter().map(Operand::of).collect::<Result<Vec<_>>>()?;
    call.texts(call.strict(|row| {
        let mut common: Option<Vec<&str>> = None;
        for operand in &operands {
            for path in operand.at(row)? {
                let mut above: Vec<&str> = labels(path).collect();
                if above.pop().is_none() {
                    return Ok(None);
                }
                above.truncate(common.map_or(usize::MAX, |common| common.iter().zip(&above).take_while(|(a, b)| a == b).count()));
                common = Some(above);
            }
        }
        Ok(common.map(|labels| labels.join(".")))
    }))
}
