//! ROLLUP, CUBE and GROUPING SETS, in forms that the planner knows.

use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments};

use crate::SqlError;
use crate::syntax::ambiguous_names::is_same;
use crate::syntax::column_names::is_column;
use crate::syntax::expressions::text_literal;

/// Parts of a CUBE, and sets of a query, as in PostgreSQL.
const CUBE_PARTS_MAX: usize = 12;
const SETS_MAX: usize = 4096;

/// A text that stands behind the keys that a query names, until `planner/determined_keys` takes it out.
pub(crate) const END_OF_KEYS: &str = "\0end of keys";

/// `ROLLUP (s, s)` and `CUBE (x, (y, z))` as their grouping sets, each with what it says twice only once: the planner would take the columns of a
/// set for different ones, and knows no lists there.
pub(super) fn rolled_up_once(key: &mut Expr) {
    let is_cube = matches!(key, Expr::Cube(_));
    let (Expr::Rollup(parts) | Expr::Cube(parts)) = key else { return };
    let is_plain = parts.iter().all(|part| part.len() == 1) && without_repeated(parts).len() == parts.len();
    if is_plain || is_cube && parts.len() > CUBE_PARTS_MAX {
        return;
    }
    *key = Expr::GroupingSets(sets_of(parts, is_cube));
}

/// The sets that a CUBE or a ROLLUP of such parts stands for.
fn sets_of(parts: &[Vec<Expr>], is_cube: bool) -> Vec<Vec<Expr>> {
    let chosen =
        |bits: usize| parts.iter().enumerate().filter(|(at, _)| bits & 1 << at != 0).map(|(_, part)| part.clone()).collect::<Vec<_>>();
    match is_cube {
        true => (0..1 << parts.len()).rev().map(|bits| without_repeated(&chosen(bits))).collect(),
        false => (0..=parts.len()).rev().map(|count| without_repeated(&parts[..count])).collect(),
    }
}

fn without_repeated(parts: &[Vec<Expr>]) -> Vec<Expr> {
    let mut once: Vec<Expr> = vec![];
    for part in parts.iter().flatten() {
        if !once.iter().any(|earlier| is_same(earlier, part)) {
            once.push(part.clone());
        }
    }
    once
}

/// `GROUPING SETS (ROLLUP (a, b), c)`: to the parser that is a call.
pub(super) fn write_out_nested(key: &mut Expr) -> Result<(), SqlError> {
    let Expr::GroupingSets(sets) = key else { return Ok(()) };
    for set in std::mem::take(sets) {
        match nested_parts(&set) {
            Some((parts, true)) if parts.len() > CUBE_PARTS_MAX => {
                return Err(SqlError::new("54011", format!("CUBE is limited to {CUBE_PARTS_MAX} elements")));
            }
            Some((parts, is_cube)) => sets.extend(sets_of(&parts, is_cube)),
            None => sets.push(set),
        }
        if sets.len() > SETS_MAX {
            return Err(SqlError::new("54001", format!("too many grouping sets present (maximum {SETS_MAX})")));
        }
    }
    Ok(())
}

/// The parts of a ROLLUP or CUBE that stands for sets, and whether it is a CUBE.
fn nested_parts(set: &[Expr]) -> Option<(Vec<Vec<Expr>>, bool)> {
    let [Expr::Function(Function { name, args: FunctionArguments::List(list), .. })] = set else { return None };
    let is_cube = match name.to_string().to_lowercase().as_str() {
        "cube" => true,
        "rollup" => false,
        _ => return None,
    };
    let part = |argument: &FunctionArg| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Tuple(keys))) => Some(keys.clone()),
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Nested(key))) => Some(vec![key.as_ref().clone()]),
        FunctionArg::Unnamed(FunctionArgExpr::Expr(key)) => Some(vec![key.clone()]),
        _ => None,
    };
    Some((list.args.iter().map(part).collect::<Option<_>>()?, is_cube))
}

/// `GROUP BY ()` makes one group of all rows, and beside other keys it says nothing.
pub(super) fn without_empty(keys: &mut Vec<Expr>) {
    let is_empty = |key: &Expr| matches!(key, Expr::Tuple(parts) if parts.is_empty());
    if keys.iter().all(is_empty) && !keys.is_empty() {
        *keys = vec![Expr::GroupingSets(vec![vec![]])];
    } else {
        keys.retain(|key| !is_empty(key));
    }
}

/// Where there are sets and keys that all of them have, the planner adds the columns that those keys determine: [`END_OF_KEYS`] tells them apart.
pub(super) fn mark_end(keys: &mut Vec<Expr>) {
    let is_sets = |key: &Expr| matches!(key, Expr::GroupingSets(_) | Expr::Rollup(_) | Expr::Cube(_));
    let end = text_literal(END_OF_KEYS);
    if !keys.iter().any(is_sets) || keys.contains(&end) {
        return;
    }
    // It looks only at the keys that stand alone.
    let mut common = vec![];
    for key in keys.iter() {
        if let Expr::GroupingSets(sets) = key
            && let Some((first, others)) = sets.split_first()
        {
            let is_in_all = |key: &&Expr| is_column(key) && others.iter().all(|set| set.iter().any(|other| is_same(key, other)));
            common.extend(first.iter().filter(is_in_all).cloned());
        }
    }
    keys.extend(common);
    if !keys.iter().all(is_sets) {
        keys.push(end);
    }
}
